/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves requests to the socket and answers back, and keeps the session's clock.
 *
 * The session's thread holds d->session except while it sleeps in poll().  A thread that submits a request to a nearly
 * idle session takes that lock and sends the command itself, which saves a wake-up.  It goes through the same gate as
 * the session's thread (F2), and never reads from the socket.  In every other case the request goes to `incoming`,
 * where the session's thread takes it before it sleeps again.  So the requests of a busy session share packets.
 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/bdev/iscsi_impl.h"

#define DIRECT_DEPTH 2u /* with so many commands under way, only the session's thread sends */

/* ---- the clock ---- */

static void nop_cb(struct iscsi_context *ctx, int status, void *data, void *arg)
{
	struct iscsi_dev *d = arg;

	d->nop_out = false;
}

/* Any byte is a sign of life: a long answer on a slow network ends late, and a ping's waits behind it. */
void csv_iscsi_heard(struct iscsi_dev *d)
{
	d->turn_ms = csv_mono_ms();
	d->silent_ms = 0;
}

/*
 * A slow LUN can hold all the commands that the target accepts (RFC 7143 4.2.2.1), and then a ping waits in libiscsi.
 * So TCP has to ask for the sign of life.  If only the target's kernel lives, the limit of the oldest command applies.
 */
static bool is_full_but_alive(struct iscsi_dev *d, unsigned ms)
{
	return d->ninflight > 0 && iscsi_out_queue_length(d->ctx) > 0 && !(iscsi_which_events(d->ctx) & POLLOUT) &&
	       csv_tcp_peer_lives(iscsi_get_fd(d->ctx), ms);
}

/*
 * A target that has been silent for a third of the patience is asked for a sign of life (NOP-Out); one that is silent
 * to its end has lost the session.  A turn counts for a third at most: if this process, or the whole node, stood still,
 * nobody has asked, and the answers that came meanwhile are read first.
 */
static void check_silence(struct iscsi_dev *d, uint64_t turn)
{
	unsigned patience = csv_iscsi_patience(d);

	d->silent_ms += turn < patience / 3 ? turn : patience / 3;
	if (d->nop_out && d->silent_ms >= patience / 3 && is_full_but_alive(d, patience / 3))
		d->silent_ms = patience / 3;
	if (d->silent_ms > patience) {
		d->fell_silent = true;
		csv_iscsi_note_lost(d, "the target does not answer");
	} else if (!d->nop_out && d->silent_ms >= patience / 3) {
		d->nop_out = iscsi_nop_out_async(d->ctx, nop_cb, NULL, 0, d) == 0;
	}
}

/*
 * The clock of a session.  One is lost too if the target answers, but keeps a command for 3 * ISCSI_SILENCE_MS.  The
 * time that the command has waited behind older ones does not count, because a slow LUN can have a long queue.
 */
static void check_clock(struct iscsi_dev *d)
{
	uint64_t now = csv_mono_ms(), turn = now - d->turn_ms;
	struct iscsi_cmd *oldest = NULL;
	uint64_t since;

	d->turn_ms = now;
	if (!d->up || d->lost)
		return;
	check_silence(d, turn);
	if (!d->lost)
		csv_iscsi_recover_cleared(d, now);
	if (d->lost || csv_list_empty(&d->inflight))
		return;
	oldest = csv_list_entry(d->inflight.next, struct iscsi_cmd, link);
	since = oldest->sent_ms > d->advanced_ms ? oldest->sent_ms : d->advanced_ms;
	if (now - since > 3ull * ISCSI_SILENCE_MS) {
		oldest->ignored = true;
		oldest->lost_ms = oldest->lost_ms ? oldest->lost_ms : since;
		csv_iscsi_note_lost(d, "the target does not answer a command");
	}
}

/* ---- the socket ---- */

static bool has_socket(const struct iscsi_dev *d)
{
	return d->ctx && !d->lost && iscsi_get_fd(d->ctx) >= 0;
}

static bool has_output(const struct iscsi_dev *d)
{
	return d->up && has_socket(d) && (iscsi_which_events(d->ctx) & POLLOUT);
}

static void set_tcp(struct iscsi_dev *d, int option, int value)
{
	if (has_socket(d))
		(void)setsockopt(iscsi_get_fd(d->ctx), IPPROTO_TCP, option, &value, sizeof(value));
}

/*
 * libiscsi tells a lost session in two ways: iscsi_service() fails, or, where it
 * would reconnect by itself, it only cancels what is under way.  If the target asks
 * for a logout, libiscsi logs out by itself and tells nobody.
 */
static void service(struct iscsi_dev *d, int revents)
{
	if (iscsi_service(d->ctx, revents) < 0 || iscsi_get_fd(d->ctx) < 0)
		csv_iscsi_note_lost(d, "connection to the target lost");
	else if (d->up && !iscsi_is_logged_in(d->ctx))
		csv_iscsi_note_lost(d, "the target asked for a logout");
}

/*
 * Sends what libiscsi has queued, as far as the socket takes it.  libiscsi writes each header and each payload by
 * itself, and a packet costs far more than a system call, so the kernel is told to join them.
 */
static void transmit(struct iscsi_dev *d)
{
	if (!has_output(d))
		return;
	set_tcp(d, TCP_CORK, 1);
	service(d, POLLOUT);
	set_tcp(d, TCP_CORK, 0);
}

/*
 * A target may hold back the rest of its answers until the last packet is acknowledged, and the kernel delays that by
 * 40 ms in the hope of sending it along with data.  This costs a packet only if no command has carried the
 * acknowledgement.  The setting lasts only until the kernel changes its mind.
 */
static void acknowledge(struct iscsi_dev *d)
{
	if (has_socket(d) && iscsi_queue_length(d->ctx))
		set_tcp(d, TCP_QUICKACK, 1);
}

/* ---- other threads ---- */

void csv_iscsi_wake(struct iscsi_dev *d)
{
	uint64_t one = 1;

	while (write(d->wake, &one, sizeof(one)) < 0 && errno == EINTR)
		;
}

/* libiscsi writes payloads with writev(), and the caller's thread must not get a SIGPIPE from that. */
static void transmit_without_signal(struct iscsi_dev *d)
{
	sigset_t pipe, before;

	sigemptyset(&pipe);
	sigaddset(&pipe, SIGPIPE);
	pthread_sigmask(SIG_BLOCK, &pipe, &before);
	transmit(d);
	if (sigismember(&before, SIGPIPE))
		return;
	if (d->lost)
		sigtimedwait(&pipe, NULL, &(struct timespec){ 0 });
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/*
 * False: the request is left to the session's thread.  No other request may be waiting, because issuing can end one,
 * and its done() must not run under this caller's locks.
 */
static bool send_directly(struct iscsi_dev *d, struct iscsi_req *req)
{
	enum csv_io_op op = req->io->op;

	if (d->ninflight >= DIRECT_DEPTH || !csv_iscsi_may_issue(d) || !csv_list_empty(&d->queue) ||
	    !csv_list_empty(&d->retry) || has_output(d))
		return false;
	csv_list_push_back(&d->queue, &req->link);
	csv_iscsi_issue(d);
	if (op == CSV_IO_WRITE || op == CSV_IO_DISCARD)
		transmit_without_signal(d);
	else if (has_output(d))
		service(d, POLLOUT); /* one header */
	if (d->lost || d->confirm || has_output(d))
		csv_iscsi_wake(d);
	return true;
}

/* The thread is woken under a lock, because the device may be closed as soon as the request is done. */
void csv_iscsi_submit(struct iscsi_dev *d, struct iscsi_req *req)
{
	if (pthread_mutex_trylock(&d->session) == 0) {
		bool sent = send_directly(d, req);

		pthread_mutex_unlock(&d->session);
		if (sent)
			return;
	}
	pthread_mutex_lock(&d->lock);
	csv_list_push_back(&d->incoming, &req->link);
	if (d->asleep)
		csv_iscsi_wake(d);
	d->asleep = false;
	pthread_mutex_unlock(&d->lock);
}

/* ---- the session's thread ---- */

static void take_incoming(struct iscsi_dev *d)
{
	pthread_mutex_lock(&d->lock);
	while (!csv_list_empty(&d->incoming)) {
		struct csv_list *l = d->incoming.next;

		csv_list_del(l);
		csv_list_push_back(&d->queue, l);
	}
	pthread_mutex_unlock(&d->lock);
}

/* Returns whether the thread is asleep now.  It cannot be while requests wait in `incoming`. */
static bool set_asleep(struct iscsi_dev *d, bool asleep)
{
	pthread_mutex_lock(&d->lock);
	asleep = d->asleep = asleep && csv_list_empty(&d->incoming);
	pthread_mutex_unlock(&d->lock);
	return asleep;
}

/* Waits for the socket or another thread, for at most `ms`.  Returns the socket's events. */
static int wait_for_events(struct iscsi_dev *d, unsigned ms)
{
	struct pollfd fds[2] = { { .fd = d->wake, .events = POLLIN }, { .fd = -1 } };
	uint64_t count;

	if (has_socket(d))
		fds[1] = (struct pollfd){ .fd = iscsi_get_fd(d->ctx), .events = (short)iscsi_which_events(d->ctx) };
	/* Delayed commands and the clock need a turn now and then. */
	if (ms > 100 && (d->nop_out || !csv_list_empty(&d->inflight)))
		ms = 100;
	if (ms > 1000)
		ms = 1000;
	if (ms > CSV_SCSI_DELAY_MS && !csv_list_empty(&d->retry))
		ms = CSV_SCSI_DELAY_MS;
	if (!set_asleep(d, true))
		ms = 0;
	pthread_mutex_unlock(&d->session);
	poll(fds, 2, (int)ms);
	set_asleep(d, false);
	while (fds[0].revents && read(d->wake, &count, sizeof(count)) < 0 && errno == EINTR)
		;
	pthread_mutex_lock(&d->session);
	return d->lost ? 0 : fds[1].revents;
}

void csv_iscsi_pump(struct iscsi_dev *d, unsigned ms)
{
	bool noted = d->lost || d->confirm;
	int revents;

	csv_iscsi_issue(d);
	transmit(d);
	revents = wait_for_events(d, (d->lost || d->confirm) && !noted ? 0 : ms);
	if (d->up)
		revents &= ~POLLOUT; /* that is for transmit() */
	if (revents & POLLIN)
		csv_iscsi_heard(d);
	if (revents)
		service(d, revents);
	check_clock(d);
	if (!d->gate || d->on_trial)
		csv_guard_tick(&d->guard, d->turn_ms);
	take_incoming(d);
	csv_iscsi_issue(d);
	transmit(d);
	if (revents & POLLIN)
		acknowledge(d);
}

void csv_iscsi_rest(struct iscsi_dev *d, unsigned ms)
{
	uint64_t until = csv_mono_ms() + ms, now;

	while ((now = csv_mono_ms()) < until)
		csv_iscsi_pump(d, (unsigned)(until - now));
}
