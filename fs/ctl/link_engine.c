/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The link as the lock cache's engine: requests go to csvlockd. The answers come in by on_lock() of link.c. */
#include "fs/ctl/link.h"

#include <stdlib.h>
#include <string.h>

#include "fs/lock/volume.h"

static struct csv_link *link_of(struct csv_engine *e)
{
	return csv_list_entry(e, struct csv_link, engine);
}

/* csvlockd also goes by this number, when it drops a grant that it has not told yet. */
static uint64_t next_seq(struct csv_link *l)
{
	uint64_t seq;

	pthread_mutex_lock(&l->lock);
	seq = ++l->seq;
	pthread_mutex_unlock(&l->lock);
	return seq;
}

static enum csv_err cluster_lock(struct csv_engine *e, struct csv_res res, enum csv_mode mode, bool noqueue)
{
	struct csv_msg msg = { .type = CSV_MSG_LOCK };
	struct csv_link *l = link_of(e);

	/* Our own slot's lock was taken before the cache was there. */
	if (res.type == CSV_RES_SLOT && res.id == l->m->slot && l->has_slot_lock) {
		e->up.granted(e->up.arg, res, CSV_EX);
		return CSV_OK;
	}
	if (res.type == CSV_RES_VOLUME && mode == CSV_PR && csv_link_hand_volume_over(l))
		return CSV_OK;
	msg.seq = next_seq(l);
	msg.lock.res_type = res.type;
	msg.lock.res_id = res.id;
	msg.lock.mode = mode;
	msg.lock.flags = noqueue ? CSV_LOCKF_NOQUEUE : 0;
	return csv_link_send(l, &msg);
}

static_assert(CSV_ENGINE_INODES_MAX <= CSV_LOCK_INODES_MAX, "one record holds them");

static bool cluster_lock_inodes(struct csv_engine *e, const uint64_t *ids, unsigned n, enum csv_mode mode)
{
	struct csv_msg msg = { .type = CSV_MSG_LOCK_INODES, .inodes = { .mode = mode, .n = n } };
	struct csv_link *l = link_of(e);

	msg.seq = next_seq(l);
	memcpy(msg.inodes.id, ids, n * sizeof(*ids));
	return l->welcome.lock_inodes && csv_link_send(l, &msg) == CSV_OK;
}

static enum csv_err cluster_unlock(struct csv_engine *e, struct csv_res res, enum csv_mode keep)
{
	struct csv_msg msg = { .type = CSV_MSG_UNLOCK };

	msg.lock.res_type = res.type;
	msg.lock.res_id = res.id;
	msg.lock.mode = keep;
	return csv_link_send(link_of(e), &msg);
}

static void cluster_take_back(struct csv_engine *e, struct csv_res res)
{
	struct csv_link *l = link_of(e);
	struct taken_back *t = malloc(sizeof(*t));

	CSV_ASSERT(t);
	cluster_unlock(e, res, CSV_NL);
	t->res = res;
	t->seq = next_seq(l);
	pthread_mutex_lock(&l->answering);
	csv_list_push_back(&l->taken_back, &t->link);
	pthread_mutex_unlock(&l->answering);
}

/* The answer to any later request shows that csvlockd has had the UNLOCK, so the entry is no longer needed. */
static bool is_taken_back(struct csv_link *l, struct csv_res res, uint64_t seq)
{
	bool found = false;

	csv_list_each_safe(struct taken_back, t, &l->taken_back, link) {
		if (seq < t->seq) {
			found |= csv_res_eq(t->res, res);
			continue;
		}
		csv_list_del(&t->link);
		free(t);
	}
	return found;
}

void csv_link_answer_cache(struct csv_link *l, struct csv_res res, const struct csv_msg *msg)
{
	const struct csv_engine_up *up = &l->engine.up;

	if (msg->type == CSV_MSG_BAST) {
		up->bast(up->arg, res, (enum csv_mode)msg->lock.mode);
	} else if (!is_taken_back(l, res, msg->seq)) {
		if (msg->type == CSV_MSG_GRANT)
			up->granted(up->arg, res, (enum csv_mode)msg->lock.mode);
		else
			up->denied(up->arg, res, msg->lock.holder_node);
	}
}

void csv_link_forget_requests(struct csv_link *l)
{
	(void)is_taken_back(l, CSV_VOLUME_RES, UINT64_MAX);
}

/* The link lives on: DETACH comes after the cache has gone. */
static void cluster_close(struct csv_engine *e)
{
	struct csv_link *l = link_of(e);

	pthread_mutex_lock(&l->answering);
	pthread_mutex_lock(&l->lock);
	l->cache_up = false;
	pthread_mutex_unlock(&l->lock);
	pthread_mutex_unlock(&l->answering);
}

const struct csv_engine_ops csv_link_engine_ops = {
	.name = "cpg",
	.lock = cluster_lock,
	.unlock = cluster_unlock,
	.close = cluster_close,
	.lock_inodes = cluster_lock_inodes,
	.take_back = cluster_take_back,
};
