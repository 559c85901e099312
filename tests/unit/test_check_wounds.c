/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csv_check_run(): a volume with a single thing wrong gives the finding that names it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "findings.h"
#include "fs/disk/super.h"
#include "lib/base/env.h"
#include "tools/check/overlay.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE

static uint8_t page[BLOCK] __attribute__((aligned(4096)));

static void each_wound_is_found(void **state)
{
	struct wound_stage s;

	wound_stage_make(&s);
	check_expect_clean(s.dev);
	for (size_t i = 0; i < wound_count(); i++) {
		const struct wound *w = wound_at(i);
		struct csv_check_summary sum;
		struct csv_bdev *dev;
		struct check_seen seen;

		assert_int_equal(csv_overlay_open(s.dev, &dev), CSV_OK);
		w->inflict(&s, dev);
		check_run(dev, &seen, &sum);
		if (!seen.code[w->code])
			fail_msg("wound %zu (%s) was not found, but:\n%s", i, csv_check_code_name(w->code), seen.text);
		if (w->alone && sum.findings != 1)
			fail_msg("wound %zu (%s) gives more than itself:\n%s", i, csv_check_code_name(w->code),
				 seen.text);
		csv_bdev_close(dev);
	}
	check_expect_clean(s.dev); /* overlays leave no trace */
	wound_stage_free(&s);
}

/* A change of the superblock that was cut before the primary is no damage; one copy alone outvotes nobody. */
static void cut_superblock_is_told_apart(void **state)
{
	struct csv_check_summary sum;
	struct csv_bdev *dev;
	struct check_seen seen;
	struct wound_stage s;

	wound_stage_make(&s);
	assert_int_equal(csv_overlay_open(s.dev, &dev), CSV_OK);
	for (unsigned i = 0; i < 2; i++) {
		uint64_t block = i ? s.sb.blocks - 1 : CSV_SB_COPY_BLOCK;
		struct csv_disk_super *d = (void *)page;

		wound_get(dev, block, page);
		d->name[0] ^= 1;
		d->hdr.version = csv_le64_of(csv_le64_get(d->hdr.version) + 1);
		wound_put(dev, block, page);
		check_run(dev, &seen, &sum);
		assert_int_equal(sum.findings, 0);
		assert_true(seen.code[CSV_CHECK_SUPER_COPY]);
		assert_string_equal(sum.name, s.sb.name);
	}
	wound_super_format(&s, dev);
	memset(page, 0, BLOCK);
	assert_int_equal(csv_bdev_write(dev, CSV_SB_COPY_BLOCK << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
	assert_int_equal(csv_check_run(dev, csv_env_system(), NULL, NULL, NULL, &sum, NULL), CSV_FEATURE);
	csv_bdev_close(dev);
	wound_stage_free(&s);
}

/* Nothing that lies on the LUN may do more than give findings. */
static void random_damage_is_survived(void **state)
{
	uint64_t rng = test_seed("damage");
	struct wound_stage s;

	wound_stage_make(&s);
	for (unsigned i = 0; i < 400; i++) {
		uint64_t block = s.sb.ag_start + csv_rng_next(&rng) % 400;
		struct csv_check_summary sum;
		struct csv_bdev *dev;
		struct check_seen seen;

		assert_int_equal(csv_overlay_open(s.dev, &dev), CSV_OK);
		wound_get(dev, block, page);
		for (unsigned k = 0; k <= i % 8; k++)
			page[sizeof(struct csv_block_hdr) + csv_rng_next(&rng) % (k % 2 ? 4032 : 320)] =
			    (uint8_t)csv_rng_next(&rng);
		wound_put(dev, block, page);
		check_run(dev, &seen, &sum);
		csv_bdev_close(dev);
	}
	wound_stage_free(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_wound_is_found),
		cmocka_unit_test(cut_superblock_is_told_apart),
		cmocka_unit_test(random_damage_is_survived),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
