/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/child.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "migrate/qemu/qmp.h"

#define POLL_MS 10

/* Returns 0 or an errno. */
static int spawn(const char *const argv[], int output, pid_t *pid)
{
	posix_spawn_file_actions_t actions;
	union {
		const char *const *constant;
		char *const *plain;
	} words = { argv };
	int error;

	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
	posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
	posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
	error = posix_spawnp(pid, argv[0], &actions, NULL, words.plain, environ);
	posix_spawn_file_actions_destroy(&actions);
	return error;
}

static enum csv_err wait_for(pid_t pid, struct csv_child *child)
{
	double deadline = csv_qmp_now() + child->timeout_ms;
	enum csv_err err = CSV_OK;
	int status = W_EXITCODE(1, 0);

	while (!waitpid(pid, &status, WNOHANG)) {
		if (child->stop && *child->stop)
			err = CSV_INTR;
		else if (child->timeout_ms && csv_qmp_now() > deadline)
			err = CSV_TIMEOUT;
		if (err)
			kill(pid, SIGKILL);
		poll(NULL, 0, POLL_MS);
	}
	child->status = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
	return child->stop && *child->stop ? CSV_INTR : err;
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
	int output = memfd_create("output", MFD_CLOEXEC), error;
	enum csv_err err;
	pid_t pid;

	if (output < 0)
		return csv_fail(why, CSV_IO, "", "cannot run %s: %s", argv[0], strerror(errno));
	signal(SIGCHLD, SIG_DFL); /* if our parent ignored it, the exit status would be lost */
	error = spawn(argv, output, &pid);
	if (error) {
		close(output);
		return csv_fail(why, CSV_IO, error == ENOENT ? "install it" : "", "cannot run %s: %s", argv[0],
				strerror(error));
	}
	err = wait_for(pid, child);
	read_last_line(output, child);
	close(output);
	return err ? csv_fail(why, err, "", "%s %s", argv[0], err == CSV_INTR ? "was interrupted" : "timed out")
		   : CSV_OK;
}
