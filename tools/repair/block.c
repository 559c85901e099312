/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Blocks as they will be: read and written on the overlay. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/disk/buf.h"
#include "tools/repair/repair_int.h"

/* What a header that is damaged elsewhere may say of its version and be believed. */
#define VERSION_MAX (1ull << 62)

bool rep_enlarge(struct rep *r, void *array_pointer, size_t each, size_t *room)
{
	void *array;

	memcpy(&array, array_pointer, sizeof(array));
	array = rep_realloc(r, array, (2 * *room + 64) * each);
	if (!rep_ok(r, array ? CSV_OK : CSV_NOMEM))
		return false;
	memcpy(array_pointer, &array, sizeof(array));
	*room = 2 * *room + 64;
	return true;
}

void *rep_page(struct rep *r)
{
	void *page = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);

	rep_ok(r, page ? CSV_OK : CSV_NOMEM);
	return page;
}

void rep_read(struct rep *r, uint64_t block, void *page)
{
	enum csv_err err = csv_bdev_read(r->over, block << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE);

	if (err == CSV_NOMEM)
		rep_ok(r, err);
	if (err != CSV_OK)
		memset(page, 0, CSV_BLOCK_SIZE);
}

bool rep_header_good(struct rep *r, uint64_t block, uint32_t magic, const void *page)
{
	return csv_block_verify(page, r->sb.uuid, block, magic, NULL) == CSV_OK;
}

bool rep_verify(struct rep *r, uint64_t block, uint32_t magic, const void *page)
{
	csv_verifier verify = csv_verifier_of(csv_le32_get(chk_hdr(page)->magic));

	return rep_header_good(r, block, magic, page) && verify && verify(&r->sb, page, NULL) == CSV_OK;
}

bool rep_good(struct rep *r, uint64_t block, uint32_t magic, void *page)
{
	rep_read(r, block, page);
	return r->err == CSV_OK && rep_verify(r, block, magic, page);
}

uint64_t rep_next_version(struct rep *r, uint64_t block)
{
	struct csv_block_hdr *h = rep_page(r);
	uint64_t version = r->floor;

	if (h) {
		rep_read(r, block, h);
		/* The checksum may be what is wrong: a block of ours it was all the same. */
		if (memcmp(h->uuid, r->sb.uuid, sizeof(h->uuid)) == 0 && csv_le64_get(h->block) == block &&
		    csv_le64_get(h->version) < VERSION_MAX)
			version = csv_le64_get(h->version);
		if (!rep_header_good(r, block, 0, h) && version < r->floor)
			version = r->floor;
	}
	free(h);
	return version + 1;
}

void rep_init(struct rep *r, void *page, uint32_t magic, uint64_t block, uint64_t owner)
{
	csv_block_init(page, r->sb.uuid, magic, block, owner, 0);
}

void rep_put(struct rep *r, uint64_t block, void *page)
{
	struct csv_block_hdr *h = page;

	if (r->err != CSV_OK)
		return;
	h->version = csv_le64_of(rep_next_version(r, block));
	h->slot = csv_le16_of(0);
	h->incarnation = csv_le32_of(r->incarnation);
	h->seq = csv_le64_of(0);
	csv_block_seal(page, block);
	CSV_ASSERT(rep_verify(r, block, 0, page));
	r->changed = true;
	rep_ok(r, csv_bdev_write(r->over, block << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE, 0));
}

void rep_restamp(struct rep *r, uint64_t block)
{
	void *page = rep_page(r);

	if (page && rep_good(r, block, 0, page))
		rep_put(r, block, page);
	free(page);
}

void rep_lost(struct rep *r, uint64_t inode, const char *fmt, ...)
{
	char text[200];
	va_list ap;

	if (!r->opts->lost)
		return;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	r->opts->lost(r->opts->arg, inode, text);
	if (!r->over && r->opts->warn) /* Without the overlay, the repair works in place. */
		r->opts->warn(r->opts->arg, text);
}

struct csv_disk_time rep_now(struct rep *r)
{
	uint32_t nsec;
	int64_t sec;

	r->env->wall(r->env, &sec, &nsec);
	return (struct csv_disk_time){ .sec = csv_le64_of((uint64_t)sec), .nsec = csv_le32_of(nsec) };
}
