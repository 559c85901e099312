/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names and modes of cluster locks, as fs/, lockd/ and the messages use them. LOCKING.md has the order (L7). */
#ifndef CSV_LOCK_H
#define CSV_LOCK_H

#include <stdbool.h>
#include <stdint.h>

/* The numbers travel between nodes.  The order in which an operation takes several is csv_res_rank()'s (L7). */
enum csv_res_type {
	CSV_RES_NONE = 0,
	CSV_RES_MOUNT,      /* id 0: held EX while a node mounts */
	CSV_RES_SLOT,       /* id: slot number; held EX for the life of the mount; covers slot and orphan blocks */
	CSV_RES_RENAME,     /* id 0: EX for renames that move a directory */
	CSV_RES_INODE,      /* id: inode's block number; metadata of one inode */
	CSV_RES_OPEN,       /* id: inode; PR while a node has it open (U4) */
	CSV_RES_LEASE,      /* id: inode; EX as long as the node holds the image's lease (H1) */
	CSV_RES_AG,         /* id: number of the allocation group */
	CSV_RES_VOLUME,     /* id 0: PR: this node may write to the LUN; EX: nobody else does; covers the superblock */
	CSV_RES_TYPES
};

/* Place of a type in the lock order: lower ones first, within a type by number (L7). */
static inline unsigned csv_res_rank(enum csv_res_type type)
{
	return type == CSV_RES_MOUNT ? 0 : type == CSV_RES_VOLUME ? 1 : (unsigned)type;
}

/*
 * Locks that a node needs to become a mount, and gives up last.  csvlockd grants them whatever the engine is, and, where
 * nobody lives, also before the dead are recovered: who is about to mount is the one to do that.
 */
static inline bool csv_res_mounting(enum csv_res_type type)
{
	return type == CSV_RES_MOUNT || type == CSV_RES_SLOT || type == CSV_RES_VOLUME;
}

struct csv_res {
	enum csv_res_type type;
	uint64_t id;
};

static inline struct csv_res csv_res(enum csv_res_type type, uint64_t id)
{
	return (struct csv_res){ type, id };
}

static inline bool csv_res_eq(struct csv_res a, struct csv_res b)
{
	return a.type == b.type && a.id == b.id;
}

/*
 * Who grants the locks of a volume, apart from those of csv_res_mounting(), which are always csvlockd's: its own engine on
 * corosync's total order, or the kernel's DLM.  All nodes that have a volume mounted use the same.
 */
enum csv_lock_engine { CSV_ENGINE_AUTO = 0, CSV_ENGINE_CPG, CSV_ENGINE_DLM, CSV_ENGINES };
const char *csv_lock_engine_name(enum csv_lock_engine e); /* "auto", "cpg", "dlm" */

/* Modes as in the DLM. csvfs itself uses NL, PR and EX. */
enum csv_mode { CSV_NL = 0, CSV_CR = 1, CSV_CW = 2, CSV_PR = 3, CSV_PW = 4, CSV_EX = 5 };

/* Whether two different holders may have these at once (the DLM's matrix). */
bool csv_mode_compatible(enum csv_mode a, enum csv_mode b);
/* Whether holding `have` covers a need of `want`. */
bool csv_mode_covers(enum csv_mode have, enum csv_mode want);
/* The one of them that covers the other; EX if neither does. */
enum csv_mode csv_mode_join(enum csv_mode a, enum csv_mode b);
const char *csv_mode_name(enum csv_mode mode);          /* "NL" .. "EX" */
const char *csv_res_type_name(enum csv_res_type type);  /* "mount", "slot", "inode", ... */

#endif
