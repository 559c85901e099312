/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/onvolume.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct place {
	const char *name;
	char dir[512];
};

static void on_volume(void *arg, const struct csv_msg *msg)
{
	struct place *p = arg;

	if (msg->type == CSV_MSG_STATUS_VOLUME && !strncmp(msg->volume.name, p->name, sizeof(msg->volume.name)))
		snprintf(p->dir, sizeof(p->dir), "%.255s", msg->volume.mount);
}

bool csv_volume_is_mounted(const char *name)
{
	struct stat st;

	return !strchr(name, '/') || (!stat(name, &st) && S_ISDIR(st.st_mode));
}

enum csv_err csv_volume_place(struct csv_call *c, const char *name, char dir[512])
{
	struct csv_msg req = { .type = CSV_MSG_STATUS };
	struct place p = { .name = name };
	struct csv_client *cl;
	enum csv_err err;

	if (strchr(name, '/')) {
		if (snprintf(dir, 512, "%s", name) >= 512)
			return csv_usage(c, "the directory's name is too long");
		return CSV_OK;
	}
	err = csv_lockd(c, &cl, NULL);
	if (err)
		return err;
	err = csv_client_call(cl, &req, c->timeout_ms, on_volume, &p, &c->why);
	csv_client_close(cl);
	if (err)
		return err;
	if (!p.dir[0])
		return csv_fail(&c->why, CSV_NOENT,
				"`csvadm volume list` shows those that are; with lock=local, give a directory",
				"no such volume is mounted on this node");
	memcpy(dir, p.dir, sizeof(p.dir));
	return CSV_OK;
}

static enum csv_err refused(struct csv_call *c, int error)
{
	if (error == ENOTTY || error == ENOSYS || error == EINVAL)
		return csv_fail(&c->why, CSV_INVAL, "give a directory of a mounted volume", "not on a csvfs volume");
	if (error == EPERM || error == EACCES)
		return csv_fail(&c->why, CSV_PERM, "", "only root may do that");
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
