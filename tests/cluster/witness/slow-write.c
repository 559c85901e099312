/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Preloaded into tgtd, or into the QEMU that runs LIO, this holds one write on its way to the backing file.
 *
 * A write that begins with "SLOW" is held if it can create the file $SLOW_WRITE.used.  It then creates $SLOW_WRITE, and
 * waits until that is no longer empty.  The file is removed when the write has landed.
 *
 * It also makes the whole LUN slow.  $SLOW_WRITE.delay has two 32-bit numbers of milliseconds.  Each read and write
 * waits for the first, and each flush for the second.  The file is mapped, so that a LUN without a delay is as fast as
 * ever.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define DELAY_STEP_MS 10

enum kind { TRANSFER, FLUSH, KINDS };

static const volatile uint32_t *delay_ms;

__attribute__((constructor)) static void map_delay(void)
{
	const char *path = getenv("SLOW_WRITE");
	char name[PATH_MAX];
	void *mapped;
	int fd;

	if (!path)
		return;
	snprintf(name, sizeof(name), "%s.delay", path);
	fd = open(name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return;
	mapped = mmap(NULL, KINDS * sizeof(*delay_ms), PROT_READ, MAP_SHARED, fd, 0);
	if (mapped != MAP_FAILED)
		delay_ms = mapped;
	close(fd);
}

/* It waits in steps, so that the end of the delay also ends the waits in progress. */
static void delay(enum kind kind)
{
	for (uint32_t waited = 0; delay_ms && waited < delay_ms[kind]; waited += DELAY_STEP_MS)
		usleep(DELAY_STEP_MS * 1000);
}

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

	delay(TRANSFER);
	return report_landed(held, syscall(SYS_pwrite64, fd, buf, n, offset));
}

ssize_t pwritev64(int fd, const struct iovec *iov, int count, off64_t offset)
{
	const char *held = count > 0 ? hold(iov->iov_base, iov->iov_len) : NULL;

	delay(TRANSFER);
	return report_landed(held, syscall(SYS_pwritev, fd, iov, count, offset, 0L));
}

ssize_t pread64(int fd, void *buf, size_t n, off64_t offset)
{
	delay(TRANSFER);
	return syscall(SYS_pread64, fd, buf, n, offset);
}

ssize_t preadv64(int fd, const struct iovec *iov, int count, off64_t offset)
{
	delay(TRANSFER);
	return syscall(SYS_preadv, fd, iov, count, offset, 0L);
}

int fdatasync(int fd)
{
	delay(FLUSH);
	return (int)syscall(SYS_fdatasync, fd);
}
