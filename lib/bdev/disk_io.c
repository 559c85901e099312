/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Requests to a kernel's disk.
 *
 * A request is held until the gate is open, then under way in the kernel, then ended; or held again, if its error says
 * that the way back is to be gone first:
 *
 *	conflict	our registration is gone, which may be the fence (F2) or the end of the session
 *	path lost	the kernel has waited for the path as long as it is told to, and given up
 *	EIO		either of the path, or of this request alone: the way back tells, for it needs a good path.
 *			If it fails so again, on a good path, it is the request's own error
 *
 * A write that has ended well is held too, if the kernel may have repeated it after the loss of a path (disk_survey.h).
 * So is any request after a unit attention that the kernel has taken, because another LUN may have answered it (F9).
 *
 * A flush, and a write with FUA where the disk has none, ends only after a look whether the target is still the one
 * that took the writes (J4, disk_check.c).  So does a request whose answer needs the LUN's confirmation (F9, guard.h).
 */
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/bdev/disk_impl.h"

#define SLOW_MS 500 /* the kernel takes longer than this to log in again, or to give a session up */

static bool gate_open(const struct disk_dev *d)
{
	return !d->shut && !d->check && !d->confirm;
}

void csv_disk_finish(struct disk_req *req, enum csv_err err)
{
	struct csv_io *user = req->user;

	free(req);
	user->done(user, err);
}

void csv_disk_want_check(struct disk_dev *d, const char *reason)
{
	if (!d->check)
		snprintf(d->reason, sizeof(d->reason), "%s", reason);
	d->check = true;
	pthread_cond_broadcast(&d->changed);
}

static bool is_flush(const struct disk_req *req)
{
	return req->io.op == CSV_IO_FLUSH || (req->io.op == CSV_IO_WRITE && (req->io.flags & CSV_IO_FUA));
}

/* ENODEV and ENXIO are those of a disk that is offline. */
static bool is_path_error(enum csv_err err)
{
	return err == CSV_UNREACH || err == CSV_TIMEOUT || err == CSV_NOENT || err == CSV_NOTCONN;
}

bool csv_disk_suspect_path(struct disk_dev *d, enum csv_err err, uint64_t sent_ms)
{
	if (!is_path_error(err) && (err != CSV_IO || !d->guard.has_owner))
		return false;
	csv_disk_want_check(d, err == CSV_IO ? "an I/O error, of the path perhaps" : "no path to the LUN");
	if (!d->lost_ms || sent_ms < d->lost_ms)
		d->lost_ms = sent_ms;
	return true;
}

bool csv_disk_hold_for_check(struct disk_dev *d, struct disk_req *req, enum csv_err err)
{
	if (err == CSV_CONFLICT && d->guard.has_owner) {
		if (!d->conflict_ms)
			d->conflict_ms = csv_mono_ms();
		d->conflicted = req->refused = true;
		/*
		 * The kernel logs in again and repeats its commands by itself, and some targets refuse those because
		 * the new session is not registered.  On a multipath device the survey tells that from a new path.
		 */
		d->unknown_writes |= !d->paths.multipath || d->route.relay;
		csv_disk_want_check(d, "reservation conflict");
	} else if ((err == CSV_IO && ++req->errors >= DISK_IO_TRIES) || !csv_disk_suspect_path(d, err, req->sent_ms)) {
		return false;
	}
	if (is_path_error(err) && !req->losses++)
		req->lost_ms = req->sent_ms;
	d->unknown_writes |= req->io.op != CSV_IO_READ && err != CSV_CONFLICT;
	csv_list_push_back(&d->held, &req->link);
	return true;
}

static uint64_t stuck_since(struct csv_list *list, uint64_t since)
{
	csv_list_each(struct disk_req, req, list, link)
		if (req->losses >= CSV_GUARD_STUCK_LOSSES && (!since || req->lost_ms < since))
			since = req->lost_ms;
	return since;
}

uint64_t csv_disk_stuck_since(struct disk_dev *d)
{
	return stuck_since(&d->held, stuck_since(&d->inflight, 0));
}

void csv_disk_note_doubt(struct disk_dev *d, enum disk_doubt doubt)
{
	d->unknown_writes |= doubt == DISK_CONNECTION_LOST;
	d->path_lost |= d->paths.multipath;
	csv_disk_want_check(d, "a path was lost under a write");
}

/* F3.  The route does not change while a request is under way. */
static enum disk_doubt judge_write(struct disk_dev *d, const struct disk_req *req, enum csv_err err)
{
	if (d->route.relay || (req->io.op != CSV_IO_WRITE && req->io.op != CSV_IO_DISCARD))
		return DISK_NO_DOUBT;
	return csv_survey_judge(&d->survey, req->reading, err != CSV_OK || csv_mono_ms() - req->sent_ms >= SLOW_MS);
}

/* F9.  Returns whether the request must be sent again after the confirmation.  Errors may just go on.  Lock held. */
static bool doubts_lun(struct disk_dev *d, struct disk_req *req, uint64_t errors)
{
	if (errors == d->known_errors || !d->guard.has_owner || d->route.relay)
		return false;
	d->confirm |= CSV_CONFIRM_FULLY;
	csv_answers_sign(&d->answers, csv_mono_ns());
	pthread_cond_broadcast(&d->changed);
	return req->repeats++ < DISK_IO_TRIES;
}

static void io_done(struct csv_io *io, enum csv_err err)
{
	struct disk_req *req = csv_list_entry(io, struct disk_req, io);
	struct disk_dev *d = req->d;
	enum disk_doubt doubt = judge_write(d, req, err);
	uint64_t errors = csv_survey_errors(&d->survey), due_ns;
	enum csv_err dead;
	bool later, again, waits;

	pthread_mutex_lock(&d->lock);
	if (!d->guard.key) /* a tool that is alone on the LUN, and could end no session */
		doubt = DISK_NO_DOUBT;
	if (doubt != DISK_NO_DOUBT)
		csv_disk_note_doubt(d, doubt);
	again = doubt || (err == CSV_OK && doubts_lun(d, req, errors));
	due_ns = d->answers.due_ns;
	waits = err == CSV_OK &&
		csv_answers_note(&d->answers, csv_mono_ns(), io->op, io->flags & CSV_IO_FINAL, d->guard.has_owner);
	if (err == CSV_OK && d->inflight.next == &req->link)
		d->advanced_ms = d->answers.last_ns / CSV_NS_PER_MS;
	csv_list_del(&req->link);
	/*
	 * After a failed flush the kernel, or the disk, may have thrown away what it could not write, and let the next
	 * one succeed: that one must not count (J4).  What was refused for a reservation has done nothing; whether the
	 * target has lost its memory with the registration the way back sees, before this is sent again.
	 */
	if (err != CSV_OK && err != CSV_CONFLICT && is_flush(req))
		csv_bdev_generation_bump(&d->dev);
	if (err != CSV_CONFLICT && (req->refused || (err == CSV_OK && io->op == CSV_IO_WRITE)))
		d->conflict_ms = d->checks = 0;
	req->needs_key = err == CSV_OK && is_flush(req);
	req->unflushed = req->needs_key && d->dev.drops_flushes && d->dev.cache_mode != CSV_CACHE_OFF && !d->rdonly;
	req->needs_key &= req->unflushed || (d->cached && d->guard.key && !(io->op == CSV_IO_WRITE && d->dev.geo.fua));
	later = err == CSV_OK && (again || waits || req->needs_key);
	if (csv_guard_dead(&d->guard, &dead)) {
		err = err != CSV_OK || later ? dead : CSV_OK;
		later = false;
	} else if (later) {
		d->confirm |= d->answers.doubt_ns ? CSV_CONFIRM_QUICKLY : 0;
		csv_list_push_back(again ? &d->held : &d->unchecked, &req->link);
	} else {
		later = csv_disk_hold_for_check(d, req, err);
	}
	if (!later) {
		pthread_mutex_unlock(&d->lock);
		csv_disk_finish(req, err);
		pthread_mutex_lock(&d->lock);
	}
	/* Last, for with it the device may be closed. */
	d->ninflight--;
	if (later || d->answers.due_ns != due_ns || d->shut || d->closing || d->guard.state != CSV_PATH_ONLINE)
		pthread_cond_broadcast(&d->changed);
	pthread_mutex_unlock(&d->lock);
}

/* Lock held; it is given up to send, and taken again. */
static void send(struct disk_dev *d, struct disk_req *req)
{
	struct csv_bdev *carrier = csv_disk_carrier(d);

	csv_list_push_back(&d->inflight, &req->link);
	d->ninflight++;
	req->sent_ms = csv_mono_ms();
	req->reading = d->survey.reading;
	req->generation = csv_bdev_generation(&d->dev);
	pthread_mutex_unlock(&d->lock);
	csv_bdev_submit(carrier, &req->io);
	pthread_mutex_lock(&d->lock);
}

/* Lock held.  A session through a relay recovers its own commands after a reset. */
static unsigned needed_confirmation(const struct disk_dev *d)
{
	if (!d->guard.has_owner)
		return 0;
	if (!d->route.relay && csv_notice_left(&d->guard))
		return CSV_CONFIRM_FULLY;
	return d->ninflight ? 0 : csv_guard_confirm_after(csv_mono_ns() - d->answers.last_ns, true);
}

void csv_disk_submit(struct csv_bdev *dev, struct csv_io *io)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	enum csv_err err = csv_bdev_check(dev, io, d->rdonly);
	struct disk_req *req;
	unsigned confirm;

	if (err != CSV_OK || (io->op != CSV_IO_FLUSH && io->len == 0)) {
		io->done(io, err);
		return;
	}
	req = malloc(sizeof(*req));
	if (!req) {
		io->done(io, CSV_NOMEM);
		return;
	}
	*req = (struct disk_req){ .d = d, .user = io, .io = *io };
	req->io.done = io_done;
	csv_list_init(&req->link);
	csv_bdev_count(dev, io);
	pthread_mutex_lock(&d->lock);
	if (csv_guard_dead(&d->guard, &err)) {
		pthread_mutex_unlock(&d->lock);
		csv_disk_finish(req, err);
		return;
	}
	confirm = needed_confirmation(d);
	if (confirm) {
		d->confirm |= confirm;
		pthread_cond_broadcast(&d->changed);
	}
	if (gate_open(d))
		send(d, req);
	else
		csv_list_push_back(&d->held, &req->link);
	pthread_mutex_unlock(&d->lock);
}

void csv_disk_send_held(struct disk_dev *d)
{
	enum csv_err err;

	pthread_mutex_lock(&d->lock);
	while (gate_open(d) && !csv_guard_dead(&d->guard, &err) && !csv_list_empty(&d->held)) {
		struct disk_req *req = csv_list_entry(d->held.next, struct disk_req, link);

		csv_list_del(&req->link);
		send(d, req);
	}
	pthread_mutex_unlock(&d->lock);
}

void csv_disk_drain(struct disk_dev *d)
{
	pthread_mutex_lock(&d->lock);
	d->shut++;
	while (d->ninflight > 0)
		pthread_cond_wait(&d->changed, &d->lock);
	pthread_mutex_unlock(&d->lock);
}

void csv_disk_open_gate(struct disk_dev *d)
{
	pthread_mutex_lock(&d->lock);
	d->shut--;
	pthread_mutex_unlock(&d->lock);
	csv_disk_send_held(d);
}

void csv_disk_fail_all(struct disk_dev *d, enum csv_err err)
{
	pthread_mutex_lock(&d->lock);
	while (!csv_list_empty(&d->held) || !csv_list_empty(&d->unchecked)) {
		struct csv_list *from = csv_list_empty(&d->held) ? &d->unchecked : &d->held;
		struct disk_req *req = csv_list_entry(from->next, struct disk_req, link);

		csv_list_del(&req->link);
		d->verifying++; /* not idle while it ends */
		pthread_mutex_unlock(&d->lock);
		csv_disk_finish(req, err);
		pthread_mutex_lock(&d->lock);
		d->verifying--;
	}
	pthread_cond_broadcast(&d->changed);
	pthread_mutex_unlock(&d->lock);
}
