/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csv_repair_run(): every wound is mended, what it did not touch is as before, and a second repair writes nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "lib/base/env.h"
#include "repairs.h"
#include "tools/check/overlay.h"
#include "world.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE
#define RANDOM_RUNS 300u

/* WOUND=NAME: that one alone, and what was told of it. */
static void each_wound_is_mended(void **state)
{
	const char *only = getenv("WOUND");
	struct world before, after;
	struct wound_stage s;

	wound_stage_make(&s);
	world_fill(s.dev);
	world_take(s.dev, &before);
	repair_expect_idle(s.dev, "no wound");
	for (size_t i = 0; i < wound_count(); i++) {
		struct csv_repair_result res;
		struct csv_bdev *dev;

		if (only && strcmp(only, wound_at(i)->name))
			continue;
		assert_int_equal(csv_overlay_open(s.dev, &dev), CSV_OK);
		wound_at(i)->inflict(&s, dev);
		repair_run(dev, &res, wound_at(i)->name);
		assert_true(res.before.findings && res.wrote);
		if (only)
			print_message("%s", repair_told);
		world_take(dev, &after);
		world_expect(&before, &after, wound_at(i)->touched, wound_at(i)->name);
		world_free(&after);
		repair_expect_idle(dev, wound_at(i)->name);
		csv_bdev_close(dev);
	}
	world_free(&before);
	wound_stage_free(&s);
}

static uint8_t page[BLOCK] __attribute__((aligned(4096)));
static uint8_t page2[BLOCK] __attribute__((aligned(4096)));

/* Something random in a block that may be metadata: bytes under a good checksum or a bad one, nothing, another block.
 */
static void damage(struct wound_stage *s, struct csv_bdev *dev, uint64_t *rng)
{
	static const uint64_t fixed[] = { CSV_SLOT_BLOCK(0), CSV_SLOT_BLOCK(1), CSV_ORPHAN_BLOCK(0),
					  CSV_ORPHAN_BLOCK(1), CSV_JOURNAL_START };
	uint64_t r = csv_rng_next(rng), block = s->sb.ag_start + (r >> 8) % 400;

	if (r % 16 == 0)
		block = fixed[(r >> 8) % (sizeof(fixed) / sizeof(fixed[0]))];
	wound_get(dev, block, page);
	switch ((r >> 4) % 5) {
	case 0:
	case 1:
		for (unsigned k = 0; k <= (r >> 24) % 8; k++)
			page[sizeof(struct csv_block_hdr) + csv_rng_next(rng) % (k % 2 ? 4032 : 320)] =
			    (uint8_t)csv_rng_next(rng);
		wound_put(dev, block, page);
		return;
	case 2:
		page[csv_rng_next(rng) % BLOCK] ^= (uint8_t)(1u << (r >> 32) % 8);
		break;
	case 3:
		memset(page, 0, BLOCK);
		break;
	default:
		wound_get(dev, s->sb.ag_start + (r >> 40) % 400, page2);
		memcpy(page, page2, BLOCK);
	}
	assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

/* Whatever it was, a repair makes a volume of it that is clean and can be walked, and is content with it. */
static void random_damage_is_mended(void **state)
{
	uint64_t seed = test_seed("random damage"), runs = 0;
	struct wound_stage s;

	wound_stage_make(&s);
	world_fill(s.dev);
	for (uint64_t i = 0; i < RANDOM_RUNS; i++) {
		uint64_t rng = seed + i;
		struct csv_repair_result res;
		struct csv_bdev *dev;
		struct world after;
		char what[80];

		snprintf(what, sizeof(what), "SEED=%llu, first of its runs", (unsigned long long)(seed + i));
		assert_int_equal(csv_overlay_open(s.dev, &dev), CSV_OK);
		for (unsigned k = 0; k <= i % 5; k++)
			damage(&s, dev, &rng);
		/* Half of them as if the damage was many times what fits the memory. */
		repair_limit(i % 2 * (4 + i % 16), i % 2 * (3 + i % 8));
		repair_run(dev, &res, what);
		repair_limit(0, 0);
		runs += res.wrote;
		world_take(dev, &after);
		world_free(&after);
		repair_expect_idle(dev, what);
		csv_bdev_close(dev);
	}
	assert_true(runs > RANDOM_RUNS / 8);
	wound_stage_free(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_wound_is_mended),
		cmocka_unit_test(random_damage_is_mended),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
