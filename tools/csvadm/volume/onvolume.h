/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asking the csvfs of a mounted volume (CSV_IOC_VOLUME). */
#ifndef CSV_TOOLS_ONVOLUME_H
#define CSV_TOOLS_ONVOLUME_H

#include "csv/ioctl.h"
#include "tools/csvadm/csvadm.h"

/*
 * A directory of the volume that `name` means (csv_volume_find()): `name` itself if it is the path of a directory, else
 * the mount point.
 */
enum csv_err csv_volume_place(struct csv_call *c, const char *name, char dir[512]);
/* Does io->op there and waits for it; io is filled. The error is what csvfs says, c->why too. */
enum csv_err csv_volume_do(struct csv_call *c, const char *dir, struct csv_ioctl_volume *io);

#endif
