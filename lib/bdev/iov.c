/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <string.h>
#include <sys/param.h>

#include "lib/bdev/iov.h"

uint64_t csv_iov_len(const struct iovec *iov, int niov)
{
	uint64_t sum = 0;

	for (int i = 0; i < niov; i++)
		sum += iov[i].iov_len;
	return sum;
}

int csv_iov_slice(const struct iovec *iov, int niov, uint64_t off, size_t max, struct iovec *out, int nout, size_t *len)
{
	int n = 0;

	*len = 0;
	for (int i = 0; i < niov && n < nout && *len < max; i++) {
		size_t part;

		if (off >= iov[i].iov_len) {
			off -= iov[i].iov_len;
			continue;
		}
		part = iov[i].iov_len - off;
		if (part > max - *len)
			part = max - *len;
		out[n].iov_base = (char *)iov[i].iov_base + off;
		out[n++].iov_len = part;
		*len += part;
		off = 0;
	}
	return n;
}

void csv_iov_skip(const struct iovec **iov, int *niov, uint64_t *off)
{
	for (; *niov > 0 && *off >= (*iov)->iov_len; ++*iov, --*niov)
		*off -= (*iov)->iov_len;
}

/* Takes the next part, of at most `max` bytes, off the vector.  False: there is none. */
static bool next_part(const struct iovec **iov, int *niov, uint64_t *off, size_t max, struct iovec *part)
{
	csv_iov_skip(iov, niov, off);
	if (*niov <= 0 || !max)
		return false;
	*part = (struct iovec){ (char *)(*iov)->iov_base + *off, MIN((*iov)->iov_len - *off, max) };
	*off += part->iov_len;
	return true;
}

void csv_iov_gather(const struct iovec *iov, int niov, uint64_t off, void *buf, size_t len)
{
	struct iovec part;

	for (size_t pos = 0; next_part(&iov, &niov, &off, len - pos, &part); pos += part.iov_len)
		memcpy((char *)buf + pos, part.iov_base, part.iov_len);
}

void csv_iov_scatter(const struct iovec *iov, int niov, uint64_t off, const void *buf, size_t len)
{
	struct iovec part;

	for (size_t pos = 0; next_part(&iov, &niov, &off, len - pos, &part); pos += part.iov_len)
		memcpy(part.iov_base, (const char *)buf + pos, part.iov_len);
}

void csv_iov_zero(const struct iovec *iov, int niov, uint64_t off, size_t len)
{
	struct iovec part;

	for (size_t pos = 0; next_part(&iov, &niov, &off, len - pos, &part); pos += part.iov_len)
		memset(part.iov_base, 0, part.iov_len);
}

bool csv_iov_aligned(const struct iovec *iov, int niov, size_t mem, size_t unit)
{
	for (int i = 0; i < niov; i++)
		if (((uintptr_t)iov[i].iov_base & (mem - 1)) || (iov[i].iov_len & (unit - 1)))
			return false;
	return true;
}
