/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the footer, the dynamic header and the parent locators of a VHD. */
#include <stdio.h>

#include "lib/vhd/vhd1.h"

uint32_t vhd1_checksum(const uint8_t *p, size_t len, size_t field)
{
	uint32_t sum = 0;

	for (size_t i = 0; i < len; i++)
		sum += i < field || i >= field + 4 ? p[i] : 0;
	return ~sum;
}

/* Versions before Virtual PC 2004 left out the last byte of the footer. */
enum csv_err vhd1_read_footer(struct csv_vhd *d, uint64_t file_size, uint8_t footer[VHD_SECTOR], uint64_t *off,
			      struct csv_why *why)
{
	uint64_t len = file_size % VHD_SECTOR == VHD_SECTOR - 1 ? VHD_SECTOR - 1 : VHD_SECTOR;

	*off = file_size - MIN(len, file_size);
	return vhd_pread(d, footer, VHD_SECTOR, *off, why);
}

static bool footer_is_good(const uint8_t *footer)
{
	return has_tag(footer, VHD1_FOOTER_TAG) &&
	       get_be32(footer + FOOTER_CHECKSUM) == vhd1_checksum(footer, VHD_SECTOR, FOOTER_CHECKSUM);
}

static bool claims_fixed(const uint8_t *footer)
{
	return has_tag(footer, VHD1_FOOTER_TAG) && get_be32(footer + FOOTER_TYPE) == VHD1_FIXED;
}

static enum csv_err choose_footer(struct csv_vhd *d, uint64_t file_size, struct csv_why *why)
{
	uint8_t *footer = d->h.vhd.footer, copy[VHD_SECTOR] = { 0 };
	uint64_t off;

	TRY(vhd1_read_footer(d, file_size, footer, &off, why));
	/* Rule V4: the first sector of a fixed disk belongs to the guest. */
	if (!claims_fixed(footer))
		TRY(vhd_pread(d, copy, sizeof(copy), 0, why));
	if (footer_is_good(footer)) {
		d->h.end = off;
		if (claims_fixed(footer))
			return CSV_OK;
		if (memcmp(footer, copy, sizeof(copy)) != 0)
			d->h.bad_copy = "copy of the footer";
		return off % VHD_SECTOR ? vhd_damaged(d, why, "the footer is not at the start of a sector") : CSV_OK;
	}
	if (footer_is_good(copy) && !claims_fixed(copy)) {
		d->h.end = has_tag(footer, VHD1_FOOTER_TAG) ? off : file_size;
		d->h.end -= d->h.end % VHD_SECTOR;
		d->h.bad_copy = "footer";
		memcpy(footer, copy, sizeof(copy));
		return CSV_OK;
	}
	if (footer_is_good(copy) && !has_tag(footer, VHD1_FOOTER_TAG))
		return vhd_damaged(d, why, "the VHD footer is missing");
	return vhd_fail(d, why, CSV_CHECKSUM, VHD_HINT_DAMAGED, "the VHD footer has a wrong checksum");
}

/* Windows writes these paths little-endian, unlike all else in a VHD.  Some other programs write them big-endian. */
static void decode_path(const uint8_t *data, size_t len, char *path)
{
	bool big_endian = len >= 4 && !data[0] && !data[2] && (data[1] == '.' || data[1] == '\\' || data[3] == ':');

	vhd_from_utf16(data, len, big_endian, path, CSV_VHD_PATH_MAX);
}

/* Windows may fill this room when the parent moves.  The specification counts it in sectors, and Windows in bytes. */
static void keep_room(struct vhd_head *h, uint64_t off, uint64_t len, uint64_t space)
{
	if (space < MAX(len, VHD_SECTOR))
		space *= VHD_SECTOR;
	if (off < h->end)
		h->vhd.paths_end = MAX(h->vhd.paths_end, MIN(off + space, h->end));
}

static enum csv_err load_locator(struct csv_vhd *d, const uint8_t *locator, struct csv_why *why)
{
	struct csv_vhd_link *link = &d->h.link;
	uint64_t off = get_be64(locator + LOCATOR_OFF), len = get_be32(locator + LOCATOR_LEN);
	uint8_t data[2 * CSV_VHD_PATH_MAX + 1] = { 0 };
	const char *text = (const char *)data;
	char *path;

	if (!get_be32(locator))
		return CSV_OK;
	keep_room(&d->h, off, len, get_be32(locator + LOCATOR_SPACE));
	if (!len)
		return CSV_OK;
	TRY(vhd_add_area(d, off, len, "parent locator", why));
	if (len >= sizeof(data))
		return CSV_OK;
	TRY(vhd_pread(d, data, len, off, why));
	if (has_tag(locator, "W2ru") || has_tag(locator, "W2ku")) {
		decode_path(data, len, has_tag(locator, "W2ru") ? link->relative : link->absolute);
		return CSV_OK;
	}
	/* The older locators hold 8-bit text, and count only where there is no newer one. */
	if (has_tag(locator, "MacX") && has_tag(data, "file://"))
		text += strlen("file://");
	else if (!has_tag(locator, "Wi2r") && !has_tag(locator, "Wi2k"))
		return CSV_OK;
	path = has_tag(locator, "Wi2r") || *text == '.' ? link->relative : link->absolute;
	if (!*path)
		snprintf(path, CSV_VHD_PATH_MAX, "%.*s", (int)CSV_VHD_PATH_MAX - 1, text);
	return CSV_OK;
}

static enum csv_err load_link(struct csv_vhd *d, struct csv_why *why)
{
	const uint8_t *header = d->h.vhd.header;

	memcpy(&d->h.link.id, header + DYNAMIC_PARENT_ID, sizeof(d->h.link.id));
	vhd_from_utf16(header + DYNAMIC_PARENT_NAME, VHD1_NAME_LEN, true, d->h.link.other, CSV_VHD_PATH_MAX);
	for (unsigned i = 0; i < VHD1_LOCATORS; i++)
		TRY(load_locator(d, header + DYNAMIC_LOCATORS + i * LOCATOR_SIZE, why));
	return CSV_OK;
}

static enum csv_err load_header(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	uint8_t *header = h->vhd.header;
	uint64_t off = get_be64(h->vhd.footer + FOOTER_HEADER_OFF);

	TRY(vhd_add_area(d, 0, VHD_SECTOR, "copy of the footer", why));
	TRY(vhd_add_area(d, off, VHD1_HEADER_LEN, "dynamic header", why));
	TRY(vhd_pread(d, header, VHD1_HEADER_LEN, off, why));
	if (!has_tag(header, VHD1_HEADER_TAG) || off % VHD_SECTOR)
		return vhd_damaged(d, why, "the dynamic header is missing");
	if (get_be32(header + DYNAMIC_CHECKSUM) != vhd1_checksum(header, VHD1_HEADER_LEN, DYNAMIC_CHECKSUM))
		return vhd_fail(d, why, CSV_CHECKSUM, VHD_HINT_DAMAGED, "the dynamic header has a wrong checksum");
	if (get_be16(header + DYNAMIC_VERSION) != 1)
		return vhd_fail(d, why, CSV_FEATURE, "", "the dynamic header has the unknown version %u",
				get_be16(header + DYNAMIC_VERSION));

	h->block_size = get_be32(header + DYNAMIC_BLOCK_SIZE);
	if (h->block_size < VHD_SECTOR || !powerof2(h->block_size))
		return vhd_damaged(d, why, "the block size %" PRIu32 " is invalid", h->block_size);
	h->vhd.bitmap_len = howmany(h->block_size / VHD_SECTOR, 8 * VHD_SECTOR) * VHD_SECTOR;
	h->entries = get_be32(header + DYNAMIC_ENTRIES);
	h->table_off = get_be64(header + DYNAMIC_TABLE_OFF);
	h->table_len = align_up(h->entries * 4, VHD_SECTOR);
	if (h->entries > CSV_VHD_BLOCKS_MAX)
		return vhd_fail(d, why, CSV_FEATURE, "", "the block table has %" PRIu64 " entries, and the limit is %u",
				h->entries, CSV_VHD_BLOCKS_MAX);
	if (h->entries < vhd_blocks(d, h->size))
		return vhd_damaged(d, why, "the block table is too small for the disk");
	if (h->table_off % VHD_SECTOR)
		return vhd_damaged(d, why, "the block table is not at the start of a sector");
	TRY(vhd_add_area(d, h->table_off, h->table_len, "block table", why));
	if (h->type == CSV_VHD_DIFFERENCING)
		TRY(load_link(d, why));
	return vhd1_batmap_load(d, why);
}

enum csv_err vhd1_load(struct csv_vhd *d, uint64_t file_size, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	const uint8_t *footer = h->vhd.footer;
	uint32_t type;

	TRY(choose_footer(d, file_size, why));
	if (get_be16(footer + FOOTER_VERSION) != 1)
		return vhd_fail(d, why, CSV_FEATURE, "", "the VHD has the unknown version %u",
				get_be16(footer + FOOTER_VERSION));
	type = get_be32(footer + FOOTER_TYPE);
	if (type < VHD1_FIXED || type > VHD1_DIFFERENCING)
		return vhd_fail(d, why, CSV_FEATURE, "", "the VHD has the unknown type %" PRIu32, type);
	h->type = type == VHD1_FIXED ? CSV_VHD_FIXED : type == VHD1_DYNAMIC ? CSV_VHD_DYNAMIC : CSV_VHD_DIFFERENCING;
	h->size = get_be64(footer + FOOTER_SIZE);
	if (!h->size || h->size % VHD_SECTOR || h->size > CSV_VHD_SIZE_MAX)
		return vhd_damaged(d, why, "the disk size %" PRIu64 " is invalid", h->size);
	memcpy(&h->id, footer + FOOTER_ID, sizeof(h->id));
	h->disk_id = h->id;
	for (unsigned i = 0; i < 4 && footer[FOOTER_CREATOR + i] > ' ' && footer[FOOTER_CREATOR + i] < 0x7f; i++)
		h->creator[i] = (char)footer[FOOTER_CREATOR + i];
	if (h->type != CSV_VHD_FIXED)
		return load_header(d, why);
	if (h->size > h->end)
		return vhd_damaged(d, why, "the file is too short for a disk of %" PRIu64 " bytes", h->size);
	return CSV_OK;
}
