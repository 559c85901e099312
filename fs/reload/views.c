/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Saves and restores views.  As in a handoff, no state of the format moves: the old program flushes the tables. */
#include <stdlib.h>

#include "fs/reload/parts.h"
#include "fs/view/view_int.h"
#include "lib/bug.h"

/* The layers of a view follow each other, and the container comes last. */
#define ROW struct view_layer
CSV_TABLE(view_layer, CSV_COLUMN(layer), CSV_COLUMN(f.ref.ino), CSV_COLUMN(f.ref.gen), CSV_COLUMN(f.pins),
	  CSV_COLUMN(f.frees_runs), CSV_COLUMN(f.nfolders), CSV_COLUMN(folder_ino), CSV_COLUMN(folder_gen),
	  CSV_COLUMN(path), CSV_COLUMN(named), CSV_COLUMN(format), CSV_COLUMN(size), CSV_COLUMN(translates),
	  CSV_COLUMN(lost), CSV_COLUMN(unreadable));
#undef ROW

#define ROW struct view_node
CSV_TABLE(view_node, CSV_COLUMN(id), CSV_COLUMN(generation), CSV_COLUMN(lookups), CSV_COLUMN(container.ino),
	  CSV_COLUMN(container.gen), CSV_COLUMN(folder.ino), CSV_COLUMN(folder.gen), CSV_COLUMN(name));
#undef ROW

#define ROW struct csv_views
CSV_TABLE(views, CSV_COLUMN(last_node));
#undef ROW

static struct csv_view *view_at(struct csv_list *pos)
{
	return csv_list_entry(pos, struct csv_view, link);
}

bool reload_views_are_changing(struct csv_mount *m)
{
	struct csv_list *pos;
	bool changing = false;

	pthread_mutex_lock(&m->views->lock);
	csv_list_for_each(pos, &m->views->views)
		changing |= view_at(pos)->changing;
	pthread_mutex_unlock(&m->views->lock);
	return changing;
}

/* ---- the pause; no request is left, so only handles have views, and the list does not change ---- */

enum csv_err reload_views_quiet(struct csv_mount *m, uint64_t until_ns)
{
	struct csv_iref *owned = calloc(csv_handle_count(m->handles) + 1, sizeof(*owned));
	struct csv_list *pos;
	enum csv_err err;
	unsigned n = 0;

	if (!owned)
		return CSV_NOMEM;
	csv_list_for_each(pos, &m->views->views)
		if (view_at(pos)->owned && !CSV_BUG(R1_VIEWS_NOT_FLUSHED))
			owned[n++] = view_at(pos)->ref;
	err = csv_views_quiet(m, owned, n, until_ns);
	free(owned);
	return err;
}

/* ---- saving ---- */

static void save_layer(const struct csv_view *v, unsigned layer, struct csv_state *s)
{
	struct view_layer row;

	CSV_ASSERT(!v->owned || CSV_BUG(R1_VIEWS_NOT_FLUSHED));
	view_layer_save(v, layer, &row);
	csv_state_put(s, &view_layer_table, &row);
}

static void save_node(void *arg, const struct view_node *n)
{
	csv_state_put(arg, &view_node_table, n);
}

void reload_views_save(struct csv_mount *m, struct csv_state *s)
{
	struct csv_list *pos;

	csv_state_put(s, &views_table, m->views);
	view_nodes_each(m->views, save_node, s);
	csv_list_for_each(pos, &m->views->views)
		for (unsigned i = csv_vhd_depth(view_at(pos)->disk); i-- > 0;)
			save_layer(view_at(pos), i, s);
}

/* ---- restoring ---- */

struct chain {
	struct csv_mount *m;
	struct view_layer layer[CSV_VHD_DEPTH_MAX];
	unsigned depth;
};

static enum csv_err restore_layer(void *arg, void *row)
{
	const struct view_layer *saved = row;
	struct chain *c = arg;
	struct csv_view *v;

	if (saved->layer >= CSV_VHD_DEPTH_MAX)
		return CSV_DAMAGED;
	c->layer[saved->layer] = *saved;
	c->depth++;
	if (saved->layer)
		return CSV_OK;
	TRY(view_adopt(c->m, c->layer, c->depth, &v));
	c->depth = 0;
	v->refs = 0; /* each handle adds its own */
	if (saved->lost)
		view_lose(v, saved->unreadable);
	view_remember(v);
	return CSV_OK;
}

static enum csv_err restore_node(void *arg, void *row)
{
	return view_node_adopt(arg, row);
}

enum csv_err reload_views_restore(struct csv_mount *m, struct csv_state *s)
{
	static struct chain chain;

	chain.m = m;
	TRY(csv_state_get(s, &views_table, m->views));
	TRY(csv_state_each(s, &view_node_table, restore_node, m->views));
	return csv_state_each(s, &view_layer_table, restore_layer, &chain);
}
