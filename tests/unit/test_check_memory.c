/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csv_check_run() within its limit of memory, 64 MiB and 80 MiB for each TiB, on the worst that a volume can hold: all
 * chunks that its groups have room for, an inode in every block of them, and no stretch that is whole or full.  What
 * `format` writes lies in a sparse file; the rest is made when it is read, as 5 GiB of inodes would not fit a test.
 *
 * csv_repair_run() within the same limit, where it has to write more than that.
 */
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "lib/base/env.h"
#include "lib/bdev/iov.h"
#include "tools/repair/repair.h"

#define CHUNK 64u
static uint32_t chunks = CSV_AG_MCHUNKS_MAX; /* of each group */
static bool wrong;			     /* each inode counts a block too many */
#define DATA 20500u			     /* where in each stretch the data of files is */

struct full_dev {
	struct csv_bdev dev;
	struct csv_bdev *below;
	struct csv_super sb;
	uint8_t *written; /* a byte for each block, which lies below from then on; NULL: nothing can be */
};

/* Stretches of a group that have data; the short one at its end has none. */
static uint32_t stretches(uint64_t len)
{
	return (uint32_t)(len / CSV_BITS_PER_BLOCK);
}

/* Inodes of a group by number; one of group 0 is the root, whose data is nobody's: it is left out. */
static uint32_t files_of(uint32_t ag)
{
	return chunks * (CHUNK - 1) - (ag == 0);
}

/* File j of a group: its only block of data. */
static uint64_t data_of(const struct csv_super *sb, uint32_t ag, uint32_t j)
{
	uint32_t n = stretches(csv_ag_len(sb, ag));

	return csv_ag_first(sb, ag) + (uint64_t)(j % n) * CSV_BITS_PER_BLOCK + DATA + j / n;
}

static uint32_t data_in(const struct csv_super *sb, uint32_t ag, uint32_t stretch)
{
	uint32_t n = stretches(csv_ag_len(sb, ag)), files = files_of(ag);

	return stretch >= n ? 0 : files / n + (stretch < files % n);
}

static void make_group(const struct csv_super *sb, uint32_t ag, struct csv_disk_ag *d)
{
	uint64_t len = csv_ag_len(sb, ag), total = 0;

	d->mchunks = csv_le32_of(chunks);
	for (uint32_t i = 0; i < chunks; i++)
		d->mchunk[i] = (struct csv_disk_mchunk_ref){ .start = csv_le32_of(csv_ag_own(len) + i * CHUNK) };
	for (uint32_t i = 0; i < csv_ag_bitmaps(len); i++) {
		uint32_t left = csv_ag_stretch_max(len, i) - data_in(sb, ag, i);

		left -= i == 0 ? chunks * CHUNK : 0;
		d->free[i] = csv_le16_of((uint16_t)left);
		total += left;
	}
	d->free_total = csv_le64_of(total);
}

static void make_bitmap(const struct csv_super *sb, uint32_t ag, uint32_t i, struct csv_disk_bitmap *d)
{
	uint64_t len = csv_ag_len(sb, ag), here = len - (uint64_t)i * CSV_BITS_PER_BLOCK;
	uint32_t meta = i == 0 ? csv_ag_own(len) + chunks * CHUNK : 0;

	for (uint32_t b = 0; b < CSV_BITS_PER_BLOCK; b++)
		if (b < meta || (b >= DATA && b < DATA + data_in(sb, ag, i)) || b >= here)
			d->bits[b / 8] |= (uint8_t)(1u << (b % 8));
}

/* An empty tree but for one record: the file's block. */
static void make_inode(const struct csv_super *sb, uint32_t ag, uint32_t j, struct csv_disk_inode *d)
{
	struct csv_disk_tree_head *h = (void *)d->tree, *x = (void *)d->xtree;
	struct csv_disk_extent e = { .phys = csv_le64_of(data_of(sb, ag, j)), .len = csv_le32_of(1) };
	struct csv_disk_tree_slot *slot = (void *)(h + 1);
	const uint16_t off = CSV_INODE_TREE_SIZE - sizeof(e);

	d->gen = csv_le32_of(1);
	d->mode = csv_le32_of(S_IFREG | 0600);
	d->nlink = csv_le32_of(1);
	d->size = csv_le64_of(CSV_BLOCK_SIZE);
	d->blocks = csv_le64_of(1 + wrong);
	h->count = csv_le16_of(1);
	h->free_end = csv_le16_of(off);
	slot->off = csv_le16_of(off);
	slot->len = csv_le16_of(sizeof(e));
	memcpy(d->tree + off, &e, sizeof(e));
	x->free_end = csv_le16_of(CSV_INODE_XTREE_SIZE);
}

/* Makes a block of a group over what lies there; false: it is what lies there. */
static bool make(const struct csv_super *sb, uint64_t block, void *page)
{
	uint32_t ag = (uint32_t)((block - sb->ag_start) / sb->ag_blocks), off, own, at;
	uint64_t len = csv_ag_len(sb, ag);

	off = (uint32_t)(block - csv_ag_first(sb, ag));
	own = csv_ag_own(len);
	if (off == 0) {
		make_group(sb, ag, page);
	} else if (off < own) {
		csv_block_init(page, sb->uuid, CSV_MAGIC_BITMAP, block, ag, 1);
		make_bitmap(sb, ag, off - 1, page);
	} else {
		at = off - own;
		if (block == sb->root_inode || at >= chunks * CHUNK)
			return false;
		csv_block_init(page, sb->uuid, at % CHUNK ? CSV_MAGIC_INODE : CSV_MAGIC_MCHUNK, block,
			       at % CHUNK ? block : ag, 1);
		if (at % CHUNK)
			make_inode(sb, ag, at / CHUNK * (CHUNK - 1) + at % CHUNK - 1 - (ag == 0), page);
		else
			((struct csv_disk_mchunk *)page)->used = csv_le64_of(UINT64_MAX);
	}
	return true;
}

/* Nothing of what lies there is needed. */
static bool made_all(const struct csv_super *sb, uint64_t block)
{
	return csv_geo_fits(sb, block, CSV_MAGIC_INODE) && block != sb->root_inode;
}

static void full_submit(struct csv_bdev *dev, struct csv_io *io)
{
	static uint8_t page[CSV_BLOCK_SIZE] __attribute__((aligned(4096)));
	struct full_dev *f = (struct full_dev *)dev;
	enum csv_err err = io->op == CSV_IO_READ ? CSV_OK : CSV_ROFS;

	if (f->written && io->op != CSV_IO_READ) {
		memset(f->written + io->off / CSV_BLOCK_SIZE, 1, io->op == CSV_IO_WRITE ? io->len / CSV_BLOCK_SIZE : 0);
		csv_bdev_submit(f->below, io);
		return;
	}
	for (uint64_t done = 0; done < io->len && err == CSV_OK; done += CSV_BLOCK_SIZE) {
		uint64_t off = io->off + done, block = off >> CSV_BLOCK_SHIFT;

		bool there = f->written && f->written[block];

		if (there || !made_all(&f->sb, block))
			err = csv_bdev_read(f->below, off, page, CSV_BLOCK_SIZE);
		if (!there && csv_geo_in_group(&f->sb, block, 1) && make(&f->sb, block, page))
			csv_block_seal(page, block);
		csv_iov_scatter(io->iov, io->niov, done, page, CSV_BLOCK_SIZE);
	}
	io->done(io, err);
}

static const struct csv_bdev_ops full_ops = { .name = "full", .submit = full_submit };

static void on_finding(void *arg, const struct csv_finding *f)
{
	if (f->id != CSV_CHECK_INODE_UNREACHABLE)
		fprintf(stderr, "%s block %lld inode %llu: %s\n", f->code, (long long)f->block,
			(unsigned long long)f->inode, f->text);
}

/* A sanitizer's shadow is larger than any limit: with it the check alone is tested. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define LIMITED false
#else
#define LIMITED true
#endif

/* In a process of its own: the limit stays with it. 0: as it should be. */
static int run_check(struct full_dev *f, uint64_t limit)
{
	const struct rlimit as = { limit, limit };
	const struct csv_check_opts opts = { .max_per_code = 3 };
	uint64_t files = (uint64_t)f->sb.ag_count * files_of(1) - 1;
	struct csv_check_summary sum;
	struct csv_why why;

	csv_why_init(&why);
	if (LIMITED && setrlimit(RLIMIT_AS, &as))
		return 2;
	if (csv_check_run(&f->dev, csv_env_system(), &opts, on_finding, NULL, &sum, &why) != CSV_OK) {
		fprintf(stderr, "check: %s\n", why.text);
		return 1;
	}
	printf("%llu inodes in %.1f s\n", (unsigned long long)sum.inodes, (double)sum.ns / 1e9);
	/* Nobody names the files: that is all that is wrong. */
	return sum.inodes == files + 1 && sum.findings == files && sum.per_code[CSV_CHECK_INODE_UNREACHABLE] == files
		   ? 0
		   : 3;
}

static int run_repair(struct full_dev *f, uint64_t limit)
{
	const struct csv_repair_opts opts = { 0 };
	const struct rlimit as = { limit, limit };
	struct csv_repair_result res;
	struct csv_why why;

	csv_why_init(&why);
	f->written = calloc(f->sb.blocks, 1);
	if (!f->written || (LIMITED && setrlimit(RLIMIT_AS, &as)))
		return 2;
	if (csv_repair_run(&f->dev, csv_env_system(), &opts, &res, &why) != CSV_OK) {
		fprintf(stderr, "repair: %s; %s\n", why.text, why.hint);
		return 1;
	}
	printf("%llu MiB written in %u rounds\n", (unsigned long long)res.blocks >> 8, res.rounds);
	return res.after.findings || res.blocks * CSV_BLOCK_SIZE < limit ? 3 : 0;
}

static void check_full(uint64_t size, int (*run)(struct full_dev *f, uint64_t limit))
{
	struct csv_format format = { .name = "full", .cluster = "", .slots = 2, .journal_blocks = 128 };
	uint64_t limit = (64ull << 20) + (uint64_t)(80.0 * 1048576.0 * ((double)size / (double)(1ull << 40)));
	char path[] = "/dev/shm/csv-test-check.XXXXXX";
	struct full_dev f = { .dev.ops = &full_ops };
	int fd = mkstemp(path), status;
	pid_t child;

	assert_true(fd >= 0);
	assert_int_equal(ftruncate(fd, (off_t)size), 0);
	close(fd);
	assert_int_equal(csv_bdev_open(path, CSV_BDEV_BUFFERED, &f.below, NULL), CSV_OK);
	assert_int_equal(csv_format_write(f.below, csv_env_system(), &format, &f.sb, NULL), CSV_OK);
	csv_bdev_close(f.below);
	child = fork();
	if (child == 0) {
		if (csv_bdev_open(path, CSV_BDEV_BUFFERED, &f.below, NULL) != CSV_OK)
			_exit(4);
		f.dev.geo = f.below->geo;
		status = run(&f, limit);
		fflush(stdout);
		_exit(status);
	}
	assert_true(child > 0);
	assert_int_equal(waitpid(child, &status, 0), child);
	unlink(path);
	assert_true(WIFEXITED(status));
	assert_int_equal(WEXITSTATUS(status), 0);
}

static void full_volume_of_16_gib(void **state)
{
	check_full(16ull << 30, run_check);
}

static void full_volume_of_1_tib(void **state)
{
	check_full(1ull << 40, run_check);
}

/* All inodes are wrong, and none has a name. */
static void repair_of_more_than_fits(void **state)
{
	chunks = 5;
	wrong = true;
	check_full(16ull << 30, run_repair);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(full_volume_of_16_gib),
		cmocka_unit_test(full_volume_of_1_tib),
		cmocka_unit_test(repair_of_more_than_fits),
	};

	mallopt(M_ARENA_MAX, 1);	    /* as csvadm check does */
	mallopt(M_MMAP_THRESHOLD, 4 << 20); /* tests/run asks for more than the limit has room for */
	mallopt(M_TRIM_THRESHOLD, 8 << 20);
	mallopt(M_TOP_PAD, 128 << 10);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
