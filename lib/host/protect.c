/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/protect.h"

#include <fcntl.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

static bool set_oom_score(const char *value)
{
	int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
	bool done = fd >= 0 && write(fd, value, strlen(value)) > 0;

	if (fd >= 0)
		close(fd);
	return done;
}

bool csv_protect_self(void)
{
	bool exempt = set_oom_score("-1000");

	return !prctl(PR_SET_IO_FLUSHER, 1UL, 0UL, 0UL, 0UL) && exempt;
}

void csv_unprotect_self(void)
{
	set_oom_score("0");
	prctl(PR_SET_IO_FLUSHER, 0UL, 0UL, 0UL, 0UL);
}
