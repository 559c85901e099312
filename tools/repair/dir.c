/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A directory's records. */
#include "tools/repair/dir.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/meta/dir.h"

#define FIXED offsetof(struct csv_disk_dirent, name)

union record {
	struct csv_disk_dirent d;
	uint8_t bytes[FIXED + 256];
};

bool rep_dir_open(struct rep *r, uint64_t ino, struct rep_dir *dir)
{
	unsigned bit = 0;

	*dir = (struct rep_dir){ .ino = ino, .d = rep_page(r) };
	if (!dir->d || !chk_chunks_find(&r->c->chunks, ino, &bit) || !bit ||
	    !rep_good(r, ino, CSV_MAGIC_INODE, dir->d) || !S_ISDIR(csv_le32_get(dir->d->mode)))
		return false;
	rep_tree_load(r, ino, dir->d->tree, CSV_INODE_TREE_SIZE, false, &dir->t);
	dir->others = csv_le64_get(dir->d->blocks) - dir->t.nnodes;
	return r->err == CSV_OK && !dir->t.broken;
}

void rep_dir_close(struct rep *r, struct rep_dir *dir)
{
	if (r->err == CSV_OK && dir->t.dirty) {
		if (rep_tree_store(r, &dir->t, dir->d->tree, CSV_INODE_TREE_SIZE)) {
			dir->d->size = csv_le64_of(dir->t.n);
			dir->d->blocks = csv_le64_of(dir->others + dir->t.nnodes);
			rep_put(r, dir->ino, dir->d);
		} else {
			rep_lost(r, dir->ino, "no metadata block is free: the directory stays as it is");
		}
	}
	rep_tree_free(&dir->t);
	free(dir->d);
}

bool rep_dir_entry(const struct rep_dir *dir, size_t i, struct rep_entry *e)
{
	const struct rep_rec *rec = &dir->t.rec[i];
	struct csv_disk_dirent d;

	if (rec->len == REP_GONE || rec->len <= FIXED || rec->key < CSV_DIR_KEY_MIN || rec->key >> 63)
		return false;
	memcpy(&d, rep_value(&dir->t, i), FIXED);
	*e = (struct rep_entry){ .ino = csv_le64_get(d.inode),
				 .gen = csv_le32_get(d.gen),
				 .type = d.type,
				 .len = d.namelen,
				 .name = rep_value(&dir->t, i) + FIXED };
	return rec->len == FIXED + e->len && chk_name_good(e->name, e->len);
}

/* The first record whose key is not below this one: they are sorted. */
static size_t first_from(const struct rep_dir *dir, uint64_t key)
{
	size_t lo = 0, hi = dir->t.n;

	while (lo < hi) {
		size_t mid = lo + (hi - lo) / 2;

		if (dir->t.rec[mid].key < key)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo;
}

size_t rep_dir_find(struct rep *r, const struct rep_dir *dir, const uint8_t *name, uint8_t len)
{
	uint64_t hash = csv_dir_hash(r->sb.hash_seed, (const char *)name, len);
	struct rep_entry e;

	for (size_t i = first_from(dir, hash); i < dir->t.n && dir->t.rec[i].key - hash < CSV_DIR_COLLISIONS; i++)
		if (rep_dir_entry(dir, i, &e) && e.len == len && !memcmp(e.name, name, len))
			return i;
	return dir->t.n;
}

/* The lowest key of this hash that is free. */
static uint64_t free_key(const struct rep_dir *dir, uint64_t hash)
{
	uint64_t key = hash < CSV_DIR_KEY_MIN ? CSV_DIR_KEY_MIN : hash;

	for (size_t i = first_from(dir, key); i < dir->t.n && dir->t.rec[i].key == key; i++)
		key++;
	return key;
}

void rep_dir_add(struct rep *r, struct rep_dir *dir, const struct rep_entry *e)
{
	uint64_t hash = csv_dir_hash(r->sb.hash_seed, (const char *)e->name, e->len);
	union record rec = { 0 };

	rec.d.inode = csv_le64_of(e->ino);
	rec.d.gen = csv_le32_of(e->gen);
	rec.d.type = e->type;
	rec.d.namelen = e->len;
	memcpy(rec.bytes + FIXED, e->name, e->len);
	rep_tree_insert(r, &dir->t, free_key(dir, hash), &rec, (unsigned)FIXED + e->len);
}

void rep_dir_drop(struct rep *r, uint64_t ino, uint64_t target, unsigned spare)
{
	struct rep_dir dir;
	struct rep_entry e;

	if (rep_dir_open(r, ino, &dir)) {
		for (size_t i = 0; i < dir.t.n; i++)
			if (rep_dir_entry(&dir, i, &e) && e.ino == target && spare-- == 0) {
				dir.t.rec[i].len = REP_GONE;
				spare = 0;
			}
		rep_tree_sweep(&dir.t);
	}
	rep_dir_close(r, &dir);
}
