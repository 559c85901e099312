/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A mount's slot and reservation key, and the recovery of a dead mount's slot. */
#ifndef CSV_CTL_SLOT_H
#define CSV_CTL_SLOT_H

#include "fs/mount.h"

/*
 * The LUN's reservation: `key` registered and the type 7 made sure of (F1; fs/ctl/slot.c); the device's way back guarded by
 * our own slot block (F2), and what its owner does when the path's state changes (fs/ctl/cluster.c).
 */
enum csv_err csv_mount_register_key(struct csv_mount *m, uint64_t key, struct csv_why *why);
/* For a successor's rejoin(): registers the key again, unless the slot is fenced, and guards the device. */
enum csv_err csv_mount_resume_key(struct csv_mount *m, uint64_t key, struct csv_why *why);
/* Whether the target lists the key; without an answer not. */
bool csv_mount_key_is_listed(struct csv_mount *m, uint64_t key);
/* The guard taken off and our key removed.  A key that stays is told of in the log: what it is worth, who removes it. */
void csv_mount_drop_key(struct csv_mount *m, uint64_t key);
void csv_mount_guard(struct csv_mount *m, uint64_t key);
void csv_mount_path_state(void *arg, enum csv_path_state state, const char *reason);
bool csv_mount_path_paused(void *arg);
/* Makes *s a fenced slot, with the record that its node will show.  The caller writes it (fs/ctl/fence.c). */
void csv_mount_mark_fenced(struct csv_mount *m, struct csv_slot *s, uint32_t by_slot, const char *reason);
const char *csv_fence_reason_text(uint32_t reason); /* of an enum csv_out_reason; empty if it is not known */
/* Takes slot.N of our own slot EX and pins it. */
enum csv_err csv_mount_pin_slot(struct csv_mount *m);

/*
 * Replays one dead life of a slot and marks the slot clean (fs/ctl/recover.c): for lock=local before the mount, in a
 * cluster for csvlockd. in_use as in csv_replay(); that life must be fenced (or its host proved gone) already.
 * OK, and nothing touched: the disk knows a later life, so this one was recovered long ago.  STALE: only an earlier one.
 */
enum csv_err csv_recover_slot(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, uint32_t incarnation,
			      const struct csv_replay_ops *ops, struct csv_replay_result *res, struct csv_why *why);

#endif
