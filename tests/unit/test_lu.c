/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names of logical units, from page 83h as targets send it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "lib/scsi/lu.h"

static uint8_t page[512];
static size_t len;

static void begin(void)
{
	memset(page, 0, sizeof(page));
	page[1] = 0x83;
	len = 4;
}

/* kind: association << 4 | designator type */
static void add(uint8_t codes, uint8_t kind, const void *data, uint8_t size)
{
	page[len] = codes;
	page[len + 1] = kind;
	page[len + 3] = size;
	memcpy(page + len + 4, data, size);
	len += 4 + (size_t)size;
	page[2] = (uint8_t)((len - 4) >> 8);
	page[3] = (uint8_t)(len - 4);
}

static void expect(const char *want)
{
	char name[CSV_LU_NAME_SIZE];

	memset(name, 'x', sizeof(name));
	csv_lu_parse(page, len, name);
	assert_string_equal(name, want);
}

static const uint8_t naa[] = { 0x60, 0x01, 0x40, 0x5a, 0x12, 0x34, 0x56, 0x78, 9, 10, 11, 12, 13, 14, 15, 16 };

/* The best one, in whatever order they come; those of the port and the target are no names of the unit. */
static void the_units_best_name(void **state)
{
	begin();
	add(2, 1, "IET     00010001", 16);
	expect("t10.IET_____00010001");
	add(1, 0x13, naa + 4, 8); /* of the port */
	add(1, 0x23, naa + 4, 8); /* of the target */
	expect("t10.IET_____00010001");
	add(3, 8, "iqn.2026-01.test:x,L,0x1\0\0\0", 27);
	expect("iqn.2026-01.test:x,L,0x1");
	add(1, 2, naa, 8);
	expect("eui.6001405a12345678");
	add(1, 3, naa, 16);
	expect("naa.6001405a12345678090a0b0c0d0e0f10");
}

static void no_name(void **state)
{
	begin();
	expect("");
	add(1, 4, "\0\0\0\1", 4); /* a relative port: of nobody's unit */
	expect("");
	add(1, 3, naa, 0);
	expect("");
	begin();
	add(1, 3, naa, 16);
	page[1] = 0x80; /* another page */
	expect("");
}

/* What a target says of lengths is not believed. */
static void cut_pages(void **state)
{
	begin();
	add(1, 3, naa, 16);
	for (size_t all = len; len > 0; len--) {
		if (len < all)
			expect("");
	}
	begin();
	add(1, 3, naa, 16);
	page[2] = page[3] = 0xff; /* longer than what came */
	expect("naa.6001405a12345678090a0b0c0d0e0f10");
	page[7] = 0xff;
	expect("");
}

static void long_and_strange(void **state)
{
	char text[250], name[CSV_LU_NAME_SIZE];

	memset(text, 0xe4, sizeof(text));
	begin();
	add(2, 1, text, sizeof(text));
	csv_lu_parse(page, len, name);
	assert_true(strlen(name) < sizeof(name) && strlen(name) > sizeof(name) - 4);
	assert_int_equal(strspn(name + 4, "_"), strlen(name) - 4);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_units_best_name),
		cmocka_unit_test(no_name),
		cmocka_unit_test(cut_pages),
		cmocka_unit_test(long_and_strange),
	};

	return cmocka_run_group_tests_name("lu", tests, NULL, NULL);
}
