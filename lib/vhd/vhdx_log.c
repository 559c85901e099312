/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The log of a VHDX (MS-VHDX 2.3): a ring of entries, each with a header, descriptors and data sectors.
 *
 * Replay accepts any sequence of entries.  Our own entries are each a whole sequence, because the pages of one are
 * durable in place before the next is written.  They alternate between the two halves of the log's first MiB, so a torn
 * entry leaves the one before it intact.
 */
#include <stdlib.h>

#include "lib/base/crc32c.h"
#include "lib/vhd/vhdx.h"

enum {
	ENTRY_LEN = 8,
	ENTRY_TAIL = 12,
	ENTRY_SEQUENCE = 16,
	ENTRY_COUNT = 24,
	ENTRY_LOG_ID = 32,
	ENTRY_FLUSHED_SIZE = 48,
	ENTRY_LAST_SIZE = 56,
	ENTRY_DESCRIPTORS = 64,
};
enum { DESC_TRAILING = 4, DESC_LEADING = 8, DESC_ZERO_LEN = 8, DESC_OFF = 16, DESC_SEQUENCE = 24, DESC_SIZE = 32 };
enum { DATA_SEQUENCE_HIGH = 4, DATA_SEQUENCE_LOW = VHD_PAGE - 4 };

#define HALF (MIB / 2)
#define PAGES_PER_ENTRY ((VHD_PAGE - ENTRY_DESCRIPTORS) / DESC_SIZE)
#define REDO_MAX 16384u /* twice the data sectors of the largest log */
#define COMPARED_MAX 4u /* pages; to read more takes longer than to write the headers */

struct log {
	uint8_t *data;
	uint64_t len;
	struct sector {
		bool valid;	 /* a valid entry starts here */
		uint32_t change; /* 1 + the index of the change whose page this is, or 0 */
	} *sectors;
	uint64_t checked; /* bytes whose checksum was computed */
};

static const uint8_t *log_at(const struct log *log, uint64_t pos)
{
	return log->data + pos % log->len;
}

static const uint8_t *descriptor(const struct log *log, uint64_t entry, uint64_t i)
{
	return log_at(log, entry + ENTRY_DESCRIPTORS + i * DESC_SIZE);
}

/* The position of the first data sector, relative to the entry. */
static uint64_t data_start(const uint8_t *header)
{
	return align_up(ENTRY_DESCRIPTORS + (uint64_t)get_le32(header + ENTRY_COUNT) * DESC_SIZE, VHD_PAGE);
}

static bool entry_is_valid(struct log *log, uint64_t pos, const uint8_t *log_id)
{
	const uint8_t *header = log_at(log, pos);
	uint64_t len = get_le32(header + ENTRY_LEN), tail = get_le32(header + ENTRY_TAIL);
	uint64_t sequence = get_le64(header + ENTRY_SEQUENCE), data = data_start(header);
	uint32_t crc;

	if (!has_tag(header, "loge") || memcmp(header + ENTRY_LOG_ID, log_id, 16) != 0 || !sequence || len % VHD_PAGE ||
	    len > log->len || data > len || tail % VHD_PAGE || tail >= log->len)
		return false;
	for (uint64_t i = 0; i < get_le32(header + ENTRY_COUNT); i++) {
		const uint8_t *desc = descriptor(log, pos, i), *sector = log_at(log, pos + data);

		if (get_le64(desc + DESC_SEQUENCE) != sequence)
			return false;
		if (has_tag(desc, "zero"))
			continue;
		if (!has_tag(desc, "desc") || data == len || !has_tag(sector, "data") ||
		    ((uint64_t)get_le32(sector + DATA_SEQUENCE_HIGH) << 32 | get_le32(sector + DATA_SEQUENCE_LOW)) !=
			sequence)
			return false;
		data += VHD_PAGE;
	}
	crc = vhdx_checksum(header, VHD_PAGE);
	for (uint64_t at = VHD_PAGE; at < len; at += VHD_PAGE)
		crc = csv_crc32c(crc, log_at(log, pos + at), VHD_PAGE);
	log->checked += len;
	return crc == get_le32(header + VHDX_CHECKSUM);
}

static uint64_t next_entry(const struct log *log, uint64_t pos)
{
	return (pos + get_le32(log_at(log, pos) + ENTRY_LEN)) % log->len;
}

static uint64_t sequence_at(const struct log *log, uint64_t pos)
{
	return get_le64(log_at(log, pos) + ENTRY_SEQUENCE);
}

/* Whether valid entries with consecutive numbers lead from an entry's tail to itself. */
static bool is_complete(const struct log *log, uint64_t head)
{
	uint64_t pos = get_le32(log_at(log, head) + ENTRY_TAIL);

	for (uint64_t sequence = sequence_at(log, pos); pos != head; pos = next_entry(log, pos))
		if (!log->sectors[pos / VHD_PAGE].valid || sequence_at(log, next_entry(log, pos)) != ++sequence)
			return false;
	return true;
}

/* Replay extends the file for its changes, and to the size that the newest entry names (MS-VHDX 2.3.3). */
static void extend(struct vhd_head *h, uint64_t size)
{
	if (size <= h->end)
		return;
	if (!h->vhdx.short_size)
		h->vhdx.short_size = h->end;
	h->end = align_up(size, MIB);
}

static enum csv_err add_entry(struct csv_vhd *d, struct log *log, uint64_t pos, struct csv_why *why)
{
	const uint8_t *header = log_at(log, pos);
	uint64_t count = get_le32(header + ENTRY_COUNT), data = pos + data_start(header);
	uint64_t log_off = d->h.vhdx.log_off;
	struct vhd_redo *redo;

	if (d->h.vhdx.nredo + count > REDO_MAX)
		return vhd_fail(d, why, CSV_FEATURE, "attach the disk once in Windows",
				"the log holds more than %u changes", REDO_MAX);
	redo = reallocarray(d->h.vhdx.redo, d->h.vhdx.nredo + count + 1, sizeof(*redo));
	if (!redo)
		return vhd_no_memory(why);
	d->h.vhdx.redo = redo;
	for (uint64_t i = 0; i < count; i++) {
		const uint8_t *desc = descriptor(log, pos, i);
		struct vhd_redo r = { .off = get_le64(desc + DESC_OFF), .len = get_le64(desc + DESC_ZERO_LEN) };

		if (has_tag(desc, "desc")) {
			uint8_t *page = log->data + data % log->len;

			memcpy(page, desc + DESC_LEADING, 8);
			memcpy(page + DATA_SEQUENCE_LOW, desc + DESC_TRAILING, 4);
			log->sectors[data % log->len / VHD_PAGE].change = d->h.vhdx.nredo + 1;
			r.len = VHD_PAGE;
			data += VHD_PAGE;
		}
		if (r.off % VHD_PAGE || r.len % VHD_PAGE || r.off < VHDX_REGIONS_OFF(0) ||
		    !lies_below(r.off, r.len, VHD_FILE_MAX) || (r.off < log_off + log->len && log_off < r.off + r.len))
			return vhd_damaged(d, why, "the log changes the invalid offset %" PRIu64, r.off);
		extend(&d->h, r.off + r.len);
		redo[d->h.vhdx.nredo++] = r;
	}
	return CSV_OK;
}

/*
 * A live writer may have replaced entries while we read them, so that `head` is not the last one that it acknowledged.
 * It has then replaced `head` or closed the log too, and it does either only when the changes are in place.
 */
static enum csv_err is_outdated(struct csv_vhd *d, const struct log *log, uint64_t head, bool *outdated,
				struct csv_why *why)
{
	uint8_t entry[ENTRY_DESCRIPTORS], log_id[16];

	TRY(vhd_pread(d, entry, sizeof(entry), d->h.vhdx.log_off + head, why));
	TRY(vhd_pread(d, log_id, sizeof(log_id), VHDX_HEADER_OFF(d->h.vhdx.slot) + HEADER_LOG_ID, why));
	*outdated = memcmp(entry, log_at(log, head), sizeof(entry)) != 0 ||
		    memcmp(log_id, entry + ENTRY_LOG_ID, sizeof(log_id)) != 0;
	return CSV_OK;
}

static enum csv_err find_changes(struct csv_vhd *d, struct log *log, struct csv_why *why)
{
	uint64_t head = 0, newest = 0, last_size;
	bool outdated;

	TRY(vhd_pread(d, log->data, log->len, d->h.vhdx.log_off, why));
	for (uint64_t pos = 0; pos < log->len; pos += VHD_PAGE) {
		log->sectors[pos / VHD_PAGE].valid = entry_is_valid(log, pos, d->h.vhdx.header + HEADER_LOG_ID);
		if (log->checked > 4 * log->len)
			return vhd_damaged(d, why, "the entries of the log overlap");
	}
	for (uint64_t pos = 0; pos < log->len; pos += VHD_PAGE) {
		if (log->sectors[pos / VHD_PAGE].valid && sequence_at(log, pos) > newest && is_complete(log, pos)) {
			head = pos;
			newest = sequence_at(log, pos);
		}
	}
	/* QEMU names the log in the header before it writes the first entry, so a crash can leave none. */
	if (!newest)
		return CSV_OK;
	TRY(is_outdated(d, log, head, &outdated, why));
	if (outdated)
		return CSV_OK;
	if (get_le64(log_at(log, head) + ENTRY_FLUSHED_SIZE) > d->h.end)
		return vhd_damaged(d, why, "the file is shorter than its log says; it has been truncated");
	last_size = get_le64(log_at(log, head) + ENTRY_LAST_SIZE);
	if (last_size > VHD_FILE_MAX)
		return vhd_damaged(d, why, "the log has an invalid file size");
	extend(&d->h, last_size);
	for (uint64_t pos = get_le32(log_at(log, head) + ENTRY_TAIL); pos != head; pos = next_entry(log, pos))
		TRY(add_entry(d, log, pos, why));
	return add_entry(d, log, head, why);
}

/* Takes over the log's buffer, and shrinks it to the pages of the changes.  A copy would double the memory needed. */
static void keep_pages(struct csv_vhd *d, struct log *log)
{
	size_t bytes = 0;
	uint8_t *pages;

	for (uint64_t pos = 0; pos < log->len; pos += VHD_PAGE) {
		if (log->sectors[pos / VHD_PAGE].change) {
			memmove(log->data + bytes, log->data + pos, VHD_PAGE);
			bytes += VHD_PAGE;
		}
	}
	if (!bytes)
		return;
	pages = realloc(log->data, bytes);
	d->h.vhdx.redo_pages = pages ? pages : log->data;
	log->data = NULL;
	for (const struct sector *s = log->sectors; s < log->sectors + log->len / VHD_PAGE; s++) {
		if (s->change) {
			d->h.vhdx.redo[s->change - 1].page = d->h.vhdx.redo_pages + d->h.vhdx.redo_bytes;
			d->h.vhdx.redo_bytes += VHD_PAGE;
		}
	}
}

void vhdx_log_drop(struct csv_vhd *d)
{
	free(d->h.vhdx.redo);
	free(d->h.vhdx.redo_pages);
	d->h.vhdx.redo = NULL;
	d->h.vhdx.redo_pages = NULL;
	d->h.vhdx.nredo = d->h.vhdx.redo_bytes = d->h.vhdx.short_size = 0;
}

static bool log_is_named(const struct csv_vhd *d)
{
	return !all_zero(d->h.vhdx.header + HEADER_LOG_ID, 16);
}

enum csv_err vhdx_log_load(struct csv_vhd *d, struct csv_why *why)
{
	struct log log = { .len = d->h.vhdx.log_len };
	enum csv_err err;

	if (!log_is_named(d) || !log.len)
		return CSV_OK;
	if (get_le16(d->h.vhdx.header + HEADER_LOG_VERSION))
		return vhd_fail(d, why, CSV_FEATURE, "", "the log has an unknown version");
	if (log.len > CSV_VHD_LOG_MAX)
		return vhd_fail(d, why, CSV_FEATURE, "attach the disk once in Windows",
				"the log needs replay and is larger than %u MiB", CSV_VHD_LOG_MAX >> 20);
	log.data = malloc(log.len);
	log.sectors = calloc(log.len / VHD_PAGE, sizeof(*log.sectors));
	err = log.data && log.sectors ? find_changes(d, &log, why) : vhd_no_memory(why);
	if (!err)
		keep_pages(d, &log);
	free(log.data);
	free(log.sectors);
	return err;
}

/* The header in the file names the log until it is written again. */
static enum csv_err leave_log(struct csv_vhd *d, struct csv_why *why)
{
	TRY(vhd_sync(d, why));
	memset(d->h.vhdx.header + HEADER_LOG_ID, 0, 16);
	return CSV_OK;
}

enum csv_err vhdx_log_close(struct csv_vhd *d, struct csv_why *why)
{
	d->h.vhdx.log_id = (struct csv_vhd_id){ 0 };
	if (!log_is_named(d))
		return CSV_OK;
	TRY(leave_log(d, why));
	return vhdx_write_headers(d, why);
}

/* Whether a replay would leave every byte as it is.  That is so after a writer that flushed, as in a handoff. */
static bool is_in_place(struct csv_vhd *d)
{
	uint8_t page[VHD_PAGE];

	if (d->h.vhdx.short_size || d->h.vhdx.nredo > COMPARED_MAX)
		return false;
	for (size_t i = 0; i < d->h.vhdx.nredo; i++) {
		const struct vhd_redo *r = &d->h.vhdx.redo[i];

		if (!r->page || d->file->ops->read(d->file, page, VHD_PAGE, r->off) ||
		    memcmp(page, r->page, VHD_PAGE) != 0)
			return false;
	}
	return true;
}

/*
 * The file needs a new GUID before its first change (MS-VHDX 2.2.2).  Pages that are in place are written all the same,
 * because nobody has promised that they are durable there.
 */
enum csv_err vhdx_log_apply(struct csv_vhd *d, struct csv_why *why)
{
	struct csv_vhd_id id = vhd_id_random();
	uint64_t size;

	if (!log_is_named(d))
		return CSV_OK;
	vhd_put_guid(d->h.vhdx.header + HEADER_FILE_WRITE_ID, &id);
	if (!is_in_place(d))
		TRY(vhdx_write_headers(d, why));
	TRY(vhd_file_size(d, &size, why));
	if (size < d->h.end)
		TRY(vhd_set_size(d, d->h.end, why));
	for (size_t i = 0; i < d->h.vhdx.nredo; i++) {
		const struct vhd_redo *r = &d->h.vhdx.redo[i];

		TRY(r->page ? vhd_pwrite(d, r->page, VHD_PAGE, r->off, why) : vhd_zero(d, r->off, r->len, true, why));
	}
	vhdx_log_drop(d);
	d->h.vhdx.log_id = (struct csv_vhd_id){ 0 };
	return leave_log(d, why);
}

enum csv_err vhdx_log_replay(struct csv_vhd *d, struct csv_why *why)
{
	if (!log_is_named(d))
		return CSV_OK;
	TRY(vhdx_log_apply(d, why));
	return vhdx_write_headers(d, why);
}

static void fill_entry(struct csv_vhd *d, uint8_t *entry, const struct vhd_update *updates, size_t count)
{
	uint64_t sequence = ++d->h.vhdx.log_sequence, size = d->h.end & ~(MIB - 1);
	size_t len = (1 + count) * VHD_PAGE;

	memset(entry, 0, VHD_PAGE);
	put_tag(entry, "loge");
	put_le32(entry + ENTRY_LEN, len);
	put_le32(entry + ENTRY_TAIL, d->h.vhdx.log_half * HALF);
	put_le64(entry + ENTRY_SEQUENCE, sequence);
	put_le32(entry + ENTRY_COUNT, count);
	vhd_put_guid(entry + ENTRY_LOG_ID, &d->h.vhdx.log_id);
	put_le64(entry + ENTRY_FLUSHED_SIZE, size);
	put_le64(entry + ENTRY_LAST_SIZE, size);
	for (size_t i = 0; i < count; i++) {
		uint8_t *desc = entry + ENTRY_DESCRIPTORS + i * DESC_SIZE, *sector = entry + (1 + i) * VHD_PAGE;

		memcpy(sector, updates[i].data, VHD_PAGE);
		put_tag(desc, "desc");
		memcpy(desc + DESC_LEADING, sector, 8);
		memcpy(desc + DESC_TRAILING, sector + DATA_SEQUENCE_LOW, 4);
		put_le64(desc + DESC_OFF, updates[i].page->off);
		put_le64(desc + DESC_SEQUENCE, sequence);
		put_tag(sector, "data");
		put_le32(sector + DATA_SEQUENCE_HIGH, sequence >> 32);
		put_le32(sector + DATA_SEQUENCE_LOW, (uint32_t)sequence);
	}
	put_le32(entry + VHDX_CHECKSUM, vhdx_checksum(entry, len));
}

static enum csv_err write_entry(struct csv_vhd *d, const struct vhd_update *updates, size_t count, struct csv_why *why)
{
	size_t len = (1 + count) * VHD_PAGE;
	uint8_t *entry = malloc(len);
	enum csv_err err;

	if (!entry)
		return vhd_no_memory(why);
	if (all_zero(&d->h.vhdx.log_id, sizeof(d->h.vhdx.log_id)))
		d->h.vhdx.log_id = vhd_id_random();
	fill_entry(d, entry, updates, count);
	err = vhd_pwrite(d, entry, len, d->h.vhdx.log_off + d->h.vhdx.log_half * HALF, why);
	free(entry);
	TRY(err);
	TRY(vhd_sync(d, why));
	d->h.vhdx.log_half ^= 1;
	if (log_is_named(d))
		return CSV_OK;
	/* The header names the log only now, so that no reader finds a log without an entry. */
	vhd_put_guid(d->h.vhdx.header + HEADER_LOG_ID, &d->h.vhdx.log_id);
	err = vhdx_write_headers(d, why);
	if (err)
		memset(d->h.vhdx.header + HEADER_LOG_ID, 0, 16);
	return err;
}

enum csv_err vhdx_log_commit(struct csv_vhd *d, struct vhd_batch *b, struct csv_why *why)
{
	const struct vhd_update *updates = b->updates + b->done;
	size_t count = MIN(b->count - b->done, PAGES_PER_ENTRY);

	TRY(write_entry(d, updates, count, why));
	for (size_t i = 0; i < count; i++)
		TRY(vhd_pwrite(d, updates[i].data, VHD_PAGE, updates[i].page->off, why));
	b->done += count;
	return CSV_OK;
}
