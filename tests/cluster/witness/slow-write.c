/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Preloaded into tgtd, this makes its storage slow for the first write that begins with "SLOW".  The write creates the
 * file $SLOW_WRITE and waits until that is no longer empty.  The file is removed when the write has landed.
 */
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	static atomic_flag seen = ATOMIC_FLAG_INIT;
	const char *path = getenv("SLOW_WRITE");
	ssize_t written;
	int signal_file;

	if (!path || n < 4 || memcmp(buf, "SLOW", 4) != 0 || atomic_flag_test_and_set(&seen))
		return syscall(SYS_pwrite64, fd, buf, n, offset);
	signal_file = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
	while (lseek(signal_file, 0, SEEK_END) == 0)
		usleep(2000);
	written = syscall(SYS_pwrite64, fd, buf, n, offset);
	close(signal_file);
	unlink(path);
	return written;
}
