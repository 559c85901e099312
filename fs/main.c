/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvfs LUN DIR: serves one volume.  Goes to the background unless told not to; whoever
 * started it waits until the mount is up or has failed, and is told in one line through
 * CSV_READY_FD (a pipe): "ok SLOT INCARNATION VOLUME<tab>warning" (the warning mostly empty), or
 * "error NAME<tab>why<tab>what to do".
 */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "fs/ctl/kinds.h"
#include "fs/ctl/probe.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/volume.h"
#include "fs/fuse/session.h"
#include "fs/mount_open.h"
#include "fs/opts.h"
#include "fs/serve.h"
#include "fs/survive/reload.h"
#include "fs/stats_server.h"
#include "lib/base/bug.h"
#include "lib/client/farewell.h"
#include "lib/base/log.h"
#include "lib/base/log_journal.h"
#include "lib/base/version.h"
#include "lib/host/protect.h"
#include "lib/client/reload.h"
#include "lib/host/scope.h"

#define DEFAULT_LOG "/var/log/csvfs.log"
#define SHARED_ROOM (256ull << 30)

/* ---- telling who waits ------------------------------------------------------------- */

static int ready_fd = -1;  /* CSV_READY_FD */
static int parent_fd = -1; /* our own parent: one byte, the exit code */

static void tell(enum csv_err err, const struct csv_mount *m, const struct csv_why *why)
{
	unsigned char code = (unsigned char)csv_err_exit(err);

	if (ready_fd >= 0) {
		if (err == CSV_OK)
			dprintf(ready_fd, "ok %u %u %s\t%s\n", m->slot, m->incarnation, m->sb.name, m->warning);
		else
			dprintf(ready_fd, "error %s\t%s\t%s\n", csv_err_name(err), why->text, why->hint);
		close(ready_fd);
		ready_fd = -1;
	} else if (err != CSV_OK) {
		fprintf(stderr, "csvfs: %s%s%s\n", why->text, why->hint[0] ? "; " : "", why->hint);
	} else if (*m->warning) {
		fprintf(stderr, "csvfs: warning: %s\n", m->warning);
	}
	if (parent_fd >= 0) {
		if (write(parent_fd, &code, 1) != 1)
			csv_warn("nobody waited for the mount");
		close(parent_fd);
		parent_fd = -1;
	}
}

static void take_ready_fd(void)
{
	const char *text = getenv("CSV_READY_FD");

	if (!text)
		return;
	ready_fd = atoi(text);
	fcntl(ready_fd, F_SETFD, FD_CLOEXEC);
	unsetenv("CSV_READY_FD");
}

/* The parent stays until the child has told how it went. Before any thread exists. */
static void go_background(void)
{
	unsigned char code = 1;
	int fd[2];
	pid_t pid;

	if (pipe2(fd, O_CLOEXEC) || (pid = fork()) < 0) {
		fprintf(stderr, "csvfs: cannot go to the background: %s\n", strerror(errno));
		exit(1);
	}
	if (pid > 0) {
		close(fd[1]);
		if (read(fd[0], &code, 1) != 1)
			code = 1; /* it died */
		_exit(code);
	}
	close(fd[0]);
	parent_fd = fd[1];
	setsid();
}

/* Once mounted: nothing of the terminal or of who started us is kept. */
static void let_go(void)
{
	int null = open("/dev/null", O_RDWR | O_CLOEXEC);

	if (null < 0)
		return;
	dup2(null, 0);
	dup2(null, 1);
	dup2(null, 2);
	close(null);
	if (chdir("/"))
		csv_warn("cannot change to /");
}

/* ---- signals -------------------------------------------------------------------------- */

static void block_signals(sigset_t *set)
{
	sigemptyset(set);
	sigaddset(set, SIGTERM);
	sigaddset(set, SIGINT);
	sigaddset(set, SIGHUP);
	sigaddset(set, SIGUSR2);
	pthread_sigmask(SIG_BLOCK, set, NULL);
	signal(SIGPIPE, SIG_IGN);
}

struct signals {
	struct csv_mount *m;
	sigset_t set;
	pthread_t thread;
};

static void *signal_thread(void *arg)
{
	struct signals *s = arg;

	for (;;) {
		int sig = 0;

		if (sigwait(&s->set, &sig))
			continue;
		if (sig == SIGUSR2)
			break; /* from main: the session is over */
		csv_info("signal %d: unmounting %s", sig, s->m->opts.dir);
		csv_mount_stop(s->m);
	}
	return NULL;
}

/* ---- life -------------------------------------------------------------------------------- */

/* Only a local volume stays in its mount unit: systemd may stop that one long after all scopes. */
static void enter_scope(const struct csv_mount *m)
{
	struct csv_why why;

	csv_why_init(&why);
	if (m->kind == &csv_mount_local && csv_scope_in_mount_unit())
		return;
	if (csv_scope_enter(CSV_SCOPE_VOLUME, getpid(), m->opts.dir, &why))
		csv_warn("%s; csvfs may be stopped together with the unit that started it", why.text);
}

static void announce(struct csv_mount *m)
{
	bool background = !m->opts.foreground;

	csv_info("volume %s mounted on %s, slot %d, incarnation %u, lock=%s", m->sb.name, m->opts.dir, (int)m->slot,
		 m->incarnation, m->kind->lock(m));
	csv_mount_remember(m);
	csv_mount_record_lun(m);
	csv_reload_open(m);
	if (background)
		enter_scope(m);
	csv_keeper_start(m); /* in that scope */
	tell(CSV_OK, m, NULL);
	if (background)
		let_go();
}

/* *out: the volume was out before the unmount wrote anything. */
static enum csv_err serve(struct csv_mount *m, struct signals *s, bool *out)
{
	/*
	 * Stays open until we exit. It shows a new mount of the LUN that we are ending (tools/csvadm/volume/ending.c).
	 */
	int witness = fcntl(csv_session_fd(m), F_DUPFD_CLOEXEC, 3);
	enum csv_err err = CSV_NOMEM;

	if (!m->resumed)
		announce(m);
	s->m = m;
	if (!CSV_LIE("MOUNT", "threads") && pthread_create(&s->thread, NULL, signal_thread, s) == 0) {
		err = csv_mount_serve(m);
		pthread_kill(s->thread, SIGUSR2);
		pthread_join(s->thread, NULL);
	}
	*out = csv_fs_state(&m->fs) != CSV_OK;
	/* K1: no successor comes during the unmount, so it must not be needed for the journal's tail. */
	if (!m->fs.readonly)
		(void)csv_journal_commit(&m->fs, 0);
	m->keeper->dismiss();
	if (err != CSV_OK && witness >= 0)
		close(witness); /* it would keep a connection alive that nobody serves */
	csv_session_close(m);
	return err;
}

static void say_farewell(const struct csv_mount *m, bool out, enum csv_err err)
{
	struct csv_farewell f = { .err = err, .out = out, .slot = m->slot, .incarnation = m->incarnation };

	snprintf(f.volume, sizeof(f.volume), "%s", m->sb.name);
	csv_farewell_send(&f);
}

static int run(struct csv_mount *m, struct signals *s)
{
	struct csv_stats_server *stats = csv_stats_server_start(m);
	bool out = false;
	enum csv_err err = serve(m, s, &out), closed;

	csv_stats_server_stop(stats);
	closed = csv_mount_close(m);
	say_farewell(m, out, err == CSV_OK ? closed : err);
	csv_info("volume %s unmounted%s", m->sb.name, closed == CSV_OK ? "" : ", not cleanly");
	return csv_err_exit(err == CSV_OK ? closed : err);
}

/* The shared memory is a sparse file, and all of it is mapped. */
static enum csv_err make_room(int resource, const char *name, struct csv_why *why)
{
	struct rlimit limit;

	if (getrlimit(resource, &limit) || limit.rlim_cur >= SHARED_ROOM)
		return CSV_OK;
	limit.rlim_cur = limit.rlim_max;
	if (limit.rlim_max >= SHARED_ROOM && !setrlimit(resource, &limit))
		return CSV_OK;
	return csv_fail(why, CSV_NOMEM, "set that limit to unlimited",
			"the hard limit of `%s` is too low: csvfs reserves up to %llu GiB, of which it uses little",
			name, SHARED_ROOM >> 30);
}

/* Each queue of a direct disk takes eight. */
static void allow_many_descriptors(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
		setrlimit(RLIMIT_NOFILE, &(struct rlimit){ limit.rlim_max, limit.rlim_max });
}

static int mount_and_run(struct csv_mount *m, const struct csv_mount_opts *opts, struct signals *s)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = make_room(RLIMIT_FSIZE, "ulimit -f", &why);
	if (err == CSV_OK)
		err = make_room(RLIMIT_AS, "ulimit -v", &why);
	if (err == CSV_OK)
		err = csv_keeper_prepare();
	csv_initiator_keep("");
	if (err == CSV_OK)
		err = csv_mount_open(m, opts, &csv_keeper_ops, &why);
	if (err == CSV_OK) {
		bool down = csv_mount_is_down(m); /* If csvlockd began this mount, somebody may have given it up. */

		err = down || !getenv("CSV_REMOUNT")
			  ? csv_session_open(m, down, &why)
			  : csv_fail(&why, CSV_NOENT, "", "%s is not to be mounted any more", opts->dir);
		if (err != CSV_OK)
			csv_mount_close(m);
	}
	if (err == CSV_OK)
		return run(m, s);
	csv_fail(&why, err, "", "%s", csv_err_text(err));
	tell(err, m, &why);
	return csv_err_exit(err);
}

static void open_log(const struct csv_mount_opts *opts)
{
	const char *log = opts->log ? opts->log : getenv("CSV_LOG");

	csv_log_open("csvfs", log, CSV_LOG_INFO);
	if (!log && !opts->foreground && !csv_log_to_journal())
		csv_log_open("csvfs", DEFAULT_LOG, CSV_LOG_INFO);
}

static int resume_and_run(struct csv_mount *m, typeof(csv_reload_resume) *resume, struct signals *s)
{
	(void)csv_protect_self();
	block_signals(&s->set);
	resume(m, open_log);
	return run(m, s);
}

int main(int argc, char **argv)
{
	static struct csv_mount m;
	struct csv_mount_opts opts;
	struct csv_why why;
	struct signals s;
	enum csv_err err;

	csv_version_option("csvfs", argc, argv);
	csv_help_option("usage: csvfs [-f] LUN DIR [-o OPTION,...]", argc, argv);
	/* Buffers of a megabyte come and go with each large request: no mmap and page faults for each. */
	mallopt(M_MMAP_THRESHOLD, 64 << 20);
	mallopt(M_TRIM_THRESHOLD, 256 << 20);
	/* With a heap for each thread, each would keep its own peak, and the memory would grow with the cores. */
	mallopt(M_ARENA_MAX, 1);
	if (argc == 2 && !strcmp(argv[1], CSV_RELOAD_TRIAL))
		return csv_reload_trial();
	if (argc == 2 && !strcmp(argv[1], CSV_PROBE_OPTION))
		return csv_probe_main();
	allow_many_descriptors();
	csv_reload_init(argc, argv);
	if (csv_crash_is_successor())
		return resume_and_run(&m, csv_crash_resume, &s);
	if (csv_reload_is_successor())
		return resume_and_run(&m, csv_reload_resume, &s);
	take_ready_fd();
	csv_why_init(&why);
	err = csv_opts_parse(argc, argv, &opts, &why);
	if (err != CSV_OK) {
		tell(err, NULL, &why);
		return csv_err_exit(err);
	}
	if (!opts.foreground)
		go_background();
	open_log(&opts);
	if (!csv_protect_self())
		csv_debug("not permitted to protect csvfs from the OOM killer and from reclaim");
	block_signals(&s.set);
	return mount_and_run(&m, &opts, &s);
}
