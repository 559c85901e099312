/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/disk/heartbeat.h"

#include <stdlib.h>
#include <string.h>

#include "fs/disk/super.h"
#include "lib/base/log.h"

static void decode(const struct csv_disk_beat *d, const struct csv_super *sb, uint32_t slot, struct csv_beat *beat)
{
	memset(beat, 0, sizeof(*beat));
	if (csv_block_verify(d, sb->uuid, CSV_BEAT_BLOCK(slot), CSV_MAGIC_BEAT, NULL) != CSV_OK)
		return;
	beat->incarnation = csv_le32_get(d->hdr.incarnation);
	beat->count = csv_le64_get(d->hdr.version);
	beat->view = csv_le64_get(d->view);
	for (unsigned i = 0; i < CSV_SLOTS_MAX; i++)
		beat->heard[i] = csv_le64_get(d->heard[i]);
	for (unsigned i = 0; i < CSV_BEAT_WANTED; i++)
		beat->wanted[i] = csv_le64_get(d->wanted[i]);
	memcpy(&beat->filter, d->filter, sizeof(d->filter));
	beat->restarting = csv_le32_get(d->restarting);
}

enum csv_err csv_beats_read(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slots, struct csv_beat *beats)
{
	struct csv_disk_beat *d = aligned_alloc(CSV_BLOCK_SIZE, slots * sizeof(*d));
	enum csv_err err = CSV_NOMEM;

	CSV_ASSERT(slots && slots <= CSV_SLOTS_MAX);
	if (d)
		err = csv_bdev_read(dev, (uint64_t)CSV_BEAT_BLOCK(0) << CSV_BLOCK_SHIFT, d, slots * sizeof(*d));
	for (uint32_t i = 0; !err && i < slots; i++)
		decode(&d[i], sb, i, &beats[i]);
	free(d);
	return err;
}

enum csv_err csv_beat_write(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot,
			    const struct csv_beat *beat)
{
	struct csv_disk_beat *d = aligned_alloc(CSV_BLOCK_SIZE, sizeof(*d));
	enum csv_err err;

	CSV_ASSERT(slot < CSV_SLOTS_MAX && beat->incarnation);
	if (!d)
		return CSV_NOMEM;
	csv_block_init(d, sb->uuid, CSV_MAGIC_BEAT, CSV_BEAT_BLOCK(slot), 0, beat->count);
	d->hdr.slot = csv_le16_of((uint16_t)slot);
	d->hdr.incarnation = csv_le32_of(beat->incarnation);
	d->view = csv_le64_of(beat->view);
	for (unsigned i = 0; i < CSV_SLOTS_MAX; i++)
		d->heard[i] = csv_le64_of(beat->heard[i]);
	for (unsigned i = 0; i < CSV_BEAT_WANTED; i++)
		d->wanted[i] = csv_le64_of(beat->wanted[i]);
	memcpy(d->filter, &beat->filter, sizeof(d->filter));
	d->restarting = csv_le32_of(beat->restarting);
	csv_block_seal(d, CSV_BEAT_BLOCK(slot));
	err = csv_bdev_write(dev, (uint64_t)CSV_BEAT_BLOCK(slot) << CSV_BLOCK_SHIFT, d, sizeof(*d), CSV_IO_TRANSIENT);
	free(d);
	return err;
}
