/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/interrupt.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define STREAMS 2 /* standard output and standard error */

/* The reader of a pipe or socket waits until all writers have ended, so the child must not be one of them. */
static bool has_waiting_reader(int fd, struct stat *st)
{
	return !fstat(fd, st) && (S_ISFIFO(st->st_mode) || S_ISSOCK(st->st_mode));
}

static bool pass_on(int from, int to)
{
	char text[4096];
	ssize_t n = read(from, text, sizeof(text));

	for (ssize_t done = 0, step; done < n; done += step)
		if ((step = write(to, text + done, (size_t)(n - done))) < 0)
			return false;
	return n > 0;
}

[[noreturn]] static void stand_in(pid_t child, struct pollfd from[STREAMS])
{
	int status = 0;

	while (from[0].fd >= 0 || from[1].fd >= 0) {
		poll(from, STREAMS, -1);
		for (int i = 0; i < STREAMS; i++) {
			if (from[i].revents && !pass_on(from[i].fd, STDOUT_FILENO + i)) {
				close(from[i].fd);
				from[i].fd = -1;
			}
		}
	}
	waitpid(child, &status, 0);
	if (WIFSIGNALED(status))
		raise(WTERMSIG(status));
	_exit(WIFEXITED(status) ? WEXITSTATUS(status) : 1);
}

void csv_make_interruptible(void)
{
	int pipes[STREAMS][2] = { { -1, -1 }, { -1, -1 } };
	struct stat st[STREAMS] = { 0 };
	pid_t parent = getpid(), child;
	bool merged;

	signal(SIGCHLD, SIG_DFL);
	for (int i = 0; i < STREAMS; i++)
		if (has_waiting_reader(STDOUT_FILENO + i, &st[i]) && pipe2(pipes[i], O_CLOEXEC))
			return;
	merged = st[0].st_dev == st[1].st_dev && st[0].st_ino == st[1].st_ino; /* as after 2>&1 */
	child = fork();
	for (int i = 0; !child && i < STREAMS; i++)
		if (pipes[i][1] >= 0)
			dup2(pipes[merged ? 0 : i][1], STDOUT_FILENO + i);
	for (int i = 0; i < STREAMS; i++)
		close(pipes[i][1]);
	if (child > 0)
		stand_in(child, (struct pollfd[]){ { pipes[0][0], POLLIN }, { pipes[1][0], POLLIN } });
	for (int i = 0; i < STREAMS; i++)
		close(pipes[i][0]);
	if (!child && !prctl(PR_SET_PDEATHSIG, SIGKILL) && getppid() != parent)
		_exit(1);
}
