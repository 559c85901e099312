/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Claims of pass-through disks as csvadm makes and finds them: NAME.lun in the root directory of a mounted volume. */
#ifndef CSV_TOOLS_CLAIMS_H
#define CSV_TOOLS_CLAIMS_H

#include "csv/disk.h"
#include "lib/scsi/lun.h"
#include "tools/csvadm/csvadm.h"

#define CSV_CLAIM_SUFFIX ".lun"
#define CSV_CLAIM_NAME_SIZE 128u

struct csv_claim_file {
	char name[CSV_CLAIM_NAME_SIZE]; /* without the suffix */
	char path[1024];
	char id[CSV_LUN_ID_SIZE];       /* of the LUN */
};

/* Calls fn with each claim of the volume mounted on `dir`, until it returns false. */
typedef bool (*csv_claims_fn)(void *arg, const struct csv_claim_file *f);
enum csv_err csv_claims_each(const char *dir, csv_claims_fn fn, void *arg, struct csv_why *why);
/* By name, with or without the suffix. NOENT. */
enum csv_err csv_claim_find(const char *dir, const char *name, struct csv_claim_file *f, struct csv_why *why);

/* Names of the LUNs for which handles stand, these as `handle list`, volumes as `status` has them; the caller's to drop. */
json_t *csv_claims_luns(const json_t *handles, const json_t *volumes);

/*
 * Opens a LUN that is to be passed through, for this process alone; *dev is to be closed.  USAGE: iscsi://, no block device; BUSY:
 * mounted, or in use otherwise; FOREIGN: a csvfs volume is on it; NOTSUP: no reservations, no name, or not the device that
 * VMs would get.
 */
enum csv_err csv_claim_lun(const char *lun, struct csv_bdev **dev, char id[CSV_LUN_ID_SIZE], struct csv_why *why);
/* Takes it and gives it back: whether the target does what is needed, and nobody is registered there. */
enum csv_err csv_claim_try(struct csv_bdev *dev, const char *id, struct csv_why *why);
/* Makes the claim; whole, or not at all. EXIST: the name is taken, or the LUN is registered on this volume already. */
enum csv_err csv_claim_make(const char *dir, const char *name, const char *id, struct csv_claim_file *f,
			    struct csv_why *why);

#endif
