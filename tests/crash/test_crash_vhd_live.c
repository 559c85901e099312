/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Adds a layer to a chain that a guest writes, and merges the layers again.  After a power cut at any point the chain
 * must hold all that was flushed, and the merges must work when they are run again.  An exchange of names is atomic.
 */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "tests/support/seed.h"
#include "tests/support/vhd_rig.h"

#define STATES 4 /* the last flushed content, and that after each later change */
#define WRITES_IN_MERGE 8

static struct {
	struct rig_content states[STATES];
	unsigned nstates, points;
	uint64_t rng;
	char top[64]; /* the name that always holds the present state */
} run;

struct guest {
	struct rig *r;
	struct csv_vhd *d;
	unsigned writes_left;
	_Atomic bool stop;
};

static struct mem_file *file_of(struct guest *g, unsigned layer)
{
	struct csv_vhd_info info;

	RIG_OK(g->r, csv_vhd_info(g->d, layer, &info, &g->r->why));
	return (struct mem_file *)info.file;
}

static void exchange_names(struct mem_file *a, struct mem_file *b)
{
	char name[sizeof(a->name)];

	memcpy(name, a->name, sizeof(name));
	memcpy(a->name, b->name, sizeof(name));
	memcpy(b->name, name, sizeof(name));
}

static struct csv_vhd *open_top(struct rig *r)
{
	struct csv_vhd *d;
	unsigned i = 0;

	while (strcmp(r->files[i].name, run.top) != 0)
		i++;
	RIG_OK(r, vrig_open_file(r, i, CSV_VHD_WRITE, true, &d));
	return d;
}

static enum csv_err merge(struct guest *g, unsigned layer, const struct csv_vhd_progress *p)
{
	struct mem_file *child = file_of(g, layer), *parent = file_of(g, layer + 1);
	enum csv_err err = csv_vhd_merge_check(g->d, layer, &g->r->why), ended;

	if (!err)
		err = csv_vhd_merge_begin(g->d, layer, &g->r->why);
	if (!err)
		err = csv_vhd_merge_copy(g->d, p, &g->r->why);
	if (!err)
		err = csv_vhd_merge_finish(g->d, &g->r->why);
	if (!err)
		exchange_names(child, parent);
	if (!err && !layer)
		g->d = csv_vhd_pop(g->d);
	ended = csv_vhd_merge_end(g->d, &g->r->why);
	return err ? err : ended;
}

static void merge_all_and_compare(struct guest *g)
{
	for (unsigned depth; (depth = csv_vhd_depth(g->d)) > 1;)
		RIG_OK(g->r, merge(g, depth - 2, NULL));
	assert_true(vrig_matches(g->r, g->d));
	RIG_OK(g->r, csv_vhd_close(g->d, &g->r->why));
	g->d = open_top(g->r);
	assert_true(vrig_matches(g->r, g->d));
	csv_vhd_close(g->d, NULL);
}

static void cut(struct rig *live)
{
	struct guest g = { .r = vrig_copy(live, &run.rng) };

	run.points++;
	g.d = open_top(g.r);
	assert_true(vrig_read(g.r, g.d, &g.r->model));
	for (size_t at = 0; at < sizeof(g.r->model); at += 512) {
		unsigned i = 0;

		while (i < run.nstates && memcmp((char *)&g.r->model + at, (char *)&run.states[i] + at, 512) != 0)
			i++;
		assert_true(i < run.nstates);
	}
	if (run.points % 8)
		csv_vhd_close(g.d, NULL);
	else
		merge_all_and_compare(&g);
	vrig_free(g.r);
}

static void flushed(struct rig *r)
{
	run.states[0] = r->model;
	run.nstates = 1;
}

static void write_once(struct guest *g)
{
	struct rig_op op;

	if (run.nstates == STATES) {
		RIG_OK(g->r, csv_vhd_flush(g->d, &g->r->why));
		flushed(g->r);
	}
	vrig_choose(g->r, &op);
	run.states[run.nstates++] = g->r->model;
	RIG_OK(g->r, vrig_apply(g->r, g->d, &op));
}

/* The copy visits many extents, so the writes land both behind it and ahead of it. */
static bool write_during_copy(void *arg, uint64_t done, uint64_t total)
{
	struct guest *g = arg;

	if (g->writes_left && (done == total || csv_rng_next(&run.rng) % 4 == 0)) {
		g->writes_left--;
		write_once(g);
	}
	return true;
}

static void checkpoint(struct guest *g)
{
	struct mem_file *old = file_of(g, 0), *new = &g->r->files[RIG_FILES - 1];
	struct csv_vhd *child;

	snprintf(new->name, sizeof(new->name), "frozen.%s", csv_vhd_format_name(g->r->spec.format));
	RIG_OK(g->r, csv_vhd_prepare_child(g->d, &new->file, new->name, &child, &g->r->why));
	write_once(g);
	RIG_OK(g->r, csv_vhd_flush_for_child(g->d, child, &g->r->why));
	flushed(g->r);
	exchange_names(old, new);
	csv_vhd_push(g->d, child);
	g->d = child;
	write_once(g);
	RIG_OK(g->r, csv_vhd_seal_parent(g->d, &g->r->why));
}

static void start(struct guest *g, unsigned kind, uint64_t seed)
{
	*g = (struct guest){ .r = vrig_new(&vrig_kinds[kind], seed) };
	run.rng = seed;
	memcpy(run.top, g->r->files[g->r->depth - 1].name, sizeof(run.top));
	g->d = open_top(g->r);
	vrig_work(g->r, g->d, 6);
	RIG_OK(g->r, csv_vhd_flush(g->d, &g->r->why));
	flushed(g->r);
}

/* Safety rules: V8 */
static void test_power_cuts(void **state)
{
	const char *wanted = getenv("CRASH_N");
	uint64_t seed = test_seed(__func__);
	struct guest g;

	for (unsigned i = 0; i < RIG_KINDS || (wanted && run.points < strtoul(wanted, NULL, 0)); i++) {
		start(&g, i % RIG_KINDS, seed + i);
		vrig_record(g.r, cut);
		checkpoint(&g);
		for (unsigned depth; (depth = csv_vhd_depth(g.d)) > 1;) {
			write_once(&g);
			g.writes_left = WRITES_IN_MERGE;
			RIG_OK(g.r, merge(&g, depth - 2, &(struct csv_vhd_progress){ write_during_copy, &g }));
			cut(g.r);
			assert_true(vrig_matches(g.r, g.d));
		}
		RIG_OK(g.r, csv_vhd_close(g.d, &g.r->why));
		vrig_free(g.r);
	}
	printf("# %s: %u crash points\n", __func__, run.points);
}

/* The volume becomes full at every call of a merge in turn.  The same open disk must then finish the merge. */
static void test_full_volume(void **state)
{
	uint64_t seed = test_seed(__func__);
	unsigned failures = 0;
	struct guest g;

	for (unsigned i = 0; i < 4; i++) {
		bool failed = true;

		for (uint64_t n = 1; failed; n += 1 + n / 8) {
			start(&g, i / 2 ? 7 : 2, seed + i);
			checkpoint(&g);
			g.r->fail_with = CSV_NOSPC;
			g.r->fail_at = g.r->calls + n;
			failures += merge(&g, i % 2, NULL) == CSV_NOSPC;
			failed = g.r->failed;
			g.r->fail_at = 0;
			assert_true(vrig_matches(g.r, g.d));
			vrig_work(g.r, g.d, 3);
			merge_all_and_compare(&g);
			vrig_free(g.r);
		}
	}
	assert_true(failures > 20);
}

static void test_a_child_of_an_older_state_is_refused(void **state)
{
	struct csv_vhd *child;
	struct guest g;

	start(&g, 5, test_seed(__func__));
	RIG_OK(g.r, csv_vhd_settle(g.d, &g.r->why));
	RIG_OK(g.r, csv_vhd_prepare_child(g.d, &g.r->files[1].file, "frozen.vhdx", &child, &g.r->why));
	write_once(&g);
	assert_int_equal(csv_vhd_flush_for_child(g.d, child, NULL), CSV_AGAIN);
	csv_vhd_close(child, NULL);
	csv_vhd_close(g.d, NULL);
	vrig_free(g.r);
}

static void *overwrite(void *arg)
{
	static _Atomic uint64_t seeds;
	struct guest *g = arg;
	uint64_t rng = ++seeds;
	uint8_t data[4096];

	for (unsigned i = 0; i < 200 || !g->stop; i++) {
		uint64_t dice = csv_rng_next(&rng), off = g->r->windows[dice % RIG_WINDOWS] + (dice >> 8) % 24 * 512;

		memset(data, (int)(dice >> 16), sizeof(data));
		if (dice >> 61 ? csv_vhd_write(g->d, data, sizeof(data), off, NULL)
			       : csv_vhd_discard(g->d, off, sizeof(data), NULL))
			abort();
	}
	return NULL;
}

/* Overlapping writes must reach the parent in the same order as the child. */
/* Safety rules: V8 */
static void test_threads_write_during_a_merge(void **state)
{
	uint64_t seed = test_seed(__func__);
	pthread_t threads[3];
	struct guest g;

	for (unsigned round = 0; round < 40 * RIG_KINDS; round++) {
		start(&g, round % RIG_KINDS, seed + round);
		checkpoint(&g);
		for (unsigned i = 0; i < 3; i++)
			assert_int_equal(pthread_create(&threads[i], NULL, overwrite, &g), 0);
		if (csv_vhd_depth(g.d) > 2)
			RIG_OK(g.r, merge(&g, 1, NULL));
		RIG_OK(g.r, csv_vhd_merge_begin(g.d, 0, &g.r->why));
		RIG_OK(g.r, csv_vhd_merge_copy(g.d, NULL, &g.r->why));
		g.stop = true;
		for (unsigned i = 0; i < 3; i++)
			pthread_join(threads[i], NULL);
		assert_true(vrig_read(g.r, g.d, &g.r->model));
		RIG_OK(g.r, csv_vhd_merge_finish(g.d, &g.r->why));
		g.d = csv_vhd_pop(g.d);
		assert_true(vrig_matches(g.r, g.d));
		RIG_OK(g.r, csv_vhd_close(g.d, &g.r->why));
		vrig_free(g.r);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_power_cuts),
		cmocka_unit_test(test_full_volume),
		cmocka_unit_test(test_a_child_of_an_older_state_is_refused),
		cmocka_unit_test(test_threads_write_during_a_merge),
	};

	return cmocka_run_group_tests_name("crash-vhd-live", tests, NULL, NULL);
}
