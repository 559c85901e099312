/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the link does that may block, each in its thread (link.h): orders of csvlockd, status, adoption. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/ctl/link.h"
#include "fs/ctl/slot.h"
#include "fs/ctl/state.h"
#include "fs/meta/alloc.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"

/* How long the first answer to STATUS waits for the free blocks to be counted. */
#define COUNT_MS 300

struct job {
	struct csv_work work;
	struct csv_link *l;
	struct csv_msg msg; /* type 0: the connection is lost */
};

static struct job *job_new(struct csv_link *l, void (*fn)(struct csv_work *work))
{
	struct job *j = calloc(1, sizeof(*j));

	CSV_ASSERT(j);
	j->l = l;
	j->work.fn = fn;
	csv_list_init(&j->work.link);
	return j;
}

static void run_count(struct csv_work *work)
{
	struct job *j = csv_list_entry(work, struct job, work);
	struct csv_link *l = j->l;
	uint64_t unused;

	csv_alloc_free_blocks(&l->m->fs, &unused);
	pthread_mutex_lock(&l->lock);
	l->counting = false;
	pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
	free(j);
}

/* The path may be lost: then the answer tells the number that was known before. lock held. */
static void count_free(struct csv_link *l)
{
	struct timespec ts;

	if (!l->counting && !l->out) {
		l->counting = true;
		csv_workq_add(l->adopter, &job_new(l, run_count)->work);
	}
	ts = csv_mono_after(COUNT_MS * CSV_NS_PER_MS);
	while (l->counting && !pthread_cond_timedwait(&l->wake, &l->lock, &ts))
		;
}

/* While the volume is not open yet, or not any more. */
static void brief_status(struct csv_mount *m, bool leaving, struct csv_msg_volume *v)
{
	csv_mount_status_brief(m, v);
	if (!strcmp(v->state, csv_volume_state_name(CSV_VOL_FAILED)) ||
	    !strcmp(v->state, csv_volume_state_name(CSV_VOL_FENCED)))
		return;
	snprintf(v->state, sizeof(v->state), "%s", csv_volume_state_name(CSV_VOL_RECOVERING));
	snprintf(v->reason, sizeof(v->reason), "%s", leaving ? "being unmounted" : "being mounted");
}

/* A script that has waited for one of these states uses the directory at once. */
static bool says_usable(const struct csv_msg_volume *v)
{
	return !strcmp(v->state, csv_volume_state_name(CSV_VOL_ONLINE)) ||
	       !strcmp(v->state, csv_volume_state_name(CSV_VOL_REDIRECTED));
}

static void send_fence_status(struct csv_link *l, uint64_t seq)
{
	struct csv_msg msg = { .type = CSV_MSG_STATUS_FENCE, .seq = seq };

	csv_mount_status_fence(l->m, &msg.out);
	csv_link_send(l, &msg);
}

static void send_status(struct csv_link *l, uint64_t seq)
{
	struct csv_msg msg = { .type = CSV_MSG_STATUS_VOLUME, .seq = seq };
	bool up, leaving;

	pthread_mutex_lock(&l->lock);
	up = l->cache_up;
	leaving = l->leaving;
	if (up && !leaving)
		count_free(l);
	pthread_mutex_unlock(&l->lock);
	if (up && !leaving)
		csv_mount_status(l->m, &msg.volume);
	if (!up || leaving || (!l->m->visible && !l->m->resumed && says_usable(&msg.volume)))
		brief_status(l->m, leaving, &msg.volume);
	pthread_mutex_lock(&l->lock);
	msg.volume.cluster_msgs_sent = l->sent;
	msg.volume.recovery_sec = l->recovery_sec;
	msg.volume.recovery_fence_ms = l->fence_ms;
	msg.volume.recovery_replay_ms = l->replay_ms;
	msg.volume.recovery_slot = l->recovery_slot;
	msg.volume.recovery_incarnation = l->recovery_incarnation;
	snprintf(msg.volume.engine, sizeof(msg.volume.engine), "%s",
		 csv_lock_engine_name((enum csv_lock_engine)l->view.engine));
	pthread_mutex_unlock(&l->lock);
	csv_link_send(l, &msg);
}

enum csv_err csv_link_may_obey(struct csv_link *l)
{
	enum csv_err err = csv_fs_state(&l->m->fs);

	pthread_mutex_lock(&l->lock);
	if (!err && l->fenced)
		err = CSV_FENCED;
	if (!err && l->lost)
		err = CSV_NOTCONN;
	if (!err && l->leaving)
		err = CSV_BUSY;
	pthread_mutex_unlock(&l->lock);
	return err;
}

/* csvlockd knows of no mounter that has looked at the slot table: it asks us, and if we cannot look, somebody else. */
static void verify_slots(struct csv_link *l, uint64_t seq)
{
	struct csv_msg msg = { .type = CSV_MSG_DONE, .seq = seq };
	enum csv_err err = csv_link_may_obey(l);
	struct csv_why why;
	unsigned found;

	csv_why_init(&why);
	if (!err)
		err = csv_link_tell_slots(l, &found, &why);
	if (err && err != CSV_FENCED && err != l->verify_err) /* it is asked again, and fails again */
		csv_warn("the slot table cannot be compared: %s", why.text[0] ? why.text : csv_err_text(err));
	l->verify_err = err;
	msg.err = err;
	csv_link_send(l, &msg);
	if (err == CSV_FENCED)
		csv_fenced_order(l);
}

/* L13: the order may have waited in a socket while the group went on without this node. */
static enum csv_err confirm_replay(struct csv_link *l, const struct csv_msg *order)
{
	enum csv_err err = CSV_TIMEOUT;
	struct csv_msg msg;

	while (err == CSV_TIMEOUT) {
		msg = (struct csv_msg){ .type = CSV_MSG_CONFIRM, .slot = order->slot };
		err = csv_link_may_obey(l);
		if (!err)
			err = csv_link_call(l, &msg, CSV_FS_ANSWER_MS);
	}
	return err ? err : (enum csv_err)msg.err;
}

static void run_replay(struct csv_link *l, const struct csv_msg *order)
{
	struct csv_msg refusal = { .type = CSV_MSG_REPLAY_DONE,
				   .replay = { .slot = order->slot.slot, .incarnation = order->slot.incarnation } };

	refusal.err = order->slot.confirm ? confirm_replay(l, order) : CSV_OK;
	if (refusal.err)
		csv_link_send(l, &refusal);
	else
		csv_replay_order(l, order);
}

static void run_order(struct csv_link *l, const struct csv_msg *msg)
{
	bool out;

	pthread_mutex_lock(&l->lock);
	out = l->out;
	l->heartbeat.obeying = !out;
	pthread_mutex_unlock(&l->lock);
	if (out)
		return; /* who gave it waits for no answer of ours */
	if (msg->type == CSV_MSG_FENCE)
		csv_fence_order(l, msg);
	else if (msg->type == CSV_MSG_REPLAY)
		run_replay(l, msg);
	else
		verify_slots(l, msg->seq);
	pthread_mutex_lock(&l->lock);
	l->heartbeat.obeying = false;
	pthread_mutex_unlock(&l->lock);
}

/* FENCED before the volume is open: csv_link_up() looks again. */
static void stop_if_fenced(struct csv_link *l)
{
	bool now;

	pthread_mutex_lock(&l->lock);
	now = l->fenced && l->cache_up && !l->leaving;
	pthread_mutex_unlock(&l->lock);
	if (now)
		csv_fenced_order(l);
}

static void run_job(struct csv_work *work)
{
	struct job *j = csv_list_entry(work, struct job, work);

	switch (j->msg.type) {
	case CSV_MSG_FENCE:
	case CSV_MSG_REPLAY:
	case CSV_MSG_DIRTY:
		run_order(j->l, &j->msg);
		break;
	case CSV_MSG_FENCED:
		stop_if_fenced(j->l);
		csv_health_fence_reason(j->l->m, csv_fence_reason_text(j->msg.slot.reason));
		break;
	case CSV_MSG_STATUS:
		if (j->msg.status.fences)
			send_fence_status(j->l, j->msg.seq);
		send_status(j->l, j->msg.seq);
		break;
	default:
		csv_link_lost(j->l);
	}
	free(j);
}

void csv_link_give_job(struct csv_link *l, const struct csv_msg *msg)
{
	struct job *j = job_new(l, run_job);
	bool tell = msg && (msg->type == CSV_MSG_STATUS || msg->type == CSV_MSG_FENCED);

	if (msg)
		j->msg = *msg;
	csv_workq_add(tell ? l->teller : l->worker, &j->work);
}

struct settling {
	struct csv_work work;
	struct csv_link *l;
	bool done;
};

static void run_settling(struct csv_work *work)
{
	struct settling *s = csv_list_entry(work, struct settling, work);

	pthread_mutex_lock(&s->l->lock);
	s->done = true;
	pthread_cond_broadcast(&s->l->wake);
	pthread_mutex_unlock(&s->l->lock);
}

static void settle(struct csv_link *l, struct csv_workq *q)
{
	struct settling s = { .work = { .fn = run_settling }, .l = l };

	csv_list_init(&s.work.link);
	csv_workq_add(q, &s.work);
	pthread_mutex_lock(&l->lock);
	while (!s.done)
		pthread_cond_wait(&l->wake, &l->lock);
	pthread_mutex_unlock(&l->lock);
}

void csv_link_settle(struct csv_link *l)
{
	settle(l, l->worker);
	settle(l, l->teller);
}

static void run_adoption(struct csv_work *work)
{
	struct job *j = csv_list_entry(work, struct job, work);

	csv_link_adopt(j->l);
	free(j);
}

void csv_link_adopt_later(struct csv_link *l)
{
	pthread_mutex_lock(&l->lock);
	if (l->view.out)
		l->reap = true;
	if ((l->recovered || l->reap) && l->cache_up && !l->leaving && !l->view.frozen)
		csv_workq_add(l->adopter, &job_new(l, run_adoption)->work);
	pthread_mutex_unlock(&l->lock);
}
