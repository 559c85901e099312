/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A VM of vm-launch is paused by its watcher, which reads the record.  libvirt keeps a domain's monitor for itself. */
#include "vm/direct/trouble.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/thread.h"

#define TEXT_MAX PATH_MAX
#define RETRY_S 1

enum pause { RUNS, PAUSE, PAUSED };

static struct {
	const char *disk, *domain;
	int record;

	pthread_mutex_t lock; /* covers the rest */
	char problem[TEXT_MAX];
	enum pause pause;
	bool passes, has_suspender;
} state = { .disk = "a direct disk", .record = -1, .lock = PTHREAD_MUTEX_INITIALIZER };

void trouble_init(const char *disk, int record, const char *domain)
{
	state.disk = disk;
	state.record = record;
	state.domain = domain;
}

/* ---- the record ---- */

static void replace_after_first_line(const char *problem, const char *marks)
{
	char text[TEXT_MAX + 32];
	ssize_t got = pread(state.record, text, sizeof(text), 0);
	const char *end = got > 0 ? memchr(text, '\n', (size_t)got) : NULL;
	off_t first = end ? end - text + 1 : 0;
	int len = snprintf(text, sizeof(text), "%s%s%s", problem, *marks ? "\n" : "", marks);

	if (got >= 0 && (ftruncate(state.record, first) || pwrite(state.record, text, (size_t)len, first) != len))
		fprintf(stderr, "vm-launch: cannot write the record of %s: %s\n", state.disk, strerror(errno));
}

/* With the lock. */
static void write_record(void)
{
	static const char *const marks[][2] = {
		[RUNS] = { "", "passes" },
		[PAUSE] = { "pause", "pause passes" },
		[PAUSED] = { "paused", "paused passes" },
	};

	replace_after_first_line(state.problem, marks[state.pause][state.passes]);
}

void trouble_note_flushed(void)
{
	pthread_mutex_lock(&state.lock);
	replace_after_first_line("", "flushed");
	pthread_mutex_unlock(&state.lock);
}

/* ---- pausing a domain of libvirt ---- */

static void read_as_one_line(int fd, char said[static TEXT_MAX])
{
	size_t len = 0;

	for (char c; read(fd, &c, 1) == 1;)
		if (len < TEXT_MAX - 1 && ((unsigned char)c > ' ' || (len && said[len - 1] != ' ')))
			said[len++] = (char)((unsigned char)c > ' ' ? c : ' ');
	said[len - (len && said[len - 1] == ' ')] = 0;
}

/* `said` gets its complaint. */
static void run_virsh(char said[static TEXT_MAX])
{
	const char *words[] = { "virsh",   "--quiet",  "--connect",  "qemu:///system",
				"suspend", "--domain", state.domain, NULL };
	posix_spawn_file_actions_t files;
	posix_spawnattr_t attributes;
	sigset_t none;
	int ends[2], error;
	pid_t child;

	if (pipe2(ends, O_CLOEXEC)) {
		snprintf(said, TEXT_MAX, "virsh: %s", strerror(errno));
		return;
	}
	sigemptyset(&none);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setsigmask(&attributes, &none);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
	posix_spawn_file_actions_init(&files);
	error = posix_spawn_file_actions_adddup2(&files, ends[1], STDERR_FILENO)
		    ?: posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0)
		    ?: posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1)
		    ?: posix_spawnp(&child, words[0], &files, &attributes, (char **)(void *)words, environ);
	posix_spawn_file_actions_destroy(&files);
	posix_spawnattr_destroy(&attributes);
	close(ends[1]);
	read_as_one_line(ends[0], said);
	close(ends[0]);
	if (error)
		snprintf(said, TEXT_MAX, "virsh: %s; install the package libvirt-clients", strerror(error));
	else
		waitpid(child, NULL, 0);
}

static bool must_suspend(void)
{
	bool must;

	pthread_mutex_lock(&state.lock);
	must = state.has_suspender = state.pause == PAUSE;
	pthread_mutex_unlock(&state.lock);
	return must;
}

/* libvirt refuses while the domain starts or arrives, and while its daemon restarts. */
static void *suspend(void *unused)
{
	char said[TEXT_MAX], before[TEXT_MAX] = "";

	while (must_suspend()) {
		run_virsh(said);
		if (*said && strcmp(said, before) != 0)
			fprintf(stderr, "vm-launch: cannot pause the guest yet: %s\n", said);
		memcpy(before, said, sizeof(before));
		sleep(RETRY_S);
	}
	return NULL;
}

/* With the lock. */
static void start_suspender(void)
{
	pthread_t thread;

	while (csv_thread_start(&thread, suspend, NULL))
		sleep(RETRY_S);
	pthread_detach(thread);
	state.has_suspender = true;
}

/* ---- reports ---- */

void trouble_report(unsigned flags, const char *format, ...)
{
	char problem[TEXT_MAX];
	va_list args;
	bool is_news;

	va_start(args, format);
	vsnprintf(problem, sizeof(problem), format, args);
	va_end(args);
	pthread_mutex_lock(&state.lock);
	is_news = strcmp(problem, state.problem) != 0;
	memcpy(state.problem, problem, sizeof(problem));
	state.passes = flags & TROUBLE_PASSES;
	if (flags & TROUBLE_PAUSES)
		state.pause = PAUSE;
	write_record();
	if (flags & TROUBLE_PAUSES && *state.domain && !state.has_suspender)
		start_suspender();
	pthread_mutex_unlock(&state.lock);
	if (is_news)
		fprintf(stderr, "vm-launch: %s\n", problem);
}

void trouble_clear(void)
{
	pthread_mutex_lock(&state.lock);
	if (*state.problem) {
		*state.problem = 0;
		state.pause = RUNS;
		state.passes = false;
		write_record();
	}
	pthread_mutex_unlock(&state.lock);
}

bool trouble_pauses(void)
{
	bool pauses;

	pthread_mutex_lock(&state.lock);
	pauses = state.pause != RUNS;
	pthread_mutex_unlock(&state.lock);
	return pauses;
}

void trouble_note_rings_stopped(void)
{
	pthread_mutex_lock(&state.lock);
	if (state.pause != RUNS) {
		state.pause = PAUSED;
		write_record();
	}
	pthread_mutex_unlock(&state.lock);
}

/* ---- the end ---- */

/* Nobody reads the line once the VM has started.  csvfs gives up a killed process's requests that wait for a lock. */
[[noreturn]] static void end_with(const char *line)
{
	dprintf(STDOUT_FILENO, "%s\n", line);
	raise(SIGKILL);
	abort();
}

void quit(void)
{
	end_with("");
}

void give_up(const char *format, ...)
{
	char why[TEXT_MAX], line[2 * TEXT_MAX];
	va_list args;

	va_start(args, format);
	vsnprintf(why, sizeof(why), format, args);
	va_end(args);
	snprintf(line, sizeof(line), "%s has stopped: %s", state.disk, why);
	fprintf(stderr, "vm-launch: %s\n", line);
	end_with(line);
}

int must(long result, const char *action)
{
	if (result < 0)
		give_up("cannot %s: %s", action, strerror(errno));
	return (int)result;
}
