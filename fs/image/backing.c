/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * After a snapshot QEMU only reads the old disk.  With auto-read-only it opens the file again for reading and closes
 * the old descriptor, which gives the lease back.  Otherwise it keeps the descriptor that it has, and only its locks
 * tell (block/file-posix.c, RAW_LOCK_PERM_BASE and RAW_LOCK_SHARED_BASE):
 *
 *	byte 101   byte 201
 *	locked     any        QEMU writes the file
 *	free       locked     it only reads, and lets nobody else write: a backing file
 *	free       free       it does not use the file now, as during a migration, or it uses no locks
 *
 * The handle of a backing file gives its share in the lease up and is `idle`.  It takes the lease again when QEMU
 * locks byte 101, for a block commit, or at its next write (fs/image/disk.h).  So a wrong guess only costs time.
 */
#include "fs/image/backing.h"

#include <fcntl.h>

#include "fs/handoff/handles.h"
#include "fs/handoff/handoff.h"
#include "fs/image/disk.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "lib/base/bug.h"
#include "lib/host/program.h"
#include "lib/lock/lock_use.h"

#define SETTLE_PAUSES 3u /* of 50 ms: a QEMU whose guest leaves unlocks the two bytes one after the other */

/* With the table's lock. */
static bool has_needless_share(const struct csv_handle *h)
{
	return h->lease && h->bars_writers && !h->writes && !h->revoked && !h->closing;
}

/* ---- giving the lease up ---------------------------------------------------------------- */

/* With the table's lock. */
static void take_share_out(struct csv_freq *r, struct csv_handle *h)
{
	if (!h->uses && csv_vm_is_name(h->vm)) {
		csv_hold_pin(&r->op, csv_res_use(h->ref.ino));
		h->uses = true;
	}
	if (h->view && h->writable) {
		r->m->view_ops->hold(h->view);
		r->view.held = h->view;
	}
	r->lease = h->lease;
	h->idle = h->writable;
	h->lease = NULL;
	csv_mount_handle_tell(r->m, h);
}

/*
 * Whether the handle is there and has a needless share.  With `give_up` the request gets that share.  The handle may be
 * closed at any time, so the request knows it by its number.
 */
static bool step_handle(struct csv_freq *r, bool give_up)
{
	bool due = false;

	csv_handle_each(h, r->m->handles) {
		if (h->id != r->u.backing.handle)
			continue;
		due = has_needless_share(h) && h->ref.ino == r->ref.ino;
		h->settling = due && !give_up;
		if (due && give_up)
			take_share_out(r, h);
	}
	return due;
}

static enum csv_err close_body(struct csv_freq *r)
{
	return r->view.held ? r->m->view_ops->stop_writing(r, r->view.held) : freq_unlease(r);
}

static enum csv_err give_up_body(struct csv_freq *r)
{
	struct csv_handoffs *hs = r->m->handoffs;

	if (!step_handle(r, false))
		return CSV_OK;
	CSV_STOP("IDLE", "settling");
	/* A handoff that has the file in its plan decides about the lease until it is over. */
	if (r->pauses < SETTLE_PAUSES || (hs && !csv_handoffs_may_take(hs, r->ref.ino)))
		return freq_pause(r);
	TRY(csv_hold(&r->op, csv_res_use(r->ref.ino), CSV_PR));
	step_handle(r, true);
	if (!r->lease)
		return CSV_OK;
	CSV_STOP("IDLE", "unflushed");
	freq_next(r, close_body);
	return FREQ_LATER;
}

/* With the table's lock.  Without memory the lease stays until the handle is closed. */
static void give_up_if_needless(struct csv_mount *m, struct csv_handle *h)
{
	struct csv_freq *r = has_needless_share(h) && !h->settling ? freq_new_own(m, give_up_body) : NULL;

	if (!r)
		return;
	h->settling = true;
	r->ref = h->ref;
	r->u.backing.handle = h->id;
	r->slow = true;
	freq_start(r);
}

void backing_resume(struct csv_mount *m)
{
	csv_handle_each(h, m->handles)
		give_up_if_needless(m, h);
}

/* ---- taking it ---------------------------------------------------------------------------- */

static enum csv_err take_body(struct csv_freq *r)
{
	enum csv_err err = freq_hold_inode(r, CSV_PR);

	if (err == CSV_OK)
		err = disk_lease_late(r);
	r->u.backing.err = err == CSV_OK ? CSV_OK : CSV_LOCKED;
	return err;
}

/* The descriptor was opened by a process that is no VM, and passed to QEMU. */
static enum csv_err mark_body(struct csv_freq *r)
{
	TRY(disk_mark(r, true));
	freq_next(r, take_body);
	return FREQ_LATER;
}

static void taken(struct csv_freq *r)
{
	if (r->u.backing.err != CSV_OK)
		csv_handle_with(r->handle, r->m->handles)
			r->handle->writes = false;
	r->u.backing.go(r->u.backing.arg, r->u.backing.err);
}

/* ---- locks -------------------------------------------------------------------------------- */

static void note_byte(const struct csv_brl *lock, uint64_t byte, bool *locked)
{
	if (lock->type == F_UNLCK && lock->start <= byte && byte <= lock->end)
		*locked = false;
	else if (lock->type == F_RDLCK && lock->start == byte && lock->end == byte)
		*locked = true;
}

void backing_before_lock(struct csv_mount *m, const struct csv_brl *lock, uint32_t thread,
			 void (*go)(void *arg, enum csv_err err), void *arg)
{
	struct csv_handle *h = csv_handle_find(m->handles, lock->handle);
	uint64_t now_ns = m->fs.env->mono_ns(m->fs.env);
	bool will_write = false, take = false;
	struct csv_freq *r;

	csv_handle_with(h, m->handles) {
		if (!h->bars_writers)
			h->bars_ns = now_ns;
		note_byte(lock, QEMU_WRITES, &will_write);
		note_byte(lock, QEMU_WRITES, &h->writes);
		note_byte(lock, NO_WRITERS_BYTE, &h->bars_writers);
		/* `take` does not depend on h->writes, which a crashed csvfs may have set for this very request. */
		take = will_write && h->writable && !h->revoked && (h->idle || !h->image);
		give_up_if_needless(m, h);
	}
	CSV_STOP("SETLK", "noted");
	if (!take || (!h->image && !csv_program_is_qemu((pid_t)thread))) {
		go(arg, CSV_OK);
		return;
	}
	r = freq_new_own(m, h->image ? take_body : mark_body);
	if (!r) {
		go(arg, CSV_NOMEM);
		return;
	}
	r->handle = h; /* the lock's request is not answered yet, so the handle stays */
	r->ref = csv_handle_ref(m->handles, h);
	r->pid = thread;
	r->u.backing.go = go;
	r->u.backing.arg = arg;
	r->u.backing.err = CSV_LOCKED;
	r->cleanup = taken;
	r->slow = true;
	freq_start(r);
}
