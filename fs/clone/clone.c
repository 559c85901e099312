/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * CSV_IOC_CLONE: several files as they are at one instant, while guests write them (S4).
 *
 * 1. Pin the inodes and the counts.  From here on nothing waits for another node, and other nodes cannot change the
 * files.  With CSV_CLONE_ON_CUE, wait while the caller freezes its guest, whose writes still go on.
 * 2. Pause the raw views, and bring their tables into the containers.
 * 3. Stop admitting changes to any source.  A change that waits is not acknowledged, so none that follows depends on
 * it.
 * 4. Wait for the changes in flight.  This is the instant, and the caller may thaw its guest.
 * 5. Copy the maps.  A change that waits has its part copied first, and goes on.
 * 6. Give the clone of a differencing disk its parent, and commit.
 *
 * The targets have no name, so after a crash or an error they are freed like any other orphan.
 */
#include "fs/clone/clone.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "fs/data/share.h"
#include "fs/lease/lease.h"
#include "fs/lock/volume.h"
#include "fs/relation/relation.h"
#include "fs/request/cue.h"
#include "fs/request/retired.h"
#include "fs/view/view_int.h"
#include "lib/base/bug.h"
#include "fs/meta/op.h"

#define PINS_AT_ONCE 128u
#define STEPS_PER_REQUEST 32u

struct gate {
	struct csv_data_gate gate;
	struct csv_flag open;
};

struct pair {
	struct chain_file *from, *to; /* they keep the files open */
	struct csv_view *view;	      /* of the source, while it is paused */
	struct csv_snapshot *snapshot;
	struct gate target; /* keeps all I/O away from it */
	uint64_t size;
};

struct job {
	struct csv_freq *r;
	struct csv_mount *m;
	struct csv_ioctl_clone *io;
	struct csv_why why;
	struct cue cue;
	uint64_t inodes[2 * CSV_CLONE_FILES_MAX + 1]; /* in lock order */
	unsigned ninodes, pinned, steps;
	unsigned current; /* the first pair whose map is not complete */
	struct pair pairs[];
};

#define each_pair(p, job) for (struct pair *p = (job)->pairs; p < (job)->pairs + (job)->io->count; p++)

/* A file has one snapshot at a time, and the jobs would wait for each other's counts anyway. */
static pthread_mutex_t one_job = PTHREAD_MUTEX_INITIALIZER;

/* ---- the files ---- */

void clone_give_token(struct csv_mount *m, struct csv_handle *h, uint32_t uid)
{
	CSV_ASSERT(!h->view_node);
	csv_handle_with(h, m->handles)
		h->token_of = 1 + (uint64_t)uid;
}

struct search {
	struct csv_iref from[CSV_CLONE_FILES_MAX], to[CSV_CLONE_FILES_MAX];
};

static void match_tokens(const struct job *job, struct search *s)
{
	const struct csv_ioctl_clone *io = job->io;

	csv_handle_each(h, job->m->handles)
		for (unsigned i = 0; h->token_of == 1 + (uint64_t)job->r->ctx.uid && i < io->count; i++) {
			if (h->id == io->file[i].from && (h->flags & O_ACCMODE) != O_WRONLY)
				s->from[i] = h->ref;
			if (h->id == io->file[i].to && h->writable && (h->flags & O_TMPFILE) == O_TMPFILE)
				s->to[i] = h->ref;
		}
}

static enum csv_err open_files(struct job *job)
{
	bool clones = !(job->io->flags & CSV_CLONE_SETTLE);
	struct search *s = calloc(1, sizeof(*s));
	enum csv_err err = s ? CSV_OK : CSV_NOMEM;

	if (s)
		match_tokens(job, s);
	for (unsigned i = 0; !err && i < job->io->count; i++) {
		job->io->failed = i;
		if (!s->from[i].ino || (clones && !s->to[i].ino))
			err = csv_fail(&job->why, CSV_BADF, "run the command again",
				       "it is not open as a clone needs it");
		if (!err)
			err = chain_file_open(job->m, s->from[i], false, &job->pairs[i].from);
		if (!err && clones)
			err = chain_file_open(job->m, s->to[i], false, &job->pairs[i].to);
	}
	free(s);
	return err;
}

static enum csv_err examine_body(struct csv_freq *r)
{
	struct job *job = r->job.arg;
	enum csv_space space;
	struct csv_lease l;
	enum csv_err err;

	TRY(freq_hold_attr(r, CSV_PR));
	if (r->attr.flags & CSV_INODE_SHARED)
		return csv_fail(&job->why, CSV_INVAL, "copy it while no VM uses it", "it is a shared disk");
	err = freq_other_writer(r, &l);
	if (err == CSV_LEASED) {
		if (r->pauses < FREQ_PAUSES_HOLDER)
			return freq_pause(r);
		return csv_fail(&job->why, CSV_LEASED, "run the command on that node", "%.63s writes it on %.63s", l.vm,
				l.node);
	}
	TRY(err);
	if (view_is_moving(r->m, r->ref))
		return csv_fail(&job->why, CSV_BUSY, "run the command again after the migration",
				"its VM is migrating");
	TRY(csv_share_space(&r->ctx, &r->attr, &space));
	if (space == CSV_SPACE_RESERVED && !(job->io->flags & CSV_CLONE_THIN))
		return csv_fail(&job->why, CSV_NOSPC, "add --thin to accept that",
				"its space is reserved, and while it has a clone its writes can fail on a full volume");
	return CSV_OK;
}

/* ---- step 1 ---- */

static int ascending(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return (x > y) - (x < y);
}

static enum csv_err pin_body(struct csv_freq *r)
{
	struct job *job = r->job.arg;
	unsigned end = MIN(job->ninodes, job->pinned + PINS_AT_ONCE);

	for (unsigned i = job->pinned; i < end; i++)
		TRY(freq_hold(r, CSV_RES_INODE, job->inodes[i], CSV_EX));
	TRY(freq_missing(r));
	if (!job->pinned)
		csv_hold_pin(&r->op, CSV_VOLUME_RES);
	for (; job->pinned < end; job->pinned++)
		csv_hold_pin(&r->op, csv_res(CSV_RES_INODE, job->inodes[job->pinned]));
	return CSV_OK;
}

static enum csv_err pin(struct job *job)
{
	CSV_ASSERT(job->io->count && !job->ninodes && !job->pinned);
	each_pair(p, job) {
		CSV_ASSERT(p->from && p->to);
		job->inodes[job->ninodes++] = p->from->ref.ino;
		job->inodes[job->ninodes++] = p->to->ref.ino;
	}
	qsort(job->inodes, job->ninodes, sizeof(job->inodes[0]), ascending);
	for (unsigned i = 1; i < job->ninodes; i++)
		if (job->inodes[i] == job->inodes[i - 1])
			return csv_fail(&job->why, CSV_INVAL, "", "a file is named twice");
	job->inodes[job->ninodes++] = CSV_COUNTS_BLOCK;
	while (job->pinned < job->ninodes)
		TRY(job_run(job->m, job->pairs->from->ref, pin_body, job));
	return CSV_OK;
}

static void unpin(struct job *job)
{
	for (unsigned i = 0; i < job->pinned; i++)
		csv_hold_unpin(job->m->locks, csv_res(CSV_RES_INODE, job->inodes[i]));
	if (job->pinned)
		csv_volume_unpin(job->m->locks);
}

/* ---- steps 2 to 4 ---- */

static void gate_opened(struct csv_data_gate *g)
{
	csv_flag_raise(&csv_list_entry(g, struct gate, gate)->open);
}

static void gate_open(struct csv_mount *m, struct gate *g, struct csv_file *f)
{
	g->gate = (struct csv_data_gate){ .file = f, .go = gate_opened };
	csv_flag_init(&g->open);
	csv_data_gate_open(m->data, &g->gate, 0, UINT64_MAX);
	csv_flag_wait(&g->open, UINT64_MAX);
	csv_flag_destroy(&g->open);
}

static enum csv_err pause_view(struct job *job, struct pair *p)
{
	struct csv_view *v = view_get(job->m, p->from->ref, false);

	if (!v)
		return CSV_OK;
	if (atomic_exchange(&v->changing, true)) {
		view_put(v);
		return csv_fail(&job->why, CSV_BUSY, "wait for it", "another command is changing its checkpoints");
	}
	p->view = v;
	view_pause(v);
	return view_disown(v, !view_is_moving(job->m, v->ref), false, &job->why);
}

static enum csv_err stop_changes(struct job *job)
{
	enum csv_err err = CSV_OK;

	each_pair(p, job) {
		CSV_ASSERT(p->target.gate.file == p->to->file && !p->view && !p->snapshot);
		if (!err && (err = pause_view(job, p)))
			job->io->failed = (uint32_t)(p - job->pairs);
	}
	each_pair(p, job)
		if (!err && !(p->snapshot = csv_snapshot_new(p->from->file)))
			err = CSV_NOMEM;
	each_pair(p, job) {
		if (!p->view)
			continue;
		view_resume(p->view);
		p->view->changing = false;
		view_put(p->view);
	}
	return err;
}

static enum csv_err wait_for_cue(struct job *job)
{
	uint64_t until_ns = csv_mono_ns() + CSV_CLONE_CUE_S * CSV_NS_PER_S;
	enum csv_err err;

	if (!(job->io->flags & CSV_CLONE_ON_CUE))
		return CSV_OK;
	err = cue_wait(&job->cue, job->r, job->pairs->to->ref.ino, until_ns);
	if (err == CSV_TIMEOUT)
		return csv_fail(&job->why, err, "try again, or add --no-freeze", "the guest was not frozen within %u s",
				CSV_CLONE_CUE_S);
	return err;
}

/* The inodes are pinned, so their attributes are read without a request. */
static enum csv_err take_instant(struct job *job)
{
	struct csv_ctx ctx = { .fs = &job->m->fs };
	bool has_view = false;
	struct csv_attr attr;
	uint64_t since_ns;

	CSV_ASSERT(job->ninodes == 2 * job->io->count + 1 && job->pinned == job->ninodes);
	each_pair(p, job) {
		struct csv_view *v = view_get(job->m, p->from->ref, false);

		has_view |= v && v->owned;
		view_put(v);
		gate_open(job->m, &p->target, p->to->file);
		TRY(csv_getattr(&ctx, p->to->ref, &attr));
		if (attr.nlink || attr.size)
			return csv_fail(&job->why, CSV_INVAL, "", "a target is not an empty file without a name");
	}
	if (has_view) /* The flush in the pause then has little to do. */
		TRY(csv_data_flush(job->m->data));
	TRY(wait_for_cue(job));
	since_ns = csv_mono_ns();
	TRY(stop_changes(job));
	each_pair(p, job) {
		struct gate drained;

		gate_open(job->m, &drained, p->from->file);
		csv_data_gate_close(&drained.gate);
		TRY(csv_getattr(&ctx, p->from->ref, &attr));
		if (attr.flags & CSV_INODE_SHARED)
			return csv_fail(&job->why, CSV_BUSY, "try again", "a file has just become a shared disk");
		p->size = attr.size;
	}
	each_pair(p, job)
		TRY(csv_snapshot_start(p->snapshot, p->size));
	job->io->held_us = (csv_mono_ns() - since_ns) / 1000;
	return CSV_OK;
}

/* ---- step 5 ---- */

/* NULL: all maps are complete. */
static struct pair *next_range(struct job *job, uint64_t *first, uint64_t *count)
{
	each_pair(p, job)
		if (csv_snapshot_is_awaited(p->snapshot) && csv_snapshot_next(p->snapshot, first, count))
			return p;
	for (; job->current < job->io->count; job->current++)
		if (csv_snapshot_next(job->pairs[job->current].snapshot, first, count))
			return &job->pairs[job->current];
	return NULL;
}

static enum csv_err copy_body(struct csv_freq *r)
{
	struct job *job = r->job.arg;
	uint64_t first, count;
	struct pair *p;

	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	r->ctx.counts = true;
	for (unsigned n = 0; n < STEPS_PER_REQUEST && (p = next_range(job, &first, &count)); n++) {
		struct csv_share range = { p->from->ref, p->to->ref, first, first, count, p->size };

		TRY(csv_share_step(&r->ctx, &range));
		csv_snapshot_done(p->snapshot, first, range.from_block);
		TRY(csv_op_pace(&r->ctx, &job->steps));
	}
	return CSV_OK;
}

static enum csv_err copy_maps(struct job *job)
{
	each_pair(p, job)
		CSV_ASSERT(p->snapshot);
	for (job->current = 0; job->current < job->io->count;) {
		if (freq_is_interrupted(job->r))
			return CSV_INTR;
		TRY(job_run(job->m, job->pairs->from->ref, copy_body, job));
		CSV_STOP("CLONE", "copying");
	}
	return CSV_OK;
}

/* ---- the ioctl ---- */

static enum csv_err clone_files(struct job *job)
{
	enum csv_err err;

	each_pair(p, job) {
		job->io->failed = (uint32_t)(p - job->pairs);
		TRY(job_run(job->m, p->from->ref, examine_body, job));
	}
	job->io->failed = job->io->count;
	CSV_STOP("CLONE", "locking");
	pthread_mutex_lock(&one_job);
	err = pin(job);
	if (!err)
		err = take_instant(job);
	cue_end(&job->cue);
	CSV_STOP("CLONE", "instant");
	if (!err)
		err = copy_maps(job);
	each_pair(p, job) {
		uint64_t held_us = csv_snapshot_free(p->snapshot) / 1000;

		job->io->held_us = MAX(job->io->held_us, held_us);
		if (p->target.gate.file)
			csv_data_gate_close(&p->target.gate);
	}
	unpin(job);
	pthread_mutex_unlock(&one_job);
	each_pair(p, job)
		if (!err)
			err = relation_inherit(job->m, p->from->ref, p->to->ref);
	if (err == CSV_NOSPC)
		return csv_fail(&job->why, err, "free some space", "the volume has no room for the clone's map");
	return err ? err : csv_journal_commit(&job->m->fs, 0);
}

static enum csv_err settle_files(struct job *job)
{
	each_pair(p, job) {
		job->io->failed = (uint32_t)(p - job->pairs);
		TRY(retired_settle(job->m, p->from->ref));
	}
	return CSV_OK;
}

static enum csv_err refresh_body(struct csv_freq *r)
{
	return freq_missing(r);
}

static enum csv_err run(struct job *job)
{
	if (job->r->repeated)
		return csv_fail(&job->why, CSV_INTR, "run the command again",
				"csvfs has crashed meanwhile, and has been restarted");
	TRY(job_run(job->m, job->r->ref, refresh_body, NULL));
	if (!csv_super_has_clones(&job->m->fs.sb))
		return csv_fail(&job->why, CSV_NOTSUP, "enable them with csvadm volume upgrade",
				"the volume has no clones");
	if (!job->io->count)
		return CSV_OK;
	TRY(open_files(job));
	return job->io->flags & CSV_CLONE_SETTLE ? settle_files(job) : clone_files(job);
}

static enum csv_err clone_job(struct csv_freq *r)
{
	struct csv_ioctl_clone *io = r->mem;
	struct job *job = calloc(1, sizeof(*job) + io->count * sizeof(job->pairs[0]));

	if (!job)
		return CSV_NOMEM;
	job->r = r;
	job->m = r->m;
	job->io = io;
	io->err = run(job);
	each_pair(p, job) {
		if (p->from)
			p->from->base.ops->close(&p->from->base);
		if (p->to)
			p->to->base.ops->close(&p->to->base);
	}
	snprintf(io->why, sizeof(io->why), "%.239s", *job->why.text ? job->why.text : csv_err_text(io->err));
	snprintf(io->hint, sizeof(io->hint), "%.159s", job->why.hint);
	free(job);
	return CSV_OK;
}

static enum csv_err clone_body(struct csv_freq *r)
{
	return job_offload(r, clone_job);
}

void clone_start(struct csv_freq *r, const struct csv_ioctl_clone *ask)
{
	struct csv_ioctl_clone *io = r->mem = calloc(1, sizeof(*io));

	CSV_ASSERT(ask->count <= CSV_CLONE_FILES_MAX);
	if (!io) {
		freq_end(r, CSV_NOMEM);
		return;
	}
	io->flags = ask->flags;
	io->failed = io->count = ask->count;
	memcpy(io->file, ask->file, sizeof(io->file));
	r->mem_len = offsetof(struct csv_ioctl_clone, file);
	r->body = clone_body;
	freq_start(r);
}
