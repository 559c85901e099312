/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ctl/protected.h"

#include <stdio.h>

#include "fs/disk/keys.h"
#include "lib/scsi/scsi.h"

#define MODE_SENSE_6 0x1a
#define ALL_PAGES 0x3f
#define WP 0x80 /* in byte 2 of the mode parameter header (SBC-3 6.5.1) */

bool csv_lun_is_protected(struct csv_bdev *dev)
{
	uint8_t data[192] = { 0 };
	struct csv_scsi_cmd cmd = {
		.cdb = { MODE_SENSE_6, 0, ALL_PAGES, 0, sizeof(data) },
		.cdb_len = 6,
		.data = data,
		.len = sizeof(data),
	};

	return dev->ops->scsi && dev->ops->scsi(dev, &cmd) == CSV_OK && cmd.status == CSV_SAM_GOOD && data[2] & WP;
}

enum csv_err csv_protected_refuse_keys(struct csv_mount *m, struct csv_why *why)
{
	enum csv_err err = csv_keys_refuse(m->dev, &m->sb, 0, why);

	if (err == CSV_BUSY)
		snprintf(why->hint, sizeof(why->hint),
			 "this LUN is write-protected only for this host; mount a snapshot that has no reservations");
	return err;
}
