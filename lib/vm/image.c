/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/image.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/vm/view_name.h"

/* Opens the directory of a path; *name is its last part. */
static int open_parent(const char *path, const char **name)
{
	const char *slash = strrchr(path, '/');
	char dir[4096] = ".";

	*name = slash ? slash + 1 : path;
	if (slash == path)
		strcpy(dir, "/");
	else if (slash && snprintf(dir, sizeof(dir), "%.*s", (int)(slash - path), path) >= (int)sizeof(dir)) {
		errno = ENAMETOOLONG;
		return -1;
	}
	return open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static enum csv_err refusal(int error, struct csv_why *why)
{
	if (error == ENOTTY || error == ENOSYS)
		return csv_fail(why, CSV_INVAL, "give a path on a mounted volume; `csvadm volume list` shows them",
				"not on a csvfs volume");
	if (error == EBUSY)
		return csv_fail(why, CSV_BUSY, "stop the VM; `csvadm handle list` on each node shows who",
				"somebody has it open");
	return csv_fail(why, csv_err_from_errno(error), "", "%s", strerror(error));
}

enum csv_err csv_image_ask(const char *path, uint32_t op, struct csv_ioctl_image *image, struct csv_why *why)
{
	const char *name;
	int dir = open_parent(path, &name), error = 0;

	memset(image, 0, sizeof(*image));
	image->op = op;
	if (dir < 0)
		return refusal(errno, why);
	if (snprintf(image->name, sizeof(image->name), "%s", name) >= (int)sizeof(image->name))
		error = ENAMETOOLONG;
	else if (ioctl(dir, CSV_IOC_IMAGE, image))
		error = errno;
	close(dir);
	return error ? refusal(error, why) : CSV_OK;
}

enum csv_err csv_image_look(int fd, struct csv_ioctl_image *image, struct csv_why *why)
{
	memset(image, 0, sizeof(*image));
	image->op = CSV_IMAGE_INFO;
	return ioctl(fd, CSV_IOC_IMAGE, image) ? refusal(errno, why) : CSV_OK;
}

/* A real file may have such a name too, but only the view has the inode of the container. */
bool csv_image_is_view(const char *path, char container[PATH_MAX])
{
	struct stat view, file;
	char *suffix = realpath(path, container) ? strrchr(container, '@') : NULL;

	if (!suffix || strcmp(suffix, CSV_VIEW_SUFFIX) != 0 || stat(container, &view))
		return false;
	*suffix = 0;
	return !lstat(container, &file) && file.st_dev == view.st_dev && file.st_ino == view.st_ino;
}
