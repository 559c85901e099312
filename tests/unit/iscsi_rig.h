/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the tests of the iSCSI back end share: a tgtd for each test, initiators with their guard, and what they write. */
#ifndef CSV_TESTS_ISCSI_RIG_H
#define CSV_TESTS_ISCSI_RIG_H

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/bdev/bdev.h"
#include "tests/unit/tgt.h"

#define MIB (1ull << 20)
#define SIZE (64 * MIB)
#define BLOCK 4096u
#define ALIVE 'A'
#define FENCED 'F'
/* A limit or path time-out that is not meant to pass. It is below CSV_GUARD_NO_OWNER_MS. */
#define LONG_MS 25000

/* Whether there is a tgtd here that tests may start; else they are skipped, which counts as failed. */
extern bool rig_possible;

/* An initiator with its guard: its slot is alive as long as the first byte of its slot block says so. */
struct node {
	struct csv_bdev *dev;
	uint64_t key;
	atomic_int judged, paused, online, failed, fenced;
	atomic_uint_fast64_t state_ms; /* of the last change */
	const struct csv_relay *relay; /* that node_guard() offers; NULL: none */
	atomic_int redirected;
	unsigned outage_ms; /* for node_guard() */
};

uint64_t now_ms(void);
struct csv_bdev *open_lun(const char *lun);
/* Writes the block of a slot, as who fences or mounts does: ALIVE or FENCED. */
void mark_slot(struct csv_bdev *dev, uint64_t slot, char c);
/* Opens the LUN, registers and reserves; without a guard it does not come back after a loss. */
void node_register(struct node *n, uint64_t key);
void node_guard(struct node *n, unsigned path_timeout_ms);
void node_open(struct node *n, uint64_t key, unsigned path_timeout_ms); /* both */
void node_open_at(struct node *n, const char *lun, uint64_t key, unsigned path_timeout_ms); /* by another name */
void node_close(struct node *n);
/* Until *what is at least value; fails after so many ms. */
void wait_until(atomic_int *what, int value, unsigned ms);
void fill(void *buf, size_t len, uint64_t seed);
bool has_key(const struct csv_pr_status *st, uint64_t key);

/* Runs the tests of a program: setup and teardown give each of WITH_TGT a target of its own. */
int rig_setup(void **state);
int rig_teardown(void **state);
#define WITH_TGT(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)
#define RIG_RUN(tests) \
	({ \
		int failed; \
		rig_possible = tgt_enter(SIZE); \
		failed = cmocka_run_group_tests(tests, NULL, NULL); \
		tgt_leave(); \
		failed; \
	})
#define NEEDS_TGT() \
	do { \
		if (!rig_possible) \
			skip(); \
	} while (0)

#endif
