/* SPDX-License-Identifier: GPL-2.0-or-later */
/* SHA-256 (FIPS 180-4) and its HMAC (RFC 2104), computed by nettle. */
#ifndef CSV_LIB_SHA256_H
#define CSV_LIB_SHA256_H
#include <stddef.h>
#include <stdint.h>

#include "csv/err.h"

void csv_sha256(const void *data, size_t size, uint8_t sum[32]);
void csv_sha256_hmac(const uint8_t *key, size_t key_size, const void *data, size_t size, uint8_t sum[32]);
/* Of a whole file, at most `max` bytes (FBIG beyond). Errors: NOENT, ACCESS, IO, ... */
enum csv_err csv_sha256_file(const char *path, uint64_t max, uint64_t *size, uint8_t sum[32]);
#endif
