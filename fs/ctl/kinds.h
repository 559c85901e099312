/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The two kinds of mount: lock=local (local.c) and the cluster (cluster.c). */
#ifndef CSV_CTL_KINDS_H
#define CSV_CTL_KINDS_H

#include "fs/mount.h"

extern const struct csv_mount_kind csv_mount_local;
extern const struct csv_mount_kind csv_mount_cluster;

/* What a mount with lock=local has on a LUN.  A key of 0: it is on a file. */
struct csv_local_claim {
	uint64_t key;
	uint8_t slot0[CSV_BLOCK_SIZE]; /* read-only: the block as it was */
};
void csv_local_claim(struct csv_mount *m, struct csv_local_claim *claim);
enum csv_err csv_local_resume(struct csv_mount *m, const struct csv_local_claim *claim, struct csv_why *why);

#endif
