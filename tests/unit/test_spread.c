/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A tool replaces spread copies without the journal, so a power cut must leave a clean volume and no mixed copy. */
#include <string.h>

#include "findings.h"
#include "fs/disk/geometry.h"
#include "fs/disk/spread.h"
#include "fs/disk/super.h"
#include "tests/support/record.h"
#include "wounds.h"

#define CUTS 40u

static struct csv_disk_ag header __attribute__((aligned(4096)));

/* Returns the number of groups that have no copy. */
static unsigned expect_old_or_new(struct csv_bdev *dev, const struct csv_super *old, const struct csv_super *new)
{
	struct csv_check_summary sum;
	struct check_seen seen;
	unsigned none = 0;

	check_run(dev, &seen, &sum);
	assert_int_equal(sum.findings, 0);
	for (uint32_t ag = 0; ag < old->ag_count; ag++) {
		struct csv_super copy;

		wound_get(dev, csv_ag_first(old, ag), &header);
		if (!csv_spread_get(&header, &copy))
			none++;
		else
			assert_string_equal(copy.name, copy.version == new->version ? new->name : old->name);
	}
	return none;
}

static void cut_update_leaves_valid_headers(void **state)
{
	uint64_t rng = test_seed("cut updates");
	struct csv_bdev *record;
	struct wound_stage s;
	struct csv_super sb;
	unsigned torn = 0;
	size_t n;

	wound_stage_make(&s);
	sb = s.sb;
	strcpy(sb.name, "another name");
	assert_int_equal(csv_super_write(s.dev, &sb), CSV_OK);
	assert_int_equal(csv_record_open(s.dev, &record), CSV_OK);
	assert_int_equal(csv_spread_write(record, &sb), CSV_OK);
	n = csv_record_count(record);
	assert_int_equal(n, sb.ag_count + 1);
	for (unsigned i = 0; i < CUTS; i++) {
		struct csv_bdev *image;

		assert_int_equal(csv_record_crash(record, n - 2, csv_rng_next(&rng), &image), CSV_OK);
		torn += expect_old_or_new(image, &s.sb, &sb);
		csv_bdev_close(image);
	}
	assert_true(torn > 0);
	assert_int_equal(expect_old_or_new(record, &sb, &sb), 0);
	csv_bdev_close(record);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(cut_update_leaves_valid_headers),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
