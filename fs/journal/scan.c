/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A journal read back from the LUN.  Nothing in it is believed before its checks:
 * a block counts only if header, checksum, slot, incarnation and sequence are those
 * of the life that the head names, and a transaction only if it is whole.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/super.h"
#include "fs/journal/journal_priv.h"
#include "lib/base/crc32c.h"

/* Blocks of one request, and of the window: what the search for gaps has in flight at once. A smaller journal: less. */
#define SCAN_PIECE 256u
#define SCAN_WINDOW (4 * SCAN_PIECE)
/* Of the first request; each further one asks for twice as much. Most journals are empty. */
#define SCAN_FIRST 8u

enum csv_err csv_jscan_open(struct csv_jscan *s, struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot,
			    struct csv_why *why)
{
	size_t window = sb->journal_blocks < SCAN_WINDOW ? sb->journal_blocks : SCAN_WINDOW;
	enum csv_err err;

	memset(s, 0, sizeof(*s));
	s->dev = dev;
	s->sb = sb;
	s->ring = sb->journal_blocks - 1;
	s->ahead = SCAN_FIRST;
	err = csv_jhead_read(dev, sb, slot, &s->head, why);
	if (err != CSV_OK)
		return err;
	s->mem = aligned_alloc(CSV_BLOCK_SIZE, (window + 1) * CSV_BLOCK_SIZE);
	if (!s->mem)
		return csv_fail(why, CSV_NOMEM, "", "no memory to read the journal");
	s->desc = (void *)(s->mem + window * CSV_BLOCK_SIZE);
	return CSV_OK;
}

void csv_jscan_close(struct csv_jscan *s)
{
	free(s->mem);
	s->mem = NULL;
}

/* Fills the window with at most `n` blocks from the journal's block `first` on. */
static enum csv_err load(struct csv_jscan *s, uint32_t first, uint32_t n)
{
	uint64_t start = s->head.start + first;
	struct csv_bdev_batch *batch;
	enum csv_err err;

	if (n > s->sb->journal_blocks - first)
		n = s->sb->journal_blocks - first;
	s->count = 0;
	err = csv_bdev_batch_begin(s->dev, &batch);
	if (err != CSV_OK)
		return err;
	for (uint32_t i = 0; i < n; i += SCAN_PIECE) {
		uint32_t some = n - i < SCAN_PIECE ? n - i : SCAN_PIECE;

		csv_bdev_batch_read(batch, (start + i) << CSV_BLOCK_SHIFT, s->mem + (size_t)i * CSV_BLOCK_SIZE,
				    (size_t)some * CSV_BLOCK_SIZE);
	}
	err = csv_bdev_batch_wait(batch);
	if (err == CSV_OK) {
		s->first = first;
		s->count = n;
	}
	return err;
}

/* Block at a position of the ring; it stays there until the next call. */
static enum csv_err block_at(struct csv_jscan *s, uint32_t pos, void **page)
{
	enum csv_err err = CSV_OK;

	if (pos < s->first || pos - s->first >= s->count) {
		err = load(s, pos, s->ahead);
		s->ahead = s->ahead < SCAN_PIECE ? 2 * s->ahead : SCAN_PIECE;
	}
	if (err == CSV_OK)
		*page = s->mem + (size_t)(pos - s->first) * CSV_BLOCK_SIZE;
	return err;
}

/* True if the block is one of transaction `seq` of this life. */
static bool is_ours(const struct csv_jscan *s, const void *page, uint32_t pos, uint32_t magic, uint64_t seq)
{
	const struct csv_block_hdr *h = page;

	return csv_le32_get(h->magic) == magic && csv_le64_get(h->seq) == seq &&
	       csv_le16_get(h->slot) == s->head.slot && csv_le32_get(h->incarnation) == s->head.incarnation &&
	       csv_block_verify(page, s->sb->uuid, s->head.start + pos, magic, NULL) == CSV_OK;
}

/* The descriptor at record block `at` of the transaction, into s->desc. NOENT: not valid. */
static enum csv_err read_desc(struct csv_jscan *s, const struct csv_jscan_txn *t, uint32_t at)
{
	uint32_t pos = csv_jring_add(s->ring, t->pos, at), n, more;
	const struct csv_disk_jdesc *d = s->desc;
	enum csv_err err;
	void *page;

	err = block_at(s, pos, &page);
	if (err != CSV_OK)
		return err;
	/* Kept apart: its images move the window. */
	memcpy(s->desc, page, CSV_BLOCK_SIZE);
	n = csv_le32_get(d->count);
	more = csv_le32_get(d->more);
	if (!is_ours(s, d, pos, CSV_MAGIC_JDESC, t->seq) ||
	    csv_le64_get(d->hdr.version) != t->images / CSV_JDESC_ENTRIES || n < 1 || n > CSV_JDESC_ENTRIES || more > 1)
		return CSV_NOENT;
	/* Only the last descriptor may be less than full, and all must fit with the commit behind them. */
	if ((more && n != CSV_JDESC_ENTRIES) || at + 1 + n + 1 > s->ring)
		return CSV_NOENT;
	return CSV_OK;
}

/* One descriptor and its images, from record block `at` on; *crc goes on over them. NOENT: not valid. */
static enum csv_err scan_part(struct csv_jscan *s, struct csv_jscan_txn *t, uint32_t *at, uint32_t *crc, bool *more)
{
	const struct csv_disk_jdesc *d = s->desc;
	enum csv_err err = read_desc(s, t, *at);
	uint32_t n;

	if (err != CSV_OK)
		return err;
	n = csv_le32_get(d->count);
	*more = csv_le32_get(d->more);
	*crc = csv_crc32c(*crc, d, CSV_BLOCK_SIZE);
	for (uint32_t i = 0; i < n; i++) {
		struct csv_jscan_image img = { .home = csv_le64_get(d->entry[i].block),
					       .pos = csv_jring_add(s->ring, t->pos, *at + 1 + i),
					       .crc = csv_le32_get(d->entry[i].crc) };
		void *page;

		err = block_at(s, img.pos, &page);
		if (err != CSV_OK)
			return err;
		if (csv_crc32c(0, page, CSV_BLOCK_SIZE) != img.crc)
			return CSV_NOENT;
		*crc = csv_crc32c(*crc, page, CSV_BLOCK_SIZE);
		if (s->image)
			s->image(s->arg, t, &img, page);
	}
	t->images += n;
	*at += 1 + n;
	return CSV_OK;
}

enum csv_err csv_jscan_txn(struct csv_jscan *s, uint32_t pos, uint64_t seq, struct csv_jscan_txn *t)
{
	const struct csv_disk_jcommit *c;
	uint32_t at = 0, crc = 0;
	bool more = true;
	enum csv_err err;
	void *page;

	*t = (struct csv_jscan_txn){ .seq = seq, .pos = pos };
	while (more) { /* `at` grows in each round and is bounded by the ring */
		if (at + 2 > s->ring)
			return CSV_NOENT;
		err = scan_part(s, t, &at, &crc, &more);
		if (err != CSV_OK)
			return err;
	}
	pos = csv_jring_add(s->ring, t->pos, at);
	err = block_at(s, pos, &page);
	if (err != CSV_OK)
		return err;
	c = page;
	if (!is_ours(s, page, pos, CSV_MAGIC_JCOMMIT, seq) || csv_le32_get(c->blocks) != at ||
	    csv_le32_get(c->crc) != crc)
		return CSV_NOENT;
	t->rec_blocks = at + 1;
	return CSV_OK;
}

enum csv_err csv_jscan_gap(struct csv_jscan *s, uint64_t seq, struct csv_why *why)
{
	uint64_t start = s->head.start;
	enum csv_err err;

	for (uint32_t pos = 0; pos <= s->ring; pos++) {
		const struct csv_block_hdr *h;
		uint64_t found;

		if (pos % SCAN_WINDOW == 0) {
			err = load(s, pos, SCAN_WINDOW);
			if (err != CSV_OK)
				return csv_fail(why, err, "", "journal of slot %u cannot be read: %s", s->head.slot,
						csv_err_text(err));
		}
		h = (const void *)(s->mem + (size_t)(pos - s->first) * CSV_BLOCK_SIZE);
		found = csv_le64_get(h->seq);
		if (pos > 0 && found > seq && is_ours(s, h, pos, CSV_MAGIC_JCOMMIT, found))
			return csv_fail_block(why, CSV_GAP, start + pos,
					      "journal of slot %u: transaction %llu is damaged, but %llu is there",
					      s->head.slot, (unsigned long long)seq, (unsigned long long)found);
	}
	return CSV_OK;
}
