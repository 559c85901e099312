/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Copies between disks: convert and compact. */
#include <stdlib.h>

#include "lib/vhd/vhd1.h"

#define PIECE (4 * MIB)
#define ZERO_GRAIN (64 * KIB) /* shorter runs of zeros are written as data */

struct copy {
	struct csv_vhd *from, *to;
	uint64_t size;
	bool top_only; /* copies only what layer 0 decides */
	const struct csv_vhd_progress *progress;
};

enum csv_err vhd_copy_zeros(struct csv_vhd *to, uint64_t off, uint64_t len, struct csv_why *why)
{
	return to->h.type == CSV_VHD_FIXED ? csv_vhd_write_zeroes(to, off, len, why)
					   : csv_vhd_discard(to, off, len, why);
}

enum csv_err vhd_copy_data(struct csv_vhd *to, const uint8_t *buf, size_t len, uint64_t off, struct csv_why *why)
{
	for (size_t start = 0, end = 0; start < len; start = end) {
		bool zero = false;

		for (size_t n; end < len; end += n) {
			n = MIN(len - end, ZERO_GRAIN - (off + end) % ZERO_GRAIN);
			if (end == start)
				zero = all_zero(buf + end, n);
			else if (zero != all_zero(buf + end, n))
				break;
		}
		TRY(zero ? vhd_copy_zeros(to, off + start, end - start, why)
			 : csv_vhd_write(to, buf + start, end - start, off + start, why));
	}
	return CSV_OK;
}

enum csv_err vhd_report_progress(const struct csv_vhd_progress *p, uint64_t done, uint64_t total, struct csv_why *why)
{
	if (p && p->step && !p->step(p->arg, done, total))
		return csv_fail(why, CSV_INTR, "run the command again", "interrupted");
	return CSV_OK;
}

static enum csv_err copy_extents(const struct copy *c, uint8_t *buf, struct csv_why *why)
{
	struct csv_vhd_extent e;

	for (uint64_t off = 0; off < c->size; off += e.len) {
		TRY(vhd_report_progress(c->progress, off, c->size, why));
		TRY(csv_vhd_map(c->from, off, c->size - off, &e, why));
		if (c->top_only && e.layer)
			continue;
		if (!e.data)
			TRY(vhd_copy_zeros(c->to, off, e.len, why));
		for (uint64_t done = 0; e.data && done < e.len; done += PIECE) {
			if (done)
				TRY(vhd_report_progress(c->progress, off + done, c->size, why));
			TRY(csv_vhd_read(c->from, buf, MIN(e.len - done, PIECE), off + done, why));
			TRY(vhd_copy_data(c->to, buf, MIN(e.len - done, PIECE), off + done, why));
		}
	}
	TRY(csv_vhd_flush(c->to, why));
	return vhd_report_progress(c->progress, c->size, c->size, why);
}

static enum csv_err copy(struct csv_vhd *from, struct csv_vhd *to, bool top_only, const struct csv_vhd_progress *p,
			 struct csv_why *why)
{
	struct copy c = { .from = from, .to = to, .top_only = top_only, .progress = p };
	struct csv_vhd_info info;
	enum csv_err err;
	uint8_t *buf;

	TRY(csv_vhd_info(from, 0, &info, why));
	c.size = info.size;
	TRY(csv_vhd_info(to, to->layer, &info, why));
	if (info.size < c.size)
		return csv_fail(why, CSV_INVAL, "", "the target is smaller than the source");
	buf = malloc(PIECE);
	err = buf ? copy_extents(&c, buf, why) : vhd_no_memory(why);
	free(buf);
	return err;
}

enum csv_err csv_vhd_copy(struct csv_vhd *from, struct csv_vhd *to, const struct csv_vhd_progress *p,
			  struct csv_why *why)
{
	return copy(from, to, false, p, why);
}

/* Windows keeps items of its own in the metadata region, which a compacted file must not lose. */
static enum csv_err copy_metadata(struct csv_vhd *d, struct csv_vhd *out, struct csv_why *why)
{
	uint8_t page[VHD_PAGE], old[VHD_PAGE];

	if (d->h.vhdx.meta_len != MIB)
		return CSV_OK;
	for (uint64_t at = 0; at < MIB; at += VHD_PAGE) {
		TRY(vhd_pread(d, page, sizeof(page), d->h.vhdx.meta_off + at, why));
		TRY(vhd_pread(out, old, sizeof(old), out->h.vhdx.meta_off + at, why));
		if (memcmp(page, old, sizeof(page)) != 0)
			TRY(vhd_pwrite(out, page, sizeof(page), out->h.vhdx.meta_off + at, why));
	}
	return CSV_OK;
}

static enum csv_err create_twin(struct csv_vhd *d, struct csv_vhd *out, struct csv_why *why)
{
	uint64_t used_end;

	if (d->h.type == CSV_VHD_FIXED)
		return csv_fail(why, CSV_INVAL, "", "only a dynamic or differencing disk can be compacted");
	TRY(vhd_verify(d, &used_end, why));
	vhd_set_format(out, d->format);
	out->named = d->format;
	out->writable = true;
	out->h.type = d->h.type;
	out->h.size = d->h.size;
	out->h.block_size = d->h.block_size;
	out->h.sector_size = d->h.sector_size;
	out->h.physical_sector_size = d->h.physical_sector_size;
	out->h.id = d->h.id;
	out->h.disk_id = d->h.disk_id;
	out->h.link = d->h.link;
	out->h.vhd = d->h.vhd;
	TRY(vhd_create(out, why));
	TRY(copy_metadata(d, out, why));
	TRY(vhd_load(out, why));
	out->parent = d->parent;
	return vhd_begin(out, &d->h.id, why);
}

static enum csv_err compact(struct csv_vhd *d, struct csv_vhd *out, const struct csv_vhd_progress *p,
			    struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, true, why));
	err = create_twin(d, out, why);
	vhd_leave(d);
	TRY(err);
	TRY(copy(d, out, true, p, why));
	TRY(vhd_settle(out, why));
	return vhd1_batmap_rebuild(out, why);
}

enum csv_err csv_vhd_compact(struct csv_vhd *d, struct csv_vhd_file *out, const struct csv_vhd_progress *p,
			     struct csv_why *why)
{
	struct csv_vhd *twin = vhd_layer_new(out, NULL, NULL, 0);
	enum csv_err err;

	if (!twin)
		return vhd_no_memory(why);
	err = compact(d, twin, p, why);
	vhd_layer_free(twin);
	return err;
}
