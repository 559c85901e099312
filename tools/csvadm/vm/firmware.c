/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/firmware.h"

#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/json.h"

static bool lists(const json_t *descriptor, const char *key, const char *word)
{
	const json_t *list = json_object_get(descriptor, key);

	for (size_t i = 0; i < json_array_size(list); i++)
		if (!strcmp(json_string_value(json_array_get(list, i)) ?: "", word))
			return true;
	return false;
}

static bool take_file(const json_t *mapping, const char *key, char path[PATH_MAX])
{
	const json_t *file = json_object_get(mapping, key);

	snprintf(path, PATH_MAX, "%s", csv_json_text(file, "filename"));
	return csv_json_is(file, "format", "raw") && !access(path, R_OK);
}

static bool fits(const json_t *descriptor, bool secure_boot, struct csv_firmware *found)
{
	const json_t *mapping = json_object_get(descriptor, "mapping");

	return lists(descriptor, "interface-types", "uefi") && csv_json_is(mapping, "device", "flash") &&
	       csv_json_find(json_object_get(descriptor, "targets"), "architecture", "x86_64") &&
	       lists(descriptor, "features", "enrolled-keys") == secure_boot &&
	       lists(descriptor, "features", "requires-smm") == secure_boot &&
	       take_file(mapping, "executable", found->code) && take_file(mapping, "nvram-template", found->variables);
}

enum csv_err csv_firmware_find(bool secure_boot, struct csv_firmware *found, struct csv_why *why)
{
	glob_t all = { 0 };
	bool known = false;

	/* The site's descriptors come first, and the names give the order of preference. */
	glob("/etc/qemu/firmware/*.json", 0, NULL, &all);
	glob("/usr/share/qemu/firmware/*.json", GLOB_APPEND, NULL, &all);
	for (size_t i = 0; !known && i < all.gl_pathc; i++) {
		json_t *descriptor = json_load_file(all.gl_pathv[i], 0, NULL);

		known = fits(descriptor, secure_boot, found);
		json_decref(descriptor);
	}
	globfree(&all);
	return known ? CSV_OK
		     : csv_fail(why, CSV_NOENT, "install the package ovmf", "this node has no UEFI firmware%s",
				secure_boot ? " with Secure Boot and Microsoft's keys" : "");
}
