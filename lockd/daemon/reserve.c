/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/daemon/reserve.h"

#include <fcntl.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define CONNECTION_BYTES (4 << 20) /* three rings of a little more than 1 MiB */
#define RESERVE_BYTES (4 * CONNECTION_BYTES)
#define MIN_FREE_BYTES (4ull * RESERVE_BYTES) /* a small /dev/shm is left to corosync's other clients */

static int reserve = -1;

void csv_reserve_open(void)
{
	reserve = open("/dev/shm", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
}

void csv_reserve_spend(void)
{
	struct stat st;

	if (!fstat(reserve, &st) && st.st_size >= CONNECTION_BYTES)
		(void)!ftruncate(reserve, st.st_size - CONNECTION_BYTES);
}

void csv_reserve_fill(void)
{
	struct statvfs fs;

	if (!fstatvfs(reserve, &fs) && (uint64_t)fs.f_bavail * fs.f_frsize >= MIN_FREE_BYTES)
		(void)fallocate(reserve, 0, 0, RESERVE_BYTES);
}
