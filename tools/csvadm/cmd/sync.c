/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume sync. csvfs takes an fsync of its root for a sync of the whole volume. */
#include <errno.h>
#include <string.h>

#include "lib/base/files.h"
#include "tools/csvadm/volume/volumes.h"

enum csv_err csv_cmd_volume_sync(struct csv_call *c)
{
	struct csv_mounted m;
	enum csv_err err;

	c->what = c->argv[1];
	err = csv_volume_find(c, c->what, &m);
	if (err)
		return err;
	if (!csv_sync_dir(m.dir))
		return csv_fail(&c->why, csv_err_from_errno(errno), "see csvadm status and csvfs's log",
				"cannot sync the volume: %s", strerror(errno));
	c->result = json_object();
	csv_out_str(c->result, "mount", m.dir);
	return CSV_OK;
}
