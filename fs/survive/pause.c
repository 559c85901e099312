/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The old program's side of the pause (R1).  It reads no FUSE request and runs no timer, and then:
 *
 *	1. pins volume.0, so that no freeze begins;
 *	2. takes back the waits for byte-range locks, stops the guests' queues, and lets all other requests end;
 *	3. flushes the views;
 *	4. stops reading csvlockd's records, at a moment when no request to it is open.  Later ones wait in the socket;
 *	5. empties the journal and flushes the LUN;
 *	6. saves the state, gives the keeper a deadline, and executes the new program.
 *
 * A step that fails undoes the earlier ones.  No lock, lease or key is given up at any point.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "fs/ctl/kinds.h"
#include "fs/ctl/link.h"
#include "fs/ctl/redirect.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/fuse/session.h"
#include "fs/fuse/sync.h"
#include "fs/handoff/handoff.h"
#include "fs/lock/brl.h"
#include "fs/lock/survive.h"
#include "fs/lock/volume.h"
#include "fs/survive/keeper.h"
#include "lib/base/bug.h"

#define REST_NS 2000000000u /* for steps 1 to 4 */
#define LOOK_US 200
#define LATER "run the command again when that has ended"

static struct csv_link *link_of(struct csv_mount *m)
{
	return m->kind == &csv_mount_cluster ? m->kind_data : NULL;
}

enum csv_err reload_check(struct csv_mount *m, struct csv_why *why)
{
	struct csv_msg_volume v = { 0 };
	struct csv_msg_path other;

	csv_mount_status_brief(m, &v);
	m->reload->path_paused = !strcmp(v.state, csv_volume_state_name(CSV_VOL_PAUSED));
	if (m->stopping)
		return csv_fail(why, CSV_BUSY, "", "the volume is being unmounted");
	if (strcmp(v.state, csv_volume_state_name(CSV_VOL_ONLINE)) != 0)
		return csv_fail(why, CSV_BUSY, "run the command again when csvadm status shows it as online",
				"the volume %s %s%s%s", strncmp(v.state, "no ", 3) ? "is" : "has", v.state,
				*v.reason ? ": " : "", v.reason);
	if (csv_redirect_in_use(m->redirect, &other)) {
		m->reload->path_paused = other.state == CSV_ROUTE_LOST;
		return csv_fail(why, CSV_BUSY, "repair that path, and run the command again",
				"node %.63s has lost its path to the LUN, and may need this one as its relay",
				other.node);
	}
	if (m->handoffs && !csv_handoffs_are_idle(m->handoffs))
		return csv_fail(why, CSV_BUSY, LATER ". If its handoff stays active, run csvadm handoff finish ID",
				"a VM is being migrated");
	if (reload_views_are_changing(m))
		return csv_fail(why, CSV_BUSY, LATER, "a checkpoint is being created or deleted");
	return CSV_OK;
}

/* ---- 6. ---- */

char **reload_environment(char *first, char *second)
{
	size_t n = 0;
	char **list;

	while (environ[n])
		n++;
	list = calloc(n + 3, sizeof(*list));
	if (!list)
		return NULL;
	memcpy(list, environ, n * sizeof(*list));
	list[n] = first;
	list[n + 1] = second;
	return list;
}

int reload_exec(int program, enum reload_role role, int state, pid_t keeper, const char *why)
{
	char role_text[64], why_text[300], **environment = reload_environment(role_text, why_text);
	int error;

	snprintf(role_text, sizeof(role_text), RELOAD_VARIABLE "=%d %d %d", (int)role, state, (int)keeper);
	snprintf(why_text, sizeof(why_text), RELOAD_WHY_VARIABLE "=%s", why);
	if (environment)
		fexecve(program, reload_argv, environment);
	error = errno;
	free(environment);
	return error;
}

/* Gives the head a copy that survives the exec.  `fd` -1: there is nothing to pass. */
static bool pass(struct reload_head *head, enum reload_fd which, int fd)
{
	head->fd[which] = fd < 0 ? 0 : fcntl(fd, F_DUPFD, 3);
	return head->fd[which] >= 0;
}

static bool pass_new(struct reload_head *head, enum reload_fd which, int fd)
{
	bool passed = fd >= 0 && pass(head, which, fd);

	if (fd >= 0)
		close(fd);
	return passed;
}

static bool pass_descriptors(struct csv_reload *r, struct reload_head *head)
{
	struct csv_mount *m = r->m;
	int sync[2];

	sync_listener_descriptors(m, sync);
	/* libiscsi opens its socket without O_CLOEXEC. */
	return !close_range(3, ~0U, CLOSE_RANGE_CLOEXEC) && pass(head, RELOAD_FD_FUSE, csv_session_fd(m)) &&
	       pass(head, RELOAD_FD_LUN, m->dev->access.fd ? m->dev->access.fd : -1) &&
	       pass(head, RELOAD_FD_HOST_LOCK, m->host_lock) &&
	       pass(head, RELOAD_FD_LOCKD, link_of(m) ? csv_client_fd(link_of(m)->client) : -1) &&
	       pass(head, RELOAD_FD_SYNC_FUSE, sync[0]) && pass(head, RELOAD_FD_SYNC_MOUNT, sync[1]) &&
	       pass(head, RELOAD_FD_CLIENT, r->client) &&
	       pass_new(head, RELOAD_FD_OLD_PROGRAM, open("/proc/self/exe", O_PATH | O_CLOEXEC)) &&
	       pass_new(head, RELOAD_FD_TOKEN, eventfd(1, EFD_CLOEXEC | EFD_NONBLOCK));
}

static enum csv_err save(struct csv_mount *m, const struct reload_head *head, int *state)
{
	struct csv_state s = { 0 };
	enum csv_err err;

	reload_head_save(head, &s);
	reload_mount_save(m, &s);
	csv_locks_save(m->locks, &s);
	csv_ranges_save(m->ranges, &s);
	reload_waiters_save(&s);
	reload_counters_save(m, &s);
	files_save(m, &s);
	err = csv_state_to_file(&s, state);
	csv_state_free(&s);
	return err;
}

/* Returns an errno. */
static int execute(struct csv_reload *r, int state, int token)
{
	pid_t keeper;
	int error;

	if (fcntl(state, F_SETFD, 0))
		return errno;
	error = keeping_reload(r->client, token, &keeper);
	CSV_STOP("RELOAD", "saved");
	if (!error)
		error = reload_exec(r->program, RELOAD_SUCCESSOR, state, keeper, "");
	keeping_reload_failed();
	return error;
}

static enum csv_err save_and_execute(struct csv_reload *r, struct csv_why *why)
{
	struct reload_head *head = &r->head;
	int state = -1;

	head->isid = r->m->dev->access.isid;
	if (!pass_descriptors(r, head))
		csv_fail(why, CSV_IO, "", "cannot pass a descriptor on: %s", strerror(errno));
	else if (save(r->m, head, &state))
		csv_fail(why, CSV_NOMEM, "", "cannot save the state of the mount");
	else
		csv_fail(why, CSV_IO, "", "cannot execute the new csvfs: %s",
			 strerror(execute(r, state, head->fd[RELOAD_FD_TOKEN])));
	if (state >= 0)
		close(state);
	for (unsigned i = 0; i < RELOAD_FDS; i++)
		if (head->fd[i] > 0)
			close(head->fd[i]);
	memset(head->fd, 0, sizeof(head->fd));
	return why->err;
}

/* ---- 5. ---- */

static enum csv_err flush_and_go_on(struct csv_reload *r, struct csv_why *why)
{
	struct csv_mount *m = r->m;
	enum csv_err err;

	/* The journal's head must not let another node enable a feature that the successor may lack. */
	m->fs.leaving = !m->fs.readonly && !csv_super_has_clones(&m->fs.sb);
	err = csv_mount_quiesce(m);
	if (err)
		csv_fail(why, err, "see csvfs's log", "cannot flush the volume: %s", csv_err_text(err));
	else if (m->fs.leaving && m->fs.stale)
		csv_fail(why, CSV_BUSY, LATER, "another node is changing the volume");
	else if (reload_check(m, why) == CSV_OK)
		save_and_execute(r, why);
	m->fs.leaving = false;
	csv_journal_resume(&m->fs);
	return why->err;
}

/* ---- 4. ---- */

static bool link_is_idle(struct csv_link *l)
{
	bool idle;

	pthread_mutex_lock(&l->lock);
	idle = !l->lost && !l->fenced && !l->out && csv_list_empty(&l->calls);
	pthread_mutex_unlock(&l->lock);
	return idle && csv_workq_is_idle(l->worker) && csv_workq_is_idle(l->teller) && csv_workq_is_idle(l->adopter);
}

/* False: a heartbeat is being written. */
static bool read_records(struct csv_mount *m, bool on)
{
	if (!link_of(m))
		return true;
	if (on) {
		csv_heartbeat_resume(link_of(m));
		pthread_mutex_unlock(&link_of(m)->reading);
		return true;
	}
	pthread_mutex_lock(&link_of(m)->reading);
	return csv_heartbeat_pause(link_of(m));
}

/* True: no record is read, and no lock moves.  Each part that is found idle could be woken only by an earlier one. */
static bool try_to_rest(struct csv_mount *m)
{
	if (read_records(m, false) && (!link_of(m) || link_is_idle(link_of(m))) &&
	    (!m->handoffs || csv_handoffs_are_idle(m->handoffs)) && m->ops == 0 && csv_ranges_settle(m->ranges) &&
	    csv_locks_pause(m->locks))
		return true;
	read_records(m, true);
	return false;
}

static bool all_ended(struct csv_mount *m)
{
	locks_suspend_waiters(m);
	queues_suspend();
	freq_cancel_optional(m);
	return m->ops == 0;
}

static enum csv_err wait_for(struct csv_mount *m, bool (*is_done)(struct csv_mount *m), uint64_t until_ns,
			     struct csv_why *why)
{
	for (; !is_done(m); usleep(LOOK_US)) {
		TRY(reload_check(m, why));
		if (csv_mono_ns() > until_ns)
			return csv_fail(why, CSV_BUSY, "see csvadm lock list, and run the command again",
					"a request has not ended within %u s", REST_NS / 1000000000u);
	}
	return CSV_OK;
}

/* ---- 1. to 3. ---- */

static enum csv_err come_to_rest(struct csv_reload *r, uint64_t until_ns, struct csv_why *why)
{
	struct csv_mount *m = r->m;
	enum csv_err err;

	TRY(wait_for(m, all_ended, until_ns, why));
	err = reload_views_quiet(m, until_ns);
	if (err)
		return csv_fail(why, CSV_BUSY, "see csvfs's log, and run the command again",
				"cannot flush the views of VHD and VHDX files: %s", csv_err_text(err));
	TRY(wait_for(m, try_to_rest, until_ns, why));
	flush_and_go_on(r, why);
	csv_locks_resume(m->locks);
	read_records(m, true);
	return why->err;
}

void reload_replace(struct csv_reload *r, struct csv_why *why)
{
	struct csv_mount *m = r->m;
	uint64_t until_ns = (r->head.paused_ns = csv_mono_ns()) + REST_NS;

	if (!m->fs.readonly && csv_volume_pin(m->locks, until_ns) != CSV_OK) {
		csv_fail(why, CSV_BUSY, LATER, "the volume is being frozen or changed");
		return;
	}
	if (sync_listener_pause(m, until_ns)) {
		come_to_rest(r, until_ns, why);
		locks_resume_waiters(m);
		queues_resume();
		sync_listener_continue(m);
	} else {
		csv_fail(why, CSV_BUSY, LATER, "sync(2) is waiting for the volume");
	}
	if (!m->fs.readonly)
		csv_volume_unpin(m->locks);
}
