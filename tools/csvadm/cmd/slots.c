/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm volume slots: more nodes can mount a volume at once, while it is mounted on any number of them or on none.
 * One slot after the other, each a whole change of its own: between two of them all nodes go on.
 */
#include <stdio.h>

#include "fs/meta/alloc.h"
#include "fs/meta/slots.h"
#include "lib/base/try.h"
#include "lib/text/size.h"
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/onvolume.h"
#include "tools/csvadm/volume/volumes.h"

static uint32_t wanted;

static enum csv_err result(struct csv_call *c, const char *name, const uint8_t uuid[16], uint32_t slots, uint32_t added,
			   enum csv_err err)
{
	if (err && added)
		csv_warning(c, "%u of %u slots were added before the error", added, wanted);
	if (err)
		return err;
	c->result = json_object();
	csv_out_str(c->result, "volume", name);
	csv_out_uuid(c->result, "uuid", uuid);
	csv_out_u64(c->result, "old_slots", slots - added);
	csv_out_u64(c->result, "slots", slots);
	return CSV_OK;
}

/* A slot cannot be removed again, so a request that cannot be met as a whole is refused before the first one. */
static enum csv_err check_room(struct csv_call *c, struct csv_bdev *dev)
{
	char hint[80] = "", size[CSV_SIZE_TEXT_MAX];
	uint64_t free_blocks = 0, needed;
	struct csv_fs fs;
	uint32_t slots;
	enum csv_err err = csv_fs_open(&fs, dev, csv_env_system(), true, CSV_SLOT_NONE, 0, &c->why);

	if (err)
		return err;
	csv_fs_lock_shared(&fs);
	err = csv_alloc_free_blocks(&fs, &free_blocks);
	csv_fs_unlock(&fs);
	slots = fs.sb.slots;
	needed = (uint64_t)wanted * fs.sb.journal_blocks;
	csv_fs_close(&fs);
	if (slots < CSV_SLOTS_MAX)
		snprintf(hint, sizeof(hint), "add at most %u", CSV_SLOTS_MAX - slots);
	if (slots + wanted > CSV_SLOTS_MAX)
		return csv_fail(&c->why, CSV_FBIG, hint, "the volume has %u slots, and can have no more than %u", slots,
				CSV_SLOTS_MAX);
	if (!err && wanted > 1 && free_blocks < needed)
		return csv_fail(&c->why, CSV_NOSPC, "add fewer, free some space, or grow the volume",
				"the journals of %u slots need %s", wanted,
				csv_size_text(needed * CSV_BLOCK_SIZE, size));
	return CSV_OK;
}

/* The free space is read from the LUN. Blocks that were freed in the last seconds may not count yet. */
static enum csv_err check_mounted_room(struct csv_call *c, const char *name)
{
	struct csv_mounted m;
	struct csv_bdev *dev;
	enum csv_err err = csv_volume_find(c, name, &m);

	if (!err)
		err = csv_bdev_open(m.lun, CSV_BDEV_RDONLY, &dev, &c->why);
	if (err)
		return err;
	err = check_room(c, dev);
	csv_bdev_close(dev);
	return err;
}

static enum csv_err add_mounted(struct csv_call *c, const char *name)
{
	struct csv_ioctl_volume io = { 0 };
	char dir[512] = "";
	uint32_t added = 0;
	enum csv_err err = csv_volume_place(c, name, dir);

	if (!err && wanted > 1)
		err = check_mounted_room(c, name);
	while (!err && added < wanted) {
		io = (struct csv_ioctl_volume){ .op = CSV_VOLUME_SLOT };
		err = csv_volume_do(c, dir, &io);
		added += !err;
	}
	return result(c, io.volume, io.uuid, io.slots, added, err);
}

/* ---- a volume that nobody has mounted --------------------------------------------------------- */

/* Nobody else is there who could hold a lock. */
static enum csv_err take_journal(void *arg, struct csv_fs *fs, uint32_t ag, uint32_t slot, uint64_t *start)
{
	return csv_journal_take(fs, ag, slot, start);
}

/* What a journal still holds is for a mount to replay, or a repair. */
static enum csv_err refuse_dirty(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb)
{
	struct csv_slot s;
	enum csv_err err = CSV_OK;

	for (uint32_t n = 0; !err && n < sb->slots; n++) {
		err = csv_slot_read(dev, sb, n, &s, &c->why);
		if (!err && s.state != CSV_SLOT_CLEAN)
			err = csv_fail(&c->why, CSV_BUSY, "mount the volume once, or run csvadm check --repair",
				       "slot %u was not left clean", n);
	}
	return err;
}

/* A life of slot 0, like a mount's: whoever comes after a cut finds that there is something to replay. */
static enum csv_err add_claimed(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb)
{
	uint32_t added = 0;
	struct csv_slot s;
	struct csv_fs fs;
	enum csv_err err = csv_super_writable(sb, &c->why), closed;

	if (!err)
		err = refuse_dirty(c, dev, sb);
	if (!err)
		err = check_room(c, dev);
	if (!err)
		err = csv_slot_read(dev, sb, 0, &s, &c->why);
	if (err)
		return err;
	s.state = CSV_SLOT_LIVE;
	s.incarnation++;
	s.pr_key = 0;
	err = csv_slot_write(dev, sb, &s);
	if (!err)
		err = csv_fs_open(&fs, dev, csv_env_system(), false, 0, s.incarnation, &c->why);
	if (err)
		return csv_fail(&c->why, err, "", "slot 0 cannot be used: %s", csv_err_text(err));
	while (!err && added < wanted) {
		err = csv_volume_add_slot(&fs, take_journal, NULL, &c->why);
		added += !err;
	}
	*sb = fs.sb;
	closed = csv_fs_close(&fs);
	s.state = CSV_SLOT_CLEAN;
	if (!closed)
		closed = csv_slot_write(dev, sb, &s);
	if (!err && closed)
		err = csv_fail(&c->why, closed, "mount the volume once", "slot 0 cannot be left clean: %s",
			       csv_err_text(closed));
	return result(c, sb->name, sb->volume_uuid, sb->slots, added, err);
}

/* ---- the command ------------------------------------------------------------------------------ */

enum csv_err csv_cmd_volume_slots(struct csv_call *c)
{
	uint64_t n = 0;

	TRY(csv_number_option(c, "--add", 1, CSV_SLOTS_MAX - 1, &n));
	if (!n)
		return csv_missing(c, "--add");
	wanted = (uint32_t)n;
	c->what = c->argv[1];
	return csv_is_lun(c->what) ? csv_on_claimed(c, c->what, add_claimed) : add_mounted(c, c->what);
}
