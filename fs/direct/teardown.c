/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The two functions that run in other processes share the memory and the thread-local variables of a thread that they
 * know nothing of.  So they only make system calls that cannot fail, with all signals blocked, and no sanitizer sees
 * them.
 */
#include "fs/direct/teardown.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/log.h"

#define STACK_BYTES 16384
#define BARE __attribute__((no_sanitize("address", "thread", "undefined"), no_stack_protector))

/* glibc's other name for clone(), which the sanitizers do not take for a fork. */
int bare_clone(int (*fn)(void *), void *stack, int flags, void *arg, ...) __asm__("__clone");

static alignas(64) char stacks[2][STACK_BYTES];
static int lifeline = -1; /* the writing end of a pipe, which the kernel closes at csvfs's end or exec */

BARE static int outlive(void *unused)
{
	char byte;

	syscall(SYS_read, STDIN_FILENO, &byte, 1);
	return 0;
}

/* csvfs waits meanwhile.  The process ends at once, so that its child is init's, and no later csvfs has to reap it. */
BARE static int detach(void *pipe)
{
	if ((pipe && syscall(SYS_dup3, (intptr_t)pipe, STDIN_FILENO, 0) < 0) ||
	    syscall(SYS_close_range, STDIN_FILENO + 1, ~0u, 0))
		return 1; /* K1: it must keep no descriptor of the LUN */
	syscall(SYS_prctl, PR_SET_NAME, "csv-teardown");
	return bare_clone(outlive, stacks[1] + STACK_BYTES, CLONE_VM | SIGCHLD, NULL) < 0;
}

static bool start(void)
{
	sigset_t blocked, before;
	int ends[2], status = 1;
	pid_t child;

	if (pipe2(ends, O_CLOEXEC))
		return false;
	sigfillset(&blocked);
	pthread_sigmask(SIG_SETMASK, &blocked, &before);
	child = bare_clone(detach, stacks[0] + STACK_BYTES, CLONE_VM | CLONE_VFORK, (void *)(intptr_t)ends[0]);
	if (child > 0)
		waitpid(child, &status, (int)__WCLONE);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	close(ends[0]);
	lifeline = ends[1];
	return !status;
}

void teardown_defer(void)
{
	struct pollfd has_ended = { .fd = lifeline };

	if (lifeline >= 0 && poll(&has_ended, 1, 0) <= 0)
		return;
	if (lifeline >= 0)
		close(lifeline);
	lifeline = -1;
	if (!start())
		csv_warn(
		    "cannot start csv-teardown, so the pause of a reload or a crash grows with the guests' memory");
}
