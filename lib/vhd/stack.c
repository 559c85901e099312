/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Adds a layer to an open chain, and removes one.  The other layers keep their cached pages. */

#include "lib/vhd/impl.h"

static void renumber(struct csv_vhd *top)
{
	unsigned layer = 0;

	for (struct csv_vhd *l = top; l; l = l->parent)
		l->layer = layer++;
}

static void exchange_paths(struct csv_vhd *a, struct csv_vhd *b)
{
	char *path = a->path;

	a->path = b->path;
	b->path = path;
}

enum csv_err csv_vhd_prepare_child(struct csv_vhd *d, struct csv_vhd_file *f, const char *name, struct csv_vhd **child,
				   struct csv_why *why)
{
	struct csv_vhd_spec spec = {
		.format = d->format, .type = CSV_VHD_DIFFERENCING, .parent = d, .parent_relative = name
	};
	struct csv_vhd_options options = { .named = d->named, .mode = CSV_VHD_WRITE, .path = name };
	enum csv_err err = vhd_create_from(f, &spec, why);

	*child = NULL;
	if (err) {
		f->ops->close(f);
		return err;
	}
	TRY(csv_vhd_open(f, &options, child, why));
	err = vhd_begin(*child, NULL, why);
	if (err) {
		csv_vhd_close(*child, NULL);
		*child = NULL;
	}
	return err;
}

enum csv_err csv_vhd_flush_for_child(struct csv_vhd *d, struct csv_vhd *child, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, false, why));
	err = same_id(&child->h.link.id, &d->h.id) && child->h.size == d->h.size ? vhd_commit(d, why) : CSV_AGAIN;
	vhd_leave(d);
	return err;
}

void csv_vhd_push(struct csv_vhd *d, struct csv_vhd *child)
{
	vhd_cache_forget(child);
	vhd_cache_free(child->cache);
	child->cache = d->cache;
	vhd_cache_forget(child); /* for an epoch of its own in the shared cache */
	child->parent = d;
	d->named = d->format;
	exchange_paths(d, child);
	renumber(child);
}

/* Settling moves no data, and cuts off only space that nothing refers to, so readers need not wait. */
enum csv_err csv_vhd_seal_parent(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, false, why));
	err = vhd_settle(d->parent, why);
	d->parent->writable = d->parent->writing = false;
	vhd_leave(d);
	return err;
}

struct csv_vhd *vhd_layer_remove(struct csv_vhd *top, struct csv_vhd *l)
{
	struct csv_vhd **link = &top;

	while (*link != l)
		link = &(*link)->parent;
	*link = l->parent;
	l->parent->named = l->named;
	exchange_paths(l, l->parent);
	renumber(top);
	l->layer = 1;	     /* it does not own the cache */
	vhd_cache_forget(l); /* its shadows need the file */
	l->file->ops->close(l->file);
	vhd_layer_free(l);
	return top;
}
