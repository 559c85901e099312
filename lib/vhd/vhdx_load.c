/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the headers and the region table of a VHDX (MS-VHDX 2.2). */
#include <stdlib.h>

#include "lib/base/crc32c.h"
#include "lib/vhd/vhdx.h"

/* Each read costs a round trip, so the creator is read with both headers, and both region tables together. */
#define START_LEN (VHDX_HEADER_OFF(1) + VHD_PAGE)
static_assert(VHDX_REGIONS_OFF(1) == VHDX_REGIONS_OFF(0) + VHDX_TABLE_LEN && 2 * VHDX_TABLE_LEN <= START_LEN);

const struct csv_vhd_id vhdx_table_region = { { 0x2d, 0xc2, 0x77, 0x66, 0xf6, 0x23, 0x42, 0x00, 0x9d, 0x64, 0x11, 0x5e,
						0x9b, 0xfd, 0x4a, 0x08 } };
const struct csv_vhd_id vhdx_metadata_region = { { 0x8b, 0x7c, 0xa2, 0x06, 0x47, 0x90, 0x4b, 0x9a, 0xb8, 0xfe, 0x57,
						   0x5f, 0x05, 0x0f, 0x88, 0x6e } };

uint32_t vhdx_checksum(const uint8_t *p, size_t len)
{
	uint8_t start[8] = { 0 };

	memcpy(start, p, VHDX_CHECKSUM);
	return csv_crc32c(csv_crc32c(0, start, sizeof(start)), p + sizeof(start), len - sizeof(start));
}

static bool is_good(const uint8_t *p, const char *tag, size_t len)
{
	return has_tag(p, tag) && get_le32(p + VHDX_CHECKSUM) == vhdx_checksum(p, len);
}

static enum csv_err choose_header(struct csv_vhd *d, const uint8_t *start, struct csv_why *why)
{
	const uint8_t *headers[2] = { start + VHDX_HEADER_OFF(0), start + VHDX_HEADER_OFF(1) };
	bool good[2];

	for (unsigned slot = 0; slot < 2; slot++) {
		good[slot] = is_good(headers[slot], "head", VHD_PAGE);
		if (!good[slot])
			d->h.bad_copy = slot ? "second header" : "first header";
	}
	if (!good[0] && !good[1])
		return vhd_fail(d, why, CSV_CHECKSUM, VHD_HINT_DAMAGED, "both VHDX headers have a wrong checksum");
	if (good[0] && good[1]) {
		uint64_t first = get_le64(headers[0] + HEADER_SEQUENCE),
			 second = get_le64(headers[1] + HEADER_SEQUENCE);

		/* Disk2vhd writes two identical headers. */
		if (first == second && memcmp(headers[0], headers[1], VHD_PAGE) != 0)
			return vhd_damaged(d, why, "the two VHDX headers differ but have the same sequence number");
		good[1] = second > first;
	}
	d->h.vhdx.slot = good[1];
	memcpy(d->h.vhdx.header, headers[good[1]], VHD_PAGE);
	return CSV_OK;
}

static enum csv_err add_region(struct csv_vhd *d, uint64_t off, uint64_t len, const char *name, struct csv_why *why)
{
	if (off % MIB || len % MIB)
		return vhd_damaged(d, why, "the %s is not aligned to 1 MiB", name);
	return vhd_add_area(d, off, len, name, why);
}

static enum csv_err load_header(struct csv_vhd *d, uint8_t *buf, struct csv_why *why)
{
	const uint8_t *header = d->h.vhdx.header;

	TRY(vhd_pread(d, buf, START_LEN, 0, why));
	vhd_from_utf16(buf + strlen(VHDX_FILE_TAG), 2 * (sizeof(d->h.creator) - 1), false, d->h.creator,
		       sizeof(d->h.creator));
	TRY(vhd_add_area(d, 0, MIB, "header section", why));
	TRY(choose_header(d, buf, why));
	if (get_le16(header + HEADER_VERSION) != 1)
		return vhd_fail(d, why, CSV_FEATURE, "", "the VHDX has the unknown version %u",
				get_le16(header + HEADER_VERSION));
	d->h.id = vhd_get_guid(header + HEADER_DATA_WRITE_ID);
	d->h.vhdx.log_off = get_le64(header + HEADER_LOG_OFF);
	d->h.vhdx.log_len = get_le32(header + HEADER_LOG_LEN);
	return add_region(d, d->h.vhdx.log_off, d->h.vhdx.log_len, "log", why);
}

static enum csv_err load_region(struct csv_vhd *d, const uint8_t *entry, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	struct csv_vhd_id id = vhd_get_guid(entry);
	uint64_t off = get_le64(entry + REGION_OFF), len = get_le32(entry + REGION_LEN);
	bool table = same_id(&id, &vhdx_table_region), metadata = same_id(&id, &vhdx_metadata_region);
	char text[CSV_VHD_ID_TEXT];

	if ((table && h->table_len) || (metadata && h->vhdx.meta_len))
		return vhd_damaged(d, why, "the region table lists a region twice");
	if (table) {
		h->table_off = off;
		h->table_len = len;
	} else if (metadata) {
		h->vhdx.meta_off = off;
		h->vhdx.meta_len = len;
	} else if (get_le32(entry + REGION_FLAGS) & VHDX_REGION_REQUIRED) {
		return vhd_fail(d, why, CSV_FEATURE, "", "the VHDX requires the unknown region %s",
				csv_vhd_id_text(&id, text));
	}
	return add_region(d, off, len, table ? "block table" : metadata ? "metadata region" : "optional region", why);
}

static enum csv_err load_regions(struct csv_vhd *d, uint8_t *buf, struct csv_why *why)
{
	const uint8_t *tables[2] = { buf, buf + VHDX_TABLE_LEN }, *table = tables[0];
	uint32_t count;

	TRY(vhd_pread(d, buf, 2 * VHDX_TABLE_LEN, VHDX_REGIONS_OFF(0), why));
	if (!is_good(table, "regi", VHDX_TABLE_LEN)) {
		table = tables[1];
		d->h.bad_copy = "first region table";
		if (!is_good(table, "regi", VHDX_TABLE_LEN))
			return vhd_fail(d, why, CSV_CHECKSUM, VHD_HINT_DAMAGED,
					"both region tables have a wrong checksum");
	} else if (memcmp(table, tables[1], VHDX_TABLE_LEN) != 0) {
		d->h.bad_copy = "second region table";
	}
	d->h.vhdx.regions_off = VHDX_REGIONS_OFF(table != tables[0]);
	count = get_le32(table + REGIONS_COUNT);
	if (count > VHDX_TABLE_ENTRIES_MAX)
		return vhd_damaged(d, why, "the region table has too many entries");
	for (uint32_t i = 0; i < count; i++)
		TRY(load_region(d, table + REGIONS_FIRST + i * REGION_SIZE, why));
	if (!d->h.table_len || !d->h.vhdx.meta_len)
		return vhd_damaged(d, why, "the %s is missing", d->h.table_len ? "metadata region" : "block table");
	return CSV_OK;
}

static enum csv_err load_header_section(struct csv_vhd *d, uint8_t *buf, struct csv_why *why)
{
	TRY(load_header(d, buf, why));
	/* The log can change everything that is read from here on. */
	TRY(vhdx_log_load(d, why));
	return load_regions(d, buf, why);
}

enum csv_err vhdx_load(struct csv_vhd *d, uint64_t file_size, struct csv_why *why)
{
	enum csv_err err;
	uint8_t *buf;

	if (file_size > VHD_FILE_MAX)
		return vhd_fail(d, why, CSV_FEATURE, "", "the file is longer than %llu TiB", VHD_FILE_MAX >> 40);
	d->h.end = file_size;
	buf = aligned_alloc(VHD_PAGE, START_LEN);
	err = buf ? load_header_section(d, buf, why) : vhd_no_memory(why);
	free(buf);
	TRY(err);
	TRY(vhdx_meta_load(d, why));
	d->h.entries = vhd_entries_for(d, d->h.size);
	if (d->h.entries * 8 > d->h.table_len)
		return vhd_damaged(d, why, "the block table is too small for the disk");
	return CSV_OK;
}
