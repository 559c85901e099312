/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Writes, zeroes and discards.  A block gets its place first, which changes nothing that the disk reads.  Then the data
 * is written, and only then are its bits set in the cache (rule V1).  Blocks never move and are never given up, so
 * these steps need no lock on the block.
 */
#include "lib/vhd/impl.h"

static enum csv_err put_in_file(struct csv_vhd *d, enum vhd_change change, const uint8_t *buf, uint64_t len,
				uint64_t off, struct csv_why *why)
{
	return change == VHD_DATA ? vhd_pwrite(d, buf, len, off, why)
				  : vhd_zero(d, off, len, change == VHD_DISCARD, why);
}

static enum csv_err put_in_block(struct csv_vhd *d, enum vhd_change change, const uint8_t *buf, uint64_t len,
				 uint64_t off, struct csv_why *why)
{
	uint64_t block = off / d->h.block_size, within = off % d->h.block_size, first = within / d->h.sector_size;
	struct vhd_block b;

	TRY(vhd_throttle(d, why));
	TRY(vhd_block_get(d, block, &b, why));
	if (b.state == VHD_ABSENT || b.state == VHD_ZERO) {
		TRY(vhd_block_allocate(d, block, why));
		TRY(vhd_block_get(d, block, &b, why));
	}
	TRY(put_in_file(d, change, buf, len, b.data + within, why));
	if (b.state == VHD_FULL)
		return CSV_OK;
	return vhd_bitmap_set(d, b.bitmap, first, howmany(within + len, d->h.sector_size) - first, true, why);
}

/* A sector that the range covers only in part must be in this layer already. */
static enum csv_err put(struct csv_vhd *d, enum vhd_change change, const uint8_t *buf, uint64_t len, uint64_t off,
			struct csv_why *why)
{
	if (!d->h.block_size)
		return put_in_file(d, change, buf, len, off, why);
	for (uint64_t done = 0, n; done < len; done += n) {
		n = MIN(len - done, d->h.block_size - (off + done) % d->h.block_size);
		TRY(put_in_block(d, change, buf ? buf + done : NULL, n, off + done, why));
	}
	return CSV_OK;
}

static bool splits_sector(const struct csv_vhd *d, uint64_t off)
{
	return d->h.block_size && off % d->h.sector_size;
}

/* Copies the sector around `off` into this layer.  The state lock is exclusive, so no other write can be overwritten.
 */
static enum csv_err copy_up(struct csv_vhd *d, uint64_t off, struct csv_why *why)
{
	uint8_t sector[VHD_PAGE];
	struct vhd_run run;

	if (!splits_sector(d, off))
		return CSV_OK;
	off -= off % d->h.sector_size;
	TRY(vhd_lookup(d, off, d->h.sector_size, VHD_LOAD, &run, why));
	if (run.state == VHD_FULL)
		return CSV_OK;
	TRY(vhd_read(d, sector, d->h.sector_size, off, why));
	return put(d, VHD_DATA, sector, d->h.sector_size, off, why);
}

static enum csv_err put_bytes(struct csv_vhd *d, enum vhd_change change, const uint8_t *buf, uint64_t len, uint64_t off,
			      struct csv_why *why)
{
	TRY(copy_up(d, off, why));
	TRY(copy_up(d, off + len, why));
	return put(d, change, buf, len, off, why);
}

/* Leaves alone what reads as zeros already.  A discard also visits holes here, because they may be preallocated. */
static enum csv_err put_zeros(struct csv_vhd *d, enum vhd_change change, uint64_t len, uint64_t off, bool exclusive,
			      struct csv_why *why)
{
	struct csv_vhd_extent e;

	for (; len; off += e.len, len -= e.len) {
		TRY(vhd_resolve(d, off, len, VHD_LOAD, &e, why));
		if (e.layer || change == VHD_ZEROES) {
			struct csv_vhd_extent piece = e;

			vhd_find_holes(d, &piece);
			if (exclusive || !splits_sector(d, off + piece.len))
				e = piece;
		}
		if (e.data)
			TRY(put_bytes(d, change, NULL, e.len, off, why));
	}
	return CSV_OK;
}

static bool needs_exclusive(const struct csv_vhd *d, uint64_t len, uint64_t off)
{
	return !d->writing || splits_sector(d, off) || splits_sector(d, off + len);
}

static enum csv_err change_locked(struct csv_vhd *d, enum vhd_change change, const void *buf, uint64_t len,
				  uint64_t off, bool exclusive, struct csv_why *why)
{
	TRY(vhd_check_writable(d, why));
	TRY(vhd_check_range(d, off, len, why));
	if (!len)
		return CSV_OK;
	if (!d->writing)
		TRY(vhd_begin(d, NULL, why));
	return change == VHD_DATA ? put_bytes(d, VHD_DATA, buf, len, off, why)
				  : put_zeros(d, change, len, off, exclusive, why);
}

static enum csv_err change_disk(struct csv_vhd *d, enum vhd_change change, const void *buf, uint64_t len, uint64_t off,
				struct csv_why *why)
{
	struct vhd_range range;
	enum csv_err err;
	bool exclusive, mirrored;

	TRY(vhd_enter(d, false, why));
	exclusive = needs_exclusive(d, len, off);
	if (exclusive) {
		vhd_leave(d);
		TRY(vhd_enter(d, true, why));
	}
	mirrored = vhd_is_mirrored(d) && lies_below(off, len, d->h.size);
	if (mirrored)
		vhd_mirror_begin(d, &range, off, len);
	err = change_locked(d, change, buf, len, off, exclusive, why);
	if (mirrored)
		vhd_mirror_end(d, &range, err, change, buf, len, off);
	vhd_leave(d);
	return err;
}

enum csv_err csv_vhd_write(struct csv_vhd *d, const void *buf, size_t len, uint64_t off, struct csv_why *why)
{
	return change_disk(d, VHD_DATA, buf, len, off, why);
}

enum csv_err csv_vhd_write_zeroes(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why)
{
	return change_disk(d, VHD_ZEROES, NULL, len, off, why);
}

enum csv_err csv_vhd_discard(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why)
{
	return change_disk(d, VHD_DISCARD, NULL, len, off, why);
}
