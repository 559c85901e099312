/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kernel keeps one size for each node id, so a view needs an id of its own.  The ids come from a table, which also
 * remembers the container's folder and name: OPEN does not tell them, and the search for parents starts there.
 */
#include <stdio.h>
#include <stdlib.h>

#include "fs/view/view_int.h"

/* In place of an inode's block number.  Block 2 is a slot block on every volume. */
#define VIEW_BLOCK 2u
#define ROWS_MAX (1u << 24)

bool view_is_node(uint64_t node)
{
	return (node & ((1ull << FREQ_NODE_BITS) - 1)) == VIEW_BLOCK;
}

static int compare(uint64_t a, uint64_t b)
{
	return (a > b) - (a < b);
}

static int compare_id(const void *key, const struct csv_omap_node *at)
{
	return compare(*(const uint64_t *)key, csv_omap_entry(at, const struct view_node, by_id)->id);
}

/* By the container's inode number, and then the newest node first.  The key is a node. */
static int compare_container(const void *key, const struct csv_omap_node *at)
{
	const struct view_node *a = key, *b = csv_omap_entry(at, const struct view_node, by_container);
	int order = compare(a->container.ino, b->container.ino);

	return order ? order : compare(b->generation, a->generation);
}

enum csv_err view_nodes_init(struct csv_views *views)
{
	csv_omap_init(&views->nodes_by_id, compare_id);
	csv_omap_init(&views->nodes_by_container, compare_container);
	return csv_rows_open("view nodes", sizeof(struct view_node), ROWS_MAX, &views->node_rows);
}

/*
 * A crash can repeat a LOOKUP and lose a FORGET.  Both leave the count too high, which only keeps the node until the
 * unmount.
 */
static void remember(struct csv_views *views, struct view_node *n)
{
	*csv_rows_counter(views->node_rows) = views->last_node;
	csv_rows_put(views->node_rows, &n->row, n, sizeof(*n));
}

static struct view_node *by_id(struct csv_views *views, uint64_t id)
{
	struct csv_omap_node *at = csv_omap_find(&views->nodes_by_id, &id);

	return at ? csv_omap_entry(at, struct view_node, by_id) : NULL;
}

/* The node of a container that follows `after`, or with NULL its newest one. */
static struct view_node *next_of(struct csv_views *views, uint64_t ino, const struct view_node *after)
{
	const struct view_node newest = { .container.ino = ino, .generation = UINT32_MAX };
	struct csv_omap_node *at =
	    after ? csv_omap_next(&after->by_container) : csv_omap_ceil(&views->nodes_by_container, &newest);
	struct view_node *n = at ? csv_omap_entry(at, struct view_node, by_container) : NULL;

	return n && n->container.ino == ino ? n : NULL;
}

static struct view_node *by_place(struct csv_views *views, const struct view_node *like)
{
	struct view_node *n = NULL;

	while ((n = next_of(views, like->container.ino, n))) {
		if (chain_same_file(n->container, like->container) && chain_same_file(n->folder, like->folder) &&
		    !strcmp(n->name, like->name))
			return n;
	}
	return NULL;
}

static struct view_node *add(struct csv_views *views, const struct view_node *like)
{
	struct view_node *n = malloc(sizeof(*n));

	if (!n)
		return NULL;
	*n = *like;
	do {
		n->generation = ++views->last_node;
		n->id = (uint64_t)n->generation << FREQ_NODE_BITS | VIEW_BLOCK;
	} while (by_id(views, n->id));
	csv_omap_insert(&views->nodes_by_id, &n->id, &n->by_id);
	csv_omap_insert(&views->nodes_by_container, n, &n->by_container);
	return n;
}

static void drop(struct csv_views *views, struct view_node *n)
{
	csv_rows_del(views->node_rows, &n->row);
	csv_omap_del(&views->nodes_by_id, &n->by_id);
	csv_omap_del(&views->nodes_by_container, &n->by_container);
	free(n);
}

struct csv_iref view_node_ref(struct csv_mount *m, uint64_t node)
{
	struct csv_iref ref = { m->fs.sb.root_inode, UINT32_MAX }; /* no inode has this generation, so it is stale */
	struct view_node *n;

	pthread_mutex_lock(&m->views->lock);
	n = by_id(m->views, node);
	if (n)
		ref = n->container;
	pthread_mutex_unlock(&m->views->lock);
	return ref;
}

enum csv_err view_node_place(struct csv_mount *m, uint64_t node, struct csv_iref *folder, char name[CSV_NAME_MAX + 1])
{
	struct view_node *n;

	pthread_mutex_lock(&m->views->lock);
	n = by_id(m->views, node);
	if (n) {
		*folder = n->folder;
		memcpy(name, n->name, sizeof(n->name));
	}
	pthread_mutex_unlock(&m->views->lock);
	return n ? CSV_OK : CSV_STALE;
}

enum csv_err view_node_find(struct csv_mount *m, uint64_t ino, struct csv_iref *container, struct csv_iref *folder)
{
	struct view_node *n;

	pthread_mutex_lock(&m->views->lock);
	n = next_of(m->views, ino, NULL);
	if (n) {
		*container = n->container;
		*folder = n->folder;
	}
	pthread_mutex_unlock(&m->views->lock);
	return n ? CSV_OK : CSV_STALE;
}

void view_nodes_move(struct csv_views *views, struct csv_iref from, struct csv_iref to, const char *old_name)
{
	for (struct view_node *n = next_of(views, from.ino, NULL), *next; n; n = next) {
		next = next_of(views, from.ino, n);
		if (!chain_same_file(n->container, from) || !strcmp(n->name, old_name))
			continue;
		csv_omap_del(&views->nodes_by_container, &n->by_container);
		n->container = to;
		remember(views, n);
		csv_omap_insert(&views->nodes_by_container, n, &n->by_container);
	}
}

static void container_name(const char *view, char name[CSV_NAME_MAX + 1])
{
	snprintf(name, CSV_NAME_MAX + 1, "%.*s", (int)csv_view_stem(view), view);
}

enum csv_err view_lookup(struct csv_freq *r, struct csv_iref dir, const char *name, struct csv_iref *container)
{
	char stem[CSV_NAME_MAX + 1];

	container_name(name, stem);
	if (csv_vhd_format_of_name(stem) == CSV_VHD_RAW)
		return CSV_NOENT;
	TRY(csv_lookup(&r->ctx, dir, stem, container));
	TRY(freq_hold(r, CSV_RES_INODE, container->ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(freq_getattr(r, *container));
	return S_ISREG(r->attr.mode) ? CSV_OK : CSV_NOENT;
}

uint64_t view_node_get(struct csv_mount *m, struct csv_iref container, struct csv_iref folder, const char *name,
		       uint32_t *generation)
{
	struct csv_views *views = m->views;
	struct view_node like = { .container = container, .folder = folder }, *n;
	uint64_t id = 0;

	container_name(name, like.name);
	pthread_mutex_lock(&views->lock);
	n = by_place(views, &like);
	if (!n)
		n = add(views, &like);
	if (n) {
		n->lookups++;
		remember(views, n);
		id = n->id;
		*generation = n->generation;
	}
	pthread_mutex_unlock(&views->lock);
	return id;
}

void view_forget(struct csv_mount *m, uint64_t node, uint64_t lookups)
{
	struct view_node *n;

	pthread_mutex_lock(&m->views->lock);
	n = by_id(m->views, node);
	if (n && n->lookups > lookups) {
		n->lookups -= lookups;
		remember(m->views, n);
	} else if (n) {
		drop(m->views, n);
	}
	pthread_mutex_unlock(&m->views->lock);
}

void view_nodes_free(struct csv_views *views)
{
	struct csv_omap_node *at;

	while ((at = csv_omap_first(&views->nodes_by_id)))
		drop(views, csv_omap_entry(at, struct view_node, by_id));
	csv_rows_close(views->node_rows);
}

/* ---- for a successor ---- */

#define ROW struct view_node
CSV_TABLE(view_node, CSV_COLUMN(id), CSV_COLUMN(generation), CSV_COLUMN(lookups), CSV_COLUMN(container.ino),
	  CSV_COLUMN(container.gen), CSV_COLUMN(folder.ino), CSV_COLUMN(folder.gen), CSV_COLUMN(name));
#undef ROW

#define ROW struct csv_views
CSV_TABLE(views, CSV_COLUMN(last_node));
#undef ROW

void view_nodes_save(struct csv_views *views, struct csv_state *saved)
{
	csv_state_put(saved, &views_table, views);
	csv_rows_save(views->node_rows, &view_node_table, saved);
}

static enum csv_err inherit(void *arg, const void *row, uint32_t number)
{
	struct view_node *n = malloc(sizeof(*n));
	struct csv_views *views = arg;

	if (!n)
		return CSV_NOMEM;
	*n = *(const struct view_node *)row;
	n->row = number;
	csv_omap_insert(&views->nodes_by_id, &n->id, &n->by_id);
	csv_omap_insert(&views->nodes_by_container, n, &n->by_container);
	return CSV_OK;
}

enum csv_err view_nodes_inherit(struct csv_views *views, struct csv_state *saved)
{
	if (saved) {
		TRY(csv_state_get(saved, &views_table, views));
		*csv_rows_counter(views->node_rows) = views->last_node;
	}
	views->last_node = (uint32_t)*csv_rows_counter(views->node_rows);
	TRY(csv_rows_load(views->node_rows, &view_node_table, saved));
	return csv_rows_each(views->node_rows, inherit, views);
}
