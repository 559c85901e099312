/* SPDX-License-Identifier: GPL-2.0-or-later */
/* How many images were taken in the middle of each kind of operation, over all runs of a program. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "crash.h"

static struct crash_count total[CRASH_KINDS];
static bool wanted[CRASH_KINDS];

const char *crash_kind_name(enum crash_kind kind)
{
	static const char *const name[] = {
#define CRASH_KIND_NAME(name, text) text,
		CRASH_KIND_LIST(CRASH_KIND_NAME)
#undef CRASH_KIND_NAME
	};

	return name[kind];
}

unsigned crash_kind_distinct(const struct crash *c, enum crash_kind kind)
{
	return total[kind].distinct + c->count[kind].distinct;
}

void crash_kinds_add(const struct crash *c)
{
	for (unsigned k = 0; k < CRASH_KINDS; k++) {
		total[k].images += c->count[k].images;
		total[k].distinct += c->count[k].distinct;
	}
}

bool crash_kind_wanted(enum crash_kind kind)
{
	return wanted[kind];
}

void crash_kinds_want(const enum crash_kind *kinds, size_t n)
{
	for (size_t i = 0; i < n; i++)
		wanted[kinds[i]] = true;
}

static struct crash_count sum(void)
{
	struct crash_count all = { 0 };

	for (unsigned k = 0; k < CRASH_KINDS; k++) {
		all.images += total[k].images;
		all.distinct += total[k].distinct;
	}
	return all;
}

static bool scarce(enum crash_kind kind)
{
	return wanted[kind] && total[kind].distinct < CRASH_EACH;
}

bool crash_kinds_enough(unsigned share)
{
	for (unsigned k = 0; k < CRASH_KINDS; k++)
		if (scarce(k))
			return false;
	return sum().distinct >= share;
}

static void print_table(void)
{
	printf("# images distinct  taken in the middle of\n");
	for (unsigned k = 0; k < CRASH_KINDS; k++)
		if (total[k].images)
			printf("# %6u %8u  %s\n", total[k].images, total[k].distinct, crash_kind_name(k));
	printf("# %6u %8u  all\n", sum().images, sum().distinct);
}

void crash_kinds_judge(unsigned share)
{
	print_table();
	if (getenv("CRASH_ONLY") || crash_kinds_enough(share))
		return;
	for (unsigned k = 0; k < CRASH_KINDS; k++)
		if (scarce(k))
			print_error("%s: %u distinct images, %u are wanted\n", crash_kind_name(k), total[k].distinct,
				    CRASH_EACH);
	fail_msg("too few images; %u distinct ones in all, %u are wanted", sum().distinct, share);
}
