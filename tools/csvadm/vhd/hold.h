/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds a file that csvadm is about to change, on a path that other users may be able to change.
 *
 * A symbolic link counts only if it belongs to root, to the caller, or to the owner of what it leads to. Otherwise a user
 * could choose which file root writes.
 */
#ifndef CSV_TOOLS_VHD_HOLD_H
#define CSV_TOOLS_VHD_HOLD_H

#include <limits.h>

#include "csv/err.h"

/* *held is an O_PATH descriptor, or -1 after a failure. INVAL: the path has a link that does not count. */
enum csv_err csv_hold_path(const char *path, int *held, struct csv_why *why);
/*
 * The same for the folder of a file that need not exist. `inside` names the file in that very folder until *held is
 * closed, whatever is renamed meanwhile.
 */
enum csv_err csv_hold_folder(const char *path, int *held, char inside[PATH_MAX], struct csv_why *why);

#endif
