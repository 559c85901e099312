/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume accept: makes a line of /etc/fstab mean the LUN that has its address now. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/disk/super.h"
#include "lib/base/try.h"
#include "lib/host/lun_record.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/volume/volumes.h"

static enum csv_err identify(struct csv_mountfile *f, struct csv_why *why)
{
	struct csv_bdev *dev;
	struct csv_super sb;

	TRY(csv_lun_read_super(f->lun, &sb, why));
	TRY(csv_bdev_open(f->lun, CSV_BDEV_RDONLY, &dev, why));
	memcpy(f->lun_id, dev->lun_id, sizeof(f->lun_id));
	csv_bdev_close(dev);
	snprintf(f->volume, sizeof(f->volume), "%s", sb.name);
	memcpy(f->uuid, sb.volume_uuid, sizeof(f->uuid));
	return CSV_OK;
}

enum csv_err csv_cmd_volume_accept(struct csv_call *c)
{
	char dir[PATH_MAX], lun[PATH_MAX];
	struct csv_mountfile now, before;
	enum csv_err err;
	bool changed;

	/* A mount that waits for its own LUN would keep realpath() waiting too. */
	snprintf(dir, sizeof(dir), "%s", c->argv[1]);
	if (!csv_mount_lun(c->run_dir, dir, lun, sizeof(lun)) && !realpath(c->argv[1], dir))
		return csv_fail(&c->why, csv_err_from_errno(errno), "give the volume's mount point", "%.200s: %m",
				c->argv[1]);
	if (!csv_lun_record_find_line(dir, &now))
		return csv_fail(&c->why, CSV_NOENT, "give the volume's mount point, or use csvadm volume add",
				"/etc/fstab has no csvfs line for %.200s", dir);
	before = now;
	TRY(identify(&now, &c->why));
	changed = csv_lun_record_read(&before) &&
		  (memcmp(before.uuid, now.uuid, sizeof(now.uuid)) != 0 || strcmp(before.lun_id, now.lun_id) != 0);
	if (changed && csv_mount_lun(c->run_dir, dir, lun, sizeof(lun)))
		return csv_fail(&c->why, CSV_BUSY, "restore the LUN's mapping, or stop the VMs and unmount the volume",
				"the earlier LUN is still mounted on %.200s", dir);
	err = csv_lun_record_write(&now);
	if (err)
		return csv_fail(&c->why, err, "run the command as root, and check the space in /var/lib",
				"cannot write the record: %s", csv_err_text(err));
	c->result = json_object();
	csv_out_str(c->result, "volume", now.volume);
	csv_out_uuid(c->result, "uuid", now.uuid);
	csv_out_str(c->result, "mount", now.dir);
	csv_out_str(c->result, "lun", now.lun);
	csv_out_str(c->result, "lun_id", now.lun_id);
	json_object_set_new(c->result, "changed", json_boolean(changed));
	return CSV_OK;
}
