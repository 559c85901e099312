/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/descriptor.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

bool csv_descriptor_is(int fd, const char *kind)
{
	char path[32], link[32] = "";

	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	return readlink(path, link, sizeof(link) - 1) > 0 && strncmp(link, kind, strlen(kind)) == 0;
}
