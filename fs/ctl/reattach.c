/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvlockd is lost (L3): no new lock is asked for or given, operations park; I/O under way ends.  Its successor is told
 * what this mount has; what csvfs declares is the truth.  If none comes in time, or it says that the slot is out, the
 * volume is withdrawn on this node.
 *
 * The connection of a volume that is out ends too.  It has nothing to declare, for its slot is recovered; it connects
 * again only to be seen.
 *
 * The successor of a crashed csvfs starts frozen, and declares on the connection that it has inherited (restart.c).
 */
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/ctl/link.h"
#include "fs/ctl/redirect.h"
#include "fs/ctl/state.h"
#include "fs/disk/super.h"
#include "fs/handoff/handles.h"
#include "fs/lock/cache.h"
#include "fs/handoff/handoff.h"
#include "lib/base/bug.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"

/* A csvlockd that is being reloaded is back within milliseconds, and all I/O waits for it. */
#define SOON_MS (5 * CSV_FS_TRY_MS)
#define SOON_TRY_MS 5u
#define SLOT_CHECK_MS SOON_MS

static void declare_lock(void *arg, struct csv_res res, enum csv_mode mode)
{
	struct csv_msg msg = { .type = CSV_MSG_LOCK };

	msg.lock.res_type = res.type;
	msg.lock.res_id = res.id;
	msg.lock.mode = mode;
	msg.lock.flags = CSV_LOCKF_DECLARE;
	csv_client_send(arg, &msg);
}

/* WITHDRAWN: it went out meanwhile, and no connection as a member may stand. */
static enum csv_err connect_again(struct csv_link *l, enum csv_role role)
{
	struct csv_client *fresh, *old = NULL;
	struct csv_msg_hello hello;
	enum csv_err err;

	csv_link_hello(l->m, &hello);
	hello.role = role;
	hello.engine = l->view.engine;
	hello.again = role == CSV_ROLE_FS;
	err = csv_client_open(l->m->opts.run_dir, &hello, CSV_FS_HELLO_MS, &fresh, &l->welcome, NULL);
	if (err)
		return err;
	pthread_mutex_lock(&l->lock);
	if (role == CSV_ROLE_OUT || !l->out) {
		old = l->client;
		l->client = fresh;
		l->stale_until = 0;
		csv_link_connected(l);
	}
	pthread_mutex_unlock(&l->lock);
	csv_client_close(old ? old : fresh);
	return old ? CSV_OK : CSV_WITHDRAWN;
}

/* From here on records come in and, but for what is frozen, go out. */
static enum csv_err found(struct csv_link *l)
{
	pthread_mutex_lock(&l->lock);
	l->viewed = false;
	l->lost = false;
	pthread_mutex_unlock(&l->lock);
	return csv_link_start(l); /* if it is lost already, its reader says so */
}

/*
 * REATTACH, all that stands, DECLARED; then ATTACHED or an error.  A lock that is just going down must not be told so
 * while the locks are declared: until they are, nobody else sends.  Ranges that are dropped may be told at any time.
 */
static enum csv_err declare(struct csv_link *l)
{
	struct csv_msg msg = { .type = CSV_MSG_REATTACH };
	struct csv_mount *m = l->m;
	enum csv_err err;

	msg.slot.slot = m->slot;
	msg.slot.incarnation = m->incarnation;
	msg.slot.pr_key = csv_slot_pr_key(m->slot, m->incarnation);
	msg.slot.nodeid = m->nodeid;
	memcpy(msg.slot.node, m->opts.node, sizeof(msg.slot.node));
	pthread_mutex_lock(&l->lock);
	msg.seq = ++l->seq;
	l->stale_until = l->inherited ? msg.seq : 0;
	l->inherited = false;
	pthread_mutex_unlock(&l->lock);
	csv_client_send(l->client, &msg);
	csv_locks_declare(m->locks, declare_lock, l->client);
	CSV_STOP("REATTACH", "locks");
	err = found(l);
	if (!err) {
		csv_ranges_declare(m->ranges);
		err = csv_client_send(l->client, &(struct csv_msg){ .type = CSV_MSG_DECLARED, .seq = msg.seq });
	}
	csv_locks_declared(m->locks);
	return err;
}

static bool in_view(const struct csv_msg_view *v, void *arg)
{
	const struct csv_mount *m = arg;

	return v->live >> m->slot & 1 && v->incarnation[m->slot] == m->incarnation;
}

static bool is_leaving(struct csv_link *l)
{
	bool leaving;

	pthread_mutex_lock(&l->lock);
	leaving = l->leaving || !l->cache_up;
	pthread_mutex_unlock(&l->lock);
	return leaving;
}

static bool is_out(struct csv_link *l)
{
	bool out;

	pthread_mutex_lock(&l->lock);
	out = l->out;
	pthread_mutex_unlock(&l->lock);
	return out;
}

static bool is_lost(struct csv_link *l)
{
	bool lost;

	pthread_mutex_lock(&l->lock);
	lost = l->lost;
	pthread_mutex_unlock(&l->lock);
	return lost;
}

struct slot_check {
	struct csv_work work;
	struct csv_link *link;
};

static void check_slot(struct csv_work *work)
{
	struct slot_check *check = csv_list_entry(work, struct slot_check, work);
	struct csv_mount *m = check->link->m;
	struct csv_slot slot;

	if (!csv_slot_read(m->dev, &m->sb, m->slot, &slot, NULL) &&
	    (slot.state != CSV_SLOT_LIVE || slot.incarnation != m->incarnation))
		csv_fenced_order(check->link);
	free(check);
}

/*
 * An idle mount would not notice its fence without csvlockd.  Its waiting requests must fail then, and its highly
 * available VMs must end (A4).  This does not wait for the LUN.
 */
static void check_slot_later(struct csv_link *l)
{
	pthread_mutex_lock(&l->lock); /* An unmount frees the adopter once it has set `leaving`. */
	if (!l->leaving && csv_workq_is_idle(l->adopter)) {
		struct slot_check *check = calloc(1, sizeof(*check));

		CSV_ASSERT(check);
		check->link = l;
		check->work.fn = check_slot;
		csv_list_init(&check->work.link);
		csv_workq_add(l->adopter, &check->work);
	}
	pthread_mutex_unlock(&l->lock);
}

/* False: the mount ends, or the volume is out, before there was a csvlockd. */
static bool find_again(struct csv_link *l)
{
	for (unsigned waited = 0, pause; !is_leaving(l) && !is_out(l); waited += pause) {
		pause = waited < SOON_MS ? SOON_TRY_MS : CSV_FS_TRY_MS;
		if (waited == CSV_FS_GIVE_UP_MS)
			csv_fs_withdraw(&l->m->fs, CSV_NOTCONN, "csvlockd did not come back");
		if (waited && waited % SLOT_CHECK_MS == 0)
			check_slot_later(l);
		poll(NULL, 0, (int)pause);
		if (connect_again(l, CSV_ROLE_FS) == CSV_OK)
			return true;
	}
	return false;
}

/* A link that flaps can keep a view from forming for a long time. */
static enum csv_err await_view(struct csv_link *l)
{
	uint64_t until = csv_mono_ms() + CSV_FS_GIVE_UP_MS;
	enum csv_err err;

	do {
		err = csv_link_wait_view(l, in_view, l->m, CSV_FS_ATTACH_MS);
		if (err == CSV_TIMEOUT)
			check_slot_later(l);
	} while (err == CSV_TIMEOUT && !is_leaving(l) && csv_mono_ms() < until);
	return err;
}

static void freeze(struct csv_mount *m)
{
	csv_warn("csvlockd is lost: no new locks until it is back");
	csv_health_lockd(m, true);
	csv_locks_freeze(m->locks);
	csv_ranges_freeze(m->ranges);
	if (m->handoffs)
		csv_handoffs_lost(m->handoffs);
}

static void thaw(struct csv_mount *m)
{
	csv_locks_thaw(m->locks);
	csv_ranges_thaw(m->ranges);
	csv_mount_handles_tell(m);
	csv_redirect_announce(m->redirect);
	csv_health_lockd(m, false);
	csv_info("attached to csvlockd again");
}

static void come_back(struct csv_link *l)
{
	struct csv_mount *m = l->m;
	enum csv_err err;

	if (!l->inherited) {
		freeze(m);
		if (!find_again(l))
			return;
	}
	err = declare(l);
	if (!err)
		err = await_view(l);
	if (err == CSV_OK)
		thaw(m);
	else if (err != CSV_NOTCONN) /* lost once more: that is told by itself */
		csv_fs_withdraw(&m->fs, err, "csvlockd does not take the mount back: %s", csv_err_text(err));
}

/* Until the mount ends there is somebody to tell people what became of it. */
static void show_up(struct csv_link *l)
{
	for (; !is_leaving(l); poll(NULL, 0, CSV_FS_TRY_MS)) {
		if (connect_again(l, CSV_ROLE_OUT) == CSV_OK && found(l) == CSV_OK)
			return;
	}
}

void csv_link_lost(struct csv_link *l)
{
	if (is_leaving(l) || !is_lost(l)) /* told twice, and one of them was enough */
		return;
	if (!is_out(l))
		come_back(l);
	if (is_out(l))
		show_up(l);
}
