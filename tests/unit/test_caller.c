/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What /proc tells about a caller: how it waits for a lock, and its role. */
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "fs/request/caller.h"
#include "lib/host/program.h"

struct waiter {
	const char *path;
	int cmd;
	_Atomic pid_t tid;
	pthread_t thread;
};

/* Another open file of the same process: as a process it has the lock already, so it needs one of its own to wait. */
static void *wait_for_it(void *arg)
{
	struct waiter *w = arg;
	struct flock l = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	int fd = open(w->path, O_RDWR);

	w->tid = gettid();
	assert_int_equal(fcntl(fd, w->cmd, &l), 0);
	close(fd);
	return NULL;
}

static void check(int cmd, bool process)
{
	char path[] = "/tmp/csv-caller-XXXXXX";
	struct waiter w = { .path = path, .cmd = cmd };
	struct flock l = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	int fd = mkstemp(path);

	assert_true(fd >= 0);
	assert_int_equal(fcntl(fd, F_OFD_SETLK, &l), 0);
	assert_int_equal(pthread_create(&w.thread, NULL, wait_for_it, &w), 0);
	while (!w.tid)
		usleep(100);
	assert_int_equal(csv_caller_is_process(w.tid), process);
	l.l_type = F_UNLCK;
	assert_int_equal(fcntl(fd, F_OFD_SETLK, &l), 0);
	pthread_join(w.thread, NULL);
	close(fd);
	unlink(path);
}

static void test_process(void **state)
{
	check(F_SETLKW, true);
}

static void test_open_file(void **state)
{
	check(F_OFD_SETLKW, false);
}

static void test_nobody(void **state)
{
	assert_false(csv_caller_is_process(0));
	assert_false(csv_caller_is_process(-1));
	assert_false(csv_caller_is_process(0x7fffffff));
}

/* A signal that waits is not an end; what one looks like, tests/local/test_killed.py has. */
static void test_only_signalled(void **state)
{
	sigset_t term, before;
	siginfo_t info;

	assert_false(csv_caller_is_killed(0));
	assert_false(csv_caller_is_killed(0x7fffffff));
	sigemptyset(&term);
	sigaddset(&term, SIGTERM);
	assert_int_equal(pthread_sigmask(SIG_BLOCK, &term, &before), 0);
	assert_int_equal(pthread_kill(pthread_self(), SIGTERM), 0);
	assert_false(csv_caller_is_killed(gettid()));
	assert_int_equal(sigwaitinfo(&term, &info), SIGTERM);
	assert_int_equal(pthread_sigmask(SIG_SETMASK, &before, NULL), 0);
}

/* A process with these words as its arguments, until it is killed. */
static pid_t process_with(const char *word)
{
	pid_t pid = fork();

	assert_true(pid >= 0);
	if (pid == 0) {
		execl("/bin/sh", "sh", "-c", "kill -STOP $$", "qemu", word, "tcp:0:1", (char *)NULL);
		_exit(1);
	}
	assert_int_equal(waitpid(pid, NULL, WUNTRACED), pid); /* it has stopped itself, so its arguments are in place */
	return pid;
}

static void test_incoming(void **state)
{
	static const struct {
		const char *word;
		bool is;
	} cases[] = { { "-incoming", true }, { "--incoming", true }, { "-incoming-x", false }, { "incoming", false } };

	for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		pid_t pid = process_with(cases[i].word);

		assert_int_equal(csv_program_is_incoming(pid), cases[i].is);
		kill(pid, SIGKILL);
		waitpid(pid, NULL, 0);
	}
	assert_false(csv_program_is_incoming(0));
	assert_false(csv_program_is_incoming(0x7fffffff));
}

static void copy_shell(const char *to)
{
	int in = open("/bin/sh", O_RDONLY), out = open(to, O_WRONLY | O_CREAT | O_EXCL, 0700);

	assert_true(in >= 0 && out >= 0);
	while (sendfile(out, in, NULL, 1 << 20) > 0)
		;
	close(in);
	close(out);
}

/* A copy of the shell stands in for the program, and takes the command for the name of its script. */
static pid_t program_with(const char *dir, const char *program, const char *command, const char *option)
{
	pid_t pid = fork();
	int status;

	assert_true(pid >= 0);
	if (pid == 0) {
		if (!chdir(dir) && !symlink("script", command))
			execl(program, "another-name", command, option, (char *)NULL);
		_exit(1);
	}
	assert_int_equal(waitpid(pid, &status, WUNTRACED), pid);
	assert_true(WIFSTOPPED(status));
	return pid;
}

static void test_roles(void **state)
{
	enum { VM = 1, QEMU = VM | 2, MAINTAINS = QEMU | 4 };
	static const struct {
		const char *program, *command, *option;
		enum csv_program_role role;
		int groups;
	} rows[] = {
		{ "qemu-system-x86_64", "x", NULL, CSV_PROGRAM_QEMU, QEMU },
		{ "qemu-kvm", "x", NULL, CSV_PROGRAM_QEMU, QEMU },
		{ "kvm", "x", NULL, CSV_PROGRAM_QEMU, QEMU },
		{ "qemu-io", "commit", NULL, CSV_PROGRAM_QEMU_TOOL, QEMU },
		{ "qemu-nbd", "x", NULL, CSV_PROGRAM_QEMU_TOOL, QEMU },
		{ "qemu-img", "convert", "commit", CSV_PROGRAM_QEMU_IMG, QEMU },
		{ "qemu-img", "amend", NULL, CSV_PROGRAM_MAINTAINER, MAINTAINS },
		{ "qemu-img", "bitmap", NULL, CSV_PROGRAM_MAINTAINER, MAINTAINS },
		{ "qemu-img", "check", NULL, CSV_PROGRAM_MAINTAINER, MAINTAINS },
		{ "qemu-img", "commit", NULL, CSV_PROGRAM_MAINTAINER, MAINTAINS },
		{ "qemu-img", "snapshot", "-c", CSV_PROGRAM_MAINTAINER, MAINTAINS },
		{ "qemu-img", "snapshot", "-d", CSV_PROGRAM_MAINTAINER, MAINTAINS },
		{ "qemu-img", "snapshot", "-a", CSV_PROGRAM_QEMU_IMG, QEMU },
		{ "qemu-img", "rebase", NULL, CSV_PROGRAM_REBASE, MAINTAINS },
		{ "qemu-img", "resize", "+1G", CSV_PROGRAM_GROW, MAINTAINS },
		{ "qemu-img", "resize", "--shrink", CSV_PROGRAM_QEMU_IMG, QEMU },
		{ "qemu-storage-daemon", "x", NULL, CSV_PROGRAM_STORAGE_DAEMON, MAINTAINS },
		{ "swtpm", "x", NULL, CSV_PROGRAM_SWTPM, VM },
		{ "libvirtd", "x", NULL, CSV_PROGRAM_LIBVIRT },
		{ "virtqemud", "x", NULL, CSV_PROGRAM_LIBVIRT },
		{ "csvadm", "x", NULL, CSV_PROGRAM_CSVADM },
		{ "mv", "x", NULL, CSV_PROGRAM_MV },
		{ "mount", "x", NULL, CSV_PROGRAM_LOOP },
		{ "losetup", "x", NULL, CSV_PROGRAM_LOOP },
		{ "busybox", "mv", NULL, CSV_PROGRAM_OTHER },
		{ "swtpm_setup", "x", NULL, CSV_PROGRAM_OTHER },
		{ "qemu-system", "x", NULL, CSV_PROGRAM_OTHER },
	};
	char dir[] = "/tmp/csv-roles-XXXXXX", program[80], script[80], command[80];
	FILE *f;

	assert_non_null(mkdtemp(dir));
	snprintf(script, sizeof(script), "%s/script", dir);
	assert_non_null(f = fopen(script, "w"));
	fputs("kill -STOP $$\n", f);
	fclose(f);
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		enum csv_program_role role, upgraded;
		bool is_qemu;
		pid_t pid;

		snprintf(program, sizeof(program), "%s/%s", dir, rows[i].program);
		snprintf(command, sizeof(command), "%s/%s", dir, rows[i].command);
		copy_shell(program);
		pid = program_with(dir, program, rows[i].command, rows[i].option);
		role = csv_program_role(pid);
		is_qemu = csv_program_is_qemu(pid);
		unlink(program); /* as an upgrade of its package does */
		upgraded = csv_program_role(pid);
		kill(pid, SIGKILL);
		waitpid(pid, NULL, 0);
		unlink(command);
		assert_int_equal(role, rows[i].role);
		assert_int_equal(upgraded, role);
		assert_int_equal(is_qemu, role == CSV_PROGRAM_QEMU);
		assert_int_equal((role & CSV_PROGRAMS_OF_VM ? 1 : 0) | (role & CSV_PROGRAMS_OF_QEMU ? 2 : 0) |
				     (role & CSV_PROGRAMS_MAINTAINING ? 4 : 0),
				 rows[i].groups);
	}
	unlink(script);
	assert_int_equal(rmdir(dir), 0);
	assert_int_equal(csv_program_role(0), CSV_PROGRAM_OTHER);
	assert_int_equal(csv_program_role(0x7fffffff), CSV_PROGRAM_OTHER);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_process),	       cmocka_unit_test(test_open_file), cmocka_unit_test(test_nobody),
		cmocka_unit_test(test_only_signalled), cmocka_unit_test(test_incoming),	 cmocka_unit_test(test_roles),
	};

	return cmocka_run_group_tests_name("who waits", tests, NULL, NULL);
}
