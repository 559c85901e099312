/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/owner.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "csv/attributes.h"
#include "lib/text/json.h"
#include "tools/csvadm/vm/users.h"

json_t *csv_vm_owner_read(const char *path)
{
	static char text[XATTR_SIZE_MAX];
	ssize_t length = getxattr(path, CSV_XATTR_OWNER, text, sizeof(text));
	json_t *record = length > 0 ? json_loadb(text, (size_t)length, 0, NULL) : NULL;
	struct stat st;

	if (length < 0 && errno != ENODATA && errno != ENOENT && errno != EOPNOTSUPP)
		return NULL;
	if (record && !stat(path, &st) && (ino_t)csv_json_int(record, "inode") == st.st_ino)
		return record;
	json_decref(record);
	return json_object();
}

bool csv_vm_owner_add(const struct csv_vm_entry *file, json_t *keys)
{
	static char text[XATTR_SIZE_MAX];
	json_auto_t *record = csv_vm_owner_read(file->handle);
	size_t length;

	if (json_object_update(record, keys))
		return false;
	json_object_set_new(record, "inode", json_integer((json_int_t)file->is.st.st_ino));
	length = json_dumpb(record, text, sizeof(text), JSON_ENSURE_ASCII);
	errno = E2BIG;
	return length <= sizeof(text) && !setxattr(file->handle, CSV_XATTR_OWNER, text, length, 0);
}

bool csv_vm_owner_find_definition(const json_t *record, const char *root, const char *path, const char *except,
				  char definition[PATH_MAX])
{
	const json_t *name;
	size_t i;

	json_array_foreach(json_object_get(record, "definitions"), i, name)
	{
		json_auto_t *files = json_object();

		snprintf(definition, PATH_MAX, "%s/%s", root, json_string_value(name) ?: "");
		if (!except || strcmp(definition, except) != 0)
			csv_vm_add_uses(files, definition, CSV_VM_USES_ANY, json_true());
		if (json_object_get(files, path))
			return true;
	}
	return false;
}
