/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/child.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "migrate/qemu/qmp.h"

#define POLL_MS 10

enum csv_err csv_child_start(const char *const argv[], const int fds[3], pid_t *pid, struct csv_why *why)
{
	posix_spawn_file_actions_t actions;
	union {
		const char *const *constant;
		char *const *plain;
	} words = { argv };
	int error;

	signal(SIGCHLD, SIG_DFL); /* if our parent ignored it, the exit status would be lost */
	posix_spawn_file_actions_init(&actions);
	for (int fd = STDERR_FILENO; fd >= STDIN_FILENO; fd--) {
		if (fds[fd] == CSV_CHILD_NULL)
			posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
		else if (fds[fd] != CSV_CHILD_INHERIT)
			posix_spawn_file_actions_adddup2(&actions, fds[fd], fd);
	}
	error = posix_spawnp(pid, argv[0], &actions, NULL, words.plain, environ);
	posix_spawn_file_actions_destroy(&actions);
	if (error)
		return csv_fail(why, CSV_IO, error == ENOENT ? "install it" : "", "cannot run %s: %s", argv[0],
				strerror(error));
	return CSV_OK;
}

static enum csv_err wait_for(pid_t pid, struct csv_child *child)
{
	double deadline = csv_mono_ms_exact() + child->timeout_ms;
	enum csv_err err = CSV_OK;
	int status = W_EXITCODE(1, 0);

	while (!waitpid(pid, &status, WNOHANG)) {
		if (child->stop && *child->stop)
			err = CSV_INTR;
		else if (child->timeout_ms && csv_mono_ms_exact() > deadline)
			err = CSV_TIMEOUT;
		if (err)
			kill(pid, SIGKILL);
		poll(NULL, 0, POLL_MS);
	}
	child->status = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
	return child->stop && *child->stop ? CSV_INTR : err;
}

static void read_first_line(int output, struct csv_child *child)
{
	ssize_t length = pread(output, child->first, sizeof(child->first) - 1, 0);

	child->first[length > 0 ? length : 0] = 0;
	child->first[strcspn(child->first, "\n")] = 0;
}

static void read_last_line(int output, struct csv_child *child)
{
	off_t size = lseek(output, 0, SEEK_END), room = sizeof(child->last) - 1;
	ssize_t length = pread(output, child->last, (size_t)room, size > room ? size - room : 0);
	const char *newline;

	while (length > 0 && child->last[length - 1] == '\n')
		length--;
	child->last[length > 0 ? length : 0] = 0;
	newline = strrchr(child->last, '\n');
	if (newline)
		memmove(child->last, newline + 1, strlen(newline));
}

enum csv_err csv_child_run(const char *const argv[], struct csv_child *child, struct csv_why *why)
{
	/* A pipe would stay open for as long as any daemon that the program starts. */
	int output = memfd_create("output", MFD_CLOEXEC);
	enum csv_err err;
	pid_t pid;

	if (output < 0)
		return csv_fail(why, CSV_IO, "", "cannot run %s: %s", argv[0], strerror(errno));
	err = csv_child_start(argv, (const int[]){ CSV_CHILD_NULL, output, output }, &pid, why);
	if (err) {
		close(output);
		return err;
	}
	err = wait_for(pid, child);
	read_first_line(output, child);
	read_last_line(output, child);
	close(output);
	return err ? csv_fail(why, err, "", "%s %s", argv[0], err == CSV_INTR ? "was interrupted" : "timed out")
		   : CSV_OK;
}

/* The caller frees *text, which is NULL after an error.  *status is that of waitpid(2). */
static enum csv_err capture(const char *const argv[], int errors, char **text, int *status, struct csv_why *why)
{
	int output = memfd_create("output", MFD_CLOEXEC);
	enum csv_err err;
	off_t size;
	pid_t pid;

	*text = NULL;
	*status = 0;
	if (output < 0)
		return csv_fail(why, CSV_IO, "", "cannot run %s: %s", basename(argv[0]), strerror(errno));
	err = csv_child_start(argv, (const int[]){ CSV_CHILD_NULL, output, errors }, &pid, why);
	if (!err && TEMP_FAILURE_RETRY(waitpid(pid, status, 0)) == pid && (size = lseek(output, 0, SEEK_END)) >= 0 &&
	    (*text = calloc(1, (size_t)size + 1)) && pread(output, *text, (size_t)size, 0) < 0)
		**text = 0;
	close(output);
	return err;
}

enum csv_err csv_child_json(const char *const argv[], int errors, json_t **printed, struct csv_why *why)
{
	char *text;
	int status;
	enum csv_err err = capture(argv, errors, &text, &status, why);

	*printed = text ? json_loads(text, 0, NULL) : NULL;
	free(text);
	if (!*printed && WIFSIGNALED(status))
		return csv_fail(why, CSV_IO, "", "%s was interrupted by SIG%s", basename(argv[0]),
				sigabbrev_np(WTERMSIG(status)) ?: "RT");
	return err;
}

char *csv_child_output(const char *const argv[])
{
	char *text;
	int status;

	capture(argv, CSV_CHILD_NULL, &text, &status, NULL);
	return text;
}

enum csv_err csv_child_check(const char *const argv[], const char *hint, struct csv_why *why)
{
	struct csv_child child = { 0 };
	enum csv_err err = csv_child_run(argv, &child, why);

	if (err || !child.status)
		return err;
	return csv_fail(why, CSV_IO, hint, "%s failed%s%s", argv[0], *child.first ? ": " : "", child.first);
}
