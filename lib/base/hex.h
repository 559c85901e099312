/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Bytes as hexadecimal digits. */
#ifndef CSV_LIB_HEX_H
#define CSV_LIB_HEX_H

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Writes 2 * size digits in lower case, and a NUL.  Returns `text`. */
static inline char *csv_hex(char *text, const void *data, size_t size)
{
	*text = 0;
	for (size_t i = 0; i < size; i++)
		snprintf(text + 2 * i, 3, "%02x", ((const uint8_t *)data)[i]);
	return text;
}

/* False unless the text is exactly 2 * size digits, in either case. */
static inline bool csv_unhex(uint8_t *data, const char *text, size_t size)
{
	if (strlen(text) != 2 * size || strspn(text, "0123456789abcdefABCDEF") != 2 * size)
		return false;
	for (size_t i = 0; i < size; i++)
		data[i] = (uint8_t)strtoul((char[]){ text[2 * i], text[2 * i + 1], 0 }, NULL, 16);
	return true;
}

#endif
