/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the daemon does for a mount whose csvfs has crashed.  Its locks are the machine's (lockd/core/restart.c). */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lockd/daemon/daemon.h"
#include "lockd/daemon/paths.h"

void csv_restart_follow(struct csv_peer *fs, const struct csv_msg *msg)
{
	bool now = fs->daemon->machine && csv_machine_restarting(fs->daemon->machine, fs->id);

	if (now && !fs->restart_sec) {
		fs->restart_sec = time(NULL);
		fs->ended_ms = 0;
		fs->slot = msg->slot.slot;
		fs->incarnation = msg->slot.incarnation;
		csv_paths_restarting(fs);
		csv_admin_restarting(fs);
	} else if (!now && fs->restart_sec) {
		/* The successor lists its handles anew.  The dead process may have read a name without noting it. */
		fs->restart_sec = 0;
		csv_registry_peer_gone(fs);
		csv_registry_greet(fs);
	}
}

void csv_restart_status(const struct csv_peer *fs, struct csv_peer *admin, uint64_t seq)
{
	struct csv_msg msg = { .type = CSV_MSG_STATUS_VOLUME, .seq = seq };
	struct csv_msg_volume *v = &msg.volume;
	struct csv_msg_view view;

	memcpy(v->uuid, fs->hello.uuid, sizeof(v->uuid));
	memcpy(v->name, fs->hello.volume, sizeof(v->name));
	memcpy(v->mount, fs->hello.mount, sizeof(v->mount));
	memcpy(v->lun, fs->hello.lun, sizeof(v->lun));
	snprintf(v->state, sizeof(v->state), "paused");
	snprintf(v->reason, sizeof(v->reason), "csvfs has crashed, and a new one is taking the mount over");
	v->since_sec = fs->restart_sec;
	v->slot = fs->slot;
	v->incarnation = fs->incarnation;
	csv_machine_view(fs->daemon->machine, fs->hello.uuid, &view);
	snprintf(v->engine, sizeof(v->engine), "%s", csv_lock_engine_name((enum csv_lock_engine)view.engine));
	csv_peer_send(admin, &msg);
}
