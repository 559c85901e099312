/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Gives open views another container, without their programs noticing (rule V8).
 *
 * 1. Bar the old leases, so that no handoff commits and no new writer opens.  The new leases are barred already.
 * 2. Pin the cluster locks of step 5.  Another node may be slow to give them up, and the guest must not wait for that.
 * 3. Pause every view.  A write that waits here is not acknowledged, so no later write depends on it.
 * 4. Flush every view, and note the switch for a successor, which completes it after a crash (switch_rows.c).
 * 5. Exchange the names of all disks in one transaction.
 * 6. Move the views, their nodes and their handles.  Nothing here can fail.
 * 7. Commit.  A loss of power before that keeps the old files, and one after it the new ones.  Both read the same.
 * 8. Resume.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "fs/request/once.h"
#include "fs/handoff/handles.h"
#include "fs/lease/lease_move.h"
#include "fs/lock/brl.h"
#include "fs/lock/volume.h"
#include "fs/view/checkpoint.h"
#include "lib/base/bug.h"
#include "lib/lock/lock_use.h"

static void run_step(struct csv_work *work)
{
	struct ckpt_disk *d = csv_list_entry(work, struct ckpt_disk, work);

	d->err = d->job->step(d);
	csv_flag_raise(&d->done);
}

enum csv_err ckpt_in_parallel(struct ckpt_disk *disks, unsigned n, enum csv_err (*step)(struct ckpt_disk *d))
{
	enum csv_err err = CSV_OK;

	disks->job->step = step;
	for (struct ckpt_disk *d = disks; d < disks + n; d++) {
		csv_flag_init(&d->done);
		d->work.fn = run_step;
		if (d == disks + n - 1 || csv_workq_start(d->job->m->jobs, &d->work) != CSV_OK)
			run_step(&d->work);
	}
	for (struct ckpt_disk *d = disks; d < disks + n; d++) {
		csv_flag_wait(&d->done, UINT64_MAX);
		csv_flag_destroy(&d->done);
		if (err == CSV_OK)
			err = ckpt_report(d, d->err);
	}
	return err;
}

/* ---- names ---- */

struct exchange {
	struct csv_rename names[CSV_CHECKPOINT_DISKS_MAX];
	uint64_t inodes[3 * CSV_CHECKPOINT_DISKS_MAX]; /* each once */
	unsigned n, ninodes;
	uint64_t tid;
	struct csv_receipt *receipt;
};

static void add_inode(struct exchange *x, uint64_t ino)
{
	for (unsigned i = 0; i < x->ninodes; i++)
		if (x->inodes[i] == ino)
			return;
	x->inodes[x->ninodes++] = ino;
}

static void list_names(struct exchange *x, const struct ckpt_disk *disks, unsigned n)
{
	*x = (struct exchange){ .n = n };
	for (unsigned i = 0; i < n; i++) {
		x->names[i] = disks[i].names;
		add_inode(x, x->names[i].from_dir.ino);
		add_inode(x, x->names[i].moved.ino);
		add_inode(x, x->names[i].replaced.ino);
	}
}

static enum csv_err hold_names(struct csv_freq *r)
{
	const struct exchange *x = r->job.arg;

	for (unsigned i = 0; i < x->ninodes; i++)
		TRY(freq_hold(r, CSV_RES_INODE, x->inodes[i], CSV_EX));
	return freq_missing(r);
}

static enum csv_err pin_body(struct csv_freq *r)
{
	const struct exchange *x = r->job.arg;

	TRY(hold_names(r));
	csv_hold_pin(&r->op, CSV_VOLUME_RES);
	for (unsigned i = 0; i < x->ninodes; i++)
		csv_hold_pin(&r->op, csv_res(CSV_RES_INODE, x->inodes[i]));
	return CSV_OK;
}

static void unpin_names(struct csv_mount *m, const struct exchange *x)
{
	for (unsigned i = 0; i < x->ninodes; i++)
		csv_hold_unpin(m->locks, csv_res(CSV_RES_INODE, x->inodes[i]));
	csv_volume_unpin(m->locks);
}

static enum csv_err exchange_body(struct csv_freq *r)
{
	struct exchange *x = r->job.arg;

	TRY(hold_names(r));
	r->ctx.receipt = x->receipt;
	return csv_exchange_all(&r->ctx, x->names, x->n, &x->tid);
}

static enum csv_err exchange(struct ckpt_disk *disks, unsigned n, uint64_t *tid)
{
	struct exchange x;
	enum csv_err err;

	list_names(&x, disks, n);
	x.receipt = once_is_done(disks->job->r) ? NULL : disks->job->r->receipt;
	CSV_STOP("CHECKPOINT", "exchanging");
	err = job_run(disks->job->m, disks->top, exchange_body, &x);
	if (err == CSV_STALE || err == CSV_NOENT)
		return csv_fail(&disks->job->why, CSV_BUSY, "try again",
				"another program has renamed one of the files");
	TRY(err);
	CSV_STOP("CHECKPOINT", "transaction");
	*tid = x.tid;
	return CSV_OK;
}

/* A commit that fails has withdrawn the volume, so nothing is written to either file afterwards. */
static enum csv_err commit(struct csv_mount *m, uint64_t tid)
{
	TRY(csv_journal_commit(&m->fs, tid));
	CSV_STOP("CHECKPOINT", "durable");
	return CSV_OK;
}

enum csv_err ckpt_exchange(struct ckpt_disk *disks, unsigned n)
{
	uint64_t tid = 0;

	CSV_STOP("CHECKPOINT", "flushed");
	TRY(exchange(disks, n, &tid));
	return commit(disks->job->m, tid);
}

/* ---- handles ---- */

enum csv_err ckpt_check_writers(struct ckpt_disk *d)
{
	bool live = false, leaving = false;

	csv_handle_each(h, d->job->m->handles) {
		if (h->view != d->view || !h->writable || h->revoked)
			continue;
		if (h->closing || h->idle || !h->lease)
			leaving = true;
		else
			live = true;
	}
	if (!live)
		return csv_fail(&d->why, CSV_BUSY, "try again", "its raw view is no longer open for writing");
	return leaving ? CSV_AGAIN : CSV_OK;
}

static void move_pin(struct csv_mount *m, struct csv_res from, struct csv_res to)
{
	csv_hold_pin_again(m->locks, to);
	csv_hold_unpin(m->locks, from);
}

/*
 * A write handle that has begun to close since the check waits for the pause, and so it must move.  A read handle does
 * not wait, and gives up what it has.
 */
static void move_handle(const struct ckpt_disk *d, struct csv_handle *h)
{
	const struct chain_file *to = d->view->top;
	struct csv_mount *m = d->job->m;

	if (h->view != d->view || h->revoked || (h->closing && !h->writable))
		return;
	move_pin(m, csv_res(CSV_RES_OPEN, h->ref.ino), csv_res(CSV_RES_OPEN, to->ref.ino));
	if (h->uses)
		move_pin(m, csv_res_use(h->ref.ino), csv_res_use(to->ref.ino));
	csv_file_hold(m->data, to->file);
	csv_file_put(m->data, h->file);
	h->file = to->file;
	h->ref = to->ref;
	if (h->lease)
		csv_lease_move_share(h->lease, d->share, d->claims[CKPT_OTHER].share);
	if (!h->closing)
		csv_range_move(m->ranges, h->id, h->ref.ino, h->ref.gen, h->lease != NULL);
	csv_stats_move(&m->stats, &h->stats, h->ref.ino);
	csv_mount_handle_tell(m, h);
}

static void move_view(struct ckpt_disk *d, struct csv_vhd *(*apply)(struct ckpt_disk *d))
{
	struct ckpt_claim *next = &d->claims[CKPT_OTHER];
	struct csv_lease_ref *old_share = d->share;
	struct csv_view *v = d->view;
	struct csv_views *views = v->m->views;

	pthread_mutex_lock(&v->loading);
	pthread_mutex_lock(&views->lock);
	v->disk = apply(d);
	v->top = next->file;
	view_nodes_move(views, v->ref, v->top->ref, d->names.to);
	v->ref = v->top->ref;
	v->successor = (struct csv_iref){ 0 };
	pthread_mutex_unlock(&views->lock);
	pthread_mutex_unlock(&v->loading);
	(void)view_note_size(v, NULL); /* csvlockd must learn whether the disk is a fixed VHD now */
	CSV_STOP("CHECKPOINT", "nodes");
	csv_handle_each(h, v->m->handles)
		move_handle(d, h);
	CSV_STOP("CHECKPOINT", "handles");
	view_remember(v);
	chain_file_unpin(v->top, CHAIN_PIN_USE);
	d->share = next->share;
	*next = (struct ckpt_claim){ .share = old_share };
}

/* ---- the pause ---- */

void ckpt_note_held(struct ckpt_job *job, uint64_t since_ns)
{
	job->io->held_us = MAX(job->io->held_us, (csv_mono_ns() - since_ns) / 1000);
}

static uint32_t note_intent(const struct ckpt_disk *disks, unsigned n)
{
	struct view_switch all[CSV_CHECKPOINT_DISKS_MAX];

	for (unsigned i = 0; i < n; i++) {
		const struct csv_rename *names = &disks[i].names;

		all[i] = (struct view_switch){ .row = disks[i].view->row,
					       .pushes = disks[i].child,
					       .from = names->moved,
					       .to = names->replaced,
					       .folder = names->from_dir };
		snprintf(all[i].name, sizeof(all[i].name), "%s", names->from);
		snprintf(all[i].other, sizeof(all[i].other), "%s", names->to);
	}
	return view_switch_begin(disks->job->m->views, all, n);
}

static enum csv_err switch_paused(struct ckpt_disk *disks, unsigned n, enum csv_err (*flush)(struct ckpt_disk *d),
				  struct csv_vhd *(*apply)(struct ckpt_disk *d))
{
	enum csv_err err;
	uint64_t tid = 0;
	uint32_t intent;

	for (struct ckpt_disk *d = disks; d < disks + n; d++) {
		TRY(ckpt_report(d, ckpt_check_writers(d)));
		TRY(ckpt_report(d, view_own(d->view, &d->why)));
	}
	TRY(ckpt_in_parallel(disks, n, flush));
	CSV_STOP("CHECKPOINT", "flushed");
	intent = CSV_BUG(K4_CHAIN_STAYS) ? 0 : note_intent(disks, n);
	err = exchange(disks, n, &tid);
	for (struct ckpt_disk *d = disks; d < disks + n && err == CSV_OK; d++)
		move_view(d, apply);
	if (err == CSV_OK)
		(void)commit(disks->job->m, tid); /* the views have moved in any case; the ioctl reports a withdrawal */
	view_switch_end(disks->job->m->views, intent);
	return err;
}

static enum csv_err switch_barred(struct ckpt_disk *disks, unsigned n, enum csv_err (*flush)(struct ckpt_disk *d),
				  struct csv_vhd *(*apply)(struct ckpt_disk *d))
{
	struct ckpt_job *job = disks->job;
	struct exchange x;
	enum csv_err err;
	uint64_t since_ns;

	for (struct ckpt_disk *d = disks; d < disks + n; d++)
		TRY(ckpt_report(d, ckpt_check_resting(d)));
	list_names(&x, disks, n);
	TRY(job_run(job->m, disks->top, pin_body, &x));
	since_ns = csv_mono_ns();
	for (struct ckpt_disk *d = disks; d < disks + n; d++)
		view_pause(d->view);
	err = switch_paused(disks, n, flush, apply);
	for (struct ckpt_disk *d = disks; d < disks + n; d++)
		view_resume(d->view);
	ckpt_note_held(job, since_ns);
	unpin_names(job->m, &x);
	return err;
}

enum csv_err ckpt_switch(struct ckpt_disk *disks, unsigned n, enum csv_err (*flush)(struct ckpt_disk *d),
			 struct csv_vhd *(*apply)(struct ckpt_disk *d))
{
	enum csv_err err;

	CSV_STOP("CHECKPOINT", "prepared");
	for (struct ckpt_disk *d = disks; d < disks + n; d++)
		csv_lease_bar(d->share, true);
	err = switch_barred(disks, n, flush, apply);
	for (struct ckpt_disk *d = disks; d < disks + n; d++)
		csv_lease_bar(d->share, false);
	CSV_STOP("CHECKPOINT", "resumed");
	return err;
}
