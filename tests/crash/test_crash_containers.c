/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest works on a VHD or VHDX in a file of a volume, and the LUN loses power.  After the journal's replay and the
 * volume's check, every container of the chain must be sound.  Each sector of the disk, and its size, must be as after
 * some operation from the last flush to the last one begun.  test_crash_vhd.c does the same without a filesystem.
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "container.h"
#include "scenarios.h"
#include "tests/support/vhd_rig.h"

#define OPS_MAX 128u
#define IMAGES_MIN 1500u
#define GROWTH (16 * KIB) /* bytes behind the first size that are checked for zeros */

enum { FIXED_VHD = 0, DYNAMIC_VHD = 1, VHD_CHAIN = 2, DYNAMIC_VHDX = 5, VHDX_CHAIN = 6, LARGE_SECTOR_CHAIN = 7 };

/* The chain on one mount. */
struct chain {
	struct rig *rig;
	struct crash_container files[RIG_FILES];
	struct csv_vhd *disk;
};

static struct {
	struct chain live;
	struct csv_iref refs[RIG_FILES];
	struct {
		struct rig_content content;
		uint64_t size;
	} after[OPS_MAX]; /* each operation */
	uint32_t noted;	  /* entries of `after` */
	unsigned refusals, judged;
	bool full, drop_barrier;
} run;

static void attach(struct chain *chain, struct crash_node *node)
{
	for (unsigned i = 0; i < chain->rig->depth; i++) {
		assert_int_equal(crash_container_hold(&chain->files[i], node, run.refs[i]), CSV_OK);
		chain->rig->stand_ins[i] = &chain->files[i].file;
	}
}

static void detach(struct chain *chain)
{
	csv_vhd_close(chain->disk, NULL);
	chain->disk = NULL;
	for (unsigned i = 0; i < RIG_FILES; i++)
		crash_container_release(&chain->files[i]);
}

static uint64_t size_of(struct chain *chain)
{
	struct csv_vhd_info info;

	RIG_OK(chain->rig, csv_vhd_info(chain->disk, 0, &info, &chain->rig->why));
	return info.size;
}

/* The offset of the first sector that is as after none of these operations, or SIZE_MAX. */
static size_t wrong_sector(const struct rig_content *content, uint32_t first, uint32_t last)
{
	for (size_t at = 0; at < sizeof(*content); at += CRASH_SECTOR) {
		uint32_t op = first;

		while (op <= last && memcmp((const char *)content + at, (char *)&run.after[op] + at, CRASH_SECTOR) != 0)
			op++;
		if (op > last)
			return at;
	}
	return SIZE_MAX;
}

/* ---- the workload ---- */

/* Records the model for each operation since the last call. */
static void note(struct crash *c)
{
	assert_true(c->op < OPS_MAX);
	for (; run.noted <= c->op; run.noted++) {
		run.after[run.noted].content = run.live.rig->model;
		run.after[run.noted].size = size_of(&run.live);
	}
}

static void move_to_volume(struct mem_image *from, struct csv_vhd_file *to, bool preallocate)
{
	assert_int_equal(to->ops->set_size(to, from->size), CSV_OK);
	if (preallocate)
		assert_int_equal(to->ops->allocate(to, 0, from->size), CSV_OK);
	for (uint64_t off = 0; off < MIN(from->size, from->npages * 4 * KIB); off += 4 * KIB) {
		const uint8_t *page = from->pages[off / (4 * KIB)];

		if (page)
			assert_int_equal(to->ops->write(to, page, MIN(4 * KIB, from->size - off), off), CSV_OK);
	}
	assert_int_equal(to->ops->sync(to), CSV_OK);
	mem_resize(from, 0);
}

/* Builds the chain in memory and copies it to the volume.  The record starts after that. */
/* Without `images` the files get no runs (fs/data/thin.c), so every new block of theirs needs space. */
static void start(struct crash *c, unsigned kind, bool images)
{
	struct rig *r = vrig_new(&vrig_kinds[kind], c->seed + kind);

	if (run.live.rig)
		vrig_free(run.live.rig);
	run.live = (struct chain){ .rig = r };
	run.noted = run.refusals = 0;
	run.full = false;
	for (unsigned i = 0; i < r->depth; i++)
		assert_int_equal(crash_create(c, crash_root(c), r->files[i].name, S_IFREG | 0600, &run.refs[i]),
				 CSV_OK);
	for (unsigned i = 0; !images && i < r->depth; i++)
		assert_int_equal(crash_setattr(c, run.refs[i], CSV_SET_FLAGS, &(struct csv_attr){ 0 }), CSV_OK);
	attach(&run.live, c->me);
	for (unsigned i = 0; i < r->depth; i++)
		move_to_volume(&r->files[i].now, &run.live.files[i].file, !i && r->spec.type == CSV_VHD_FIXED);
	crash_commit(c);
	assert_int_equal(csv_record_reset(c->dev), CSV_OK);
	run.live.disk = vrig_open(r, CSV_VHD_WRITE);
	note(c);
}

static bool succeeded(struct crash *c, enum csv_err err, bool may_lack_space)
{
	if (err == CSV_NOSPC && may_lack_space && run.full)
		run.refusals++;
	else if (err)
		crash_failed(c, "operation %u, %s: %s: %s", c->op, c->what, csv_err_name(err), run.live.rig->why.text);
	csv_why_init(&run.live.rig->why);
	return !err;
}

static void change(struct crash *c)
{
	struct rig *r = run.live.rig;
	struct rig_op op;

	vrig_choose(r, &op);
	crash_begin_op(c, op.what == RIG_WRITE ? CRASH_K_DISK_WRITE : CRASH_K_DISK_ZERO, true, "change %d, %llu + %llu",
		       op.what, (unsigned long long)op.off, (unsigned long long)op.len);
	note(c);
	if (succeeded(c, vrig_apply(r, run.live.disk, &op), true))
		return;
	/* A refused change may have reached some of its sectors. */
	if (!vrig_read(r, run.live.disk, &r->model) || wrong_sector(&r->model, c->op - 1, c->op) != SIZE_MAX)
		crash_failed(c, "operation %u was refused and has damaged the disk", c->op);
	run.after[c->op].content = r->model;
}

/* Rule V3: both calls must succeed on a full volume. */
static void flush(struct crash *c, bool settle)
{
	struct rig *r = run.live.rig;

	crash_begin_op(c, settle ? CRASH_K_DISK_SETTLE : CRASH_K_DISK_FLUSH, true, settle ? "settle" : "flush");
	note(c);
	run.live.files[r->depth - 1].skip_next_sync = run.drop_barrier && !csv_vhd_is_clean(run.live.disk);
	if (succeeded(c, (settle ? csv_vhd_settle : csv_vhd_flush)(run.live.disk, &r->why), false))
		crash_mark(c, CRASH_META, c->op);
}

/* Each step moves the table, unless the disk is fixed. */
static void grow(struct crash *c)
{
	struct rig *r = run.live.rig;
	uint64_t step =
	    r->spec.format == CSV_VHD_VHDX ? 128 * KIB * r->spec.block_size : MAX(MIB, 128ull * r->spec.block_size);
	uint64_t size = size_of(&run.live) + step;

	crash_begin_op(c, CRASH_K_DISK_GROW, true, "grow to %llu", (unsigned long long)size);
	if (succeeded(c, csv_vhd_grow(run.live.disk, size, &r->why), true))
		crash_mark(c, CRASH_META, c->op);
	note(c);
}

/* Four rounds of changes.  They end with a flush, a handoff, settling and growing. */
static void work(struct crash *c)
{
	for (unsigned round = 0; round < 4 && crash_good(c); round++) {
		for (unsigned n = 0; n < 5; n++) {
			change(c);
			if (n < 4 && !crash_pick(c, 5))
				flush(c, false);
		}
		if (round == 3)
			grow(c);
		else
			flush(c, round == 2);
		if (round == 1)
			csv_vhd_forget(run.live.disk, true);
	}
}

static void finish(struct crash *c)
{
	flush(c, true);
	if (!vrig_matches(run.live.rig, run.live.disk))
		crash_failed(c, "the disk differs from the model without a crash");
	detach(&run.live);
}

static void work_on(struct crash *c, unsigned kind)
{
	start(c, kind, true);
	work(c);
	finish(c);
}

/* Frees a little of what crash_fill_up() has taken. */
static void make_room(struct crash *c, struct crash_node *n)
{
	int mode = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
	struct csv_iref filler;

	if (csv_lookup(&n->ctx, crash_root(c), "filler", &filler) == CSV_OK)
		assert_int_equal(CRASH_RUN(n, csv_fallocate(&n->ctx, filler, mode, 0, 256 * KIB, NULL)), CSV_OK);
}

static void work_on_full_volume(struct crash *c, unsigned kind)
{
	start(c, kind, false);
	while (csv_vhd_is_clean(run.live.disk))
		change(c);
	flush(c, false);
	crash_fill_up(c, 4);
	note(c);
	run.full = true;
	work(c);
	if (!run.refusals)
		crash_failed(c, "the volume never ran out of space");
	make_room(c, c->me);
	run.full = false;
	for (unsigned n = 0; n < 4; n++)
		change(c);
	finish(c);
}

/* ---- after the crash ---- */

static bool check_disk(struct crash *c, struct chain *chain, const struct crash_bounds *b)
{
	struct rig *r = chain->rig;
	uint8_t growth[GROWTH];
	uint32_t op = b->meta;
	size_t wrong;

	if (vrig_open_file(r, r->depth - 1, CSV_VHD_READ, true, &chain->disk) || !vrig_read(r, chain->disk, &r->model))
		return crash_failed(c, "the container is damaged: %s", r->why.text);
	wrong = wrong_sector(&r->model, b->meta, b->begun);
	if (wrong != SIZE_MAX)
		return crash_failed(c, "the sector at byte %llu is as after none of the operations %u to %u",
				    (unsigned long long)(r->windows[wrong / RIG_WINDOW] + wrong % RIG_WINDOW), b->meta,
				    b->begun);
	while (op <= b->begun && run.after[op].size != size_of(chain))
		op++;
	if (op > b->begun)
		return crash_failed(c, "the size is as after none of the operations %u to %u", b->meta, b->begun);
	if (size_of(chain) > r->spec.size &&
	    (csv_vhd_read(chain->disk, growth, GROWTH, r->spec.size, NULL) || !all_zero(growth, GROWTH)))
		return crash_failed(c, "the new part of the disk is not empty");
	return true;
}

/* New writes would uncover stale space or stale bits.  They follow the replay of a VHDX log into the file. */
static bool write_on(struct crash *c, struct chain *chain)
{
	struct rig *r = chain->rig;

	make_room(c, chain->files[0].node);
	csv_vhd_close(chain->disk, NULL);
	chain->disk = vrig_open(r, CSV_VHD_WRITE);
	r->rng += run.judged;
	vrig_work(r, chain->disk, 3);
	RIG_OK(r, csv_vhd_close(chain->disk, &r->why));
	chain->disk = vrig_open(r, CSV_VHD_READ);
	return vrig_matches(r, chain->disk) || crash_failed(c, "writes after the crash have damaged the disk");
}

static bool compare(struct crash *c, struct csv_bdev *image, const struct crash_bounds *b)
{
	static struct crash_node node;
	struct chain chain = { 0 };
	bool good;

	if (!crash_mount(c, image, 1, &node))
		return false;
	chain.rig = vrig_copy(run.live.rig, NULL);
	attach(&chain, &node);
	good = check_disk(c, &chain, b) && (++run.judged % 4 || write_on(c, &chain));
	detach(&chain);
	vrig_free(chain.rig);
	return crash_umount(c, &node) && good;
}

/* ---- the tests ---- */

#define SCENARIO(name, workload, kind)                                                                                 \
	static void run_##name(struct crash *c)                                                                        \
	{                                                                                                              \
		workload(c, kind);                                                                                     \
	}                                                                                                              \
	static const struct crash_scenario name = { #name, run_##name, .compare = compare }

SCENARIO(fixed_vhd, work_on, FIXED_VHD);
SCENARIO(dynamic_vhd, work_on, DYNAMIC_VHD);
SCENARIO(differencing_vhd, work_on, VHD_CHAIN);
SCENARIO(dynamic_vhdx, work_on, DYNAMIC_VHDX);
SCENARIO(differencing_vhdx, work_on, VHDX_CHAIN);
SCENARIO(full_vhd, work_on_full_volume, DYNAMIC_VHD);
SCENARIO(full_vhd_chain, work_on_full_volume, VHD_CHAIN);
SCENARIO(full_vhdx, work_on_full_volume, DYNAMIC_VHDX);
SCENARIO(full_vhdx_chain, work_on_full_volume, LARGE_SECTOR_CHAIN);

/* Safety rules: V1 */
static void test_vhd_on_a_volume(void **state)
{
	crash_test(&fixed_vhd);
	crash_test(&dynamic_vhd);
	crash_test(&differencing_vhd);
}

/* Safety rules: V1 */
static void test_vhdx_on_a_volume(void **state)
{
	crash_test(&dynamic_vhdx);
	crash_test(&differencing_vhdx);
}

/* Safety rules: V3 */
static void test_containers_on_a_full_volume(void **state)
{
	crash_test(&full_vhd);
	crash_test(&full_vhd_chain);
	crash_test(&full_vhdx);
	crash_test(&full_vhdx_chain);
}

/* Without the sync between data and tables, the same scenarios must fail. */
/* Safety rules: V1 */
static void test_missing_barrier_is_found_on_a_volume(void **state)
{
	static struct crash c;
	uint64_t seed = test_seed(__func__);

	run.drop_barrier = true;
	for (unsigned vhdx = 0; vhdx < 2; vhdx++) {
		bool found = false;

		for (unsigned i = 0; i < 20 && !found; i++) {
			found = !crash_run(&c, vhdx ? &differencing_vhdx : &differencing_vhd, seed + i, 0);
			crash_free(&c);
		}
		if (!found || !strstr(c.failure, "[cut "))
			fail_msg("no crash image shows the bug: %s", c.failure);
	}
	run.drop_barrier = false;
}

/* The kinds are asked for only now.  Otherwise the first scenario would search long for all their images by itself. */
static void crash_kinds(void **state)
{
	static const enum crash_kind kinds[] = { CRASH_K_DISK_WRITE, CRASH_K_DISK_ZERO, CRASH_K_DISK_FLUSH,
						 CRASH_K_DISK_SETTLE, CRASH_K_DISK_GROW };

	crash_kinds_want(kinds, sizeof(kinds) / sizeof(kinds[0]));
	crash_test_further(IMAGES_MIN);
	crash_kinds_judge(IMAGES_MIN);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_vhd_on_a_volume),
		cmocka_unit_test(test_vhdx_on_a_volume),
		cmocka_unit_test(test_containers_on_a_full_volume),
		cmocka_unit_test(test_missing_barrier_is_found_on_a_volume),
		cmocka_unit_test(crash_kinds),
	};

	return cmocka_run_group_tests_name("crash-containers", tests, NULL, NULL);
}
