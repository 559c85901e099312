/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/host.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>
#include <uuid/uuid.h>

void csv_host_path(const char *dir, const uint8_t uuid[16], char path[CSV_HOST_PATH_SIZE])
{
	char text[37];

	uuid_unparse_lower(uuid, text);
	snprintf(path, CSV_HOST_PATH_SIZE, "%s/local-%s", dir, text);
}

/* The lock that is tried is gone at once; a mounter whom it meets tries again (csv_keys_host_lock). */
bool csv_host_has(const char *dir, const uint8_t uuid[16])
{
	char path[CSV_HOST_PATH_SIZE];
	bool has;
	int fd;

	csv_host_path(dir, uuid, path);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return errno != ENOENT;
	has = flock(fd, LOCK_EX | LOCK_NB) != 0;
	close(fd);
	return has;
}
