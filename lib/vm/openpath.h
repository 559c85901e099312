/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_OPENPATH_H
#define CSV_LIB_OPENPATH_H

#include <stddef.h>
#include <stdint.h>

/*
 * The path, inside `mount`, of the inode that a process has open.  Empty if it does not have it open, or not below
 * that mount point.  Reads only /proc, so a volume that hangs does not block the caller.  With `view_node`, the process
 * has that raw view open, and the path is its container's.
 */
void csv_open_path(uint32_t pid, uint64_t ino, uint64_t view_node, const char *mount, char *path, size_t size);

#endif
