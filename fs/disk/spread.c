/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A copy has two parts, each within one sector.  Each part ends with a word that cancels its effect on the header's
 * checksum.  So a tool can replace a copy in place, without the journal:
 *
 *	- A torn write leaves a valid header.  The parts then differ in their versions, and the copy does not count.
 *	- The header keeps its version, so replay (J1) decides as it did before.
 */
#include "fs/disk/spread.h"

#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "lib/base/crc32c.h"
#include "lib/base/try.h"

/* A CRC is linear, so bytes that are followed by their own plain remainder count like zeros. */
static csv_le32 balance(const void *part, size_t size)
{
	return csv_le32_of(~csv_crc32c(UINT32_MAX, part, size - sizeof(csv_le32)));
}

void csv_spread_put(struct csv_disk_ag *d, const struct csv_super *sb)
{
	struct csv_disk_spread *s = &d->spread;
	struct csv_disk_spread_short *t = &d->spread_short;

	*s = (struct csv_disk_spread){ .version = csv_le64_of(sb->version),
				       .features_compat = csv_le64_of(sb->features_compat),
				       .features_rocompat = csv_le64_of(sb->features_rocompat),
				       .features_incompat = csv_le64_of(sb->features_incompat),
				       .blocks = csv_le64_of(sb->blocks),
				       .created_sec = csv_le64_of(sb->created_sec),
				       .hash_seed = csv_le64_of(sb->hash_seed),
				       .ag_start = csv_le32_of((uint32_t)sb->ag_start),
				       .ag_blocks = csv_le32_of((uint32_t)sb->ag_blocks),
				       .ag_count = csv_le32_of(sb->ag_count),
				       .slots = csv_le32_of(sb->slots),
				       .journal_blocks = csv_le32_of(sb->journal_blocks),
				       .mchunk_blocks = csv_le32_of(sb->mchunk_blocks),
				       .root_inode = csv_le32_of((uint32_t)sb->root_inode) };
	memcpy(s->volume_uuid, sb->volume_uuid, sizeof(s->volume_uuid));
	memcpy(s->name, sb->name, CSV_VOLNAME_MAX);
	memcpy(s->cluster, sb->cluster, CSV_CLUSTER_MAX);
	s->balance = balance(s, sizeof(*s));

	*t = (struct csv_disk_spread_short){ .version = s->version };
	for (uint32_t i = 0; i < sb->nshort_ag; i++) {
		t->group[i].ag = csv_le32_of(sb->short_ag[i].ag);
		t->group[i].blocks = csv_le32_of((uint32_t)sb->short_ag[i].blocks);
	}
	t->balance = balance(t, sizeof(*t));
}

bool csv_spread_get(const struct csv_disk_ag *d, struct csv_super *sb)
{
	const struct csv_disk_spread *s = &d->spread;
	const struct csv_disk_spread_short *t = &d->spread_short;

	*sb = (struct csv_super){ .version = csv_le64_get(s->version),
				  .features_compat = csv_le64_get(s->features_compat),
				  .features_rocompat = csv_le64_get(s->features_rocompat),
				  .features_incompat = csv_le64_get(s->features_incompat),
				  .blocks = csv_le64_get(s->blocks),
				  .created_sec = csv_le64_get(s->created_sec),
				  .hash_seed = csv_le64_get(s->hash_seed),
				  .ag_start = csv_le32_get(s->ag_start),
				  .ag_blocks = csv_le32_get(s->ag_blocks),
				  .ag_count = csv_le32_get(s->ag_count),
				  .slots = csv_le32_get(s->slots),
				  .journal_blocks = csv_le32_get(s->journal_blocks),
				  .mchunk_blocks = csv_le32_get(s->mchunk_blocks),
				  .root_inode = csv_le32_get(s->root_inode) };
	memcpy(sb->uuid, d->hdr.uuid, sizeof(sb->uuid));
	memcpy(sb->volume_uuid, s->volume_uuid, sizeof(sb->volume_uuid));
	memcpy(sb->name, s->name, CSV_VOLNAME_MAX);
	memcpy(sb->cluster, s->cluster, CSV_CLUSTER_MAX);
	for (uint32_t i = 0; i < CSV_SHORT_AGS_MAX && csv_le32_get(t->group[i].blocks); i++)
		sb->short_ag[sb->nshort_ag++] =
		    (struct csv_short_ag){ csv_le32_get(t->group[i].ag), csv_le32_get(t->group[i].blocks) };

	return csv_le32_get(s->balance) == csv_le32_get(balance(s, sizeof(*s))) &&
	       csv_le32_get(t->balance) == csv_le32_get(balance(t, sizeof(*t))) &&
	       csv_le64_get(t->version) == sb->version && sb->version < CSV_VERSION_MAX && csv_super_is_sound(sb) &&
	       csv_geo_fits(sb, csv_le64_get(d->hdr.block), CSV_MAGIC_AG);
}

static bool is_stale(const struct csv_disk_ag *d, const struct csv_super *sb)
{
	struct csv_disk_ag wanted = *d;

	csv_spread_put(&wanted, sb);
	return memcmp(&wanted, d, sizeof(wanted)) != 0;
}

enum csv_err csv_spread_each_stale(struct csv_bdev *dev, const struct csv_super *sb, csv_spread_fn fn, void *arg)
{
	uint32_t n = sb->ag_count < CSV_SPREAD_GROUPS ? sb->ag_count : CSV_SPREAD_GROUPS;
	struct csv_disk_ag *d = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	enum csv_err err = d ? CSV_OK : CSV_NOMEM;

	for (uint32_t i = 0; i < n && !err; i++) {
		uint32_t ag = (2 * i + 1) * sb->ag_count / (2 * n);
		uint64_t first = csv_ag_first(sb, ag);

		err = csv_bdev_read(dev, first << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE);
		if (!err && csv_block_verify(d, sb->uuid, first, CSV_MAGIC_AG, NULL) == CSV_OK && is_stale(d, sb))
			err = fn(arg, ag, d);
	}
	free(d);
	return err;
}

struct unmounted {
	struct csv_bdev *dev;
	const struct csv_super *sb;
};

static enum csv_err write_in_place(void *arg, uint32_t ag, struct csv_disk_ag *d)
{
	const struct unmounted *u = arg;
	uint64_t first = csv_ag_first(u->sb, ag);

	csv_spread_put(d, u->sb);
	/* If the old bytes were not balanced, the checksum would have to change, which only a transaction may do. */
	if (csv_block_verify(d, u->sb->uuid, first, CSV_MAGIC_AG, NULL) != CSV_OK)
		return CSV_OK;
	return csv_bdev_write(u->dev, first << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE, 0);
}

enum csv_err csv_spread_write(struct csv_bdev *dev, const struct csv_super *sb)
{
	struct unmounted u = { dev, sb };

	/* On a disk without reservations, only the slots show that another host may be writing the headers. */
	for (uint32_t n = 0; n < sb->slots; n++) {
		struct csv_slot s;

		TRY(csv_slot_read(dev, sb, n, &s, NULL));
		if (s.state != CSV_SLOT_CLEAN)
			return CSV_OK;
	}
	TRY(csv_spread_each_stale(dev, sb, write_in_place, &u));
	return csv_bdev_flush(dev);
}
