/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Byte-range locks from end to end: the ranges of two mounts (fs/lock/brl.h), csvlockd's machines on three nodes, and
 * records between them that take their time.
 */
#ifndef CSV_TESTS_RANGES_H
#define CSV_TESTS_RANGES_H

#include <stdio.h>

#include "fs/lock/brl.h"
#include "tests/unit/machine_rig.h"

#define RW_MOUNTS 2u
#define RW_HANDLES 3u
#define RW_ASKS (2 * RW_HANDLES) /* two threads ask through each handle */

/* What happens for a while; the seed says which. */
enum rw_trouble {
	RW_FROZEN, /* the third mount has died, and is not recovered */
	RW_LOST,   /* the first mount has no csvlockd */
	RW_ALONE,  /* the first node sees no other */
	RW_APART,  /* the image is another node's: the first mount's handles are set apart */
	RW_TROUBLES
};

struct rw_queue {
	struct csv_msg msg[512];
	unsigned head, tail;
};

struct rw_ask {
	struct csv_range_req q;
	bool open; /* not answered */
};

struct rw_mount {
	struct csv_ranges *ranges;
	struct rw_queue up, down; /* records to csvlockd, and from it */
	bool lost, quorate;
	bool restarting; /* it has crashed, and its successor has not declared yet */
	uint64_t handle[RW_HANDLES];
	struct rw_ask ask[RW_ASKS]; /* i: through handle[i % RW_HANDLES] */
};

extern struct rw {
	struct rig rig;
	struct rw_mount mount[RW_MOUNTS];
	uint64_t last_handle;
	enum rw_trouble trouble;
	bool plain;  /* the file is no image, so its delegations are turns */
	bool crashes;
	FILE *trace; /* NULL: none */
} rw;

void rw_open(uint64_t seed, FILE *trace, bool crashes); /* crashes: the first mount logs its locks for a successor */
void rw_close(void);
unsigned rw_pick(unsigned below); /* by the seed */
void rw_step(void);		  /* somebody does something, or a record arrives */
void rw_begin(void);		  /* the trouble */
void rw_end(void);
/* The first mount crashes, and a successor has its locks.  Returns the dead one's ranges, frozen, to be freed. */
struct csv_ranges *rw_crash(void);
void rw_repeat(void);  /* the successor is given the requests that were not answered */
void rw_declare(void); /* it declares, unless csvlockd was lost meanwhile */
void rw_settle(void); /* all records arrive, everybody is recovered */

#endif
