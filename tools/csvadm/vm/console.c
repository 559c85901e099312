/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm console: connects the terminal to a VM's serial port. QEMU keeps writing the serial log meanwhile. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <termios.h>
#include <unistd.h>

#include "vm/running.h"
#include "lib/vm/vmfile.h"
#include "migrate/qemu/qmp.h"
#include "tools/csvadm/vm/target.h"

#define ESCAPE_KEY 0x1d /* Ctrl-] */
#define LINGER_MS 1000	/* for the guest's answer after piped input has ended */
#define CHUNK_BYTES 4096

enum ending { GOES_ON, USER_LEFT, QEMU_ENDED };

struct session {
	int serial;
	bool terminal;
	char input[CHUNK_BYTES]; /* typed, but not yet sent */
	size_t pending;
	double leave_at; /* set when the input has ended */
};

static enum ending show_output(struct session *s)
{
	char data[CHUNK_BYTES];
	ssize_t length = read(s->serial, data, sizeof(data));

	if (length <= 0)
		return length < 0 && errno == EAGAIN ? GOES_ON : QEMU_ENDED;
	return fwrite(data, 1, (size_t)length, stdout) == (size_t)length && !fflush(stdout) ? GOES_ON : USER_LEFT;
}

/* If the guest reads nothing, further keys are dropped, so that the escape key always works. */
static enum ending take_input(struct session *s)
{
	char data[CHUNK_BYTES];
	ssize_t length = read(STDIN_FILENO, data, sizeof(data));
	const char *escape;

	if (length <= 0) {
		s->leave_at = csv_mono_ms_exact() + LINGER_MS;
		return GOES_ON;
	}
	escape = memchr(data, ESCAPE_KEY, (size_t)length);
	if (!s->pending) {
		s->pending = escape ? (size_t)(escape - data) : (size_t)length;
		memcpy(s->input, data, s->pending);
	}
	return escape ? USER_LEFT : GOES_ON;
}

static void send_input(struct session *s)
{
	ssize_t sent = s->pending ? send(s->serial, s->input, s->pending, MSG_NOSIGNAL) : 0;

	if (sent > 0) {
		s->pending -= (size_t)sent;
		memmove(s->input, s->input + sent, s->pending);
	}
}

static enum ending relay(struct session *s, int signals)
{
	enum ending ending = GOES_ON;

	while (ending == GOES_ON) {
		bool input_ended = s->leave_at > 0, reads = !input_ended && (s->terminal || !s->pending);
		struct pollfd fds[] = { { s->serial, (short)(s->pending ? POLLIN | POLLOUT : POLLIN), 0 },
					{ reads ? STDIN_FILENO : -1, POLLIN, 0 },
					{ signals, POLLIN, 0 } };

		poll(fds, 3, input_ended ? LINGER_MS : -1);
		if (fds[0].revents & ~POLLOUT)
			ending = show_output(s);
		if (ending == GOES_ON && fds[1].revents)
			ending = take_input(s);
		send_input(s);
		if (fds[2].revents || (input_ended && csv_mono_ms_exact() >= s->leave_at))
			ending = USER_LEFT;
	}
	return ending;
}

/* A signal that ends the program stays blocked until the terminal has been restored. */
static enum ending attach(int serial, const char *name)
{
	static const int fatal[] = { SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGPIPE };
	struct session s = { .serial = serial };
	struct termios saved, raw;
	sigset_t blocked, before;
	enum ending ending;
	int signals;

	sigemptyset(&blocked);
	for (size_t i = 0; i < sizeof(fatal) / sizeof(fatal[0]); i++)
		sigaddset(&blocked, fatal[i]);
	sigprocmask(SIG_BLOCK, &blocked, &before);
	signals = signalfd(-1, &blocked, SFD_CLOEXEC);
	s.terminal = !tcgetattr(STDIN_FILENO, &saved);
	if (s.terminal) {
		raw = saved;
		cfmakeraw(&raw);
		tcsetattr(STDIN_FILENO, TCSANOW, &raw);
		fprintf(stderr, "Connected to %s. Press Ctrl-] to leave.\r\n", name);
	}
	ending = relay(&s, signals);
	if (s.terminal) {
		tcsetattr(STDIN_FILENO, TCSANOW, &saved);
		fputc('\n', stderr);
	}
	close(signals);
	sigprocmask(SIG_SETMASK, &before, NULL);
	return ending;
}

/* QEMU serves one client and would leave a second one waiting without a word, so clients take a lock. */
static enum csv_err lock_console(struct csv_call *c, const char *name, int *lock)
{
	char path[CSV_VM_PATH_MAX];

	csv_vm_path(c->run_dir, name, "console", path);
	*lock = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (*lock >= 0 && !flock(*lock, LOCK_EX | LOCK_NB))
		return CSV_OK;
	if (errno == EWOULDBLOCK)
		return csv_fail(&c->why, CSV_BUSY, "leave that session first", "another session uses the console of %s",
				name);
	return csv_fail(&c->why, CSV_IO, "", "cannot lock %s: %s", path, strerror(errno));
}

static enum csv_err connect_serial(struct csv_call *c, const char *name, int *serial)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	char path[CSV_VM_PATH_MAX];

	csv_vm_path(c->run_dir, name, "serial", path);
	memcpy(address.sun_path, path, strnlen(path, sizeof(address.sun_path) - 1));
	*serial = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (*serial >= 0 && !connect(*serial, (struct sockaddr *)&address, sizeof(address)))
		return CSV_OK;
	return csv_fail(&c->why, errno == EAGAIN ? CSV_BUSY : CSV_IO, "", "cannot connect to %s: %s", path,
			strerror(errno));
}

static enum csv_err fail_not_here(struct csv_call *c, struct csv_vm_target *vm)
{
	enum csv_err err = csv_vm_locate(c, vm);

	if (err)
		return err;
	if (*vm->node)
		return csv_vm_fail_elsewhere(c, vm, "console");
	return csv_fail(&c->why, CSV_NOENT, "start it with csvadm vm start", "%s is not running", vm->name);
}

static void report_end(struct csv_call *c, struct csv_vm_target *vm)
{
	if (!csv_vm_locate(c, vm) && *vm->node && !vm->here)
		fprintf(stderr, "%s has moved to %s. Run csvadm vm console there.\n", vm->name, vm->node);
	else
		fprintf(stderr, "%s has stopped.\n", vm->name);
}

enum csv_err csv_cmd_vm_console(struct csv_call *c)
{
	struct csv_vm_target vm;
	int lock = -1, serial = -1;
	enum csv_err err = csv_vm_need_root(c);

	if (!err)
		err = csv_vm_target(c, c->argv[1], &vm);
	if (!err && !csv_vm_is_launched(c->run_dir, vm.name))
		err = fail_not_here(c, &vm);
	if (!err)
		err = lock_console(c, vm.name, &lock);
	if (!err)
		err = connect_serial(c, vm.name, &serial);
	if (!err && attach(serial, vm.name) == QEMU_ENDED)
		report_end(c, &vm);
	if (serial >= 0)
		close(serial);
	if (lock >= 0)
		close(lock);
	return err;
}
