/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A repair that is cut between any two of its writes, with those that were not flushed lost, torn or in another order,
 * is run again: the volume is clean, and what the wound did not touch is as it was.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fs/disk/super.h"
#include "lib/base/env.h"
#include "tests/support/record.h"
#include "repairs.h"
#include "world.h"
#include "wounds.h"

#define CUTS 10u /* of each wound's repair, by chance; REPAIR_CUTS=0: each, with three seeds */

struct cut {
	struct csv_bdev *record; /* of the whole repair */
	const struct world *before;
	const struct wound *w;
	unsigned cuts, again; /* again: the second repair had something to do */
};

/* What the power left at one moment. */
static void one_cut(struct cut *c, size_t at, uint64_t seed)
{
	struct csv_repair_result res;
	struct csv_bdev *image;
	struct world after;
	char what[120];

	snprintf(what, sizeof(what), "%s, cut behind entry %zu, seed %llu", c->w->name, at, (unsigned long long)seed);
	assert_int_equal(csv_record_crash(c->record, at, seed, &image), CSV_OK);
	repair_run(image, &res, what);
	c->cuts++;
	c->again += res.wrote;
	world_take(image, &after);
	world_expect(c->before, &after, c->w->touched, what);
	world_free(&after);
	repair_expect_idle(image, what);
	csv_bdev_close(image);
}

static void cut_wound(struct cut *c, struct wound_stage *s, struct csv_bdev *start, uint64_t *rng, unsigned cuts)
{
	struct csv_repair_result res;
	struct csv_bdev *dev;
	size_t n;

	assert_int_equal(csv_record_crash(start, 0, 0, &dev), CSV_OK);
	c->w->inflict(s, dev);
	assert_int_equal(csv_record_open(dev, &c->record), CSV_OK);
	/* Half of them as if more was changed than fits the memory, so that it goes home in parts. */
	repair_limit(csv_rng_next(rng) % 2 * 4, 0);
	repair_run(c->record, &res, c->w->name);
	n = csv_record_count(c->record);
	assert_true(n > 4);
	for (unsigned i = 0; i < cuts; i++)
		one_cut(c, csv_rng_next(rng) % n, i < 2 ? i : csv_rng_next(rng));
	for (size_t i = 0; i < n && !cuts; i++)
		for (uint64_t seed = 0; seed < 3; seed++)
			one_cut(c, i, seed == 2 ? csv_rng_next(rng) : seed);
	csv_bdev_close(c->record);
}

static void cut_repair_is_repeated(void **state)
{
	const char *only = getenv("WOUND"), *env = getenv("REPAIR_CUTS");
	uint64_t rng = test_seed("cut repairs");
	struct world before;
	struct cut c = { .before = &before };
	struct csv_bdev *start;
	struct wound_stage s;

	wound_stage_make(&s);
	world_fill(s.dev);
	world_take(s.dev, &before);
	assert_int_equal(csv_record_open(s.dev, &start), CSV_OK);
	for (size_t i = 0; i < wound_count(); i++) {
		c.w = wound_at(i);
		if (!only || !strcmp(only, c.w->name))
			cut_wound(&c, &s, start, &rng, env ? (unsigned)strtoul(env, NULL, 10) : CUTS);
	}
	print_message("%u cuts, after %u of them there was still something to do\n", c.cuts, c.again);
	assert_true(c.again > c.cuts / 4);
	world_free(&before);
	csv_bdev_close(start); /* and the stage's device with it */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(cut_repair_is_repeated),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
