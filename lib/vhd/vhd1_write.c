/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes the structures of a VHD.  It has no log, so each change takes effect with the write of one sector. */
#include "lib/base/env.h"
#include "lib/vhd/vhd1.h"

#define VHD1_EPOCH 946684800 /* 2000-01-01 00:00:00 UTC in Unix time */
#define LOCATOR_ROOM (2 * CSV_VHD_PATH_MAX)

/* The appendix "CHS Calculation" of the specification. */
static void put_geometry(uint8_t *p, uint64_t size)
{
	uint64_t total = MIN(size / VHD_SECTOR, 65535ull * 16 * 255), heads = 16, per_track;

	if (total >= 65535ull * 16 * 63) {
		per_track = 255;
	} else {
		per_track = 17;
		heads = MAX(howmany(total / per_track, 1024), 4);
		if (heads > 16 || total / per_track >= heads * 1024) {
			heads = 16;
			per_track = total / 31 < heads * 1024 ? 31 : 63;
		}
	}
	put_be16(p, (uint16_t)(total / per_track / heads));
	p[2] = (uint8_t)heads;
	p[3] = (uint8_t)per_track;
}

/* For most creators other than these two, QEMU takes the size from the geometry, which is rounded down. */
static void put_size(struct csv_vhd *d, uint64_t size)
{
	uint8_t *footer = d->h.vhd.footer;

	if (!vhd1_is_xen(d))
		put_tag(footer + FOOTER_CREATOR, "win ");
	put_be64(footer + FOOTER_SIZE, size);
	put_geometry(footer + FOOTER_GEOMETRY, size);
}

static enum csv_err write_footer_at(struct csv_vhd *d, uint64_t off, struct csv_why *why)
{
	uint8_t *footer = d->h.vhd.footer;

	put_be32(footer + FOOTER_CHECKSUM, vhd1_checksum(footer, VHD_SECTOR, FOOTER_CHECKSUM));
	TRY(vhd_pwrite(d, footer, VHD_SECTOR, off, why));
	return vhd_sync(d, why);
}

static enum csv_err write_footers(struct csv_vhd *d, struct csv_why *why)
{
	TRY(write_footer_at(d, d->h.end, why));
	return d->h.block_size ? write_footer_at(d, 0, why) : CSV_OK;
}

static enum csv_err write_header_at(struct csv_vhd *d, uint64_t off, struct csv_why *why)
{
	uint8_t *header = d->h.vhd.header;

	put_be32(header + DYNAMIC_CHECKSUM, vhd1_checksum(header, VHD1_HEADER_LEN, DYNAMIC_CHECKSUM));
	TRY(vhd_pwrite(d, header, VHD1_HEADER_LEN, off, why));
	return vhd_sync(d, why);
}

static enum csv_err write_locator(struct csv_vhd *d, uint8_t *locator, const char *tag, const char *path, uint64_t off,
				  struct csv_why *why)
{
	uint8_t data[LOCATOR_ROOM] = { 0 };
	size_t len = vhd_to_utf16(path, false, data, sizeof(data));

	if (!len || len == SIZE_MAX)
		return CSV_OK;
	put_tag(locator, tag);
	put_be32(locator + LOCATOR_SPACE, align_up(len, VHD_SECTOR)); /* in bytes, as Windows writes it */
	put_be32(locator + LOCATOR_LEN, len);
	put_be64(locator + LOCATOR_OFF, off);
	return vhd_pwrite(d, data, align_up(len, VHD_SECTOR), off, why);
}

/* Writes the paths into 2 * LOCATOR_ROOM bytes at `off`, and refers to them in the header in memory. */
static enum csv_err write_link(struct csv_vhd *d, const struct csv_vhd_link *link, uint64_t off, struct csv_why *why)
{
	uint8_t *header = d->h.vhd.header, *locators = header + DYNAMIC_LOCATORS;
	const char *name = *link->other ? link->other : vhd_base_name(link->relative);

	memset(header + DYNAMIC_PARENT_NAME, 0, VHD1_HEADER_LEN - DYNAMIC_PARENT_NAME);
	memcpy(header + DYNAMIC_PARENT_ID, &link->id, sizeof(link->id));
	vhd_to_utf16(name, true, header + DYNAMIC_PARENT_NAME, VHD1_NAME_LEN);
	TRY(write_locator(d, locators, "W2ru", link->relative, off, why));
	return write_locator(d, locators + LOCATOR_SIZE, "W2ku", link->absolute, off + LOCATOR_ROOM, why);
}

/* Xen may have made the table longer than the disk needs, so that it can grow in place. */
static uint64_t entries_for(const struct csv_vhd *d, uint64_t size)
{
	return MAX(vhd_blocks(d, size), vhd1_is_xen(d) ? get_be32(d->h.vhd.header + DYNAMIC_ENTRIES) : 0);
}

static enum csv_err create_dynamic(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	uint8_t *header = h->vhd.header;
	uint64_t entries = entries_for(d, h->size), table_off = VHD_SECTOR + VHD1_HEADER_LEN;

	put_tag(header, VHD1_HEADER_TAG);
	put_be64(header + DYNAMIC_NEXT_OFF, UINT64_MAX);
	put_be64(header + DYNAMIC_TABLE_OFF, table_off);
	put_be32(header + DYNAMIC_VERSION, VHD1_VERSION);
	put_be32(header + DYNAMIC_ENTRIES, entries);
	put_be32(header + DYNAMIC_BLOCK_SIZE, h->block_size);
	h->size = 0; /* every entry is new */
	h->vhd.map_len = 0;
	TRY(vhd_table_extend(d, entries * h->block_size, table_off, 0, why));
	TRY(vhd1_batmap_extend(d, table_off, entries, why));
	h->end = table_off + align_up(entries * 4, VHD_SECTOR) + vhd1_batmap_len(d, entries);
	if (h->type == CSV_VHD_DIFFERENCING) {
		TRY(write_link(d, &h->link, h->end, why));
		h->end += 2 * LOCATOR_ROOM;
	}
	return write_header_at(d, VHD_SECTOR, why);
}

static void fill_footer(struct csv_vhd *d)
{
	static const uint32_t types[] = { VHD1_FIXED, VHD1_DYNAMIC, VHD1_DIFFERENCING };
	struct vhd_head *h = &d->h;
	struct csv_env *env = csv_env_system();
	uint8_t *footer = h->vhd.footer;
	uint32_t nsec;
	int64_t now;

	env->wall(env, &now, &nsec);
	put_tag(footer, VHD1_FOOTER_TAG);
	put_be32(footer + FOOTER_FEATURES, 2); /* a reserved bit that is always set */
	put_be32(footer + FOOTER_VERSION, VHD1_VERSION);
	put_be32(footer + FOOTER_TIME, (uint32_t)(now - VHD1_EPOCH));
	put_be32(footer + FOOTER_CREATOR_VERSION, VHD1_VERSION);
	put_tag(footer + FOOTER_CREATOR_OS, "Wi2k");
	put_be64(footer + FOOTER_ORIGINAL_SIZE, h->size);
	put_size(d, h->size);
	put_be32(footer + FOOTER_TYPE, types[h->type]);
	memcpy(footer + FOOTER_ID, &h->id, sizeof(h->id));
}

static enum csv_err create(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_head *h = &d->h;

	if (!has_tag(h->vhd.footer, VHD1_FOOTER_TAG))
		fill_footer(d);
	put_be64(h->vhd.footer + FOOTER_HEADER_OFF, h->block_size ? VHD_SECTOR : UINT64_MAX);
	if (h->block_size) {
		TRY(create_dynamic(d, why));
	} else {
		h->end = h->size;
		TRY(vhd_set_size(d, h->size + VHD_SECTOR, why));
		TRY(vhd_allocate(d, 0, h->size + VHD_SECTOR, why));
	}
	return write_footers(d, why);
}

/* The footer is about to move, so both it and its copy must be good. */
static enum csv_err begin(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why)
{
	if (d->h.bad_copy)
		TRY(write_footers(d, why));
	d->h.bad_copy = NULL;
	return CSV_OK;
}

/* An entry without its bits shows the old content, and so do bits without their entry.  So any order is safe. */
static enum csv_err commit(struct csv_vhd *d, struct vhd_batch *b, struct csv_why *why)
{
	for (const struct vhd_update *u = b->updates; u < b->updates + b->count; u++)
		TRY(vhd_pwrite(d, u->data, u->page->len, u->page->off, why));
	TRY(vhd_sync(d, why));
	b->done = b->count;
	return CSV_OK;
}

/* The footer moves first and keeps the old size, because the old footer must be zeroed before it is part of the disk.
 */
static enum csv_err make_room_fixed(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	uint64_t old_end = d->h.end, old_file_size;
	enum csv_err err;

	TRY(vhd_file_size(d, &old_file_size, why));
	if (size > old_end) {
		d->h.end = size;
		TRY(write_footer_at(d, d->h.end, why));
	}
	err = vhd_allocate(d, d->h.size, size - d->h.size, why);
	if (err && !vhd_set_size(d, old_file_size, NULL))
		vhd_sync(d, NULL);
	TRY(err);
	TRY(vhd_zero(d, d->h.size, MIN(old_file_size, size) - d->h.size, false, why));
	return vhd_sync(d, why);
}

/* All fields that change lie in the header's first sector. */
static enum csv_err make_room_dynamic(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	uint64_t entries = entries_for(d, size), table_off = d->h.table_off;

	if (entries * 4 > d->h.table_len)
		TRY(vhd_claim(d, align_up(entries * 4, VHD_SECTOR) + vhd1_batmap_len(d, entries), &table_off, why));
	TRY(vhd_table_extend(d, size, table_off, 0, why));
	TRY(vhd1_batmap_extend(d, table_off, entries, why));
	TRY(vhd_sync(d, why));
	put_be64(d->h.vhd.header + DYNAMIC_TABLE_OFF, table_off);
	put_be32(d->h.vhd.header + DYNAMIC_ENTRIES, entries);
	return write_header_at(d, get_be64(d->h.vhd.footer + FOOTER_HEADER_OFF), why);
}

static enum csv_err grow(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	TRY(d->h.block_size ? make_room_dynamic(d, size, why) : make_room_fixed(d, size, why));
	put_size(d, size);
	return write_footers(d, why);
}

enum csv_err vhd1_switch_header(struct csv_vhd *d, uint64_t off, struct csv_why *why)
{
	TRY(write_header_at(d, off, why));
	put_be64(d->h.vhd.footer + FOOTER_HEADER_OFF, off);
	return write_footers(d, why);
}

/*
 * Both sectors of the header change, and a crash could tear them apart.  So the footers first switch to a new header in
 * free space.  Then they switch back, because some programs expect the header at its usual place.
 */
static enum csv_err set_link(struct csv_vhd *d, const struct csv_vhd_link *link, struct csv_why *why)
{
	uint64_t home = get_be64(d->h.vhd.footer + FOOTER_HEADER_OFF), off;

	TRY(vhd_claim(d, VHD1_HEADER_LEN + 2 * LOCATOR_ROOM, &off, why));
	put_be32(d->h.vhd.header + DYNAMIC_PARENT_TIME, 0); /* as Windows 10 writes it */
	TRY(write_link(d, link, off + VHD1_HEADER_LEN, why));
	TRY(vhd1_switch_header(d, off, why));
	return vhd1_switch_header(d, home, why);
}

const struct vhd_driver vhd1_driver = { vhd1_load, create, begin, commit, grow, set_link };
