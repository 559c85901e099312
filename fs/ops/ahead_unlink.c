/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A run of unlinks in one directory.  Each needs its inode lock in EX, the inode's block, and the news that no other
 * node has the file open: two round trips and a read, one after the other.  After a few such unlinks, requests of our
 * own do these steps for the directory's other files, side by side.  The locks are only cached, so other nodes can take
 * them back.
 *
 * The caller's order is unknown, and it may not remove every file.  So the work that may be wasted is bounded, and more
 * is done only when unlinks find their file prepared.
 */
#include <dirent.h>

#include "fs/lock/ahead.h"
#include "fs/lock/opendir.h"
#include "fs/ops/ahead.h"

#define RUN_MIN 4u	 /* unlinks of unprepared files before any is prepared */
#define PER_MISS 64u	 /* files that each further one adds, */
#define ON_TRUST 512u	 /* up to this many in all */
#define PER_HIT 4u	 /* files that the unlink of a prepared one adds */
#define UNUSED_MAX 4096u /* prepared and not removed; the buffer cache must hold them */
#define BATCH 64u	 /* started by one unlink */
#define RUNNING_MAX 256u

static enum csv_err lock_body(struct csv_freq *r)
{
	TRY(csv_hold(&r->op, csv_res(CSV_RES_INODE, r->ref.ino), CSV_EX));
	TRY(freq_missing(r));
	csv_open_probe(r->m->locks, r->ref.ino);
	return csv_getattr(&r->ctx, r->ref, &r->attr);
}

/*
 * Images are left alone, because taking the inode lock from a VM's node would delay its guest.  Most are known by their
 * name or directory, and never get here.
 */
static enum csv_err check_body(struct csv_freq *r)
{
	TRY(csv_hold(&r->op, csv_res(CSV_RES_INODE, r->ref.ino), CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	return r->attr.lease ? CSV_OK : freq_continue(r, lock_body);
}

static void prepared(struct csv_freq *r)
{
	r->m->ahead.running--;
}

static void prepare(struct csv_mount *m, struct csv_iref file)
{
	struct csv_freq *r = freq_new_own(m, check_body);

	if (!r)
		return;
	m->ahead.running++;
	r->ref = file;
	r->slow = r->optional = true;
	r->cleanup = prepared;
	freq_start(r);
}

struct batch {
	struct csv_iref file[BATCH];
	unsigned n, entries;
	uint64_t cookie;
};

static bool collect(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct batch *b = arg;

	if (type == DT_REG && !csv_name_is_image(name))
		b->file[b->n++] = ref;
	b->cookie = cookie;
	return ++b->entries < BATCH;
}

static bool may_prepare(const struct csv_ahead *a)
{
	unsigned misses = a->misses, hits = a->hits, done = a->listed;
	unsigned trust = misses < RUN_MIN ? 0 : (misses - RUN_MIN + 1) * PER_MISS;

	return trust && a->cookie != UINT64_MAX && a->running + BATCH <= RUNNING_MAX && done < hits + UNUSED_MAX &&
	       done + BATCH <= (trust < ON_TRUST ? trust : ON_TRUST) + hits * PER_HIT;
}

static void start_run(struct csv_ahead *a)
{
	a->cookie = 0;
	a->misses = 0;
	a->hits = 0;
	a->listed = 0;
}

void ahead_unlinked(struct csv_freq *r, uint64_t ino)
{
	struct csv_ahead *a = &r->m->ahead;
	uint64_t inodes[BATCH];
	struct csv_attr dir;
	struct batch b;

	if (r->m->kind->alone)
		return;
	if (atomic_exchange(&a->dir, r->ref.ino) != r->ref.ino)
		start_run(a);
	a->unlinking = true;
	if (csv_inode_is_only_here(r->m->locks, ino))
		a->hits++;
	else
		a->misses++;
	if (!may_prepare(a) || csv_getattr(&r->ctx, r->ref, &dir) != CSV_OK || dir.flags & CSV_INODE_IMAGE_INHERIT)
		return;
	b = (struct batch){ .cookie = a->cookie };
	if (csv_readdir(&r->ctx, r->ref, b.cookie, collect, &b) != CSV_OK || b.entries < BATCH)
		b.cookie = UINT64_MAX;
	a->cookie = b.cookie;
	a->listed += b.entries;
	for (unsigned i = 0; i < b.n; i++)
		inodes[i] = b.file[i].ino;
	csv_locks_ahead(r->m->locks, inodes, b.n, CSV_PR);
	for (unsigned i = 0; i < b.n; i++)
		prepare(r->m, b.file[i]);
}
