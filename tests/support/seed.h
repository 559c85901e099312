/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The seed of all random tests: SEED from the environment, or 1.  No test takes a seed from the clock, so a run that
 * gates a change is the same each time.  `make reseed` sets SEED to new values.  tests/cluster/harness/seed.py does the
 * same for pytest.
 */
#ifndef CSV_TESTS_SEED_H
#define CSV_TESTS_SEED_H

#include "fs/disk/super.h"

/* Returns the seed.  It is printed with the name of the test, unless that is NULL. */
uint64_t test_seed(const char *test);

/*
 * csv_format_write(), but the key of the volume's directory hash comes from the seed.  That key decides the order of
 * names and the shape of directory trees.  Each volume still gets its own UUID.
 */
enum csv_err seeded_format(struct csv_bdev *dev, const struct csv_format *f, struct csv_super *sb, struct csv_why *why);

#endif
