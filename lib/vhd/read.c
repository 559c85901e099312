/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the layer that holds a range of the disk, and reads it. */
#include "lib/vhd/impl.h"

enum csv_err vhd_check_range(const struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why)
{
	if (lies_below(off, len, d->h.size))
		return CSV_OK;
	return csv_fail(why, CSV_INVAL, "", "%" PRIu64 " bytes at offset %" PRIu64 " lie beyond the end of the disk",
			len, off);
}

enum csv_err vhd_resolve(struct csv_vhd *d, uint64_t off, uint64_t len, enum vhd_access access,
			 struct csv_vhd_extent *e, struct csv_why *why)
{
	/* A child that has grown is larger than its parent, and the rest reads as zeros. */
	for (*e = (struct csv_vhd_extent){ .len = len }; off < d->h.size; d = d->parent, e->layer++) {
		struct vhd_run run;

		TRY(vhd_lookup(d, off, MIN(e->len, d->h.size - off), access, &run, why));
		e->len = run.len;
		if (run.state == VHD_FULL) {
			e->data = true;
			e->file = d->file;
			e->file_off = run.file_off;
		}
		if (run.state != VHD_ABSENT || d->h.type != CSV_VHD_DIFFERENCING)
			break;
		if (!d->parent)
			return vhd_fail(d, why, CSV_NOENT, "", "the data is in the parent, which is not open");
	}
	return CSV_OK;
}

static struct csv_vhd *layer_of(struct csv_vhd *d, const struct csv_vhd_extent *e)
{
	for (unsigned i = 0; i < e->layer; i++)
		d = d->parent;
	return d;
}

void vhd_find_holes(struct csv_vhd *d, struct csv_vhd_extent *e)
{
	uint64_t start, end;

	if (!e->data)
		return;
	vhd_seek_data(layer_of(d, e), e->file_off, &start, &end);
	e->data = start == e->file_off;
	e->len = MIN(e->len, (e->data ? end : start) - e->file_off);
}

enum csv_err vhd_read(struct csv_vhd *d, void *buf, size_t len, uint64_t off, struct csv_why *why)
{
	struct csv_vhd_extent e;

	TRY(vhd_check_range(d, off, len, why));
	for (uint8_t *p = buf; len; p += e.len, off += e.len, len -= e.len) {
		TRY(vhd_resolve(d, off, len, VHD_LOAD, &e, why));
		if (e.data)
			TRY(vhd_pread(layer_of(d, &e), p, e.len, e.file_off, why));
		else
			memset(p, 0, e.len);
	}
	return CSV_OK;
}

enum csv_err vhd_read_scattered(struct csv_vhd *d, uint8_t *buf, uint8_t *scratch, size_t len, uint64_t off,
				struct csv_why *why)
{
	size_t inside = off < d->h.size ? MIN(len, d->h.size - off) : 0, have = 0; /* scratch is valid below `have` */
	bool differencing = d->h.type == CSV_VHD_DIFFERENCING, shows_parent = false;
	struct vhd_run run;

	for (size_t at = 0; differencing && !shows_parent && at < inside; at += run.len) {
		TRY(vhd_lookup(d, off + at, inside - at, VHD_LOAD, &run, why));
		shows_parent = run.state == VHD_ABSENT;
	}
	if (shows_parent && !d->parent)
		return vhd_fail(d, why, CSV_NOENT, "", "the data is in the parent, which is not open");
	if (shows_parent)
		TRY(vhd_read_scattered(d->parent, buf, scratch, inside, off, why));
	memset(buf + inside, 0, len - inside);
	for (size_t at = 0; at < inside; at += run.len) {
		TRY(vhd_lookup(d, off + at, inside - at, VHD_LOAD, &run, why));
		if (run.state == VHD_FULL && at >= have) {
			have =
			    d->h.block_size ? MIN(inside, at + d->h.block_size - (off + at) % d->h.block_size) : inside;
			TRY(vhd_pread(d, scratch + at, have - at, run.file_off, why));
		}
		if (run.state == VHD_FULL)
			memcpy(buf + at, scratch + at, run.len);
		else if (run.state == VHD_ZERO || !differencing)
			memset(buf + at, 0, run.len);
	}
	return CSV_OK;
}

enum csv_err csv_vhd_read(struct csv_vhd *d, void *buf, size_t len, uint64_t off, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, false, why));
	err = vhd_read(d, buf, len, off, why);
	vhd_leave(d);
	return err;
}

enum csv_err csv_vhd_map(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_vhd_extent *e, struct csv_why *why)
{
	enum csv_err err;

	if (!len)
		return csv_fail(why, CSV_INVAL, "", "the range is empty");
	TRY(vhd_enter(d, false, why));
	err = vhd_check_range(d, off, len, why);
	if (!err)
		err = vhd_resolve(d, off, len, VHD_LOAD, e, why);
	if (!err)
		vhd_find_holes(d, e);
	vhd_leave(d);
	return err;
}

bool csv_vhd_try_map(struct csv_vhd *d, uint64_t off, uint64_t len, bool write, struct csv_vhd_extent *e)
{
	bool ok;

	if (pthread_rwlock_tryrdlock(&d->state))
		return false;
	ok = vhd_is_loaded(d) && len && lies_below(off, len, d->h.size) &&
	     !vhd_resolve(d, off, len, VHD_CACHED, e, NULL);
	if (ok && write)
		ok = d->writing && !d->failure && !vhd_is_mirrored(d) && e->data && !e->layer;
	else if (ok && e->data)
		ok = vhd_is_in_file(layer_of(d, e), e->file_off, e->len);
	vhd_leave(d);
	return ok;
}
