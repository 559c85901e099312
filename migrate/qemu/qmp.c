/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/try.h"
#include "lib/text/json.h"
#include "migrate/qemu/qmp.h"

#define LINE_MAX_BYTES (4u << 20) /* a message larger than this is not QEMU's */

struct csv_qmp {
	int fd;
	char *buf;
	size_t len, cap;
	json_t *events; /* array, oldest first */
	json_int_t id;	/* of the last command; it starts at the time in ns, so no other client has used it */
	bool out_of_band;
	void (*on_silence)(void *arg);
	void *silence_arg;
	int silence_ms;
};

const char *csv_qmp_text(enum csv_err err)
{
	return err == CSV_NOTCONN ? "the connection to its monitor is lost" : csv_err_text(err);
}

/* A whole line from the buffer as JSON; NULL: none yet, or (*bad) not JSON. */
static json_t *take_line(struct csv_qmp *q, bool *bad)
{
	char *end = q->len ? memchr(q->buf, '\n', q->len) : NULL;
	size_t used;
	json_t *msg;

	*bad = false;
	if (!end)
		return NULL;
	used = (size_t)(end - q->buf) + 1;
	msg = json_loadb(q->buf, used, 0, NULL);
	q->len -= used;
	memmove(q->buf, q->buf + used, q->len);
	*bad = !json_is_object(msg);
	return msg;
}

static enum csv_err fill(struct csv_qmp *q, double deadline)
{
	struct pollfd p = { .fd = q->fd, .events = POLLIN };
	double left = deadline - csv_mono_ms_exact();
	ssize_t n;
	char *more;

	if (q->on_silence && left > q->silence_ms && poll(&p, 1, q->silence_ms) == 0) {
		q->on_silence(q->silence_arg);
		return CSV_OK;
	}
	if (left < 0 || poll(&p, 1, (int)left + 1) == 0)
		return CSV_TIMEOUT;
	if (q->len == q->cap) {
		if (q->cap >= LINE_MAX_BYTES)
			return CSV_PROTO;
		more = realloc(q->buf, q->cap ? 2 * q->cap : 65536);
		if (!more)
			return CSV_NOMEM;
		q->buf = more;
		q->cap = q->cap ? 2 * q->cap : 65536;
	}
	n = recv(q->fd, q->buf + q->len, q->cap - q->len, MSG_DONTWAIT);
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return CSV_OK;
	if (n <= 0)
		return CSV_NOTCONN;
	q->len += (size_t)n;
	return CSV_OK;
}

static enum csv_err next_message(struct csv_qmp *q, double deadline, json_t **msg)
{
	enum csv_err err;
	bool bad;

	for (;;) {
		*msg = take_line(q, &bad);
		if (bad) {
			json_decref(*msg);
			return CSV_PROTO;
		}
		if (*msg)
			return CSV_OK;
		err = fill(q, deadline);
		if (err)
			return err;
	}
}

static enum csv_err send_all(struct csv_qmp *q, const char *text, size_t len)
{
	while (len) {
		ssize_t n = send(q->fd, text, len, MSG_NOSIGNAL);

		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return CSV_NOTCONN;
		text += n;
		len -= (size_t)n;
	}
	return CSV_OK;
}

static enum csv_err send_command(struct csv_qmp *q, const char *command, json_t *args)
{
	json_t *msg = json_object();
	enum csv_err err;
	char *text;

	json_object_set_new(msg, "execute", json_string(command));
	json_object_set_new(msg, "id", json_integer(++q->id));
	if (args)
		json_object_set_new(msg, "arguments", args);
	text = json_dumps(msg, JSON_COMPACT);
	json_decref(msg);
	if (!text)
		return CSV_NOMEM;
	err = send_all(q, text, strlen(text));
	free(text);
	return err ? err : send_all(q, "\n", 1);
}

void csv_qmp_on_silence(struct csv_qmp *q, int interval_ms, void (*check)(void *arg), void *arg)
{
	q->silence_ms = interval_ms;
	q->on_silence = check;
	q->silence_arg = arg;
}

/* The answer has no id, so csv_qmp_run() skips it. */
void csv_qmp_cut_migration(struct csv_qmp *q)
{
	static const char yank[] = "{\"exec-oob\":\"yank\",\"arguments\":{\"instances\":[{\"type\":\"migration\"}]}}\n";

	if (q->out_of_band)
		send_all(q, yank, strlen(yank));
}

static enum csv_err refused(const char *command, const json_t *error, struct csv_why *why)
{
	const char *desc = csv_json_string(error, "desc");

	return csv_fail(why, CSV_IO, "", "QEMU refuses %s: %s", command, desc ? desc : "no reason");
}

enum csv_err csv_qmp_run(struct csv_qmp *q, const char *command, json_t *args, int timeout_ms, json_t **result,
			 struct csv_why *why)
{
	double deadline = csv_mono_ms_exact() + timeout_ms;
	enum csv_err err = send_command(q, command, args);
	json_t *msg, *part;

	while (!err) {
		err = next_message(q, deadline, &msg);
		if (err)
			break;
		if (json_object_get(msg, "event")) {
			json_array_append_new(q->events, msg);
			continue;
		}
		/* The answer to a command that has timed out, or to one of the previous client. */
		if (csv_json_int(msg, "id") != q->id) {
			json_decref(msg);
			continue;
		}
		part = json_object_get(msg, "error");
		if (part)
			err = refused(command, part, why);
		else if (result)
			*result = json_incref(json_object_get(msg, "return"));
		json_decref(msg);
		return err;
	}
	return csv_fail(why, err, "", "QEMU did not answer %s: %s", command, csv_qmp_text(err));
}

enum csv_err csv_qmp_add_fd(struct csv_qmp *q, int fd, int timeout_ms, json_t **result, struct csv_why *why)
{
	union {
		struct cmsghdr header;
		char bytes[CMSG_SPACE(sizeof(fd))];
	} control = { .bytes = { 0 } };
	char blank = ' '; /* QEMU keeps the descriptor for the command that follows */
	struct iovec data = { &blank, 1 };
	struct msghdr message = {
		.msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof(control)
	};

	control.header.cmsg_len = CMSG_LEN(sizeof(fd));
	control.header.cmsg_level = SOL_SOCKET;
	control.header.cmsg_type = SCM_RIGHTS;
	memcpy(CMSG_DATA(&control.header), &fd, sizeof(fd));
	if (sendmsg(q->fd, &message, MSG_NOSIGNAL) != 1)
		return csv_fail(why, CSV_NOTCONN, "", "cannot pass a file to QEMU: %s", strerror(errno));
	return csv_qmp_run(q, "add-fd", NULL, timeout_ms, result, why);
}

enum csv_err csv_qmp_event(struct csv_qmp *q, const char *name, int timeout_ms, json_t **event)
{
	double deadline = csv_mono_ms_exact() + timeout_ms;
	enum csv_err err = CSV_OK;
	const char *got;
	json_t *msg;

	for (;;) {
		if (json_array_size(q->events)) {
			msg = json_incref(json_array_get(q->events, 0));
			json_array_remove(q->events, 0);
		} else {
			err = next_message(q, deadline, &msg);
			if (err)
				return err;
		}
		got = csv_json_string(msg, "event");
		if (got && (!name || !strcmp(got, name))) {
			*event = msg;
			return CSV_OK;
		}
		json_decref(msg);
	}
}

/* connect(2) blocks while the monitor has a client and its backlog is full. It then fails with EAGAIN. */
static bool connect_within(int fd, const struct sockaddr_un *address, int timeout_ms)
{
	const struct timeval limit = { timeout_ms / 1000, timeout_ms % 1000 * 1000L }, none = { 0 };

	return !setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit)) &&
	       !connect(fd, (const struct sockaddr *)address, sizeof(*address)) &&
	       !setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &none, sizeof(none));
}

/* Messages for the previous client may precede the greeting. */
static enum csv_err await_greeting(struct csv_qmp *q, double deadline, bool wants_out_of_band)
{
	for (bool greeted = false; !greeted;) {
		const json_t *offers;
		json_t *msg;

		TRY(next_message(q, deadline, &msg));
		greeted = json_object_get(msg, "QMP") != NULL;
		offers = json_object_get(json_object_get(msg, "QMP"), "capabilities");
		for (size_t i = 0; wants_out_of_band && i < json_array_size(offers); i++)
			q->out_of_band |= !strcmp(json_string_value(json_array_get(offers, i)) ?: "", "oob");
		json_decref(msg);
	}
	return CSV_OK;
}

static enum csv_err open_monitor(const char *path, int timeout_ms, bool out_of_band, struct csv_qmp **out,
				 struct csv_why *why)
{
	struct sockaddr_un sa = { .sun_family = AF_UNIX };
	struct csv_qmp *q = calloc(1, sizeof(*q));
	enum csv_err err;

	if (!q)
		return CSV_NOMEM;
	q->events = json_array();
	q->id = (json_int_t)(csv_mono_ms_exact() * 1e6);
	q->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	errno = 0;
	if (q->fd < 0 || snprintf(sa.sun_path, sizeof(sa.sun_path), "%s", path) >= (int)sizeof(sa.sun_path) ||
	    !connect_within(q->fd, &sa, timeout_ms)) {
		if (errno == EAGAIN || errno == EINTR)
			err = csv_fail(why, CSV_TIMEOUT, "its monitor serves one client at a time",
				       "QEMU accepts no connection at %s", path);
		else
			err = csv_fail(why, CSV_NOENT, "is the VM running on this node?", "no monitor of QEMU at %s",
				       path);
		goto fail;
	}
	err = await_greeting(q, csv_mono_ms_exact() + timeout_ms, out_of_band);
	if (err) {
		csv_fail(why, err, "its monitor serves one client at a time", "QEMU does not greet at %s", path);
		goto fail;
	}
	err = csv_qmp_run(q, "qmp_capabilities", q->out_of_band ? json_pack("{s:[s]}", "enable", "oob") : NULL,
			  timeout_ms, NULL, why);
	if (err)
		goto fail;
	*out = q;
	return CSV_OK;

fail:
	csv_qmp_close(q);
	return err;
}

enum csv_err csv_qmp_open(const char *path, int timeout_ms, struct csv_qmp **q, struct csv_why *why)
{
	return open_monitor(path, timeout_ms, false, q, why);
}

enum csv_err csv_qmp_open_for_migration(const char *path, int timeout_ms, struct csv_qmp **q, struct csv_why *why)
{
	return open_monitor(path, timeout_ms, true, q, why);
}

pid_t csv_qmp_peer(const struct csv_qmp *q)
{
	struct ucred peer;

	return getsockopt(q->fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){ sizeof(peer) }) ? 0 : peer.pid;
}

int csv_qmp_fd(const struct csv_qmp *q)
{
	return q->fd;
}

void csv_qmp_close(struct csv_qmp *q)
{
	if (q->fd >= 0)
		close(q->fd);
	json_decref(q->events);
	free(q->buf);
	free(q);
}
