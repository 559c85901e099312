/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the parts of the probe share. */
#ifndef CSV_TOOLS_LUN_PROBING_H
#define CSV_TOOLS_LUN_PROBING_H

#include "lib/scsi/pr.h"
#include "tools/csvadm/lun/probe.h"

#define TYPE CSV_PR_WRITE_EXCLUSIVE_ALL_REG

/* A session, and the key that it uses. */
#define KEY_PREFIX 0xC5F0ull /* neither a slot's (csv_slot_pr_key) nor likely another's */

struct way {
	struct csv_scsi_port port;
	struct csv_bdev *dev;
	uint64_t key;
};

struct probe {
	struct way own;
	const struct csv_lun_test *how;
	struct csv_lun_report *r;
	uint8_t *block; /* the last one's content */
};

void csv_probe_way(struct way *w, struct csv_bdev *dev);
struct csv_scsi_cmd csv_probe_last_block(struct probe *p, uint8_t opcode, void *data, size_t len, bool to_target);
/* Needs a reservation that is this host's, or a standing one.  It leaves no key of another session. */
enum csv_err csv_probe_hosts(struct probe *p);
/* Read the last block into p->block, and write it back. */
enum csv_err csv_probe_read(struct probe *p);
enum csv_scsi_answer csv_probe_write(struct probe *p, struct way *w);
/* pair.c.  The leader needs its own reservation, and changes its key. */
enum csv_err csv_probe_lead(struct probe *p);
enum csv_err csv_probe_follow(struct probe *p);

#endif
