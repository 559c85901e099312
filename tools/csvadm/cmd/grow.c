/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume grow: a volume becomes as large as its LUN has become, mounted on any number of nodes or on none. */
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/onvolume.h"
#include "tools/csvadm/volume/volumes.h"

static void result(struct csv_call *c, const char *name, const uint8_t uuid[16], uint64_t old_size, uint64_t size)
{
	c->result = json_object();
	csv_out_str(c->result, "volume", name);
	csv_out_uuid(c->result, "uuid", uuid);
	csv_out_u64(c->result, "old_size", old_size);
	csv_out_u64(c->result, "size", size);
}

static enum csv_err grow_claimed(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb)
{
	uint64_t old_size = sb->blocks * CSV_BLOCK_SIZE;
	enum csv_err err = csv_super_writable(sb, &c->why);

	if (!err)
		err = csv_volume_grow(dev, sb, &c->why);
	if (!err)
		result(c, sb->name, sb->volume_uuid, old_size, sb->blocks * CSV_BLOCK_SIZE);
	return err;
}

static enum csv_err grow_mounted(struct csv_call *c, const char *name)
{
	struct csv_ioctl_volume io = { .op = CSV_VOLUME_GROW };
	char dir[512] = "";
	enum csv_err err = csv_volume_place(c, name, dir);

	if (!err)
		err = csv_volume_do(c, dir, &io);
	if (!err)
		result(c, io.volume, io.uuid, io.old_size, io.size);
	return err;
}

enum csv_err csv_cmd_volume_grow(struct csv_call *c)
{
	c->what = c->argv[1];
	return csv_is_lun(c->what) ? csv_on_claimed(c, c->what, grow_claimed) : grow_mounted(c, c->what);
}
