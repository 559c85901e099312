/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ctl/link.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "csv/timeouts.h"
#include "fs/ctl/redirect.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/handoff/handoff.h"
#include "fs/lease/vm.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"
#include "lib/client/proto.h"
#include "lib/client/hello.h"
#include "lib/shm/shm.h"

/* ---- records from csvlockd -------------------------------------------------------------- */

struct call {
	struct csv_list link;
	uint64_t seq;
	struct csv_msg *msg;
	bool answered;
};

/* An answer that nobody waits for came too late. */
static void answer(struct csv_link *l, const struct csv_msg *msg)
{
	pthread_mutex_lock(&l->lock);
	csv_list_each(struct call, c, &l->calls, link) {
		if (c->seq != msg->seq)
			continue;
		*c->msg = *msg;
		c->answered = true;
		pthread_cond_broadcast(&l->wake);
	}
	pthread_mutex_unlock(&l->lock);
}

static void on_view(struct csv_link *l, const struct csv_msg *msg)
{
	pthread_mutex_lock(&l->lock);
	l->view = msg->view;
	l->viewed = true;
	l->isolated = msg->view.out & (msg->view.partly_open ? UINT64_MAX : l->isolated);
	pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
	csv_health_view(l->m, &msg->view);
	csv_link_adopt_later(l);
}

/* GRANT, DENY, BAST: the mount's own waits while the cache is not there, else the cache's. */
static void on_lock(struct csv_link *l, const struct csv_msg *msg)
{
	struct csv_res res = csv_res((enum csv_res_type)msg->lock.res_type, msg->lock.res_id);
	enum csv_mode mode = (enum csv_mode)msg->lock.mode;
	bool up;

	pthread_mutex_lock(&l->answering);
	pthread_mutex_lock(&l->lock);
	up = l->cache_up;
	if (res.type == CSV_RES_VOLUME && msg->type == CSV_MSG_BAST)
		csv_link_note_volume_bast(l, mode);
	pthread_mutex_unlock(&l->lock);
	if (res.type == CSV_RES_VOLUME && msg->type == CSV_MSG_BAST)
		csv_health_wanted(l->m, msg->lock.holder_node);
	if (up && res.type != CSV_RES_MOUNT)
		csv_link_answer_cache(l, res, msg);
	else if (msg->type != CSV_MSG_BAST)
		answer(l, msg);
	pthread_mutex_unlock(&l->answering);
}

/* ---- handoffs ---- */

struct early {
	struct csv_list link;
	struct csv_msg msg;
};

static void on_handoff(struct csv_link *l, const struct csv_msg *msg)
{
	struct early *e;

	pthread_mutex_lock(&l->lock);
	if (l->handoffs) {
		csv_handoffs_record(l->handoffs, msg);
	} else if (!l->leaving) {
		e = calloc(1, sizeof(*e));
		CSV_ASSERT(e);
		e->msg = *msg;
		csv_list_push_back(&l->early, &e->link);
	}
	pthread_mutex_unlock(&l->lock);
}

void csv_link_handoffs(struct csv_link *l, struct csv_handoffs *hs)
{
	pthread_mutex_lock(&l->lock);
	l->handoffs = hs;
	csv_list_drain(struct early, e, &l->early, link) {
		if (hs)
			csv_handoffs_record(hs, &e->msg);
		csv_list_del(&e->link);
		free(e);
	}
	pthread_mutex_unlock(&l->lock);
}

/* Not the answer to a request, but why the connection is about to end. */
static void refused(struct csv_link *l, const struct csv_msg *msg)
{
	pthread_mutex_lock(&l->lock);
	snprintf(l->refusal, sizeof(l->refusal), "%.*s", (int)sizeof(l->refusal) - 1, msg->text);
	pthread_mutex_unlock(&l->lock);
}

/* L12: csvlockd repeats what a successor needs of the records that were meant for the dead process. */
static bool is_stale(struct csv_link *l, const struct csv_msg *msg)
{
	uint64_t until = l->stale_until;

	if (until && msg->type == CSV_MSG_DONE && msg->seq == until)
		l->stale_until = 0;
	return until && msg->type != CSV_MSG_PING && msg->type != CSV_MSG_FENCED && msg->type != CSV_MSG_SHUTDOWN;
}

/* Nothing here may wait for the LUN: csvlockd would take that for a hang (lockd/daemon/watchdog.c). */
static void on_record(void *arg, const struct csv_msg *msg)
{
	struct csv_link *l = arg;
	struct csv_msg pong;

	if (is_stale(l, msg))
		return;
	switch (msg->type) {
	case CSV_MSG_PING:
		pong = *msg;
		csv_heartbeat_ping(l, &pong);
		csv_link_send(l, &pong);
		break;
	case CSV_MSG_GRANT:
	case CSV_MSG_DENY:
	case CSV_MSG_BAST:
		on_lock(l, msg);
		break;
	case CSV_MSG_VIEW:
		on_view(l, msg);
		break;
	case CSV_MSG_ATTACHED:
		on_view(l, msg);
		answer(l, msg);
		break;
	case CSV_MSG_FENCED:
		pthread_mutex_lock(&l->lock);
		l->fenced = true;
		pthread_cond_broadcast(&l->wake);
		pthread_mutex_unlock(&l->lock);
		csv_link_give_job(l, msg);
		break;
	case CSV_MSG_FENCE:
	case CSV_MSG_REPLAY:
	case CSV_MSG_STATUS:
	case CSV_MSG_DIRTY:
		csv_link_give_job(l, msg);
		break;
	case CSV_MSG_BRL_RESULT:
		if (l->m->ranges)
			csv_ranges_result(l->m->ranges, msg);
		break;
	case CSV_MSG_BRL_RECALL:
		if (l->m->ranges)
			csv_ranges_recall(l->m->ranges, msg->brl.ino, msg->brl.gen);
		break;
	case CSV_MSG_VM_SET:
		if (l->m->vms)
			csv_vm_set(l->m->vms, msg->vm.pid, msg->vm.name);
		break;
	case CSV_MSG_PATH:
		csv_redirect_record(l->m->redirect, msg);
		break;
	case CSV_MSG_RESET_NOTICE:
		if (l->m->dev->ops->hear_notice)
			l->m->dev->ops->hear_notice(l->m->dev);
		csv_info("node %.63s is about to reset the LUN", msg->path.node);
		break;
	case CSV_MSG_SHUTDOWN:
		csv_mount_stop(l->m);
		break;
	case CSV_MSG_HO_FILE:
	case CSV_MSG_HO_ORDER:
	case CSV_MSG_HO_LOOK:
		on_handoff(l, msg);
		break;
	case CSV_MSG_ERROR:
		if (!msg->seq)
			refused(l, msg);
		else
			answer(l, msg);
		break;
	default:
		if (csv_msg_known(msg->type))
			answer(l, msg); /* DONE, IN_USE_REPLY */
		else			/* a request of a later csvlockd; its seq must not be taken for one of ours */
			csv_link_send(l, &(struct csv_msg){ .type = CSV_MSG_DONE, .err = CSV_PROTO, .seq = msg->seq });
	}
}

static void on_lost(void *arg)
{
	struct csv_link *l = arg;

	csv_redirect_lost(l->m->redirect);
	pthread_mutex_lock(&l->lock);
	l->lost = true;
	l->has_volume_lock = false; /* it is not declared: the next csvlockd does not know of it */
	pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
	csv_link_give_job(l, NULL);
}

/* ---- records to csvlockd ------------------------------------------------------------------ */

static bool is_status(unsigned type)
{
	return type == CSV_MSG_STATUS_VOLUME || type == CSV_MSG_STATUS_FENCE;
}

/* What csvlockd keeps to itself is not counted: answers to people, this node's handles, J6, signs of life, the path. */
static bool goes_on(unsigned type)
{
	return !is_status(type) && type != CSV_MSG_HANDLE && type != CSV_MSG_HANDLE_GONE && type != CSV_MSG_IN_USE &&
	       type != CSV_MSG_PING && type != CSV_MSG_HEARTBEAT && type != CSV_MSG_PATH &&
	       type != CSV_MSG_RESET_NOTICE;
}

enum csv_err csv_link_send(struct csv_link *l, const struct csv_msg *msg)
{
	enum csv_err err = CSV_NOTCONN;

	pthread_mutex_lock(&l->lock);
	if (!l->lost && (!l->out || is_status(msg->type)))
		err = csv_client_send(l->client, msg);
	if (!err && goes_on(msg->type))
		l->sent++;
	pthread_mutex_unlock(&l->lock);
	return err;
}

void csv_link_out(struct csv_link *l)
{
	pthread_mutex_lock(&l->lock);
	l->kept->out = true;
	l->out = true;
	csv_client_shutdown(l->client);
	pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
}

/* Why nobody will answer; OK: somebody may. lock held. */
static enum csv_err unheard(const struct csv_link *l)
{
	if (l->fenced)
		return CSV_FENCED;
	if (l->out)
		return CSV_WITHDRAWN;
	return l->lost ? CSV_NOTCONN : CSV_OK;
}

enum csv_err csv_link_call(struct csv_link *l, struct csv_msg *msg, unsigned timeout_ms)
{
	struct call c = { .msg = msg };
	struct timespec ts;
	enum csv_err err;

	ts = csv_mono_after((timeout_ms + l->welcome.detect_ms) * CSV_NS_PER_MS);
	pthread_mutex_lock(&l->lock);
	msg->seq = c.seq = ++l->seq;
	csv_list_push_back(&l->calls, &c.link);
	err = unheard(l);
	if (!err)
		err = csv_client_send(l->client, msg);
	if (!err && goes_on(msg->type))
		l->sent++;
	while (!err && !c.answered) {
		err = unheard(l);
		if (!err && pthread_cond_timedwait(&l->wake, &l->lock, &ts))
			err = CSV_TIMEOUT;
	}
	csv_list_del(&c.link);
	pthread_mutex_unlock(&l->lock);
	return err;
}

bool csv_link_slot_taken(struct csv_link *l, uint32_t slot)
{
	bool taken;

	pthread_mutex_lock(&l->lock);
	taken = (l->view.live | l->view.out) >> slot & 1;
	pthread_mutex_unlock(&l->lock);
	return taken;
}

enum csv_err csv_link_wait_view(struct csv_link *l, bool (*fn)(const struct csv_msg_view *v, void *arg), void *arg,
				unsigned timeout_ms)
{
	enum csv_err err = CSV_OK;
	struct timespec ts;

	ts = csv_mono_after((timeout_ms + l->welcome.detect_ms) * CSV_NS_PER_MS);
	pthread_mutex_lock(&l->lock);
	while (!err && !(l->viewed && fn(&l->view, arg))) {
		err = unheard(l);
		if (!err && pthread_cond_timedwait(&l->wake, &l->lock, &ts))
			err = CSV_TIMEOUT;
	}
	pthread_mutex_unlock(&l->lock);
	return err;
}

/* ---- life -------------------------------------------------------------------------------------- */

void csv_link_hello(const struct csv_mount *m, struct csv_msg_hello *h)
{
	memset(h, 0, sizeof(*h));
	h->role = CSV_ROLE_FS;
	h->watched = 1 | CSV_HELLO_WAITS | CSV_HELLO_STRANGERS;
	h->engine = m->opts.lock == CSV_MOUNT_CPG   ? CSV_ENGINE_CPG
		    : m->opts.lock == CSV_MOUNT_DLM ? CSV_ENGINE_DLM
						    : CSV_ENGINE_AUTO;
	memcpy(h->uuid, m->sb.volume_uuid, sizeof(h->uuid));
	snprintf(h->volume, sizeof(h->volume), "%s", m->sb.name);
	snprintf(h->cluster, sizeof(h->cluster), "%s", m->sb.cluster);
	snprintf(h->mount, sizeof(h->mount), "%.*s", (int)sizeof(h->mount) - 1, m->opts.dir);
	snprintf(h->lu, sizeof(h->lu), "%s", m->lu);
	h->lun_crc = m->lun_crc;
	snprintf(h->lun, sizeof(h->lun), "%.*s", (int)sizeof(h->lun) - 1, m->opts.lun);
}

void csv_link_up(struct csv_link *l)
{
	bool fenced, lost;

	pthread_mutex_lock(&l->lock);
	l->cache_up = true;
	fenced = l->fenced;
	lost = l->lost;
	pthread_mutex_unlock(&l->lock);
	csv_heartbeat_start(l);
	if (fenced)
		csv_link_give_job(l, &(struct csv_msg){ .type = CSV_MSG_FENCED });
	if (lost)
		csv_link_give_job(l, NULL);
}

enum csv_err csv_link_start(struct csv_link *l)
{
	struct csv_client_events ev = { .record = on_record, .lost = on_lost, .arg = l, .reading = &l->reading };

	return csv_client_start(l->client, &ev);
}

/* A node that boots starts csvlockd and mounts at once: the other members are not there yet. */
static enum csv_err find_quorum(struct csv_link *l, struct csv_why *why)
{
	uint64_t until = l->m->env->mono_ns(l->m->env) + CSV_FS_QUORUM_MS * 1000000ull;
	struct csv_msg_hello hello;

	csv_link_hello(l->m, &hello);
	for (;;) {
		enum csv_err err =
		    csv_client_open(l->m->opts.run_dir, &hello, CSV_FS_HELLO_MS, &l->client, &l->welcome, why);

		if (err == CSV_OTHERCLUSTER && why)
			snprintf(
			    why->hint, sizeof(why->hint),
			    "check the LUN's name; if it is a replica for this cluster, run csvadm volume adopt on it");
		if (err || l->welcome.quorate)
			return err;
		if (l->m->env->mono_ns(l->m->env) >= until)
			return csv_fail(why, CSV_NOQUORUM, "start csvlockd and corosync on more nodes",
					"the cluster has no quorum");
		csv_client_close(l->client);
		l->client = NULL;
		poll(NULL, 0, CSV_FS_TRY_MS);
	}
}

enum csv_err csv_link_new(struct csv_mount *m, struct csv_link **out)
{
	struct csv_link *l = calloc(1, sizeof(*l));
	enum csv_err err;

	if (!l)
		return CSV_NOMEM;
	l->m = m;
	l->engine.ops = &csv_link_engine_ops;
	csv_list_init(&l->calls);
	csv_list_init(&l->early);
	csv_list_init(&l->taken_back);
	pthread_mutex_init(&l->answering, NULL);
	pthread_mutex_init(&l->lock, NULL);
	pthread_mutex_init(&l->reading, NULL);
	csv_cond_init_mono(&l->wake);
	m->redirect = csv_redirect_new(l);
	l->kept = csv_shm_map("link", sizeof(*l->kept), NULL);
	err = m->redirect && l->kept ? csv_workq_new(1, &l->worker) : CSV_NOMEM;
	if (!err)
		err = csv_workq_new(1, &l->teller);
	if (!err)
		err = csv_workq_new(1, &l->adopter);
	if (err)
		csv_link_close(l);
	else
		*out = l;
	return err;
}

enum csv_err csv_link_open(struct csv_mount *m, struct csv_link **out, struct csv_why *why)
{
	struct csv_link *l = NULL;
	enum csv_err err = csv_link_new(m, &l);

	if (!err)
		err = find_quorum(l, why);
	if (!err)
		err = csv_link_start(l);
	if (err) {
		csv_link_close(l);
		return csv_fail(why, err, "", "%s", csv_err_text(err));
	}
	*out = l;
	return CSV_OK;
}

void csv_link_close(struct csv_link *l)
{
	if (!l)
		return;
	pthread_mutex_lock(&l->lock);
	l->leaving = true;
	pthread_mutex_unlock(&l->lock);
	csv_heartbeat_stop(l);
	if (l->hold)
		l->hold(-1);
	csv_client_close(l->client);
	if (l->worker)
		csv_workq_free(l->worker);
	if (l->teller)
		csv_workq_free(l->teller);
	if (l->adopter)
		csv_workq_free(l->adopter);
	csv_redirect_free(l->m->redirect);
	l->m->redirect = NULL;
	csv_shm_unmap(l->kept, sizeof(*l->kept));
	pthread_cond_destroy(&l->wake);
	csv_link_forget_requests(l);
	pthread_mutex_destroy(&l->answering);
	pthread_mutex_destroy(&l->lock);
	pthread_mutex_destroy(&l->reading);
	free(l);
}
