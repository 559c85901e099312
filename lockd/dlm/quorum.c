/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/dlm/quorum.h"

#include <corosync/quorum.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#define POLL_MS 200

static bool is_quorate(void)
{
	quorum_handle_t handle;
	uint32_t type;
	int quorate = 0;

	if (quorum_initialize(&handle, NULL, &type) != CS_OK)
		return false;
	if (quorum_getquorate(handle, &quorate) != CS_OK)
		quorate = 0;
	quorum_finalize(handle);
	return quorate;
}

bool csv_dlm_wait_for_quorum(const char *lockspace, int hangup)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "/sys/kernel/dlm/%s", lockspace);
	while (access(path, F_OK) && !is_quorate())
		if (poll(&(struct pollfd){ .fd = hangup }, 1, POLL_MS) > 0)
			return false;
	return true;
}
