/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Link counts, parents, and what no way from the root leads to: into lost+found, if it had links at all. */
#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/disk/geometry.h"
#include "fs/meta/tree.h"
#include "tools/repair/dir.h"

#define LOST_FOUND "lost+found"

uint64_t rep_block_of(struct rep *r, chk_iref ref)
{
	const struct chk_chunks *t = &r->c->chunks;
	size_t lo = 0, hi = t->n;
	uint32_t ag = 0;
	uint64_t used;

	while (lo < hi) { /* the first chunk whose entries begin behind it */
		size_t mid = lo + (hi - lo) / 2;

		if (t->chunk[mid].first > ref)
			hi = mid;
		else
			lo = mid + 1;
	}
	if (!ref || lo == 0)
		return 0;
	lo--;
	while (lo >= t->of_ag[ag + 1])
		ag++;
	used = t->chunk[lo].used;
	for (chk_iref i = t->chunk[lo].first; i < ref && used; i++)
		used &= used - 1;
	return used ? csv_ag_first(&r->sb, ag) + t->chunk[lo].start + (unsigned)__builtin_ctzll(used) : 0;
}

static bool get_inode(struct rep *r, uint64_t ino, struct csv_disk_inode *d)
{
	return rep_good(r, ino, CSV_MAGIC_INODE, d);
}

static void mend_count(struct rep *r, uint64_t ino, struct csv_disk_inode *d)
{
	const struct chk_ient *e = chk_inode_find(&r->c->chunks, ino);
	uint32_t links;

	if (!e || r->c->hidden_names || !get_inode(r, ino, d))
		return;
	links = e->flags & CHK_I_DIR ? (e->names || ino == r->sb.root_inode ? 2 + e->subdirs : 0) : e->names;
	if (csv_le32_get(d->nlink) == links)
		return;
	d->nlink = csv_le32_of(links);
	rep_put(r, ino, d);
}

static void set_parent(struct rep *r, uint64_t ino, uint64_t parent, struct csv_disk_inode *d)
{
	if (!parent || !get_inode(r, ino, d) || csv_le64_get(d->parent) == parent)
		return;
	d->parent = csv_le64_of(parent);
	rep_put(r, ino, d);
}

/* ---- lost+found --------------------------------------------------------------------------- */

/* A new directory in the root, open; false: there is no space. */
static bool make_lost_found(struct rep *r, struct rep_dir *root, const char *name, struct rep_dir *dir)
{
	uint64_t ino = rep_take_meta(r, root->ino);
	struct rep_entry e = {
		.ino = ino, .type = DT_DIR, .len = (uint8_t)strlen(name), .name = (const uint8_t *)name
	};
	struct csv_disk_inode *d = ino ? rep_page(r) : NULL;

	*dir = (struct rep_dir){ .ino = ino, .d = d, .t = { .ino = ino } };
	if (!d)
		return false;
	e.gen = (uint32_t)rep_next_version(r, ino) & 0xffffffu;
	e.gen = e.gen ? e.gen : 1;
	rep_init(r, d, CSV_MAGIC_INODE, ino, ino);
	d->gen = csv_le32_of(e.gen);
	d->mode = csv_le32_of(S_IFDIR | 0700);
	d->nlink = csv_le32_of(2);
	d->parent = csv_le64_of(root->ino);
	d->atime = d->mtime = d->ctime = d->btime = rep_now(r);
	csv_tree_area_init(d->tree, CSV_INODE_TREE_SIZE);
	csv_tree_area_init(d->xtree, CSV_INODE_XTREE_SIZE);
	rep_dir_add(r, root, &e);
	return true;
}

/* lost+found, or lost+found~2 and so on if that name is something else's. */
static bool open_lost_found(struct rep *r, struct rep_dir *root, struct rep_dir *dir)
{
	char name[32] = LOST_FOUND;
	struct rep_entry e;

	for (unsigned n = 2;; n++) {
		size_t i = rep_dir_find(r, root, (const uint8_t *)name, (uint8_t)strlen(name));

		if (i == root->t.n)
			return make_lost_found(r, root, name, dir);
		if (rep_dir_entry(root, i, &e) && e.type == DT_DIR)
			return rep_dir_open(r, e.ino, dir);
		snprintf(name, sizeof(name), LOST_FOUND "~%u", n);
	}
}

/* Gives it the name #INODE there. */
static void keep(struct rep *r, struct rep_dir *dir, uint64_t ino, struct csv_disk_inode *d)
{
	char name[40];
	struct rep_entry e = { .ino = ino, .name = (const uint8_t *)name };

	if (!get_inode(r, ino, d) || ino == dir->ino)
		return;
	e.gen = csv_le32_get(d->gen);
	e.type = (uint8_t)IFTODT(csv_le32_get(d->mode));
	snprintf(name, sizeof(name), "#%" PRIu64, ino);
	for (unsigned n = 2;; n++) {
		e.len = (uint8_t)strlen(name);
		if (rep_dir_find(r, dir, e.name, e.len) == dir->t.n)
			break;
		snprintf(name, sizeof(name), "#%" PRIu64 "~%u", ino, n);
	}
	rep_dir_add(r, dir, &e);
	rep_lost(r, ino, "inode %" PRIu64 " had no name and is now /" LOST_FOUND "/%s", ino, name);
	if (e.type == DT_DIR)
		set_parent(r, ino, dir->ino, d);
}

/* Inodes without a name: `list` of n. */
static void keep_all(struct rep *r, const uint64_t *list, size_t n, struct csv_disk_inode *d)
{
	struct rep_dir root = { 0 }, dir = { 0 };

	if (rep_dir_open(r, r->sb.root_inode, &root) && open_lost_found(r, &root, &dir))
		for (size_t i = 0; i < n && r->err == CSV_OK; i++)
			keep(r, &dir, list[i], d);
	rep_dir_close(r, &dir);
	rep_dir_close(r, &root);
}

/* True: the inode is to be kept, and has no name. */
static bool is_to_be_kept(struct rep *r, uint64_t ino, struct csv_disk_inode *d)
{
	const struct chk_ient *e = chk_inode_find(&r->c->chunks, ino);

	if (!e || r->c->hidden_names)
		return false;
	if (e->names) { /* in a ring, which is opened here */
		rep_dir_drop(r, rep_block_of(r, e->from), ino, 0);
		return false;
	}
	/* Deleted, and its list is lost: what it had becomes nobody's. */
	if (e->nlink == 0) {
		rep_free_meta(r, ino);
		return false;
	}
	return get_inode(r, ino, d);
}

void rep_links(struct rep *r)
{
	struct csv_disk_inode *d = rep_page(r);
	uint64_t *lost = calloc(r->nf + 1, sizeof(*lost));
	size_t n = 0;

	rep_ok(r, d && lost ? CSV_OK : CSV_NOMEM);
	for (size_t i = 0; i < r->nf && r->err == CSV_OK; i++) {
		uint64_t ino = r->f[i].inode;
		const struct chk_ient *e = chk_inode_find(&r->c->chunks, ino);

		if (r->f[i].id == CSV_CHECK_INODE_NLINK)
			mend_count(r, ino, d);
		else if (r->f[i].id == CSV_CHECK_INODE_PARENT && e)
			set_parent(r, ino, ino == r->sb.root_inode ? ino : rep_block_of(r, e->from), d);
		else if (r->f[i].id == CSV_CHECK_INODE_UNREACHABLE && is_to_be_kept(r, ino, d))
			lost[n++] = ino;
		rep_relieve(r);
	}
	if (n && r->err == CSV_OK)
		keep_all(r, lost, n, d);
	free(d);
	free(lost);
}
