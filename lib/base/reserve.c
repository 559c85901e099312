/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include "lib/base/clock.h"

#define DF_LAG_MS 17000 /* docs/internals/JOURNAL.md */
#define POLL_MS 250
/* With less than this, the volume is about to be full anyway, and fallocate gives the exact answer at once. */
#define WORTH_KEEPING (UINT64_C(1) << 30)

bool csv_may_fit(int fd, uint64_t len)
{
	uint64_t deadline = csv_mono_ms() + DF_LAG_MS, owned;
	struct stat st;

	if (len <= WORTH_KEEPING || fstat(fd, &st))
		return true;
	owned = (uint64_t)st.st_blocks * 512; /* all of it may lie in the range */
	do {
		struct statfs fs;
		uint64_t room;

		if (fstatfs(fd, &fs) || fs.f_type != FUSE_SUPER_MAGIC || !fs.f_blocks)
			return true;
		room = fs.f_bfree * (uint64_t)fs.f_frsize;
		if (len <= owned + room || room < WORTH_KEEPING)
			return true;
		if (len > owned + fs.f_blocks * (uint64_t)fs.f_frsize)
			return false;
	} while (csv_mono_ms() < deadline && !poll(NULL, 0, POLL_MS));
	return false;
}

int csv_reserve(int fd, int mode, uint64_t off, uint64_t len)
{
	if (csv_may_fit(fd, len))
		return fallocate(fd, mode, (off_t)off, (off_t)len);
	errno = ENOSPC;
	return -1;
}
