/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The successor's side (R2).  Until it takes the token, it writes no block, reads no request and exchanges nothing with
 * csvlockd.  So the saved state stays true, and the old program can still use it:
 *
 *  - if the new program meets an error, it executes the old one in the same process;
 *  - if that process dies or hangs, the old program's keeper takes over, as after any crash.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/ctl/kinds.h"
#include "fs/ctl/link.h"
#include "fs/ctl/redirect.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/restart.h"
#include "fs/fuse/attr_cache.h"
#include "fs/fuse/repeat.h"
#include "fs/fuse/sync.h"
#include "fs/lock/survive.h"
#include "fs/lock/volume.h"
#include "fs/survive/keeper.h"
#include "lib/base/bug.h"
#include "lib/client/reload.h"

static enum reload_role role;
static int state_fd;
static pid_t old_keeper;

static void read_head(struct reload_head *head, struct csv_state *s, struct csv_why *why)
{
	csv_why_init(why);
	if (csv_state_from_file(s, state_fd, why) == CSV_OK)
		reload_head_restore(head, s);
}

int csv_reload_trial(void)
{
	static struct reload_head head;
	struct csv_state s;
	struct csv_why why;

	state_fd = STDIN_FILENO;
	read_head(&head, &s, &why);
	csv_state_free(&s);
	CSV_STOP("RELOAD", "trial");
	return csv_reload_verdict(why.err ? why.err : reload_probe(&head, &why), &why);
}

static bool take_token(const struct reload_head *head)
{
	eventfd_t one;

	return eventfd_read(head->fd[RELOAD_FD_TOKEN], &one) == 0;
}

bool csv_reload_is_successor(void)
{
	const char *text = getenv(RELOAD_VARIABLE);
	char *rest;

	if (!text)
		return false;
	role = (enum reload_role)strtol(text, &rest, 10);
	state_fd = (int)strtol(rest, &rest, 10);
	old_keeper = (pid_t)strtol(rest, NULL, 10);
	unsetenv(RELOAD_VARIABLE);
	prctl(PR_SET_NAME, "csvfs"); /* older kernels name the process after the program's descriptor */
	return true;
}

/* ---- restoring ---- */

/* Continues the pause's pin on volume.0.  Without it, a node that waits to freeze the volume would go first. */
static enum csv_err pin_volume(struct csv_mount *m)
{
	if (!csv_locks_repin(m->locks, CSV_VOLUME_RES, CSV_PR))
		return CSV_DAMAGED;
	TRY(csv_volume_pin(m->locks, UINT64_MAX)); /* this reads the superblock, and opens the journal */
	csv_volume_unpin(m->locks);
	return CSV_OK;
}

static enum csv_err restore(struct csv_mount *m, struct csv_reload *r, struct restored_files *files)
{
	struct csv_state *s = &r->state;

	CSV_STOP("RELOAD", "executed");
	TRY(csv_keeper_prepare());
	TRY(reload_mount_restore(m, &r->head, s));
	reload_head_identify(m, &r->head);
	csv_mount_record_lun(m);
	CSV_STOP("RELOAD", "opened");
	TRY(csv_mount_restore_locks(m, s, s->why));
	if (!m->fs.readonly)
		TRY(pin_volume(m));
	TRY(reload_waiters_restore(s));
	TRY(reload_counters_restore(m, s));
	TRY(files_restore(files, s));
	CSV_STOP("RELOAD", "restored");
	if (CSV_LIE("RELOAD", "restore"))
		return CSV_INTERNAL;
	TRY(csv_fs_state(&m->fs));
	return csv_state_check_used(s);
}

[[noreturn]] static void give_up(const struct reload_head *head, const struct csv_why *why)
{
	csv_error("cannot continue the mount: %s", why->text);
	if (role == RELOAD_SUCCESSOR && head->fd[RELOAD_FD_OLD_PROGRAM])
		reload_exec(head->fd[RELOAD_FD_OLD_PROGRAM], RELOAD_FALLBACK, state_fd, old_keeper, why->text);
	_exit(csv_err_exit(why->err));
}

static void end_old_keeper(void)
{
	if (old_keeper > 0 && kill(old_keeper, SIGKILL) == 0)
		waitpid(old_keeper, NULL, 0);
}

static void note_outcome(struct csv_why *outcome)
{
	const char *why = getenv(RELOAD_WHY_VARIABLE);

	csv_why_init(outcome);
	if (role == RELOAD_FALLBACK)
		csv_fail(outcome, CSV_IO, RELOAD_OLD_GOES_ON, "the new csvfs could not take over: %s", why ? why : "");
	unsetenv(RELOAD_WHY_VARIABLE);
}

/* From here on the saved state is out of date. */
static void take_over(struct csv_mount *m, struct csv_reload *r)
{
	attr_cache_start(m);
	if (!m->fs.readonly)
		csv_volume_unpin(m->locks);
	csv_locks_resume(m->locks);
	if (m->kind == &csv_mount_cluster) {
		csv_link_up(m->kind_data);
		CSV_ASSERT(csv_link_start(m->kind_data) == CSV_OK);
		csv_link_adopt_later(m->kind_data);
		csv_redirect_announce(m->redirect); /* the answer starts the relay again */
		csv_link_send(m->kind_data, &(struct csv_msg){ .type = CSV_MSG_PING }); /* shows it our pid */
	}
}

void csv_reload_resume(struct csv_mount *m, void (*open_log)(const struct csv_mount_opts *opts))
{
	struct restored_files files = { .m = m };
	static struct csv_why why;
	struct csv_reload *r;
	enum csv_err err;

	CSV_ASSERT(reload_new(m, &r) == CSV_OK);
	note_outcome(&r->outcome);
	read_head(&r->head, &r->state, &why);
	open_log(&r->head.opts);
	err = why.err ? why.err : restore(m, r, &files);
	if (err) {
		csv_fail(&why, err, "", "%s", csv_err_text(err));
		give_up(&r->head, &why);
	}
	m->reload = r;
	keeping_start(m, r->head.fd[RELOAD_FD_TOKEN]);
	if (!CSV_BUG(R2_TOKEN_STAYS) && !take_token(&r->head))
		_exit(csv_err_exit(CSV_TIMEOUT));
	r->resumed = true;
	take_over(m, r);
	files_settle(&files);
}

void reload_finish(struct csv_reload *r)
{
	struct reload_head *head = &r->head;
	uint64_t pause_ns;

	if (head->fd[RELOAD_FD_SYNC_FUSE])
		sync_listener_continue(r->m);
	repeats_serve(repeats_find(r->m->se, false, 0));
	CSV_STOP("RELOAD", "continued");
	end_old_keeper();
	keeping_serves();
	pause_ns = csv_mono_ns() - head->paused_ns;
	if (r->outcome.err)
		csv_warn("not reloaded: %s", r->outcome.text);
	else
		csv_info("reloaded after a pause of %.1f ms", (double)pause_ns / 1e6);
	csv_reload_answer(head->fd[RELOAD_FD_CLIENT], &r->outcome, pause_ns);
	head->fd[RELOAD_FD_CLIENT] = 0;
	for (unsigned i = 0; i < RELOAD_FDS; i++)
		if (head->fd[i])
			close(head->fd[i]);
	memset(head->fd, 0, sizeof(head->fd));
	close(state_fd);
	csv_state_free(&r->state);
	r->resumed = false;
}
