/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The calls of a layer's file, with messages and with fallbacks for what a backend lacks. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/vhd/impl.h"

enum csv_err vhd_fail(const struct csv_vhd *d, struct csv_why *why, enum csv_err err, const char *hint, const char *fmt,
		      ...)
{
	char text[sizeof(why->text)];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	if (d->layer)
		return csv_fail(why, err, hint, "parent %.100s: %s", vhd_base_name(d->path), text);
	return csv_fail(why, err, hint, "%s", text);
}

enum csv_err vhd_no_memory(struct csv_why *why)
{
	return csv_fail(why, CSV_NOMEM, "", "out of memory");
}

static enum csv_err report(const struct csv_vhd *d, enum csv_err err, const char *verb, struct csv_why *why)
{
	if (!err)
		return CSV_OK;
	return vhd_fail(d, why, err, err == CSV_NOSPC ? "free some space and try again" : "", "cannot %s the file: %s",
			verb, csv_err_text(err));
}

enum csv_err vhd_pread(struct csv_vhd *d, void *buf, size_t len, uint64_t off, struct csv_why *why)
{
	TRY(report(d, d->file->ops->read(d->file, buf, len, off), "read", why));
	for (size_t i = 0; i < d->h.vhdx.nredo; i++) {
		const struct vhd_redo *r = &d->h.vhdx.redo[i];
		uint64_t from = MAX(off, r->off), to = MIN(off + len, r->off + r->len);

		if (from < to && r->page)
			memcpy((uint8_t *)buf + (from - off), r->page + (from - r->off), to - from);
		else if (from < to)
			memset((uint8_t *)buf + (from - off), 0, to - from);
	}
	return CSV_OK;
}

bool vhd_is_in_file(const struct csv_vhd *d, uint64_t off, uint64_t len)
{
	for (size_t i = 0; i < d->h.vhdx.nredo; i++) {
		const struct vhd_redo *r = &d->h.vhdx.redo[i];

		if (off < r->off + r->len && r->off < off + len)
			return false;
	}
	return !d->h.vhdx.short_size || lies_below(off, len, d->h.vhdx.short_size);
}

enum csv_err vhd_pwrite(struct csv_vhd *d, const void *buf, size_t len, uint64_t off, struct csv_why *why)
{
	return report(d, d->file->ops->write(d->file, buf, len, off), "write", why);
}

/* A second sync could succeed although the first one lost data, so the failure is kept. */
enum csv_err vhd_sync(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err = d->file->ops->sync(d->file);

	if (err)
		d->failure = err;
	return report(d, err, "sync", why);
}

enum csv_err vhd_file_size(struct csv_vhd *d, uint64_t *size, struct csv_why *why)
{
	return report(d, d->file->ops->size(d->file, size), "measure", why);
}

enum csv_err vhd_set_size(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	return report(d, d->file->ops->set_size(d->file, size), "resize", why);
}

enum csv_err vhd_allocate(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why)
{
	enum csv_err err = len ? d->file->ops->allocate(d->file, off, len) : CSV_OK;

	return report(d, err == CSV_NOTSUP ? CSV_OK : err, "allocate space for", why);
}

enum csv_err vhd_zero(struct csv_vhd *d, uint64_t off, uint64_t len, bool punch, struct csv_why *why)
{
	enum csv_err err = len ? d->file->ops->zero(d->file, off, len, punch) : CSV_OK;
	void *zeros;

	if (err != CSV_NOTSUP)
		return report(d, err, "write zeros to", why);
	zeros = calloc(1, MIN(len, MIB));
	err = zeros ? CSV_OK : vhd_no_memory(why);
	for (uint64_t done = 0; !err && done < len; done += MIB)
		err = vhd_pwrite(d, zeros, MIN(len - done, MIB), off + done, why);
	free(zeros);
	return err;
}

void vhd_seek_data(struct csv_vhd *d, uint64_t off, uint64_t *start, uint64_t *end)
{
	if (d->file->ops->seek_data(d->file, off, start, end) || *start < off ||
	    (*end <= *start && *start != UINT64_MAX)) {
		*start = off;
		*end = UINT64_MAX;
	}
	for (size_t i = 0; i < d->h.vhdx.nredo; i++) {
		const struct vhd_redo *r = &d->h.vhdx.redo[i];

		if (r->page && off < r->off + r->len && MAX(off, r->off) < *start) {
			*start = MAX(off, r->off);
			*end = r->off + r->len;
		}
	}
}
