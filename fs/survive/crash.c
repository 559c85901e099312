/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The start of a successor after a crash (docs/internals/SURVIVE.md).  The dead process has ended, and this one has a
 * keeper of its own.  It can die at any step, because the shared memory stays true throughout.
 *
 *	1. Tell csvlockd.  Open the LUN, check the slot, end the dead process's I/O, and commit the journal's tail.
 *	2. Restore the locks.  None goes down before step 4.
 *	3. Restore leases, views and handles, with their pins.
 *	4. Declare the locks, and continue the handoffs.
 *	5. Give the views their changed tables, and close what nobody has open any more.
 *	6. Serve the requests that the kernel still waits for, and then new ones.
 */
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/restart.h"
#include "fs/fuse/attr_cache.h"
#include "fs/fuse/repeat.h"
#include "fs/fuse/sync.h"
#include "fs/lock/kernel.h"
#include "fs/survive/keeper.h"
#include "lib/base/bug.h"
#include "lib/client/reload.h"

#define PATH_PAUSE_MS 500

static struct keeper_orders orders;
static struct repeats *repeats;
static unsigned path_timeout_ms, outage_ms;

bool csv_crash_is_successor(void)
{
	if (!keeper_read_orders(&orders))
		return false;
	if (orders.role != KEEPER_IS_SUCCESSOR)
		keeper_main(&orders);
	prctl(PR_SET_NAME, "csvfs");
	return true;
}

static void report_crash(const struct reload_head *head, const struct keeper_memory *k)
{
	csv_error("csvfs (process %d) on %s has %s%s; this is restart %u of the mount", (int)k->dead, head->opts.dir,
		  k->dead_fault ? "crashed: " : "been killed", k->dead_fault ? strsignal(k->dead_fault) : "",
		  k->restarts);
}

static enum csv_err check_verdict(const struct keeper_memory *k, struct csv_why *why)
{
	if (k->verdict == KEEPER_TOO_OFTEN)
		return csv_fail(why, CSV_INTERNAL, "", "csvfs has died %u times in a row", k->in_a_row);
	if (k->verdict == KEEPER_TOO_SLOW)
		return csv_fail(why, CSV_TIMEOUT, "", "the last restart has taken more than %u s",
				CSV_RESTART_MS / 1000);
	return CSV_OK;
}

static void find_requests(struct csv_mount *m, struct keeper_memory *k)
{
	bool after_fault = k->after_fault;

	k->after_fault = false;
	repeats = repeats_find(m->se, after_fault, k->culprit);
}

static enum csv_err restore(struct csv_mount *m, struct csv_reload *r, struct csv_why *why)
{
	struct restored_files files = { .m = m };

	CSV_STOP("RESTART", "begun");
	CSV_ASSERT(!CSV_LIE("RESTART", "crashes"));
	TRY(reload_mount_restore(m, &r->head, &r->state));
	m->reload = r;
	m->restarts = keeper_memory()->restarts;
	keeping_start(m, 0);
	CSV_STOP("RESTART", "opened");
	TRY(csv_mount_restore_locks(m, NULL, why));
	attr_cache_start(m);
	TRY(csv_locks_inherit_kernel(m->locks));
	find_requests(m, keeper_memory());
	repeats_each_failing_close(repeats, crash_files_leave_out, m);
	TRY(files_restore(&files, NULL));
	CSV_STOP("RESTART", "restored");
	TRY(csv_mount_go_on(m, why));
	keeper_memory()->deadline_ns = 0; /* the rest may wait for other nodes or for the LUN, as any request may */
	CSV_STOP("RESTART", "declared");
	files_settle(&files);
	return csv_fs_state(&m->fs);
}

static void extend_deadline(void)
{
	keeper_memory()->deadline_ns = csv_mono_ns() + CSV_RESTART_MS * 1000000ull;
}

/* The same limits as for a mount that loses its path, counted from the crash or from the LUN's last answer. */
static bool may_wait_for_lun(uint64_t answered_ms)
{
	struct keeper_memory *k = keeper_memory();
	uint64_t since = k->paused_ns / 1000000, now = csv_mono_ns() / 1000000;

	if (answered_ms > since)
		since = answered_ms;
	if (outage_ms && csv_restart_in_outage())
		k->outage_seen_ms = now;
	return now < since + path_timeout_ms ||
	       csv_guard_outlasts(since, k->outage_seen_ms, now, path_timeout_ms, outage_ms);
}

void crash_announce(const struct reload_head *head, const struct csv_mount *m)
{
	struct csv_restart r = { .lockd = head->fd[RELOAD_FD_LOCKD],
				 .run_dir = head->opts.run_dir,
				 .slot = m->slot,
				 .incarnation = m->incarnation,
				 .extend = extend_deadline,
				 .may_wait = may_wait_for_lun };

	memcpy(r.uuid, head->uuid, sizeof(r.uuid));
	path_timeout_ms = head->opts.path_timeout_ms;
	outage_ms = head->opts.outage_ms;
	csv_restart_begin(&r);
}

/*
 * A target that is starting may not have its LUNs yet.  A disk without a path fails in many ways, and stays busy for as
 * long as the kernel holds a request of the dead process.  A conflict comes from a move of tgt's reservation that has
 * begun after the open (lib/scsi/pr_moving.c).  An administrator can correct a refused login or a bad CHAP file.
 */
static bool is_path_error(enum csv_err err, const struct csv_mount *m)
{
	if (err == CSV_CONFLICT)
		return true;
	if (err == CSV_UNREACH || !m->resumed || m->dev)
		return err == CSV_UNREACH;
	if (!strncmp(m->opts.lun, "/dev/", strlen("/dev/")))
		return err == CSV_NOENT || err == CSV_IO || err == CSV_BUSY;
	return !strncmp(m->opts.lun, "iscsi://", strlen("iscsi://")) &&
	       (err == CSV_NOENT || err == CSV_TIMEOUT || err == CSV_ACCESS || err == CSV_INVAL);
}

/*
 * The mount would have waited for a lost path too.  A new process starts with nothing half open.  The answers to an
 * attempt that has failed are no progress.
 */
static void wait_for_path(struct keeper_memory *k)
{
	if (!may_wait_for_lun(0))
		return;
	csv_restart_waits_for_lun();
	k->waits_for_path = true;
	poll(NULL, 0, PATH_PAUSE_MS);
	keeping_start_again();
}

[[noreturn]] static void give_up(const struct reload_head *head, const struct csv_why *why)
{
	csv_error("cannot continue the mount on %s: %s%s%s", head->opts.dir, why->text, *why->hint ? "; " : "",
		  why->hint);
	keeping_exit(csv_err_exit(why->err));
}

void csv_crash_resume(struct csv_mount *m, void (*open_log)(const struct csv_mount_opts *opts))
{
	static struct csv_why why;
	struct csv_reload *r;
	enum csv_err err;

	CSV_ASSERT(reload_new(m, &r) == CSV_OK);
	err = keeping_inherit(&orders, &r->state, &why);
	if (err == CSV_OK)
		err = reload_head_restore(&r->head, &r->state);
	open_log(&r->head.opts);
	memcpy(r->head.fd, orders.fd, sizeof(orders.fd));
	r->head.crashed = true;
	if (err == CSV_OK)
		csv_mount_succeed(&r->head.opts, &csv_keeper_ops);
	if (err == CSV_OK && !keeper_memory()->waits_for_path)
		report_crash(&r->head, keeper_memory());
	if (err == CSV_OK)
		err = check_verdict(keeper_memory(), &why);
	if (err == CSV_OK)
		err = restore(m, r, &why);
	if (err == CSV_OK)
		return;
	csv_fail(&why, err, "", "%s", csv_err_text(err));
	if (is_path_error(err, m) && !keeper_memory()->waits_for_path)
		csv_warn("the restart waits for the LUN: %s", why.text);
	csv_restart_note_error(m->dev, err);
	if (is_path_error(err, m))
		wait_for_path(keeper_memory());
	give_up(&r->head, &why);
}

static void answer_reload(int client)
{
	struct csv_why why;

	csv_why_init(&why);
	csv_fail(&why, CSV_IO, RELOAD_OLD_GOES_ON, "the new csvfs crashed or hung while it took over");
	csv_warn("not reloaded: %s", why.text);
	csv_reload_answer(dup(client), &why, 0);
}

void crash_finish(struct csv_reload *r)
{
	struct keeper_memory *k = keeper_memory();
	struct csv_mount *m = r->m;

	sync_listener_continue(m);
	if (repeats_serve(repeats))
		k->in_a_row = 0;
	CSV_STOP("RESTART", "serving");
	crash_files_reap(m);
	if (r->head.fd[RELOAD_FD_CLIENT])
		answer_reload(r->head.fd[RELOAD_FD_CLIENT]);
	memset(r->head.fd, 0, sizeof(r->head.fd)); /* they are keeping.c's */
	r->head.crashed = false;
	csv_state_free(&r->state);
	keeping_serves();
	csv_info("volume %s is served again after a pause of %.1f ms", m->sb.name,
		 (double)(csv_mono_ns() - k->paused_ns) / 1e6);
}
