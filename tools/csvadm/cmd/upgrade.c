/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume upgrade: enables the features that a new volume would have, whether or not it is mounted. */
#include "lib/base/try.h"
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/onvolume.h"
#include "tools/csvadm/volume/volumes.h"

static void result(struct csv_call *c, const char *name, const uint8_t uuid[16])
{
	c->result = json_object();
	csv_out_str(c->result, "volume", name);
	csv_out_uuid(c->result, "uuid", uuid);
	json_object_set_new(c->result, "clones", json_true());
}

static enum csv_err upgrade_claimed(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb)
{
	TRY(csv_super_writable(sb, &c->why));
	TRY(csv_volume_enable_clones(dev, sb, &c->why));
	result(c, sb->name, sb->volume_uuid);
	return CSV_OK;
}

static enum csv_err upgrade_mounted(struct csv_call *c, const char *name)
{
	struct csv_ioctl_volume io = { .op = CSV_VOLUME_UPGRADE };
	struct csv_mounted mounted;
	enum csv_err err;

	TRY(csv_volume_find(c, name, &mounted));
	err = csv_volume_do(c, mounted.dir, &io);
	if (err == CSV_INVAL) {
		csv_why_init(&c->why);
		return csv_fail(&c->why, CSV_BUSY, "run csvadm node reload",
				"this node has the volume mounted with a release that does not support clones");
	}
	if (!err)
		result(c, io.volume, io.uuid);
	return err;
}

enum csv_err csv_cmd_volume_upgrade(struct csv_call *c)
{
	c->what = c->argv[1];
	return csv_is_lun(c->what) ? csv_on_claimed(c, c->what, upgrade_claimed) : upgrade_mounted(c, c->what);
}
