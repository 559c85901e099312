/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Blocks that the disk has lost: it says so at each read, until they are written.  A repair loses what was in them and
 * no more, that is, it makes of the volume what it makes of one with zeros there, and heals them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "core.h"
#include "fs/disk/geometry.h"
#include "lib/base/env.h"
#include "repairs.h"
#include "tests/support/bdev_mem.h"
#include "tools/check/overlay.h"
#include "tools/repair/gate.h"
#include "world.h"
#include "wounds.h"

#define NONE UINT64_MAX

struct disk {
	uint64_t lost; /* block; NONE: it has none any more */
	uint64_t healed;
};

static enum csv_err watch(void *arg, const struct csv_io *io)
{
	struct disk *d = arg;
	uint64_t at = d->lost << CSV_BLOCK_SHIFT;

	if (d->lost == NONE || io->op == CSV_IO_FLUSH || at < io->off || at >= io->off + io->len)
		return CSV_OK;
	if (io->op == CSV_IO_READ)
		return CSV_MEDIUM;
	d->healed = d->lost;
	d->lost = NONE;
	return CSV_OK;
}

/* A disk over the stage that has lost a block, or has zeros there. */
static struct csv_bdev *open_disk(struct wound_stage *s, struct watch_dev *w, struct disk *d, uint64_t block,
				  bool zeros)
{
	static const uint8_t nothing[CSV_BLOCK_SIZE] __attribute__((aligned(4096)));
	struct csv_bdev *dev;

	assert_int_equal(csv_overlay_open(s->dev, &dev), CSV_OK);
	*d = (struct disk){ zeros ? NONE : block, NONE };
	if (zeros)
		assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, nothing, CSV_BLOCK_SIZE, 0), CSV_OK);
	watch_dev_init(w, dev);
	w->watch = watch;
	w->arg = d;
	return dev;
}

/* True: the repair had something to do. */
static bool repair_of(struct wound_stage *s, uint64_t block, bool zeros, struct world *world)
{
	struct csv_repair_result res;
	struct watch_dev w;
	struct csv_bdev *dev;
	struct disk d;
	char what[60];

	snprintf(what, sizeof(what), "block %llu, %s", (unsigned long long)block, zeros ? "zeros" : "lost");
	dev = open_disk(s, &w, &d, block, zeros);
	repair_run(&w.dev, &res, what);
	if (!zeros && res.wrote != (d.healed == block))
		fail_msg("%s: %s", what, res.wrote ? "not healed" : "healed without a word");
	if (!zeros && res.wrote && !strstr(repair_told, "block-io"))
		fail_msg("%s: not told:\n%s", what, repair_told);
	world_take(&w.dev, world);
	csv_bdev_close(dev);
	return res.wrote;
}

static void one_block(struct wound_stage *s, uint64_t block, unsigned *mended)
{
	struct world lost, zeros;
	char what[60];

	snprintf(what, sizeof(what), "block %llu", (unsigned long long)block);
	*mended += repair_of(s, block, false, &lost);
	repair_of(s, block, true, &zeros);
	/* What is put there has the time of the repair. */
	world_expect(&zeros, &lost, "/lost+found", what);
	assert_int_equal(zeros.n, lost.n);
	world_free(&lost);
	world_free(&zeros);
}

/* All that lies before the groups but for the journals' rings, the first blocks of these, and the metadata of group 0.
 */
static void each_lost_block_is_healed(void **state)
{
	struct wound_stage s;
	unsigned mended = 0;
	uint64_t end;

	wound_stage_make(&s);
	world_fill(s.dev);
	end = s.sb.ag_start + csv_ag_own(csv_ag_len(&s.sb, 0)) + s.sb.mchunk_blocks;
	for (uint64_t b = 0; b < end; b++)
		if (b < CSV_SLOT_BLOCK(s.sb.slots) || b >= s.sb.ag_start || b == CSV_SB_COPY_BLOCK ||
		    (b >= CSV_ORPHAN_BLOCK(0) && b < CSV_ORPHAN_BLOCK(s.sb.slots)) ||
		    (b >= CSV_JOURNAL_START && (b - CSV_JOURNAL_START) % s.sb.journal_blocks < 4))
			one_block(&s, b, &mended);
	print_message("%u blocks healed\n", mended);
	assert_true(mended > 24);
	wound_stage_free(&s);
}

/* All but one block in eight. */
static enum csv_err watch_all(void *arg, const struct csv_io *io)
{
	return io->op == CSV_IO_READ && (io->len > CSV_BLOCK_SIZE || io->off / CSV_BLOCK_SIZE % 8) ? CSV_MEDIUM
												   : CSV_OK;
}

static void gate_gives_zeros_and_shuts(void **state)
{
	static uint8_t data[8 * CSV_BLOCK_SIZE] __attribute__((aligned(4096)));
	uint64_t lost[8], all[CSV_GATE_LOST_MAX];
	enum csv_err err = CSV_OK;
	struct csv_bdev *mem, *gate;
	struct watch_dev w;
	struct csv_why why;

	csv_why_init(&why);
	assert_int_equal(csv_bdev_mem(8 << 20, 512, &mem), CSV_OK);
	watch_dev_init(&w, mem);
	w.watch = watch_all;
	assert_int_equal(csv_gate_open(&w.dev, true, &gate), CSV_OK);
	memset(data, 1, sizeof(data));
	assert_int_equal(csv_bdev_write(gate, 0, data, sizeof(data), 0), CSV_OK);
	assert_int_equal(csv_bdev_read(gate, 0, data, sizeof(data)), CSV_OK);
	for (size_t i = 0; i < sizeof(data); i++)
		assert_int_equal(data[i], i < CSV_BLOCK_SIZE);
	assert_int_equal(csv_gate_lost(gate, 2, 100, lost, 8), 6);
	assert_int_equal(csv_bdev_write(gate, 3 * CSV_BLOCK_SIZE, data, CSV_BLOCK_SIZE, 0), CSV_OK);
	assert_int_equal(csv_gate_lost(gate, 2, 100, lost, 8), 5);
	assert_int_equal(lost[1], 4);
	for (uint64_t b = 8; err == CSV_OK; b += 8)
		err = csv_bdev_read(gate, b * CSV_BLOCK_SIZE, data, sizeof(data));
	assert_int_equal(csv_gate_lost(gate, 0, UINT64_MAX, all, CSV_GATE_LOST_MAX), CSV_GATE_LOST_MAX);
	/* Nothing more is written to such a disk. */
	assert_int_equal(csv_gate_shut(gate, &why), CSV_MEDIUM);
	assert_int_equal(csv_bdev_write(gate, 0, data, sizeof(data), 0), CSV_WITHDRAWN);
	csv_bdev_close(gate);
	csv_bdev_close(mem);
}

/* A disk that reads a block that it had lost has not lost it: nothing that follows from that is written. */
static void lost_block_that_is_back(void **state)
{
	static uint8_t data[2 * CSV_BLOCK_SIZE] __attribute__((aligned(4096)));
	struct csv_bdev *mem, *gate;
	struct watch_dev w;

	assert_int_equal(csv_bdev_mem(8 << 20, 512, &mem), CSV_OK);
	watch_dev_init(&w, mem);
	w.watch = watch_all;
	assert_int_equal(csv_gate_open(&w.dev, true, &gate), CSV_OK);
	assert_int_equal(csv_bdev_read(gate, CSV_BLOCK_SIZE, data, CSV_BLOCK_SIZE), CSV_OK);
	assert_int_equal(csv_gate_shut(gate, NULL), CSV_OK);
	w.watch = NULL;
	assert_int_equal(csv_bdev_read(gate, 0, data, sizeof(data)), CSV_IO);
	assert_int_equal(csv_gate_shut(gate, NULL), CSV_IO);
	assert_int_equal(csv_bdev_write(gate, 0, data, sizeof(data), 0), CSV_WITHDRAWN);
	csv_bdev_close(gate);
	csv_bdev_close(mem);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(each_lost_block_is_healed),
					    cmocka_unit_test(gate_gives_zeros_and_shuts),
					    cmocka_unit_test(lost_block_that_is_back) };

	return cmocka_run_group_tests(tests, NULL, NULL);
}
