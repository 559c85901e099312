/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The check that stands between a kernel disk's answer and its acknowledgement.  One check serves all requests that had
 * ended before it.  It confirms that the right LUN has answered (F9, guard.h), and that its flushes count.
 *
 * A flush counts only if the target has not lost its memory since the writes before it (J4).  The kernel takes the unit
 * attentions that would tell, and logs in again without a word.  But with its memory the target loses our registration,
 * unless it keeps those for longer (APTPL): then it counts PRGENERATION from 0 again.  So after each flush the keys are
 * read, and only the way back registers again.  What it has found lost makes the device's generation grow.
 */
#include "lib/bdev/disk_impl.h"

struct check {
	struct csv_list reqs;
	unsigned confirm;	   /* enum csv_confirm */
	uint64_t key;		   /* 0: not registered */
	bool needs_key, unflushed; /* as in struct disk_req, of any request */
	enum csv_err flush_err;	   /* of SYNCHRONIZE CACHE */
	enum csv_err err;	   /* of the other commands */
	bool lost;		   /* the key is gone, or the target has restarted */
	bool silent;		   /* the name or the key is wrong, and the target has no report of a change */
	uint64_t errors;	   /* csv_survey_errors() afterwards */
};

static void begin(struct disk_dev *d, struct check *c)
{
	pthread_mutex_lock(&d->lock);
	csv_list_take_all(&d->unchecked, &c->reqs);
	c->confirm = d->confirm | (d->guard.has_owner ? CSV_CONFIRM_QUICKLY : 0);
	c->key = d->guard.key;
	csv_answers_begin_check(&d->answers, csv_mono_ns());
	d->verifying++;
	pthread_mutex_unlock(&d->lock);
	csv_list_each(struct disk_req, req, &c->reqs, link) {
		c->needs_key |= req->needs_key;
		c->unflushed |= req->unflushed;
	}
}

/* One SYNCHRONIZE CACHE comes first, if the kernel may have dropped any. */
static void send_commands(struct disk_dev *d, struct check *c)
{
	bool key_identifies = false;

	pthread_mutex_lock(&d->pr_lock); /* a fence may have it for long, and the target be well */
	csv_disk_note_looks(d, true);
	c->flush_err = c->unflushed ? csv_disk_sync_cache(d) : CSV_OK;
	c->err = c->confirm ? csv_disk_confirm_id(d, c->confirm, &key_identifies) : CSV_OK;
	c->errors = csv_survey_errors(&d->survey); /* only now, because a LUN may refuse a page each time */
	c->needs_key |= key_identifies && csv_guard_has_owner(&d->guard);
	if (c->err == CSV_OK && c->key && c->needs_key) {
		c->err = csv_disk_look_for_key(d, c->key, &c->lost);
		d->key_seen_ms = csv_mono_ms();
	}
	if (c->err == CSV_IDENTITY || c->lost)
		c->silent = csv_guard_swap_was_silent(d->path[d->current % d->npaths]) &&
			    csv_survey_errors(&d->survey) == d->known_errors;
	csv_disk_note_looks(d, false);
	pthread_mutex_unlock(&d->pr_lock);
}

/* If the kernel has counted new errors during a quick check, a full one follows.  Lock held. */
static void judge(struct disk_dev *d, const struct check *c)
{
	bool confirmed = c->err == CSV_OK && !c->lost;

	if (c->lost || (!confirmed && c->confirm))
		csv_bdev_generation_bump(&d->dev);
	if (c->err == CSV_IDENTITY || c->lost)
		d->answers.doubt_ns = csv_mono_ns();
	if (d->answers.read_ns && c->silent)
		d->guard.misread = c->lost ? CSV_MISREAD_NO_KEY : CSV_MISREAD_OTHER_LUN;
	if (c->err != CSV_OK)
		csv_disk_want_check(d, c->err == CSV_IDENTITY ? CSV_OTHER_LUN : "no path to the LUN");
	else if (c->lost && d->guard.has_owner)
		csv_disk_want_check(d, CSV_GUARD_KEY_GONE);
	else if (c->confirm & CSV_CONFIRM_FULLY)
		d->known_errors = c->errors;
	else if (c->confirm && c->errors != d->known_errors)
		d->confirm |= CSV_CONFIRM_FULLY;
	csv_answers_end_check(&d->answers, csv_mono_ns(), confirmed);
	d->confirm &= ~(c->confirm | CSV_CONFIRM_QUICKLY);
}

/*
 * Returns whether the request has been queued again.  Otherwise it ends with *err.  Lock held.
 *
 * If the generation has grown since a request was sent, the key that is there was registered again, and says nothing
 * about it.  The caller of a flush compares the generation itself.  Without an owner nothing can be repeated after
 * the loss of the key, so a write that was to be durable has failed.
 */
static bool requeue(struct disk_dev *d, const struct check *c, struct disk_req *req, enum csv_err *err)
{
	bool flush = req->io.op == CSV_IO_FLUSH;

	*err = req->unflushed ? c->flush_err : CSV_OK;
	if (*err != CSV_OK)
		return csv_disk_hold_for_check(d, req, *err);
	if (c->lost && !d->guard.has_owner) {
		*err = flush ? CSV_OK : CSV_IO;
		return false;
	}
	if (c->err != CSV_OK || c->lost || (!flush && req->generation != csv_bdev_generation(&d->dev)))
		csv_list_push_back(&d->held, &req->link);
	else if (c->errors != d->known_errors && d->confirm)
		csv_list_push_back(&d->unchecked, &req->link);
	else
		return false;
	return true;
}

void csv_disk_check_answers(struct disk_dev *d)
{
	struct check c = { 0 };

	csv_notice_await(&d->guard);
	begin(d, &c);
	send_commands(d, &c);
	pthread_mutex_lock(&d->lock);
	judge(d, &c);
	csv_list_drain(struct disk_req, req, &c.reqs, link) {
		enum csv_err err;

		csv_list_del(&req->link);
		if (requeue(d, &c, req, &err))
			continue;
		pthread_mutex_unlock(&d->lock);
		csv_disk_finish(req, err);
		pthread_mutex_lock(&d->lock);
	}
	d->verifying--;
	pthread_mutex_unlock(&d->lock);
	csv_disk_send_held(d);
}
