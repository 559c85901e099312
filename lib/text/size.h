/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_SIZE_H
#define CSV_LIB_SIZE_H

#include <stdint.h>

#define CSV_SIZE_TEXT_MAX 16

/*
 * Reads a size such as 512, 64M, 2GB, 10 GiB or 1.5T, in any letter case. Every unit is binary: 2G, 2GB and 2GiB are
 * the same. A fraction needs a unit. It is rounded up to a whole MiB (G, T, P), to 4 KiB (M) or to a byte (K).
 * Returns false, and leaves *bytes alone, if the text is not a size or the size is 2^63 or more.
 */
bool csv_size(const char *text, uint64_t *bytes);
/* Writes a size for people, such as "512 B", "64 MiB" or "1.5 TiB". Returns `text`. */
char *csv_size_text(uint64_t bytes, char text[CSV_SIZE_TEXT_MAX]);

#endif
