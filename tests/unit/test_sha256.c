/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Nodes of different versions compare these sums, so they must be the standard ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/base/sha256.h"

#define MILLION 1000000

static void assert_sum(const uint8_t sum[32], const char *expected)
{
	char text[65];

	for (size_t i = 0; i < 32; i++)
		snprintf(text + 2 * i, 3, "%02x", sum[i]);
	assert_string_equal(text, expected);
}

static void test_hash(void **state)
{
	uint8_t sum[32];

	csv_sha256("abc", 3, sum);
	assert_sum(sum, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

/* The first case is from RFC 4231. The second has a key of one whole block, as the key for TLS is. */
static void test_hmac(void **state)
{
	const char *text = "what do ya want for nothing?";
	uint8_t key[64] = "Jefe", sum[32];

	csv_sha256_hmac(key, 4, text, strlen(text), sum);
	assert_sum(sum, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
	memset(key, 0xaa, sizeof(key));
	csv_sha256_hmac(key, sizeof(key), text, strlen(text), sum);
	assert_sum(sum, "7d138503e26666740e493a90641024397c001ad5d3618558a580052081952885");
}

static void test_file(void **state)
{
	FILE *file = tmpfile();
	uint8_t sum[32];
	uint64_t size;
	char path[32];

	assert_non_null(file);
	for (int i = 0; i < MILLION; i++)
		fputc('a', file);
	assert_int_equal(fflush(file), 0);
	snprintf(path, sizeof(path), "/proc/self/fd/%d", fileno(file));
	assert_int_equal(csv_sha256_file(path, MILLION, &size, sum), CSV_OK);
	assert_int_equal(size, MILLION);
	assert_sum(sum, "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
	assert_int_equal(csv_sha256_file(path, MILLION - 1, &size, sum), CSV_FBIG);
	fclose(file);
	assert_int_equal(csv_sha256_file(path, MILLION, &size, sum), CSV_NOENT);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_hash),
		cmocka_unit_test(test_hmac),
		cmocka_unit_test(test_file),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
