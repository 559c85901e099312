/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/children.h"

#include <errno.h>
#include <fts.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "csv/disk.h"
#include "lib/text/path.h"

#define DESCENDANTS_MAX 100 /* that are searched for children of their own */

struct search {
	struct csv_call *c;
	struct csv_chain *chain;
	struct csv_vhd_info parent;
	json_t *paths;
	bool nearby; /* leaves out the folders below */
	bool warned;
};

static bool same_file(const struct csv_vhd_file *a, const struct csv_vhd_file *b)
{
	return a->device == b->device && a->inode == b->inode;
}

static bool names_id(const struct csv_vhd_link *link, const struct csv_vhd_id *id)
{
	return !memcmp(&link->id, id, sizeof(*id)) || !memcmp(&link->id2, id, sizeof(*id));
}

/* A copy of the parent has the same identity. A child that has lost its parent may be meant for this one. */
static bool uses_a_copy(const struct search *s, const char *path)
{
	struct csv_chain child;
	struct csv_vhd_info parent;
	bool copy = !csv_chain_open_container(&child, path, CSV_CHAIN_PEEK, NULL) &&
		    !csv_vhd_info(child.disk, 1, &parent, NULL) && !same_file(parent.file, s->parent.file);

	csv_chain_close(&child, CSV_OK, NULL);
	return copy;
}

static void warn_unread(struct search *s, const char *path, const char *reason)
{
	if (!s->warned)
		csv_warning(s->c, "the search for dependent disks is incomplete: %s: %s", path, reason);
	s->warned = true;
}

/* An interrupted checkpoint command can leave such a file, which holds nothing that is needed. */
static bool names_itself(const struct csv_chain *file)
{
	const char *relative = file->top.link.relative;

	return !strncmp(relative, ".\\", 2) && !strcmp(relative + 2, strrchr(file->path, '/') + 1);
}

static enum csv_err examine(struct search *s, const char *path)
{
	struct csv_chain file;
	enum csv_err err = csv_chain_open_container(&file, path, CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, NULL);
	bool child = !err && file.top.type == CSV_VHD_DIFFERENCING && file.top.format == s->parent.format &&
		     names_id(&file.top.link, &s->parent.id) && !same_file(file.top.file, s->chain->top.file) &&
		     !same_file(file.top.file, s->parent.file) && !names_itself(&file);

	csv_chain_close(&file, CSV_OK, NULL);
	if (err == CSV_ACCESS || err == CSV_IO)
		warn_unread(s, path, csv_err_text(err));
	if (err == CSV_NOMEM ||
	    (child && !uses_a_copy(s, path) && json_array_append_new(s->paths, json_string_nocheck(path))))
		return csv_fail(&s->c->why, CSV_NOMEM, "", "out of memory");
	return CSV_OK;
}

static enum csv_err search_below(struct search *s, char *const folders[])
{
	FTS *tree = fts_open(folders, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL);
	enum csv_err err = CSV_OK;

	while (tree && !err) {
		FTSENT *entry = fts_read(tree);

		if (!entry)
			break;
		if (entry->fts_info == FTS_D && entry->fts_level && s->nearby)
			fts_set(tree, entry, FTS_SKIP);
		else if (entry->fts_info == FTS_F && csv_vhd_format_of_name(entry->fts_name) != CSV_VHD_RAW)
			err = examine(s, entry->fts_path);
		else if ((entry->fts_info == FTS_DNR || entry->fts_info == FTS_NS || entry->fts_info == FTS_ERR) &&
			 entry->fts_errno != ENOENT)
			warn_unread(s, entry->fts_path, strerror(entry->fts_errno));
	}
	/* At the end of the tree, fts_read() clears errno. */
	if (!err && (!tree || errno))
		err = csv_fail(&s->c->why, csv_err_from_errno(errno), "", "cannot search for dependent disks: %s",
			       strerror(errno));
	if (tree)
		fts_close(tree);
	return err;
}

enum csv_err csv_children_find(struct csv_call *c, struct csv_chain *chain, unsigned layer, json_t **paths)
{
	struct search s = { .c = c, .chain = chain, .paths = json_array() };
	char first[PATH_MAX], second[PATH_MAX], *folders[] = { first, NULL, NULL };
	enum csv_err err = csv_vhd_info(chain->disk, layer, &s.parent, &c->why);

	*paths = s.paths;
	if (err || s.parent.format == CSV_VHD_RAW)
		return err;
	if (csv_chain_volume(chain->path, chain->top.file, first))
		return search_below(&s, folders);
	if (!realpath(s.parent.path, second))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s: %s", s.parent.path, strerror(errno));
	csv_chain_folder(chain->path, first);
	csv_chain_folder(second, second);
	if (csv_path_is_below(first, second))
		folders[0] = second;
	else if (!csv_path_is_below(second, first))
		folders[1] = second;
	return search_below(&s, folders);
}

enum csv_err csv_children_refuse(struct csv_call *c, struct csv_chain *chain, unsigned layer)
{
	json_t *paths;
	enum csv_err err = csv_children_find(c, chain, layer, &paths);
	size_t count = json_array_size(paths);
	char more[40] = "";

	if (count > 1)
		snprintf(more, sizeof(more), " and %zu more", count - 1);
	if (!err && count)
		err = csv_fail(&c->why, CSV_BUSY, "make an independent disk with csvadm vhd convert instead",
			       "changing %s would ruin the disks that depend on it: %s%s",
			       layer ? "the parent" : "this disk", json_string_value(json_array_get(paths, 0)), more);
	json_decref(paths);
	return err;
}

enum csv_err csv_children_add(struct csv_call *c, const char *path, bool nearby, json_t *paths)
{
	struct csv_chain chain;
	struct search s = { .c = c, .chain = &chain, .paths = paths, .nearby = nearby };
	char folder[PATH_MAX], *folders[] = { folder, NULL };

	if (csv_chain_open_container(&chain, path, CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, NULL))
		return CSV_OK;
	s.parent = chain.top;
	if (nearby || !csv_chain_volume(chain.path, chain.top.file, folder))
		csv_chain_folder(chain.path, folder);
	return csv_chain_close(&chain, search_below(&s, folders), NULL);
}

/* Hyper-V writes only the end of a branch, and the branch in use last. */
static const char *newest_leaf(struct csv_call *c, json_t *paths)
{
	const char *newest = json_string_value(json_array_get(paths, 0));
	time_t written = 0;

	for (size_t i = 0; i < json_array_size(paths) && i < DESCENDANTS_MAX; i++) {
		const char *path = json_string_value(json_array_get(paths, i));
		size_t known = json_array_size(paths);
		struct stat st;

		if (csv_children_add(c, path, true, paths) || json_array_size(paths) > known || stat(path, &st) ||
		    st.st_mtime < written)
			continue;
		newest = path;
		written = st.st_mtime;
	}
	return newest;
}

enum csv_err csv_children_newest(struct csv_call *c, const char *path, bool quick, char newest[PATH_MAX])
{
	json_t *paths = json_array();
	enum csv_err err = csv_children_add(c, path, quick && getxattr(path, CSV_XATTR_TEMPLATE, NULL, 0) < 0, paths);

	snprintf(newest, PATH_MAX, "%s", !err && json_array_size(paths) ? newest_leaf(c, paths) : "");
	json_decref(paths);
	return err;
}

enum csv_err csv_children_refuse_vm(struct csv_call *c, const char *path, bool quick)
{
	char newest[PATH_MAX];
	enum csv_err err = csv_children_newest(c, path, quick, newest);

	if (err || !*newest)
		return err;
	return csv_fail(&c->why, CSV_BUSY, "use that disk instead, or give the parent to vm create --template",
			"writing %s would ruin the disks that depend on it, of which the newest is %s",
			strrchr(path, '/') + 1, newest);
}
