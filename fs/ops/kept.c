/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The folder that keeps removed parents for as long as a child needs them (V9). */
#include <stdio.h>
#include <stdlib.h>

#include "fs/ops/bodies.h"
#include "fs/ops/chains.h"
#include "lib/base/log.h"

/* Runs an operation on a name, as root. */
static enum csv_err run_on_name(struct csv_mount *m, freq_body body, struct csv_iref folder, const char *name)
{
	struct csv_freq *r = job_request(m, folder, body, NULL);

	return r && freq_names(r, name, NULL) ? freq_run(r) : CSV_NOMEM;
}

static enum csv_err make_folder_body(struct csv_freq *r)
{
	return create_named(r, &(struct csv_new){ .mode = S_IFDIR | 0700 });
}

enum csv_err kept_folder(struct csv_mount *m, bool create, struct csv_iref *folder)
{
	struct csv_attr attr;
	enum csv_err err;

	while ((err = relation_look_up(m, relation_root(m), CSV_KEPT_FOLDER, &attr)) == CSV_NOENT && create) {
		err = run_on_name(m, make_folder_body, relation_root(m), CSV_KEPT_FOLDER);
		if (err != CSV_OK && err != CSV_EXIST)
			return err;
	}
	TRY(err);
	*folder = attr.ref;
	return S_ISDIR(attr.mode) && !attr.uid ? CSV_OK : CSV_BUSY;
}

/* A long name loses its beginning, because the suffix tells the format. */
void kept_name(struct csv_iref file, const char *name, char kept[CSV_NAME_MAX + 1])
{
	size_t at = (size_t)sprintf(kept, "%llu.", (unsigned long long)file.ino), len = strlen(name);

	snprintf(kept + at, CSV_NAME_MAX + 1 - at, "%s",
		 name + (at + len > CSV_NAME_MAX ? at + len - CSV_NAME_MAX : 0));
}

/* A file that an administrator has put into the folder is never removed. */
static bool was_kept(const struct scan_entry *e)
{
	char prefix[CSV_NAME_MAX + 1];

	kept_name(e->ref, "", prefix);
	return !e->is_folder && !strncmp(e->name, prefix, strlen(prefix));
}

/* A copy of a child cannot find a kept parent by its paths, so it gets the parent before that is removed. */
static enum csv_err give_to_waiting(struct csv_mount *m, struct csv_iref file, bool *needed)
{
	struct relation_list waiting = { 0 };
	struct csv_vhd_id id;
	struct relation rel;
	enum csv_err err = relation_identity(m, file, &id);

	if (err == CSV_FOREIGN || err == CSV_INVAL || err == CSV_DAMAGED || err == CSV_CHECKSUM || err == CSV_FEATURE)
		return CSV_OK;
	if (err == CSV_OK)
		err = relation_waiting(m, &id, true, &waiting);
	for (size_t i = 0; err == CSV_OK && i < waiting.count; i++) {
		if (relation_get(m, waiting.refs[i], &rel) != CSV_OK || rel.parent.ino ||
		    waiting.refs[i].ino == file.ino)
			continue;
		rel.parent = file;
		err = relation_set(m, waiting.refs[i], &rel);
		*needed = true;
	}
	free(waiting.refs);
	return err;
}

struct sweep {
	struct csv_mount *m;
	unsigned removed;
};

static enum csv_err remove_if_unneeded(void *arg, struct csv_iref folder, const struct scan_entry *e)
{
	struct sweep *s = arg;
	struct relation_list children;
	enum csv_err err = relation_children(s->m, e->ref, true, &children);
	bool needed = children.count;

	free(children.refs);
	if (err == CSV_OK && !needed)
		err = relation_name(s->m, e->ref, folder, e->name);
	if (err == CSV_OK && !needed)
		err = give_to_waiting(s->m, e->ref, &needed);
	if (err == CSV_OK && !needed && run_on_name(s->m, unlink_body, folder, e->name) == CSV_OK) {
		csv_info("inode %llu: removed from " CSV_KEPT_FOLDER ", because its last child has gone",
			 (unsigned long long)e->ref.ino);
		s->removed++;
	}
	return CSV_OK;
}

/* A removed file may have been the last child of another one. */
void kept_sweep(struct csv_mount *m)
{
	struct sweep s = { .m = m };
	struct csv_iref folder;

	if (kept_folder(m, false, &folder) != CSV_OK)
		return;
	do
		s.removed = 0;
	while (scan_folder(m, folder, was_kept, remove_if_unneeded, &s) == CSV_OK && s.removed);
	if (scan_folder(m, folder, NULL, NULL, NULL) == CSV_OK)
		(void)run_on_name(m, rmdir_body, relation_root(m), CSV_KEPT_FOLDER);
}
