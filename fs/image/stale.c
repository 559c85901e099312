/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * After a live snapshot a VM writes an overlay, and its old disk has no lease.  If the destination of a migration
 * without a hook is started with that old disk, the two QEMUs share no leased file, so no handoff compares their files.
 * QEMU's own locks do not help either: the source drops them before the destination activates its images.  The guest
 * would go on with the disk as it was at the snapshot, and its writes would corrupt the overlay's view.
 *
 * So when an incoming QEMU first opens an image, csvfs tests QEMU's lock that bars writers (backing.c).  If another
 * process holds it, the incoming QEMU may open that image for writing only as the target of a block commit.  That needs
 * an overlay: the process writes another image of this volume, or has itself barred writers for some time.
 */
#include "fs/image/stale.h"

#include <fcntl.h>
#include <stdlib.h>

#include "fs/image/backing.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/lease_move.h"
#include "fs/lease/vm.h"
#include "fs/lock/brl.h"

/* A QEMU that activates a disk also bars writers, just before it opens the disk for writing. */
#define BACKING_NS 10000000000ull

/* What the handles of the caller's process say about the image. */
struct process {
	uint32_t pid;
	uint64_t ino, now_ns;
	bool has_open, has_overlay;
	enum csv_base base;
};

struct lock_test {
	struct csv_range_req range;
	struct csv_freq *r;
	enum csv_err result;
};

static void note_handle(struct process *p, const struct csv_handle *h)
{
	if (!h->image)
		return;
	if (h->ref.ino != p->ino) {
		p->has_overlay |= h->writable;
		return;
	}
	p->has_open = true;
	p->has_overlay |= h->bars_writers && p->now_ns > h->bars_ns + BACKING_NS;
	if (h->base > p->base)
		p->base = h->base;
}

static void on_tested(struct csv_range_req *range, enum csv_err err)
{
	struct lock_test *t = csv_list_entry(range, struct lock_test, range);

	t->result = err;
	csv_op_wake(&t->r->op);
}

/* WAIT at first; then OK, or LOCKED if a process of any node bars writers. */
static enum csv_err test_lock(struct csv_freq *r)
{
	struct lock_test *t = r->mem;

	if (t)
		return t->result;
	r->mem = t = calloc(1, sizeof(*t));
	if (!t)
		return CSV_NOMEM;
	t->r = r;
	t->range.done = on_tested;
	t->range.brl = (struct csv_brl){ .ino = r->attr.ref.ino,
					 .gen = r->attr.ref.gen,
					 .owner = UINT64_MAX,
					 .start = NO_WRITERS_BYTE,
					 .end = NO_WRITERS_BYTE,
					 .type = F_WRLCK };
	csv_op_await(&r->op);
	csv_range_test(r->m->ranges, &t->range);
	return CSV_WAIT;
}

/* The writer of an image bars other writers too, and a handoff deals with that. */
static bool has_writer(struct csv_freq *r)
{
	return csv_lease_held(r->m->leases, r->attr.ref, NULL) || freq_leased_elsewhere(r);
}

enum csv_err stale_check_open(struct csv_freq *r, bool writes)
{
	struct csv_env *env = r->m->fs.env;
	struct process p = { .ino = r->attr.ref.ino, .now_ns = env->mono_ns(env) };

	if (!r->m->handoffs || r->lease || r->leasing || r->attr.flags & CSV_INODE_SHARED || !freq_is_incoming(r))
		return CSV_OK;
	p.pid = csv_process_of(r->pid);
	csv_handle_each_of_process(h, r->m->handles, p.pid)
		note_handle(&p, h);
	if (!p.has_open && !has_writer(r)) {
		enum csv_err err = test_lock(r);

		if (err != CSV_OK && err != CSV_LOCKED)
			return err;
		p.base = err == CSV_LOCKED ? CSV_BASE_OF_OTHERS : CSV_BASE_NO;
	}
	if (writes && p.base == CSV_BASE_OF_OTHERS) {
		/* After a block commit the image is this VM's disk, which QEMU reopens without any overlay. */
		p.base = p.has_overlay ? CSV_BASE_NO : CSV_BASE_REFUSED;
		csv_handle_each_of_process(h, r->m->handles, p.pid)
			if (h->ref.ino == p.ino)
				h->base = p.base;
	}
	r->u.open.base = p.base;
	if (!writes || p.base == CSV_BASE_NO)
		return CSV_OK;
	csv_warn("inode %llu: incoming QEMU %u may not write it, because it is a backing file of another QEMU; "
		 "start the incoming QEMU with the overlay that the VM writes now",
		 (unsigned long long)p.ino, p.pid);
	return CSV_LEASED;
}
