/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Preloaded into tgtd, or into the QEMU that runs LIO, this holds one write on its way to the backing file.
 *
 * A test creates the file "armed" in the folder $SLOW_WRITE.  The next write that begins with "SLOW" renames it to
 * "held", and waits until it is no longer empty.  The file is removed when the write has landed.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* Returns the open folder if this write was held, and otherwise -1. */
static int hold(const void *buf, size_t n)
{
	const char *path;
	struct stat held;
	int folder;

	if (n < 4 || memcmp(buf, "SLOW", 4) != 0 || !(path = getenv("SLOW_WRITE")))
		return -1;
	folder = open(path, O_PATH | O_CLOEXEC);
	if (folder < 0)
		return -1;
	if (renameat(folder, "armed", folder, "held") != 0) {
		close(folder);
		return -1;
	}
	while (fstatat(folder, "held", &held, 0) == 0 && held.st_size == 0)
		usleep(2000);
	return folder;
}

static ssize_t report_landed(int folder, ssize_t written)
{
	if (folder >= 0) {
		unlinkat(folder, "held", 0);
		close(folder);
	}
	return written;
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	int folder = hold(buf, n);

	return report_landed(folder, syscall(SYS_pwrite64, fd, buf, n, offset));
}

ssize_t pwritev64(int fd, const struct iovec *iov, int count, off64_t offset)
{
	int folder = count > 0 ? hold(iov->iov_base, iov->iov_len) : -1;

	return report_landed(folder, syscall(SYS_pwritev, fd, iov, count, offset, 0L));
}
