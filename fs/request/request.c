/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The course of a request: run, park, run again, answer. */
#include "fs/fuse/req.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sysmacros.h>

#include "fs/fuse/ahead.h"
#include "fs/fuse/caller.h"
#include "fs/fuse/inuse.h"
#include "fs/fuse/rx.h"
#include "fs/fuse/sync.h"
#include "fs/handoff/handoff.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/lock/cache.h"
#include "fs/lock/run.h"
#include "fs/lock/volume.h"
#include "fs/view/view.h"
#include "lib/bug.h"
#include "lib/log.h"
#include "lib/program.h"

#define ROUNDS_MAX 96u /* runs again for ctx.need_ino: each adds an inode, all are among the op's holds */

static void op_run(struct csv_op *op);
static void op_fail(struct csv_op *op, enum csv_err err);

static struct csv_freq *of_op(struct csv_op *op)
{
	return csv_list_entry(op, struct csv_freq, op);
}

bool freq_has_needed(const struct csv_freq *r, uint64_t ino)
{
	for (unsigned i = 0; i < r->nup; i++)
		if (r->up[i] == ino)
			return true;
	return false;
}

/* The room for holds is half of a request, and needs no clearing. */
static struct csv_freq *init(struct csv_freq *r, struct csv_mount *m, freq_body body)
{
	static_assert(offsetof(struct csv_freq, op) == 0, "the operation comes first");
	static_assert(offsetof(struct csv_op, hold) + sizeof(r->op.hold) == sizeof(r->op), "its holds come last");

	memset(r, 0, offsetof(struct csv_op, hold));
	memset((char *)r + sizeof(r->op), 0, sizeof(*r) - sizeof(r->op));
	r->m = m;
	r->body = body;
	r->ctx.fs = &m->fs;
	csv_op_init(&r->op, m->locks, op_run, op_fail);
	atomic_fetch_add(&m->ops, 1);
	return r;
}

static struct csv_freq *set_caller(struct csv_freq *r, fuse_req_t req, struct fuse_slot *slot)
{
	const struct fuse_ctx *c = fuse_req_ctx(req);

	r->req = req;
	r->slot = slot;
	static_assert(sizeof(*r->receipt) <= sizeof(slot_history(slot)->receipt), "a slot has room for it");
	r->receipt = (void *)slot_history(slot)->receipt;
	r->repeated = slot_history(slot)->repeated;
	r->ctx.uid = c->uid;
	r->ctx.gid = c->gid;
	r->pid = (uint32_t)c->pid;
	return r;
}

struct csv_freq *freq_new_own(struct csv_mount *m, freq_body body)
{
	struct csv_freq *r = malloc(sizeof(*r));

	return r ? init(r, m, body) : NULL;
}

struct csv_freq *freq_new(fuse_req_t req, freq_body body)
{
	struct csv_freq *r = freq_new_own(freq_mount(req), body);

	if (r)
		return set_caller(r, req, rx_keep_slot());
	fuse_reply_err(req, ENOMEM);
	return NULL;
}

struct csv_freq *freq_new_in_slot(fuse_req_t req, freq_body body)
{
	struct fuse_slot *slot = rx_keep_slot();
	struct csv_freq *r = init(slot_state(slot), freq_mount(req), body);

	static_assert(sizeof(*r) <= SLOT_STATE_MAX, "a request fits into its slot");
	return set_caller(r, req, slot);
}

static void freq_free(struct csv_freq *r)
{
	struct csv_mount *m = r->m;
	struct fuse_slot *slot = r->slot;

	if (r->cleanup)
		r->cleanup(r);
	if (r->file) {
		CSV_STOP("REQUEST", "answered");
		csv_file_put(m->data, r->file);
	}
	view_put(r->view.held);
	free(r->name);
	free(r->name2);
	free(r->mem);
	free(r->up);
	csv_groups_reset(&r->groups);
	if (!slot || r != slot_state(slot))
		free(r);
	slot_put(slot);
	atomic_fetch_sub(&m->ops, 1);
}

/* However the request ends: no share is left behind, no acquisition half-way. */
static void lease_drop(struct csv_freq *r)
{
	if (r->leasing)
		csv_lease_cancel(r->m->leases, &r->op);
	if (r->lease)
		csv_lease_forget(r->m->leases, &r->op, r->lease);
	r->leasing = false;
	r->lease = NULL;
}

/* EIO tells the caller nothing, so the log gives the reason, once a second. Views and withdrawals log their own. */
static void explain_eio(const struct csv_freq *r, enum csv_err err)
{
	static _Atomic uint64_t logged_second;
	struct csv_fs *fs = &r->m->fs;
	uint64_t second = 1 + fs->env->mono_ns(fs->env) / 1000000000u;

	if (!r->view.node && csv_fs_state(fs) == CSV_OK && atomic_exchange(&logged_second, second) != second)
		csv_error("inode %llu: a request fails with EIO: %s. Look for damage with csvadm check --online",
			  (unsigned long long)r->ref.ino, csv_err_text(err));
}

static void answer(struct csv_freq *r, enum csv_err err)
{
	struct csv_waiter *waiter = r->waiter;

	csv_io_end(&r->timer, err != CSV_OK);
	if (err != CSV_OK && r->req && csv_err_errno(err) == EIO)
		explain_eio(r, err);
	if (err == CSV_OK && r->reply)
		r->reply(r);
	else if (r->req)
		fuse_reply_err(r->req, err == CSV_NOENT && r->noent ? r->noent : csv_err_errno(err));
	freq_free(r);
	if (waiter)
		csv_waiter_wake(waiter, err);
}

static void answer_when_durable(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(req, struct csv_freq, data);

	if (err != CSV_OK && (r->reply == freq_reply_open || r->reply == freq_reply_create))
		handle_abandon(r->m, r->handle);
	answer(r, err);
}

/* The mount option sync covers every change, and dirsync those that are not I/O on an open file. Nobody waits for a
 * close. */
static bool must_be_durable(const struct csv_freq *r)
{
	return r->changes && !r->always && r->m->flags & (r->io ? MS_SYNCHRONOUS : MS_SYNCHRONOUS | MS_DIRSYNC);
}

/* Locks first, then the answer: what the caller does next finds them free. */
void freq_finish(struct csv_freq *r, enum csv_err err)
{
	lease_drop(r);
	csv_op_done(&r->op);
	view_leave(r);
	if (r->changes)
		idle_change_ended(r->m, r->io);
	if (r->succeeded)
		err = CSV_OK;
	r->timer.bytes = r->data.result; /* the sync below resets it */
	if (err != CSV_OK || !must_be_durable(r)) {
		answer(r, err);
		return;
	}
	r->data.file = NULL;
	r->data.done = answer_when_durable;
	csv_data_sync(r->m->data, &r->data, false);
}

bool freq_is_readonly(struct csv_mount *m)
{
	return m->flags & MS_RDONLY;
}

bool freq_names(struct csv_freq *r, const char *name, const char *name2)
{
	enum csv_err err = CSV_OK;

	if (strlen(name) > CSV_NAME_MAX || (name2 && strlen(name2) > CSV_NAME_MAX))
		err = CSV_NAMETOOLONG;
	if (err == CSV_OK && (!(r->name = strdup(name)) || (name2 && !(r->name2 = strdup(name2)))))
		err = CSV_NOMEM;
	if (err != CSV_OK)
		freq_finish(r, err);
	return err == CSV_OK;
}

/* ---- running ------------------------------------------------------------------- */

static void run_work(struct csv_work *work)
{
	struct csv_freq *r = csv_list_entry(work, struct csv_freq, work);

	op_run(&r->op);
}

static void queue(struct csv_freq *r)
{
	r->work.fn = run_work;
	csv_workq_add(r->m->workq, &r->work);
}

void freq_unlock(struct csv_freq *r)
{
	csv_op_done(&r->op);
	csv_op_init(&r->op, r->m->locks, op_run, op_fail);
}

/* From the start, without a lock: the new, larger set of locks is named from scratch (L7). */
void freq_again(struct csv_freq *r)
{
	freq_unlock(r);
	queue(r);
}

static void all_free(struct csv_discard_wait *w)
{
	queue(csv_list_entry(w, struct csv_freq, discards));
}

static void pending_free(struct csv_commit_wait *w, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(w, struct csv_freq, commit);

	if (err != CSV_OK) {
		freq_finish(r, err);
		return;
	}
	r->discards.fn = all_free;
	csv_discard_wait_async(&r->m->fs, &r->discards);
}

/* The volume looks full, but what was freed comes back with its commit and its discard (J2). */
static void wait_for_free(struct csv_freq *r)
{
	r->committed = true;
	freq_unlock(r);
	r->commit.tid = csv_journal_last_tid(&r->m->fs);
	r->commit.fn = pending_free;
	csv_journal_commit_async(&r->m->fs, &r->commit);
}

/* A directory that the operation has to look at on its way up. */
static bool take_need_ino(struct csv_freq *r)
{
	uint64_t ino = r->ctx.need_ino;

	if (!ino || freq_has_needed(r, ino) || r->nup == ROUNDS_MAX)
		return false;
	if (!r->up && !(r->up = calloc(ROUNDS_MAX, sizeof(*r->up))))
		return false;
	r->up[r->nup++] = ino;
	return true;
}

static void settle(struct csv_freq *r, enum csv_err err)
{
	if (csv_op_waits(&r->op) && (err == CSV_OK || err == CSV_WAIT)) {
		csv_op_park(&r->op);
		return;
	}
	if (err == CSV_WAIT || err == CSV_NOSPC) {
		bool more = csv_groups_retry(&r->groups, &r->ctx, err);

		if ((take_need_ino(r) && r->rounds++ < ROUNDS_MAX) || more) {
			freq_again(r);
			return;
		}
		if (err == CSV_NOSPC && !r->committed && csv_alloc_pending(&r->m->fs) > 0) {
			wait_for_free(r);
			return;
		}
	}
	if (err == CSV_OK)
		csv_groups_succeeded(&r->groups, &r->m->ag_hint);
	freq_finish(r, err);
}

static void op_run(struct csv_op *op)
{
	struct csv_freq *r = of_op(op);
	enum csv_err err = csv_fs_state(&r->m->fs);
	uint64_t outer = slot_run(r->slot);

	CSV_ASSERT(!r->name || !CSV_LIE("CRASHES", r->name));
	if (err == CSV_OK || r->always)
		err = r->body(r);
	if (err != FREQ_LATER)
		settle(r, err);
	slot_running = outer;
}

static void op_fail(struct csv_op *op, enum csv_err err)
{
	freq_finish(of_op(op), err);
}

void freq_start(struct csv_freq *r)
{
	if (r->slow)
		queue(r);
	else
		op_run(&r->op);
}

enum csv_err freq_run(struct csv_freq *r)
{
	struct csv_waiter waiter;

	csv_waiter_init(&waiter);
	r->waiter = &waiter;
	freq_start(r);
	return csv_waiter_wait(&waiter, NULL, UINT64_MAX);
}

void freq_end(struct csv_freq *r, enum csv_err err)
{
	settle(r, err);
}

enum csv_err freq_pause(struct csv_freq *r)
{
	r->pauses++;
	return csv_lease_pause(r->m->leases, &r->op);
}

void freq_next(struct csv_freq *r, freq_body body)
{
	r->body = body;
	freq_again(r);
}

enum csv_err freq_continue(struct csv_freq *r, freq_body body)
{
	r->body = body;
	freq_unlock(r);
	return body(r);
}

/*
 * Whether it would leave something half done: a share in a lease, an inode that is to be freed, the first transactions
 * of a truncation or an fallocate.  To have been run before is no reason: every create is, and was undone.
 */
static bool must_go_on(const struct csv_freq *r)
{
	return r->always || r->succeeded || r->lease || r->leasing || r->gate.go;
}

/*
 * Nobody will read the answer.  Interrupted is whoever got any signal, so the kernel's word comes first: it costs
 * nothing to ask for.
 */
static bool is_given_up(struct csv_op *op)
{
	struct csv_freq *r = of_op(op);

	return op->run == op_run && r->req && !must_go_on(r) && fuse_req_interrupted(r->req) &&
	       csv_caller_is_killed((pid_t)r->pid);
}

static bool is_optional(struct csv_op *op)
{
	return op->run == op_run && of_op(op)->optional;
}

void freq_cancel_optional(struct csv_mount *m)
{
	csv_ops_cancel(m->locks, is_optional, CSV_INTR);
}

void freq_tick(struct csv_mount *m)
{
	bool path_lost;

	pthread_mutex_lock(&m->lock);
	path_lost = m->health.path_waits;
	pthread_mutex_unlock(&m->lock);
	csv_locks_path(m->locks, path_lost);
	csv_ops_cancel(m->locks, is_given_up, CSV_INTR);
	ahead_tick(m);
	csv_groups_tick(m->locks, &m->fs, atomic_load(&m->ag_hint));
}

/* ---- locks ---------------------------------------------------------------------- */

void freq_note_change(struct csv_freq *r)
{
	if (r->changes || !r->req)
		return;
	r->changes = true;
	idle_change_begins(r->m, r->io);
}

enum csv_err freq_hold_volume(struct csv_freq *r)
{
	enum csv_err err = csv_volume_hold(&r->op);

	freq_note_change(r);
	return err == CSV_WAIT ? CSV_OK : err;
}

enum csv_err freq_hold(struct csv_freq *r, enum csv_res_type type, uint64_t id, enum csv_mode mode)
{
	enum csv_err err = mode == CSV_EX ? freq_hold_volume(r) : CSV_OK;

	if (err == CSV_OK)
		err = csv_hold(&r->op, csv_res(type, id), mode);
	return err == CSV_WAIT ? CSV_OK : err;
}

enum csv_err freq_hold_ags(struct csv_freq *r)
{
	enum csv_err err = freq_hold_volume(r);

	return err ? err : csv_groups_hold(&r->groups, &r->op, &r->ctx, atomic_load(&r->m->ag_hint));
}

/* ---- node ids and attributes ------------------------------------------------------ */

struct csv_iref freq_ref(struct csv_mount *m, fuse_ino_t node)
{
	if (node == FUSE_ROOT_ID)
		return (struct csv_iref){ m->fs.sb.root_inode, 0 };
	if (view_is_node(node))
		return view_node_ref(m, node);
	return (struct csv_iref){ node & ((1ull << FREQ_NODE_BITS) - 1), (uint32_t)(node >> FREQ_NODE_BITS) };
}

void freq_set_node(struct csv_freq *r, fuse_ino_t node)
{
	r->ref = freq_ref(r->m, node);
	r->view.node = view_is_node(node) ? node : 0;
}

void freq_set_handle(struct csv_freq *r, struct csv_handle *h)
{
	r->handle = h;
	r->ref = csv_handle_ref(r->m->handles, h);
	r->data.file = h->view ? NULL : h->file;
}

fuse_ino_t freq_node(const struct csv_mount *m, struct csv_iref ref)
{
	if (ref.ino == m->fs.sb.root_inode)
		return FUSE_ROOT_ID;
	return ref.ino | (fuse_ino_t)ref.gen << FREQ_NODE_BITS;
}

void freq_stat(const struct csv_mount *m, const struct csv_attr *attr, struct stat *st)
{
	*st = (struct stat){
		.st_ino = attr->ref.ino,
		.st_mode = attr->mode,
		.st_nlink = attr->nlink,
		.st_uid = attr->uid,
		.st_gid = attr->gid,
		.st_rdev = makedev(attr->rdev_major, attr->rdev_minor),
		.st_size = S_ISDIR(attr->mode) ? CSV_BLOCK_SIZE : (off_t)attr->size,
		.st_blksize = CSV_BLOCK_SIZE,
		.st_blocks = (blkcnt_t)(attr->blocks * (CSV_BLOCK_SIZE / 512)),
		.st_atim = attr->atime,
		.st_mtim = attr->mtime,
		.st_ctim = attr->ctime,
	};
}

void freq_entry(const struct csv_mount *m, const struct csv_attr *attr, struct fuse_entry_param *e)
{
	/* Time-outs 0: other nodes change things (U1). */
	*e = (struct fuse_entry_param){ .ino = freq_node(m, attr->ref) };
	/* The kernel's root has generation 0, and a lookup of ".." must not contradict that. */
	e->generation = e->ino == FUSE_ROOT_ID ? 0 : attr->ref.gen;
	freq_stat(m, attr, &e->attr);
}

void freq_reply_entry(struct csv_freq *r)
{
	struct fuse_entry_param e;

	freq_entry(r->m, &r->attr, &e);
	e.attr_timeout = r->attr_timeout;
	fuse_reply_entry(r->req, &e);
}

void freq_reply_attr(struct csv_freq *r)
{
	struct stat st;

	freq_stat(r->m, &r->attr, &st);
	fuse_reply_attr(r->req, &st, r->attr_timeout);
}

static void at_least(struct timespec *t, struct timespec least)
{
	if (least.tv_sec > t->tv_sec || (least.tv_sec == t->tv_sec && least.tv_nsec > t->tv_nsec))
		*t = least;
}

/* While an image is leased its times are its holder's. */
static void lease_times(struct csv_freq *r)
{
	struct timespec mtime, ctime;

	if (!csv_lease_times(r->m->leases, r->attr.ref, &mtime, &ctime))
		return;
	at_least(&r->attr.mtime, mtime);
	at_least(&r->attr.ctime, ctime);
}

enum csv_err freq_lease(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];
	struct csv_lease here;
	struct csv_why why;
	enum csv_err err;
	bool held;

	if (r->lease)
		return CSV_OK;
	csv_why_init(&why);
	csv_vm_of(r->m->vms, r->pid, vm);
	held = csv_lease_held(r->m->leases, r->attr.ref, &here);
	if (held && strcmp(here.vm, vm) != 0 && r->pauses < FREQ_PAUSES_HOLDER)
		return freq_pause(r);
	if (!r->leasing && !held) {
		if (r->m->handoffs && !csv_handoffs_may_take(r->m->handoffs, r->attr.ref.ino))
			return CSV_LEASED; /* H3: a handoff decides whose it is */
		/* A QEMU that waits for a migration opens what the same VM still uses at the source. */
		err = csv_program_is_incoming((pid_t)r->pid) ? CSV_OK : inuse_check_data(r);
		if (err != CSV_OK)
			return err;
	}
	err = csv_lease_open(r->m->leases, &r->op, r->attr.ref, r->attr.lease, vm, &r->lease, &why);
	if (err == CSV_OK && r->leasing) /* home, where others find whose it is (csv_lease_peek) */
		err = csv_journal_sync_res(&r->m->fs, csv_res(CSV_RES_LEASE, r->attr.ref.ino));
	r->leasing = err == CSV_WAIT;
	if (r->lease)
		csv_views_doubt(r->m->views, r->attr.ref.ino);
	if (err == CSV_LEASED)
		csv_warn("inode %llu, process %u of VM %s: open for writing refused: %s",
			 (unsigned long long)r->attr.ref.ino, r->pid, vm, why.text);
	return err;
}

bool freq_leased_elsewhere(struct csv_freq *r)
{
	struct csv_lease l;

	return !csv_lease_held(r->m->leases, r->attr.ref, NULL) &&
	       csv_lease_peek(&r->m->fs, r->attr.ref, r->attr.lease, &l) == CSV_OK && l.mode != CSV_LEASE_NONE &&
	       csv_lease_alive(r->m->leases, &l);
}

enum csv_err freq_getattr(struct csv_freq *r, struct csv_iref ref)
{
	enum csv_err err = csv_getattr(&r->ctx, ref, &r->attr);

	if (err != CSV_OK || !S_ISREG(r->attr.mode))
		return err;
	if (r->attr.lease)
		lease_times(r);
	csv_data_overlay(r->m->data, &r->attr);
	return CSV_OK;
}

enum csv_err freq_file(struct csv_freq *r, struct csv_iref ref)
{
	return r->file ? CSV_OK : csv_file_get(r->m->data, ref, &r->file);
}
