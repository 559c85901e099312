/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The keeper runs the same file as its csvfs, so an upgrade of the package cannot change what reads the shared memory.
 * It has one thread, and sleeps until csvfs has ended.  Then it starts the next keeper, and only after that takes the
 * name csvfs.  So the descriptors always have a holder that `pkill csvfs` does not find.
 */
#include "fs/survive/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/base/bug.h"
#include "lib/shm/shm.h"

#define IN_A_ROW_MAX 10u
#define DYING_TICK_MS 500
#define DYING_TICKS 2u
#define HEALTHY_NS 10000000000ull /* a process that crashes by itself sooner than this has not been a success */
#define ORDERS_SIZE (sizeof(KEEPER_VARIABLE) + (size_t)12 * (2 + RELOAD_FDS))

struct keeper_memory *keeper_memory(void)
{
	static struct keeper_memory *memory;

	if (!memory)
		memory = csv_shm_map("keeper", sizeof(*memory), NULL);
	return memory;
}

/* ---- orders ---- */

bool keeper_read_orders(struct keeper_orders *o)
{
	char *text = getenv(KEEPER_VARIABLE);

	if (!text)
		return false;
	o->role = (int32_t)strtol(text, &text, 10);
	o->parent = (int32_t)strtol(text, &text, 10);
	for (unsigned i = 0; i < RELOAD_FDS; i++)
		o->fd[i] = (int32_t)strtol(text, &text, 10);
	unsetenv(KEEPER_VARIABLE);
	return true;
}

static char **environment_with(const struct keeper_orders *o, char text[ORDERS_SIZE])
{
	char *end = text + sprintf(text, KEEPER_VARIABLE "=%d %d", o->role, o->parent);

	for (unsigned i = 0; i < RELOAD_FDS; i++)
		end += sprintf(end, " %d", o->fd[i]);
	return reload_environment(text, NULL);
}

/* ---- starting one ---- */

static int spawn(const struct keeper_orders *o, char **environment, pid_t *pid)
{
	static char name[] = KEEPER_NAME;
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	sigset_t none;
	int error = 0;

	sigemptyset(&none);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
	posix_spawnattr_setsigmask(&attributes, &none);
	posix_spawn_file_actions_init(&actions);
	for (unsigned i = 0; i < RELOAD_FDS && !error; i++)
		if (o->fd[i])
			error = posix_spawn_file_actions_adddup2(&actions, o->fd[i], o->fd[i]); /* clears FD_CLOEXEC */
	for (int fd = 0; fd <= STDERR_FILENO && keeper_memory()->background && !error; fd++)
		error = posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
	if (!error)
		error =
		    posix_spawn(pid, "/proc/self/exe", &actions, &attributes, (char *[]){ name, NULL }, environment);
	posix_spawn_file_actions_destroy(&actions);
	posix_spawnattr_destroy(&attributes);
	return error;
}

int keeper_spawn(struct keeper_orders *o)
{
	int process = (int)syscall(SYS_pidfd_open, getpid(), 0), error;
	struct keeper_memory *k = keeper_memory();
	char text[ORDERS_SIZE], **environment;
	pid_t pid = 0;

	if (process < 0)
		return errno;
	o->fd[RELOAD_FD_PROCESS] = process;
	o->parent = getpid();
	environment = environment_with(o, text);
	if (!k->keeper)
		k->spawner = o->parent;
	error = environment ? spawn(o, environment, &pid) : ENOMEM;
	CSV_STOP("KEEPER", "spawned");
	if (!error)
		k->keeper = pid;
	k->spawner = 0;
	free(environment);
	close(process);
	o->fd[RELOAD_FD_PROCESS] = 0;
	return error;
}

void keeper_become_successor(struct keeper_orders o)
{
	char *arguments = keeper_memory()->arguments, text[ORDERS_SIZE], **argv, **environment;
	size_t count = 0;

	for (char *word = arguments; *word; word += strlen(word) + 1)
		count++;
	argv = calloc(count + 1, sizeof(*argv));
	for (size_t i = 0; argv && i < count; i++, arguments += strlen(arguments) + 1)
		argv[i] = arguments;
	for (unsigned i = 0; i < RELOAD_FDS; i++)
		if (o.fd[i])
			fcntl(o.fd[i], F_SETFD, 0);
	o.role = KEEPER_IS_SUCCESSOR;
	environment = environment_with(&o, text);
	if (argv && environment)
		execve("/proc/self/exe", argv, environment);
	_exit(csv_err_exit(CSV_NOMEM));
}

/* ---- its life ---- */

/* K1: a descriptor of the LUN would keep the dead process's session or lock alive. */
static void close_others(const struct keeper_orders *o)
{
	for (unsigned from = STDERR_FILENO + 1;;) {
		unsigned next = UINT_MAX;

		for (unsigned i = 0; i < RELOAD_FDS; i++)
			if ((unsigned)o->fd[i] >= from && (unsigned)o->fd[i] < next)
				next = (unsigned)o->fd[i];
		if (next > from)
			close_range(from, next - 1, 0);
		if (next == UINT_MAX)
			return;
		from = next + 1;
	}
}

/* True if no thread of the process will run its program again.  An exec can look the same. */
static bool is_dying(pid_t pid)
{
	char line[128];
	bool dying = false;
	FILE *status;

	snprintf(line, sizeof(line), "/proc/%d/status", (int)pid);
	status = fopen(line, "re");
	while (status && !dying && fgets(line, sizeof(line), status))
		dying = !strncmp(line, "State:\tZ", 8) || !strcmp(line, "CoreDumping:\t1\n");
	if (status)
		fclose(status);
	return dying;
}

/*
 * Returns whether it had to kill the process.  A deadline is set before a keeper starts, and never comes sooner.
 *
 * A thread that waits for a kernel disk without a path keeps a killed process from ending, for minutes by default.  The
 * successor starts anyway, to keep the locks and to make the kernel fail that request.  O_EXCL holds it back until
 * then.
 */
static bool wait_for_end(const struct keeper_orders *o, const struct keeper_memory *k)
{
	struct pollfd end = { .fd = o->fd[RELOAD_FD_PROCESS], .events = POLLIN };
	bool killed = false;

	for (unsigned dying = 0; dying < DYING_TICKS;) {
		uint64_t deadline_ns = killed ? 0 : k->deadline_ns, now_ns = csv_mono_ns();
		int ms = k->lun_in_kernel ? DYING_TICK_MS : -1;

		if (CSV_LIE("KEEPER", "late"))
			now_ns += CSV_RESTART_MS * 1000000ull;
		if (deadline_ns && now_ns >= deadline_ns) {
			syscall(SYS_pidfd_send_signal, end.fd, SIGKILL, NULL, 0);
			killed = true;
			continue;
		}
		if (deadline_ns && ms < 0)
			ms = (int)((deadline_ns - now_ns) / 1000000 + 1);
		if (poll(&end, 1, ms) > 0)
			break;
		dying = k->lun_in_kernel && is_dying(o->parent) && (killed || !k->deadline_ns) ? dying + 1 : 0;
	}
	return killed;
}

/* In a reload, each of the two programs has a keeper.  The token says whose state is true. */
static bool is_in_charge(const struct keeper_orders *o, const struct keeper_memory *k)
{
	struct pollfd token = { .fd = o->fd[RELOAD_FD_TOKEN], .events = POLLIN };
	bool taken = token.fd && poll(&token, 1, 0) == 0;
	pid_t keeper = k->keeper;
	bool named = keeper ? keeper == getpid() : k->spawner == o->parent;

	return named && (!token.fd || taken == (o->role == KEEPER_WAITS_NEW));
}

static void count_crash(struct keeper_memory *k)
{
	uint64_t now_ns = csv_mono_ns();

	if (k->serving_ns)
		k->paused_ns = now_ns;
	if (k->serving_ns && (!k->fault || now_ns - k->serving_ns > HEALTHY_NS))
		k->in_a_row = 0;
	k->serving_ns = 0;
	k->in_a_row++;
	k->restarts++;
	k->dead = k->server;
	k->dead_fault = k->fault;
	k->after_fault |= k->fault != 0;
	k->fault = 0;
	k->waits_for_path = false;
	k->server = getpid();
	k->deadline_ns = now_ns + CSV_RESTART_MS * 1000000ull;
}

void keeper_main(struct keeper_orders *o)
{
	struct keeper_memory *k;
	bool was_starting, killed;

	prctl(PR_SET_NAME, KEEPER_NAME);
	close_others(o);
	if (chdir("/") || csv_shm_inherit(o->fd[RELOAD_FD_MEMORY]) || !(k = keeper_memory()))
		_exit(csv_err_exit(CSV_INTERNAL));
	killed = wait_for_end(o, k);
	if (!is_in_charge(o, k))
		_exit(0);
	was_starting = !k->serving_ns;
	count_crash(k);
	o->fd[RELOAD_FD_PROCESS] = o->fd[RELOAD_FD_TOKEN] = 0;
	close_others(o);
	/* The successor only reports this, because it has the log.  Without a keeper, it is the last one. */
	k->verdict = killed && was_starting					 ? KEEPER_TOO_SLOW
		     : k->in_a_row > IN_A_ROW_MAX && !CSV_BUG(K1_NEVER_GIVES_UP) ? KEEPER_TOO_OFTEN
										 : KEEPER_GO_ON;
	k->spawner = 0;
	k->keeper = 0;
	if (k->verdict == KEEPER_GO_ON)
		(void)keeper_spawn(o); /* after a failure the successor tries again */
	keeper_become_successor(*o);
}
