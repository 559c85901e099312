/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The state of every mount's path to its LUN, and the relays that the mounts offer (F7).
 *
 * Each csvfs reports its own.  csvlockd multicasts that in the group of facts.c, and gives each of its csvfs the list for
 * its volume.  None of this is replicated state, and no safety depends on it.  csvlockd carries no relayed byte.
 */
#ifndef CSV_LOCKD_PATHS_H
#define CSV_LOCKD_PATHS_H

#include "lockd/daemon/daemon.h"

/* Another node's mount, or one of this node's. */
struct csv_known_path {
	struct csv_list link;
	uint32_t nodeid;
	uint64_t since_ms; /* when it got its state, by the monotonic clock */
	uint32_t lun_crc;  /* of its HELLO */
	struct csv_msg_path path;
};

/* ---- paths.c ---- */
/* PATH or RESET_NOTICE from a csvfs; false: another record. */
bool csv_paths_record(struct csv_peer *fs, const struct csv_msg *msg);
void csv_paths_restarting(struct csv_peer *fs); /* until its successor reports its path */
void csv_paths_peer_gone(struct csv_peer *fs); /* it is not in d->peers any more */
/* From the group: a message, a node that has left, and any change of its members. */
void csv_paths_take(struct csv_daemon *d, uint32_t nodeid, const void *body, size_t len);
void csv_paths_take_notice(struct csv_daemon *d, uint32_t nodeid, const void *uuid, size_t len);
void csv_paths_left(struct csv_daemon *d, uint32_t nodeid);
void csv_paths_repeat(struct csv_daemon *d);
/* Sends what corosync has not taken yet. */
void csv_paths_send(struct csv_daemon *d);
void csv_paths_forget(void);
/* The known mount of the volume after `before` (NULL: the first), or NULL. */
const struct csv_known_path *csv_paths_next(const uint8_t *uuid, const struct csv_known_path *before);
/* The route of one of this node's mounts. NONE: it has not reported one. */
enum csv_route csv_paths_route(const struct csv_peer *fs);
/* The name of a redirected node that has no other relay than this mount, or NULL. */
const char *csv_paths_dependent(const struct csv_peer *fs);
/*
 * F9.  Whether another node has this volume mounted from a LUN with another serial number.  The group itself
 * compares only the LUNs' names (lockd/core/lun.c), which some targets derive from the LUN's number.
 */
bool csv_paths_other_lun(const struct csv_daemon *d, const struct csv_msg_hello *h);
/* True if the slot is live, and every other live mount of the volume has reported that it has no path. */
bool csv_paths_outage(struct csv_daemon *d, const uint8_t *uuid, uint32_t slot);
/* Sends a REDIRECT_ITEM for each redirected mount of the other nodes. */
void csv_paths_list_redirected(struct csv_peer *admin, uint64_t seq);

/* ---- blockers.c: the nodes that keep this one waiting ---- */
void csv_blockers_request(struct csv_peer *admin, uint64_t seq); /* WAIT_LIST */
void csv_blockers_beat(struct csv_daemon *d);			 /* logs them */

#endif
