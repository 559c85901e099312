/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Who may ask what at the socket.
 *
 * Root, and whom csvlockd itself runs as, may do everything.  Members of the group of csvfs.conf, if there is one, may
 * look, and nothing else: every other request ends a VM, a mount or a node, or says in whose name files are written
 * (VM_SET), and a csvfs is believed whatever it declares.  The mode of the socket lets nobody else in; what the kernel
 * says of the other end guards against a mode, or a directory, that somebody has loosened.
 */
#include <errno.h>
#include <grp.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/client/stats.h"
#include "lib/host/peer.h"
#include "lockd/daemon/daemon.h"

enum csv_err csv_access_group(struct csv_daemon_conf *conf, const char *name, struct csv_why *why)
{
	const struct group *g;

	if (!*name)
		return CSV_OK;
	g = getgrnam(name);
	if (!g)
		return csv_fail(why, CSV_INVAL, "make it (groupadd), or mend [node] group in csvfs.conf",
				"there is no group %.60s", name);
	conf->gid = g->gr_gid;
	conf->has_group = true;
	return CSV_OK;
}

enum csv_err csv_access_socket(const struct csv_daemon_conf *conf, const char *path)
{
	if (conf->has_group && chown(path, (uid_t)-1, conf->gid))
		return csv_err_from_errno(errno);
	return chmod(path, conf->has_group ? 0660 : 0600) ? csv_err_from_errno(errno) : CSV_OK;
}

void csv_access_stats(const struct csv_daemon_conf *conf)
{
	struct sockaddr_un folder;
	enum csv_err err = csv_stats_make_folder(conf->run_dir, &folder);

	if (!err && (chown(folder.sun_path, (uid_t)-1, conf->has_group ? conf->gid : getegid()) ||
		     chmod(folder.sun_path, conf->has_group ? 0750 : 0700)))
		err = csv_err_from_errno(errno);
	if (err)
		csv_warn("cannot set the permissions of %s/stats: %s", conf->run_dir, csv_err_text(err));
}

enum csv_access csv_access_of(const struct csv_daemon_conf *conf, int s, struct ucred *cred)
{
	socklen_t len = sizeof(*cred);

	if (getsockopt(s, SOL_SOCKET, SO_PEERCRED, cred, &len))
		return CSV_ACCESS_NONE;
	if (cred->uid == 0 || cred->uid == geteuid())
		return CSV_ACCESS_ALL;
	if (conf->has_group && csv_peer_in_group(s, cred, conf->gid))
		return CSV_ACCESS_LOOK;
	return CSV_ACCESS_NONE;
}

bool csv_access_may(enum csv_access access, enum csv_role role, uint32_t type)
{
	if (access == CSV_ACCESS_ALL)
		return true;
	if (access == CSV_ACCESS_NONE || role != CSV_ROLE_ADMIN)
		return false;
	switch (type) {
	case CSV_MSG_HELLO:
	case CSV_MSG_STATUS:
	case CSV_MSG_NODE_LIST:
	case CSV_MSG_NODE_FACTS:
	case CSV_MSG_LOCK_LIST:
	case CSV_MSG_BRL_LIST:
	case CSV_MSG_HANDLE_LIST:
	case CSV_MSG_HO_LIST:
	case CSV_MSG_COUNTERS:
	case CSV_MSG_WAIT_LIST:
		return true;
	default:
		return false;
	}
}
