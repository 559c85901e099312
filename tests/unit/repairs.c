/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "repairs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "lib/base/env.h"
#include "tools/check/overlay.h"

char repair_told[16384];

static void on_finding(const char *when, const struct csv_finding *f)
{
	size_t len = strlen(repair_told);

	if (!f->note)
		snprintf(repair_told + len, sizeof(repair_told) - len, "  %s %s block %lld inode %llu: %s\n", when,
			 f->code, (long long)f->block, (unsigned long long)f->inode, f->text);
}

static void on_before(void *arg, const struct csv_finding *f)
{
	on_finding("found:", f);
}

static void on_after(void *arg, const struct csv_finding *f)
{
	on_finding("left: ", f);
}

static void on_lost(void *arg, uint64_t inode, const char *text)
{
	size_t len = strlen(repair_told);

	snprintf(repair_told + len, sizeof(repair_told) - len, "  lost:  inode %llu: %s\n", (unsigned long long)inode,
		 text);
}

static struct csv_repair_opts limits;

void repair_limit(unsigned changed, unsigned findings)
{
	limits.changed_max = changed;
	limits.findings_max = findings;
}

void repair_run(struct csv_bdev *dev, struct csv_repair_result *res, const char *what)
{
	const struct csv_repair_opts opts = { .before = on_before,
					      .after = on_after,
					      .lost = on_lost,
					      .changed_max = limits.changed_max,
					      .findings_max = limits.findings_max };
	struct csv_why why;

	repair_told[0] = 0;
	csv_why_init(&why);
	if (csv_repair_run(dev, csv_env_system(), &opts, res, &why) != CSV_OK)
		fail_msg("%s: %s\n%s", what, why.text, repair_told);
	if (res->after.findings)
		fail_msg("%s: not clean after %u rounds:\n%s", what, res->rounds, repair_told);
}

void repair_expect_idle(struct csv_bdev *dev, const char *what)
{
	struct csv_repair_result res;
	struct csv_bdev *over;

	assert_int_equal(csv_overlay_open(dev, &over), CSV_OK);
	repair_run(over, &res, what);
	if (res.wrote || csv_overlay_blocks(over))
		fail_msg("%s: the second repair wrote %zu blocks", what, csv_overlay_blocks(over));
	csv_bdev_close(over);
}
