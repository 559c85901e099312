/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Copies between disks: convert, compact and merge. */
#include <stdlib.h>

#include "lib/vhd/impl.h"

#define PIECE (4 * MIB)
#define ZERO_GRAIN (64 * KIB) /* shorter runs of zeros are written as data */

struct copy {
	struct csv_vhd *from, *to;
	uint64_t size;
	bool top_only; /* copies only what layer 0 decides */
	bool punch;    /* frees the space of zeros in `to` */
	const struct csv_vhd_progress *progress;
};

static enum csv_err put_zeros(const struct copy *c, uint64_t off, uint64_t len, struct csv_why *why)
{
	return c->punch ? csv_vhd_discard(c->to, off, len, why) : csv_vhd_write_zeroes(c->to, off, len, why);
}

static enum csv_err copy_piece(const struct copy *c, uint8_t *buf, size_t len, uint64_t off, struct csv_why *why)
{
	TRY(csv_vhd_read(c->from, buf, len, off, why));
	for (size_t start = 0, end = 0; start < len; start = end) {
		bool zero = false;

		for (size_t n; end < len; end += n) {
			n = MIN(len - end, ZERO_GRAIN - (off + end) % ZERO_GRAIN);
			if (end == start)
				zero = all_zero(buf + end, n);
			else if (zero != all_zero(buf + end, n))
				break;
		}
		TRY(zero ? put_zeros(c, off + start, end - start, why)
			 : csv_vhd_write(c->to, buf + start, end - start, off + start, why));
	}
	return CSV_OK;
}

static enum csv_err report_progress(const struct copy *c, uint64_t done, struct csv_why *why)
{
	if (c->progress && c->progress->step && !c->progress->step(c->progress->arg, done, c->size))
		return csv_fail(why, CSV_INTR, "run the command again", "interrupted");
	return CSV_OK;
}

static enum csv_err copy_extents(const struct copy *c, uint8_t *buf, struct csv_why *why)
{
	struct csv_vhd_extent e;

	for (uint64_t off = 0; off < c->size; off += e.len) {
		TRY(report_progress(c, off, why));
		TRY(csv_vhd_map(c->from, off, c->size - off, &e, why));
		if (c->top_only && e.layer)
			continue;
		if (!e.data)
			TRY(put_zeros(c, off, e.len, why));
		for (uint64_t done = 0; e.data && done < e.len; done += PIECE) {
			if (done)
				TRY(report_progress(c, off + done, why));
			TRY(copy_piece(c, buf, MIN(e.len - done, PIECE), off + done, why));
		}
	}
	TRY(csv_vhd_flush(c->to, why));
	return report_progress(c, c->size, why);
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
	c.punch = info.type != CSV_VHD_FIXED;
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
	return vhd_settle(out, why);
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

/* Rule V5: the child of a VHDX accepts both of the parent's identities before the parent changes from one to the other.
 */
static enum csv_err begin_parent(struct csv_vhd *d, struct csv_vhd_id id, struct csv_why *why)
{
	TRY(vhd_settle(d->parent, why));
	if (d->format == CSV_VHD_VHDX) {
		struct csv_vhd_link link = d->h.link;

		link.id = d->parent->h.id;
		link.id2 = id;
		/* The identity that we have read may come from a killed merge, and not be durable yet. */
		TRY(vhd_sync(d->parent, why));
		TRY(vhd_set_link(d, &link, why));
	}
	return vhd_begin(d->parent, &id, why);
}

static enum csv_err start_merge(struct csv_vhd *d, struct csv_why *why)
{
	struct csv_vhd *parent = d->parent;
	struct csv_vhd_id id = vhd_id_random();
	uint64_t size = d->h.size, used_end;

	if (!parent)
		return csv_fail(why, CSV_INVAL, "", "only a differencing disk can be merged into its parent");
	TRY(vhd_check_writable(parent, why));
	if (size < parent->h.size)
		return csv_fail(why, CSV_INVAL, "copy it with csvadm vhd convert",
				"the disk is smaller than its parent");
	TRY(vhd_check_grow(parent, size, why));
	TRY(vhd_settle(d, why));
	/* Damage in either file must stop the merge before anything changes. */
	TRY(vhd_verify(d, &used_end, why));
	if (parent->h.block_size)
		TRY(vhd_verify(parent, &used_end, why));
	/* The parent may only take over what the child holds durably. */
	TRY(vhd_sync(d, why));
	TRY(begin_parent(d, id, why));
	if (size == parent->h.size)
		return CSV_OK;
	TRY(vhd_grow(parent, size, &id, why));
	TRY(vhd_load(parent, why));
	return vhd_begin(parent, &id, why);
}

/* The parent now reads as the child does, so it may carry the child's identity. */
static enum csv_err finish_merge(struct csv_vhd *d, struct csv_why *why)
{
	if (d->format == CSV_VHD_VHDX)
		TRY(begin_parent(d, d->h.id, why));
	return vhd_settle(d->parent, why);
}

static enum csv_err run_locked(struct csv_vhd *d, enum csv_err (*step)(struct csv_vhd *, struct csv_why *),
			       struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, true, why));
	err = step(d, why);
	vhd_leave(d);
	return err;
}

enum csv_err csv_vhd_merge(struct csv_vhd *d, const struct csv_vhd_progress *p, struct csv_why *why)
{
	TRY(run_locked(d, start_merge, why));
	TRY(copy(d, d->parent, true, p, why));
	return run_locked(d, finish_merge, why);
}
