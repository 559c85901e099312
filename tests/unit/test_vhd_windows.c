/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What Windows may put into a container although csvfs never writes it. */
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lib/vhd/vhd1.h"
#include "lib/vhd/vhdx.h"
#include "tests/support/vhd_rig.h"

#define METADATA (2 * MIB)
#define TABLE (3 * MIB)
#define FIRST_BITMAP_ENTRY 4096u /* with blocks of 1 MiB and sectors of 512 bytes */

enum { VHD_CHAIN = 2, DYNAMIC_VHDX = 5, VHDX_CHAIN = 6 };

static struct mem_image *top(struct rig *r)
{
	return &r->files[r->depth - 1].now;
}

static struct rig *written(const struct rig_kind *kind)
{
	struct rig *r = vrig_new(kind, 1);
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);

	for (unsigned w = 0; w < RIG_WINDOWS; w++) {
		memset(r->model.window[w], 'a' + (int)w, RIG_WINDOW / 2);
		RIG_OK(r, csv_vhd_write(d, r->model.window[w], RIG_WINDOW / 2, r->windows[w], &r->why));
	}
	RIG_OK(r, csv_vhd_close(d, &r->why));
	return r;
}

static void assert_usable(struct rig *r)
{
	for (unsigned i = 0; i < 3; i++) {
		struct csv_vhd *d = vrig_open(r, i == 1 ? CSV_VHD_WRITE : CSV_VHD_READ);

		if (i == 1)
			vrig_work(r, d, 20);
		if (!vrig_matches(r, d))
			fail_msg("the disk is wrong: %s", r->why.text);
		RIG_OK(r, csv_vhd_close(d, &r->why));
	}
}

static uint64_t get_entry(struct rig *r, uint64_t index)
{
	uint8_t entry[8];

	mem_read(top(r), entry, sizeof(entry), TABLE + 8 * index);
	return get_le64(entry);
}

static void set_entry(struct rig *r, uint64_t index, uint64_t value)
{
	uint8_t entry[8];

	put_le64(entry, value);
	mem_write(top(r), entry, sizeof(entry), TABLE + 8 * index);
}

/* Windows leaves 64 KiB for the relative path at the end of a new child, and may later write a longer path there. */
static void test_room_for_the_parents_path(void **state)
{
	for (unsigned in_sectors = 0; in_sectors < 2; in_sectors++) {
		struct rig *r = vrig_new(&vrig_kinds[VHD_CHAIN], 1);
		uint8_t header[VHD1_HEADER_LEN], footer[VHD_SECTOR], *locator = header + DYNAMIC_LOCATORS;
		uint8_t *path = calloc(1, 64 * KIB);
		uint64_t off;

		mem_read(top(r), footer, sizeof(footer), 0);
		mem_read(top(r), header, sizeof(header), VHD_SECTOR);
		off = get_be64(locator + LOCATOR_OFF);
		put_be32(locator + LOCATOR_SPACE, in_sectors ? 64 * KIB / VHD_SECTOR : 64 * KIB);
		put_be32(header + DYNAMIC_CHECKSUM, vhd1_checksum(header, sizeof(header), DYNAMIC_CHECKSUM));
		mem_write(top(r), header, sizeof(header), VHD_SECTOR);
		mem_read(top(r), path, get_be32(locator + LOCATOR_LEN), off);
		mem_write(top(r), path, 64 * KIB, off);
		mem_write(top(r), footer, sizeof(footer), off + 64 * KIB);
		assert_usable(r);
		mem_write(top(r), path, 64 * KIB, off);
		assert_usable(r);
		free(path);
		vrig_free(r);
	}
}

/* MS-VHDX forbids these states, but Microsoft's own reader in OpenVMM accepts them. */
static void test_states_outside_the_specification(void **state)
{
	struct rig *r = written(&vrig_kinds[DYNAMIC_VHDX]);

	set_entry(r, 0, get_entry(r, 0) | VHDX_ENTRY_PARTIAL);
	set_entry(r, FIRST_BITMAP_ENTRY, top(r)->size | VHDX_ENTRY_FULL);
	mem_resize(top(r), top(r)->size + MIB);
	assert_usable(r);
	vrig_free(r);

	r = written(&vrig_kinds[VHDX_CHAIN]);
	set_entry(r, FIRST_BITMAP_ENTRY, get_entry(r, FIRST_BITMAP_ENTRY) | VHDX_ENTRY_PARTIAL);
	assert_usable(r);
	vrig_free(r);
}

/* A trimmed block hides the parent and its own old data, even if it keeps its place and its bits. */
static void test_trimmed_blocks(void **state)
{
	for (unsigned i = 0; i < 6; i++) {
		struct rig *r = written(&vrig_kinds[i % 2 ? VHDX_CHAIN : DYNAMIC_VHDX]);
		uint64_t trimmed = 1 + i / 2;

		set_entry(r, 0, (trimmed == 2 ? 0 : get_entry(r, 0) & ~7ull) | trimmed);
		memset(r->model.window[0], 0, RIG_WINDOW);
		memset(r->model.window[1], 0, RIG_WINDOW / 2);
		assert_usable(r);
		vrig_free(r);
	}
}

static void add_required_item(struct rig *r, const char *guid)
{
	uint8_t table[VHD_PAGE], *entry;
	struct csv_vhd_id id;

	assert_true(vhd_id_parse(guid, &id));
	mem_read(top(r), table, sizeof(table), METADATA);
	entry = table + 32 + 32 * table[10]++;
	vhd_put_guid(entry, &id);
	put_le32(entry + 16, 128 * KIB + 16 * table[10]);
	put_le32(entry + 20, 12);
	put_le32(entry + 24, 6);
	mem_write(top(r), table, sizeof(table), METADATA);
}

static void test_items_outside_the_specification(void **state)
{
	struct rig *r = written(&vrig_kinds[DYNAMIC_VHDX]);
	struct csv_vhd *d;

	add_required_item(r, "da02d7bc-3d3a-423c-ac88-2a36ab21479b");
	add_required_item(r, "10e1ae8a-4b7e-4169-a40f-cd70de928393");
	assert_usable(r);
	add_required_item(r, "71cc85f0-1b69-4e28-9558-c3bf83ae75d3");
	assert_int_equal(vrig_open_file(r, 0, CSV_VHD_READ, true, &d), CSV_DAMAGED);
	assert_non_null(strstr(r->why.text, "not finished"));
	vrig_free(r);
}

/* Appends a log with one entry, which writes `count` pages full of `byte` from `off` (MS-VHDX 2.3.1). */
static void append_log(struct mem_image *file, uint64_t off, uint32_t count, uint8_t byte)
{
	uint64_t data = align_up(64 + 32ull * count, VHD_PAGE), len = data + (uint64_t)count * VHD_PAGE;
	uint64_t log_off = file->size;
	uint8_t *entry = calloc(1, len), header[VHD_PAGE];

	put_tag(entry, "loge");
	put_le32(entry + 8, len);
	put_le64(entry + 16, 1);
	put_le32(entry + 24, count);
	put_tag(entry + 32, "some log");
	for (uint64_t i = 0; i < count; i++) {
		uint8_t *desc = entry + 64 + 32 * i, *sector = entry + data + i * VHD_PAGE;

		put_tag(desc, "desc");
		memset(desc + 4, byte, 12);
		put_le64(desc + 16, off + i * VHD_PAGE);
		put_le64(desc + 24, 1);
		put_tag(sector, "data");
		memset(sector + 8, byte, VHD_PAGE - 12);
		put_le32(sector + VHD_PAGE - 4, 1);
	}
	put_le32(entry + VHDX_CHECKSUM, vhdx_checksum(entry, len));
	mem_write(file, entry, len, log_off);
	mem_resize(file, log_off + align_up(len, MIB));
	free(entry);
	for (unsigned slot = 0; slot < 2; slot++) {
		mem_read(file, header, sizeof(header), VHDX_HEADER_OFF(slot));
		put_tag(header + HEADER_LOG_ID, "some log");
		put_le32(header + HEADER_LOG_LEN, file->size - log_off);
		put_le64(header + HEADER_LOG_OFF, log_off);
		put_le32(header + VHDX_CHECKSUM, vhdx_checksum(header, sizeof(header)));
		mem_write(file, header, sizeof(header), VHDX_HEADER_OFF(slot));
	}
}

/* MS-VHDX 2.3.3.  Direct I/O must not reach what is only in the log, or what lies beyond the end of the file. */
static void test_log_extends_the_file(void **state)
{
	struct rig *r = vrig_new(&vrig_kinds[DYNAMIC_VHDX], 1);
	uint64_t block = top(r)->size + MIB;
	struct csv_vhd_extent e;
	struct csv_vhd *d;

	set_entry(r, 0, block | VHDX_ENTRY_FULL);
	append_log(top(r), block, 1, 'x');
	memset(r->model.window[0], 'x', VHD_PAGE);
	d = vrig_open(r, CSV_VHD_READ);
	assert_true(vrig_matches(r, d));
	RIG_OK(r, csv_vhd_read(d, r->model.window[0], RIG_WINDOW, 0, &r->why));
	assert_false(csv_vhd_try_map(d, 0, 512, false, &e));
	assert_false(csv_vhd_try_map(d, VHD_PAGE, 512, false, &e));
	csv_vhd_close(d, NULL);
	assert_usable(r);
	vrig_free(r);
}

static size_t memory_in_use(void)
{
	struct mallinfo2 m = mallinfo2();

	return m.uordblks + m.hblkhd;
}

/* The largest disk with the largest log and a full cache.  A second such log in the chain is refused. */
static void test_memory_for_logs(void **state)
{
	struct rig *r = vrig_new(&(struct rig_kind){ { CSV_VHD_VHDX, CSV_VHD_DYNAMIC, 64ull << 40, MIB }, 1 }, 1);
	struct csv_vhd_spec child = { CSV_VHD_VHDX, CSV_VHD_DIFFERENCING, .parent_relative = r->files[0].name };
	struct csv_vhd_options o = { CSV_VHD_VHDX, CSV_VHD_READ };
	struct csv_vhd_info info;
	struct csv_vhd *d;
	size_t before;
	uint8_t byte;

	append_log(top(r), TABLE + 64 * MIB, 8128, 0);
	before = memory_in_use();
	RIG_OK(r, csv_vhd_open(&r->files[0].file, &o, &d, &r->why));
	for (uint64_t page = 0; page < 5000; page++)
		RIG_OK(r, csv_vhd_read(d, &byte, 1, page * 512 * MIB, &r->why));
	RIG_OK(r, csv_vhd_info(d, 0, &info, &r->why));
	assert_true(info.needs_replay);
	assert_in_range(memory_in_use(), before, before + 50 * MIB);

	child.parent = d;
	snprintf(r->files[r->depth++].name, sizeof(r->files[0].name), "child.avhdx");
	RIG_OK(r, csv_vhd_create(&r->files[1].file, &child, &r->why));
	csv_vhd_close(d, NULL);
	append_log(top(r), TABLE, 100, 0);
	assert_int_equal(vrig_open_file(r, 1, CSV_VHD_READ, true, &d), CSV_FEATURE);
	assert_non_null(strstr(r->why.text, "logs of the chain"));
	vrig_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_room_for_the_parents_path),
		cmocka_unit_test(test_states_outside_the_specification),
		cmocka_unit_test(test_trimmed_blocks),
		cmocka_unit_test(test_items_outside_the_specification),
		cmocka_unit_test(test_log_extends_the_file),
		cmocka_unit_test(test_memory_for_logs),
	};

	return cmocka_run_group_tests_name("vhd-windows", tests, NULL, NULL);
}
