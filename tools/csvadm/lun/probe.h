/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What a LUN's target really honours, found by trying.  For a LUN that nobody uses: it registers a key and takes
 * reservations, and leaves content, keys and reservation as they were.
 */
#ifndef CSV_TOOLS_LUN_PROBE_H
#define CSV_TOOLS_LUN_PROBE_H

#include "lib/bdev/bdev.h"

#define CSV_LUN_TYPES 9              /* SPC-4 table 54 has 1 to 8 */

enum csv_proof { CSV_UNTRIED, CSV_PROVED, CSV_DISPROVED };

struct csv_lun_report {
	bool type[CSV_LUN_TYPES];    /* a reservation of that type was taken, seen and given back */
	enum csv_pr_type standing;   /* one that had been left there without keys: reservations could not be tried */
	enum csv_proof enforced;     /* a write of somebody who is not registered is refused */
	enum csv_proof second_host;  /* it registers, reserves and writes beside this one */
	enum csv_proof reconnect;    /* it logs in again, ends its old session, and writes */
	enum csv_proof redirect;     /* that login alone has ended the old session */
	enum csv_proof fence;        /* its writes are refused after a fence, also after a new login */
	bool second_name;            /* the second host had an initiator name of its own */
	bool preempt_abort;
	bool compare_write;
	bool unmap;
	bool aptpl;
	bool flush_fails;
	int tas;                     /* as from csv_lu_mode_bit() */
};

struct csv_lun_test {
	bool destructive;            /* the last MiB may be unmapped */
	enum { CSV_ALONE, CSV_LEADS, CSV_FOLLOWS } role; /* a follower fills in only what pair.c tests */
	unsigned wait_ms;            /* for each step of the other host */
};

/*
 * Errors: NOTSUP (no SCSI), BUSY (somebody is registered), CONFLICT (somebody came meanwhile), UNREACH, IO.
 * TIMEOUT: the other host is missing.  INTR: a blocked signal came while it waited for that.
 */
enum csv_err csv_lun_probe(struct csv_bdev *dev, const struct csv_lun_test *how, struct csv_lun_report *r,
			   struct csv_why *why);
/* If all registered keys are those of a probe, removes them and their reservation.  A killed probe leaves such keys. */
void csv_lun_clear_probes(struct csv_bdev *dev);

#endif
