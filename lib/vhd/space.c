/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Space in the file.  New blocks come only from space by which this writer has extended the file, so they read as
 * zeros, whatever an earlier crash left behind (rule V2).  The file grows by many blocks at a time, as a hole, and the
 * new end is durable before a guest writes there.  So the last sector of a VHD is never guest data (rule V4).
 */
#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/vhd/impl.h"

#define RESERVE_BYTES (256 * MIB)
#define TABLE_PIECE (64 * KIB)

/* The first place from `off` for something whose data starts after `lead` bytes. */
static uint64_t place(const struct csv_vhd *d, uint64_t off, uint64_t lead)
{
	if (d->format == CSV_VHD_VHDX)
		return align_up(off, MIB);
	/* Windows aligns the data too.  With smaller blocks the padding would push a full disk beyond 2 TiB. */
	return d->h.block_size >= 2 * MIB ? align_up(off + lead, VHD_PAGE) - lead : off;
}

static enum csv_err write_end(struct csv_vhd *d, uint64_t end, struct csv_why *why)
{
	if (d->format == CSV_VHD_VHD)
		return vhd_pwrite(d, d->h.vhd.footer, VHD_SECTOR, end, why);
	return vhd_set_size(d, end, why);
}

/* Finds room for `len` bytes, and extends the file for `count` such pieces if there is none.  h.next stays before it.
 */
static enum csv_err find_room(struct csv_vhd *d, uint64_t len, uint64_t lead, uint64_t count, uint64_t *off,
			      struct csv_why *why)
{
	bool vhd = d->format == CSV_VHD_VHD;
	bool fits = lies_below(place(d, d->h.next, lead), len, d->h.end);
	uint64_t from = vhd && !fits ? d->h.end + VHD_SECTOR : d->h.next; /* the old footer stays where it is */
	uint64_t end;
	enum csv_err err;

	*off = place(d, from, lead);
	end = *off + (count - 1) * (place(d, *off + len, lead) - *off) + len;
	if (vhd ? *off / VHD_SECTOR >= VHD_ENTRY_FREE : !fits && end > VHD_FILE_MAX)
		return vhd_fail(d, why, CSV_FBIG, "run csvadm vhd compact", "the file has reached its largest size");
	if (fits)
		return CSV_OK;
	err = write_end(d, end, why);
	if (err && err != CSV_NOSPC && err != CSV_LUNFULL && err != CSV_FBIG)
		d->failure = err; /* the file may have either length now */
	TRY(err);
	/* This sync could consume the error for a guest's data, so no flush may end before it has recorded that. */
	pthread_mutex_lock(&d->committing);
	err = vhd_sync(d, why);
	pthread_mutex_unlock(&d->committing);
	TRY(err);
	d->h.end = end;
	d->h.next = from;
	d->h.reserve = MAX(d->h.reserve, count);
	return CSV_OK;
}

enum csv_err vhd_claim(struct csv_vhd *d, uint64_t len, uint64_t *off, struct csv_why *why)
{
	TRY(find_room(d, len, 0, 1, off, why));
	d->h.next = *off + len;
	return CSV_OK;
}

/* The reserve doubles, so that a short use leaves little behind in a crash and a long one rarely waits for a sync. */
static enum csv_err room_for_block(struct csv_vhd *d, uint64_t lead, uint64_t *off, struct csv_why *why)
{
	uint64_t most = MIN(MAX(RESERVE_BYTES / d->h.block_size, 4), vhd_blocks(d, d->h.size));

	return find_room(d, lead + d->h.block_size, lead, MIN(MAX(2 * d->h.reserve, 4), most), off, why);
}

static enum csv_err allocate_vhd(struct csv_vhd *d, uint64_t block, struct csv_why *why)
{
	uint32_t lead = d->h.vhd.bitmap_len;
	uint8_t ones[VHD_PAGE];
	uint64_t off;

	TRY(room_for_block(d, lead, &off, why));
	/* Without a parent all sectors can be present at once, so later writes change no bitmap. */
	memset(ones, 0xff, sizeof(ones));
	for (uint32_t done = 0; d->h.type == CSV_VHD_DYNAMIC && done < lead; done += VHD_PAGE)
		TRY(vhd_pwrite(d, ones, MIN(lead - done, VHD_PAGE), off + done, why));
	TRY(vhd_entry_set(d, block, off / VHD_SECTOR, why));
	d->h.next = off + lead + d->h.block_size;
	return CSV_OK;
}

/* Gives the block's chunk a sector bitmap, and clears what an earlier use of the block left in it. */
static enum csv_err prepare_bits(struct csv_vhd *d, uint64_t block, struct csv_why *why)
{
	uint64_t index = vhd_bitmap_entry(d, vhd_entry_of_block(d, block));
	struct vhd_block bitmap;

	TRY(vhd_entry_read(d, index, &bitmap, why));
	if (bitmap.state != VHD_FULL) {
		TRY(find_room(d, MIB, 0, 1, &bitmap.data, why));
		TRY(vhd_entry_set(d, index, bitmap.data | VHDX_ENTRY_FULL, why));
		d->h.next = bitmap.data + MIB;
	}
	return vhd_bitmap_set(d, vhd_bitmap_of_block(d, bitmap.data, block), 0, d->h.block_size / d->h.sector_size,
			      false, why);
}

/* Windows leaves the place of a trimmed block in its entry.  The sync before the next commit covers the zeros (V1). */
static enum csv_err allocate_vhdx(struct csv_vhd *d, uint64_t block, const struct vhd_block *old, struct csv_why *why)
{
	bool partial = old->state == VHD_ABSENT && d->h.type == CSV_VHD_DIFFERENCING;
	uint64_t off = old->data, len = d->h.block_size;
	bool returns = off && lies_below(off, len, d->kept_end) && !vhd_area_at(d, off, len);

	if (partial)
		TRY(prepare_bits(d, block, why));
	TRY(returns ? vhd_zero(d, off, len, d->h.type != CSV_VHD_FIXED, why) : room_for_block(d, 0, &off, why));
	TRY(vhd_entry_set(d, vhd_entry_of_block(d, block), off | (partial ? VHDX_ENTRY_PARTIAL : VHDX_ENTRY_FULL),
			  why));
	if (!returns)
		d->h.next = off + len;
	return CSV_OK;
}

static enum csv_err allocate(struct csv_vhd *d, uint64_t block, struct csv_why *why)
{
	struct vhd_block b;

	TRY(vhd_check_writable(d, why));
	TRY(vhd_block_get(d, block, &b, why));
	if (b.state == VHD_FULL || b.state == VHD_PARTIAL)
		return CSV_OK; /* another thread was first */
	if (d->format == CSV_VHD_VHD)
		return allocate_vhd(d, block, why);
	return allocate_vhdx(d, block, &b, why);
}

enum csv_err vhd_block_allocate(struct csv_vhd *d, uint64_t block, struct csv_why *why)
{
	enum csv_err err;

	pthread_mutex_lock(&d->allocating);
	err = allocate(d, block, why);
	pthread_mutex_unlock(&d->allocating);
	return err;
}

enum csv_err vhd_block_move(struct csv_vhd *d, uint64_t block, const struct vhd_block *old, struct csv_why *why)
{
	uint64_t lead = d->h.vhd.bitmap_len, len = lead + d->h.block_size, off;
	uint8_t page[VHD_PAGE];

	CSV_ASSERT(d->format == CSV_VHD_VHD && d->writing);
	TRY(find_room(d, len, lead, 1, &off, why));
	d->h.next = off + len;
	for (uint64_t at = 0, n = lead; at < len; at += n, n = MIN(len - at, VHD_PAGE)) {
		CSV_ASSERT(n <= sizeof(page));
		TRY(vhd_pread(d, page, n, old->bitmap + at, why));
		if (!all_zero(page, n))
			TRY(vhd_pwrite(d, page, n, off + at, why));
	}
	return vhd_entry_set(d, block, off / VHD_SECTOR, why);
}

enum csv_err vhd_trim(struct csv_vhd *d, struct csv_why *why)
{
	uint64_t size = d->h.next;

	if (d->h.next >= d->h.end)
		return CSV_OK;
	if (d->format == CSV_VHD_VHD) {
		enum csv_err err = write_end(d, d->h.next, NULL);

		/* Without space for the footer the file keeps its length, and its unused end is left alone. */
		if (err) {
			d->h.next = d->h.end;
			return CSV_OK;
		}
		TRY(vhd_sync(d, why));
		size += VHD_SECTOR;
	}
	TRY(vhd_set_size(d, size, why));
	d->h.end = d->h.next;
	return vhd_sync(d, why);
}

/* The value of an entry in the extended table, given its old value. */
static uint64_t extended_entry(const struct csv_vhd *d, uint64_t index, uint64_t value, uint64_t entries, uint64_t data)
{
	uint64_t old_blocks = vhd_blocks(d, d->h.size), block;

	if (d->format == CSV_VHD_VHD)
		return index < old_blocks ? value : VHD_ENTRY_FREE;
	if (vhd_is_bitmap_entry(d, index))
		return index < d->h.entries ? value : 0;
	block = index - index / (d->h.vhdx.ratio + 1);
	if (block < old_blocks)
		return value;
	return data && index < entries ? (data + (block - old_blocks) * d->h.block_size) | VHDX_ENTRY_FULL : 0;
}

static enum csv_err extend_table(struct csv_vhd *d, uint64_t entries, uint64_t to, uint64_t data, uint8_t *buf,
				 struct csv_why *why)
{
	unsigned width = vhd_entry_size(d);
	uint64_t total = align_up(entries * width, VHD_SECTOR);

	for (uint64_t at = 0; at < total; at += TABLE_PIECE) {
		size_t len = MIN(total - at, TABLE_PIECE),
		       old = at < d->h.table_len ? MIN(len, d->h.table_len - at) : 0;
		bool changed = false;

		memset(buf + old, 0, len - old);
		if (old)
			TRY(vhd_pread(d, buf, old, d->h.table_off + at, why));
		if (d->format == CSV_VHD_VHDX && !data && all_zero(buf, len))
			continue;
		for (size_t i = 0; i < len; i += width) {
			uint64_t was = vhd_entry_get(d, buf + i);
			uint64_t value = extended_entry(d, (at + i) / width, was, entries, data);

			changed |= value != was;
			vhd_entry_put(d, buf + i, value);
		}
		if (changed || to != d->h.table_off)
			TRY(vhd_pwrite(d, buf, len, to + at, why));
	}
	return CSV_OK;
}

enum csv_err vhd_table_extend(struct csv_vhd *d, uint64_t size, uint64_t to, uint64_t data, struct csv_why *why)
{
	uint8_t *buf = malloc(TABLE_PIECE);
	enum csv_err err = buf ? extend_table(d, vhd_entries_for(d, size), to, data, buf, why) : vhd_no_memory(why);

	free(buf);
	return err;
}
