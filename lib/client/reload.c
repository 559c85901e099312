/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/client/reload.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/host/rundir.h"

#define REQUEST_MS 2000
#define TRIAL_MS 20000
#define PAUSE_MS 20

/* ---- the socket ---- */

static bool address_of(const char *run_dir, const char *name, struct sockaddr_un *address)
{
	*address = (struct sockaddr_un){ .sun_family = AF_UNIX };
	errno = ENAMETOOLONG;
	return snprintf(address->sun_path, sizeof(address->sun_path), "%s/reload/%s", csv_run_dir(run_dir), name) <
	       (int)sizeof(address->sun_path);
}

static bool make_folders(struct sockaddr_un address)
{
	char *folder = dirname(address.sun_path), run[sizeof(address.sun_path)];

	snprintf(run, sizeof(run), "%s", folder);
	return (!mkdir(dirname(run), 0755) || errno == EEXIST) && (!mkdir(folder, 0700) || errno == EEXIST);
}

int csv_reload_listen(const char *run_dir, const char *name)
{
	struct sockaddr_un address;
	int fd, error;

	if (!address_of(run_dir, name, &address) || !make_folders(address))
		return -1;
	unlink(address.sun_path);
	fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	if (fd < 0 || (!bind(fd, (const struct sockaddr *)&address, sizeof(address)) && !listen(fd, 4)))
		return fd;
	error = errno;
	close(fd);
	errno = error;
	return -1;
}

static bool readable(int fd, int timeout_ms)
{
	return poll(&(struct pollfd){ .fd = fd, .events = POLLIN }, 1, timeout_ms) > 0;
}

int csv_reload_accept(int listener, struct csv_reload_request *request)
{
	int client = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
	struct ucred cred;
	socklen_t len = sizeof(cred);

	if (client < 0)
		return -1;
	if (!getsockopt(client, SOL_SOCKET, SO_PEERCRED, &cred, &len) && (cred.uid == 0 || cred.uid == geteuid()) &&
	    readable(client, REQUEST_MS) && recv(client, request, sizeof(*request), 0) == sizeof(*request) &&
	    request->op <= CSV_RELOAD_REPLACE && memchr(request->program, 0, sizeof(request->program)))
		return client;
	close(client);
	return -1;
}

void csv_reload_answer(int client, const struct csv_why *why, uint64_t pause_ns)
{
	struct csv_reload_answer answer = { .err = why->err, .pause_us = (uint32_t)(pause_ns / 1000) };

	snprintf(answer.text, sizeof(answer.text), "%s", why->text);
	snprintf(answer.hint, sizeof(answer.hint), "%s", why->hint);
	send(client, &answer, sizeof(answer), MSG_NOSIGNAL | MSG_DONTWAIT);
	close(client);
}

static enum csv_err exchange(int fd, const struct csv_reload_request *request, int timeout_ms, uint32_t *pause_us,
			     struct csv_why *why)
{
	struct csv_reload_answer answer;
	bool sent = send(fd, request, sizeof(*request), MSG_NOSIGNAL) == sizeof(*request);
	ssize_t received;

	if (sent && !readable(fd, timeout_ms))
		return csv_fail(why, CSV_TIMEOUT, "see its log; it may still reload", "it has not answered for %d s",
				timeout_ms / 1000);
	received = sent ? recv(fd, &answer, sizeof(answer), 0) : -1;
	/* A daemon that has just been killed still takes connections.  These errors say that it has not read this one.
	 */
	if (received < 0 && request->op == CSV_RELOAD_CHECK && (errno == EPIPE || errno == ECONNRESET))
		return CSV_NOENT;
	if (received != sizeof(answer) || answer.err >= CSV_ERR_COUNT)
		return csv_fail(why, CSV_IO, "see its log and csvadm status", "it ended without an answer");
	*pause_us = answer.pause_us;
	if (answer.err == CSV_OK)
		return CSV_OK;
	answer.hint[sizeof(answer.hint) - 1] = 0;
	return csv_fail(why, answer.err == CSV_NOENT ? CSV_IO : answer.err, answer.hint, "%.*s",
			(int)sizeof(answer.text) - 1, answer.text);
}

uint64_t csv_reload_deadline(int timeout_ms)
{
	return csv_mono_ns() + (uint64_t)timeout_ms * 1000000;
}

bool csv_reload_pause(uint64_t deadline)
{
	poll(NULL, 0, PAUSE_MS);
	return csv_reload_deadline(0) < deadline;
}

static int open_lock(const char *run_dir, const char *name)
{
	struct sockaddr_un address;
	char path[sizeof(address.sun_path) + sizeof(".lock")];

	if (!address_of(run_dir, name, &address))
		return -1;
	snprintf(path, sizeof(path), "%s.lock", address.sun_path);
	return open(path, O_RDONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
}

/* Nobody listens while a daemon changes its program, and a second client would take it for one that cannot reload. */
static bool wait_for_turn(int lock, int timeout_ms)
{
	uint64_t deadline = csv_reload_deadline(timeout_ms);

	while (flock(lock, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK) {
		if (!csv_reload_pause(deadline))
			return false;
	}
	return true;
}

static enum csv_err fail_turn(int timeout_ms, struct csv_why *why)
{
	return csv_fail(why, CSV_TIMEOUT, "run the command again when that has ended",
			"another reload has been running for %d s", timeout_ms / 1000);
}

enum csv_err csv_reload_take_turn(const char *run_dir, int timeout_ms, int *lock, struct csv_why *why)
{
	*lock = open_lock(run_dir, "command");
	return *lock < 0 || wait_for_turn(*lock, timeout_ms) ? CSV_OK : fail_turn(timeout_ms, why);
}

enum csv_err csv_reload_ask(const char *run_dir, const char *name, const struct csv_reload_request *request,
			    int timeout_ms, uint32_t *pause_us, struct csv_why *why)
{
	struct sockaddr_un address;
	int turn = address_of(run_dir, name, &address) ? open_lock(run_dir, name) : -1;
	int fd = turn < 0 ? -1 : socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	enum csv_err err;

	if (fd >= 0 && !wait_for_turn(turn, timeout_ms))
		err = fail_turn(timeout_ms, why);
	else if (fd >= 0 && !connect(fd, (const struct sockaddr *)&address, sizeof(address)))
		err = exchange(fd, request, timeout_ms, pause_us, why);
	else if (errno == ENOENT || errno == ECONNREFUSED)
		err = CSV_NOENT;
	else
		err = csv_fail(why, csv_err_from_errno(errno), errno == EACCES ? "run the command as root" : "",
			       "cannot reach it: %s", strerror(errno));
	if (fd >= 0)
		close(fd);
	if (turn >= 0)
		close(turn);
	return err;
}

/* ---- reloads and migrations ---- */

/* Each kind has a byte of one file.  A command locks its own before it looks at the other, so two cannot miss each
 * other. */
bool csv_reload_exclude(const char *run_dir, enum csv_reload_party party, int *lock)
{
	struct flock own = { .l_type = F_RDLCK, .l_start = party, .l_len = 1 };
	struct flock other = { .l_type = F_WRLCK, .l_start = !party, .l_len = 1 };

	*lock = open_lock(run_dir, "node");
	if (*lock < 0 || fcntl(*lock, F_OFD_SETLK, &own) || fcntl(*lock, F_OFD_GETLK, &other) ||
	    other.l_type == F_UNLCK)
		return true;
	close(*lock);
	*lock = -1;
	return false;
}

/* ---- the trial run ---- */

/* Returns 0 or an errno. */
static int spawn_trial(int program, int input, int output, pid_t *pid)
{
	char path[32], name[] = "reload", option[] = CSV_RELOAD_TRIAL;
	posix_spawn_file_actions_t actions;
	int error;

	snprintf(path, sizeof(path), "/proc/self/fd/%d", program);
	posix_spawn_file_actions_init(&actions);
	if (input >= 0)
		posix_spawn_file_actions_adddup2(&actions, input, 0);
	else
		posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0);
	posix_spawn_file_actions_adddup2(&actions, output, 1);
	posix_spawn_file_actions_adddup2(&actions, output, 2);
	error = posix_spawn(pid, path, &actions, NULL, (char *[]){ name, option, NULL }, environ);
	posix_spawn_file_actions_destroy(&actions);
	return error;
}

/* Returns the status of waitpid().  A program that hangs, or says too much, is killed. */
static int collect(pid_t pid, int output, char *text, size_t size)
{
	size_t len = 0;
	ssize_t n = 1;
	int status = 0;

	while (len < size - 1 && readable(output, TRIAL_MS) && (n = read(output, text + len, size - 1 - len)) > 0)
		len += (size_t)n;
	text[len] = 0;
	if (n != 0)
		kill(pid, SIGKILL);
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return status;
}

static enum csv_err run_trial(const char *path, int program, int input, struct csv_why *why)
{
	static const char hint[] = "correct that or install a version that works, and run the command again";
	int output[2], error, status = 0;
	char text[160] = "";
	pid_t pid;

	if (pipe2(output, O_CLOEXEC))
		return csv_fail(why, CSV_IO, "", "cannot make a pipe: %s", strerror(errno));
	error = spawn_trial(program, input, output[1], &pid);
	close(output[1]);
	if (!error)
		status = collect(pid, output[0], text, sizeof(text));
	close(output[0]);
	if (!error && !status && !strcmp(text, CSV_RELOAD_PASSED))
		return CSV_OK;
	text[strcspn(text, "\n")] = 0;
	if (!*text)
		snprintf(text, sizeof(text), "%s",
			 error		       ? strerror(error)
			 : WIFSIGNALED(status) ? strsignal(WTERMSIG(status))
					       : "it does not support a reload");
	return csv_fail(why, CSV_IO, hint, "%.100s cannot take over: %s", path, text);
}

enum csv_err csv_reload_try(const char *path, int input, int *program, struct csv_why *why)
{
	enum csv_err err;

	*program = open(path, O_PATH | O_CLOEXEC);
	if (*program < 0)
		return csv_fail(why, CSV_IO, "install it", "cannot open %.150s: %s", path, strerror(errno));
	err = run_trial(path, *program, input, why);
	if (err) {
		csv_warn("reload refused: %s", why->text);
		close(*program);
		*program = -1;
	}
	return err;
}

int csv_reload_verdict(enum csv_err err, const struct csv_why *why)
{
	if (err)
		printf("%s\n", *why->text ? why->text : csv_err_text(err));
	else
		fputs(CSV_RELOAD_PASSED, stdout);
	return csv_err_exit(err);
}
