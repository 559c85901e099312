/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <errno.h>
#include <fcntl.h>
#include <nettle/hmac.h>
#include <nettle/sha2.h>
#include <unistd.h>

#include "lib/base/sha256.h"

void csv_sha256(const void *data, size_t size, uint8_t sum[32])
{
	struct sha256_ctx ctx;

	sha256_init(&ctx);
	sha256_update(&ctx, size, data);
	sha256_digest(&ctx, SHA256_DIGEST_SIZE, sum);
}

void csv_sha256_hmac(const uint8_t *key, size_t key_size, const void *data, size_t size, uint8_t sum[32])
{
	struct hmac_sha256_ctx ctx;

	hmac_sha256_set_key(&ctx, key_size, key);
	hmac_sha256_update(&ctx, size, data);
	hmac_sha256_digest(&ctx, SHA256_DIGEST_SIZE, sum);
}

enum csv_err csv_sha256_file(const char *path, uint64_t max, uint64_t *size, uint8_t sum[32])
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
	struct sha256_ctx ctx;
	uint8_t buf[16384];
	enum csv_err err = CSV_OK;
	ssize_t n;

	if (fd < 0)
		return csv_err_from_errno(errno);
	sha256_init(&ctx);
	for (*size = 0; (n = read(fd, buf, sizeof(buf))) > 0 && *size <= max; *size += (uint64_t)n)
		sha256_update(&ctx, (size_t)n, buf);
	if (n < 0)
		err = csv_err_from_errno(errno);
	else if (*size > max)
		err = CSV_FBIG;
	close(fd);
	sha256_digest(&ctx, SHA256_DIGEST_SIZE, sum);
	return err;
}
