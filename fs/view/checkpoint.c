/* SPDX-License-Identifier: GPL-2.0-or-later */
/* CSV_IOC_CHECKPOINT: what a job takes and gives back, and creating and reverting.  csvadm does all that needs no view.
 */
#include "fs/view/checkpoint.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/image/immutable.h"
#include "fs/image/needed.h"
#include "fs/request/once.h"
#include "fs/lease/lease_move.h"
#include "fs/lease/vm.h"
#include "lib/base/bug.h"

#define TRIES 5u
#define RETRY_MS 50

enum csv_err ckpt_report(struct ckpt_disk *d, enum csv_err err)
{
	if (err == CSV_OK || err == CSV_AGAIN || err == CSV_WAIT)
		return err;
	return csv_fail(&d->job->why, err,
			err == CSV_NOSPC ? "free some space, and run the command again" : d->why.hint, "%.80s: %s",
			d->names.from, *d->why.text ? d->why.text : csv_err_text(err));
}

bool ckpt_tries_again(enum csv_err err, unsigned *tries)
{
	if (err != CSV_AGAIN || ++*tries == TRIES)
		return false;
	poll(NULL, 0, RETRY_MS);
	return true;
}

enum csv_err ckpt_check_resting(struct ckpt_disk *d)
{
	if (view_is_moving(d->job->m, d->view->ref))
		return csv_fail(&d->why, CSV_BUSY, "run the command again after the migration", "its VM is migrating");
	return CSV_OK;
}

/* ---- the request's files ---- */

static enum csv_err look_up_own(struct csv_freq *r, struct ckpt_disk *d, const char *name, struct csv_iref *ref)
{
	uint32_t uid = d->job->r->ctx.uid;

	TRY(csv_lookup(&r->ctx, r->ref, name, ref));
	TRY(freq_hold(r, CSV_RES_INODE, ref->ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, *ref, &r->attr));
	*ref = r->attr.ref;
	if (uid && uid != r->attr.uid)
		return csv_fail(&d->why, CSV_PERM, "run the command as root", "another user owns %.100s", name);
	return CSV_OK;
}

static enum csv_err look_up(struct csv_freq *r, struct ckpt_disk *d, const char *name, struct csv_iref *ref)
{
	TRY(look_up_own(r, d, name, ref));
	if (!S_ISREG(r->attr.mode) || !r->attr.lease)
		return csv_fail(&d->why, CSV_INVAL, "run csvadm vhd mark on it", "%.100s is not an image", name);
	if (r->attr.nlink != 1)
		return csv_fail(&d->why, CSV_INVAL, "remove its other names", "%.100s has hard links", name);
	return CSV_OK;
}

static enum csv_err look_up_body(struct csv_freq *r)
{
	struct ckpt_disk *d = r->job.arg;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(look_up(r, d, d->names.from, &d->names.moved));
	TRY(look_up(r, d, d->names.to, &d->names.replaced));
	if (d->job->io->op == CSV_CHECKPOINT_CREATE && r->attr.size)
		return csv_fail(&d->why, CSV_EXIST, "", "%.100s is not empty", d->names.to);
	return CSV_OK;
}

static bool shares_a_file(const struct csv_rename *a, const struct csv_rename *b)
{
	return a->moved.ino == b->moved.ino || a->moved.ino == b->replaced.ino || a->replaced.ino == b->moved.ino ||
	       a->replaced.ino == b->replaced.ino;
}

static enum csv_err find_files(struct ckpt_disk *d, uint64_t inode)
{
	struct ckpt_job *job = d->job;
	struct csv_rename *names = &d->names;

	TRY(view_node_find(job->m, inode, &d->top, &names->from_dir));
	names->to_dir = names->from_dir;
	if (parents_caller_may(job->r, names->from_dir, W_OK | X_OK) != CSV_OK)
		return csv_fail(&d->why, CSV_ACCESS, "run the command as root", "you may not write its folder");
	TRY(job_run(job->m, names->from_dir, look_up_body, d));
	if (job->io->op != CSV_CHECKPOINT_DELETE && names->moved.ino != d->top.ino)
		return csv_fail(&d->why, CSV_BUSY, "try again", "another program has replaced the file");
	for (const struct ckpt_disk *earlier = job->disks; earlier < d; earlier++)
		if (shares_a_file(&earlier->names, names))
			return CSV_INVAL;
	return names->moved.ino == names->replaced.ino ? CSV_INVAL : CSV_OK;
}

/* ---- taking and giving back ---- */

static enum csv_err take_view(struct ckpt_disk *d)
{
	struct csv_mount *m = d->job->m;
	struct csv_view *v = view_get(m, d->top, false);
	struct csv_lease l;

	if (v && atomic_exchange(&v->changing, true)) {
		view_put(v);
		return csv_fail(&d->why, CSV_BUSY, "wait for it", "another command is changing its checkpoints");
	}
	d->view = v;
	if (!v || !chain_same_file(v->ref, d->top) || ckpt_check_writers(d) == CSV_BUSY ||
	    !csv_lease_held(m->leases, d->top, &l) || l.mode != CSV_LEASE_EXCLUSIVE ||
	    csv_lease_share(m->leases, d->top, NULL, &d->share) != CSV_OK) {
		csv_why_init(&d->why);
		return csv_fail(&d->why, CSV_BUSY, "stop the VM, or restart it on the disk's raw view",
				"it is in use, but is not written through its raw view on this node");
	}
	memcpy(d->vm, l.vm, sizeof(d->vm));
	view_pause(v);
	d->err = ckpt_check_resting(d);
	if (d->err == CSV_OK)
		d->err = view_own(v, &d->why);
	view_resume(v);
	return d->err;
}

enum csv_err ckpt_reserve_successor(struct ckpt_disk *d, struct csv_iref file)
{
	struct csv_views *views = d->job->m->views;
	struct csv_list *pos;
	bool free = true;

	pthread_mutex_lock(&views->lock);
	csv_list_for_each(pos, &views->views) {
		const struct csv_view *v = csv_list_entry(pos, struct csv_view, link);

		free &= v->ref.ino != file.ino && v->successor.ino != file.ino;
	}
	if (free)
		d->view->successor = file;
	pthread_mutex_unlock(&views->lock);
	return free ? CSV_OK : csv_fail(&d->why, CSV_BUSY, "close it first", "%.100s is open", d->names.to);
}

struct leasing {
	struct ckpt_disk *disk;
	struct ckpt_claim *claim;
};

static enum csv_err take_lease_body(struct csv_freq *r)
{
	const struct leasing *l = r->job.arg;
	enum csv_err err;

	TRY(freq_hold_attr(r, CSV_PR));
	csv_why_init(&l->disk->why);
	err = csv_lease_open(r->m->leases, &r->op, r->ref, r->attr.lease, l->disk->vm, &l->claim->share, &l->disk->why);
	r->leasing = err == CSV_WAIT;
	return err == CSV_LEASED && r->pauses < FREQ_PAUSES_RELEASE ? freq_pause(r) : err;
}

enum csv_err ckpt_take_lease(struct ckpt_disk *d, struct ckpt_claim *claim)
{
	TRY(job_run(d->job->m, claim->file->ref, take_lease_body, &(struct leasing){ d, claim }));
	csv_lease_bar(claim->share, true);
	claim->file->writable = true;
	return CSV_OK;
}

static void close_share(struct csv_mount *m, struct csv_lease_ref *share)
{
	struct csv_freq *r;

	if (!share)
		return;
	r = job_request(m, csv_lease_image(share), freq_unlease, NULL);
	CSV_ASSERT(r);
	r->lease = share;
	r->always = true;
	(void)freq_run(r); /* it fails only if the volume is out */
}

/* The file keeps its pin on use.I all the time, which stops writers between its lease and its pin on lease.I. */
static void give_back_claim(struct ckpt_disk *d, struct ckpt_claim *claim)
{
	enum csv_err err;

	if (claim->file)
		claim->file->writable = false;
	close_share(d->job->m, claim->share);
	err = claim->file ? chain_file_pin(claim->file, CHAIN_PIN_PARENT) : CSV_OK;
	if (err != CSV_OK)
		csv_warn("inode %llu: cannot protect it as a parent again: %s",
			 (unsigned long long)claim->file->ref.ino, csv_err_text(err));
}

static enum csv_err give_back(struct ckpt_disk *d)
{
	struct csv_view *v = d->view;

	if (!v)
		return CSV_OK;
	for (unsigned i = 0; i < CKPT_CLAIMS; i++)
		give_back_claim(d, &d->claims[i]);
	/* If the last writer has left meanwhile, ours is the last share, and the view must not stay owned without it.
	 */
	if (d->share && ckpt_check_writers(d) == CSV_BUSY) {
		view_pause(v);
		(void)view_disown(v, !view_is_moving(v->m, v->ref), true, NULL);
		view_resume(v);
	}
	close_share(v->m, d->share);
	pthread_mutex_lock(&v->m->views->lock);
	v->successor = (struct csv_iref){ 0 };
	pthread_mutex_unlock(&v->m->views->lock);
	v->permille = 0;
	v->changing = false;
	view_put(v);
	return CSV_OK;
}

/* ---- create ---- */

/* The engine closes the child's file with the child, so each attempt opens it anew. */
static enum csv_err prepare_child(struct ckpt_disk *d)
{
	struct ckpt_claim *claim = &d->claims[CKPT_OTHER];
	struct csv_view *v = d->view;
	struct csv_vhd_info info;
	struct chain_file *f;
	enum csv_err err;

	TRY(chain_file_pin(v->top, CHAIN_PIN_USE));
	TRY(csv_vhd_info(v->disk, 0, &info, &d->why));
	if (info.needs_replay) /* as a migration leaves it until the first write */
		TRY(csv_vhd_settle(v->disk, &d->why));
	TRY(chain_file_open(v->m, d->names.replaced, false, &f));
	claim->file = f;
	err = chain_file_pin(f, CHAIN_PIN_USE);
	f->writable = true;
	if (err == CSV_OK)
		err = claim->share ? f->base.ops->set_size(&f->base, 0) : ckpt_take_lease(d, claim);
	if (err == CSV_OK)
		err = csv_vhd_prepare_child(v->disk, &f->base, d->names.to, &d->child, &d->why);
	else
		f->base.ops->close(&f->base);
	/* The flush in the pause then has little to do. */
	return err == CSV_OK ? csv_vhd_flush(v->disk, &d->why) : err;
}

static enum csv_err flush_for_child(struct ckpt_disk *d)
{
	return csv_vhd_flush_for_child(d->view->disk, d->child, &d->why);
}

static struct csv_vhd *push_child(struct ckpt_disk *d)
{
	csv_vhd_push(d->view->disk, d->child);
	return d->child;
}

static void drop_child(struct ckpt_disk *d)
{
	csv_vhd_close(d->child, NULL);
	d->child = NULL;
	d->claims[CKPT_OTHER].file = NULL;
	chain_file_unpin(d->view->top, CHAIN_PIN_USE);
}

/* The checkpoint exists whatever happens here: its file is whole, and at worst keeps its log. */
static enum csv_err seal_parent(struct ckpt_disk *d)
{
	view_report(d->top, "settle the checkpoint of", csv_vhd_seal_parent(d->view->disk, &d->why), &d->why);
	d->claims[CKPT_OTHER].file = d->frozen;
	return CSV_OK;
}

/* AGAIN: the guest's first write or a resize has come between the preparation and the pause. */
static enum csv_err try_create(struct ckpt_job *job)
{
	enum csv_err err = ckpt_in_parallel(job->disks, job->ndisks, prepare_child);

	ckpt_each_disk(d, job)
		d->frozen = d->view->top;
	if (err == CSV_OK && job->needs_cue) { /* Only this VM's disks are claimed, so the wait needs no limit. */
		job->needs_cue = false;
		err = cue_wait(&job->cue, job->r, job->io->disk[0].inode, UINT64_MAX);
	}
	if (err == CSV_OK)
		err = ckpt_switch(job->disks, job->ndisks, flush_for_child, push_child);
	if (err == CSV_OK) {
		cue_end(&job->cue);
		CSV_STOP("CHECKPOINT", "sealing");
		return ckpt_in_parallel(job->disks, job->ndisks, seal_parent);
	}
	ckpt_each_disk(d, job)
		drop_child(d);
	return err;
}

static enum csv_err create(struct ckpt_job *job)
{
	enum csv_err err;
	unsigned tries = 0;

	ckpt_each_disk(d, job)
		TRY(ckpt_report(d, ckpt_reserve_successor(d, d->names.replaced)));
	do
		err = try_create(job);
	while (ckpt_tries_again(err, &tries));
	cue_end(&job->cue);
	return err;
}

/* ---- revert ---- */

static enum csv_err revert(struct ckpt_job *job)
{
	char vm[CSV_VMNAME_MAX + 1];

	csv_vm_of(job->m->vms, job->r->pid, vm);
	ckpt_each_disk(d, job) {
		struct csv_view *v = view_get(job->m, d->top, false);
		struct csv_lease l;
		bool busy = (v && v->owned) || !csv_lease_held(job->m->leases, d->top, &l) || strcmp(l.vm, vm) != 0;

		view_put(v);
		if (busy)
			return ckpt_report(d, csv_fail(&d->why, CSV_BUSY, "stop its VM first", "it is in use"));
	}
	return ckpt_exchange(job->disks, job->ndisks);
}

/* ---- exchange: the revert to a checkpoint that is a clone ---- */

/* The caller's lease shows that no VM writes the file, and that no other disk depends on it. */
static enum csv_err check_exchanged(struct csv_freq *r, struct ckpt_disk *d, const char *name, struct csv_iref *ref)
{
	uint32_t pid = csv_process_of(d->job->r->pid);

	TRY(look_up_own(r, d, name, ref));
	TRY(immutable_check(r, *ref));
	TRY(needed_check_name(r, r->ref, name, true));
	csv_handle_each_of_inode(h, r->m->handles, ref->ino)
		if (h->pid == pid && h->writable && !h->revoked && !h->view_node && (h->lease || !h->image))
			return CSV_OK;
	return csv_fail(&d->why, CSV_BUSY, "try again", "another program has replaced %.100s", name);
}

static enum csv_err check_pair_body(struct csv_freq *r)
{
	struct ckpt_disk *d = r->job.arg;

	r->pid = d->job->r->pid;
	TRY(freq_hold_attr(r, CSV_PR));
	d->top = d->names.from_dir = d->names.to_dir = r->ref = r->attr.ref;
	TRY(check_exchanged(r, d, d->names.from, &d->names.moved));
	return check_exchanged(r, d, d->names.to, &d->names.replaced);
}

static enum csv_err exchange_files(struct ckpt_job *job)
{
	ckpt_each_disk(d, job) {
		struct csv_iref folder = { job->io->disk[d - job->disks].inode, 0 };

		if (parents_caller_may(job->r, folder, W_OK | X_OK) != CSV_OK)
			return csv_fail(&job->why, CSV_ACCESS, "run the command as root",
					"you may not write its folder");
		TRY(ckpt_report(d, job_run(job->m, folder, check_pair_body, d)));
		for (const struct ckpt_disk *earlier = job->disks; earlier < d; earlier++)
			if (shares_a_file(&earlier->names, &d->names))
				return CSV_INVAL;
		if (d->names.moved.ino == d->names.replaced.ino)
			return CSV_INVAL;
	}
	return ckpt_exchange(job->disks, job->ndisks);
}

/* ---- the ioctl ---- */

static enum csv_err run(struct ckpt_job *job)
{
	if (job->io->op == CSV_CHECKPOINT_EXCHANGE)
		return exchange_files(job);
	ckpt_each_disk(d, job)
		TRY(ckpt_report(d, find_files(d, job->io->disk[d - job->disks].inode)));
	if (job->io->op == CSV_CHECKPOINT_REVERT)
		return revert(job);
	ckpt_each_disk(d, job)
		TRY(ckpt_report(d, take_view(d)));
	return job->io->op == CSV_CHECKPOINT_CREATE ? create(job) : ckpt_delete(job);
}

void ckpt_record_names(struct csv_mount *m, struct csv_view *v, struct csv_iref folder, const char *name,
		       const char *other)
{
	const char *both[] = { name, other };
	struct csv_attr attr;

	for (unsigned i = 0; i < 2; i++)
		if (relation_look_up(m, folder, both[i], &attr) == CSV_OK)
			(void)relation_name(m, attr.ref, folder, both[i]);
	if (v && v->disk)
		view_record_chain(v, folder, name, RELATION_RELINK);
}

static enum csv_err update_records(struct ckpt_disk *d)
{
	if (d->names.replaced.ino &&
	    (d->job->io->op != CSV_CHECKPOINT_EXCHANGE || relation_is_child_name(d->names.from)))
		ckpt_record_names(d->job->m, d->view, d->names.from_dir, d->names.from, d->names.to);
	return CSV_OK;
}

static enum csv_err checkpoint_job(struct csv_freq *r)
{
	struct csv_ioctl_checkpoint *io = r->mem;
	struct ckpt_job *job = calloc(1, sizeof(*job) + io->ndisks * sizeof(job->disks[0]));

	if (!job)
		return CSV_NOMEM;
	*job = (struct ckpt_job){ .r = r, .m = r->m, .io = io, .ndisks = io->ndisks };
	job->needs_cue = io->op == CSV_CHECKPOINT_CREATE_ON_CUE;
	if (job->needs_cue)
		io->op = CSV_CHECKPOINT_CREATE;
	for (unsigned i = 0; i < io->ndisks; i++) {
		job->disks[i].job = job;
		job->disks[i].names =
		    (struct csv_rename){ .from = io->disk[i].name, .to = io->disk[i].other, .flags = RENAME_EXCHANGE };
	}
	io->err = run(job);
	if (io->err == CSV_OK)
		io->err = csv_fs_state(&r->m->fs);
	if (io->err == CSV_AGAIN)
		csv_fail(&job->why, CSV_AGAIN, "try again", "a disk is being opened, closed or resized");
	snprintf(io->why, sizeof(io->why), "%.239s", job->why.text);
	snprintf(io->hint, sizeof(io->hint), "%.159s", job->why.hint);
	(void)ckpt_in_parallel(job->disks, job->ndisks, update_records);
	(void)ckpt_in_parallel(job->disks, job->ndisks, give_back);
	free(job);
	return CSV_OK;
}

static enum csv_err checkpoint_body(struct csv_freq *r)
{
	struct csv_ioctl_checkpoint *io = r->mem;
	struct csv_iref top, folder;

	if (io->op != CSV_CHECKPOINT_PROGRESS)
		return freq_is_readonly(r->m) ? CSV_ROFS : job_offload(r, checkpoint_job);
	if (view_node_find(r->m, io->disk[0].inode, &top, &folder) == CSV_OK)
		r->view.held = view_get(r->m, top, false);
	io->permille = r->view.held ? r->view.held->permille : 0;
	return CSV_OK;
}

/* A predecessor has received the request (C2).  Only a delete exchanges the names of one disk after the other. */
static enum csv_err repeated_body(struct csv_freq *r)
{
	struct csv_ioctl_checkpoint *io = r->mem;

	if (once_is_done(r) && (io->op != CSV_CHECKPOINT_DELETE || io->ndisks == 1))
		return CSV_OK;
	io->err = CSV_INTR;
	snprintf(io->why, sizeof(io->why), "csvfs has crashed meanwhile, and has been restarted");
	snprintf(io->hint, sizeof(io->hint), "run the command again");
	return CSV_OK;
}

void view_checkpoint_start(struct csv_freq *r, const struct csv_ioctl_checkpoint *ask)
{
	struct csv_ioctl_checkpoint *io = calloc(1, sizeof(*io));

	r->mem = io;
	if (!io) {
		freq_end(r, CSV_NOMEM);
		return;
	}
	io->op = ask->op;
	io->ndisks = ask->ndisks;
	memcpy(io->disk, ask->disk, sizeof(io->disk));
	r->body = r->repeated && io->op != CSV_CHECKPOINT_PROGRESS ? repeated_body : checkpoint_body;
	freq_start(r);
}
