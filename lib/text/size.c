/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/text/size.h"

#include <ctype.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define DIGITS "0123456789"
#define FRACTION_DIGITS_MAX 9u

static const char units[] = "KMGTP";

/* The power of two that a unit stands for, or -1. */
static int unit_shift(const char *unit)
{
	const char *letter;

	if (!*unit || !strcasecmp(unit, "B"))
		return 0;
	letter = strchr(units, toupper((unsigned char)*unit));
	if (!letter || (unit[1] && strcasecmp(unit + 1, "B") != 0 && strcasecmp(unit + 1, "iB") != 0))
		return -1;
	return 10 * (int)(letter - units + 1);
}

/* 0.DIGITS of a unit in bytes, rounded up so that disks and guest memory can have that size. */
static uint64_t fraction_bytes(const char *digits, size_t count, int shift)
{
	int step = shift >= 30 ? 20 : shift == 20 ? 12 : 0;
	uint64_t numerator = 0, denominator = 1;

	for (size_t i = 0; i < count; i++) {
		numerator = numerator * 10 + (uint64_t)(digits[i] - '0');
		denominator *= 10;
	}
	return ((numerator << (shift - step)) + denominator - 1) / denominator << step;
}

bool csv_size(const char *text, uint64_t *bytes)
{
	size_t whole = strspn(text, DIGITS), decimals = 0;
	const char *unit = text + whole;
	uint64_t value = 0;
	int shift;

	if (*unit == '.') {
		decimals = strspn(unit + 1, DIGITS);
		if (!decimals || decimals > FRACTION_DIGITS_MAX)
			return false;
		unit += 1 + decimals;
	}
	shift = unit_shift(unit + strspn(unit, " \t"));
	if (!whole || shift < 0 || (decimals && !shift))
		return false;
	for (size_t i = 0; i < whole; i++)
		if (ckd_mul(&value, value, 10) || ckd_add(&value, value, text[i] - '0'))
			return false;
	if (value > (uint64_t)INT64_MAX >> shift)
		return false;
	value = (value << shift) + (decimals ? fraction_bytes(text + whole + 1, decimals, shift) : 0);
	if (value > INT64_MAX)
		return false;
	*bytes = value;
	return true;
}

char *csv_size_text(uint64_t bytes, char text[CSV_SIZE_TEXT_MAX])
{
	double value = (double)bytes / 1024;
	unsigned unit = 0, tenths;

	if (bytes < 1024) {
		snprintf(text, CSV_SIZE_TEXT_MAX, "%u B", (unsigned)bytes);
		return text;
	}
	for (; value >= 1023.95 && units[unit + 1]; unit++)
		value /= 1024;
	tenths = (unsigned)(value * 10 + 0.5);
	if (tenths % 10)
		snprintf(text, CSV_SIZE_TEXT_MAX, "%u.%u %ciB", tenths / 10, tenths % 10, units[unit]);
	else
		snprintf(text, CSV_SIZE_TEXT_MAX, "%u %ciB", tenths / 10, units[unit]);
	return text;
}
