/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Claims: images that stand for a whole LUN, a VM's pass-through disk (SCSI.md).  The attribute CSV_XATTR_LUN says
 * which; only root can set it.  Who has the lease of the claim may write to the LUN, and the right there follows the
 * lease: it is taken under the lease's epoch after that is durable, before anybody is told that he may write.
 */
#ifndef CSV_LOCK_LUN_H
#define CSV_LOCK_LUN_H

#include "fs/meta/inode.h"
#include "lib/scsi/lun.h"

struct csv_claim {
	char lun[CSV_LUN_ID_SIZE]; /* which one the image stands for; empty: none, it is an image like any other */
	bool one_path;		   /* lib/scsi/lun.h, csv_lun_key() */
};

/* What an image stands for. NODATA: it is one like any other; what csv_xattr_get() says. inode.I held. */
enum csv_err csv_claim_read(struct csv_fs *fs, struct csv_iref image, struct csv_claim *claim);
/* Its holder's key in this epoch of its lease; 0: no key has room for that many. */
uint64_t csv_claim_key(const struct csv_fs *fs, struct csv_iref image, const struct csv_claim *claim, uint64_t epoch);

#endif
