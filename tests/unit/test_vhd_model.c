/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Workloads on every kind of VHD and VHDX, compared with a model: alone, with failing I/O, and in threads. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "tests/support/seed.h"
#include "tests/support/vhd_rig.h"

static void assert_file_matches(struct rig *r)
{
	struct csv_vhd *d = vrig_open(r, CSV_VHD_READ);

	assert_true(vrig_matches(r, d));
	RIG_OK(r, csv_vhd_close(d, &r->why));
}

static void compact_top(struct rig *r)
{
	struct mem_file *top = &r->files[r->depth - 1], *out = &r->files[RIG_FILES - 1];
	struct csv_vhd *d = vrig_open(r, CSV_VHD_READ);
	struct csv_vhd_info before, after;
	struct mem_image old = top->now;

	RIG_OK(r, csv_vhd_info(d, 0, &before, &r->why));
	RIG_OK(r, csv_vhd_compact(d, &out->file, NULL, &r->why));
	RIG_OK(r, csv_vhd_close(d, &r->why));
	top->now = out->now;
	out->now = old;
	d = vrig_open(r, CSV_VHD_READ);
	RIG_OK(r, csv_vhd_info(d, 0, &after, &r->why));
	assert_true(same_id(&before.id, &after.id) && vrig_matches(r, d));
	RIG_OK(r, csv_vhd_close(d, &r->why));
}

static void test_random_work(void **state)
{
	uint64_t seed = test_seed(__func__);

	for (unsigned kind = 0; kind < RIG_KINDS; kind++) {
		struct rig *r = vrig_new(&vrig_kinds[kind], seed + kind);
		struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);

		for (unsigned round = 0; round < 20; round++) {
			vrig_work(r, d, 1 + round);
			assert_true(vrig_matches(r, d));
			RIG_OK(r, round % 3 ? csv_vhd_flush(d, &r->why) : csv_vhd_settle(d, &r->why));
			assert_file_matches(r);
			if (round % 2)
				csv_vhd_forget(d, true);
		}
		RIG_OK(r, csv_vhd_close(d, &r->why));
		if (r->depth > 1 || r->spec.type != CSV_VHD_FIXED)
			compact_top(r);
		while (r->depth > 1) {
			d = vrig_open(r, CSV_VHD_MERGE);
			RIG_OK(r, csv_vhd_merge(d, NULL, &r->why));
			RIG_OK(r, csv_vhd_close(d, &r->why));
			r->depth--;
			assert_file_matches(r);
		}
		vrig_free(r);
	}
}

static void test_every_block_size(void **state)
{
	for (unsigned format = CSV_VHD_VHD; format <= CSV_VHD_VHDX; format++) {
		for (uint32_t block = format == CSV_VHD_VHD ? 512 : MIB; block <= 256 * MIB; block *= 2) {
			struct rig_kind kind = { { format, CSV_VHD_DYNAMIC, MAX(block, 8 * MIB), block }, 2 };
			struct rig *r = vrig_new(&kind, block);
			struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);

			vrig_work(r, d, 10);
			RIG_OK(r, csv_vhd_close(d, &r->why));
			assert_file_matches(r);
			vrig_free(r);
		}
	}
}

/* Returns whether the n-th call was reached.  After the fault the change is repeated, and nothing may be missing. */
static bool fail_nth_call(struct rig *r, uint64_t n, enum csv_err fault)
{
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
	struct rig_content content;
	struct rig_op op;

	r->fail_with = fault;
	r->fail_at = r->calls + n;
	for (unsigned i = 0; i < 3; i++) {
		enum csv_err err;

		vrig_choose(r, &op);
		err = vrig_apply(r, d, &op);
		if (!err)
			err = csv_vhd_flush(d, &r->why);
		if (!err)
			continue;
		assert_true(r->failed);
		assert_int_equal(err, fault);
		r->fail_at = 0;
		assert_true(vrig_read(r, d, &content));
		if (fault != CSV_NOSPC) {
			csv_vhd_close(d, NULL);
			d = vrig_open(r, CSV_VHD_WRITE);
		}
		RIG_OK(r, vrig_apply(r, d, &op));
	}
	r->fail_at = 0;
	RIG_OK(r, csv_vhd_close(d, &r->why));
	assert_file_matches(r);
	return r->failed;
}

/* Safety rules: V3 */
static void test_full_volume_and_io_errors(void **state)
{
	uint64_t seed = test_seed(__func__);

	for (unsigned i = 0; i < 2 * RIG_KINDS; i++) {
		struct rig *base = vrig_new(&vrig_kinds[i / 2], seed + i);
		bool reached = true;

		for (uint64_t n = 1; reached; n++) {
			struct rig *r = vrig_copy(base, NULL);

			reached = fail_nth_call(r, n, i % 2 ? CSV_NOSPC : CSV_IO);
			vrig_free(r);
		}
		vrig_free(base);
	}
}

/* The writes dirty more pages than the cache may hold, and more than fit in one log entry. */
static void test_64_tib(void **state)
{
	struct rig *r = vrig_new(&(struct rig_kind){ { CSV_VHD_VHDX, CSV_VHD_DYNAMIC, 64ull << 40, MIB }, 1 }, 1);
	uint64_t calls = r->calls, step = (64ull << 40) / 600, value;
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
	struct csv_vhd_extent e;

	assert_in_range(r->calls - calls, 1, 16);
	assert_false(csv_vhd_try_map(d, 0, 8, false, &e));
	for (uint64_t i = 0; i < 600; i++)
		RIG_OK(r, csv_vhd_write(d, &i, sizeof(i), i * step, &r->why));
	calls = r->calls;
	assert_true(csv_vhd_try_map(d, 599 * step, 8, true, &e));
	mem_read(&r->files[0].now, &value, sizeof(value), e.file_off);
	assert_int_equal(value, 599);
	assert_false(csv_vhd_try_map(d, 599 * step + MIB, 8, true, &e));
	assert_int_equal(r->calls, calls);
	RIG_OK(r, csv_vhd_flush(d, &r->why));
	csv_vhd_forget(d, false);
	for (uint64_t i = 0; i < 600; i++) {
		RIG_OK(r, csv_vhd_read(d, &value, sizeof(value), i * step, &r->why));
		assert_int_equal(value, i);
	}
	assert_int_equal(csv_vhd_write(d, &value, 1, 0, NULL), CSV_ROFS);
	RIG_OK(r, csv_vhd_close(d, &r->why));
	vrig_free(r);
}

#define THREADS 4u
#define STRIPE 768u /* neighbours share a sector */

struct worker {
	pthread_t thread;
	struct rig *r;
	struct csv_vhd *d;
	unsigned number, errors;
};

static void *work(void *arg)
{
	struct worker *w = arg;
	uint8_t data[STRIPE];
	struct csv_vhd_extent e;

	for (unsigned i = 0; i < 60; i++) {
		unsigned window = i % RIG_WINDOWS, at = (i % 5 * THREADS + w->number) * STRIPE;
		uint8_t *model = w->r->model.window[window] + at;
		uint64_t off = w->r->windows[window] + at;
		size_t len = i % 2 && at % 512 == 0 ? 512 : STRIPE;

		memset(model, (int)(i + w->number + 1), len);
		w->errors += csv_vhd_write(w->d, model, len, off, NULL) ||
			     csv_vhd_read(w->d, data, STRIPE, off, NULL) || memcmp(data, model, STRIPE) != 0;
		w->errors += csv_vhd_try_map(w->d, off, len, false, &e) && (!e.data || e.layer);
		w->errors += i % 7 == w->number && csv_vhd_flush(w->d, NULL);
		w->errors += i == 30 && csv_vhd_grow(w->d, w->r->spec.size + MIB, NULL);
	}
	return NULL;
}

static void test_threads(void **state)
{
	for (unsigned kind = 0; kind < RIG_KINDS; kind++) {
		struct rig *r = vrig_new(&vrig_kinds[kind], kind);
		struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
		struct worker workers[THREADS];

		for (unsigned i = 0; i < THREADS; i++) {
			workers[i] = (struct worker){ .r = r, .d = d, .number = i };
			assert_int_equal(pthread_create(&workers[i].thread, NULL, work, &workers[i]), 0);
		}
		for (unsigned i = 0; i < THREADS; i++)
			pthread_join(workers[i].thread, NULL);
		for (unsigned i = 0; i < THREADS; i++)
			assert_int_equal(workers[i].errors, 0);
		RIG_OK(r, csv_vhd_close(d, &r->why));
		assert_file_matches(r);
		vrig_free(r);
	}
}

/* Blocks must not wrap around to the start of a file that outgrows 32 bits. */
static void test_file_beyond_4_gib(void **state)
{
	for (unsigned i = 0; i < 4; i++) {
		enum csv_vhd_format format = i / 2 ? CSV_VHD_VHDX : CSV_VHD_VHD;
		struct rig_kind kind = { { format, CSV_VHD_DYNAMIC, 9216 * MIB, 2 * MIB, 512 }, 1 + i % 2 };
		struct rig *r = vrig_new(&kind, i);
		struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
		uint64_t stamp;

		for (uint64_t off = MIB / 2; off < kind.spec.size; off += 2 * MIB)
			RIG_OK(r, csv_vhd_write(d, &off, sizeof(off), off, &r->why));
		RIG_OK(r, csv_vhd_close(d, &r->why));
		assert_true(r->files[r->depth - 1].now.size > kind.spec.size);
		d = vrig_open(r, CSV_VHD_WRITE);
		for (uint64_t off = MIB / 2; off < kind.spec.size; off += 2 * MIB) {
			RIG_OK(r, csv_vhd_read(d, &stamp, sizeof(stamp), off, &r->why));
			assert_int_equal(stamp, off);
		}
		assert_true(vrig_read(r, d, &r->model));
		RIG_OK(r, csv_vhd_close(d, &r->why));
		vrig_free(r);
	}
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_random_work),
		cmocka_unit_test(test_every_block_size),
		cmocka_unit_test(test_full_volume_and_io_errors),
		cmocka_unit_test(test_64_tib),
		cmocka_unit_test(test_file_beyond_4_gib),
		cmocka_unit_test(test_threads),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests_name("vhd-model", tests, NULL, NULL);
}
