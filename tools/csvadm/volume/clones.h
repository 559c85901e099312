/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The ioctls for clones and extents.  Each descriptor is open on a regular file of a volume, and not with O_PATH. */
#ifndef CSV_TOOLS_VOLUME_CLONES_H
#define CSV_TOOLS_VOLUME_CLONES_H

#include <stddef.h>

#include "csv/disk.h"
#include "csv/err.h"
#include "csv/ioctl.h"

struct csv_clone_pair {
	int from, to;	  /* `to` is from O_TMPFILE; CSV_CLONE_SETTLE needs none */
	const char *name; /* of `from`, for messages */
};

/*
 * Does CSV_IOC_CLONE on `folder`, a directory of the volume, for at most CSV_CLONE_FILES_MAX pairs.  *held_us is raised
 * to the longest time for which a write was held.
 */
enum csv_err csv_clone_pairs(int folder, const struct csv_clone_pair *pairs, unsigned count, uint32_t flags,
			     uint64_t *held_us, struct csv_why *why);
/* Whether the directory lies on a volume that has the feature, and whose csvfs knows it. */
bool csv_volume_has_clones(int folder);
/* Gives a file from O_TMPFILE a name.  Returns 0, or -1 with errno. */
int csv_link_unnamed(int fd, int folder, const char *name);
/* UNKNOWN: an older release has made the file, and it looks preallocated. */
enum csv_space csv_space_of(int fd);

struct csv_extents {
	struct csv_ioctl_extent *at; /* in the order of the file, with the retired ones last; the caller frees it */
	size_t count;
};

/* NOTSUP: csvfs is too old, or the file is not on a volume. */
enum csv_err csv_extents_read(int fd, uint32_t flags, struct csv_extents *out);

#endif
