/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The steps that a request takes in addition if its handle is that of a raw view.  fs/view is built on requests and
 * images, so these and handoffs reach it only through m->view_ops.  fs/view/view.h and view_int.h describe each call.
 */
#ifndef CSV_REQUEST_VIEW_OPS_H
#define CSV_REQUEST_VIEW_OPS_H

#include "fs/request/request.h"

struct csv_vhd_file;
struct csv_vhd_shadow;

struct csv_view_ops {
	void (*hold)(struct csv_view *v);
	void (*put)(struct csv_view *v);
	void (*leave)(struct csv_freq *r);
	freq_body check_writer, attach;
	enum csv_err (*stop_writing)(struct csv_freq *r, struct csv_view *v);
	freq_body read, write, flush, fallocate, seek;
	void (*doubt)(struct csv_views *views, uint64_t ino);
	bool (*translates)(const struct csv_view *v);
	void (*load_ahead)(struct csv_mount *m, struct csv_iref image);
	enum csv_err (*quiet)(struct csv_mount *m, const struct csv_iref *images, unsigned n, uint64_t until_ns);
	enum csv_err (*shadow_make)(struct csv_vhd_file *base, const void *page, struct csv_vhd_shadow *shadow);
	void (*shadow_drop)(struct csv_vhd_file *base, void *id);
};

static inline bool view_comes_first(const struct csv_freq *r)
{
	return r->handle && r->handle->view && !r->view.entered;
}

#endif
