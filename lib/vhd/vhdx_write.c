/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes the headers and region tables of a VHDX: to create it, to begin writing, and to grow it. */
#include <stdlib.h>

#include "lib/vhd/vhdx.h"

/* A new file has the layout that Windows gives it. */
#define LOG_OFF (1 * MIB)
#define METADATA_OFF (2 * MIB)
#define TABLE_OFF (3 * MIB)

/* The header that is not current is written first, so that one is always whole (MS-VHDX 2.2.2.1). */
enum csv_err vhdx_write_headers(struct csv_vhd *d, struct csv_why *why)
{
	uint8_t *header = d->h.vhdx.header;

	if (get_le64(header + HEADER_SEQUENCE) > UINT64_MAX - 2)
		return vhd_damaged(d, why, "the sequence number of the VHDX header cannot grow");
	for (unsigned i = 0; i < 2; i++) {
		put_le64(header + HEADER_SEQUENCE, get_le64(header + HEADER_SEQUENCE) + 1);
		put_le32(header + VHDX_CHECKSUM, vhdx_checksum(header, VHD_PAGE));
		TRY(vhd_pwrite(d, header, VHD_PAGE, VHDX_HEADER_OFF(d->h.vhdx.slot ^ 1), why));
		TRY(vhd_sync(d, why));
		d->h.vhdx.slot ^= 1;
	}
	return CSV_OK;
}

static enum csv_err write_ids(struct csv_vhd *d, const struct csv_vhd_id *data_id, struct csv_why *why)
{
	struct csv_vhd_id file_id = vhd_id_random();

	d->h.id = data_id ? *data_id : vhd_id_random();
	vhd_put_guid(d->h.vhdx.header + HEADER_FILE_WRITE_ID, &file_id);
	vhd_put_guid(d->h.vhdx.header + HEADER_DATA_WRITE_ID, &d->h.id);
	put_le16(d->h.vhdx.header + HEADER_LOG_VERSION, 0);
	return vhdx_write_headers(d, why);
}

static enum csv_err begin(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why)
{
	if (!d->h.vhdx.log_len)
		return vhd_fail(d, why, CSV_FEATURE, "copy it with csvadm vhd convert",
				"the VHDX has no log, so it cannot be written safely");
	TRY(vhdx_log_apply(d, why));
	return write_ids(d, id, why);
}

static enum csv_err change_page(struct csv_vhd *d, const uint8_t *data, size_t len, uint64_t off, struct csv_why *why)
{
	uint64_t within = off % VHD_PAGE;
	struct vhd_page *p;

	TRY(vhd_page_get(d, off - within, VHD_PAGE, VHD_LOAD, &p, why));
	if (!memcmp(p->data + within, data, len))
		return CSV_OK;
	TRY(vhd_page_get(d, off - within, VHD_PAGE, VHD_UPDATE, &p, why));
	memcpy(p->data + within, data, len);
	return CSV_OK;
}

enum csv_err vhdx_change(struct csv_vhd *d, const uint8_t *data, size_t len, uint64_t off, struct csv_why *why)
{
	enum csv_err err = CSV_OK;

	vhd_cache_lock(d);
	for (size_t done = 0, n; !err && done < len; done += n) {
		n = MIN(len - done, VHD_PAGE - (off + done) % VHD_PAGE);
		err = change_page(d, data + done, n, off + done, why);
	}
	vhd_cache_unlock(d);
	return err;
}

static void put_region(uint8_t *entry, const struct csv_vhd_id *id, uint64_t off, uint64_t len)
{
	vhd_put_guid(entry, id);
	put_le64(entry + REGION_OFF, off);
	put_le32(entry + REGION_LEN, len);
	put_le32(entry + REGION_FLAGS, VHDX_REGION_REQUIRED);
}

static uint64_t table_len_for(const struct csv_vhd *d, uint64_t size)
{
	return align_up(vhd_entries_for(d, size) * 8, MIB);
}

static enum csv_err create_regions(struct csv_vhd *d, uint64_t table_len, struct csv_why *why)
{
	uint8_t *table = calloc(1, VHDX_TABLE_LEN);
	enum csv_err err = CSV_OK;

	if (!table)
		return vhd_no_memory(why);
	put_tag(table, "regi");
	put_le32(table + REGIONS_COUNT, 2);
	put_region(table + REGIONS_FIRST, &vhdx_table_region, TABLE_OFF, table_len);
	put_region(table + REGIONS_FIRST + REGION_SIZE, &vhdx_metadata_region, METADATA_OFF, MIB);
	put_le32(table + VHDX_CHECKSUM, vhdx_checksum(table, VHDX_TABLE_LEN));
	for (unsigned slot = 0; slot < 2 && !err; slot++)
		err = vhd_pwrite(d, table, VHD_PAGE, VHDX_REGIONS_OFF(slot), why);
	free(table);
	return err;
}

/* Nearly every child needs this bitmap.  Without it, libvhdi 20210425 takes the file's signature for the first bits. */
static enum csv_err create_first_bitmap(struct csv_vhd *d, uint64_t off, struct csv_why *why)
{
	uint8_t entry[8];

	put_le64(entry, off | VHDX_ENTRY_FULL);
	TRY(vhd_set_size(d, off + MIB, why));
	return vhd_pwrite(d, entry, sizeof(entry), TABLE_OFF + d->h.vhdx.ratio * sizeof(entry), why);
}

static enum csv_err create(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	uint8_t signature[VHD_SECTOR] = { 0 };
	uint64_t size = h->size, data, end;

	h->vhdx.ratio = VHDX_BITMAP_SECTORS * h->sector_size / h->block_size;
	h->vhdx.meta_off = METADATA_OFF;
	data = TABLE_OFF + table_len_for(d, size);
	end = data + (h->type == CSV_VHD_FIXED ? vhd_blocks(d, size) * h->block_size : 0);
	TRY(vhd_set_size(d, end, why));
	TRY(create_regions(d, data - TABLE_OFF, why));
	TRY(vhdx_meta_create(d, why));
	if (h->type == CSV_VHD_DIFFERENCING)
		TRY(create_first_bitmap(d, data, why));
	if (h->type == CSV_VHD_FIXED) {
		TRY(vhd_allocate(d, 0, end, why));
		h->size = 0; /* every entry is new */
		TRY(vhd_table_extend(d, size, TABLE_OFF, data, why));
	}
	put_tag(h->vhdx.header, "head");
	put_le16(h->vhdx.header + HEADER_VERSION, 1);
	put_le32(h->vhdx.header + HEADER_LOG_LEN, MIB);
	put_le64(h->vhdx.header + HEADER_LOG_OFF, LOG_OFF);
	TRY(write_ids(d, &h->id, why));

	put_tag(signature, VHDX_FILE_TAG);
	vhd_to_utf16("csvfs", false, signature + strlen(VHDX_FILE_TAG), VHD_SECTOR / 2);
	TRY(vhd_pwrite(d, signature, sizeof(signature), 0, why));
	return vhd_sync(d, why);
}

static enum csv_err move_table(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why)
{
	uint8_t *table = malloc(VHDX_TABLE_LEN);
	enum csv_err err = table ? vhd_pread(d, table, VHDX_TABLE_LEN, d->h.vhdx.regions_off, why) : vhd_no_memory(why);

	for (uint32_t i = 0; !err && i < MIN(get_le32(table + REGIONS_COUNT), VHDX_TABLE_ENTRIES_MAX); i++) {
		uint8_t *entry = table + REGIONS_FIRST + i * REGION_SIZE;
		struct csv_vhd_id id = vhd_get_guid(entry);

		if (same_id(&id, &vhdx_table_region))
			put_region(entry, &id, off, len);
	}
	if (!err)
		put_le32(table + VHDX_CHECKSUM, vhdx_checksum(table, VHDX_TABLE_LEN));
	for (unsigned slot = 0; slot < 2 && !err; slot++)
		err = vhdx_change(d, table, VHDX_TABLE_LEN, VHDX_REGIONS_OFF(slot), why);
	free(table);
	return err;
}

/* Takes and preallocates the new blocks of a fixed disk.  If they do not fit, it gives the space back. */
static enum csv_err claim_blocks(struct csv_vhd *d, uint64_t len, uint64_t *off, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_claim(d, len, off, why));
	err = vhd_allocate(d, *off, len, why);
	if (err) {
		d->h.next = *off;
		vhd_trim(d, NULL);
	}
	return err;
}

/* The new entries are written where nothing refers to them yet.  Then one log entry changes the size and the regions.
 */
static enum csv_err grow(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	uint64_t blocks = vhd_blocks(d, size) - vhd_blocks(d, d->h.size), data = 0;
	uint64_t table_off = d->h.table_off, table_len = table_len_for(d, size);
	uint8_t item[8];

	if (d->h.type == CSV_VHD_FIXED && blocks)
		TRY(claim_blocks(d, blocks * d->h.block_size, &data, why));
	if (table_len > d->h.table_len)
		TRY(vhd_claim(d, table_len, &table_off, why));
	TRY(vhd_table_extend(d, size, table_off, data, why));
	if (table_off != d->h.table_off)
		TRY(move_table(d, table_off, table_len, why));
	put_le64(item, size);
	TRY(vhdx_change(d, item, sizeof(item), d->h.vhdx.size_off, why));
	return vhd_commit(d, why);
}

const struct vhd_driver vhdx_driver = { vhdx_load, create, begin, vhdx_log_commit, grow, vhdx_set_link };
