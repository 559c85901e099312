/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvfs's side of the keeper.  There is no protocol between the two: when a descriptor changes, csvfs starts a new
 * keeper and kills the old one.  A thread does the same when the keeper has died.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/ctl/remember.h"
#include "fs/ctl/restart.h"
#include "fs/fuse/session.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/sync.h"
#include "fs/survive/keeper.h"
#include "lib/base/bug.h"
#include "lib/shm/shm.h"
#include "lib/shm/shm_rows.h"

#define RELOAD_MS 8000u
#define RETRY_MS 1000
#define SHORT_LIFE_NS 50000000u

/* The saved state of the mount itself, without its files and locks. */
struct description {
	uint64_t size;
	char state[65536];
};

static struct {
	pthread_mutex_t lock; /* covers the rest */
	pthread_cond_t changed;
	struct keeper_orders orders; /* its descriptors are copies */
	struct csv_mount *m;	     /* NULL until keeping_start() */
	struct csv_rows *description;
	uint32_t row;
	bool wanted;	/* there should be a keeper */
	bool dismissed; /* for good */
	bool watched;
} self = { .lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };

/* ---- the process; with the lock ---- */

static void hold(enum reload_fd which, int fd)
{
	int32_t *held = &self.orders.fd[which];

	if (*held)
		close(*held);
	*held = fd <= 0 || self.dismissed ? 0 : fcntl(fd, F_DUPFD_CLOEXEC, 3);
	if (*held < 0) {
		csv_warn("the mount will not survive a crash of csvfs: cannot copy a descriptor: %s", strerror(errno));
		*held = 0;
		self.dismissed = true;
	}
}

static void end(pid_t keeper)
{
	if (keeper > 0 && kill(keeper, SIGKILL) == 0)
		waitpid(keeper, NULL, 0);
}

static void *watch(void *arg);

static void start_watching(void)
{
	pthread_t thread;

	if (!self.watched && csv_thread_start(&thread, watch, NULL) == 0)
		self.watched = pthread_detach(thread) == 0;
}

/* The old keeper goes also if no new one can start, because its descriptors are out of date.  Returns an errno or 0. */
static int replace(void)
{
	struct keeper_memory *k = keeper_memory();
	pid_t old = k->keeper;
	bool wanted = self.wanted && !self.dismissed;
	int error = wanted ? keeper_spawn(&self.orders) : 0;

	if (error)
		csv_warn("the mount will not survive a crash of csvfs: cannot start its keeper: %s", strerror(error));
	if (error || !wanted)
		k->keeper = 0;
	end(old);
	if (!wanted)
		return 0;
	if (self.m)
		csv_mount_refresh(self.m);
	start_watching();
	pthread_cond_signal(&self.changed);
	return error;
}

static void *watch(void *arg)
{
	unsigned short_lives = 0;
	siginfo_t info;

	pthread_mutex_lock(&self.lock);
	for (;;) {
		uint64_t since_ns = csv_mono_ns();
		pid_t pid;

		while (!self.wanted || self.dismissed)
			pthread_cond_wait(&self.changed, &self.lock);
		pid = keeper_memory()->keeper;
		pthread_mutex_unlock(&self.lock);
		if (pid)
			waitid(P_PID, (id_t)pid, &info, WEXITED | WNOWAIT);
		if (pid == keeper_memory()->keeper)
			short_lives = csv_mono_ns() - since_ns < SHORT_LIFE_NS ? short_lives + 1 : 0;
		if (short_lives > 3 && pid == keeper_memory()->keeper)
			poll(NULL, 0, RETRY_MS);
		pthread_mutex_lock(&self.lock);
		if (pid != keeper_memory()->keeper || !self.wanted || self.dismissed)
			continue;
		if (pid)
			csv_warn("the keeper (process %d) has died, and is replaced", (int)pid);
		keeper_memory()->keeper = 0;
		end(pid);
		replace();
	}
	return NULL;
}

/* ---- faults ---- */

static void note_fault(int signal)
{
	if (!atomic_exchange(&keeper_memory()->fault, signal))
		keeper_memory()->culprit = freq_running;
	raise(signal);
}

/* A sanitizer's handlers stay. */
static void catch_faults(void)
{
	static const int faults[] = { SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL };
	struct sigaction ours = { .sa_handler = note_fault, .sa_flags = (int)SA_RESETHAND | SA_ONSTACK }, old;
	static char spare[32768]; /* for the main thread; csv_thread_start() gives each other one its own */
	stack_t stack;

	if (!sigaltstack(NULL, &stack) && stack.ss_flags & SS_DISABLE)
		sigaltstack(&(stack_t){ .ss_sp = spare, .ss_size = sizeof(spare) }, NULL);
	for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
		if (sigaction(faults[i], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
			sigaction(faults[i], &ours, NULL);
}

/* ---- the start ---- */

static enum csv_err open_memory(void)
{
	if (!keeper_memory())
		return CSV_NOMEM;
	keeper_memory()->server = getpid();
	catch_faults();
	return csv_rows_open("description", sizeof(struct description), 1, &self.description);
}

enum csv_err csv_keeper_prepare(void)
{
	char *to, *end;

	TRY(csv_shm_create());
	TRY(open_memory());
	hold(RELOAD_FD_MEMORY, csv_shm_fd());
	to = keeper_memory()->arguments;
	end = to + sizeof(keeper_memory()->arguments) - 1;
	for (char **word = reload_argv; *word && strlen(*word) < (size_t)(end - to); word++)
		to = stpcpy(to, *word) + 1;
	return CSV_OK;
}

static enum csv_err read_description(void *arg, const void *row, uint32_t number)
{
	const struct description *d = row;
	struct csv_state *s = arg;

	self.row = number;
	return d->size <= sizeof(d->state) ? csv_state_copy(s, d->state, d->size, s->why) : CSV_DAMAGED;
}

enum csv_err keeping_inherit(const struct keeper_orders *o, struct csv_state *description, struct csv_why *why)
{
	*description = (struct csv_state){ .why = why };
	close_range(3, ~0U, CLOSE_RANGE_CLOEXEC);
	self.orders = *o;
	self.orders.role = KEEPER_WAITS;
	TRY(csv_shm_inherit(fcntl(o->fd[RELOAD_FD_MEMORY], F_DUPFD_CLOEXEC, 3)));
	TRY(open_memory());
	self.wanted = keeper_memory()->verdict == KEEPER_GO_ON;
	start_watching();
	TRY(csv_rows_each(self.description, read_description, description));
	return self.row ? CSV_OK : CSV_DAMAGED;
}

void keeping_exit(int code)
{
	pthread_mutex_lock(&self.lock);
	self.dismissed = true;
	if (self.description)
		replace();
	CSV_STOP("RESTART", "ending");
	_exit(code);
}

void keeping_start_again(void)
{
	pthread_mutex_lock(&self.lock);
	close_range(3, ~0U, CLOSE_RANGE_CLOEXEC);
	keeper_become_successor(self.orders);
}

static void describe(struct csv_mount *m)
{
	static struct description d;
	struct reload_head head = m->reload->head;
	struct csv_state s = { 0 };

	memset(head.fd, 0, sizeof(head.fd));
	head.isid = 0;
	reload_head_save(&head, &s);
	reload_mount_describe(m, &s);
	CSV_ASSERT(s.size <= sizeof(d.state));
	if (s.err == CSV_OK) {
		d.size = s.size;
		memcpy(d.state, s.data, s.size);
		csv_rows_put(self.description, &self.row, &d, offsetof(struct description, state) + s.size);
	} else {
		csv_warn("the mount will not survive a crash of csvfs: there is no memory to describe it");
		self.dismissed = true;
	}
	csv_state_free(&s);
}

static void hold_sync_listener(struct csv_mount *m)
{
	int sync[2];

	sync_listener_descriptors(m, sync);
	hold(RELOAD_FD_SYNC_FUSE, sync[0]);
	hold(RELOAD_FD_SYNC_MOUNT, sync[1]);
}

static void hold_lockd(int fd)
{
	pthread_mutex_lock(&self.lock);
	hold(RELOAD_FD_LOCKD, fd);
	if (self.m)
		replace();
	pthread_mutex_unlock(&self.lock);
}

void keeping_start(struct csv_mount *m, int token)
{
	csv_link_keep(m, hold_lockd);
	pthread_mutex_lock(&self.lock);
	self.m = m;
	if (m->crashed) {
		csv_mount_refresh(m);
	} else {
		keeper_memory()->restarts = m->restarts;
		keeper_memory()->lun_in_kernel = !strncmp(m->opts.lun, "/dev/", strlen("/dev/"));
		keeper_memory()->serving_ns = csv_mono_ns();
		self.wanted = keeper_memory()->background = !m->opts.foreground;
		self.orders.role = token ? KEEPER_WAITS_NEW : KEEPER_WAITS;
		hold(RELOAD_FD_TOKEN, token);
		hold(RELOAD_FD_FUSE, csv_session_fd(m));
		hold(RELOAD_FD_HOST_LOCK, m->host_lock);
		hold_sync_listener(m);
		describe(m);
		replace();
	}
	pthread_mutex_unlock(&self.lock);
}

void csv_keeper_start(struct csv_mount *m)
{
	if (m->reload)
		keeping_start(m, 0);
}

/* ---- a reload ---- */

int keeping_reload(int client, int token, pid_t *keeper)
{
	int error;

	pthread_mutex_lock(&self.lock);
	hold(RELOAD_FD_CLIENT, client);
	hold(RELOAD_FD_TOKEN, token);
	self.wanted = true;
	keeper_memory()->deadline_ns = csv_mono_ns() + RELOAD_MS * 1000000ull;
	error = replace();
	*keeper = keeper_memory()->keeper;
	return error || *keeper ? error : ECANCELED;
}

/* A keeper may keep a token that is taken, but not csvadm's connection. */
static void leave_reload(void)
{
	bool differs = self.orders.fd[RELOAD_FD_CLIENT] || self.wanted != keeper_memory()->background;

	keeper_memory()->deadline_ns = 0;
	hold(RELOAD_FD_CLIENT, -1);
	hold(RELOAD_FD_TOKEN, -1);
	self.orders.role = KEEPER_WAITS;
	self.wanted = keeper_memory()->background;
	if (differs)
		replace();
}

void keeping_reload_failed(void)
{
	leave_reload();
	pthread_mutex_unlock(&self.lock);
}

void keeping_serves(void)
{
	pthread_mutex_lock(&self.lock);
	keeper_memory()->serving_ns = csv_mono_ns();
	leave_reload();
	pthread_mutex_unlock(&self.lock);
}

/* ---- for the rest of csvfs (fs/mount.h) ---- */

static void keeper_update(struct csv_mount *m)
{
	pthread_mutex_lock(&self.lock);
	if (self.m && !self.dismissed) {
		describe(m);
		if (self.dismissed)
			replace();
	}
	pthread_mutex_unlock(&self.lock);
}

static void keeper_update_sync(struct csv_mount *m)
{
	pthread_mutex_lock(&self.lock);
	hold_sync_listener(m);
	if (self.m)
		replace();
	pthread_mutex_unlock(&self.lock);
}

static void keeper_dismiss(void)
{
	pthread_mutex_lock(&self.lock);
	self.dismissed = true;
	if (self.description)
		replace();
	for (unsigned i = 0; i < RELOAD_FDS; i++)
		hold(i, -1);
	pthread_mutex_unlock(&self.lock);
}

static pid_t keeper_pid(void)
{
	return self.description ? keeper_memory()->keeper : 0;
}

const struct csv_keeper_ops csv_keeper_ops = {
	.update = keeper_update,
	.update_sync = keeper_update_sync,
	.dismiss = keeper_dismiss,
	.pid = keeper_pid,
};
