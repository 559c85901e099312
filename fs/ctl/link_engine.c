/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The link as the lock cache's engine: requests go to csvlockd. The answers come in by on_lock() of link.c. */
#include "fs/ctl/link.h"

#include <string.h>

static struct csv_link *link_of(struct csv_engine *e)
{
	return csv_list_entry(e, struct csv_link, engine);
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
	if (res.type == CSV_RES_VOLUME) {
		if (mode == CSV_PR && csv_link_hand_volume_over(l))
			return CSV_OK;
		msg.seq = csv_link_next_volume_seq(l);
	}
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

/* The link lives on: DETACH comes after the cache has gone. */
static void cluster_close(struct csv_engine *e)
{
	struct csv_link *l = link_of(e);

	pthread_mutex_lock(&l->lock);
	l->cache_up = false;
	pthread_mutex_unlock(&l->lock);
}

const struct csv_engine_ops csv_link_engine_ops = {
	.name = "cpg",
	.lock = cluster_lock,
	.unlock = cluster_unlock,
	.close = cluster_close,
	.lock_inodes = cluster_lock_inodes,
};
