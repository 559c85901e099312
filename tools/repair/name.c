/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Entries: each must be one, lie under its own name's hash, be the only one of its name, and lead to an inode that is
 * there, of this generation and type.  A directory has one name: that in the directory which it takes for its parent.
 */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/meta/dir.h"
#include "tools/repair/dir.h"

/* The generation, or the type, that the entry is to have; false: it leads to nothing of its own. */
static bool mend_target(struct rep *r, struct rep_dir *dir, size_t i, const struct rep_entry *e)
{
	struct chk_ient *t = chk_inode_find(&r->c->chunks, e->ino);
	uint8_t *value = rep_value(&dir->t, i);
	csv_le32 gen;

	if (!t)
		return r->c->hidden_names;
	if (t->flags & CHK_I_BAD)
		return true;
	gen = csv_le32_of(t->gen);
	if (e->gen != t->gen) {
		/* The only name of an inode that looks like what it names has a wrong number, rather than being a
		 * stray. */
		if (t->names || !t->nlink || e->type != IFTODT(t->mode) || e->ino == r->sb.root_inode ||
		    rep_is_salvaged(r, e->ino))
			return false;
		t->names++;
		memcpy(value + offsetof(struct csv_disk_dirent, gen), &gen, sizeof(gen));
		dir->t.dirty = true;
	}
	if (e->type != IFTODT(t->mode)) {
		value[offsetof(struct csv_disk_dirent, type)] = (uint8_t)IFTODT(t->mode);
		dir->t.dirty = true;
	}
	return true;
}

/* A name that is not there yet, from one that is: "name~2". */
static uint8_t other_name(struct rep *r, const struct rep_dir *dir, const struct rep_entry *e, uint8_t name[256])
{
	for (unsigned n = 2;; n++) {
		char end[16];
		int len = snprintf(end, sizeof(end), "~%u", n);
		unsigned keep = e->len + (unsigned)len > CSV_NAME_MAX ? CSV_NAME_MAX - (unsigned)len : e->len;

		memcpy(name, e->name, keep);
		memcpy(name + keep, end, (size_t)len);
		if (rep_dir_find(r, dir, name, (uint8_t)(keep + (unsigned)len)) == dir->t.n)
			return (uint8_t)(keep + (unsigned)len);
	}
}

/* The record goes, and comes back under its own name's hash, with another name if that is taken. */
static void put_elsewhere(struct rep *r, struct rep_dir *dir, size_t i)
{
	uint8_t name[256], kept[256];
	struct rep_entry e, there;
	size_t at;

	if (!rep_dir_entry(dir, i, &e))
		return;
	memcpy(kept, e.name, e.len);
	e.name = kept;
	dir->t.rec[i].len = REP_GONE;
	rep_tree_sweep(&dir->t);
	at = rep_dir_find(r, dir, e.name, e.len);
	if (at < dir->t.n && rep_dir_entry(dir, at, &there)) {
		if (there.ino == e.ino)
			return; /* the same twice */
		e.len = other_name(r, dir, &e, name);
		e.name = name;
		rep_lost(r, e.ino, "one of two entries with the same name is now %.*s", (int)e.len, (const char *)name);
	}
	rep_dir_add(r, dir, &e);
}

/* True: record i has been moved or taken away, and another one stands in its place. */
static bool mend_place(struct rep *r, struct rep_dir *dir, size_t i, const struct rep_entry *e)
{
	uint64_t hash = csv_dir_hash(r->sb.hash_seed, (const char *)e->name, e->len);
	uint64_t key = dir->t.rec[i].key;

	if (key >= hash && key - hash < CSV_DIR_COLLISIONS && rep_dir_find(r, dir, e->name, e->len) == i)
		return false;
	put_elsewhere(r, dir, i);
	return true;
}

static void mend_directory(struct rep *r, uint64_t ino)
{
	struct rep_dir dir;
	struct rep_entry e;

	if (rep_dir_open(r, ino, &dir)) {
		for (size_t i = 0; i < dir.t.n; i++) {
			bool good = rep_dir_entry(&dir, i, &e);

			if (good && mend_target(r, &dir, i, &e))
				continue;
			if (good)
				rep_lost(r, ino, "its entry %.*s is gone: what that named is lost, or in lost+found",
					 (int)e.len, (const char *)e.name);
			else
				rep_lost(r, ino, "an entry of it that was none is gone");
			dir.t.rec[i].len = REP_GONE;
		}
		rep_tree_sweep(&dir.t);
		/* Each step moves one record to its place, where it stays. */
		for (size_t i = 0, steps = 2 * dir.t.n; i < dir.t.n && steps; steps--)
			if (!rep_dir_entry(&dir, i, &e) || !mend_place(r, &dir, i, &e))
				i++;
	}
	rep_dir_close(r, &dir);
}

/* Directory `ino` is named by `dir` once more than it may. */
static void mend_two_names(struct rep *r, uint64_t dir, uint64_t ino)
{
	struct chk_ient *e = chk_inode_find(&r->c->chunks, ino);
	uint64_t first = e && e->from ? rep_block_of(r, e->from) : 0;

	if (!e)
		return;
	if (ino == r->sb.root_inode)
		rep_dir_drop(r, dir, ino, 0);
	else if (first == dir)
		rep_dir_drop(r, dir, ino, 1);
	else if (e->parent == chk_iref_of(&r->c->chunks, dir) && first)
		rep_dir_drop(r, first, ino, 0);
	else
		rep_dir_drop(r, dir, ino, 0);
}

static int by_place(const void *a, const void *b)
{
	const struct rep_finding *x = a, *y = b;

	return (x->block > y->block) - (x->block < y->block);
}

void rep_names(struct rep *r)
{
	bool root = false;

	if (r->nf)
		qsort(r->f, r->nf, sizeof(*r->f), by_place);
	for (size_t i = 0; i < r->nf && r->err == CSV_OK; i++) {
		const struct rep_finding *f = &r->f[i];

		if (f->id == CSV_CHECK_DIR_TWICE)
			continue;
		if (f->id == CSV_CHECK_DIRENT_NO_INODE && f->inode == r->sb.root_inode && !root) {
			struct chk_ient *e = chk_inode_find(&r->c->chunks, f->inode);

			root = true;
			if (!e || !(e->flags & CHK_I_DIR))
				rep_root(r);
		}
		if (i == 0 || r->f[i - 1].block != f->block || r->f[i - 1].id == CSV_CHECK_DIR_TWICE)
			mend_directory(r, f->block);
		rep_relieve(r);
	}
	if (r->changed)
		return; /* the next check tells which directories have two names then */
	for (size_t i = 0; i < r->nf && r->err == CSV_OK; i++)
		if (r->f[i].id == CSV_CHECK_DIR_TWICE)
			mend_two_names(r, r->f[i].block, r->f[i].inode);
}
