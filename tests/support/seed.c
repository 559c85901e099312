/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tests/support/seed.h"

#include <stdio.h>
#include <stdlib.h>

#include "lib/base/env.h"

#define DEFAULT_SEED 1

uint64_t test_seed(const char *test)
{
	const char *text = getenv("SEED");
	uint64_t seed = text && *text ? strtoull(text, NULL, 0) : DEFAULT_SEED;

	if (test) {
		printf("%s: SEED=%llu\n", test, (unsigned long long)seed);
		fflush(stdout); /* the test may crash */
	}
	return seed;
}

/* Gives the same bytes at every call. */
static void bytes_of_seed(struct csv_env *env, void *buf, size_t len)
{
	uint64_t state = test_seed(NULL);

	for (size_t i = 0; i < len; i++)
		((uint8_t *)buf)[i] = (uint8_t)csv_rng_next(&state);
}

enum csv_err seeded_format(struct csv_bdev *dev, const struct csv_format *f, struct csv_super *sb, struct csv_why *why)
{
	struct csv_env env = *csv_env_system();
	struct csv_format with_uuid = *f;

	if (csv_uuid_is_zero(with_uuid.uuid))
		csv_uuid_make(&env, with_uuid.uuid);
	env.random = bytes_of_seed;
	return csv_format_write(dev, &env, &with_uuid, sb, why);
}
