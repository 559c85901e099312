/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume new-uuid, volume label: who a volume is. The UUID only of one that nobody has mounted. */
#include <stdio.h>
#include <string.h>

#include "fs/meta/renew.h"
#include "lib/host/lun_record.h"
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/onvolume.h"
#include "tools/csvadm/volume/volumes.h"

static enum csv_err renew(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb)
{
	struct csv_renewed done;
	struct csv_super old = *sb;
	enum csv_err err = csv_volume_renew(dev, csv_env_system(), sb, &done, &c->why);

	if (err)
		return csv_fail(&c->why, err, csv_err_mend(err), "the volume keeps its UUID: %s", csv_err_text(err));
	csv_lun_record_forget(c->argv[1]);
	c->result = json_object();
	csv_out_str(c->result, "volume", sb->name);
	csv_out_uuid(c->result, "uuid", sb->volume_uuid);
	csv_out_uuid(c->result, "old_uuid", old.volume_uuid);
	csv_out_u64(c->result, "replayed", done.replayed);
	csv_out_u64(c->result, "leases_freed", done.leases);
	return CSV_OK;
}

enum csv_err csv_cmd_volume_new_uuid(struct csv_call *c)
{
	return csv_on_claimed(c, c->argv[1], renew);
}

static enum csv_err label(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb)
{
	enum csv_err err = csv_super_writable(sb, &c->why);

	if (err)
		return err;
	memset(sb->name, 0, sizeof(sb->name));
	snprintf(sb->name, sizeof(sb->name), "%s", c->argv[2]);
	err = csv_super_write(dev, sb);
	if (err)
		return csv_fail(&c->why, err, "run the command again", "the superblock cannot be written: %s",
				csv_err_text(err));
	csv_volume_warn_of_namesake(c, sb->name, sb->volume_uuid, NULL);
	c->result = json_object();
	csv_out_str(c->result, "volume", sb->name);
	csv_out_uuid(c->result, "uuid", sb->volume_uuid);
	return CSV_OK;
}

static enum csv_err label_mounted(struct csv_call *c, const char *name)
{
	struct csv_ioctl_volume io = { .op = CSV_VOLUME_LABEL };
	char dir[512] = "";
	enum csv_err err = csv_volume_place(c, name, dir);

	snprintf(io.volume, sizeof(io.volume), "%s", c->argv[2]);
	if (!err)
		err = csv_volume_do(c, dir, &io);
	if (err)
		return err;
	csv_volume_warn_of_namesake(c, io.volume, io.uuid, NULL);
	c->result = json_object();
	csv_out_str(c->result, "volume", io.volume);
	csv_out_uuid(c->result, "uuid", io.uuid);
	return CSV_OK;
}

enum csv_err csv_cmd_volume_label(struct csv_call *c)
{
	enum csv_err err;

	c->what = c->argv[1];
	err = csv_check_name(c, "volume", c->argv[2], CSV_VOLNAME_MAX);
	if (err)
		return err;
	return csv_is_lun(c->what) ? csv_on_claimed(c, c->what, label) : label_mounted(c, c->what);
}
