/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Preloaded into tgtd, or into the QEMU that runs LIO, this holds one write on its way to the backing file.
 *
 * A write that begins with "SLOW" is held if it can create the file $SLOW_WRITE.used.  It then creates $SLOW_WRITE, and
 * waits until that is no longer empty.  The file is removed when the write has landed.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* Returns the file's path if this write was held, and otherwise NULL. */
static const char *hold(const void *buf, size_t n)
{
	char used[PATH_MAX];
	const char *path;
	struct stat held;

	if (n < 4 || memcmp(buf, "SLOW", 4) != 0 || !(path = getenv("SLOW_WRITE")))
		return NULL;
	snprintf(used, sizeof(used), "%s.used", path);
	if (mknod(used, S_IFREG | 0600, 0) != 0 || mknod(path, S_IFREG | 0600, 0) != 0)
		return NULL;
	while (stat(path, &held) == 0 && held.st_size == 0)
		usleep(2000);
	return path;
}

static ssize_t report_landed(const char *held, ssize_t written)
{
	if (held)
		unlink(held);
	return written;
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	const char *held = hold(buf, n);

	return report_landed(held, syscall(SYS_pwrite64, fd, buf, n, offset));
}

ssize_t pwritev64(int fd, const struct iovec *iov, int count, off64_t offset)
{
	const char *held = count > 0 ? hold(iov->iov_base, iov->iov_len) : NULL;

	return report_landed(held, syscall(SYS_pwritev, fd, iov, count, offset, 0L));
}
