/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Cuts the power after every change to a VHD or VHDX, and before every sync.  The container must then be sound, hold
 * all that was flushed, and show each other sector as it was at some moment since.  CRASH_N raises the number of
 * rounds.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "tests/support/seed.h"
#include "tests/support/vhd_rig.h"

#define STATES 5 /* the last flushed content, and that after each later change */
#define GROWTH (16 * KIB)

static struct {
	struct rig_content states[STATES];
	unsigned nstates, points, failures;
	uint64_t rng;
	bool merging, expect_failure;
} run;

static bool is_allowed(const struct rig_content *content)
{
	for (size_t at = 0; at < sizeof(*content); at += 512) {
		unsigned i = 0;

		while (i < run.nstates && memcmp((const char *)content + at, (char *)&run.states[i] + at, 512) != 0)
			i++;
		if (i == run.nstates)
			return false;
	}
	return true;
}

static bool growth_is_zero(struct rig *r, struct csv_vhd *d)
{
	struct csv_vhd_info info;
	uint8_t data[GROWTH];

	return !csv_vhd_info(d, 0, &info, NULL) &&
	       (info.size == r->spec.size ||
		(!csv_vhd_read(d, data, GROWTH, r->spec.size, NULL) && all_zero(data, GROWTH)));
}

/* The second half writes again, which would uncover stale space or stale bits, or repeats the merge. */
static bool survives(struct rig *r)
{
	struct csv_vhd *d;
	bool ok;

	if (vrig_open_file(r, r->depth - 1, CSV_VHD_READ, true, &d))
		return false;
	ok = vrig_read(r, d, &r->model) && is_allowed(&r->model) && growth_is_zero(r, d);
	csv_vhd_close(d, NULL);
	if (!ok || r->changes)
		return false;
	d = vrig_open(r, run.merging ? CSV_VHD_MERGE : CSV_VHD_WRITE);
	if (run.merging) {
		RIG_OK(r, csv_vhd_merge(d, NULL, &r->why));
		r->depth--;
	} else {
		vrig_work(r, d, 3);
	}
	RIG_OK(r, csv_vhd_close(d, &r->why));
	d = vrig_open(r, CSV_VHD_READ);
	ok = vrig_matches(r, d);
	csv_vhd_close(d, NULL);
	return ok;
}

static void cut(struct rig *live)
{
	struct rig *r;

	if (run.failures)
		return;
	r = vrig_copy(live, &run.rng);
	run.points++;
	run.failures += !survives(r);
	if (run.failures && !run.expect_failure)
		printf("# crash point %u of %s: %s\n", run.points, r->files[r->depth - 1].name, r->why.text);
	vrig_free(r);
}

static void flushed(struct rig *r)
{
	run.states[0] = r->model;
	run.nstates = 1;
}

static struct rig *start(unsigned kind, uint64_t seed)
{
	struct rig *r = vrig_new(&vrig_kinds[kind], seed);

	run.rng = seed;
	run.failures = 0;
	run.merging = false;
	flushed(r);
	return r;
}

static void write_and_flush(struct rig *r, bool drop_barrier)
{
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
	struct rig_op op;

	vrig_record(r, cut);
	for (unsigned round = 0; round < 4; round++) {
		while (run.nstates < STATES) {
			vrig_choose(r, &op);
			run.states[run.nstates++] = r->model;
			RIG_OK(r, vrig_apply(r, d, &op));
		}
		r->skip_next_sync = drop_barrier;
		RIG_OK(r, round == 2 ? csv_vhd_settle(d, &r->why) : csv_vhd_flush(d, &r->why));
		flushed(r);
		cut(r);
	}
	RIG_OK(r, csv_vhd_close(d, &r->why));
}

static void guest_writes(struct rig *r)
{
	write_and_flush(r, false);
}

/* Each writer flushes and does not settle, as in a handoff.  The next one finds the log's pages in place. */
static void handoffs(struct rig *r)
{
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
	struct rig_op op;

	vrig_record(r, cut);
	for (unsigned round = 0; round < 3; round++) {
		vrig_choose(r, &op);
		run.states[run.nstates++] = r->model;
		RIG_OK(r, vrig_apply(r, d, &op));
		RIG_OK(r, csv_vhd_flush(d, &r->why));
		flushed(r);
		csv_vhd_forget(d, true);
	}
	RIG_OK(r, csv_vhd_close(d, &r->why));
}

/* Grows the disk so far that its table moves, and then changes the parent's path and merges. */
static void administration(struct rig *r)
{
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE), *parent;
	bool large = r->spec.format == CSV_VHD_VHDX && r->spec.type != CSV_VHD_FIXED;

	vrig_work(r, d, 6);
	RIG_OK(r, csv_vhd_flush(d, &r->why));
	flushed(r);
	vrig_record(r, cut);
	RIG_OK(r, csv_vhd_grow(d, r->spec.size + (large ? 260 * KIB * MIB : 3 * MIB), &r->why));
	RIG_OK(r, csv_vhd_close(d, &r->why));
	if (r->depth == 1)
		return;
	RIG_OK(r, vrig_open_file(r, r->depth - 1, CSV_VHD_WRITE, false, &d));
	RIG_OK(r, vrig_open_file(r, r->depth - 2, CSV_VHD_READ, true, &parent));
	RIG_OK(r, csv_vhd_set_parent(d, parent, r->files[r->depth - 2].name, "/mnt/a/b", false, &r->why));
	RIG_OK(r, csv_vhd_close(parent, &r->why));
	RIG_OK(r, csv_vhd_close(d, &r->why));
	run.merging = true;
	d = vrig_open(r, CSV_VHD_MERGE);
	RIG_OK(r, csv_vhd_merge(d, NULL, &r->why));
	RIG_OK(r, csv_vhd_close(d, &r->why));
}

static void on_every_kind(const char *name, void (*workload)(struct rig *r))
{
	const char *wanted = getenv("CRASH_N");
	uint64_t seed = test_seed(name);

	run.points = 0;
	do {
		for (unsigned kind = 0; kind < RIG_KINDS; kind++) {
			struct rig *r = start(kind, seed++);

			workload(r);
			cut(r);
			vrig_free(r);
			assert_int_equal(run.failures, 0);
		}
	} while (wanted && run.points < strtoul(wanted, NULL, 0));
	printf("# %s: %u crash points\n", name, run.points);
}

/* Safety rules: V1, V2 */
static void test_guest_writes(void **state)
{
	on_every_kind(__func__, guest_writes);
}

/* Safety rules: V1 */
static void test_handoffs(void **state)
{
	on_every_kind(__func__, handoffs);
}

/* Safety rules: V5 */
static void test_grow_set_parent_merge(void **state)
{
	on_every_kind(__func__, administration);
}

/* Without the sync between data and tables, the same test must fail for both formats. */
/* Safety rules: V1 */
static void test_missing_barrier_is_found(void **state)
{
	uint64_t seed = test_seed(__func__);

	run.expect_failure = true;
	for (unsigned kind = 2; kind < RIG_KINDS; kind += 4) {
		run.failures = 0;
		for (unsigned i = 0; i < 40 && !run.failures; i++) {
			struct rig *r = start(kind, seed + i);

			write_and_flush(r, true);
			vrig_free(r);
		}
		assert_int_equal(run.failures, 1);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_guest_writes),
		cmocka_unit_test(test_handoffs),
		cmocka_unit_test(test_grow_set_parent_merge),
		cmocka_unit_test(test_missing_barrier_is_found),
	};

	return cmocka_run_group_tests_name("crash-vhd", tests, NULL, NULL);
}
