/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/clones.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

static bool is_unknown_request(int error)
{
	return error == ENOTTY || error == ENOSYS || error == EINVAL;
}

static enum csv_err fail_errno(struct csv_why *why)
{
	if (is_unknown_request(errno))
		return csv_fail(why, CSV_INVAL, "after an upgrade of csvfs, run csvadm node reload",
				"only files on a csvfs volume can be cloned, with csvfs 0.3 or later");
	return csv_fail(why, csv_err_from_errno(errno), "see csvadm status", "csvfs has not answered: %m");
}

enum csv_err csv_clone_pairs(int folder, const struct csv_clone_pair *pairs, unsigned count, uint32_t flags,
			     uint64_t *held_us, struct csv_why *why)
{
	struct csv_ioctl_clone io = { .flags = flags, .count = count };
	struct stat volume, st;

	for (unsigned i = 0; i < count; i++) {
		/* The token of another volume could name the wrong file. */
		if (fstat(folder, &volume) || fstat(pairs[i].from, &st) || st.st_dev != volume.st_dev)
			return csv_fail(why, CSV_INVAL, "a clone cannot leave its volume",
					"%.160s lies on another filesystem", pairs[i].name);
		if (ioctl(pairs[i].from, CSV_IOC_TOKEN, &io.file[i].from) ||
		    (!(flags & CSV_CLONE_SETTLE) && ioctl(pairs[i].to, CSV_IOC_TOKEN, &io.file[i].to)))
			return fail_errno(why);
	}
	if (ioctl(folder, CSV_IOC_CLONE, &io))
		return fail_errno(why);
	if (held_us)
		*held_us = MAX(*held_us, io.held_us);
	if (!io.err)
		return CSV_OK;
	io.why[sizeof(io.why) - 1] = io.hint[sizeof(io.hint) - 1] = 0;
	io.err = io.err < CSV_ERR_COUNT ? io.err : CSV_INTERNAL;
	if (io.failed < count)
		return csv_fail(why, (enum csv_err)io.err, io.hint, "cannot clone %.100s: %s",
				basename(pairs[io.failed].name), io.why);
	return csv_fail(why, (enum csv_err)io.err, io.hint, "%s", io.why);
}

/* Any other error will show again in the real request. */
bool csv_volume_has_clones(int folder)
{
	struct csv_ioctl_clone io = { 0 };

	return ioctl(folder, CSV_IOC_CLONE, &io) ? errno == EROFS : io.err != CSV_NOTSUP;
}

int csv_link_unnamed(int fd, int folder, const char *name)
{
	char self[32];

	snprintf(self, sizeof(self), "/proc/self/fd/%d", fd);
	return linkat(AT_FDCWD, self, folder, name, AT_SYMLINK_FOLLOW);
}

enum csv_space csv_space_of(int fd)
{
	struct csv_ioctl_extents io = { .flags = CSV_EXTENTS_SPACE };

	return ioctl(fd, CSV_IOC_EXTENTS, &io) ? CSV_SPACE_THIN : (enum csv_space)io.count;
}

enum csv_err csv_extents_read(int fd, uint32_t flags, struct csv_extents *out)
{
	struct csv_ioctl_extents io = { .flags = flags };
	size_t room = 0;

	*out = (struct csv_extents){ 0 };
	while (io.next != CSV_EXTENTS_END) {
		if (ioctl(fd, CSV_IOC_EXTENTS, &io))
			return is_unknown_request(errno) ? CSV_NOTSUP : csv_err_from_errno(errno);
		if (out->count + io.count >= room) {
			void *larger = reallocarray(out->at, room = 2 * (out->count + io.count) + 1, sizeof(*out->at));

			if (!larger)
				return CSV_NOMEM;
			out->at = larger;
		}
		memcpy(out->at + out->count, io.extent, io.count * sizeof(*out->at));
		out->count += io.count;
	}
	return CSV_OK;
}
