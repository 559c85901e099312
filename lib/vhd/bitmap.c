/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sector bitmaps.  The first sector of a byte is its highest bit in a VHD, and its lowest bit in a VHDX. */
#include "lib/vhd/impl.h"

static uint8_t mask(const struct csv_vhd *d, uint64_t bit)
{
	return d->format == CSV_VHD_VHD ? 0x80 >> bit % 8 : 1 << bit % 8;
}

/* Gets the page with a sector's bit, and the number of that bit in the page. */
static enum csv_err get_page(struct csv_vhd *d, uint64_t bitmap, uint64_t sector, enum vhd_access access,
			     struct vhd_page **page, uint64_t *bit, struct csv_why *why)
{
	/* In a VHDX several blocks share a page.  In a VHD the pages start at the block's own bitmap. */
	bool shared = d->format == CSV_VHD_VHDX;
	uint64_t byte = bitmap + sector / 8, off = byte - (shared ? byte : sector / 8) % VHD_PAGE;

	*bit = (byte - off) * 8 + sector % 8;
	return vhd_page_get(d, off, shared ? VHD_PAGE : MIN(VHD_PAGE, d->h.vhd.bitmap_len), access, page, why);
}

enum csv_err vhd_bitmap_run(struct csv_vhd *d, uint64_t bitmap, uint64_t first, uint64_t *count, bool *present,
			    enum vhd_access access, struct csv_why *why)
{
	struct vhd_page *p;
	uint64_t start, bit, end;

	TRY(get_page(d, bitmap, first, access, &p, &start, why));
	end = MIN(start + *count, p->len * 8ull);
	*present = p->data[start / 8] & mask(d, start);
	for (bit = start; bit < end;) {
		uint8_t differing = p->data[bit / 8] ^ (*present ? 0xff : 0);

		if (differing & mask(d, bit))
			break;
		bit += differing ? 1 : 8 - bit % 8;
	}
	*count = MIN(bit, end) - start;
	return CSV_OK;
}

static enum csv_err set_bits(struct csv_vhd *d, uint64_t bitmap, uint64_t first, uint64_t count, bool present,
			     struct csv_why *why)
{
	for (uint64_t n; count; first += n, count -= n) {
		struct vhd_page *p;
		uint64_t start;
		bool now;

		n = count;
		TRY(vhd_bitmap_run(d, bitmap, first, &n, &now, VHD_LOAD, why));
		if (now == present)
			continue;
		TRY(get_page(d, bitmap, first, VHD_UPDATE, &p, &start, why));
		p->bitmap = true;
		TRY(vhd_page_shadow(d, p, why));
		for (uint64_t bit = start; bit < start + n; bit++)
			p->data[bit / 8] = present ? p->data[bit / 8] | mask(d, bit) : p->data[bit / 8] & ~mask(d, bit);
		vhd_page_changed(p, start / 8, howmany(start + n, 8) - start / 8);
	}
	return CSV_OK;
}

enum csv_err vhd_bitmap_set(struct csv_vhd *d, uint64_t bitmap, uint64_t first, uint64_t count, bool present,
			    struct csv_why *why)
{
	enum csv_err err;

	vhd_cache_lock(d);
	err = set_bits(d, bitmap, first, count, present, why);
	vhd_cache_unlock(d);
	return err;
}
