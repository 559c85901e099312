/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The superblock of a mounted volume, changed by another node or by ourselves. */
#include <stdatomic.h>
#include <string.h>

#include "fs/disk/super.h"
#include "fs/meta/alloc.h"

enum csv_err csv_fs_take_super(struct csv_fs *fs, const struct csv_super *sb)
{
	enum csv_err err = CSV_OK;

	csv_fs_lock_excl(fs);
	if (sb->version > fs->sb.version) {
		/* The short groups first: they say what the last one is, whatever `blocks` says. */
		memcpy(fs->sb.short_ag, sb->short_ag, sizeof(fs->sb.short_ag));
		fs->sb.nshort_ag = sb->nshort_ag;
		fs->sb.blocks = sb->blocks;
		err = csv_alloc_grow(fs, sb);
	}
	if (err == CSV_OK && sb->version > fs->sb.version) {
		fs->sb.features_compat = sb->features_compat;
		fs->sb.features_rocompat = sb->features_rocompat;
		fs->sb.features_incompat = sb->features_incompat;
		fs->sb.ag_count = sb->ag_count;
		fs->sb.slots = sb->slots;
		memcpy(fs->sb.name, sb->name, sizeof(fs->sb.name));
		fs->sb.version = sb->version;
	}
	csv_fs_unlock(fs);
	return err;
}

/* If a later version has enabled a feature that this one would damage, the volume is withdrawn on this node. */
static enum csv_err read_supported(struct csv_fs *fs, struct csv_super *sb)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = fs->readonly ? csv_super_read(fs->dev, sb, &why) : csv_super_read_writable(fs->dev, sb, &why);
	if (err == CSV_FEATURE)
		csv_fs_withdraw(fs, err, "%s; upgrade csvfs on this node and mount again", why.text);
	return err;
}

/*
 * Whoever is writing the superblock at this moment may die before it is durable, and then the old one counts: so what
 * is new is believed only when it was read once more after a flush.
 */
enum csv_err csv_fs_refresh(struct csv_fs *fs)
{
	struct csv_super sb;
	enum csv_err err;

	if (!atomic_load(&fs->stale))
		return CSV_OK;
	err = csv_bdev_look_size(fs->dev); /* its second copy may lie behind what was the end */
	if (!err)
		err = read_supported(fs, &sb);
	if (err || sb.version <= fs->sb.version)
		return err;
	err = csv_bdev_flush(fs->dev);
	if (!err)
		err = read_supported(fs, &sb);
	return err ? err : csv_fs_take_super(fs, &sb);
}
