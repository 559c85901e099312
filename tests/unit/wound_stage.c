/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "fs/data/map.h"
#include "fs/disk/super.h"
#include "fs/meta/slots.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE

/* ---- a volume with one of everything --------------------------------------------------- */

static struct csv_iref make(struct vol *v, struct csv_iref dir, const char *name, uint32_t mode, const char *target)
{
	const struct csv_new what = { .mode = mode, .target = target };
	struct csv_attr a;

	VOL_OK(v, csv_create(&v->ctx, dir, name, &what, &a, NULL));
	return a.ref;
}

/* Extents with gaps, so that the map has more than a few records. */
static void map_some(struct vol *v, struct csv_iref ref, unsigned n)
{
	for (unsigned i = 0; i < n; i++)
		VOL_OK(v, csv_fallocate(&v->ctx, ref, 0, (uint64_t)i * 4 * BLOCK, 2 * BLOCK, NULL));
}

/* What was mapped counts as written from now on: a repair may not lose its content. */
static void written(struct vol *v, struct csv_iref ref)
{
	struct csv_buf *buf;
	struct csv_txn *txn;

	assert_int_equal(csv_txn_begin(&v->fs, 0, &txn), CSV_OK);
	assert_int_equal(csv_inode_get(&v->fs, ref, &buf), CSV_OK);
	assert_int_equal(csv_map_convert(txn, &v->ctx, buf, 0, 4096), CSV_OK);
	csv_buf_put(&v->fs, buf);
	csv_txn_end(txn);
}

static void fill_stage(struct wound_stage *s)
{
	struct vol *v = &s->v;
	struct csv_iref root = vol_root(v), gone;
	char name[64];
	uint32_t nlink;
	struct csv_attr a;

	s->file = make(v, root, "file", S_IFREG | 0644, NULL);
	map_some(v, s->file, 300); /* more than the root of the tree holds */
	written(v, s->file);
	s->other = make(v, root, "other", S_IFREG | 0644, NULL);
	map_some(v, s->other, 3);
	written(v, s->other);
	s->image = make(v, root, "disk.vhdx", S_IFREG | 0600, NULL);
	s->dir = make(v, root, "dir", S_IFDIR | 0755, NULL);
	s->sub = make(v, s->dir, "sub", S_IFDIR | 0755, NULL);
	s->link = make(v, s->dir, "link", S_IFLNK | 0777, "../file");
	for (unsigned i = 0; i < 120; i++) {
		snprintf(name, sizeof(name), "one of many names %u", i);
		make(v, s->dir, name, S_IFREG | 0644, NULL);
	}
	s->orphan = make(v, s->sub, "gone", S_IFREG | 0644, NULL);
	VOL_OK(v, csv_unlink(&v->ctx, s->sub, "gone", s->orphan, &nlink, NULL));
	/* Leaves a free metadata block behind: nothing that takes one may follow. */
	gone = make(v, root, "short-lived", S_IFREG | 0644, NULL);
	VOL_OK(v, csv_unlink(&v->ctx, root, "short-lived", gone, &nlink, NULL));
	VOL_OK(v, csv_inode_destroy(&v->ctx, gone));
	VOL_OK(v, csv_getattr(&v->ctx, s->image, &a));
	s->lease = a.lease;
}

static enum csv_err take_journal(void *arg, struct csv_fs *fs, uint32_t ag, uint32_t slot, uint64_t *start)
{
	return csv_journal_take(fs, ag, slot, start);
}

/* vol.c closes the core without a word to the slot, which is clean from the format on: so it stays. */
void wound_stage_make(struct wound_stage *s)
{
	memset(s, 0, sizeof(*s));
	vol_make(&s->v, (struct vol_shape){ .blocks = 4096, .ag_blocks = 1024, .journal_blocks = 128 });
	fill_stage(s);
	assert_int_equal(csv_volume_add_slot(&s->v.fs, take_journal, NULL, NULL), CSV_OK);
	s->dev = s->v.dev;
	s->sb = s->v.fs.sb;
	assert_int_equal(csv_fs_close(&s->v.fs), CSV_OK);
}

void wound_stage_free(struct wound_stage *s)
{
	csv_bdev_close(s->dev);
}

void wound_get(struct csv_bdev *dev, uint64_t block, void *page)
{
	assert_int_equal(csv_bdev_read(dev, block << CSV_BLOCK_SHIFT, page, BLOCK), CSV_OK);
}

void wound_put(struct csv_bdev *dev, uint64_t block, void *page)
{
	csv_block_seal(page, block);
	assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}
