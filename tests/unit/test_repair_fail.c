/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The n-th request of a repair fails, or its n-th allocation.  The caller is told, never that the volume is clean; it
 * is as it was, or bears the mark that keeps mounts away; and the next repair makes of it what one that nothing had
 * stopped would have: what could not be read for a moment was not taken for lost.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "core.h"
#include "lib/base/env.h"
#include "tests/support/record.h"
#include "nomem.h"
#include "repairs.h"
#include "world.h"
#include "wounds.h"

/* Of each wound's repair so many requests fail, and so many allocations, by chance; REPAIR_FAILS=1: each of them. */
#define FAILS 1u

struct failing {
	unsigned left; /* requests until the one that fails */
	bool hit, for_good;
	enum csv_err err;
};

static enum csv_err watch(void *arg, const struct csv_io *io)
{
	struct failing *f = arg;

	if (f->hit)
		return f->for_good ? f->err : CSV_OK;
	if (f->left == 0 || --f->left)
		return CSV_OK;
	f->hit = true;
	return f->err;
}

struct loop {
	struct wound_stage s;
	struct world before;
	struct csv_bdev *start;
	const struct wound *w;
	unsigned count; /* requests, or allocations, of the repair that nothing has stopped */
	unsigned told, marked;
};

static struct csv_bdev *wounded(struct loop *l)
{
	struct csv_bdev *dev;

	assert_int_equal(csv_record_crash(l->start, 0, 0, &dev), CSV_OK);
	l->w->inflict(&l->s, dev);
	return dev;
}

/* What the wound did not touch is as it was, and the volume is clean. Closes the device. */
static void expect_whole(struct loop *l, struct csv_bdev *dev, const char *what)
{
	struct world after;

	world_take(dev, &after);
	world_expect(&l->before, &after, l->w->touched, what);
	world_free(&after);
	repair_expect_idle(dev, what);
	csv_bdev_close(dev);
}

/* The repair has failed: the next one. Closes the device. */
static void go_on(struct loop *l, struct csv_bdev *dev, const struct csv_why *why, const char *what)
{
	struct csv_repair_result res;
	struct csv_super sb;
	bool marked =
	    csv_super_read_unrepaired(dev, &sb, NULL) == CSV_OK && sb.features_incompat & CSV_INCOMPAT_REPAIRING;

	l->told++;
	l->marked += marked;
	if (marked && !strstr(why->hint, "nobody can mount"))
		fail_msg("%s: the volume is marked, and told is: %s; %s", what, why->text, why->hint);
	repair_run(dev, &res, what);
	expect_whole(l, dev, what);
}

static void fail_request(struct loop *l, unsigned n)
{
	static const enum csv_err errors[] = { CSV_IO, CSV_UNREACH, CSV_NOMEM };
	struct failing f = { .left = n, .for_good = n % 2, .err = errors[n / 2 % 3] };
	const struct csv_repair_opts opts = { 0 };
	struct csv_bdev *dev = wounded(l);
	struct csv_repair_result res;
	struct watch_dev w;
	struct csv_why why;
	enum csv_err err;
	char what[120];

	snprintf(what, sizeof(what), "%s, request %u: %s", l->w->name, n, csv_err_name(f.err));
	watch_dev_init(&w, dev);
	w.arg = &f;
	w.watch = watch;
	csv_why_init(&why);
	err = csv_repair_run(&w.dev, csv_env_system(), &opts, &res, &why);
	if (err != (f.hit ? f.err : CSV_OK))
		fail_msg("%s: told %s", what, csv_err_name(err));
	if (f.hit)
		go_on(l, dev, &why, what);
	else
		csv_bdev_close(dev);
	if (!f.hit)
		l->count = UINT32_MAX - f.left;
}

static void fail_allocation(struct loop *l, unsigned n)
{
	const struct csv_repair_opts opts = { 0 };
	struct csv_bdev *dev = wounded(l);
	struct csv_repair_result res;
	struct csv_why why;
	enum csv_err err;
	char what[120];
	bool hit;

	snprintf(what, sizeof(what), "%s, allocation %u", l->w->name, n);
	csv_why_init(&why);
	nomem_arm(n);
	err = csv_repair_run(dev, csv_env_system(), &opts, &res, &why);
	hit = nomem_disarm();
	if (err != CSV_OK && (!hit || err != CSV_NOMEM))
		fail_msg("%s: told %s", what, csv_err_name(err));
	if (err == CSV_OK && res.after.findings)
		fail_msg("%s: told that all is well with %llu findings", what, (unsigned long long)res.after.findings);
	if (err != CSV_OK)
		go_on(l, dev, &why, what);
	else if (hit)
		expect_whole(l, dev, what);
	else
		csv_bdev_close(dev);
	if (!hit)
		l->count = nomem_count();
}

static void run(void (*try)(struct loop *l, unsigned n), const char *what)
{
	const char *only = getenv("WOUND");
	bool all = getenv("REPAIR_FAILS");
	uint64_t rng = test_seed(what);
	struct loop l = { 0 };

	wound_stage_make(&l.s);
	world_fill(l.s.dev);
	world_take(l.s.dev, &l.before);
	assert_int_equal(csv_record_open(l.s.dev, &l.start), CSV_OK);
	for (size_t i = 0; i < wound_count(); i++) {
		l.w = wound_at(i);
		if (only && strcmp(only, l.w->name))
			continue;
		try(&l, UINT32_MAX);
		for (unsigned n = 1; all && n <= l.count; n++)
			try(&l, n);
		for (unsigned k = 0; !all && k < FAILS; k++)
			try(&l, 1 + (unsigned)(csv_rng_next(&rng) % l.count));
	}
	print_message("%u told, %u of them with the mark left\n", l.told, l.marked);
	world_free(&l.before);
	csv_bdev_close(l.start); /* and the stage's device with it */
}

static void request_fails(void **state)
{
	run(fail_request, "failed requests of a repair");
}

static void allocation_fails(void **state)
{
	run(fail_allocation, "failed allocations of a repair");
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(request_fails), cmocka_unit_test(allocation_fails) };

	return cmocka_run_group_tests_name("the n-th step of a repair fails", tests, NULL, NULL);
}
