/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "world.h"

#include <stdlib.h>
#include <string.h>

#include "fs/meta/dir.h"
#include "vol.h"

struct visit {
	struct world *w; /* NULL: contents are made, not looked at */
	struct csv_ctx ctx;
	uint64_t digest;
	uint64_t ino;
	char path[320];
	uint8_t *page;
};

static void mix(struct visit *v, const void *data, size_t len)
{
	v->digest = csv_siphash(v->digest, len, data, len);
}

/* ---- one inode ------------------------------------------------------------------------ */

static void on_block(struct visit *v, uint64_t lblk, uint64_t phys, uint32_t flags)
{
	struct csv_bdev *dev = v->ctx.fs->dev;

	if (!v->w) {
		const uint64_t mark[2] = { v->ino, lblk };

		memset(v->page, (int)(lblk % 251), CSV_BLOCK_SIZE);
		memcpy(v->page, mark, sizeof(mark));
		assert_int_equal(csv_bdev_write(dev, phys << CSV_BLOCK_SHIFT, v->page, CSV_BLOCK_SIZE, 0), CSV_OK);
		return;
	}
	assert_int_equal(csv_bdev_read(dev, phys << CSV_BLOCK_SHIFT, v->page, CSV_BLOCK_SIZE), CSV_OK);
	mix(v, &lblk, sizeof(lblk));
	mix(v, &flags, sizeof(flags));
	if (!(flags & CSV_EXTENT_UNWRITTEN))
		mix(v, v->page, CSV_BLOCK_SIZE);
}

static enum csv_err on_extent(void *arg, const struct csv_tree_rec *rec)
{
	struct csv_disk_extent e;

	assert_int_equal(rec->len, sizeof(e));
	memcpy(&e, rec->value, sizeof(e));
	for (uint32_t i = 0; i < csv_le32_get(e.len); i++)
		on_block(arg, rec->key + i, csv_le64_get(e.phys) + i, csv_le32_get(e.flags));
	return CSV_OK;
}

static enum csv_err on_rec(void *arg, const struct csv_tree_rec *rec)
{
	struct visit *v = arg;

	if (v->w) {
		mix(v, &rec->key, sizeof(rec->key));
		mix(v, rec->value, rec->len);
	}
	return CSV_OK;
}

static void on_attributes(struct visit *v, const struct csv_disk_inode *d)
{
	bool dir = S_ISDIR(csv_le32_get(d->mode));

	mix(v, &d->mode, sizeof(d->mode));
	mix(v, &d->uid, sizeof(d->uid));
	mix(v, &d->gid, sizeof(d->gid));
	mix(v, &d->flags, sizeof(d->flags));
	if (dir)
		return;
	mix(v, &d->size, sizeof(d->size));
	mix(v, &d->nlink, sizeof(d->nlink));
	mix(v, &d->rdev_minor, sizeof(d->rdev_minor));
	mix(v, &d->mtime, sizeof(d->mtime));
	mix(v, &d->btime, sizeof(d->btime));
}

static void on_inode(struct visit *v, struct csv_iref ref)
{
	struct csv_fs *fs = v->ctx.fs;
	struct csv_tree t = { .fs = fs };
	const struct csv_disk_inode *d;
	struct csv_tree_walk walk = { .arg = v, .rec = on_rec };
	struct csv_buf *buf;

	v->ino = ref.ino;
	v->digest = 0;
	csv_fs_lock_shared(fs);
	if (csv_inode_get(fs, ref, &buf) != CSV_OK)
		fail_msg("%s: inode %llu is not there", v->path, (unsigned long long)ref.ino);
	d = csv_inode_of(buf);
	on_attributes(v, d);
	t.inode = buf;
	if (S_ISREG(csv_le32_get(d->mode)))
		walk.rec = on_extent;
	if (!S_ISDIR(csv_le32_get(d->mode)))
		assert_int_equal(csv_tree_walk(&t, &walk), CSV_OK);
	t.xattr = true;
	walk.rec = on_rec;
	assert_int_equal(csv_tree_walk(&t, &walk), CSV_OK);
	csv_buf_put(fs, buf);
	csv_fs_unlock(fs);
}

/* ---- all of them ------------------------------------------------------------------------ */

struct listed_name {
	char name[256];
	struct csv_iref ref;
	uint8_t type;
};

struct names {
	struct listed_name *e;
	size_t n, room;
};

static bool on_name(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct names *n = arg;

	if (csv_name_is_dots(name))
		return true;
	if (n->n == n->room) {
		n->room = n->room * 2 + 64;
		n->e = realloc(n->e, n->room * sizeof(*n->e));
		assert_non_null(n->e);
	}
	snprintf(n->e[n->n].name, sizeof(n->e[0].name), "%s", name);
	n->e[n->n].ref = ref;
	n->e[n->n++].type = type;
	return true;
}

static void note(struct visit *v)
{
	struct world *w = v->w;

	if (!w)
		return;
	if (w->n == w->room) {
		w->room = w->room * 2 + 64;
		w->file = realloc(w->file, w->room * sizeof(*w->file));
		assert_non_null(w->file);
	}
	memcpy(w->file[w->n].path, v->path, sizeof(v->path));
	w->file[w->n++].digest = v->digest;
}

static void visit(struct visit *v, struct csv_iref ref, bool dir)
{
	size_t len = strlen(v->path);
	struct names names = { 0 };

	on_inode(v, ref);
	note(v);
	if (!dir)
		return;
	assert_int_equal(csv_readdir(&v->ctx, ref, 0, on_name, &names), CSV_OK);
	for (size_t i = 0; i < names.n; i++) {
		assert_true(len + strlen(names.e[i].name) + 2 < sizeof(v->path));
		strcat(strcat(v->path, "/"), names.e[i].name);
		visit(v, names.e[i].ref, names.e[i].type == DT_DIR);
		v->path[len] = 0;
	}
	free(names.e);
}

static void walk(struct csv_bdev *dev, struct world *w)
{
	struct visit v = { .w = w, .page = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE) };
	struct csv_why why;
	struct csv_fs fs;

	csv_why_init(&why);
	assert_non_null(v.page);
	if (csv_fs_open(&fs, dev, csv_env_system(), true, CSV_SLOT_NONE, 0, &why) != CSV_OK)
		fail_msg("open: %s", why.text);
	v.ctx.fs = &fs;
	visit(&v, (struct csv_iref){ fs.sb.root_inode, 0 }, true);
	assert_int_equal(csv_fs_close(&fs), CSV_OK);
	free(v.page);
}

void world_fill(struct csv_bdev *dev)
{
	walk(dev, NULL);
}

void world_take(struct csv_bdev *dev, struct world *w)
{
	*w = (struct world){ 0 };
	walk(dev, w);
}

void world_free(struct world *w)
{
	free(w->file);
	*w = (struct world){ 0 };
}

/* ---- before and after ---------------------------------------------------------------------- */

static const struct world_file *find(const struct world *w, const char *path)
{
	for (size_t i = 0; i < w->n; i++)
		if (!strcmp(w->file[i].path, path))
			return &w->file[i];
	return NULL;
}

/* One of the words of `touched`, or below it. */
static bool excused(const char *path, const char *touched)
{
	while (*touched) {
		size_t len = strcspn(touched, " ");

		if ((len == 1 && *touched == '*') ||
		    (!strncmp(path, touched, len) && (path[len] == 0 || path[len] == '/')))
			return true;
		touched += len + strspn(touched + len, " ");
	}
	return false;
}

void world_expect(const struct world *before, const struct world *after, const char *touched, const char *what)
{
	for (size_t i = 0; i < before->n; i++) {
		const struct world_file *was = &before->file[i], *is = find(after, was->path);

		if (excused(was->path, touched))
			continue;
		if (!is)
			fail_msg("%s: %s is gone", what, was->path);
		if (is->digest != was->digest)
			fail_msg("%s: %s is other than before", what, was->path);
	}
	for (size_t i = 0; i < after->n; i++)
		if (!find(before, after->file[i].path) && !excused(after->file[i].path, touched) &&
		    !excused(after->file[i].path, "/lost+found"))
			fail_msg("%s: %s is new", what, after->file[i].path);
}
