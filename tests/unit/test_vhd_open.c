/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Opening a VHD or VHDX: signatures that a guest forged, damage, and the search for parents. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lib/vhd/vhdx.h"
#include "tests/support/vhd_rig.h"

enum { FIXED_VHD = 0, DYNAMIC_VHD = 1, VHD_CHAIN = 2, FIXED_VHDX = 4, DYNAMIC_VHDX = 5, VHDX_CHAIN = 6 };

static struct rig *written(unsigned kind)
{
	struct rig *r = vrig_new(&vrig_kinds[kind], 1);
	struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);

	for (unsigned w = 0; w < RIG_WINDOWS; w++) {
		memset(r->model.window[w], 'a' + (int)w, RIG_WINDOW);
		RIG_OK(r, csv_vhd_write(d, r->model.window[w], RIG_WINDOW, r->windows[w], &r->why));
	}
	RIG_OK(r, csv_vhd_close(d, &r->why));
	return r;
}

static void assert_opens_as(struct rig *r, const char *name, enum csv_vhd_format format)
{
	struct csv_vhd_info info;
	struct csv_vhd *d;

	snprintf(r->files[0].name, sizeof(r->files[0].name), "%s", name);
	d = vrig_open(r, CSV_VHD_READ);
	RIG_OK(r, csv_vhd_info(d, 0, &info, &r->why));
	assert_int_equal(info.format, format);
	assert_int_equal(info.type, CSV_VHD_FIXED);
	csv_vhd_close(d, NULL);
}

static void assert_refused(struct rig *r, enum csv_err err, const char *cause)
{
	uint64_t changes = r->changes;
	struct csv_vhd *d;
	enum csv_err got = vrig_open_file(r, r->depth - 1, CSV_VHD_WRITE, true, &d);

	if (!got)
		got = csv_vhd_write(d, "x", 1, 0, &r->why);
	csv_vhd_close(d, NULL);
	if (got != err || !strstr(r->why.text, cause))
		fail_msg("wanted '%s', got %s: %s", cause, csv_err_name(got), r->why.text);
	assert_int_equal(r->changes, changes);
}

/* Safety rules: V4 */
static void test_forged_signatures(void **state)
{
	struct rig *fixed = written(FIXED_VHD), *dynamic = written(DYNAMIC_VHD), *vhdx = written(FIXED_VHDX);
	struct mem_image *file = &fixed->files[0].now;
	uint8_t sectors[4096];

	mem_read(&dynamic->files[0].now, sectors, sizeof(sectors), 0);
	mem_write(file, sectors, sizeof(sectors), 0);
	assert_opens_as(fixed, "a.vhd", CSV_VHD_VHD);
	mem_write(file, "vhdxfile", 8, 0);
	assert_opens_as(fixed, "a.VHD", CSV_VHD_VHD);
	assert_opens_as(fixed, "a.vhdx", CSV_VHD_VHD);
	assert_opens_as(fixed, "a.img", CSV_VHD_RAW);

	mem_read(file, sectors, 512, file->size - 512);
	assert_opens_as(vhdx, "a.vhd", CSV_VHD_VHDX);
	assert_refused(vhdx, CSV_INVAL, "named as a VHD");
	mem_write(&vhdx->files[0].now, sectors, 512, vhdx->files[0].now.size - 512);
	assert_opens_as(vhdx, "a.vhdx", CSV_VHD_VHDX);

	assert_opens_as(fixed, "a.vhd", CSV_VHD_VHD);
	mem_resize(file, file->size - 1); /* a footer of 511 bytes */
	assert_opens_as(fixed, "a.vhd", CSV_VHD_VHD);
	mem_resize(file, MIB);
	mem_write(file, "guest", 5, 0);
	assert_refused(fixed, CSV_FOREIGN, "neither");
	vrig_free(fixed);
	vrig_free(dynamic);
	vrig_free(vhdx);
}

/* Safety rules: V2 */
static void test_damage(void **state)
{
	static const struct {
		unsigned kind;
		uint64_t off, off2; /* both get the same four bytes */
		const char *bytes;
		enum csv_err err;
		const char *cause;
	} cases[] = {
		{ FIXED_VHD, 8 * MIB + 100, 0, "oops", CSV_CHECKSUM, "footer has a wrong checksum" },
		{ DYNAMIC_VHD, 1400, 0, "oops", CSV_CHECKSUM, "dynamic header" },
		{ DYNAMIC_VHD, 2000, 0, "\0\0\0\1", CSV_DAMAGED, "into the dynamic header" },
		{ DYNAMIC_VHD, 2000, 0, "\1\0\0\0", CSV_DAMAGED, "beyond the end" },
		{ DYNAMIC_VHD, 2000, 0, "\0\0\1\0", CSV_DAMAGED, "overlaps another block" },
		{ DYNAMIC_VHDX, 65 * KIB, 129 * KIB, "oops", CSV_CHECKSUM, "both VHDX headers" },
		{ DYNAMIC_VHDX, 193 * KIB, 257 * KIB, "oops", CSV_CHECKSUM, "both region tables" },
		{ DYNAMIC_VHDX, 2 * MIB + 32, 0, "oops", CSV_FEATURE, "unknown metadata item" },
		{ DYNAMIC_VHDX, 2 * MIB + 64 * KIB, 0, "\0\0\x30\0", CSV_DAMAGED, "block size" },
		{ DYNAMIC_VHDX, 3 * MIB + 8000, 0, "\6\0\x20\0", CSV_DAMAGED, "into the metadata region" },
		{ DYNAMIC_VHDX, 3 * MIB + 8000, 0, "\6\0\x40\0", CSV_DAMAGED, "overlaps another block" },
		{ DYNAMIC_VHDX, 3 * MIB + 8000, 0, "\4\0\x40\0", CSV_DAMAGED, "invalid state" },
		{ VHDX_CHAIN, 3 * MIB + 32 * KIB, 0, "\0\0\0\0", CSV_DAMAGED, "no sector bitmap" },
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		struct rig *r = written(cases[i].kind);
		struct mem_image *file = &r->files[r->depth - 1].now;

		mem_write(file, cases[i].bytes, 4, cases[i].off);
		if (cases[i].off2)
			mem_write(file, cases[i].bytes, 4, cases[i].off2);
		assert_refused(r, cases[i].err, cases[i].cause);
		vrig_free(r);
	}
}

/* One bad copy of a header is harmless, and so is a last block that ends with the disk, as QEMU writes it. */
static void test_harmless_faults(void **state)
{
	for (unsigned i = 0; i < 4; i++) {
		struct rig *r = written(i == 0 ? DYNAMIC_VHD : FIXED_VHDX);
		struct mem_image *file = &r->files[0].now;
		struct csv_vhd *d;

		if (i < 3)
			mem_write(file, "oops", 4, i == 0 ? file->size - 400 : i == 1 ? 65 * KIB : 193 * KIB);
		else
			mem_resize(file, file->size - MIB + 4096);
		d = vrig_open(r, CSV_VHD_WRITE);
		RIG_OK(r, csv_vhd_grow(d, r->spec.size + 2 * MIB, &r->why));
		vrig_work(r, d, 5);
		assert_true(vrig_matches(r, d));
		RIG_OK(r, csv_vhd_close(d, &r->why));
		vrig_free(r);
	}
}

/* An entry that zeroes the table's first page, and then writes `page` there unless it is NULL (MS-VHDX 2.3.1). */
static void put_log_entry(struct mem_image *file, uint64_t pos, uint64_t tail, uint64_t sequence, const uint8_t *page)
{
	uint8_t entry[2 * VHD_PAGE] = { 0 }, *sector = entry + VHD_PAGE;
	uint32_t pages = page ? 2 : 1;

	put_tag(entry, "loge");
	put_le32(entry + 8, pages * VHD_PAGE);
	put_le32(entry + 12, tail);
	put_le64(entry + 16, sequence);
	put_le32(entry + 24, pages);
	put_tag(entry + 32, "some log");
	for (uint8_t *desc = entry + 64; desc < entry + 64 + 32 * pages; desc += 32) {
		put_tag(desc, "zero");
		put_le64(desc + 8, VHD_PAGE);
		put_le64(desc + 16, 3 * MIB);
		put_le64(desc + 24, sequence);
	}
	if (page) {
		put_tag(entry + 96, "desc");
		memcpy(entry + 100, page + VHD_PAGE - 4, 4);
		memcpy(entry + 104, page, 8);
		memcpy(sector, page, VHD_PAGE);
		put_le64(sector, 0);
		put_tag(sector, "data");
		put_le32(sector + VHD_PAGE - 4, sequence);
	}
	put_le32(entry + VHDX_CHECKSUM, vhdx_checksum(entry, pages * VHD_PAGE));
	for (uint32_t i = 0; i < pages; i++)
		mem_write(file, entry + i * VHD_PAGE, VHD_PAGE, MIB + (pos + i * VHD_PAGE) % MIB);
}

/* Other writers leave sequences of several entries, which can wrap around the end of the log. */
static void test_foreign_log(void **state)
{
	struct rig *r = written(DYNAMIC_VHDX);
	struct mem_image *file = &r->files[0].now;
	uint8_t page[VHD_PAGE];

	mem_read(file, page, sizeof(page), 3 * MIB);
	mem_write(file, "torn", 4, 3 * MIB);
	put_log_entry(file, MIB - 2 * VHD_PAGE, MIB - 2 * VHD_PAGE, 7, NULL);
	put_log_entry(file, MIB - VHD_PAGE, MIB - 2 * VHD_PAGE, 8, page);
	put_log_entry(file, 20 * VHD_PAGE, 19 * VHD_PAGE, 10, NULL); /* newer, but its tail is missing */
	for (unsigned slot = 0; slot < 2; slot++) {
		mem_read(file, page, sizeof(page), VHDX_HEADER_OFF(slot));
		put_tag(page + HEADER_LOG_ID, "some log");
		put_le32(page + VHDX_CHECKSUM, vhdx_checksum(page, sizeof(page)));
		mem_write(file, page, sizeof(page), VHDX_HEADER_OFF(slot));
	}
	for (unsigned i = 0; i < 3; i++) {
		uint64_t changes = r->changes;
		struct csv_vhd *d = vrig_open(r, i == 1 ? CSV_VHD_WRITE : CSV_VHD_READ);
		struct csv_vhd_info info;

		RIG_OK(r, csv_vhd_info(d, 0, &info, &r->why));
		assert_int_equal(info.needs_replay, i == 0);
		assert_true(vrig_matches(r, d));
		RIG_OK(r, csv_vhd_close(d, &r->why));
		assert_int_equal(r->changes != changes, i == 1);
	}
	vrig_free(r);
}

static uint64_t header_writes(struct rig *r)
{
	uint8_t sequence[2][8];

	for (unsigned slot = 0; slot < 2; slot++)
		mem_read(&r->files[0].now, sequence[slot], 8, VHDX_HEADER_OFF(slot) + HEADER_SEQUENCE);
	return MAX(get_le64(sequence[0]), get_le64(sequence[1]));
}

/* A migrated guest's first write waits for each header.  Only a replay that changes the file needs a second pair. */
static void test_first_write_after_a_handoff(void **state)
{
	for (unsigned torn = 0; torn < 2; torn++) {
		struct rig *r = vrig_new(&vrig_kinds[DYNAMIC_VHDX], 1);
		struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);
		struct csv_vhd_info info;
		uint64_t before;

		memset(r->model.window[0], 'a', 512);
		RIG_OK(r, csv_vhd_write(d, r->model.window[0], 512, r->windows[0], &r->why));
		RIG_OK(r, csv_vhd_flush(d, &r->why));
		csv_vhd_forget(d, true);
		if (torn)
			mem_write(&r->files[0].now, "torn", 4, 3 * MIB);
		before = header_writes(r);
		RIG_OK(r, csv_vhd_write(d, r->model.window[0], 512, r->windows[0], &r->why));
		assert_int_equal(header_writes(r) - before, torn ? 4 : 2);
		csv_vhd_forget(d, false);
		RIG_OK(r, csv_vhd_info(d, 0, &info, &r->why));
		assert_false(info.needs_replay);
		assert_true(vrig_matches(r, d));
		RIG_OK(r, csv_vhd_close(d, &r->why));
		vrig_free(r);
	}
}

static bool collect(void *list, const char *path, bool from_root)
{
	size_t len = strlen(list);

	snprintf((char *)list + len, 400 - len, "%s%s ", from_root ? "/" : "", path);
	return false;
}

static void test_candidates(void **state)
{
	struct csv_vhd_link link = { .relative = ".\\..\\Old\\a.vhdx",
				     .absolute = "C:\\VMs\\a.vhdx",
				     .other = "\\\\?\\Volume{1}\\T\\b.vhdx" };
	char list[400] = "", text[32];
	uint8_t utf16[32];

	csv_vhd_candidates(&link, collect, list);
	assert_string_equal(list, "../Old/a.vhdx a.vhdx b.vhdx /VMs/a.vhdx /a.vhdx /T/b.vhdx /b.vhdx ");
	assert_int_equal(vhd_to_utf16("\u00e4\U0001f600", false, utf16, sizeof(utf16)), 6);
	assert_memory_equal(utf16, "\xe4\x00\x3d\xd8\x00\xde", 6);
	vhd_from_utf16(utf16, 6, false, text, sizeof(text));
	assert_true(vhd_same_name(text, "\u00c4\U0001f600"));
}

static void test_parents(void **state)
{
	for (unsigned kind = VHD_CHAIN; kind <= VHDX_CHAIN; kind += VHDX_CHAIN - VHD_CHAIN) {
		struct rig *r = written(kind);
		struct csv_vhd *d, *parent;

		r->files[1].name[0] = 'D';
		d = vrig_open(r, CSV_VHD_READ);
		assert_true(csv_vhd_depth(d) == 3 && vrig_matches(r, d));
		csv_vhd_close(d, NULL);
		r->files[1].name[0] = 'x';
		assert_refused(r, CSV_NOENT, "cannot find the parent .\\disk1.vhd");
		r->files[0].name[4] = '1';
		assert_refused(r, CSV_IDENTITY, "another disk");
		r->files[0].name[4] = '0';
		r->files[1].name[0] = 'd';

		RIG_OK(r, vrig_open_file(r, 1, CSV_VHD_WRITE, false, &d));
		RIG_OK(r, vrig_open_file(r, 2, CSV_VHD_READ, false, &parent));
		assert_int_equal(csv_vhd_set_parent(d, parent, r->files[2].name, NULL, false, NULL), CSV_IDENTITY);
		RIG_OK(r, csv_vhd_set_parent(d, parent, r->files[2].name, NULL, true, &r->why));
		csv_vhd_close(parent, NULL);
		csv_vhd_close(d, NULL);
		assert_refused(r, CSV_DAMAGED, "loop");
		vrig_free(r);
	}
}

static void test_written_parent_is_refused(void **state)
{
	struct rig *r = written(VHDX_CHAIN);
	struct csv_vhd *d;

	RIG_OK(r, vrig_open_file(r, 0, CSV_VHD_WRITE, true, &d));
	RIG_OK(r, csv_vhd_write(d, "x", 1, 0, &r->why));
	RIG_OK(r, csv_vhd_close(d, &r->why));
	assert_refused(r, CSV_IDENTITY, "parent disk0.vhdx: it is another disk or has changed");
	vrig_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_forged_signatures), cmocka_unit_test(test_damage),
		cmocka_unit_test(test_foreign_log),	  cmocka_unit_test(test_first_write_after_a_handoff),
		cmocka_unit_test(test_harmless_faults),	  cmocka_unit_test(test_candidates),
		cmocka_unit_test(test_parents),		  cmocka_unit_test(test_written_parent_is_refused),
	};

	return cmocka_run_group_tests_name("vhd-open", tests, NULL, NULL);
}
