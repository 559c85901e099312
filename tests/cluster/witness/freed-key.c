/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Preloaded into tgtd, this decides what the memory of a freed registration holds.  While the file $FREED_KEY exists,
 * a registration of csvfs is overwritten with that file and is not freed.
 */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#define REGISTRATION_SIZE 48 /* it begins with the key */

void __libc_free(void *p);

void free(void *p)
{
	size_t size = malloc_usable_size(p);
	int fd = -1, saved = errno;

	if (size >= REGISTRATION_SIZE && size < 2 * REGISTRATION_SIZE && *(uint64_t *)p >> 56 == 0xC5) {
		const char *path = getenv("FREED_KEY");

		fd = path ? open(path, O_RDONLY) : -1;
	}
	if (fd < 0)
		__libc_free(p);
	else if (read(fd, p, REGISTRATION_SIZE) < 0 || close(fd) < 0)
		abort();
	errno = saved;
}
