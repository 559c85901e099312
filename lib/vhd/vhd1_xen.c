/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What Xen expects of a VHD that it has made (blktap: include/vhd.h and vhd/lib/vhd-util-check.c).
 *
 * The sector behind the block table is the header of the batmap.  A set bit there says that all sectors of a block are
 * present, and a clear bit says nothing.  The engine never takes a sector out of a VHD, so writes keep the batmap true.
 *
 * vhd-util check also wants the table, the batmap and the parent's paths to lie before the first block.
 */
#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/vhd/vhd1.h"

#define BATMAP_TAG "tdbatmap"
#define XEN_1_2 0x00010002u /* from this creator version on, Xen requires a batmap; also the batmap's own version */
#define XEN_BLOCK (2 * MIB)

enum { BATMAP_OFF = 8, BATMAP_SECTORS = 16, BATMAP_VERSION = 20, BATMAP_CHECKSUM = 24 };

bool vhd1_is_xen(const struct csv_vhd *d)
{
	return d->format == CSV_VHD_VHD && !memcmp(d->h.vhd.footer + FOOTER_CREATOR, "tap", sizeof("tap"));
}

/* ---- the batmap ---- */

/* The bytes of the map that Xen reads and sums.  The others may hold anything. */
static uint64_t map_in_use(const struct csv_vhd *d)
{
	return MAX(align_up(d->h.size / XEN_BLOCK / 8, VHD_SECTOR), VHD_SECTOR);
}

static uint32_t map_checksum(const struct csv_vhd *d, const uint8_t *map)
{
	return vhd1_checksum(map, map_in_use(d), map_in_use(d));
}

uint64_t vhd1_batmap_len(const struct csv_vhd *d, uint64_t entries)
{
	return d->h.vhd.needs_batmap ? VHD_SECTOR + align_up(howmany(entries, 8), VHD_SECTOR) : 0;
}

/* Other programs, and releases before 0.4.0, may have dropped the batmap.  The disk is sound without it. */
enum csv_err vhd1_batmap_load(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	uint64_t at = h->table_off + h->table_len, off, len;
	uint8_t header[VHD_SECTOR];

	if (!vhd1_is_xen(d) || h->block_size != XEN_BLOCK)
		return CSV_OK;
	h->vhd.needs_batmap = get_be32(h->vhd.footer + FOOTER_CREATOR_VERSION) >= XEN_1_2;
	TRY(vhd_pread(d, header, sizeof(header), at, why));
	off = get_be64(header + BATMAP_OFF);
	len = (uint64_t)get_be32(header + BATMAP_SECTORS) * VHD_SECTOR;
	if (!has_tag(header, BATMAP_TAG) || off < at + VHD_SECTOR || len < map_in_use(d) ||
	    !lies_below(off, len, h->end) || vhd_area_at(d, at, VHD_SECTOR) || vhd_area_at(d, off, len))
		return CSV_OK;
	memcpy(h->vhd.batmap, header, sizeof(header));
	h->vhd.needs_batmap = true;
	h->vhd.map_len = len;
	TRY(vhd_add_area(d, at, VHD_SECTOR, "batmap header", why));
	return vhd_add_area(d, off, len, "batmap", why);
}

/* `map` holds zeros, and keeps them if the file's map is missing or damaged. */
static enum csv_err read_map(struct csv_vhd *d, uint8_t *map, struct csv_why *why)
{
	if (!d->h.vhd.map_len)
		return CSV_OK;
	TRY(vhd_pread(d, map, map_in_use(d), get_be64(d->h.vhd.batmap + BATMAP_OFF), why));
	if (map_checksum(d, map) != get_be32(d->h.vhd.batmap + BATMAP_CHECKSUM))
		memset(map, 0, map_in_use(d));
	return CSV_OK;
}

/* Makes the map from the blocks' bitmaps, which are in the file. */
static enum csv_err count_map(struct csv_vhd *d, uint8_t *map, struct csv_why *why)
{
	uint8_t bits[VHD_SECTOR], ones[VHD_SECTOR];
	struct vhd_block b;

	CSV_ASSERT(!d->ndirty && d->h.vhd.bitmap_len == sizeof(bits));
	memset(ones, 0xff, sizeof(ones));
	for (uint64_t block = 0; block < vhd_blocks(d, d->h.size); block++) {
		TRY(vhd_block_get(d, block, &b, why));
		if (b.state == VHD_ABSENT)
			continue;
		TRY(vhd_pread(d, bits, sizeof(bits), b.bitmap, why));
		if (!memcmp(bits, ones, sizeof(bits)))
			map[block / 8] |= 0x80 >> block % 8;
	}
	return CSV_OK;
}

/* Puts the header in front of a map.  It keeps Xen's other fields, such as the hash of an encryption key. */
static void seal_batmap(const struct csv_vhd *d, uint8_t *batmap, uint64_t len, uint64_t off)
{
	memcpy(batmap, d->h.vhd.batmap, VHD_SECTOR);
	put_tag(batmap, BATMAP_TAG);
	put_be64(batmap + BATMAP_OFF, off + VHD_SECTOR);
	put_be32(batmap + BATMAP_SECTORS, len / VHD_SECTOR - 1);
	put_be32(batmap + BATMAP_VERSION, XEN_1_2);
	put_be32(batmap + BATMAP_CHECKSUM, map_checksum(d, batmap + VHD_SECTOR));
}

static enum csv_err write_batmap(struct csv_vhd *d, uint64_t table_off, uint64_t entries, bool count,
				 struct csv_why *why)
{
	uint64_t off = table_off + align_up(entries * 4, VHD_SECTOR), len = vhd1_batmap_len(d, entries);
	uint8_t *batmap;
	enum csv_err err;

	if (!len)
		return CSV_OK;
	CSV_ASSERT(entries >= vhd_blocks(d, d->h.size));
	batmap = calloc(1, len);
	if (!batmap)
		return vhd_no_memory(why);
	err = (count ? count_map : read_map)(d, batmap + VHD_SECTOR, why);
	seal_batmap(d, batmap, len, off);
	if (!err)
		err = vhd_pwrite(d, batmap, len, off, why);
	free(batmap);
	return err;
}

/* In its old place the map has room for all entries.  Xen will begin to read more of it, and zeros keep the sum. */
enum csv_err vhd1_batmap_extend(struct csv_vhd *d, uint64_t table_off, uint64_t entries, struct csv_why *why)
{
	uint64_t used = map_in_use(d);

	if (table_off != d->h.table_off)
		return write_batmap(d, table_off, entries, false, why);
	if (d->h.vhd.map_len <= used)
		return CSV_OK;
	return vhd_zero(d, get_be64(d->h.vhd.batmap + BATMAP_OFF) + used, d->h.vhd.map_len - used, false, why);
}

enum csv_err vhd1_batmap_rebuild(struct csv_vhd *d, struct csv_why *why)
{
	if (!d->h.vhd.needs_batmap)
		return CSV_OK;
	TRY(write_batmap(d, d->h.table_off, d->h.entries, true, why));
	return vhd_sync(d, why);
}

/* ---- the order in the file ---- */

enum csv_err vhd1_xen_accepts(struct csv_vhd *d, bool *accepts, struct csv_why *why)
{
	uint64_t headers_end = d->h.vhd.paths_end;
	struct vhd_block b;

	*accepts = !d->h.vhd.needs_batmap || d->h.vhd.map_len;
	if (!vhd1_is_xen(d) || d->h.block_size != XEN_BLOCK)
		return CSV_OK;
	for (unsigned i = 0; i < d->h.nareas; i++)
		headers_end = MAX(headers_end, d->h.areas[i].off + d->h.areas[i].len);
	for (uint64_t block = 0; *accepts && block < vhd_blocks(d, d->h.size); block++) {
		TRY(vhd_block_get(d, block, &b, why));
		*accepts = b.state == VHD_ABSENT || b.bitmap >= headers_end;
	}
	return CSV_OK;
}

/* The table, the batmap and the parent's paths, as they will follow the dynamic header. */
struct headers {
	uint8_t *data;
	uint64_t len, batmap_len;
	uint64_t path_at[VHD1_LOCATORS]; /* in `data`; 0 for an unused locator */
};

static uint8_t *locator_of(struct csv_vhd *d, unsigned i)
{
	return d->h.vhd.header + DYNAMIC_LOCATORS + i * LOCATOR_SIZE;
}

static uint64_t path_room(const uint8_t *locator)
{
	return align_up(get_be32(locator + LOCATOR_LEN), VHD_SECTOR);
}

static void plan_headers(struct csv_vhd *d, struct headers *all)
{
	*all = (struct headers){ .batmap_len = vhd1_batmap_len(d, d->h.entries) };
	all->len = d->h.table_len + all->batmap_len;
	for (unsigned i = 0; d->h.type == CSV_VHD_DIFFERENCING && i < VHD1_LOCATORS; i++) {
		if (!get_be32(locator_of(d, i)))
			continue;
		all->path_at[i] = all->len;
		all->len += path_room(locator_of(d, i));
	}
}

static enum csv_err read_headers(struct csv_vhd *d, struct headers *all, struct csv_why *why)
{
	TRY(vhd_pread(d, all->data, d->h.table_len, d->h.table_off, why));
	for (unsigned i = 0; i < VHD1_LOCATORS; i++)
		if (all->path_at[i])
			TRY(vhd_pread(d, all->data + all->path_at[i], get_be32(locator_of(d, i) + LOCATOR_LEN),
				      get_be64(locator_of(d, i) + LOCATOR_OFF), why));
	return all->batmap_len ? read_map(d, all->data + d->h.table_len + VHD_SECTOR, why) : CSV_OK;
}

/* Writes a dynamic header and all the rest at `off`, which nothing refers to, and makes the footers point there. */
static enum csv_err switch_headers(struct csv_vhd *d, struct headers *all, uint64_t off, struct csv_why *why)
{
	uint64_t table_off = off + VHD1_HEADER_LEN;

	put_be64(d->h.vhd.header + DYNAMIC_TABLE_OFF, table_off);
	if (all->batmap_len)
		seal_batmap(d, all->data + d->h.table_len, all->batmap_len, table_off + d->h.table_len);
	for (unsigned i = 0; i < VHD1_LOCATORS; i++) {
		if (!all->path_at[i])
			continue;
		put_be64(locator_of(d, i) + LOCATOR_OFF, table_off + all->path_at[i]);
		put_be32(locator_of(d, i) + LOCATOR_SPACE, path_room(locator_of(d, i)));
	}
	TRY(vhd_pwrite(d, all->data, all->len, table_off, why));
	return vhd1_switch_header(d, off, why);
}

/* Afterwards no block lies below `end`, and neither does space that is claimed later. */
static enum csv_err clear_front(struct csv_vhd *d, uint64_t end, struct csv_why *why)
{
	struct vhd_block b;
	uint64_t unused;

	if (d->h.next < end)
		TRY(vhd_claim(d, end - d->h.next, &unused, why));
	for (uint64_t block = 0; block < d->h.entries; block++) {
		TRY(vhd_block_get(d, block, &b, why));
		if (b.state != VHD_ABSENT && b.bitmap < end)
			TRY(vhd_block_move(d, block, &b, why));
	}
	return vhd_commit(d, why);
}

/*
 * Each step is durable before the next, and the disk reads the same after each.
 *
 * 1. Move the blocks that lie where the headers belong.  They are three at most.
 * 2. Switch to a copy of the headers at the end of the file, because the old ones may lie there too.
 * 3. Switch to a copy at the start.
 */
static enum csv_err reorder(struct csv_vhd *d, struct headers *all, struct csv_why *why)
{
	uint64_t spare;

	TRY(clear_front(d, VHD_SECTOR + VHD1_HEADER_LEN + all->len, why));
	TRY(read_headers(d, all, why));
	TRY(vhd_claim(d, VHD1_HEADER_LEN + all->len, &spare, why));
	TRY(switch_headers(d, all, spare, why));
	return switch_headers(d, all, VHD_SECTOR, why);
}

enum csv_err vhd1_xen_reorder(struct csv_vhd *d, struct csv_why *why)
{
	struct headers all;
	enum csv_err err;

	CSV_ASSERT(d->writing && vhd1_is_xen(d));
	plan_headers(d, &all);
	all.data = calloc(1, all.len);
	err = all.data ? reorder(d, &all, why) : vhd_no_memory(why);
	free(all.data);
	return err;
}
