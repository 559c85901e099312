/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A mount that is out reads the slot table again.  Its own device has ended for good, so a child process opens the LUN
 * read-only.  A read of a kernel disk can hang in the kernel, and that must not keep csvfs from exiting.
 */
#ifndef CSV_CTL_PROBE_H
#define CSV_CTL_PROBE_H

#include "fs/disk/super.h"
#include "lib/base/thread.h"

#define CSV_PROBE_OPTION "--read-slots"

struct csv_probe {
	char lun[1024];
	uint8_t uuid[16]; /* of the volume that is expected there */
	/* The answer. */
	enum csv_err err;
	struct csv_why why;
	uint32_t slots;
	struct csv_slot slot[CSV_SLOTS_MAX];
};

/* Fills in the answer.  It waits for as long as the child takes, or until `stop` is raised, which gives INTR. */
void csv_probe_run(struct csv_probe *p, struct csv_flag *stop);
/* The child's main(). */
int csv_probe_main(void);

#endif
