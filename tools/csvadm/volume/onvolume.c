/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/onvolume.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/csvadm/volume/volumes.h"

/* Unlike stat(2), this asks csvfs for no attributes, for which a thaw might have to wait. */
static bool is_file(const char *path)
{
	int fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);

	if (fd >= 0)
		close(fd);
	return fd < 0 && errno == ENOTDIR;
}

enum csv_err csv_volume_place(struct csv_call *c, const char *name, char dir[512])
{
	struct csv_mounted m;
	enum csv_err err;

	if (strchr(name, '/') && !is_file(name))
		return snprintf(dir, 512, "%s", name) < 512 ? CSV_OK : csv_usage(c, "the path is too long");
	err = csv_volume_find(c, name, &m);
	if (!err)
		memcpy(dir, m.dir, sizeof(m.dir));
	return err;
}

static enum csv_err refused(struct csv_call *c, int error)
{
	if (error == ENOTTY || error == ENOSYS || error == EINVAL)
		return csv_fail(&c->why, CSV_INVAL, "give the name of a mounted volume, or a path inside it",
				"this path is not on a csvfs volume");
	if (error == EPERM || error == EACCES)
		return csv_fail(&c->why, CSV_PERM, "", "only root may run this command");
	return csv_fail(&c->why, csv_err_from_errno(error), "", "%s", strerror(error));
}

enum csv_err csv_volume_do(struct csv_call *c, const char *dir, struct csv_ioctl_volume *io)
{
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), error = 0;

	if (fd < 0)
		return refused(c, errno);
	if (ioctl(fd, CSV_IOC_VOLUME, io))
		error = errno;
	close(fd);
	if (error)
		return refused(c, error);
	io->why[sizeof(io->why) - 1] = 0;
	io->hint[sizeof(io->hint) - 1] = 0;
	io->volume[sizeof(io->volume) - 1] = 0;
	if (!io->err)
		return CSV_OK;
	return csv_fail(&c->why, io->err < CSV_ERR_COUNT ? (enum csv_err)io->err : CSV_INTERNAL, io->hint, "%s",
			io->why);
}
