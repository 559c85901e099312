/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A journal that replay refuses: its head is damaged, or a transaction within it.  Every transaction of its last life
 * that is whole by itself is applied under replay's own rule, a newer version over an older one.  What the missing ones
 * held is lost, and the rounds that follow put in order what does not fit together.  The journal is emptied behind a
 * flush of all that went home, so that a cut leads here once more.
 */
#include <stdlib.h>

#include "fs/disk/buf.h"
#include "fs/disk/geometry.h"
#include "fs/journal/journal_priv.h"
#include "tools/repair/repair_int.h"

#define PIECE 256u /* blocks of one read */

struct image {
	uint64_t home, version, at; /* at: block where it lies */
};

struct salvage {
	struct rep *r;
	struct csv_jscan scan;
	struct image *image;
	size_t n, room;
	uint64_t last; /* highest sequence that any block of this journal bears */
	enum csv_err err;
};

/* ---- the ring, block by block ------------------------------------------------------ */

typedef void (*block_fn)(void *arg, uint32_t pos, const struct csv_block_hdr *h);

/* Calls fn for each descriptor and commit of this slot that is a good block. */
static enum csv_err each_record(struct rep *r, uint32_t slot, uint64_t start, block_fn fn, void *arg)
{
	uint8_t *pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)PIECE * CSV_BLOCK_SIZE);
	enum csv_err err = pages ? CSV_OK : CSV_NOMEM;

	for (uint32_t pos = 1; pos < r->sb.journal_blocks && err == CSV_OK; pos += PIECE) {
		uint32_t n = r->sb.journal_blocks - pos < PIECE ? r->sb.journal_blocks - pos : PIECE;

		err = csv_bdev_read(r->dev, (start + pos) << CSV_BLOCK_SHIFT, pages, (size_t)n << CSV_BLOCK_SHIFT);
		for (uint32_t i = 0; i < n && err == CSV_OK; i++) {
			const void *page = pages + (size_t)i * CSV_BLOCK_SIZE;
			uint32_t magic = csv_le32_get(chk_hdr(page)->magic);

			if ((magic == CSV_MAGIC_JDESC || magic == CSV_MAGIC_JCOMMIT) &&
			    csv_le16_get(chk_hdr(page)->slot) == slot &&
			    rep_header_good(r, start + pos + i, magic, page))
				fn(arg, pos + i, page);
		}
	}
	free(pages);
	return err;
}

static void newest_life(void *arg, uint32_t pos, const struct csv_block_hdr *h)
{
	uint32_t *life = arg;

	if (csv_le32_get(h->incarnation) > *life)
		*life = csv_le32_get(h->incarnation);
}

enum csv_err rep_journal_life(struct rep *r, uint32_t slot, uint64_t start, uint32_t *life)
{
	struct csv_jhead head;
	enum csv_err err = csv_jhead_read(r->dev, &r->sb, slot, &head, NULL);

	*life = err == CSV_OK ? head.incarnation : 0;
	if (err == CSV_NOMEM)
		return err;
	return each_record(r, slot, start, newest_life, life);
}

/* ---- which images ------------------------------------------------------------------- */

static bool image_good(const struct salvage *s, const struct csv_jscan_txn *t, uint64_t home, const void *page)
{
	const struct csv_block_hdr *h = page;

	return rep_verify(s->r, home, 0, page) && csv_geo_fits(&s->r->sb, home, csv_le32_get(h->magic)) &&
	       csv_le64_get(h->seq) == t->seq && csv_le16_get(h->slot) == s->scan.head.slot &&
	       csv_le32_get(h->incarnation) == s->scan.head.incarnation;
}

static void on_image(void *arg, const struct csv_jscan_txn *t, const struct csv_jscan_image *img, const void *page)
{
	struct salvage *s = arg;

	if (s->err != CSV_OK || !image_good(s, t, img->home, page))
		return;
	if (s->n == s->room) {
		size_t room = s->room ? 2 * s->room : 256;
		void *more = realloc(s->image, room * sizeof(*s->image));

		if (!more) {
			s->err = CSV_NOMEM;
			return;
		}
		s->image = more;
		s->room = room;
	}
	s->image[s->n++] = (struct image){ .home = img->home,
					   .version = csv_le64_get(chk_hdr(page)->version),
					   .at = s->scan.head.start + img->pos };
}

/* A transaction may begin here: if it is whole, its images count. */
static void on_record(void *arg, uint32_t pos, const struct csv_block_hdr *h)
{
	struct salvage *s = arg;
	uint64_t seq = csv_le64_get(h->seq);
	size_t before = s->n;
	struct csv_jscan_txn t;
	enum csv_err err;

	if (seq > s->last)
		s->last = seq;
	if (csv_le32_get(h->magic) != CSV_MAGIC_JDESC || csv_le64_get(h->version) != 0 ||
	    csv_le32_get(h->incarnation) != s->scan.head.incarnation || seq < s->scan.head.tail_seq || s->err != CSV_OK)
		return;
	err = csv_jscan_txn(&s->scan, pos, seq, &t);
	if (err == CSV_NOENT)
		s->n = before;
	else if (err != CSV_OK)
		s->err = err;
}

/* ---- home ----------------------------------------------------------------------------- */

/* What no header says to be ours must be named as a chunk's by its group, or be the group's own. */
static bool place_known(struct rep *r, uint64_t home, struct csv_disk_ag *ag)
{
	uint64_t first;

	if (home < r->sb.ag_start)
		return true; /* an orphan list's */
	first = rep_ag_first_of(r, home);
	if (home - first < csv_ag_own(csv_ag_len(&r->sb, chk_ag_of(&r->sb, home))))
		return true;
	if (csv_bdev_read(r->dev, first << CSV_BLOCK_SHIFT, ag, CSV_BLOCK_SIZE) != CSV_OK ||
	    !rep_verify(r, first, CSV_MAGIC_AG, ag))
		return false;
	for (uint32_t i = 0; i < csv_le32_get(ag->mchunks); i++) {
		uint64_t start = first + csv_le32_get(ag->mchunk[i].start);

		if (home >= start && home - start < r->sb.mchunk_blocks)
			return true;
	}
	return false;
}

static enum csv_err apply(struct salvage *s, const struct image *img, uint8_t *image, uint8_t *page)
{
	struct rep *r = s->r;
	enum csv_err err = csv_bdev_read(r->dev, img->at << CSV_BLOCK_SHIFT, image, CSV_BLOCK_SIZE);

	if (err == CSV_OK)
		err = csv_bdev_read(r->dev, img->home << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE);
	if (err != CSV_OK || !rep_verify(r, img->home, 0, image))
		return err;
	if (rep_header_good(r, img->home, 0, page)) {
		if (csv_le64_get(chk_hdr(page)->version) >= img->version)
			return CSV_OK;
	} else if (!place_known(r, img->home, (void *)page)) {
		return CSV_OK;
	}
	return csv_bdev_write(r->dev, img->home << CSV_BLOCK_SHIFT, image, CSV_BLOCK_SIZE, 0);
}

/* Groups' own blocks first, since they say where chunks are; of one block the newest first. */
static int by_home(const void *a, const void *b)
{
	const struct image *x = a, *y = b;

	if (x->home != y->home)
		return x->home < y->home ? -1 : 1;
	return x->version > y->version ? -1 : x->version < y->version;
}

static enum csv_err apply_all(struct salvage *s)
{
	uint8_t *pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)2 * CSV_BLOCK_SIZE);
	enum csv_err err = pages ? CSV_OK : CSV_NOMEM;

	if (s->n)
		qsort(s->image, s->n, sizeof(*s->image), by_home);
	for (size_t i = 0; i < s->n && err == CSV_OK; i++)
		if (i == 0 || s->image[i].home != s->image[i - 1].home)
			err = apply(s, &s->image[i], pages, pages + CSV_BLOCK_SIZE);
	if (err == CSV_OK)
		err = csv_bdev_flush(s->r->dev);
	free(pages);
	return err;
}

/* A head that is damaged: with sequence 0 as the next, whatever lies in the ring is a gap, and a cut leads here again.
 */
static enum csv_err head_anew(struct rep *r, uint32_t slot)
{
	struct csv_jhead h = { .slot = slot, .tail_pos = 1, .version = r->floor };
	enum csv_err err = csv_jhead_read(r->dev, &r->sb, slot, &h, NULL);

	if (err == CSV_OK || err == CSV_IO || err == CSV_NOMEM)
		return err;
	err = csv_journal_place(r->dev, &r->sb, slot, &h.start, r->why);
	if (err == CSV_OK)
		err = rep_journal_life(r, slot, h.start, &h.incarnation);
	return err == CSV_OK ? csv_jhead_write(r->dev, &r->sb, &h) : err;
}

enum csv_err rep_salvage(struct rep *r, uint32_t slot, uint32_t *life)
{
	struct salvage s = { .r = r };
	struct csv_jhead head;
	enum csv_err err = head_anew(r, slot);

	if (err == CSV_OK)
		err = csv_jscan_open(&s.scan, r->dev, &r->sb, slot, r->why);
	if (err != CSV_OK)
		return err;
	s.scan.image = on_image;
	s.scan.arg = &s;
	err = each_record(r, slot, s.scan.head.start, on_record, &s);
	if (err == CSV_OK)
		err = s.err;
	if (err == CSV_OK)
		err = apply_all(&s);
	head = s.scan.head;
	head.tail_pos = 1;
	if (head.tail_seq <= s.last)
		head.tail_seq = s.last + 1;
	*life = head.incarnation;
	if (err == CSV_OK)
		err = csv_jhead_write(r->dev, &r->sb, &head);
	csv_jscan_close(&s.scan);
	free(s.image);
	return err;
}
