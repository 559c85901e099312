/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The block allocation table of one layer.  A VHD entry is the sector of a block's bitmap, which its data follows.  A
 * VHDX entry holds a state and an offset, and the entries of each chunk are followed by one for its sector bitmap
 * (MS-VHDX 2.5).
 */
#include "lib/vhd/impl.h"

uint64_t vhd_blocks(const struct csv_vhd *d, uint64_t size)
{
	return howmany(size, d->h.block_size);
}

unsigned vhd_entry_size(const struct csv_vhd *d)
{
	return d->format == CSV_VHD_VHD ? 4 : 8;
}

uint64_t vhd_entry_of_block(const struct csv_vhd *d, uint64_t block)
{
	return d->format == CSV_VHD_VHD ? block : block + block / d->h.vhdx.ratio;
}

uint64_t vhd_bitmap_entry(const struct csv_vhd *d, uint64_t index)
{
	return index - index % (d->h.vhdx.ratio + 1) + d->h.vhdx.ratio;
}

bool vhd_is_bitmap_entry(const struct csv_vhd *d, uint64_t index)
{
	return d->format == CSV_VHD_VHDX && vhd_bitmap_entry(d, index) == index;
}

uint64_t vhd_entries_for(const struct csv_vhd *d, uint64_t size)
{
	uint64_t last;

	if (!size)
		return 0;
	last = vhd_entry_of_block(d, vhd_blocks(d, size) - 1);
	if (d->format == CSV_VHD_VHDX && d->h.type == CSV_VHD_DIFFERENCING)
		last = vhd_bitmap_entry(d, last);
	return last + 1;
}

uint64_t vhd_bitmap_of_block(const struct csv_vhd *d, uint64_t chunk_bitmap, uint64_t block)
{
	return chunk_bitmap + block % d->h.vhdx.ratio * (d->h.block_size / d->h.sector_size / 8);
}

uint64_t vhd_entry_get(const struct csv_vhd *d, const uint8_t *p)
{
	return d->format == CSV_VHD_VHD ? get_be32(p) : get_le64(p);
}

void vhd_entry_put(const struct csv_vhd *d, uint8_t *p, uint64_t value)
{
	if (d->format == CSV_VHD_VHD)
		put_be32(p, (uint32_t)value);
	else
		put_le64(p, value);
}

/* QEMU ends a VHDX with the disk's last byte, in the middle of the last block. */
static uint64_t may_lack(const struct csv_vhd *d, uint64_t index)
{
	uint64_t blocks = vhd_blocks(d, d->h.size);

	if (d->format == CSV_VHD_VHD || index != vhd_entry_of_block(d, blocks - 1))
		return 0;
	return blocks * d->h.block_size - d->h.size;
}

static enum csv_err check_place(const struct csv_vhd *d, uint64_t index, uint64_t off, uint64_t len,
				struct csv_why *why)
{
	const char *area;

	if (!lies_below(off, len, d->h.end) && !lies_below(off, len - may_lack(d, index), d->h.end))
		return vhd_damaged(d, why, "block table entry %" PRIu64 " points beyond the end of the file", index);
	area = vhd_area_at(d, off, len);
	return area ? vhd_damaged(d, why, "block table entry %" PRIu64 " points into the %s", index, area) : CSV_OK;
}

enum csv_err vhd_entry_decode(const struct csv_vhd *d, uint64_t index, uint64_t value, struct vhd_block *b,
			      struct csv_why *why)
{
	bool differencing = d->h.type == CSV_VHD_DIFFERENCING, bitmap;
	unsigned state = value & 7;

	*b = (struct vhd_block){ VHD_ABSENT };
	if (d->format == CSV_VHD_VHD) {
		if (value == VHD_ENTRY_FREE)
			return CSV_OK;
		*b = (struct vhd_block){ VHD_PARTIAL, value * VHD_SECTOR + d->h.vhd.bitmap_len, value * VHD_SECTOR };
		return check_place(d, index, b->bitmap, (uint64_t)d->h.vhd.bitmap_len + d->h.block_size, why);
	}
	if (!state)
		return CSV_OK;
	bitmap = vhd_is_bitmap_entry(d, index);
	b->data = value & ~(MIB - 1);
	/*
	 * Undefined, zero and unmapped blocks may all read as zeros, and none of them shows the parent.  Microsoft's
	 * own reader ignores sector bitmaps where there is no parent, and accepts a sector bitmap that is called
	 * partial.
	 */
	if (bitmap ? !differencing : state <= 3 || state == VHDX_ENTRY_OLD_UNMAPPED)
		b->state = VHD_ZERO;
	else if (state == VHDX_ENTRY_PARTIAL && differencing && !bitmap)
		b->state = VHD_PARTIAL;
	else if (state == VHDX_ENTRY_FULL || state == VHDX_ENTRY_PARTIAL)
		b->state = VHD_FULL;
	else
		return vhd_damaged(d, why, "block table entry %" PRIu64 " has the invalid state %u", index, state);
	return b->state == VHD_ZERO ? CSV_OK : check_place(d, index, b->data, bitmap ? MIB : d->h.block_size, why);
}

/* An entry in its cached page, and the number of entries from there to the page's end. */
struct slot {
	uint8_t *at;
	uint64_t left;
	struct vhd_page *page;
};

static enum csv_err get_slot(struct csv_vhd *d, uint64_t index, enum vhd_access access, struct slot *s,
			     struct csv_why *why)
{
	uint64_t byte = index * vhd_entry_size(d), start = byte - byte % VHD_PAGE;
	struct vhd_page *p;

	TRY(vhd_page_get(d, d->h.table_off + start, MIN(VHD_PAGE, d->h.table_len - start), access, &p, why));
	*s = (struct slot){ p->data + (byte - start), (start + p->len - byte) / vhd_entry_size(d), p };
	return CSV_OK;
}

static enum csv_err read_entry(struct csv_vhd *d, uint64_t index, enum vhd_access access, struct slot *s,
			       struct vhd_block *b, struct csv_why *why)
{
	TRY(get_slot(d, index, access, s, why));
	return vhd_entry_decode(d, index, vhd_entry_get(d, s->at), b, why);
}

enum csv_err vhd_entry_read(struct csv_vhd *d, uint64_t index, struct vhd_block *b, struct csv_why *why)
{
	struct slot s;
	enum csv_err err;

	vhd_cache_lock(d);
	err = read_entry(d, index, VHD_LOAD, &s, b, why);
	vhd_cache_unlock(d);
	return err;
}

enum csv_err vhd_entry_set(struct csv_vhd *d, uint64_t index, uint64_t value, struct csv_why *why)
{
	struct slot s;
	enum csv_err err;

	vhd_cache_lock(d);
	err = get_slot(d, index, VHD_UPDATE, &s, why);
	if (!err)
		err = vhd_page_shadow(d, s.page, why);
	if (!err) {
		vhd_entry_put(d, s.at, value);
		vhd_page_changed(s.page, (size_t)(s.at - s.page->data), vhd_entry_size(d));
	}
	vhd_cache_unlock(d);
	return err;
}

/* *s stays valid unless the block is VHD_PARTIAL. */
static enum csv_err get_block(struct csv_vhd *d, uint64_t block, enum vhd_access access, struct slot *s,
			      struct vhd_block *b, struct csv_why *why)
{
	uint64_t index = vhd_entry_of_block(d, block);
	struct vhd_block bitmap;

	TRY(read_entry(d, index, access, s, b, why));
	if (b->state != VHD_PARTIAL || d->format == CSV_VHD_VHD)
		return CSV_OK;
	TRY(read_entry(d, vhd_bitmap_entry(d, index), access, s, &bitmap, why));
	if (bitmap.state != VHD_FULL)
		return vhd_damaged(d, why, "block table entry %" PRIu64 " has no sector bitmap", index);
	b->bitmap = vhd_bitmap_of_block(d, bitmap.data, block);
	return CSV_OK;
}

enum csv_err vhd_block_get(struct csv_vhd *d, uint64_t block, struct vhd_block *b, struct csv_why *why)
{
	struct slot s;
	enum csv_err err;

	vhd_cache_lock(d);
	err = get_block(d, block, VHD_LOAD, &s, b, why);
	vhd_cache_unlock(d);
	return err;
}

/* Counts the blocks, up to `max`, that have the same entry as the first.  It stays in one page and one chunk. */
static uint64_t count_alike(const struct csv_vhd *d, uint64_t block, const struct slot *s, uint64_t max)
{
	uint64_t n = 1, value = vhd_entry_get(d, s->at);

	max = MIN(max, s->left);
	if (d->format == CSV_VHD_VHDX)
		max = MIN(max, d->h.vhdx.ratio - block % d->h.vhdx.ratio);
	while (n < max && vhd_entry_get(d, s->at + n * vhd_entry_size(d)) == value)
		n++;
	return n;
}

static enum csv_err lookup(struct csv_vhd *d, uint64_t off, uint64_t len, enum vhd_access access, struct vhd_run *run,
			   struct csv_why *why)
{
	uint64_t block = off / d->h.block_size, within = off % d->h.block_size, end = d->h.block_size;
	struct vhd_block b;
	struct slot s;

	TRY(get_block(d, block, access, &s, &b, why));
	if (b.state == VHD_PARTIAL) {
		uint64_t first = within / d->h.sector_size;
		uint64_t count = howmany(MIN(within + len, end), d->h.sector_size) - first;
		bool present;

		TRY(vhd_bitmap_run(d, b.bitmap, first, &count, &present, access, why));
		b.state = present ? VHD_FULL : VHD_ABSENT;
		end = (first + count) * d->h.sector_size;
	} else if (b.state != VHD_FULL) {
		end *= count_alike(d, block, &s, vhd_blocks(d, within + len));
	}
	*run = (struct vhd_run){ b.state, MIN(len, end - within), b.data + within };
	return CSV_OK;
}

enum csv_err vhd_lookup(struct csv_vhd *d, uint64_t off, uint64_t len, enum vhd_access access, struct vhd_run *run,
			struct csv_why *why)
{
	enum csv_err err;

	if (!d->h.block_size) {
		*run = (struct vhd_run){ VHD_FULL, len, off };
		return CSV_OK;
	}
	vhd_cache_lock(d);
	err = lookup(d, off, len, access, run, why);
	vhd_cache_unlock(d);
	return err;
}
