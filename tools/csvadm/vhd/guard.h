/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps VMs and other programs away from a disk while csvadm reads or changes it. */
#ifndef CSV_TOOLS_VHD_GUARD_H
#define CSV_TOOLS_VHD_GUARD_H

#include "lib/vhd/vhd.h"

/*
 * Opens the regular file `path` and protects it until *f is closed. A writer excludes everybody, and a reader excludes
 * writers. BUSY: the file is in use; the message names the VM and its node if the volume knows them. INVAL: a
 * writer has named a shared disk, or has met a symbolic link that csv_hold_path() refuses.
 */
enum csv_err csv_guard_open(const char *path, bool write, struct csv_vhd_file **f, struct csv_why *why);
/* Opens a regular file for reading without protecting it. */
enum csv_err csv_guard_peek(const char *path, struct csv_vhd_file **f, struct csv_why *why);
/* INVAL if the open file is a shared disk. */
enum csv_err csv_guard_refuse_shared(int fd, struct csv_why *why);
/* Whether `path` leads to the open file. */
bool csv_guard_is_named(const char *path, int fd);
/* Whether an open file lies on a csvfs volume. */
bool csv_guard_on_volume(int fd);

#endif
