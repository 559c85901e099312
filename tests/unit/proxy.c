/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tests/unit/proxy.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

static pid_t pid;
static FILE *answers;

void proxy_start(void)
{
	int ends[2];

	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
	pid = fork();
	assert_true(pid >= 0);
	if (pid == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		dup2(ends[1], 0);
		dup2(ends[1], 1);
		execl("/usr/bin/python3", "/usr/bin/python3", "tests/cluster/fault_proxy.py", "127.0.0.1", "4001",
		      "4002", (char *)NULL);
		_exit(127);
	}
	close(ends[1]);
	answers = fdopen(ends[0], "r");
	assert_non_null(answers);
	proxy("clear %d", PROXY_A);
}

void proxy_stop(void)
{
	if (pid <= 0)
		return;
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
	fclose(answers);
	pid = 0;
}

int proxy(const char *fmt, ...)
{
	char line[256];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(line, sizeof(line), fmt, ap);
	va_end(ap);
	assert_true(dprintf(fileno(answers), "%s\n", line) > 0);
	assert_non_null(fgets(line, sizeof(line), answers));
	return (int)strtol(line, NULL, 10);
}
