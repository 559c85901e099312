/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/children.h"

#include <errno.h>
#include <fts.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "csv/ioctl.h"
#include "csv/relation.h"
#include "lib/text/path.h"
#include "tools/csvadm/cli/ask.h"

#define DESCENDANTS_MAX 100 /* that are asked for children of their own */

/* ---- records ---- */

static bool read_list(const char *path, const char *attribute, json_t *paths)
{
	static char names[XATTR_SIZE_MAX];
	ssize_t length = getxattr(path, attribute, names, sizeof(names));
	char root[PATH_MAX];

	if (length < 0 || !csv_chain_root(path, root))
		return false;
	for (const char *name = names; name < names + length; name += strlen(name) + 1) {
		char child[2 * PATH_MAX];

		snprintf(child, sizeof(child), "%s%.4095s", *name == '/' && root[1] ? root : "", name);
		json_array_append_new(paths, json_string_nocheck(child));
	}
	return true;
}

bool csv_children_recorded(const char *path, json_t *paths)
{
	return read_list(path, CSV_XATTR_CHILDREN, paths) && read_list(path, CSV_XATTR_OVERLAYS, paths);
}

void csv_children_relink(int child)
{
	ioctl(child, CSV_IOC_CHAIN, &(uint32_t){ CSV_CHAIN_RELINK });
}

/* The releases that report no version are those that record no children. */
static bool has_old_node(const struct csv_call *c)
{
	CSV_ANSWER(a);

	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_NODE_LIST), NULL);
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m)
		if (!strcmp(m->node.state, "member") && !*m->node.version)
			return true;
	return false;
}

/* ---- the search ---- */

struct search {
	struct csv_call *c;
	struct csv_chain *chain;
	struct csv_vhd_info parent;
	json_t *paths;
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

static bool has_path(const json_t *paths, const char *path)
{
	for (size_t i = 0; i < json_array_size(paths); i++)
		if (!strcmp(json_string_value(json_array_get(paths, i)), path))
			return true;
	return false;
}

static enum csv_err examine(struct search *s, const char *path)
{
	struct csv_chain file;
	enum csv_err err = csv_chain_open_container(&file, path, CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, NULL);
	bool child = !err && file.top.type == CSV_VHD_DIFFERENCING && file.top.format == s->parent.format &&
		     names_id(&file.top.link, &s->parent.id) && !same_file(file.top.file, s->chain->top.file) &&
		     !same_file(file.top.file, s->parent.file) && !names_itself(&file) && !has_path(s->paths, path);

	csv_chain_close(&file, CSV_OK, NULL);
	if (err == CSV_ACCESS || err == CSV_IO)
		warn_unread(s, path, csv_err_text(err));
	if (err == CSV_NOMEM ||
	    (child && !uses_a_copy(s, path) && json_array_append_new(s->paths, json_string_nocheck(path))))
		return csv_fail(&s->c->why, CSV_NOMEM, "", "out of memory");
	return CSV_OK;
}

static bool is_regular(const FTSENT *entry)
{
	struct stat st;

	return entry->fts_info == FTS_F ||
	       (entry->fts_info == FTS_NSOK && !lstat(entry->fts_path, &st) && S_ISREG(st.st_mode));
}

static enum csv_err search_below(struct search *s, char *const folders[])
{
	FTS *tree = fts_open(folders, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV | FTS_NOSTAT, NULL);
	enum csv_err err = CSV_OK;

	while (tree && !err) {
		FTSENT *entry = fts_read(tree);

		if (!entry)
			break;
		if (csv_vhd_format_of_name(entry->fts_name) != CSV_VHD_RAW && is_regular(entry))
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

/* ---- both ---- */

static void drop_file(json_t *paths, const struct csv_vhd_file *file)
{
	struct stat st;

	for (size_t i = json_array_size(paths); i-- > 0;)
		if (!stat(json_string_value(json_array_get(paths, i)), &st) && st.st_dev == file->device &&
		    st.st_ino == file->inode)
			json_array_remove(paths, i);
}

enum csv_err csv_children_find(struct csv_call *c, struct csv_chain *chain, unsigned layer, json_t **paths)
{
	struct search s = { .c = c, .chain = chain, .paths = json_array() };
	char first[PATH_MAX], second[PATH_MAX], *folders[] = { first, NULL, NULL };
	enum csv_err err = csv_vhd_info(chain->disk, layer, &s.parent, &c->why);

	*paths = s.paths;
	if (err || s.parent.format == CSV_VHD_RAW)
		return err;
	if (!realpath(s.parent.path, second))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s: %s", s.parent.path, strerror(errno));
	if (csv_chain_volume(chain->path, chain->top.file, first)) {
		bool recorded = read_list(second, CSV_XATTR_CHILDREN, s.paths);

		drop_file(s.paths, chain->top.file);
		return recorded && !has_old_node(c) ? CSV_OK : search_below(&s, folders);
	}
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

enum csv_err csv_children_add(struct csv_call *c, const char *path, json_t *paths)
{
	struct csv_chain chain;
	enum csv_err err;
	json_t *found;

	if (csv_chain_open_container(&chain, path, CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, NULL))
		return CSV_OK;
	err = csv_children_find(c, &chain, 0, &found);
	json_array_extend(paths, found);
	json_decref(found);
	return csv_chain_close(&chain, err, NULL);
}

enum csv_err csv_children_leaves(struct csv_call *c, const char *path, json_t *leaves)
{
	json_t *all = json_array();
	enum csv_err err = csv_children_add(c, path, all);

	for (size_t i = 0; !err && i < json_array_size(all); i++) {
		size_t known = json_array_size(all);

		if (i < DESCENDANTS_MAX)
			err = csv_children_add(c, json_string_value(json_array_get(all, i)), all);
		if (json_array_size(all) == known)
			json_array_insert(leaves, 0, json_array_get(all, i));
	}
	json_decref(all);
	return err;
}

/* No file says which branch of a tree a VM used last. */
enum csv_err csv_children_refuse_vm(struct csv_call *c, const char *path)
{
	json_t *leaves = json_array();
	enum csv_err err = csv_children_leaves(c, path, leaves);
	const char *name = strrchr(path, '/') + 1, *first = json_string_value(json_array_get(leaves, 0));

	if (!err && json_array_size(leaves) == 1)
		err = csv_fail(&c->why, CSV_BUSY, "use that disk instead, or give the parent to vm create --template",
			       "writing %s would ruin the disks that depend on it, of which the newest is %s", name,
			       first);
	else if (!err && first)
		err = csv_fail(
		    &c->why, CSV_BUSY,
		    "use the one that the VM ran on, which csvadm vhd info --children lists among last_children, "
		    "or give the parent to vm create --template",
		    "writing %s would ruin the disks that depend on it, which end in %zu branches, such as %s", name,
		    json_array_size(leaves), first);
	json_decref(leaves);
	return err;
}
