/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Repairs that are more than a wound each: journals, forged headers, blocks with two owners, no space, small logs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "findings.h"
#include "fs/data/map.h"
#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "fs/meta/lease.h"
#include "fs/meta/renew.h"
#include "lib/base/env.h"
#include "tests/support/record.h"
#include "repairs.h"
#include "world.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE

static uint8_t page[BLOCK] __attribute__((aligned(4096)));
static uint8_t page2[BLOCK] __attribute__((aligned(4096)));

static bool has(const struct world *w, const char *path)
{
	for (size_t i = 0; i < w->n; i++)
		if (!strcmp(w->file[i].path, path))
			return true;
	return false;
}

static void zero(struct csv_bdev *dev, uint64_t block)
{
	memset(page, 0, BLOCK);
	assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

static struct csv_iref make(struct vol *v, const char *name, uint32_t mode)
{
	const struct csv_new what = { .mode = mode };
	struct csv_attr a;

	VOL_OK(v, csv_create(&v->ctx, vol_root(v), name, &what, &a, NULL));
	return a.ref;
}

/* ---- journals ---------------------------------------------------------------------------- */

#define FILES 6u

/* Files "file 0" .. in a transaction each, all in the journal of a slot that died; nothing but "home" is home. */
static void dead_slot(struct vol *v)
{
	struct csv_slot s;
	char name[32];

	vol_make(v, (struct vol_shape){ .blocks = 4096, .ag_blocks = 1024, .journal_blocks = 256 });
	make(v, "home", S_IFREG | 0644);
	assert_int_equal(csv_journal_checkpoint(&v->fs), CSV_OK);
	for (unsigned i = 0; i < FILES; i++) {
		snprintf(name, sizeof(name), "file %u", i);
		make(v, name, S_IFREG | 0644);
		assert_int_equal(csv_journal_commit(&v->fs, 0), CSV_OK);
	}
	csv_fs_withdraw(&v->fs, CSV_IO, "the test pulls the plug");
	csv_fs_close(&v->fs);
	assert_int_equal(csv_slot_read(v->dev, &v->fs.sb, 0, &s, NULL), CSV_OK);
	s.state = CSV_SLOT_LIVE;
	assert_int_equal(csv_slot_write(v->dev, &v->fs.sb, &s), CSV_OK);
}

/* Position of commit number n in the ring of slot 0, from 0 on, in the order of the ring; the page has it. */
static uint64_t commit_at(struct vol *v, unsigned n)
{
	for (uint32_t pos = 1; pos < v->fs.sb.journal_blocks; pos++) {
		const struct csv_block_hdr *h = (void *)page;

		wound_get(v->dev, CSV_JOURNAL_START + pos, page);
		if (csv_le32_get(h->magic) == CSV_MAGIC_JCOMMIT && n-- == 0)
			return CSV_JOURNAL_START + pos;
	}
	fail_msg("no such commit");
	return 0;
}

static unsigned files_there(struct csv_bdev *dev)
{
	struct world w;
	unsigned n = 0;
	char path[32];

	world_take(dev, &w);
	assert_true(has(&w, "/home"));
	for (unsigned i = 0; i < FILES; i++) {
		snprintf(path, sizeof(path), "/file %u", i);
		n += has(&w, path);
	}
	world_free(&w);
	return n;
}

static void expect_slot_clean(struct vol *v, uint32_t least)
{
	struct csv_slot s;

	assert_int_equal(csv_slot_read(v->dev, &v->fs.sb, 0, &s, NULL), CSV_OK);
	assert_int_equal(s.state, CSV_SLOT_CLEAN);
	assert_true(s.incarnation >= least);
}

/* What waits in a journal is there after a repair that something else was the reason for. */
static void waiting_journal_is_replayed(void **state)
{
	struct csv_repair_result res;
	struct vol v;

	dead_slot(&v);
	zero(v.dev, CSV_SLOT_BLOCK(1));
	repair_run(v.dev, &res, "dead slot");
	assert_int_equal(files_there(v.dev), FILES);
	expect_slot_clean(&v, v.incarnation);
	repair_expect_idle(v.dev, "dead slot");
	csv_bdev_close(v.dev);
}

/* Neither the slot's block nor the head of its journal is needed to find what the last life committed. */
static void lost_slot_and_head_lose_nothing(void **state)
{
	struct csv_repair_result res;
	struct vol v;

	dead_slot(&v);
	zero(v.dev, CSV_SLOT_BLOCK(0));
	zero(v.dev, CSV_JOURNAL_START);
	repair_run(v.dev, &res, "no head");
	assert_int_equal(files_there(v.dev), FILES);
	expect_slot_clean(&v, v.incarnation + 1);
	repair_expect_idle(v.dev, "no head");
	csv_bdev_close(v.dev);
}

/* A journal that cannot be replayed keeps the volume from becoming another one, until it is repaired. */
static void new_uuid_wants_a_repair(void **state)
{
	struct csv_repair_result res;
	struct csv_renewed done;
	struct csv_super sb, old;
	struct csv_why why;
	struct vol v;
	uint64_t at;

	csv_why_init(&why);
	dead_slot(&v);
	at = commit_at(&v, 3);
	page[70] ^= 1;
	assert_int_equal(csv_bdev_write(v.dev, at << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
	assert_int_equal(csv_super_read(v.dev, &old, NULL), CSV_OK);
	sb = old;
	assert_int_equal(csv_volume_renew(v.dev, csv_env_system(), &sb, &done, &why), CSV_GAP);
	assert_non_null(strstr(why.text, "journal of slot 0"));
	assert_int_equal(csv_super_read(v.dev, &sb, NULL), CSV_OK);
	assert_memory_equal(&sb, &old, sizeof(sb));
	repair_run(v.dev, &res, "gap");
	assert_int_equal(res.before.per_code[CSV_CHECK_JOURNAL_GAP], 1); /* it was not passed over */
	assert_int_equal(csv_super_read(v.dev, &sb, NULL), CSV_OK);
	assert_int_equal(csv_volume_renew(v.dev, csv_env_system(), &sb, &done, NULL), CSV_OK);
	assert_memory_not_equal(sb.volume_uuid, old.volume_uuid, sizeof(sb.volume_uuid));
	assert_true(files_there(v.dev) >= FILES - 1);
	repair_expect_idle(v.dev, "another volume");
	csv_bdev_close(v.dev);
}

/* A damaged transaction is lost, those around it are not; the volume fits together and can be used. */
static void gap_costs_one_transaction(void **state)
{
	struct csv_repair_result res;
	struct vol v;
	uint64_t at;
	unsigned n;

	dead_slot(&v);
	at = commit_at(&v, 3); /* 0: "home" */
	page[70] ^= 1;
	assert_int_equal(csv_bdev_write(v.dev, at << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
	repair_run(v.dev, &res, "gap");
	assert_int_equal(res.before.per_code[CSV_CHECK_JOURNAL_GAP], 1);
	n = files_there(v.dev);
	assert_true(n >= FILES - 1);
	repair_expect_idle(v.dev, "gap");
	vol_open(&v);
	make(&v, "new", S_IFREG | 0644);
	assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
	check_expect_clean(v.dev);
	csv_bdev_close(v.dev);
}

/* ---- headers that a guest has written ---------------------------------------------------- */

/* First extent of a file whose root is a leaf. */
static uint64_t first_extent(struct csv_bdev *dev, struct csv_iref ref, uint32_t *len)
{
	const struct csv_disk_inode *d = (const void *)page2;
	const struct csv_disk_tree_slot *slot = (const void *)(d->tree + sizeof(struct csv_disk_tree_head));
	struct csv_disk_extent e;

	wound_get(dev, ref.ino, page2);
	memcpy(&e, d->tree + csv_le16_get(slot->off), sizeof(e));
	*len = csv_le32_get(e.len);
	return csv_le64_get(e.phys);
}

/* A chunk with good headers, and in it an inode that nobody knows and a directory that names the guest's file. */
static void forge(struct vol *v, uint64_t start)
{
	uint64_t ag = (start - v->fs.sb.ag_start) / v->fs.sb.ag_blocks;
	struct csv_disk_inode *d = (void *)page;

	csv_block_init(page, v->fs.sb.uuid, CSV_MAGIC_MCHUNK, start, ag, 1000);
	((struct csv_disk_mchunk *)(void *)page)->used = csv_le64_of(3);
	wound_put(v->dev, start, page);
	for (unsigned i = 1; i < v->fs.sb.mchunk_blocks; i++) {
		csv_block_init(page, v->fs.sb.uuid, i == 1 ? CSV_MAGIC_INODE : CSV_MAGIC_FREE, start + i,
			       i == 1 ? start + i : ag, 1000);
		if (i == 1) {
			d->gen = csv_le32_of(1);
			d->mode = csv_le32_of(S_IFREG | 0666);
			d->nlink = csv_le32_of(1);
			csv_tree_area_init(d->tree, CSV_INODE_TREE_SIZE);
			csv_tree_area_init(d->xtree, CSV_INODE_XTREE_SIZE);
		}
		wound_put(v->dev, start + i, page);
	}
}

static void forged_chunk_stays_data(void **state)
{
	struct world before, after;
	struct csv_repair_result res;
	struct csv_iref guest;
	struct vol v;
	uint64_t start, first;
	uint32_t len;

	vol_make(&v, (struct vol_shape){ .blocks = 4096, .ag_blocks = 1024, .journal_blocks = 128 });
	guest = make(&v, "guest.raw", S_IFREG | 0644);
	VOL_OK(&v, csv_fallocate(&v.ctx, guest, 0, 0, 200 * BLOCK, NULL));
	assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
	start = first_extent(v.dev, guest, &len);
	assert_true(len >= v.fs.sb.mchunk_blocks + 3u);
	world_fill(v.dev);
	forge(&v, start + 2);
	world_take(v.dev, &before);
	first = csv_ag_first(&v.fs.sb, (uint32_t)((start - v.fs.sb.ag_start) / v.fs.sb.ag_blocks));
	zero(v.dev, first);
	/* The header must not come from a journal either. */
	for (uint64_t b = CSV_JOURNAL_START + 1; b < v.fs.sb.ag_start; b++)
		if (b != CSV_JOURNAL_START + v.fs.sb.journal_blocks)
			zero(v.dev, b);
	repair_run(v.dev, &res, "forged chunk");
	world_take(v.dev, &after);
	world_expect(&before, &after, "", "forged chunk");
	assert_false(has(&after, "/lost+found"));
	wound_get(v.dev, start + 3, page);
	assert_int_equal(csv_le32_get(((struct csv_disk_inode *)(void *)page)->mode), S_IFREG | 0666);
	world_free(&before);
	world_free(&after);
	csv_bdev_close(v.dev);
}

/* ---- blocks with two owners --------------------------------------------------------------- */

/* Both files read as before, and writing one does not change the other any more. */
static void shared_blocks_are_copied(void **state)
{
	struct csv_repair_result res;
	struct csv_iref a, b;
	struct csv_disk_inode *d = (void *)page;
	struct csv_disk_tree_slot *slot = (void *)(d->tree + sizeof(struct csv_disk_tree_head));
	struct csv_disk_extent e;
	struct vol v;
	uint64_t pa, pb;
	uint32_t len;
	uint8_t want[BLOCK];

	vol_make(&v, (struct vol_shape){ .blocks = 4096, .ag_blocks = 1024, .journal_blocks = 128 });
	a = make(&v, "a", S_IFREG | 0644);
	b = make(&v, "b", S_IFREG | 0644);
	VOL_OK(&v, csv_fallocate(&v.ctx, a, 0, 0, 20 * BLOCK, NULL));
	VOL_OK(&v, csv_fallocate(&v.ctx, b, 0, 0, 20 * BLOCK, NULL));
	assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
	world_fill(v.dev);
	pa = first_extent(v.dev, a, &len);
	/* b claims blocks 5 to 24 behind the start of a: 15 of a's own, 5 that are its own or nobody's. */
	wound_get(v.dev, b.ino, page);
	memcpy(&e, d->tree + csv_le16_get(slot->off), sizeof(e));
	e.phys = csv_le64_of(pa + 5);
	e.flags = csv_le32_of(0);
	memcpy(d->tree + csv_le16_get(slot->off), &e, sizeof(e));
	wound_put(v.dev, b.ino, page);
	wound_get(v.dev, pa + 7, want);
	repair_run(v.dev, &res, "two owners");
	assert_true(res.before.per_code[CSV_CHECK_CROSSLINK]);
	assert_int_equal(first_extent(v.dev, a, &len), pa);
	pb = first_extent(v.dev, b, &len);
	assert_true(pb >= pa + 20 || pb + len <= pa);
	wound_get(v.dev, pa + 7, page);
	assert_memory_equal(page, want, BLOCK);
	wound_get(v.dev, pb + 2, page);
	assert_memory_equal(page, want, BLOCK);
	repair_expect_idle(v.dev, "two owners");
	csv_bdev_close(v.dev);
}

/* Without space for a copy one of them gets a hole, and that is told. */
static void full_volume_costs_a_hole(void **state)
{
	struct csv_repair_result res;
	struct csv_disk_inode *d = (void *)page;
	struct csv_disk_tree_slot *slot = (void *)(d->tree + sizeof(struct csv_disk_tree_head));
	struct csv_iref a, b, filler;
	struct csv_disk_extent e;
	struct vol v;
	uint32_t len;
	uint64_t pa;

	vol_make(&v, (struct vol_shape){ .blocks = 4096, .ag_blocks = 1024, .journal_blocks = 128 });
	a = make(&v, "a", S_IFREG | 0644);
	b = make(&v, "b", S_IFREG | 0644);
	filler = make(&v, "filler", S_IFREG | 0644);
	VOL_OK(&v, csv_fallocate(&v.ctx, a, 0, 0, 8 * BLOCK, NULL));
	VOL_OK(&v, csv_fallocate(&v.ctx, b, 0, 0, BLOCK, NULL));
	assert_int_equal(VOL_RUN(&v, csv_fallocate(&v.ctx, filler, 0, 0, 4096 * BLOCK, NULL)), CSV_NOSPC);
	assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
	pa = first_extent(v.dev, a, &len);
	wound_get(v.dev, b.ino, page);
	memcpy(&e, d->tree + csv_le16_get(slot->off), sizeof(e));
	e.phys = csv_le64_of(pa + 1);
	e.len = csv_le32_of(6);
	memcpy(d->tree + csv_le16_get(slot->off), &e, sizeof(e));
	wound_put(v.dev, b.ino, page);
	repair_run(v.dev, &res, "full volume");
	assert_non_null(strstr(repair_told, "a hole"));
	assert_int_equal(first_extent(v.dev, a, &len), pa);
	assert_int_equal(len, 8);
	repair_expect_idle(v.dev, "full volume");
	csv_bdev_close(v.dev);
}

/* ---- a log that does not hold all at once ------------------------------------------------- */

#define MANY 400u /* files; the log of two journals of 128 blocks has room for 252 images */

static void many_inodes(struct vol *v)
{
	char name[64];

	vol_make(v, (struct vol_shape){ .blocks = 4096, .ag_blocks = 1024, .journal_blocks = 128 });
	for (unsigned i = 0; i < MANY; i++) {
		snprintf(name, sizeof(name), "file number %u", i);
		make(v, name, S_IFREG | 0644);
	}
	assert_int_equal(csv_fs_close(&v->fs), CSV_OK);
	for (uint64_t b = v->fs.sb.ag_start; b < v->fs.sb.blocks - 1; b++) {
		struct csv_block_hdr *h = (void *)page;

		wound_get(v->dev, b, page);
		if (csv_le32_get(h->magic) != CSV_MAGIC_INODE)
			continue;
		h->incarnation = csv_le32_of(99);
		wound_put(v->dev, b, page);
	}
}

static void long_log_goes_in_parts(void **state)
{
	uint64_t rng = test_seed("parts of a log");
	struct world before, after;
	struct csv_repair_result res;
	struct csv_bdev *record;
	struct vol v;
	size_t n;

	many_inodes(&v);
	world_take(v.dev, &before);
	assert_int_equal(csv_record_open(v.dev, &record), CSV_OK);
	repair_run(record, &res, "long log");
	assert_true(res.blocks > MANY);
	n = csv_record_count(record);
	for (unsigned i = 0; i < 20; i++) {
		struct csv_bdev *image;

		assert_int_equal(csv_record_crash(record, csv_rng_next(&rng) % n, csv_rng_next(&rng), &image), CSV_OK);
		repair_run(image, &res, "long log, cut");
		world_take(image, &after);
		world_expect(&before, &after, "", "long log, cut");
		world_free(&after);
		repair_expect_idle(image, "long log, cut");
		csv_bdev_close(image);
	}
	world_free(&before);
	csv_bdev_close(record);
}

/* ---- what is left of an inode --------------------------------------------------------------- */

/* The inode of a file with a tree is overwritten: all of its blocks are found by its leaves, with their content. */
static void leaves_bring_a_file_back(void **state)
{
	struct csv_repair_result res;
	struct wound_stage s;
	struct world after;
	char path[64];

	wound_stage_make(&s);
	world_fill(s.dev);
	zero(s.dev, s.file.ino);
	repair_run(s.dev, &res, "lost inode");
	world_take(s.dev, &after);
	snprintf(path, sizeof(path), "/lost+found/#%llu", (unsigned long long)s.file.ino);
	assert_true(has(&after, path));
	assert_false(has(&after, "/file"));
	wound_get(s.dev, s.file.ino, page);
	assert_int_equal(csv_le32_get(((struct csv_disk_inode *)(void *)page)->mode), S_IFREG | 0600);
	assert_int_equal(csv_le64_get(((struct csv_disk_inode *)(void *)page)->size), (299 * 4 + 2) * (uint64_t)BLOCK);
	world_free(&after);
	wound_stage_free(&s);
}

/* The epoch of a lease that was lost is above the one it had. */
static void lost_lease_comes_back_later(void **state)
{
	struct csv_disk_lease *l = (void *)page;
	struct csv_repair_result res;
	struct wound_stage s;
	uint64_t epoch;

	wound_stage_make(&s);
	wound_get(s.dev, s.lease, page);
	l->epoch = csv_le64_of(77);
	wound_put(s.dev, s.lease, page);
	zero(s.dev, s.lease);
	repair_run(s.dev, &res, "lost lease");
	wound_get(s.dev, s.image.ino, page2);
	wound_get(s.dev, csv_le64_get(((struct csv_disk_inode *)(void *)page2)->lease), page);
	assert_int_equal(csv_le32_get(l->mode), CSV_LEASE_NONE);
	epoch = csv_le64_get(l->epoch);
	assert_true(epoch > 77);
	assert_int_equal(csv_le32_get(l->gen), s.image.gen);
	repair_expect_idle(s.dev, "lost lease");
	wound_stage_free(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(waiting_journal_is_replayed), cmocka_unit_test(lost_slot_and_head_lose_nothing),
		cmocka_unit_test(new_uuid_wants_a_repair),     cmocka_unit_test(gap_costs_one_transaction),
		cmocka_unit_test(forged_chunk_stays_data),     cmocka_unit_test(shared_blocks_are_copied),
		cmocka_unit_test(full_volume_costs_a_hole),    cmocka_unit_test(long_log_goes_in_parts),
		cmocka_unit_test(leaves_bring_a_file_back),    cmocka_unit_test(lost_lease_comes_back_later),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
