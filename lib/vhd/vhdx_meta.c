/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The metadata region of a VHDX: a table and the items that it points to (MS-VHDX 2.6). */
#include <stdlib.h>

#include "lib/vhd/vhdx.h"

enum { TABLE_COUNT = 10, TABLE_FIRST = 32 };
enum { ENTRY_OFF = 16, ENTRY_LEN = 20, ENTRY_FLAGS = 24, ENTRY_SIZE = 32 };
enum { IS_USER = 1, IS_VIRTUAL_DISK = 2, IS_REQUIRED = 4 };
enum { LEAVE_BLOCKS_ALLOCATED = 1, HAS_PARENT = 2 };
enum item { PARAMETERS, DISK_SIZE, SECTOR_SIZE, PHYSICAL_SECTOR_SIZE, DISK_ID, LOCATOR, ITEMS };

#define VALUE_MAX 16u /* bytes of an item other than the locator */

static const struct {
	const char *name;
	uint32_t len, flags;
	struct csv_vhd_id id;
} items[ITEMS] = {
	{ "file parameters",
	  8,
	  IS_REQUIRED,
	  { { 0xca, 0xa1, 0x67, 0x37, 0xfa, 0x36, 0x4d, 0x43, 0xb3, 0xb6, 0x33, 0xf0, 0xaa, 0x44, 0xe7, 0x6b } } },
	{ "disk size",
	  8,
	  IS_REQUIRED | IS_VIRTUAL_DISK,
	  { { 0x2f, 0xa5, 0x42, 0x24, 0xcd, 0x1b, 0x48, 0x76, 0xb2, 0x11, 0x5d, 0xbe, 0xd8, 0x3b, 0xf4, 0xb8 } } },
	{ "logical sector size",
	  4,
	  IS_REQUIRED | IS_VIRTUAL_DISK,
	  { { 0x81, 0x41, 0xbf, 0x1d, 0xa9, 0x6f, 0x47, 0x09, 0xba, 0x47, 0xf2, 0x33, 0xa8, 0xfa, 0xab, 0x5f } } },
	{ "physical sector size",
	  4,
	  IS_REQUIRED | IS_VIRTUAL_DISK,
	  { { 0xcd, 0xa3, 0x48, 0xc7, 0x44, 0x5d, 0x44, 0x71, 0x9c, 0xc9, 0xe9, 0x88, 0x52, 0x51, 0xc5, 0x56 } } },
	{ "disk ID",
	  16,
	  IS_REQUIRED | IS_VIRTUAL_DISK,
	  { { 0xbe, 0xca, 0x12, 0xab, 0xb2, 0xe6, 0x45, 0x23, 0x93, 0xef, 0xc3, 0x09, 0xe0, 0x00, 0xc7, 0x46 } } },
	{ "parent locator",
	  0,
	  IS_REQUIRED,
	  { { 0xa8, 0xd3, 0x5f, 0x2d, 0xb3, 0x0b, 0x45, 0x4d, 0xab, 0xf7, 0xd3, 0xd8, 0x48, 0x34, 0xab, 0x0c } } },
};

struct metadata {
	/* The items usually follow the table, so one read has them too.  The region is at least 1 MiB long. */
	uint8_t table[VHDX_TABLE_LEN + VHD_PAGE];
	uint8_t *entries[ITEMS]; /* into the table; NULL if the item is absent */
	uint64_t others_end;	 /* of all items but the locator, within the region */
};

/* Windows has items that MS-VHDX does not list.  Their GUIDs are from Microsoft's reader in OpenVMM. */
static enum csv_err check_other_item(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why)
{
	static const char geometry[] = "da02d7bc-3d3a-423c-ac88-2a36ab21479b";
	static const char memory_labels[] = "10e1ae8a-4b7e-4169-a40f-cd70de928393";
	static const char incomplete[] = "71cc85f0-1b69-4e28-9558-c3bf83ae75d3";
	char text[CSV_VHD_ID_TEXT];

	csv_vhd_id_text(id, text);
	if (!strcmp(text, geometry) || !strcmp(text, memory_labels))
		return CSV_OK;
	if (!strcmp(text, incomplete))
		return vhd_fail(d, why, CSV_DAMAGED, "copy the file again when Windows is done",
				"Windows has not finished creating the file");
	return vhd_fail(d, why, CSV_FEATURE, "", "the VHDX requires the unknown metadata item %s", text);
}

static enum csv_err add_entry(struct csv_vhd *d, struct metadata *m, uint8_t *entry, struct csv_why *why)
{
	uint64_t off = get_le32(entry + ENTRY_OFF), len = get_le32(entry + ENTRY_LEN);
	uint32_t flags = get_le32(entry + ENTRY_FLAGS);
	struct csv_vhd_id id = vhd_get_guid(entry);
	unsigned item = 0;

	while (item < ITEMS && ((flags & IS_USER) || !same_id(&id, &items[item].id)))
		item++;
	if (len && (off < VHDX_TABLE_LEN || len > MIB || !lies_below(off, len, d->h.vhdx.meta_len)))
		return vhd_damaged(d, why, "a metadata item lies outside its region");
	if (len && item != LOCATOR)
		m->others_end = MAX(m->others_end, off + len);
	if (item == ITEMS)
		return flags & IS_REQUIRED ? check_other_item(d, &id, why) : CSV_OK;
	if (m->entries[item] || len < items[item].len)
		return vhd_damaged(d, why, "the metadata item for the %s is repeated or too short", items[item].name);
	m->entries[item] = entry;
	return CSV_OK;
}

static enum csv_err read_table(struct csv_vhd *d, struct metadata *m, struct csv_why *why)
{
	unsigned count;

	if (!m)
		return vhd_no_memory(why);
	TRY(vhd_pread(d, m->table, sizeof(m->table), d->h.vhdx.meta_off, why));
	count = get_le16(m->table + TABLE_COUNT);
	if (!has_tag(m->table, "metadata") || count > VHDX_TABLE_ENTRIES_MAX)
		return vhd_damaged(d, why, "the metadata table is invalid");
	for (unsigned i = 0; i < count; i++)
		TRY(add_entry(d, m, m->table + TABLE_FIRST + i * ENTRY_SIZE, why));
	return CSV_OK;
}

static enum csv_err find_item(struct csv_vhd *d, const struct metadata *m, enum item item, uint64_t *off,
			      struct csv_why *why)
{
	if (!m->entries[item])
		return vhd_damaged(d, why, "the metadata item for the %s is missing", items[item].name);
	*off = d->h.vhdx.meta_off + get_le32(m->entries[item] + ENTRY_OFF);
	return CSV_OK;
}

static enum csv_err load_locator(struct csv_vhd *d, const struct metadata *m, struct csv_why *why)
{
	uint64_t off = 0;
	uint8_t *item;
	size_t len;
	enum csv_err err;

	TRY(find_item(d, m, LOCATOR, &off, why));
	len = get_le32(m->entries[LOCATOR] + ENTRY_LEN);
	item = malloc(len + 1);
	err = item ? vhd_pread(d, item, len, off, why) : vhd_no_memory(why);
	if (!err)
		err = vhdx_locator_decode(d, item, len, why);
	free(item);
	return err;
}

static bool is_sector_size(uint32_t size)
{
	return size == 512 || size == 4096;
}

static enum csv_err load_items(struct csv_vhd *d, const struct metadata *m, struct csv_why *why)
{
	struct vhd_head *h = &d->h;
	uint64_t first_off = h->vhdx.meta_off + VHDX_TABLE_LEN;
	const uint8_t *first = m->table + VHDX_TABLE_LEN;
	uint8_t values[LOCATOR][VALUE_MAX];
	uint32_t flags;

	for (unsigned item = 0; item < LOCATOR; item++) {
		uint64_t off = 0;

		TRY(find_item(d, m, item, &off, why));
		if (lies_below(off - first_off, items[item].len, VHD_PAGE))
			memcpy(values[item], first + (off - first_off), items[item].len);
		else
			TRY(vhd_pread(d, values[item], items[item].len, off, why));
		if (item == DISK_SIZE)
			h->vhdx.size_off = off;
	}
	h->block_size = get_le32(values[PARAMETERS]);
	flags = get_le32(values[PARAMETERS] + 4);
	h->type = flags & HAS_PARENT		   ? CSV_VHD_DIFFERENCING
		  : flags & LEAVE_BLOCKS_ALLOCATED ? CSV_VHD_FIXED
						   : CSV_VHD_DYNAMIC;
	h->size = get_le64(values[DISK_SIZE]);
	h->sector_size = get_le32(values[SECTOR_SIZE]);
	h->physical_sector_size = get_le32(values[PHYSICAL_SECTOR_SIZE]);
	h->disk_id = vhd_get_guid(values[DISK_ID]);
	if (h->block_size < MIB || h->block_size > VHDX_BLOCK_MAX || !powerof2(h->block_size))
		return vhd_damaged(d, why, "the block size %" PRIu32 " is invalid", h->block_size);
	if (!is_sector_size(h->sector_size) || !is_sector_size(h->physical_sector_size))
		return vhd_damaged(d, why, "a sector size is neither 512 nor 4096");
	if (!h->size || h->size % h->sector_size || h->size > CSV_VHD_SIZE_MAX)
		return vhd_damaged(d, why, "the disk size %" PRIu64 " is invalid", h->size);
	h->vhdx.ratio = VHDX_BITMAP_SECTORS * h->sector_size / h->block_size;
	return h->type == CSV_VHD_DIFFERENCING ? load_locator(d, m, why) : CSV_OK;
}

enum csv_err vhdx_meta_load(struct csv_vhd *d, struct csv_why *why)
{
	struct metadata *m = calloc(1, sizeof(*m));
	enum csv_err err = read_table(d, m, why);

	if (!err)
		err = load_items(d, m, why);
	free(m);
	return err;
}

enum csv_err vhdx_meta_create(struct csv_vhd *d, struct csv_why *why)
{
	static const uint32_t flags[] = { LEAVE_BLOCKS_ALLOCATED, 0, HAS_PARENT };
	const struct vhd_head *h = &d->h;
	unsigned count = h->type == CSV_VHD_DIFFERENCING ? ITEMS : LOCATOR;
	uint8_t table[VHD_PAGE] = { 0 }, values[LOCATOR * VALUE_MAX + VHDX_LOCATOR_MAX] = { 0 }, *at[ITEMS];
	size_t used = 0;

	put_tag(table, "metadata");
	put_le16(table + TABLE_COUNT, count);
	for (unsigned item = 0; item < count; item++) {
		uint8_t *entry = table + TABLE_FIRST + item * ENTRY_SIZE;
		size_t len = item == LOCATOR ? vhdx_locator_encode(&h->link, values + used) : items[item].len;

		vhd_put_guid(entry, &items[item].id);
		put_le32(entry + ENTRY_OFF, VHDX_TABLE_LEN + used);
		put_le32(entry + ENTRY_LEN, len);
		put_le32(entry + ENTRY_FLAGS, items[item].flags);
		at[item] = values + used;
		used += len;
	}
	put_le32(at[PARAMETERS], h->block_size);
	put_le32(at[PARAMETERS] + 4, flags[h->type]);
	put_le64(at[DISK_SIZE], h->size);
	put_le32(at[SECTOR_SIZE], h->sector_size);
	put_le32(at[PHYSICAL_SECTOR_SIZE], h->physical_sector_size);
	vhd_put_guid(at[DISK_ID], &h->disk_id);
	TRY(vhd_pwrite(d, table, sizeof(table), h->vhdx.meta_off, why));
	return vhd_pwrite(d, values, used, h->vhdx.meta_off + VHDX_TABLE_LEN, why);
}

/* The new locator goes behind all other items.  It may cover the old one, because one log entry holds both changes. */
static enum csv_err replace_locator(struct csv_vhd *d, struct metadata *m, const struct csv_vhd_link *link,
				    struct csv_why *why)
{
	uint8_t item[VHDX_LOCATOR_MAX] = { 0 }, *entry = m->entries[LOCATOR];
	size_t len = vhdx_locator_encode(link, item);
	uint64_t off = align_up(m->others_end, 8);

	if (!entry || !lies_below(off, len, d->h.vhdx.meta_len))
		return vhd_fail(d, why, CSV_FEATURE, "", "the metadata region has no room for the parent's path");
	put_le32(entry + ENTRY_OFF, off);
	put_le32(entry + ENTRY_LEN, len);
	TRY(vhdx_change(d, item, len, d->h.vhdx.meta_off + off, why));
	TRY(vhdx_change(d, entry, ENTRY_SIZE, d->h.vhdx.meta_off + (entry - m->table), why));
	return vhd_commit(d, why);
}

enum csv_err vhdx_set_link(struct csv_vhd *d, const struct csv_vhd_link *link, struct csv_why *why)
{
	struct metadata *m = calloc(1, sizeof(*m));
	enum csv_err err = read_table(d, m, why);

	if (!err)
		err = replace_locator(d, m, link, why);
	free(m);
	return err;
}

static uint8_t *entry_at(struct metadata *m, unsigned index)
{
	return m->table + TABLE_FIRST + (size_t)index * ENTRY_SIZE;
}

/* The entry for the same item as `other`, or the first unused one. */
static unsigned index_of(struct metadata *m, const uint8_t *other)
{
	unsigned i = 0;

	while (i < get_le16(m->table + TABLE_COUNT) &&
	       (memcmp(entry_at(m, i), other, sizeof(struct csv_vhd_id)) != 0 ||
		(get_le32(entry_at(m, i) + ENTRY_FLAGS) ^ get_le32(other + ENTRY_FLAGS)) & IS_USER))
		i++;
	return i;
}

/* A value of another length goes behind all others, to *end. */
static enum csv_err inherit_item(struct csv_vhd *d, struct metadata *m, struct csv_vhd *child, const uint8_t *from,
				 uint64_t *end, struct csv_why *why)
{
	unsigned index = index_of(m, from), count = get_le16(m->table + TABLE_COUNT);
	uint64_t len = get_le32(from + ENTRY_LEN), off = *end;
	uint8_t piece[VHD_PAGE], *entry = entry_at(m, MIN(index, VHDX_TABLE_ENTRIES_MAX - 1));

	if (index < count && get_le32(entry + ENTRY_LEN) == len)
		off = get_le32(entry + ENTRY_OFF);
	else if (index == VHDX_TABLE_ENTRIES_MAX || !lies_below(off, len, d->h.vhdx.meta_len))
		return vhd_fail(d, why, CSV_FEATURE, "copy the child with csvadm vhd convert",
				"the metadata region has no room for the child's items");
	else
		*end = align_up(off + len, 8);
	for (uint64_t at = 0, n; at < len; at += n) {
		n = MIN(len - at, sizeof(piece));
		TRY(vhd_pread(child, piece, n, child->h.vhdx.meta_off + get_le32(from + ENTRY_OFF) + at, why));
		TRY(vhdx_change(d, piece, n, d->h.vhdx.meta_off + off + at, why));
	}
	memcpy(entry, from, ENTRY_SIZE);
	put_le32(entry + ENTRY_OFF, len ? off : 0);
	put_le16(m->table + TABLE_COUNT, MAX(count, index + 1));
	return CSV_OK;
}

/* MS-VHDX 2.6.1.2: a merge copies the child's items with IsVirtualDisk, and destroys the parent's other such items. */
static enum csv_err inherit_items(struct csv_vhd *d, struct metadata *m, struct csv_vhd *child, struct metadata *theirs,
				  struct csv_why *why)
{
	const uint8_t *locator = m->entries[LOCATOR];
	uint64_t end =
	    MAX(m->others_end, locator ? (uint64_t)get_le32(locator + ENTRY_OFF) + get_le32(locator + ENTRY_LEN) : 0);
	unsigned their_count = get_le16(theirs->table + TABLE_COUNT);

	end = align_up(end, 8);
	for (unsigned i = 0; i < their_count; i++) {
		const uint8_t *from = entry_at(theirs, i);

		if (get_le32(from + ENTRY_FLAGS) & IS_VIRTUAL_DISK && from != theirs->entries[DISK_SIZE] &&
		    from != theirs->entries[PARAMETERS] && from != theirs->entries[LOCATOR])
			TRY(inherit_item(d, m, child, from, &end, why));
	}
	for (unsigned count = get_le16(m->table + TABLE_COUNT), i = count; i--;) {
		if (!(get_le32(entry_at(m, i) + ENTRY_FLAGS) & IS_VIRTUAL_DISK) ||
		    index_of(theirs, entry_at(m, i)) < their_count)
			continue;
		memmove(entry_at(m, i), entry_at(m, --count), ENTRY_SIZE);
		memset(entry_at(m, count), 0, ENTRY_SIZE);
		put_le16(m->table + TABLE_COUNT, count);
	}
	TRY(vhdx_change(d, m->table, VHDX_TABLE_LEN, d->h.vhdx.meta_off, why));
	return d->ndirty ? vhd_commit(d, why) : CSV_OK;
}

enum csv_err vhdx_meta_inherit(struct csv_vhd *d, struct csv_vhd *child, struct csv_why *why)
{
	struct metadata *m = calloc(1, sizeof(*m)), *theirs = calloc(1, sizeof(*theirs));
	enum csv_err err = read_table(d, m, why);

	if (!err)
		err = read_table(child, theirs, why);
	if (!err)
		err = inherit_items(d, m, child, theirs, why);
	if (!err) {
		d->h.physical_sector_size = child->h.physical_sector_size;
		d->h.disk_id = child->h.disk_id;
	}
	free(m);
	free(theirs);
	return err;
}
