/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * For the link, a crash of csvfs is a loss of csvlockd (L3) that begins with RESTART on the old connection.  If that
 * connection has ended too, the same declaration goes to the next csvlockd.
 */
#include "fs/ctl/restart.h"

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/ctl/kinds.h"
#include "fs/ctl/link.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/handle.h"
#include "fs/handoff/handoff.h"
#include "fs/lock/survive.h"
#include "fs/lock/volume.h"
#include "lib/base/bug.h"
#include "lib/base/thread.h"
#include "lib/base/try.h"
#include "lib/bdev/progress.h"

#define ANSWER_MS 1000
#define TICK_MS 250
#define ROUND_TICKS 4 /* between two requests for more time */

void csv_link_connected(struct csv_link *l)
{
	l->kept->welcome = l->welcome;
	if (l->view.engine)
		l->kept->engine = l->view.engine;
	if (l->hold)
		l->hold(l->welcome.restarts && !l->out ? csv_client_fd(l->client) : -1);
}

void csv_link_keep(struct csv_mount *m, void (*hold)(int fd))
{
	struct csv_link *l = m->kind_data;

	if (m->kind != &csv_mount_cluster)
		return;
	pthread_mutex_lock(&l->lock);
	l->hold = hold;
	csv_link_connected(l);
	pthread_mutex_unlock(&l->lock);
}

/* ---- until the locks are declared ---- */

static struct {
	pthread_mutex_t lock;
	struct csv_restart of; /* does not change once the restart has begun */
	bool under_way;	       /* until the declaration begins */
	_Atomic bool opening;  /* see csv_restart_opens_lun() */
	_Atomic bool blocked;  /* by tgt's freed maker */
} restart = { .lock = PTHREAD_MUTEX_INITIALIZER };

/* With the lock.  If csvlockd is gone, the link finds that out later. */
static void send_restart(enum csv_err err)
{
	struct csv_client *client;
	struct csv_msg msg = { .type = CSV_MSG_RESTART,
			       .err = err,
			       .slot = { .slot = restart.of.slot, .incarnation = restart.of.incarnation } };
	int fd = restart.of.lockd ? fcntl(restart.of.lockd, F_DUPFD_CLOEXEC, 3) : -1;

	if (fd < 0 || csv_client_adopt(fd, &client) != CSV_OK)
		return;
	csv_client_send(client, &msg);
	csv_client_close(client);
}

/* Uses a connection of its own, because csvlockd may have been replaced since the crash. */
static enum csv_err ask_lockd(enum csv_msg_type type)
{
	struct csv_msg request = { .type = type,
				   .volume = { .slot = restart.of.slot, .incarnation = restart.of.incarnation } };
	struct csv_client *client;
	enum csv_err err;

	TRY(csv_client_admin(restart.of.run_dir, ANSWER_MS, &client, NULL, NULL));
	memcpy(request.volume.uuid, restart.of.uuid, sizeof(restart.of.uuid));
	err = csv_client_call(client, &request, ANSWER_MS, NULL, NULL, NULL);
	csv_client_close(client);
	return err;
}

/*
 * A new csvlockd has not heard of the crash, and the cluster would give up on the slot after the re-attach time (L3).
 * And the kernel can hold an open, a read or a command for minutes, while the device has no guard yet that would tell.
 * A slow LUN never pauses the path at all.  A round counts as waiting for it if most of its ticks find a request.
 */
static void *watch_restart(void *arg)
{
	for (unsigned tick = 1, awaited = 0;; tick++) {
		bool restarting;

		poll(NULL, 0, TICK_MS);
		pthread_mutex_lock(&restart.lock);
		restarting = restart.under_way;
		pthread_mutex_unlock(&restart.lock);
		if (!restarting)
			return NULL;
		if (restart.of.lockd)
			ask_lockd(CSV_MSG_SUCCESSOR);
		awaited += csv_bdev_is_awaited();
		if (tick % ROUND_TICKS)
			continue;
		if (restart.opening ? restart.of.may_wait(csv_bdev_answered_ms()) : awaited > ROUND_TICKS / 2)
			csv_restart_waits_for_lun();
		awaited = 0;
	}
}

void csv_restart_begin(const struct csv_restart *r)
{
	pthread_t thread;

	pthread_mutex_lock(&restart.lock);
	restart.of = *r;
	restart.under_way = true;
	send_restart(CSV_OK);
	pthread_mutex_unlock(&restart.lock);
	if (!csv_thread_start(&thread, watch_restart, NULL))
		pthread_detach(thread);
}

void csv_restart_opens_lun(bool yes)
{
	restart.opening = yes;
}

/* A freed maker can make tgt refuse every node, and idle nodes do not report that (lib/scsi/pr_freed.c). */
void csv_restart_note_error(struct csv_bdev *dev, enum csv_err err)
{
	struct csv_pr_status st;

	if (err == CSV_CONFLICT && dev && dev->ops->pr_status && dev->ops->pr_status(dev, &st) == CSV_OK)
		restart.blocked = st.maker_freed;
}

bool csv_restart_in_outage(void)
{
	return restart.blocked || !restart.of.lockd || ask_lockd(CSV_MSG_OUTAGE) == CSV_OK;
}

bool csv_restart_waits_for_lun(void)
{
	bool restarting;

	pthread_mutex_lock(&restart.lock);
	restarting = restart.under_way;
	if (restarting) {
		restart.of.extend();
		send_restart(CSV_UNREACH);
	}
	pthread_mutex_unlock(&restart.lock);
	return restarting;
}

static void end_waiting(void)
{
	pthread_mutex_lock(&restart.lock);
	restart.under_way = false;
	pthread_mutex_unlock(&restart.lock);
}

enum csv_err csv_link_take_over(struct csv_mount *m, int fd, struct csv_why *why)
{
	struct csv_link *l;
	enum csv_err err = csv_link_new(m, &l);

	if (err == CSV_OK)
		err = csv_client_adopt(fd, &l->client);
	if (err != CSV_OK)
		return csv_fail(why, err, "", "no memory for the link to csvlockd");
	if (l->kept->out)
		return csv_fail(why, CSV_WITHDRAWN, "", "the volume was out on this node");
	if (fd < 0 || !l->kept->welcome.restarts)
		return csv_fail(why, CSV_NOTSUP, "upgrade csvlockd",
				"csvlockd does not keep the locks of a crashed csvfs");
	l->welcome = l->kept->welcome;
	l->view.engine = l->kept->engine;
	l->has_slot_lock = l->reap = l->lost = l->inherited = true;
	/* No process makes a request in each nanosecond, so old answers cannot be taken for new ones. */
	l->seq = l->taken_over_ns = m->env->mono_ns(m->env);
	m->kind_data = l;
	m->engine = &l->engine;
	CSV_STOP("RESTART", "announced");
	return CSV_OK;
}

enum csv_err csv_mount_restore_locks(struct csv_mount *m, struct csv_state *saved, struct csv_why *why)
{
	enum csv_err err = csv_locks_inherit(m->locks, saved);

	if (err == CSV_OK)
		err =
		    saved ? csv_ranges_load(m->ranges, saved) : csv_ranges_inherit(m->ranges, m->env->mono_ns(m->env));
	if (err == CSV_OK && !m->fs.readonly && !csv_locks_repin(m->locks, csv_res(CSV_RES_SLOT, m->slot), CSV_EX))
		err = CSV_DAMAGED;
	return err ? csv_fail(why, err, "", "cannot restore the locks: %s", csv_err_text(err)) : CSV_OK;
}

static bool is_open(void *handles, uint64_t id)
{
	return csv_handle_find(handles, id) != NULL;
}

/* U1: nobody knows what the kernel has cached, so no lock goes down and nothing changes until that has expired. */
static void outlast_attributes(struct csv_link *l)
{
	uint64_t ms = (l->m->env->mono_ns(l->m->env) - l->taken_over_ns) / 1000000;

	if (ms < CSV_REPLAY_MIN_MS)
		poll(NULL, 0, (int)(CSV_REPLAY_MIN_MS - ms));
}

enum csv_err csv_mount_go_on(struct csv_mount *m, struct csv_why *why)
{
	enum csv_err err = m->handoffs ? csv_handoffs_inherit(m->handoffs) : CSV_OK;

	if (err != CSV_OK)
		return csv_fail(why, err, "", "cannot restore the handoffs: %s", csv_err_text(err));
	csv_ranges_drop_closed(m->ranges, is_open, m->handles);
	csv_volops_crashed(m->volops);
	if (m->kind == &csv_mount_cluster && csv_locks_mode(m->locks, CSV_VOLUME_RES) == CSV_NL)
		csv_health_quiet(m, true);
	if (!m->fs.readonly && csv_mount_refill(m) != CSV_OK)
		return csv_fail(why, CSV_NOMEM, "", "no memory for the mount");
	end_waiting();
	if (m->kind == &csv_mount_cluster) {
		outlast_attributes(m->kind_data);
		csv_link_up(m->kind_data);
	} else {
		poll(NULL, 0, CSV_REPLAY_MIN_MS);
	}
	return CSV_OK;
}
