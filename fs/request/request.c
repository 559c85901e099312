/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The course of a request: run, park, run again, answer. */
#include "fs/request/request.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>

#include "fs/lease/lease.h"
#include "fs/lock/cache.h"
#include "fs/lock/run.h"
#include "fs/request/caller.h"
#include "fs/request/idle.h"
#include "fs/request/retired.h"
#include "fs/request/view_ops.h"
#include "lib/base/bug.h"

#define ROUNDS_MAX 96u /* runs again for ctx.need_ino: each adds an inode, all are among the op's holds */

__thread uint64_t freq_running;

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
void freq_init(struct csv_freq *r, struct csv_mount *m, const struct freq_front *front)
{
	static_assert(offsetof(struct csv_freq, op) == 0, "the operation comes first");
	static_assert(offsetof(struct csv_op, hold) + sizeof(r->op.hold) == sizeof(r->op), "its holds come last");

	memset(r, 0, offsetof(struct csv_op, hold));
	memset((char *)r + sizeof(r->op), 0, sizeof(*r) - sizeof(r->op));
	r->m = m;
	r->front = front;
	r->ctx.fs = &m->fs;
	csv_op_init(&r->op, m->locks, op_run, op_fail);
	atomic_fetch_add(&m->ops, 1);
}

struct csv_freq *freq_new_own(struct csv_mount *m, freq_body body)
{
	struct csv_freq *r = malloc(sizeof(*r));

	if (r) {
		freq_init(r, m, NULL);
		r->body = body;
	}
	return r;
}

static void freq_free(struct csv_freq *r)
{
	struct csv_mount *m = r->m;

	if (r->cleanup)
		r->cleanup(r);
	if (r->file) {
		CSV_STOP("REQUEST", "answered");
		csv_file_put(m->data, r->file);
	}
	if (r->view.held)
		m->view_ops->put(r->view.held);
	free(r->name);
	free(r->name2);
	free(r->mem);
	free(r->up);
	free(r->caller_groups);
	csv_groups_reset(&r->groups);
	if (r->front)
		r->front->release(r);
	else
		free(r);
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

	CSV_ASSERT(err != FREQ_LATER && !r->lease && !r->view.entered);
	csv_io_end(&r->timer, err != CSV_OK);
	if (err != CSV_OK && r->front && csv_err_errno(err) == EIO)
		explain_eio(r, err);
	if (r->front)
		r->front->complete(r, err);
	else if (err == CSV_OK && r->reply)
		r->reply(r);
	freq_free(r);
	if (waiter)
		csv_waiter_wake(waiter, err);
}

static void answer_when_durable(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(req, struct csv_freq, data);

	if (err != CSV_OK && r->undo)
		r->undo(r);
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
	if (r->ctx.retired)
		retired_note(r->m, r->ref, err == CSV_NOSPC ? RETIRED_FULL : RETIRED_SOME);
	if (r->view.entered)
		r->m->view_ops->leave(r);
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

static void admitted(struct csv_snapshot_wait *w)
{
	queue(csv_list_entry(w, struct csv_freq, held_back));
}

void freq_hold_back(struct csv_freq *r, struct csv_file *f, uint64_t off, uint64_t len)
{
	freq_unlock(r);
	r->held_back = (struct csv_snapshot_wait){ .off = off, .len = len, .admitted = admitted };
	csv_snapshot_wait(f, &r->held_back);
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

		/* A guest's discard asks for the counts only when no group has room for its retired extents. */
		if (r->ctx.need_counts && !r->wants_counts && (err == CSV_WAIT || !more))
			more = r->wants_counts = true;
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
	uint64_t outer = freq_note_running(r->number);

	CSV_ASSERT(!r->name || !CSV_LIE("CRASHES", r->name));
	if (err == CSV_OK || r->always)
		err = r->body(r);
	if (err != FREQ_LATER)
		settle(r, err);
	freq_running = outer;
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

	CSV_ASSERT(!r->front);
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
 * nothing to ask for.  But the kernel never interrupts asynchronous I/O.
 */
static bool is_given_up(struct csv_op *op)
{
	struct csv_freq *r = of_op(op);

	if (op->run != op_run || !r->front || must_go_on(r))
		return false;
	if (freq_is_interrupted(r))
		return csv_caller_is_killed((pid_t)r->pid);
	return r->io && r->handle && csv_caller_was_killed((pid_t)r->pid, (pid_t)r->handle->pid);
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
	csv_groups_tick(m->locks, &m->fs, atomic_load(&m->ag_hint));
}

/* ---- the caller ---- */

enum csv_program_role freq_role(struct csv_freq *r)
{
	if (!r->role)
		r->role = csv_program_role((pid_t)r->pid);
	return r->role;
}

bool freq_is_incoming(struct csv_freq *r)
{
	if (!r->knows_incoming)
		r->incoming = csv_program_is_incoming((pid_t)r->pid);
	r->knows_incoming = true;
	return r->incoming;
}

bool freq_is_interrupted(const struct csv_freq *r)
{
	return r->front && r->front->interrupted && r->front->interrupted(r);
}

static enum csv_err read_groups(struct csv_freq *r)
{
	int room = r->front->groups(r, 0, NULL), n;

	if (room <= 0)
		return CSV_OK;
	r->caller_groups = calloc((size_t)room, sizeof(*r->caller_groups));
	if (!r->caller_groups)
		return CSV_NOMEM;
	n = r->front->groups(r, room, r->caller_groups);
	r->ncaller_groups = n < 0 ? 0 : (unsigned)(n < room ? n : room);
	return CSV_OK;
}

enum csv_err freq_caller(struct csv_freq *r, struct csv_acl_caller *who)
{
	bool ask = r->ctx.uid != 0 && !r->caller_groups && r->front && r->front->groups;
	enum csv_err err = ask ? read_groups(r) : CSV_OK;

	*who = (struct csv_acl_caller){
		.any = r->ctx.uid == 0, .gid = r->ctx.gid, .groups = r->caller_groups, .n = r->ncaller_groups
	};
	return err;
}
