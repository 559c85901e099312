/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/peer.h"

#include <errno.h>
#include <stdlib.h>

bool csv_peer_in_group(int s, const struct ucred *cred, gid_t gid)
{
	socklen_t len = 0;
	bool found = false;
	gid_t *list;

	if (cred->gid == gid)
		return true;
	if (!getsockopt(s, SOL_SOCKET, SO_PEERGROUPS, NULL, &len) || errno != ERANGE)
		return false; /* none, or the kernel does not tell */
	list = malloc(len);
	if (list && !getsockopt(s, SOL_SOCKET, SO_PEERGROUPS, list, &len))
		for (size_t i = 0; i < len / sizeof(*list); i++)
			found |= list[i] == gid;
	free(list);
	return found;
}
