/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The redo log (struct csv_disk_rlog).  It lies in the rings of the journals before the groups, none of which holds
 * anything by then: block i of the log is block i of all rings one after the other.
 *
 *   1. descriptors and images, flush    whatever is cut here, there is no log
 *   2. head, flush                      the log counts
 *   3. homes, flush                     may be cut and run again
 *   4. head away, flush
 *
 * What does not fit is logged in parts, in an order in which each part makes sense without the next: nodes and leases,
 * then the inodes that refer to them, then the rest.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "lib/base/bug.h"
#include "lib/base/crc32c.h"
#include "tools/check/overlay.h"
#include "tools/repair/repair_int.h"

#define CHANGED_MAX 4096u /* blocks */

struct rlog {
	struct rep *r;
	uint64_t *home; /* of the images, sorted */
	size_t n;
	struct csv_disk_jdesc *desc;
	uint8_t *page;
	uint32_t crc;
	bool write; /* else it is read */
};

static uint64_t capacity(const struct csv_super *sb)
{
	return (uint64_t)csv_geo_first_slots(sb) * (sb->journal_blocks - 1);
}

/* Where block i of the log lies. */
static uint64_t place(const struct csv_super *sb, uint64_t i)
{
	uint32_t ring = sb->journal_blocks - 1;

	return CSV_JOURNAL_START + i / ring * sb->journal_blocks + 1 + i % ring;
}

/* Blocks of the log with n images, head included. */
static uint64_t length(uint64_t n)
{
	return 1 + n + (n + CSV_JDESC_ENTRIES - 1) / CSV_JDESC_ENTRIES;
}

static enum csv_err get(struct csv_bdev *dev, uint64_t block, void *page)
{
	return csv_bdev_read(dev, block << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE);
}

static enum csv_err put(struct rep *r, uint64_t block, const void *page)
{
	return csv_bdev_write(r->dev, block << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE, 0);
}

/* ---- writing ---------------------------------------------------------------------- */

/* Descriptor d of the log and its images. */
static enum csv_err write_part(struct rlog *l, uint32_t d)
{
	uint64_t first = (uint64_t)d * CSV_JDESC_ENTRIES, at = 1 + d + first;
	uint32_t n = l->n - first < CSV_JDESC_ENTRIES ? (uint32_t)(l->n - first) : CSV_JDESC_ENTRIES;
	const struct csv_super *sb = &l->r->sb;
	uint32_t images = 0;
	csv_le32 word;
	enum csv_err err = CSV_OK;

	csv_block_init(l->desc, sb->uuid, CSV_MAGIC_RLOG, place(sb, at), 1 + d, 1);
	l->desc->count = csv_le32_of(n);
	for (uint32_t i = 0; i < n && err == CSV_OK; i++) {
		err = get(l->r->over, l->home[first + i], l->page);
		l->desc->entry[i].block = csv_le64_of(l->home[first + i]);
		l->desc->entry[i].crc = csv_le32_of(csv_crc32c(0, l->page, CSV_BLOCK_SIZE));
		images = csv_crc32c(images, l->page, CSV_BLOCK_SIZE);
		if (err == CSV_OK)
			err = put(l->r, place(sb, at + 1 + i), l->page);
	}
	csv_block_seal(l->desc, place(sb, at));
	l->crc = csv_crc32c(l->crc, l->desc, CSV_BLOCK_SIZE);
	word = csv_le32_of(images);
	l->crc = csv_crc32c(l->crc, &word, sizeof(word));
	return err == CSV_OK ? put(l->r, place(sb, at), l->desc) : err;
}

/* Steps 1 and 2. */
static enum csv_err write_log(struct rlog *l)
{
	const struct csv_super *sb = &l->r->sb;
	struct csv_disk_rlog *head = (void *)l->page;
	enum csv_err err = CSV_OK;

	l->crc = 0;
	for (uint32_t d = 0; (uint64_t)d * CSV_JDESC_ENTRIES < l->n && err == CSV_OK; d++)
		err = write_part(l, d);
	if (err == CSV_OK)
		err = csv_bdev_flush(l->r->dev);
	csv_block_init(head, sb->uuid, CSV_MAGIC_RLOG, place(sb, 0), 0, 1);
	head->images = csv_le32_of((uint32_t)l->n);
	head->crc = csv_le32_of(l->crc);
	csv_block_seal(head, place(sb, 0));
	if (err == CSV_OK)
		err = put(l->r, place(sb, 0), head);
	if (err == CSV_OK)
		err = csv_bdev_flush(l->r->dev);
	return err;
}

/* ---- reading, and writing home ------------------------------------------------------ */

/* May a repair have written this block? */
static bool home_good(const struct csv_super *sb, uint64_t home)
{
	if (home >= CSV_ORPHAN_BLOCK(0) && home < CSV_ORPHAN_BLOCK(sb->slots))
		return true;
	return home == CSV_COUNTS_BLOCK || (home >= sb->ag_start && home < sb->blocks - 1);
}

/* Descriptor d, then its images: to their homes, or looked at. NOENT: they are not as they were written. */
static enum csv_err read_part(struct rlog *l, uint32_t d, uint64_t images)
{
	const struct csv_super *sb = &l->r->sb;
	uint64_t first = (uint64_t)d * CSV_JDESC_ENTRIES, at = 1 + d + first;
	uint32_t n = images - first < CSV_JDESC_ENTRIES ? (uint32_t)(images - first) : CSV_JDESC_ENTRIES, crc = 0;
	enum csv_err err = get(l->r->dev, place(sb, at), l->desc);
	csv_le32 word;

	if (err == CSV_OK && (csv_block_verify(l->desc, sb->uuid, place(sb, at), CSV_MAGIC_RLOG, NULL) != CSV_OK ||
			      csv_le64_get(l->desc->hdr.owner) != 1u + d || csv_le32_get(l->desc->count) != n))
		return CSV_NOENT;
	for (uint32_t i = 0; i < n && err == CSV_OK; i++) {
		uint64_t home = csv_le64_get(l->desc->entry[i].block);

		err = get(l->r->dev, place(sb, at + 1 + i), l->page);
		if (err == CSV_OK &&
		    (csv_crc32c(0, l->page, CSV_BLOCK_SIZE) != csv_le32_get(l->desc->entry[i].crc) ||
		     !home_good(sb, home) || csv_block_verify(l->page, sb->uuid, home, 0, NULL) != CSV_OK))
			return CSV_NOENT;
		crc = csv_crc32c(crc, l->page, CSV_BLOCK_SIZE);
		if (err == CSV_OK && l->write) {
			err = put(l->r, home, l->page);
			CSV_STOP("REPAIR", "home");
		}
	}
	l->crc = csv_crc32c(l->crc, l->desc, CSV_BLOCK_SIZE);
	word = csv_le32_of(crc);
	l->crc = csv_crc32c(l->crc, &word, sizeof(word));
	return err;
}

static enum csv_err read_log(struct rlog *l, bool write)
{
	const struct csv_super *sb = &l->r->sb;
	const struct csv_disk_rlog *head = (const void *)l->page;
	enum csv_err err = get(l->r->dev, place(sb, 0), l->page);
	uint32_t crc;
	uint64_t n;

	if (err != CSV_OK)
		return err;
	n = csv_le32_get(head->images);
	crc = csv_le32_get(head->crc);
	if (csv_block_verify(head, sb->uuid, place(sb, 0), CSV_MAGIC_RLOG, NULL) != CSV_OK ||
	    csv_le64_get(head->hdr.owner) != 0 || n == 0 || length(n) > capacity(sb))
		return CSV_NOENT;
	l->write = write;
	l->crc = 0;
	for (uint32_t d = 0; (uint64_t)d * CSV_JDESC_ENTRIES < n && err == CSV_OK; d++)
		err = read_part(l, d, n);
	l->n = n;
	return err == CSV_OK && l->crc != crc ? CSV_NOENT : err;
}

/* Steps 3 and 4. NOENT: there is no whole log. */
static enum csv_err write_homes(struct rlog *l)
{
	struct csv_bdev *dev = l->r->dev;
	enum csv_err err = read_log(l, false);

	if (err == CSV_OK)
		err = read_log(l, true);
	if (err == CSV_OK)
		err = csv_bdev_flush(dev);
	if (err != CSV_OK)
		return err;
	l->r->result->blocks += l->n;
	memset(l->page, 0, CSV_BLOCK_SIZE);
	err = put(l->r, place(&l->r->sb, 0), l->page);
	return err == CSV_OK ? csv_bdev_flush(dev) : err;
}

static enum csv_err rlog_init(struct rlog *l, struct rep *r)
{
	*l = (struct rlog){ .r = r, .desc = rep_page(r), .page = rep_page(r) };
	return l->desc && l->page ? CSV_OK : CSV_NOMEM;
}

static void rlog_free(struct rlog *l)
{
	free(l->desc);
	free(l->page);
}

static enum csv_err failed(struct rep *r, enum csv_err err)
{
	return err == CSV_OK ? err
			     : csv_fail(r->why, err, "run it again", "the log of the repair: %s", csv_err_text(err));
}

enum csv_err rep_log_finish(struct rep *r)
{
	struct rlog l;
	enum csv_err err = rlog_init(&l, r);

	if (err == CSV_OK)
		err = write_homes(&l);
	rlog_free(&l);
	return failed(r, err == CSV_NOENT ? CSV_OK : err);
}

/* ---- what is to be logged ------------------------------------------------------------ */

/* Nodes and leases before inodes, these before all else. */
static unsigned rank_of(struct rep *r, uint64_t block, void *page)
{
	uint32_t magic;

	rep_read(r, block, page);
	magic = csv_le32_get(chk_hdr(page)->magic);
	return magic == CSV_MAGIC_TREE || magic == CSV_MAGIC_LEASE ? 0 : magic == CSV_MAGIC_INODE ? 1 : 2;
}

static int by_number(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return (x > y) - (x < y);
}

/* Blocks of the overlay that are to go home: not the superblock's, which differ by the mark alone. */
static enum csv_err list_homes(struct rep *r, uint64_t **list, size_t *n)
{
	size_t all = csv_overlay_blocks(r->over), kept = 0;
	uint64_t *blocks = calloc(all + 1, sizeof(*blocks));

	*list = blocks;
	*n = 0;
	if (!blocks)
		return CSV_NOMEM;
	all = csv_overlay_list(r->over, blocks, all);
	for (size_t i = 0; i < all; i++)
		if (home_good(&r->sb, blocks[i]))
			blocks[kept++] = blocks[i];
	*n = kept;
	return CSV_OK;
}

/* Rank in the upper bits, so that one sort orders by both. */
static enum csv_err rank_all(struct rep *r, uint64_t *blocks, size_t n)
{
	void *page = rep_page(r);

	if (!page)
		return CSV_NOMEM;
	for (size_t i = 0; i < n; i++)
		blocks[i] |= (uint64_t)rank_of(r, blocks[i], page) << 60;
	qsort(blocks, n, sizeof(*blocks), by_number);
	for (size_t i = 0; i < n; i++)
		blocks[i] &= (1ull << 60) - 1;
	free(page);
	return CSV_OK;
}

enum csv_err rep_log_commit(struct rep *r)
{
	uint64_t room = capacity(&r->sb), *blocks = NULL, most;
	struct rlog l;
	size_t n = 0;
	enum csv_err err = rlog_init(&l, r);

	if (err == CSV_OK)
		err = list_homes(r, &blocks, &n);
	if (err == CSV_OK)
		err = rank_all(r, blocks, n);
	most = room - room / CSV_JDESC_ENTRIES - 2;
	r->decided |= n > 0;
	for (size_t done = 0; done < n && err == CSV_OK; done += l.n) {
		l.home = blocks + done;
		l.n = n - done < most ? n - done : most;
		CSV_ASSERT(length(l.n) <= room);
		err = write_log(&l);
		if (err == CSV_OK)
			err = write_homes(&l);
		if (err == CSV_NOENT)
			err = CSV_IO; /* it was written a moment ago */
	}
	free(blocks);
	rlog_free(&l);
	return failed(r, err);
}

void rep_relieve(struct rep *r)
{
	size_t most = r->opts->changed_max ? r->opts->changed_max : CHANGED_MAX;

	if (r->err != CSV_OK || csv_overlay_blocks(r->over) <= most || !rep_ok(r, rep_log_commit(r)))
		return;
	csv_overlay_clear(r->over);
	rep_ok(r, rep_super_hide(r));
}
