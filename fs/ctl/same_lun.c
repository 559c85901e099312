/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a mount at boot, and an automatic one after a fence, away from another LUN that has the same address (F9). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/ctl/remember.h"
#include "fs/mount.h"
#include "lib/base/log.h"
#include "lib/base/try.h"
#include "lib/host/lun_record.h"

static bool find_line(const struct csv_mount *m, struct csv_mountfile *f)
{
	return csv_lun_record_find_line(m->opts.dir, f) && csv_lun_same(f->lun, m->opts.lun);
}

static enum csv_err compare(const struct csv_mount *m, const struct csv_mountfile *f, const char *hint,
			    struct csv_why *why)
{
	if (memcmp(f->uuid, m->sb.volume_uuid, sizeof(f->uuid)) != 0)
		return csv_fail(why, CSV_FOREIGN, hint,
				"the LUN holds another volume (%.40s) than the one that belongs on %.80s (%.40s)",
				m->sb.name, f->dir, f->volume);
	if (*f->lun_id && strcmp(f->lun_id, m->dev->lun_id) != 0)
		return csv_fail(why, CSV_FOREIGN, hint, "this may be a snapshot of %.30s: the LUN is %.85s, not %.85s",
				f->volume, m->dev->lun_id, f->lun_id);
	return CSV_OK;
}

enum csv_err csv_mount_check_lun(const struct csv_mount *m, struct csv_why *why)
{
	const char *mapping = "check the LUN's mapping on the array";
	char hint[sizeof(why->hint)];
	struct csv_mountfile f, line;

	if (getenv("CSV_REMOUNT") && csv_mountfile_read(m->opts.run_dir, m->opts.dir, &f) == CSV_OK)
		TRY(compare(m, &f, mapping, why));
	if (!find_line(m, &line))
		return CSV_OK;
	f = line;
	if (!csv_lun_record_read(&f))
		return CSV_OK;
	if (strcmp(f.lun, line.lun) != 0 && memcmp(f.uuid, m->sb.volume_uuid, sizeof(f.uuid)) != 0)
		return CSV_OK; /* The line has been edited to name another volume. */
	snprintf(hint, sizeof(hint), "%s; if it is right, run csvadm volume accept %.70s", mapping, f.dir);
	return compare(m, &f, hint, why);
}

void csv_mount_record_lun(const struct csv_mount *m)
{
	struct csv_mountfile f, known;
	enum csv_err err;

	if (m->dev->ops->pr_register)
		csv_initiator_remember();
	if (!find_line(m, &f))
		return;
	known = f;
	if (csv_lun_record_read(&known) && !strcmp(known.lun, f.lun))
		return;
	snprintf(f.volume, sizeof(f.volume), "%s", m->sb.name);
	memcpy(f.uuid, m->sb.volume_uuid, sizeof(f.uuid));
	memcpy(f.lun_id, m->dev->lun_id, sizeof(f.lun_id));
	err = csv_lun_record_write(&f);
	if (err)
		csv_warn("cannot record which LUN /etc/fstab means for %s: %s", f.dir, csv_err_text(err));
}
