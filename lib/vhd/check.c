/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The scan of a whole table, for csv_vhd_check() and before the first write.  Only a scan finds overlapping blocks. */
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/bug.h"
#include "lib/vhd/vhd1.h"

#define PIECE (256 * KIB)
#define ERRORS_SHOWN 100u

struct scan {
	struct csv_vhd *d;
	struct csv_vhd_report *report;
	struct csv_why first; /* the first error */
	uint64_t used_end, used_bytes;
	uint8_t *piece;
	uint8_t *taken;	  /* VHDX: one bit for each MiB of the file */
	uint8_t *kept;	  /* the same for the old places of trimmed blocks */
	bool contested;	  /* one of those is also another block's */
	uint64_t partial; /* VHDX: 1 + the index of an entry whose sector bitmap has not been seen yet, or 0 */
	uint32_t *starts; /* VHD: the sectors of the allocated blocks */
};

static void add_error(struct scan *s, struct csv_why *why)
{
	if (!s->report->errors++)
		s->first = *why;
	if (s->report->finding && s->report->errors <= ERRORS_SHOWN)
		s->report->finding(s->report->arg, CSV_VHD_ERROR, why->text);
}

static void entry_error(struct scan *s, uint64_t index, const char *text)
{
	struct csv_why why;

	csv_why_init(&why);
	vhd_damaged(s->d, &why, "block table entry %" PRIu64 " %s", index, text);
	add_error(s, &why);
}

static void use(struct scan *s, uint64_t off, uint64_t len)
{
	s->used_end = MAX(s->used_end, off + len);
	s->used_bytes += align_up(len, s->d->h.block_size >= 2 * MIB ? VHD_PAGE : 1);
}

/* The scan has come to entry `index` without meeting the sector bitmap that an earlier block needs. */
static void check_partial(struct scan *s, uint64_t index)
{
	if (s->partial && index > vhd_bitmap_entry(s->d, s->partial - 1)) {
		entry_error(s, s->partial - 1, "has no sector bitmap");
		s->partial = 0;
	}
}

static void scan_vhdx_block(struct scan *s, uint64_t index, const struct vhd_block *b)
{
	bool bitmap = vhd_is_bitmap_entry(s->d, index), overlaps = false;
	uint64_t len = bitmap ? MIB : s->d->h.block_size;

	check_partial(s, index);
	if (b->state == VHD_ZERO) {
		/* Windows keeps the place of such a block for later, so the file must not be cut before it. */
		if (!b->data || !lies_below(b->data, len, s->d->h.end))
			return;
		s->used_end = MAX(s->used_end, b->data + len);
		for (uint64_t i = b->data / MIB; i < (b->data + len) / MIB; i++) {
			s->contested |= isset(s->taken, i) || isset(s->kept, i);
			setbit(s->kept, i);
		}
		return;
	}
	if (bitmap || b->state == VHD_PARTIAL)
		s->partial = bitmap ? 0 : index + 1;
	for (uint64_t i = b->data / MIB; i < (b->data + len) / MIB; i++) {
		overlaps |= isset(s->taken, i) != 0;
		s->contested |= isset(s->kept, i) != 0;
		setbit(s->taken, i);
	}
	if (overlaps)
		entry_error(s, index, "overlaps another block");
	s->report->allocated_blocks += !bitmap;
	use(s, b->data, len);
}

static void scan_entry(struct scan *s, uint64_t index, uint64_t value)
{
	struct csv_vhd *d = s->d;
	struct vhd_block b;

	if (vhd_entry_decode(d, index, value, &b, NULL)) {
		struct csv_why why;

		csv_why_init(&why);
		vhd_entry_decode(d, index, value, &b, &why);
		add_error(s, &why);
	} else if (b.state != VHD_ABSENT && d->format == CSV_VHD_VHDX) {
		scan_vhdx_block(s, index, &b);
	} else if (b.state != VHD_ABSENT) {
		s->starts[s->report->allocated_blocks++] = (uint32_t)value;
		use(s, b.bitmap, (uint64_t)d->h.vhd.bitmap_len + d->h.block_size);
	}
}

static int ascending(const void *a, const void *b)
{
	uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return (x > y) - (x < y);
}

static void check_vhd_overlaps(struct scan *s)
{
	uint64_t sectors = ((uint64_t)s->d->h.vhd.bitmap_len + s->d->h.block_size) / VHD_SECTOR;

	qsort(s->starts, s->report->allocated_blocks, sizeof(*s->starts), ascending);
	for (uint64_t i = 1; i < s->report->allocated_blocks; i++) {
		struct csv_why why;

		if (s->starts[i] - s->starts[i - 1] >= sectors)
			continue;
		csv_why_init(&why);
		vhd_damaged(s->d, &why, "the block at sector %" PRIu32 " of the file overlaps another block",
			    s->starts[i]);
		add_error(s, &why);
	}
}

static enum csv_err scan_table(struct scan *s, bool stop_at_error, struct csv_why *why)
{
	struct csv_vhd *d = s->d;
	unsigned width = vhd_entry_size(d);
	uint64_t total = d->h.entries * width, data = 0, data_end = 0;

	for (uint64_t at = 0; at < total && !(stop_at_error && s->report->errors); at += PIECE) {
		uint64_t off = d->h.table_off + at;
		size_t len = MIN(total - at, PIECE);

		/* In a VHDX a hole is a run of free entries. */
		if (d->format == CSV_VHD_VHDX && off >= data_end && !d->ndirty)
			vhd_seek_data(d, off, &data, &data_end);
		if (data >= off + len)
			continue;
		TRY(vhd_pread(d, s->piece, len, off, why));
		if (!CSV_BUG(C5_TABLES_IGNORED))
			vhd_cache_overlay(d, s->piece, len, off);
		for (size_t page = 0, n; page < len; page += n) {
			n = MIN(len - page, VHD_PAGE);
			if (d->format == CSV_VHD_VHDX && all_zero(s->piece + page, n))
				continue;
			for (size_t i = page; i < page + n; i += width)
				scan_entry(s, (at + i) / width, vhd_entry_get(d, s->piece + i));
		}
	}
	if (d->format == CSV_VHD_VHD)
		check_vhd_overlaps(s);
	else
		check_partial(s, UINT64_MAX);
	return CSV_OK;
}

static enum csv_err scan(struct scan *s, bool stop_at_error, struct csv_why *why)
{
	struct csv_vhd *d = s->d;
	size_t bitmap_bytes = (d->h.end + d->h.block_size) / MIB / 8 + 1;
	enum csv_err err;

	s->report->blocks = vhd_blocks(d, d->h.size);
	s->used_end = d->h.vhd.paths_end;
	for (unsigned i = 0; i < d->h.nareas; i++)
		use(s, d->h.areas[i].off, d->h.areas[i].len);
	s->piece = malloc(MIN(d->h.entries * vhd_entry_size(d), PIECE));
	if (d->format == CSV_VHD_VHD)
		s->starts = malloc(d->h.entries * sizeof(*s->starts));
	else
		s->taken = calloc(bitmap_bytes, 2);
	s->kept = s->taken ? s->taken + bitmap_bytes : NULL;
	err = s->piece && (s->starts || s->taken) ? scan_table(s, stop_at_error, why) : vhd_no_memory(why);
	free(s->piece);
	free(s->starts);
	free(s->taken);
	/* A fixed VHDX keeps the space for blocks that have no place yet (MS-VHDX 2.6.2.1). */
	if (d->h.type == CSV_VHD_FIXED && s->report->allocated_blocks < s->report->blocks)
		s->used_end = s->used_bytes = MAX(s->used_end, d->h.end);
	return err;
}

enum csv_err vhd_verify(struct csv_vhd *d, uint64_t *used_end, struct csv_why *why)
{
	struct csv_vhd_report report = { 0 };
	struct scan s = { .d = d, .report = &report };

	TRY(scan(&s, true, why));
	*used_end = s.used_end;
	d->kept_end = s.contested ? 0 : MIN(s.used_end, d->h.end);
	return report.errors ? csv_fail(why, CSV_DAMAGED, s.first.hint, "%s", s.first.text) : CSV_OK;
}

static void add_note(struct csv_vhd_report *r, const char *text)
{
	r->notes++;
	if (r->finding)
		r->finding(r->arg, CSV_VHD_NOTE, text);
}

static enum csv_err check(struct csv_vhd *d, struct csv_vhd_report *r, struct csv_why *why)
{
	struct scan s = { .d = d, .report = r };
	bool xen_accepts = true;
	char text[100];

	if (d->h.bad_copy) {
		snprintf(text, sizeof(text), "the %s is damaged or out of date; its twin is used", d->h.bad_copy);
		add_note(r, text);
	}
	if (d->h.vhdx.nredo)
		add_note(r, "the log holds changes, which the next writer replays");
	if (d->h.block_size)
		TRY(scan(&s, false, why));
	else
		s.used_bytes = d->h.size;
	if (!r->errors)
		TRY(vhd1_xen_accepts(d, &xen_accepts, why));
	if (!xen_accepts)
		add_note(r, "Xen's vhd-util check refuses the file until you run csvadm vhd compact");
	r->unused_bytes = d->h.end - MIN(s.used_bytes, d->h.end);
	if (r->unused_bytes >= MAX(d->h.block_size, MIB)) {
		snprintf(text, sizeof(text), "%" PRIu64 " bytes of the file are unused", r->unused_bytes);
		add_note(r, text);
	}
	return CSV_OK;
}

enum csv_err csv_vhd_check(struct csv_vhd *d, unsigned layer, struct csv_vhd_report *report, struct csv_why *why)
{
	struct csv_vhd *found;
	enum csv_err err;

	*report = (struct csv_vhd_report){ .finding = report->finding, .arg = report->arg };
	TRY(vhd_layer_at(d, layer, &found, why));
	TRY(vhd_enter(d, true, why));
	err = check(found, report, why);
	vhd_leave(d);
	return err;
}
