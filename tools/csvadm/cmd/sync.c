/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume sync. csvfs takes an fsync of its root for a sync of the whole volume. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "tools/csvadm/volume/volumes.h"

/* Returns 0 or an errno. */
static int sync_directory(const char *dir)
{
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int error = fd < 0 || fsync(fd) ? errno : 0;

	if (fd >= 0)
		close(fd);
	return error;
}

enum csv_err csv_cmd_volume_sync(struct csv_call *c)
{
	struct csv_mounted m;
	enum csv_err err;
	int error;

	c->what = c->argv[1];
	err = csv_volume_find(c, c->what, &m);
	if (err)
		return err;
	error = sync_directory(m.dir);
	if (error)
		return csv_fail(&c->why, csv_err_from_errno(error), "see csvadm status and csvfs's log",
				"cannot sync the volume: %s", strerror(error));
	c->result = json_object();
	csv_out_str(c->result, "mount", m.dir);
	return CSV_OK;
}
