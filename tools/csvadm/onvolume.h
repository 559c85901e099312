/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asking the csvfs of a mounted volume (CSV_IOC_VOLUME). */
#ifndef CSV_TOOLS_ONVOLUME_H
#define CSV_TOOLS_ONVOLUME_H

#include "csv/ioctl.h"
#include "tools/csvadm/csvadm.h"

/* True: `name` means a mounted volume, by its name or a directory; else it is a LUN. */
bool csv_volume_is_mounted(const char *name);
/*
 * Where a volume is mounted on this node: `name` is a directory of it, or what csvlockd knows the volume by.
 * Errors: NOENT (not mounted here), what talking to csvlockd may bring.
 */
enum csv_err csv_volume_place(struct csv_call *c, const char *name, char dir[512]);
/* Does io->op there and waits for it; io is filled. The error is what csvfs says, c->why too. */
enum csv_err csv_volume_do(struct csv_call *c, const char *dir, struct csv_ioctl_volume *io);

#endif
