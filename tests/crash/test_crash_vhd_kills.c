/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The writer of a VHD or VHDX crashes after every change to the file or to a shadow (C5).  A successor that inherits
 * the shadows must find every write that had ended, flushed or not, and must leave a sound container.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lib/base/bug.h"
#include "tests/support/seed.h"
#include "tests/support/vhd_rig.h"

#define SHADOWS_MAX 64

struct process {
	struct csv_vhd_file_ops ops; /* first, so that a file leads here */
	struct rig *rig;
	struct shadow {
		struct csv_vhd_shadow s;
		alignas(8) uint8_t data[4096];
	} shadows[SHADOWS_MAX];
};

static struct {
	struct process *live;
	struct rig_content before; /* the operation that is under way; the rig's model has it already */
	unsigned points, with_shadows, failures;
	bool judging;
} run;

static enum csv_err shadow_make(struct csv_vhd_file *f, const void *page, struct csv_vhd_shadow *s)
{
	struct shadow *free = ((struct process *)(uintptr_t)f->ops)->shadows;

	for (unsigned i = 0; free->s.id; free++)
		assert_true(++i < SHADOWS_MAX);
	s->id = free;
	s->data = memcpy(free->data, page, s->len);
	free->s = *s;
	return CSV_OK;
}

static void shadow_drop(struct csv_vhd_file *f, void *id)
{
	((struct shadow *)id)->s.id = NULL;
}

static struct process *process_new(struct rig *r)
{
	struct process *p = calloc(1, sizeof(*p));
	struct csv_vhd_file *top = &r->files[r->depth - 1].file;

	assert_non_null(p);
	p->rig = r;
	p->ops = *top->ops;
	p->ops.shadow_make = shadow_make;
	p->ops.shadow_drop = shadow_drop;
	top->ops = &p->ops;
	return p;
}

static void process_free(struct process *p)
{
	for (unsigned i = 0; i < SHADOWS_MAX; i++)
		assert_null(p->shadows[i].s.id);
	vrig_free(p->rig);
	free(p);
}

static struct csv_vhd *inherit(struct process *p, const struct process *dead)
{
	struct csv_vhd *d = vrig_open(p->rig, CSV_VHD_READ);
	bool any = false;

	csv_vhd_forget(d, true);
	for (unsigned i = 0; i < SHADOWS_MAX; i++) {
		struct shadow *s = &p->shadows[i];

		if (!dead->shadows[i].s.id)
			continue;
		*s = dead->shadows[i];
		s->s.id = s;
		s->s.data = s->data;
		RIG_OK(p->rig, csv_vhd_inherit(d, &s->s, &p->rig->why));
		any = true;
	}
	run.with_shadows += any;
	assert_int_equal(p->rig->changes, 0);
	return d;
}

/* A write need not cover whole sectors, so bytes are compared. */
static bool is_old_or_new(const struct rig_content *content)
{
	const uint8_t *got = (const void *)content, *old = (void *)&run.before, *new = (void *)&run.live->rig->model;

	for (size_t at = 0; at < sizeof(*content); at += 512)
		for (size_t i = memcmp(got + at, old + at, 512) ? at : at + 512; i < at + 512; i++)
			if (got[i] != old[i] && got[i] != new[i])
				return false;
	return true;
}

/* What comes first varies, because a write, a flush and a close each have to begin writing. */
static bool survives(struct process *p)
{
	struct rig *r = p->rig;
	struct csv_vhd *d = inherit(p, run.live);
	bool ok = vrig_read(r, d, &r->model) && is_old_or_new(&r->model);
	struct rig_op op;

	if (ok && run.points % 3 == 0)
		ok = !csv_vhd_flush(d, &r->why);
	for (unsigned i = 0; ok && run.points % 3 < 2 && i < 3; i++) {
		vrig_choose(r, &op);
		ok = !vrig_apply(r, d, &op);
	}
	ok = !csv_vhd_close(d, &r->why) && ok;
	d = vrig_open(r, CSV_VHD_READ);
	ok = ok && vrig_matches(r, d);
	csv_vhd_close(d, NULL);
	return ok;
}

static void crash(void)
{
	struct process *p;

	if (run.judging || run.failures || !run.live)
		return;
	run.judging = true;
	p = process_new(vrig_copy(run.live->rig, NULL));
	run.points++;
	run.failures += !survives(p);
	if (run.failures)
		printf("# crash point %u of %s: %s\n", run.points, p->rig->files[p->rig->depth - 1].name,
		       p->rig->why.text);
	process_free(p);
	run.judging = false;
}

static void file_changed(struct rig *r)
{
	crash();
}

static void write_and_crash(unsigned kind, uint64_t seed)
{
	struct process *p = process_new(vrig_new(&vrig_kinds[kind], seed));
	struct rig *r = p->rig;
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
	struct rig_op op;

	run.live = p;
	run.before = r->model;
	vrig_record(r, file_changed);
	for (unsigned i = 1; i <= 9; i++) {
		vrig_choose(r, &op);
		RIG_OK(r, vrig_apply(r, d, &op));
		run.before = r->model;
		crash();
		if (i % 3 == 0 && i < 9)
			RIG_OK(r, i == 3 ? csv_vhd_flush(d, &r->why) : csv_vhd_settle(d, &r->why));
	}
	RIG_OK(r, csv_vhd_close(d, &r->why));
	run.live = NULL;
	process_free(p);
}

static void on_every_kind(uint64_t seed)
{
	run.points = run.with_shadows = run.failures = 0;
	for (unsigned kind = 0; kind < RIG_KINDS; kind++)
		write_and_crash(kind, seed + kind);
	printf("# %u crash points, %u with shadows\n", run.points, run.with_shadows);
}

/* Safety rules: C5 */
static void test_unflushed_writes_survive(void **state)
{
	on_every_kind(test_seed(__func__));
	assert_int_equal(run.failures, 0);
	assert_true(run.with_shadows > 50);
}

/* Safety rules: C5 */
static void test_misplaced_shadow_is_refused(void **state)
{
	struct rig *r = vrig_new(&vrig_kinds[RIG_KINDS - 1], 1);
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
	alignas(8) uint8_t data[4096] = { 0 };
	struct csv_vhd_shadow s = { .id = data, .data = data, .off = 64 * KIB, .len = sizeof(data) };

	assert_int_equal(csv_vhd_inherit(d, &s, NULL), CSV_DAMAGED);
	s.bitmap = true;
	assert_int_equal(csv_vhd_inherit(d, &s, NULL), CSV_DAMAGED);
	s.off = 1ull << 50;
	assert_int_equal(csv_vhd_inherit(d, &s, NULL), CSV_DAMAGED);
	assert_true(csv_vhd_is_clean(d));
	RIG_OK(r, csv_vhd_close(d, &r->why));
	vrig_free(r);
}

#ifdef CSV_BUGS
static void test_bug_is_found(void **state)
{
	csv_bug_on(CSV_BUG_C5_TABLES_IGNORED);
	on_every_kind(test_seed(__func__));
	csv_bug_off();
	assert_int_equal(run.failures, 1);
}
#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_unflushed_writes_survive),
		cmocka_unit_test(test_misplaced_shadow_is_refused),
#ifdef CSV_BUGS
		cmocka_unit_test(test_bug_is_found),
#endif
	};

#ifdef CSV_BUGS
	csv_crash_hook = crash;
#endif
	return cmocka_run_group_tests(tests, NULL, NULL);
}
