/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Deletes a checkpoint: merges the layer above it into its file, in the engine that serves the guest (rule V8).
 *
 * 1. For every disk, take the leases of the lower layers that will be written.  Nobody else may have them open.
 * 2. Mark the checkpoint's files durably, because from here on they no longer hold the checkpoint.
 * 3. For one disk after the other, merge, and exchange the names of the two files.  csvadm removes the merged one.
 *
 * The chain reads the same after a crash or an error at any point, and the same request then finishes the work.
 */
#include "csv/merged.h"
#include "fs/image/immutable.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "fs/view/checkpoint.h"
#include "lib/base/bug.h"

/* ---- claiming ---- */

static struct chain_file *file_of_layer(struct ckpt_disk *d, unsigned layer, enum csv_vhd_format *format)
{
	struct csv_vhd_info info;

	if (csv_vhd_info(d->view->disk, layer, &info, NULL) != CSV_OK)
		return NULL;
	*format = info.format;
	return chain_file_of(info.file);
}

static enum csv_err is_marked_body(struct csv_freq *r)
{
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_DELETING, NULL, 0, &len);
}

/* Every file that is written must be the caller's, and so far only the two named ones have been checked. */
static enum csv_err check_owner_body(struct csv_freq *r)
{
	const struct ckpt_disk *d = r->job.arg;

	TRY(freq_hold_attr(r, CSV_PR));
	return !d->job->r->ctx.uid || d->job->r->ctx.uid == r->attr.uid ? CSV_OK : CSV_PERM;
}

static enum csv_err choose_layers(struct ckpt_disk *d)
{
	struct chain_file *files[CSV_VHD_DEPTH_MAX];
	enum csv_vhd_format format = CSV_VHD_RAW;
	unsigned depth = csv_vhd_depth(d->view->disk), parent = 0;

	for (unsigned i = 0; i < depth; i++) {
		files[i] = file_of_layer(d, i, &format);
		if (!files[i])
			return CSV_IO;
		if (files[i]->ref.ino == d->names.replaced.ino)
			parent = i;
	}
	/* A VHD above the merged layer is linked to the parent before the exchange, and a crash can come between. */
	if (parent && files[parent - 1]->ref.ino != d->names.moved.ino && format == CSV_VHD_VHD)
		d->merged = job_run(d->job->m, d->names.replaced, is_marked_body, NULL) == CSV_OK;
	if (d->merged)
		return CSV_OK;
	if (!parent || files[parent - 1]->ref.ino != d->names.moved.ino)
		return csv_fail(&d->why, CSV_IDENTITY, "compare with csvadm vhd info", "its parent is no longer %.100s",
				d->names.to);
	d->layer = parent - 1;
	if (d->layer && format == CSV_VHD_VHD)
		TRY(job_run(d->job->m, files[d->layer - 1]->ref, check_owner_body, d));
	d->claims[CKPT_OTHER].file = files[parent];
	if (d->layer)
		d->claims[CKPT_NAMED].file = files[d->layer];
	if (d->layer > 1 && format == CSV_VHD_VHD)
		d->claims[CKPT_ABOVE].file = files[d->layer - 1];
	return CSV_OK;
}

/* Backups and other chains keep open.I of a file.  Our own pins on it are gone.  Ask freq_missing() next. */
static enum csv_err hold_unused(struct csv_freq *r, struct ckpt_disk *d)
{
	for (unsigned i = 0; i < CKPT_CLAIMS; i++) {
		const struct chain_file *f = d->claims[i].file;
		enum csv_err err = f ? csv_hold_noqueue(&r->op, csv_res(CSV_RES_OPEN, f->ref.ino), CSV_EX) : CSV_OK;
		const char *node = csv_hold_busy_node(&r->op);

		if (err == CSV_BUSY && r->pauses < FREQ_PAUSES_RELEASE)
			return freq_pause(r);
		if (err == CSV_BUSY)
			return csv_fail(&d->why, err, "wait for the backup, or stop the VM that depends on it",
					"%.100s is in use%s%s", i == CKPT_OTHER ? d->names.to : d->names.from,
					*node ? " on " : "", node);
		if (err != CSV_OK && err != CSV_WAIT)
			return err;
	}
	return CSV_OK;
}

static enum csv_err check_unused_body(struct csv_freq *r)
{
	TRY(hold_unused(r, r->job.arg));
	return freq_missing(r);
}

static enum csv_err claim_layers(struct ckpt_disk *d)
{
	TRY(choose_layers(d));
	if (!d->merged)
		TRY(csv_vhd_merge_check(d->view->disk, d->layer, &d->why));
	for (unsigned i = 0; i < CKPT_CLAIMS; i++)
		if (d->claims[i].file)
			chain_file_unpin(d->claims[i].file, CHAIN_PIN_OPEN);
	TRY(job_run(d->job->m, d->top, check_unused_body, d));
	for (unsigned i = 0; i < CKPT_CLAIMS; i++) {
		if (!d->claims[i].file)
			continue;
		chain_file_unpin(d->claims[i].file, CHAIN_PIN_LEASE);
		TRY(ckpt_take_lease(d, &d->claims[i]));
	}
	return d->layer || d->merged ? CSV_OK : ckpt_reserve_successor(d, d->names.replaced);
}

/* A backup that has begun since the claim is found here, and a later one finds the mark. */
static enum csv_err mark_body(struct csv_freq *r)
{
	struct ckpt_job *job = r->job.arg;

	ckpt_each_disk(d, job)
		TRY(freq_hold(r, CSV_RES_INODE, d->names.replaced.ino, CSV_EX));
	ckpt_each_disk(d, job)
		TRY(ckpt_report(d, hold_unused(r, d)));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	ckpt_each_disk(d, job)
		TRY(immutable_check(r, d->names.replaced));
	ckpt_each_disk(d, job)
		TRY(csv_xattr_set(&r->ctx, d->names.replaced, CSV_XATTR_DELETING, d->names.to, strlen(d->names.to), 0,
				  &r->tid));
	return CSV_OK;
}

/* ---- merging ---- */

static bool keep_merging(void *arg, uint64_t done, uint64_t total)
{
	struct ckpt_disk *d = arg;
	struct ckpt_job *job = d->job;
	unsigned permille = (unsigned)((1000 * (uint64_t)(d - job->disks) + done * 1000 / total) / job->ndisks);

	ckpt_each_disk(each, job)
		each->view->permille = permille;
	if (done)
		CSV_STOP("CHECKPOINT", "merging");
	return ckpt_check_resting(d) == CSV_OK && !freq_is_interrupted(job->r);
}

/* ---- resuming ---- */

static struct csv_merged merge_of(const struct ckpt_disk *d)
{
	return (struct csv_merged){ d->names.moved.ino, d->names.replaced.ino,
				    csv_lease_epoch(d->layer ? d->claims[CKPT_NAMED].share : d->share) };
}

static enum csv_err read_note_body(struct csv_freq *r)
{
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_MERGED, r->job.arg, CSV_MERGED_SIZE - 1, &len);
}

static enum csv_err write_note_body(struct csv_freq *r)
{
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	return csv_xattr_set(&r->ctx, r->ref, CSV_XATTR_MERGED, r->job.arg, strlen(r->job.arg), 0, &r->tid);
}

static void note_position(void *arg, uint64_t done)
{
	struct ckpt_disk *d = arg;
	char text[CSV_MERGED_SIZE];

	csv_merged_write(text, merge_of(d), done);
	(void)job_run(d->job->m, d->names.moved, write_note_body, text);
}

/* A guest may write the container between two merges, and then all of it must be copied again. */
static struct csv_vhd_progress progress_of(struct ckpt_disk *d)
{
	struct csv_vhd_progress p = { .step = keep_merging, .arg = d };
	char caller[CSV_VMNAME_MAX + 1], text[CSV_MERGED_SIZE] = "";

	csv_vm_of(d->job->m->vms, d->job->r->pid, caller);
	if (!d->layer && (csv_vm_is_name(d->vm) || strcmp(d->vm, caller) != 0))
		return p;
	p.reached = note_position;
	if (job_run(d->job->m, d->names.moved, read_note_body, text) == CSV_OK)
		p.from = csv_merged_read(text, merge_of(d));
	return p;
}

/* ---- the steps ---- */

static enum csv_err flush_parent(struct ckpt_disk *d)
{
	return csv_vhd_merge_finish(d->view->disk, &d->why);
}

static struct csv_vhd *pop_child(struct ckpt_disk *d)
{
	return csv_vhd_pop(d->view->disk);
}

/* The pause also ends the writes that were mapped before, which the engine would not mirror. */
static enum csv_err begin(struct ckpt_disk *d)
{
	return csv_vhd_merge_begin(d->view->disk, d->layer, &d->why);
}

static enum csv_err finish_lower(struct ckpt_disk *d)
{
	unsigned depth = csv_vhd_depth(d->view->disk);
	enum csv_err err;

	d->view->leaving = d->layer;
	view_remember(d->view);
	CSV_STOP("CHECKPOINT", "relinking");
	err = csv_vhd_merge_finish(d->view->disk, &d->why);
	CSV_STOP("CHECKPOINT", "relinked");
	if (csv_vhd_depth(d->view->disk) < depth)
		d->claims[CKPT_NAMED].file = NULL;
	d->view->leaving = 0;
	view_remember(d->view);
	return err;
}

/* Opens of the view walk the layers under `loading`. */
static enum csv_err run_paused(struct ckpt_disk *d, enum csv_err (*step)(struct ckpt_disk *d))
{
	struct csv_view *v = d->view;
	uint64_t since_ns = csv_mono_ns();
	enum csv_err err;

	view_pause(v);
	pthread_mutex_lock(&v->loading);
	err = step(d);
	pthread_mutex_unlock(&v->loading);
	view_resume(v);
	ckpt_note_held(d->job, since_ns);
	return err;
}

static enum csv_err merge(struct ckpt_disk *d)
{
	enum csv_err err;
	unsigned tries = 0;
	struct csv_vhd_progress progress = progress_of(d);

	TRY(ckpt_check_resting(d));
	TRY(run_paused(d, begin));
	TRY(csv_vhd_merge_copy(d->view->disk, &progress, &d->why));
	if (d->layer) {
		TRY(run_paused(d, finish_lower));
		return ckpt_exchange(d, 1);
	}
	do
		err = ckpt_switch(d, 1, flush_parent, pop_child);
	while (ckpt_tries_again(err, &tries));
	return err;
}

static enum csv_err delete_one(struct ckpt_disk *d)
{
	enum csv_err err, ended;

	if (d->merged)
		return ckpt_exchange(d, 1);
	for (unsigned i = 0; i < CKPT_CLAIMS; i++)
		if (d->claims[i].file)
			TRY(chain_file_pin(d->claims[i].file, CHAIN_PIN_OPEN));
	err = merge(d);
	if (err == CSV_INTR)
		err = d->why.err; /* a migration is reported as such */
	ended = csv_vhd_merge_end(d->view->disk, &d->why);
	return err != CSV_OK ? err : ended;
}

enum csv_err ckpt_delete(struct ckpt_job *job)
{
	TRY(ckpt_in_parallel(job->disks, job->ndisks, claim_layers));
	TRY(job_run(job->m, job->disks->top, mark_body, job));
	ckpt_each_disk(d, job)
		TRY(ckpt_report(d, relation_outdate(job->m, d->names.replaced)));
	TRY(csv_journal_commit(&job->m->fs, 0));
	CSV_STOP("CHECKPOINT", "marked");
	ckpt_each_disk(d, job)
		TRY(ckpt_report(d, delete_one(d)));
	return CSV_OK;
}
