/* SPDX-License-Identifier: GPL-2.0-or-later */
/* First block of a journal: whose life it is and where the oldest transaction that is still needed starts. */
#include <stdlib.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "fs/journal/journal_priv.h"

enum csv_err csv_journal_place(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, uint64_t *start,
			       struct csv_why *why)
{
	struct csv_slot s;
	enum csv_err err;

	*start = CSV_JOURNAL_START + (uint64_t)slot * sb->journal_blocks;
	if (slot < csv_geo_first_slots(sb))
		return CSV_OK;
	err = csv_slot_read(dev, sb, slot, &s, why);
	if (err == CSV_OK)
		*start = s.journal_start;
	return err;
}

static enum csv_err head_check(const struct csv_disk_jhead *d, const struct csv_super *sb, uint32_t slot,
			       uint64_t blkno, struct csv_why *why)
{
	uint64_t pos = csv_le64_get(d->tail_pos);
	enum csv_err err;

	err = csv_block_verify(d, sb->uuid, blkno, CSV_MAGIC_JHEAD, why);
	if (err != CSV_OK)
		return err;
	if (csv_le16_get(d->hdr.slot) != slot || pos < 1 || pos >= sb->journal_blocks)
		return csv_fail_block(why, CSV_DAMAGED, blkno, "journal head of slot %u: slot %u, tail at %llu", slot,
				      csv_le16_get(d->hdr.slot), (unsigned long long)pos);
	if (csv_le64_get(d->tail_seq) >= CSV_VERSION_MAX)
		return csv_fail_block(why, CSV_DAMAGED, blkno, "journal head of slot %u: tail of sequence %llu", slot,
				      (unsigned long long)csv_le64_get(d->tail_seq));
	return CSV_OK;
}

enum csv_err csv_jhead_read(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, struct csv_jhead *h,
			    struct csv_why *why)
{
	struct csv_disk_jhead *d;
	uint64_t blkno;
	enum csv_err err = csv_journal_place(dev, sb, slot, &blkno, why);

	if (err != CSV_OK)
		return err;
	d = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	if (!d)
		return csv_fail(why, CSV_NOMEM, "", "no memory for a journal head");
	err = csv_bdev_read(dev, blkno << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE);
	if (err != CSV_OK)
		csv_fail_block(why, err, blkno, "journal head of slot %u cannot be read: %s", slot, csv_err_text(err));
	else
		err = head_check(d, sb, slot, blkno, why);
	if (err == CSV_OK) {
		h->slot = slot;
		h->incarnation = csv_le32_get(d->hdr.incarnation);
		h->tail_pos = (uint32_t)csv_le64_get(d->tail_pos);
		h->tail_seq = csv_le64_get(d->tail_seq);
		h->features_known = csv_le64_get(d->features_known);
		h->version = csv_le64_get(d->hdr.version);
		h->start = blkno;
		h->changes.since = csv_le64_get(d->changes_since);
		for (unsigned i = 0; i < CSV_JHEAD_CHANGES; i++) {
			h->changes.group[i] = csv_le32_get(d->changed_group[i]);
			h->changes.version[i] = csv_le32_get(d->changed_version[i]);
		}
	}
	free(d);
	return err;
}

enum csv_err csv_journal_untouched(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, bool *yes,
				   struct csv_why *why)
{
	struct csv_jhead h;
	enum csv_err err = csv_jhead_read(dev, sb, slot, &h, why);

	*yes = err == CSV_OK && h.incarnation == 0;
	return err;
}

enum csv_err csv_journal_features(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, uint32_t incarnation,
				  uint64_t *known, struct csv_why *why)
{
	struct csv_jhead h;
	enum csv_err err = csv_jhead_read(dev, sb, slot, &h, why);

	*known = err == CSV_OK && h.incarnation == incarnation ? h.features_known : 0;
	return err;
}

enum csv_err csv_jhead_write(struct csv_bdev *dev, const struct csv_super *sb, struct csv_jhead *h)
{
	return csv_jhead_write_with(dev, sb, h, NULL, CSV_IO_PATIENT);
}

enum csv_err csv_jhead_write_with(struct csv_bdev *dev, const struct csv_super *sb, struct csv_jhead *h,
				  const struct csv_jchanges *changes, unsigned flags)
{
	uint64_t blkno = h->start;
	struct csv_disk_jhead *d = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	enum csv_err err;

	if (!d)
		return CSV_NOMEM;
	csv_block_init(d, sb->uuid, CSV_MAGIC_JHEAD, blkno, 0, h->version + 1);
	d->hdr.slot = csv_le16_of((uint16_t)h->slot);
	d->hdr.incarnation = csv_le32_of(h->incarnation);
	d->tail_pos = csv_le64_of(h->tail_pos);
	d->tail_seq = csv_le64_of(h->tail_seq);
	d->features_known = csv_le64_of(h->leaving ? 0 : CSV_FEATURES_INCOMPAT_KNOWN);
	d->changes_since = csv_le64_of(changes ? changes->since : 0);
	for (unsigned i = 0; changes && i < CSV_JHEAD_CHANGES; i++) {
		d->changed_group[i] = csv_le32_of(changes->group[i]);
		d->changed_version[i] = csv_le32_of(changes->version[i]);
	}
	csv_block_seal(d, blkno);
	/* Blocks before the tail are overwritten next: a head that is not durable would lead replay into them. */
	err = csv_bdev_write(dev, blkno << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE, CSV_IO_FUA | flags);
	if (err == CSV_OK) {
		h->version++;
		h->features_known = csv_le64_get(d->features_known);
	}
	free(d);
	return err;
}
