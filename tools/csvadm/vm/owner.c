/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/owner.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/csvadm/vm/users.h"

#define MOVED ".moved" /* vm/manage/move.py appends this to the old definition's name */

/* An editor gives a definition a new inode, and a rename a new path. */
static bool is_same(const struct csv_vm_entry *definition, const char *path, const json_t *inode)
{
	size_t length = strlen(path);
	const char *rest = strncmp(definition->path, path, length) != 0 ? NULL : definition->path + length;

	if (rest && !*rest)
		return true;
	return access(path, F_OK) &&
	       ((rest && !strcmp(rest, MOVED)) || (ino_t)json_integer_value(inode) == definition->is.st.st_ino);
}

enum csv_vm_listed csv_vm_owner_find_definition(const json_t *record, const char *root, const char *path,
						const struct csv_vm_entry *except, char definition[PATH_MAX])
{
	const char *name;
	json_t *inode;

	json_object_foreach(json_object_get(record, "definitions"), name, inode)
	{
		json_auto_t *files = json_object();

		snprintf(definition, PATH_MAX, "%s/%s", root, name);
		if (except && is_same(except, definition, inode))
			continue;
		if (access(definition, F_OK))
			return CSV_VM_LISTED_GONE;
		csv_vm_add_uses(files, definition, CSV_VM_USES_ANY, json_true());
		if (json_object_get(files, path))
			return CSV_VM_LISTED;
	}
	return CSV_VM_NOT_LISTED;
}

void csv_vm_owner_drop_definition(const struct csv_vm_entry *file, const char *root,
				  const struct csv_vm_entry *definition)
{
	json_auto_t *record = csv_vm_owner_read(file->handle), *others = json_object(), *keys = json_object();
	json_t *listed = json_object_get(record, "definitions"), *inode;
	char path[PATH_MAX];
	const char *name;

	json_object_foreach(listed, name, inode)
	{
		snprintf(path, sizeof(path), "%s/%s", root, name);
		if (!is_same(definition, path, inode))
			json_object_set(others, name, inode);
	}
	json_object_set(keys, "definitions", others);
	if (json_object_size(others) != json_object_size(listed))
		csv_vm_owner_add(file, keys);
}
