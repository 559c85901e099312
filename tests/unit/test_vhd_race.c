/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A reader beside a writer on another node.  They take turns inside each other's file calls, so a seed decides the
 * race. Each spot of the disk is a sector that holds its number and a version.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lib/vhd/vhd1.h"
#include "tests/support/seed.h"
#include "tests/support/vhd_rig.h"

#define SPOTS 48u

enum { FIXED_VHD = 0, DYNAMIC_VHDX = 5 };

struct versions {
	uint32_t of[SPOTS];
};

static struct {
	struct rig *r;
	struct csv_vhd *writer, *reader;
	uint64_t size;
	struct versions written, flushed;
	struct versions oldest; /* what was flushed when the reader last dropped its headers */
	bool writing, reading;
	unsigned reads, refusals;
	const struct csv_vhd_file_ops *plain;
	struct csv_vhd_file_ops ops;
	void (*interrupt)(uint64_t off); /* runs before each piece of a read by the reader */
} race;

static unsigned pick(unsigned n)
{
	return csv_rng_next(&race.r->rng) % n;
}

/* No spot lies in a window, so the parents hold zeros there. */
static uint64_t spot_off(unsigned spot)
{
	return race.r->spec.size / 64 / (64 * KIB) * (64 * KIB) * spot + 32 * KIB;
}

static void write_spot(unsigned spot)
{
	uint32_t sector[128] = { spot, ++race.written.of[spot] };

	RIG_OK(race.r, csv_vhd_write(race.writer, sector, sizeof(sector), spot_off(spot), &race.r->why));
}

static void flush(void)
{
	RIG_OK(race.r, csv_vhd_flush(race.writer, &race.r->why));
	race.flushed = race.written;
}

static void read_spot(unsigned spot)
{
	uint32_t sector[128];
	enum csv_err err;

	race.reading = true;
	err = csv_vhd_read(race.reader, sector, sizeof(sector), spot_off(spot), NULL);
	race.reading = false;
	if (err) {
		assert_true(err == CSV_DAMAGED || err == CSV_CHECKSUM);
		race.refusals++;
		return;
	}
	race.reads++;
	assert_int_equal(sector[0], sector[1] ? spot : 0);
	assert_in_range(sector[1], race.oldest.of[spot], race.written.of[spot]);
}

static void reload(void)
{
	csv_vhd_forget(race.reader, false);
	race.oldest = race.flushed;
}

/* A long read reaches the disk in pieces. */
static enum csv_err racing_read(struct csv_vhd_file *f, void *buf, size_t len, uint64_t off)
{
	if (!race.reading || race.writing || !race.interrupt)
		return race.plain->read(f, buf, len, off);
	for (size_t done = 0, n; done < len; done += n) {
		n = MIN(len - done, (off + done) % (MIB / 2) ? MIB / 2 - (off + done) % (MIB / 2) : 4 * KIB);
		race.writing = true;
		race.interrupt(off + done);
		race.writing = false;
		race.plain->read(f, (char *)buf + done, n, off + done);
	}
	return CSV_OK;
}

static void start(unsigned kind, uint64_t seed)
{
	struct csv_vhd_file *top;

	memset(&race, 0, sizeof(race));
	race.r = vrig_new(&vrig_kinds[kind], seed);
	race.size = race.r->spec.size;
	top = &race.r->files[race.r->depth - 1].file;
	race.plain = top->ops;
	race.ops = *top->ops;
	race.ops.read = racing_read;
	top->ops = &race.ops;
	race.writer = vrig_open(race.r, CSV_VHD_WRITE);
	race.reader = vrig_open(race.r, CSV_VHD_READ);
}

static void finish(void)
{
	race.r->hook = NULL;
	csv_vhd_close(race.reader, NULL);
	RIG_OK(race.r, csv_vhd_close(race.writer, &race.r->why));
	vrig_free(race.r);
}

/* Spots 1 and 17 have the same place in two pages of the table, and their log entries have the same place too. */
static void test_log_is_overwritten(void **state)
{
	start(DYNAMIC_VHDX, 1);
	write_spot(1);
	flush();
	reload();
	read_spot(40);
	write_spot(8);
	flush();
	write_spot(17);
	flush();
	read_spot(1);
	assert_int_equal(race.reads, 2);
	finish();
}

/* A reader of a running VM's disk always finds a log, and still needs direct I/O and holes. */
static void test_mapping_beside_a_log(void **state)
{
	struct csv_vhd_info info;
	struct csv_vhd_extent e;
	uint32_t sector[2];

	start(DYNAMIC_VHDX, 1);
	write_spot(3);
	flush();
	reload();
	read_spot(3);
	RIG_OK(race.r, csv_vhd_info(race.reader, 0, &info, &race.r->why));
	assert_true(info.needs_replay && csv_vhd_try_map(race.reader, spot_off(3), 512, false, &e) && e.data);
	mem_read(&race.r->files[0].now, sector, sizeof(sector), e.file_off);
	assert_true(sector[0] == 3 && sector[1] == 1);
	RIG_OK(race.r, csv_vhd_map(race.reader, spot_off(3) + 4 * KIB, 4 * KIB, &e, &race.r->why));
	assert_false(e.data);
	finish();
}

/* The disk grows, and the guest writes a footer where the reader is about to look for one. */
static void forge_footer(uint64_t off)
{
	uint8_t footer[VHD_SECTOR];

	if (off != race.size)
		return;
	mem_read(&race.r->files[0].now, footer, sizeof(footer), off);
	put_be64(footer + FOOTER_SIZE, MIB);
	put_be32(footer + FOOTER_CHECKSUM, vhd1_checksum(footer, sizeof(footer), FOOTER_CHECKSUM));
	RIG_OK(race.r, csv_vhd_grow(race.writer, race.size + MIB, &race.r->why));
	RIG_OK(race.r, csv_vhd_write(race.writer, footer, sizeof(footer), off, &race.r->why));
	race.interrupt = NULL;
}

/* Safety rules: V4 */
static void test_footer_moves(void **state)
{
	struct csv_vhd_info info;

	start(FIXED_VHD, 1);
	race.interrupt = forge_footer;
	reload();
	read_spot(0);
	RIG_OK(race.r, csv_vhd_info(race.reader, 0, &info, &race.r->why));
	assert_int_equal(info.size, race.size + MIB);
	finish();
}

static void writer_step(void)
{
	unsigned dice = pick(24);

	write_spot(pick(SPOTS));
	if (dice < 20)
		flush();
	if (dice == 0)
		RIG_OK(race.r, csv_vhd_settle(race.writer, &race.r->why));
	if (dice == 1)
		csv_vhd_forget(race.writer, true);
	if (dice == 2) {
		/* Some of these steps move the table. */
		race.size += race.r->spec.size > 4096 * MIB ? 70 * KIB * MIB : MIB;
		RIG_OK(race.r, csv_vhd_grow(race.writer, race.size, &race.r->why));
	}
}

static void interrupt_reader(uint64_t off)
{
	for (unsigned n = pick(4) ? 0 : 1 + pick(3); n; n--)
		writer_step();
}

static void reader_step(void)
{
	if (!pick(6))
		reload();
	read_spot(pick(SPOTS));
}

static void interrupt_writer(struct rig *r)
{
	if (!race.reading)
		reader_step();
}

/* The reader gets a version that is no older than its headers, or an error that a reload cures. */
static void test_random_races(void **state)
{
	uint64_t seed = test_seed(__func__);
	unsigned reads = 0, refusals = 0;

	for (unsigned i = 0; i < 6 * RIG_KINDS; i++) {
		start(i % RIG_KINDS, seed + i);
		if (i < RIG_KINDS)
			vrig_record(race.r, interrupt_writer);
		else
			race.interrupt = interrupt_reader;
		for (unsigned step = 0; step < 30; step++) {
			writer_step();
			reader_step();
		}
		reads += race.reads;
		refusals += race.refusals;
		race.interrupt = NULL;
		race.refusals = 0;
		reload();
		for (unsigned spot = 0; spot < SPOTS; spot++)
			read_spot(spot);
		assert_int_equal(race.refusals, 0);
		finish();
	}
	printf("# %u reads, %u refused\n", reads + refusals, refusals);
	assert_true(reads > 4 * refusals);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_log_is_overwritten),
		cmocka_unit_test(test_mapping_beside_a_log),
		cmocka_unit_test(test_footer_moves),
		cmocka_unit_test(test_random_races),
	};

	return cmocka_run_group_tests_name("vhd-race", tests, NULL, NULL);
}
