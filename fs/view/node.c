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

struct view_node {
	struct csv_list link;
	fuse_ino_t id;
	uint32_t generation;
	uint64_t lookups;
	struct csv_iref container, folder;
	char name[CSV_NAME_MAX + 1]; /* of the container */
};

bool view_is_node(fuse_ino_t node)
{
	return (node & ((1ull << FREQ_NODE_BITS) - 1)) == VIEW_BLOCK;
}

static struct view_node *by_id(struct csv_views *views, fuse_ino_t id)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &views->nodes) {
		struct view_node *n = csv_list_entry(pos, struct view_node, link);

		if (n->id == id)
			return n;
	}
	return NULL;
}

static struct view_node *by_place(struct csv_views *views, const struct view_node *like)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &views->nodes) {
		struct view_node *n = csv_list_entry(pos, struct view_node, link);

		if (view_same_file(n->container, like->container) && view_same_file(n->folder, like->folder) &&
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
		n->id = (fuse_ino_t)n->generation << FREQ_NODE_BITS | VIEW_BLOCK;
	} while (by_id(views, n->id));
	csv_list_push_front(&views->nodes, &n->link);
	return n;
}

struct csv_iref view_node_ref(struct csv_mount *m, fuse_ino_t node)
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

enum csv_err view_node_place(struct csv_mount *m, fuse_ino_t node, struct csv_iref *folder, char name[CSV_NAME_MAX + 1])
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
	enum csv_err err = CSV_STALE;
	struct csv_list *pos;

	pthread_mutex_lock(&m->views->lock);
	csv_list_for_each(pos, &m->views->nodes) {
		const struct view_node *n = csv_list_entry(pos, struct view_node, link);

		if (n->container.ino == ino) {
			*container = n->container;
			*folder = n->folder;
			err = CSV_OK;
			break; /* the newest node is first */
		}
	}
	pthread_mutex_unlock(&m->views->lock);
	return err;
}

void view_nodes_move(struct csv_views *views, struct csv_iref from, struct csv_iref to, const char *old_name)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &views->nodes) {
		struct view_node *n = csv_list_entry(pos, struct view_node, link);

		if (view_same_file(n->container, from) && strcmp(n->name, old_name) != 0)
			n->container = to;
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

void view_reply_entry(struct csv_freq *r)
{
	struct csv_views *views = r->m->views;
	struct view_node like = { .container = r->attr.ref, .folder = r->ref }, *n;
	struct fuse_entry_param e;

	container_name(r->name, like.name);
	freq_entry(r->m, &r->attr, &e);
	pthread_mutex_lock(&views->lock);
	n = by_place(views, &like);
	if (!n)
		n = add(views, &like);
	if (n) {
		n->lookups++;
		e.ino = n->id;
		e.generation = n->generation;
	}
	pthread_mutex_unlock(&views->lock);
	if (!n)
		fuse_reply_err(r->req, csv_err_errno(CSV_NOMEM));
	else if (fuse_reply_entry(r->req, &e) < 0)
		view_forget(r->m, e.ino, 1);
}

void view_forget(struct csv_mount *m, fuse_ino_t node, uint64_t lookups)
{
	struct view_node *n;

	pthread_mutex_lock(&m->views->lock);
	n = by_id(m->views, node);
	if (n && n->lookups > lookups) {
		n->lookups -= lookups;
	} else if (n) {
		csv_list_del(&n->link);
		free(n);
	}
	pthread_mutex_unlock(&m->views->lock);
}

void view_nodes_free(struct csv_views *views)
{
	struct csv_list *pos, *next;

	csv_list_for_each_safe(pos, next, &views->nodes)
		free(csv_list_entry(pos, struct view_node, link));
}
