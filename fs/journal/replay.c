/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replay of a slot's journal, by a survivor after the fence (F1 to F5) or by the
 * node itself at its next mount.  No cluster lock is taken: those of the dead life
 * are still its own.
 *
 *   1. scan     from the tail, transaction by transaction, until one is not there.
 *               That is the end, unless a later commit of the same life exists: a
 *               commit is written only when the one before is durable, so then the
 *               journal itself is damaged, and nothing is written (J5, CSV_GAP)
 *   2. gather   the newest image of each block: where it lies, not what is in it, so that a
 *               journal of any length is replayed in little memory
 *   3. apply    an image is written home only over an older version of the block, so
 *               that a lock the dead node had given up before is not undone (J1).  A
 *               home block that fails its check was torn by the dead node's own write,
 *               or never laid out: written; or it is being written by a living node
 *               that got the lock since, at this moment: then skipped (J6, torn.c)
 *   4. finish   flush, then the head: the journal is empty
 *
 * Until 4 nothing of the journal changes, and 3 gives the same result however often
 * it is run: a replay that is cut anywhere is simply run again.
 */
#include <stdlib.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "fs/journal/journal_priv.h"
#include "lib/base/bug.h"
#include "lib/base/crc32c.h"

/* Home blocks handled at once. */
#define APPLY_BATCH 256u

/* An image in the journal: where it belongs, and where it lies. */
struct rimage {
	uint64_t home;
	uint64_t version;
	uint32_t at;  /* its place behind the tail, in blocks of the ring */
	uint32_t crc; /* as it was when it was checked */
};

struct replay {
	struct csv_bdev *dev;
	const struct csv_super *sb;
	const struct csv_replay_ops *ops;
	struct csv_replay_result *res;
	struct csv_why *why;
	struct csv_jscan scan;
	uint32_t end_pos;
	uint64_t end_seq;
	struct rimage *images; /* of the transactions so far, and of the one that is being scanned */
	size_t nimages, room;
	enum csv_err bad; /* of the first image that makes no sense, or NOMEM; counts if its transaction is whole */
	struct csv_why bad_why;
	uint8_t *pages; /* APPLY_BATCH home blocks, and as many images */
};

/* The checksums were good, so this is what the dead node wrote; it must also make sense. */
static enum csv_err check_image(struct replay *r, const struct csv_jscan_txn *t, uint64_t home, const void *image)
{
	struct csv_why *why = &r->bad_why;
	const struct csv_block_hdr *h = image;
	uint32_t magic = csv_le32_get(h->magic);
	csv_verifier verify = csv_verifier_of(magic);
	enum csv_err err;

	err = csv_block_verify(image, r->sb->uuid, home, 0, why);
	if (err != CSV_OK)
		return err;
	if (!verify || !csv_geo_fits(r->sb, home, magic) || csv_le64_get(h->seq) != t->seq ||
	    csv_le16_get(h->slot) != r->scan.head.slot || csv_le32_get(h->incarnation) != r->scan.head.incarnation)
		return csv_fail_block(why, CSV_DAMAGED, home, "journal of slot %u holds a misplaced %s",
				      r->scan.head.slot, csv_magic_name(magic));
	return verify(r->sb, image, why);
}

static bool images_grow(struct replay *r)
{
	size_t room = r->room ? 2 * r->room : 256;
	void *more;

	if (r->nimages < r->room)
		return true;
	more = realloc(r->images, room * sizeof(*r->images));
	if (!more)
		return false;
	r->images = more;
	r->room = room;
	return true;
}

static void on_image(void *arg, const struct csv_jscan_txn *t, const struct csv_jscan_image *img, const void *page)
{
	const struct csv_block_hdr *h = page;
	struct replay *r = arg;
	uint32_t tail = r->scan.head.tail_pos;

	if (r->bad != CSV_OK)
		return;
	if (!images_grow(r)) {
		r->bad = csv_fail(&r->bad_why, CSV_NOMEM, "", "no memory for replay");
		return;
	}
	r->bad = check_image(r, t, img->home, page);
	r->images[r->nimages++] =
	    (struct rimage){ .home = img->home,
			     .version = csv_le64_get(h->version),
			     .at = csv_jring_add(r->scan.ring, img->pos, r->scan.ring - tail + 1) - 1,
			     .crc = img->crc };
}

/*
 * The next transaction and its images. NOENT: there is none, and what was gathered of it is forgotten: an image counts,
 * for good or bad, only with its commit.
 */
static enum csv_err scan_one(struct replay *r, uint32_t total, struct csv_jscan_txn *t)
{
	size_t images = r->nimages;
	enum csv_err bad = r->bad, err;

	err = csv_jscan_txn(&r->scan, r->end_pos, r->end_seq, t);
	/* No more than one round: what lies behind the tail again has other sequences. */
	if (err == CSV_OK && total + t->rec_blocks > r->scan.ring)
		err = CSV_NOENT;
	if (err == CSV_OK)
		return CSV_OK;
	r->nimages = images;
	if (bad == CSV_OK) {
		r->bad = CSV_OK;
		csv_why_init(&r->bad_why);
	}
	return err;
}

/* The run of transactions from the tail on. */
static enum csv_err scan_run(struct replay *r)
{
	uint32_t total = 0;
	struct csv_jscan_txn t;
	enum csv_err err;

	r->scan.image = on_image;
	r->scan.arg = r;
	r->end_pos = r->scan.head.tail_pos;
	r->end_seq = r->scan.head.tail_seq;
	while ((err = scan_one(r, total, &t)) == CSV_OK) {
		r->res->transactions++;
		total += t.rec_blocks;
		r->end_pos = csv_jring_add(r->scan.ring, r->end_pos, t.rec_blocks);
		r->end_seq++;
	}
	if (err != CSV_NOENT)
		return csv_fail(r->why, err, "", "journal of slot %u cannot be read: %s", r->scan.head.slot,
				csv_err_text(err));
	return CSV_OK;
}

/* How often the journal of a living owner is scanned until its tail stands still meanwhile. */
#define LIVE_TRIES 16u

/* Behind a tail that has moved the owner may have written over what was not read yet, and the run would seem to end
 * there. */
static enum csv_err scan_live(struct replay *r)
{
	for (unsigned tries = 0; tries < LIVE_TRIES; tries++) {
		struct csv_jhead now;
		enum csv_err err = scan_run(r);

		if (err == CSV_OK)
			err = csv_jhead_read(r->dev, r->sb, r->scan.head.slot, &now, r->why);
		if (err != CSV_OK)
			return err;
		if (now.tail_seq == r->scan.head.tail_seq && now.incarnation == r->scan.head.incarnation)
			return CSV_OK;
		r->scan.head = now;
		r->scan.count = 0; /* what the window holds is old */
		r->nimages = 0;
		r->bad = CSV_OK;
		csv_why_init(&r->bad_why);
		*r->res = (struct csv_replay_result){ 0 };
	}
	return csv_fail(r->why, CSV_BUSY, "try again when there is less to do",
			"journal of slot %u moves on faster than it can be read", r->scan.head.slot);
}

/* Pass 1, which gathers on its way. What is wrong with an image is told only if the journal has no gap. */
static enum csv_err scan_all(struct replay *r)
{
	bool live = r->ops && r->ops->live;
	enum csv_err err = live ? scan_live(r) : scan_run(r);

	if (err == CSV_OK && !live)
		err = csv_jscan_gap(&r->scan, r->end_seq, r->why);
	if (err == CSV_OK && r->bad != CSV_OK) {
		if (r->why && r->why->err == CSV_OK)
			*r->why = r->bad_why;
		err = r->bad;
	}
	return err;
}

/* By home; of one block the newest first. */
static int by_home(const void *a, const void *b)
{
	const struct rimage *x = a, *y = b;

	if (x->home != y->home)
		return x->home < y->home ? -1 : 1;
	if (x->version != y->version)
		return x->version > y->version ? -1 : 1;
	return (x->at > y->at) - (x->at < y->at);
}

/* Pass 2. */
static void gather(struct replay *r)
{
	size_t n = 0;

	if (r->nimages)
		qsort(r->images, r->nimages, sizeof(*r->images), by_home);
	for (size_t i = 0; i < r->nimages; i++)
		if (n == 0 || r->images[i].home != r->images[n - 1].home)
			r->images[n++] = r->images[i];
	r->nimages = n;
	r->res->blocks = n;
}

/* Block of the LUN where an image lies. */
static uint64_t block_of(const struct replay *r, const struct rimage *img)
{
	return r->scan.head.start + csv_jring_add(r->scan.ring, r->scan.head.tail_pos, img->at);
}

/* Home blocks, and the images once more. */
static enum csv_err read_some(struct replay *r, const struct rimage *img, const struct csv_rhome *h, size_t n)
{
	struct csv_bdev_batch *batch;
	enum csv_err err;

	err = csv_bdev_batch_begin(r->dev, &batch);
	if (err != CSV_OK)
		return err;
	for (size_t i = 0; i < n; i++) {
		csv_bdev_batch_read(batch, h[i].home << CSV_BLOCK_SHIFT, h[i].page, CSV_BLOCK_SIZE);
		csv_bdev_batch_read(batch, block_of(r, &img[i]) << CSV_BLOCK_SHIFT, (void *)(uintptr_t)h[i].image,
				    CSV_BLOCK_SIZE);
	}
	err = csv_bdev_batch_wait(batch);
	/* What was checked is what is written. */
	for (size_t i = 0; i < n && err == CSV_OK; i++)
		if (csv_crc32c(0, h[i].image, CSV_BLOCK_SIZE) != img[i].crc)
			err = CSV_CHECKSUM;
	return err;
}

static enum csv_err write_homes(struct replay *r, const struct rimage *img, const struct csv_rhome *h, size_t n,
				bool write)
{
	bool place = r->ops && r->ops->place;
	struct csv_bdev_batch *batch;
	enum csv_err err, placed = CSV_OK;

	err = csv_bdev_batch_begin(r->dev, &batch);
	if (err != CSV_OK)
		return err;
	for (size_t i = 0; i < n; i++) {
		r->res->skipped_older += h[i].fate == CSV_RHOME_OLDER;
		r->res->skipped_in_use += h[i].fate == CSV_RHOME_IN_USE;
		if (h[i].fate != CSV_RHOME_WRITE)
			continue;
		r->res->written++;
		if (write && place && placed == CSV_OK)
			placed = r->ops->place(r->ops->arg, h[i].home, block_of(r, &img[i]));
		else if (write && !place)
			csv_bdev_batch_write(batch, h[i].home << CSV_BLOCK_SHIFT, h[i].image, CSV_BLOCK_SIZE, 0);
	}
	err = csv_bdev_batch_wait(batch);
	return err == CSV_OK ? placed : err;
}

/* The fate of all is known before the first of them is written. */
static enum csv_err apply_some(struct replay *r, const struct rimage *img, size_t n, bool write)
{
	uint8_t *copies = r->pages + (size_t)APPLY_BATCH * CSV_BLOCK_SIZE;
	struct csv_rhome h[APPLY_BATCH];
	enum csv_err err;

	for (size_t i = 0; i < n; i++)
		h[i] = (struct csv_rhome){ img[i].home, (const void *)(copies + i * CSV_BLOCK_SIZE),
					   r->pages + i * CSV_BLOCK_SIZE, CSV_RHOME_TORN };
	err = read_some(r, img, h, n);
	for (size_t i = 0; i < n && err == CSV_OK; i++)
		csv_rhome_judge(r->sb, &h[i]);
	if (err == CSV_OK)
		err = csv_rhome_torn(r->dev, r->sb, r->ops, h, n, r->why);
	return err == CSV_OK ? write_homes(r, img, h, n, write) : err;
}

/* Pass 3, between two flushes. */
static enum csv_err apply(struct replay *r, bool write)
{
	enum csv_err err = CSV_OK;

	r->pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)2 * APPLY_BATCH * CSV_BLOCK_SIZE);
	if (!r->pages)
		return csv_fail(r->why, CSV_NOMEM, "", "no memory for replay");
	r->res->written = r->res->skipped_older = r->res->skipped_in_use = 0;
	if (write) /* J5: the last record may be only in the target's cache */
		err = csv_bdev_flush(r->dev);
	for (size_t i = 0; i < r->nimages && err == CSV_OK; i += APPLY_BATCH)
		err = apply_some(r, r->images + i, r->nimages - i < APPLY_BATCH ? r->nimages - i : APPLY_BATCH, write);
	if (err == CSV_OK && write)
		err = csv_bdev_flush(r->dev);
	if (err == CSV_OK)
		return CSV_OK;
	return csv_fail(r->why, err, "", "replay of slot %u: %s", r->scan.head.slot, csv_err_text(err));
}

static enum csv_err finish(struct replay *r)
{
	struct csv_jhead h = r->scan.head;
	enum csv_err err;

	h.tail_pos = r->end_pos;
	h.tail_seq = r->end_seq;
	err = csv_jhead_write(r->dev, r->sb, &h);
	return err == CSV_OK ? CSV_OK
			     : csv_fail(r->why, err, "", "journal head of slot %u cannot be written: %s", h.slot,
					csv_err_text(err));
}

enum csv_err csv_replay(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, bool write,
			const struct csv_replay_ops *ops, struct csv_replay_result *res, struct csv_why *why)
{
	struct csv_replay_result ignored;
	struct replay r = { .dev = dev, .sb = sb, .ops = ops, .res = res ? res : &ignored, .why = why };
	struct csv_slot s;
	enum csv_err err;

	*r.res = (struct csv_replay_result){ 0 };
	csv_why_init(&r.bad_why);
	if (slot >= sb->slots)
		return csv_fail(why, CSV_INVAL, "", "volume has %u slots, none with number %u", sb->slots, slot);
	/* Its check makes sure that the journal lies where it can. */
	err = csv_slot_read(dev, sb, slot, &s, why);
	if (err == CSV_OK)
		err = csv_jscan_open(&r.scan, dev, sb, slot, why);
	if (err != CSV_OK)
		return err;
	err = scan_all(&r);
	r.res->tail_seq = r.scan.head.tail_seq;
	if (err == CSV_OK)
		gather(&r);
	if (CSV_BUG(REPLAY_HEAD_FIRST) && err == CSV_OK && r.res->transactions && write)
		err = finish(&r);
	if (err == CSV_OK && r.res->transactions)
		err = apply(&r, write);
	if (err == CSV_OK && r.res->transactions && write)
		err = finish(&r);
	free(r.pages);
	free(r.images);
	csv_jscan_close(&r.scan);
	return err;
}
