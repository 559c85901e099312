/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The volume's state for status (struct csv_health).  Any thread may call these. */
#ifndef CSV_CTL_STATE_H
#define CSV_CTL_STATE_H

#include "fs/mount.h"

struct csv_msg_view;
struct csv_msg_volume;
void csv_health_init(struct csv_mount *m);
void csv_health_out(struct csv_mount *m, enum csv_err err, const char *reason); /* the first one counts */
/* What csvlockd has said of this mount's fence.  It stands until the record has been read. */
void csv_health_fence_reason(struct csv_mount *m, const char *reason);
/* The record of this mount's fence has been read. */
void csv_health_fenced(struct csv_mount *m, const struct csv_fence_record *f);
/* Keeps the record if it is this node's, and the latest so far. */
void csv_health_earlier_fence(struct csv_mount *m, const struct csv_fence_record *f);
void csv_health_remount(struct csv_mount *m, const struct csv_remount_wait *w);
void csv_health_path(struct csv_mount *m, bool waits, const char *reason);
void csv_health_through(struct csv_mount *m, const char *node); /* before csv_health_redirected() */
void csv_health_redirected(struct csv_mount *m, const char *reason); /* until csv_health_path() */
void csv_health_full(struct csv_mount *m, bool waits); /* the journal waits for space at the array */
void csv_health_lockd(struct csv_mount *m, bool lost);
void csv_health_view(struct csv_mount *m, const struct csv_msg_view *v);
/* This node has given volume.0 up, or has it again; who wanted it, told before. Then: what the node that has it says of it. */
void csv_health_quiet(struct csv_mount *m, bool quiet);
void csv_health_wanted(struct csv_mount *m, const char *node);
void csv_health_frozen(struct csv_mount *m, const char *text); /* NULL: no more */
/* The superblock in memory may have another name than before: from now on the volume is known by it. */
void csv_health_named(struct csv_mount *m);
/*
 * Once a second.  A state in which something is waited for is logged again when it has lasted for 4, 8, 16, 32, 64
 * seconds and then each 64, with what is waited for by now.  Returns the seconds if it was logged, else 0.
 */
unsigned csv_health_tick(struct csv_mount *m);
/* Name, place, state, reason and since; then the counters too, while the mount is open. Waits for no I/O. */
void csv_mount_status_brief(struct csv_mount *m, struct csv_msg_volume *v);
void csv_mount_status(struct csv_mount *m, struct csv_msg_volume *v);
void csv_mount_status_fence(struct csv_mount *m, struct csv_msg_out *out);
const char *csv_volume_state_name(enum csv_volume_state state);

#endif
