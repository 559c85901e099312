/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The record of one transaction, as it lies in the journal: built from frozen images, written in the right order. */
#include "fs/disk/super.h"
#include "fs/journal/journal_priv.h"
#include "lib/base/bug.h"
#include "lib/base/crc32c.h"

/* Blocks of one write request. */
#define WRITE_PIECE (CSV_PACE_PIECE / CSV_BLOCK_SIZE)

/* Absolute block number of record block i. */
static uint64_t rec_block(const struct csv_journal *j, const struct csv_jtxn *t, uint32_t i)
{
	return j->start + csv_jring_add(j->ring, t->pos, i);
}

static void *rec_init(struct csv_journal *j, struct csv_jtxn *t, uint32_t i, uint32_t magic, uint64_t version)
{
	void *page = t->rec + (size_t)i * CSV_BLOCK_SIZE;
	struct csv_block_hdr *h = page;

	csv_block_init(page, j->fs->sb.uuid, magic, rec_block(j, t, i), 0, version);
	h->slot = csv_le16_of((uint16_t)j->fs->slot);
	h->incarnation = csv_le32_of(j->fs->incarnation);
	h->seq = csv_le64_of(t->seq);
	return page;
}

/* A block that would not be believed when read must not be written. */
static enum csv_err build_image(struct csv_journal *j, struct csv_jimage *img)
{
	csv_verifier verify = csv_verifier_of(csv_le32_get(((struct csv_block_hdr *)img->data)->magic));
	uint64_t home = img->home;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = verify ? verify(&j->fs->sb, img->data, &why) : CSV_OK;
	if (err != CSV_OK) {
		csv_fs_withdraw(j->fs, CSV_DAMAGED, "block %llu would be written damaged: %s", (unsigned long long)home,
				why.text);
		return err;
	}
	csv_block_seal(img->data, home);
	return CSV_OK;
}

static void build_desc(struct csv_journal *j, struct csv_jtxn *t, uint32_t index)
{
	uint32_t first = index * CSV_JDESC_ENTRIES, at = index * (CSV_JDESC_ENTRIES + 1);
	struct csv_disk_jdesc *d = rec_init(j, t, at, CSV_MAGIC_JDESC, index);
	uint32_t n = t->n - first < CSV_JDESC_ENTRIES ? t->n - first : CSV_JDESC_ENTRIES;

	d->count = csv_le32_of(n);
	d->more = csv_le32_of(first + n < t->n);
	for (uint32_t i = 0; i < n; i++) {
		d->entry[i].block = csv_le64_of(t->images[first + i].home);
		d->entry[i].crc = csv_le32_of(csv_crc32c(0, t->images[first + i].data, CSV_BLOCK_SIZE));
	}
	csv_block_seal(d, rec_block(j, t, at));
}

/* Step 2. No lock: the record is this thread's alone. */
enum csv_err csv_record_build(struct csv_journal *j, struct csv_jtxn *t)
{
	uint32_t body = t->rec_blocks - 1;
	struct csv_disk_jcommit *c;
	enum csv_err err;
	uint32_t nsec;
	int64_t sec;

	for (uint32_t i = 0; i < t->n; i++) {
		err = build_image(j, &t->images[i]);
		if (err != CSV_OK)
			return err;
	}
	for (uint32_t i = 0; i * CSV_JDESC_ENTRIES < t->n; i++)
		build_desc(j, t, i);
	j->fs->env->wall(j->fs->env, &sec, &nsec);
	c = rec_init(j, t, body, CSV_MAGIC_JCOMMIT, 0);
	c->blocks = csv_le32_of(body);
	c->crc = csv_le32_of(csv_crc32c(0, t->rec, (size_t)body * CSV_BLOCK_SIZE));
	c->time_ns = csv_le64_of((uint64_t)sec * 1000000000u + nsec);
	csv_block_seal(c, rec_block(j, t, body));
	return CSV_OK;
}

/* Writes the record, which may wrap around the end of the journal. */
static enum csv_err write_record(struct csv_journal *j, struct csv_jtxn *t, unsigned flags)
{
	struct csv_bdev_batch *batch;
	enum csv_err err;

	err = csv_fs_state(j->fs);
	if (err != CSV_OK)
		return err;
	err = csv_bdev_batch_begin_paced(j->fs->dev, &batch);
	if (err != CSV_OK)
		return err;
	for (uint32_t from = 0; from < t->rec_blocks;) {
		uint32_t pos = csv_jring_add(j->ring, t->pos, from), n = t->rec_blocks - from;

		if (n > j->ring - pos + 1)
			n = j->ring - pos + 1;
		if (n > WRITE_PIECE)
			n = WRITE_PIECE;
		csv_bdev_batch_write(batch, (j->start + pos) << CSV_BLOCK_SHIFT, t->rec + (size_t)from * CSV_BLOCK_SIZE,
				     (size_t)n * CSV_BLOCK_SIZE, flags | CSV_IO_PATIENT);
		from += n;
	}
	return csv_bdev_batch_wait(batch);
}

/*
 * J3.  The commit block's checksum covers the record, so the record goes out in one piece.  It does not cover file
 * data, which must therefore be durable first.  Every commit has a flush: csv_journal_will_flush() and J2 rely on that.
 */
const enum csv_record_step *csv_record_steps(const struct csv_journal *j, const struct csv_jtxn *t)
{
	static const enum csv_record_step with_fua[] = { RECORD_FLUSH, RECORD_WRITE_FUA, RECORD_END },
					  ordered[] = { RECORD_FLUSH, RECORD_WRITE, RECORD_FLUSH, RECORD_END },
					  plain[] = { RECORD_WRITE, RECORD_FLUSH, RECORD_END },
					  unflushed[] = { RECORD_WRITE, RECORD_END };
	const enum csv_record_step *steps;

	if (!t->ordered)
		return CSV_BUG(ACK_BEFORE_FLUSH) ? unflushed : plain;
	steps = j->fs->dev->geo.fua && t->rec_blocks <= WRITE_PIECE ? with_fua : ordered;
	return CSV_BUG(NO_FLUSH_BEFORE_COMMIT) ? steps + 1 : steps;
}

/* Step 3. */
enum csv_err csv_record_write(struct csv_journal *j, struct csv_jtxn *t)
{
	enum csv_err err = CSV_OK;

	if (CSV_BUG(HOME_BEFORE_COMMIT))
		for (uint32_t i = 0; i < t->n; i++)
			csv_bdev_write(j->fs->dev, t->images[i].home << CSV_BLOCK_SHIFT, t->images[i].data,
				       CSV_BLOCK_SIZE, 0);
	for (const enum csv_record_step *step = csv_record_steps(j, t); err == CSV_OK && *step != RECORD_END; step++) {
		if (*step == RECORD_FLUSH)
			err = csv_bdev_flush_patient(j->fs->dev);
		else
			err = write_record(j, t, *step == RECORD_WRITE_FUA ? CSV_IO_FUA : 0);
	}
	return err;
}
