/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a mounted csvfs knows of an image, asked by path. */
#ifndef CSV_LIB_IMAGE_H
#define CSV_LIB_IMAGE_H

#include <limits.h>
#include <stdbool.h>

#include "csv/err.h"
#include "csv/ioctl.h"

/*
 * Asks the csvfs that serves `path`'s directory for op (CSV_IMAGE_*); *image gets its answer.  INVAL: not on csvfs;
 * NOENT; BUSY: open or leased; PERM: neither owner nor root.  *why says it for people.
 */
enum csv_err csv_image_ask(const char *path, uint32_t op, struct csv_ioctl_image *image, struct csv_why *why);
/* CSV_IMAGE_INFO of an open file, which may have no name any more. */
enum csv_err csv_image_look(int fd, struct csv_ioctl_image *image, struct csv_why *why);

/* Whether `path` is the view NAME@raw of a VHD or VHDX.  Then `container` gets the real path of NAME. */
bool csv_image_is_view(const char *path, char container[PATH_MAX]);

#endif
