/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Locks that QEMU will need while its guest is paused.  QEMU handles one disk after the other, so each lock that is
 * missing then costs a round trip for each disk.  They are requested here earlier, and for all disks at once.
 *
 * Nothing here is needed for safety: an open, a lock or a write still takes whatever it needs.
 */
#include "fs/data/map.h"
#include "fs/handoff/handoff_op.h"
#include "fs/lease/vm.h"
#include "fs/lock/cache.h"
#include "fs/lock/volume.h"
#include "fs/meta/inode.h"
#include "lib/lock/lock_use.h"

#define USES_NS 100000000ull /* longest wait for use.I; the next order waits meanwhile */

/* ---- source ---- */

static enum csv_err pin_use(struct ho_op *j)
{
	struct ho_file *f = &j->b->file[j->first];

	csv_hold_pin(&j->run.op, csv_res_use(f->ref.ino));
	f->uses = true;
	return CSV_OK;
}

void csv_ho_pin_uses(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct ho_op *j[CSV_HO_FILES_MAX];

	if (!csv_vm_is_name(b->vm) || b->went || b->file[0].uses)
		return;
	csv_ho_unpin_uses(hs, b);
	csv_ho_begin_each(hs, b, HO_RES_USE, CSV_PR, pin_use, j);
	(void)csv_ho_await_each(b, j, csv_ho_now_ns(hs) + USES_NS);
}

void csv_ho_unpin_uses(struct csv_handoffs *hs, struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (b->file[i].uses)
			csv_hold_unpin(hs->cfg.locks, csv_res_use(b->file[i].ref.ino));
		b->file[i].uses = false;
	}
}

/* ---- destination ---- */

/* QEMU asks for the size of each disk, and reads its first block to find out the alignment. */
static enum csv_err read_inode(struct ho_op *j)
{
	struct csv_fs *fs = j->hs->cfg.fs;
	struct csv_buf *inode;
	struct csv_map map;
	enum csv_err err;

	csv_fs_lock_shared(fs);
	err = csv_inode_get(fs, j->b->file[j->first].ref, &inode);
	if (err == CSV_OK) {
		err = csv_map_lookup(fs, inode, 0, 1, &map);
		csv_buf_put(fs, inode);
	}
	csv_fs_unlock(fs);
	return err;
}

static void stop_fetching(struct ho_file *f)
{
	(void)csv_ho_op_await(f->fetch, 0);
	f->fetch = NULL;
}

/*
 * This node has had the inode's lock in PR since it armed.  If it has less now, the guest allocates in that disk, and
 * its next write will probably need PW.
 */
static void fetch_inode(struct csv_handoffs *hs, struct ho_bundle *b, unsigned i)
{
	enum csv_mode has = csv_locks_mode(hs->cfg.locks, csv_res(CSV_RES_INODE, b->file[i].ref.ino));

	if (hs->cfg.load_view)
		hs->cfg.load_view(hs->cfg.arg, b->file[i].ref);
	b->file[i].fetch = csv_ho_op_new(hs, b, i, i + 1, CSV_RES_INODE, has < CSV_PR ? CSV_PW : CSV_PR, read_inode);
}

static void claim_ranges(struct csv_handoffs *hs, struct ho_bundle *b)
{
	for (unsigned i = 0; b->released && i < b->nfiles; i++)
		hs->cfg.claim(hs->cfg.arg, b->file[i].ref);
}

void csv_ho_fetch_released(struct csv_handoffs *hs, struct ho_bundle *b, uint64_t ino)
{
	csv_pulls_hold_back(hs, b, ino != CSV_HO_RELEASED_ALL);
	if (!b->armed || csv_volume_pin(hs->cfg.locks, csv_ho_now_ns(hs)) != CSV_OK)
		return;
	b->released = ino == CSV_HO_RELEASED_ALL;
	claim_ranges(hs, b);
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (b->file[i].ref.ino == ino) {
			hs->cfg.claim(hs->cfg.arg, b->file[i].ref);
			stop_fetching(&b->file[i]);
			fetch_inode(hs, b, i);
		}
	}
	csv_volume_unpin(hs->cfg.locks);
}

/* The first request for a delegation fails if the source still had other locks.  The commit has dropped those. */
void csv_ho_fetch_rest(struct csv_handoffs *hs, struct ho_bundle *b)
{
	claim_ranges(hs, b);
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (!b->file[i].fetch)
			fetch_inode(hs, b, i);
	}
}

void csv_ho_stop_fetching(struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++)
		stop_fetching(&b->file[i]);
}
