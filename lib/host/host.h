/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which volumes this host has.  Whoever has one, mounted or under repair, holds a lock (flock) on a file that is named
 * by the volume's UUID; the kernel drops it when the last thread of that process is gone, and a boot leaves none.
 */
#ifndef CSV_LIB_HOST_H
#define CSV_LIB_HOST_H

#include <stdbool.h>
#include <stdint.h>

/* One place for the whole host: not moved by CSV_RUN_DIR, or two mounts could each have a lock of their own. */
#define CSV_HOST_DIR "/run/csvfs"
#define CSV_HOST_PATH_SIZE (sizeof(CSV_HOST_DIR) + 64)

/* The file of a volume in `dir`, which is CSV_HOST_DIR but for tests. */
void csv_host_path(const char *dir, const uint8_t uuid[16], char path[CSV_HOST_PATH_SIZE]);
/* Whether a process has the volume. True as well if that cannot be told. */
bool csv_host_has(const char *dir, const uint8_t uuid[16]);

#endif
