/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/opendir.h"

#include "fs/lock/cache_int.h"

/* False: an operation of this node has open.I for itself. */
static enum csv_err count_open(struct csv_op *op, struct csv_res res, bool dir, bool *counted)
{
	struct csv_locks *c = op->locks;
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_get(c, res);
	if (l) {
		*counted = !l->excl;
		*(dir ? &l->dirs : &l->files) += *counted;
		csv_kernel_row_update(l);
		csv_lock_put(l);
	}
	csv_locks_unlock(c);
	return l ? CSV_OK : CSV_NOMEM;
}

static enum csv_err open_counted(struct csv_op *op, uint64_t ino, bool dir)
{
	struct csv_res res = csv_res(CSV_RES_OPEN, ino);
	bool counted = false;
	enum csv_err err = count_open(op, res, dir, &counted);

	if (err || counted)
		return err;
	err = csv_hold(op, res, CSV_PR);
	return err ? err : count_open(op, res, dir, &counted); /* now that we hold it, nobody has it for himself */
}

enum csv_err csv_dir_open(struct csv_op *op, uint64_t ino)
{
	return open_counted(op, ino, true);
}

enum csv_err csv_plain_open(struct csv_op *op, uint64_t ino)
{
	return open_counted(op, ino, false);
}

void csv_inode_created(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_INODE, ino));
	CSV_ASSERT(l && l->holds[LOCK_EX]);
	l->only_here = true;
	csv_locks_unlock(c);
}

/* The inode's lock may be waiting for us to go down. */
static void mark_inode(struct csv_lock *open)
{
	struct csv_lock *l = csv_lock_find(open->c, csv_res(CSV_RES_INODE, open->res.id));

	if (l)
		csv_lock_mark(l);
}

static void closed(struct csv_lock *l)
{
	if (lock_counted(l))
		return; /* a removed directory is still open, and its block has become a file */
	if (l->guard == GUARD_PINNED)
		l->pins[LOCK_PR]--;
	l->guard = GUARD_NONE;
	mark_inode(l);
	csv_lock_mark(l);
}

static void close_dir(struct csv_lock *l)
{
	l->dirs--;
	csv_kernel_row_update(l);
	if (l->dirs == 0)
		closed(l);
}

void csv_dir_close(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_OPEN, ino));
	CSV_ASSERT(l && l->dirs > 0);
	close_dir(l);
	csv_locks_unlock(c);
}

void csv_plain_close(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_OPEN, ino));
	CSV_ASSERT(l && l->files > 0);
	if (--l->files == 0)
		closed(l);
	csv_locks_unlock(c);
}

bool csv_dir_keep(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;
	bool kept;

	csv_locks_lock(c);
	l = csv_lock_get(c, csv_res(CSV_RES_OPEN, ino));
	kept = l && !l->excl && !l->known;
	if (kept) {
		l->known = true;
		l->dirs++;
		csv_kernel_row_update(l);
	}
	if (l)
		csv_lock_put(l);
	csv_locks_unlock(c);
	return kept;
}

bool csv_dir_forget(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;
	bool kept;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_OPEN, ino));
	kept = l && l->known;
	if (kept) {
		l->known = false;
		close_dir(l);
	}
	csv_locks_unlock(c);
	return kept;
}

unsigned csv_dirs_close(struct csv_locks *c)
{
	unsigned n = 0;

	csv_locks_lock(c);
	for (unsigned i = 0; i < LOCK_BUCKETS; i++) {
		csv_list_each(struct csv_lock, l, &c->bucket[i], hash) {
			if (!l->dirs)
				continue;
			l->dirs = 1;
			l->known = false;
			close_dir(l);
			n++;
		}
	}
	csv_locks_unlock(c);
	return n;
}

/* True if open.I need not be waited for. */
static bool guard(struct csv_lock *l)
{
	if (!lock_counted(l) || l->guard >= GUARD_PINNED)
		return true;
	l->guard = GUARD_WANTED;
	csv_lock_mark(l);
	return false;
}

static struct csv_lock *open_of(struct csv_lock *inode)
{
	return inode->res.type == CSV_RES_INODE ? csv_lock_find(inode->c, csv_res(CSV_RES_OPEN, inode->res.id)) : NULL;
}

/* An open.I that is only being tested, or is going down, goes first. Else the next holder of inode.I would find it in
 * use. */
bool csv_dir_guarded(struct csv_lock *inode)
{
	struct csv_lock *l = open_of(inode);

	return !l || (guard(l) && l->state != LOCK_DEMOTING && !(l->state == LOCK_REQUESTING && l->noqueue));
}

bool csv_file_guarded(struct csv_lock *inode)
{
	struct csv_lock *l = open_of(inode);

	return !l || !l->files || guard(l);
}

void csv_plain_publish(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_OPEN, ino));
	if (l)
		guard(l);
	csv_locks_unlock(c);
}

void csv_open_settled(struct csv_lock *l)
{
	if (l->res.type == CSV_RES_OPEN)
		mark_inode(l);
}

static struct csv_lock *exclusive_inode(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l = csv_lock_find(c, csv_res(CSV_RES_INODE, ino));

	return l && l->state == LOCK_STABLE && l->mode == CSV_EX ? l : NULL;
}

void csv_open_granted(struct csv_lock *l)
{
	struct csv_lock *inode = l->res.type == CSV_RES_OPEN ? exclusive_inode(l->c, l->res.id) : NULL;

	if (inode && l->mode == CSV_EX)
		inode->only_here = true;
}

static bool is_only_here(struct csv_locks *c, uint64_t ino)
{
	const struct csv_lock *l = exclusive_inode(c, ino);

	return l && l->only_here;
}

bool csv_inode_is_only_here(struct csv_locks *c, uint64_t ino)
{
	bool known;

	csv_locks_lock(c);
	known = is_only_here(c, ino);
	csv_locks_unlock(c);
	return known;
}

void csv_open_probe(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = is_only_here(c, ino) ? NULL : csv_lock_get(c, csv_res(CSV_RES_OPEN, ino));
	if (l) {
		csv_lock_request(l, CSV_EX, true);
		csv_lock_put(l);
	}
	csv_locks_unlock(c);
}

void csv_dir_guard(struct csv_lock *l)
{
	if (l->guard != GUARD_WANTED)
		return;
	if (!csv_mode_covers(l->mode, CSV_PR)) {
		csv_lock_request(l, CSV_PR, false);
		return;
	}
	l->pins[LOCK_PR]++;
	l->guard = GUARD_PINNED;
	mark_inode(l);
}

void csv_dir_guard_failed(struct csv_lock *l)
{
	if (l->guard != GUARD_WANTED)
		return;
	l->guard = GUARD_FAILED;
	mark_inode(l);
}
