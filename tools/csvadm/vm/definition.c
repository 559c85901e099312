/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/definition.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "csv/disk.h"
#include "lib/image.h"
#include "lib/vmdef.h"
#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vm/disk.h"

/* One FIFO under vms/ would otherwise block every command that lists the VMs. */
static enum csv_err read_definition(const char *path, struct csv_vmdef *def, struct csv_why *why)
{
	struct stat st;

	if (stat(path, &st) || S_ISREG(st.st_mode))
		return csv_vmdef_read(path, def, why);
	csv_fail(why, CSV_INVAL, "", "the definition %s is not a regular file", path);
	return CSV_INVAL;
}

enum csv_err csv_vm_defined_name(const char *definition, char *name, size_t size, struct csv_why *why)
{
	struct csv_vmdef def;
	enum csv_err err = read_definition(definition, &def, why);
	const char *value;

	if (err)
		return err;
	value = csv_vmdef_get(&def, "vm", "name");
	if (value && csv_name_ok(value, CSV_VMNAME_MAX))
		snprintf(name, size, "%s", value);
	else
		err = csv_fail(why, CSV_INVAL, "set name in its [vm] section", "%s gives the VM no valid name",
			       definition);
	csv_vmdef_free(&def);
	return err;
}

/* The file that a section's `key` names. If it is missing, the result is the path as it is written. */
static void resolve_key(const char *definition, const struct csv_vmdef_section *section, const char *key,
			char path[PATH_MAX])
{
	const char *name = csv_vmdef_value(section, key);
	int directory = name && *name == '/' ? 0 : (int)(strrchr(definition, '/') + 1 - definition);
	char joined[PATH_MAX];

	snprintf(joined, sizeof(joined), "%.*s%s", directory, definition, name ? name : "");
	if (!realpath(joined, path))
		memcpy(path, joined, sizeof(joined));
}

static void resolve(const char *definition, const struct csv_vmdef_section *section, char path[PATH_MAX])
{
	resolve_key(definition, section, "path", path);
}

enum csv_err csv_vm_check_defined_name(const char *definition, const char *name, struct csv_why *why)
{
	char defined[NAME_MAX + 1];
	enum csv_err err = csv_vm_defined_name(definition, defined, sizeof(defined), why);

	if (!err && strcmp(defined, name) != 0)
		return csv_fail(why, CSV_INVAL, "correct the name in its [vm] section", "%s defines %s, not %s",
				definition, defined, name);
	return err;
}

bool csv_vm_find_holder(const char *definition, struct csv_vm_holder *holder)
{
	struct csv_ioctl_image image;
	struct csv_vmdef def;
	bool found = false;

	if (read_definition(definition, &def, NULL))
		return false;
	for (size_t i = 0; i < def.n && !found; i++) {
		char path[PATH_MAX];

		if (strcmp(def.section[i].kind, "disk") != 0)
			continue;
		resolve(definition, &def.section[i], path);
		found = !csv_image_ask(path, CSV_IMAGE_INFO, &image, NULL) && image.lease_mode == CSV_LEASE_EXCLUSIVE &&
			image.lease_alive;
	}
	csv_vmdef_free(&def);
	if (found) {
		snprintf(holder->vm, sizeof(holder->vm), "%.63s", image.lease_vm);
		snprintf(holder->node, sizeof(holder->node), "%.63s", image.lease_node);
	}
	return found;
}

static const char *or_default(const char *value, const char *otherwise)
{
	return value ? value : otherwise;
}

/* A user's definition may name any file of the node, and even opening a device can have an effect. */
static bool is_file_on_same_volume(const char *definition, const char *path)
{
	struct stat file, source;

	return !stat(path, &file) && S_ISREG(file.st_mode) && !stat(definition, &source) &&
	       file.st_dev == source.st_dev;
}

enum csv_err csv_vm_check_no_parent(struct csv_call *c, const char *definition)
{
	enum csv_err err = CSV_OK;
	struct csv_vmdef def;

	if (read_definition(definition, &def, NULL))
		return CSV_OK; /* the launcher says why */
	for (size_t i = 0; i < def.n && !err; i++) {
		const char *format = or_default(csv_vmdef_value(&def.section[i], "format"), "raw"), *file;
		char path[PATH_MAX];

		if (strcmp(def.section[i].kind, "disk") != 0)
			continue;
		resolve(definition, &def.section[i], path);
		file = csv_format_operand(path);
		if (is_file_on_same_volume(definition, file) && csv_vm_disk_is_container(file, format))
			err = csv_children_refuse_vm(c, file, true);
	}
	csv_vmdef_free(&def);
	return err;
}

enum csv_err csv_vm_written_files(const char *definition, json_t *containers, json_t *others, json_t *state,
				  struct csv_why *why)
{
	struct csv_vmdef def;
	enum csv_err err = read_definition(definition, &def, why);

	if (err)
		return err;
	for (const struct csv_vmdef_section *section = def.section; section < def.section + def.n; section++) {
		const char *format = or_default(csv_vmdef_value(section, "format"), "raw"), *file;
		const char *key = !strcmp(section->kind, "uefi")  ? "nvram"
				  : !strcmp(section->kind, "tpm") ? "state"
								  : NULL;
		char path[PATH_MAX];

		resolve_key(definition, section, key ? key : "path", path);
		if (key && csv_vmdef_value(section, key))
			json_array_append_new(state, json_string_nocheck(path));
		if (strcmp(section->kind, "disk") != 0)
			continue;
		file = csv_format_operand(path);
		json_array_append_new(csv_vm_disk_is_container(file, format) ? containers : others,
				      json_string_nocheck(file));
	}
	csv_vmdef_free(&def);
	return CSV_OK;
}

static json_t *describe_disk(const char *definition, const struct csv_vmdef_section *section)
{
	const char *format = or_default(csv_vmdef_value(section, "format"), "raw");
	const char *limit = csv_vmdef_value(section, "size");
	json_t *disk = json_object();
	char path[PATH_MAX];
	uint64_t size = 0;

	resolve(definition, section, path);
	if (limit)
		size = strtoull(limit, NULL, 10);
	else if (is_file_on_same_volume(definition, path))
		size = csv_vm_disk_size(path, format);
	csv_out_str(disk, "disk", path);
	csv_out_str(disk, "format", format);
	json_object_set_new(disk, "size", size ? json_integer((json_int_t)size) : json_null());
	return disk;
}

static json_t *describe_cdrom(const char *definition, const struct csv_vmdef_section *section)
{
	json_t *cdrom = json_object();
	char path[PATH_MAX];

	resolve(definition, section, path);
	csv_out_str(cdrom, "cdrom", path);
	return cdrom;
}

static json_t *describe_nic(const char *definition, const struct csv_vmdef_section *section)
{
	json_t *nic = json_object();

	csv_out_str(nic, "bridge", csv_vmdef_value(section, "bridge"));
	csv_out_str(nic, "mac", csv_vmdef_value(section, "mac"));
	return nic;
}

enum csv_err csv_vm_describe(const char *definition, json_t *out, struct csv_why *why)
{
	static const struct {
		const char *kind, *key;
		json_t *(*describe)(const char *definition, const struct csv_vmdef_section *section);
	} devices[] = { { "disk", "disks", describe_disk },
			{ "cdrom", "cdroms", describe_cdrom },
			{ "nic", "nics", describe_nic } };
	struct csv_vmdef def;
	enum csv_err err = read_definition(definition, &def, why);

	if (err)
		return err;
	csv_out_u64(out, "memory", strtoull(or_default(csv_vmdef_get(&def, "vm", "memory"), "0"), NULL, 10) << 20);
	csv_out_u64(out, "cpus", strtoull(or_default(csv_vmdef_get(&def, "vm", "cpus"), "1"), NULL, 10));
	csv_out_str(out, "accel", or_default(csv_vmdef_get(&def, "vm", "accel"), "tcg"));
	csv_out_str(out, "display", or_default(csv_vmdef_get(&def, "vm", "display"), "none"));
	for (size_t d = 0; d < sizeof(devices) / sizeof(devices[0]); d++) {
		json_t *list = json_array();

		for (size_t i = 0; i < def.n; i++)
			if (!strcmp(def.section[i].kind, devices[d].kind))
				json_array_append_new(list, devices[d].describe(definition, &def.section[i]));
		json_object_set_new(out, devices[d].key, list);
	}
	csv_vmdef_free(&def);
	return CSV_OK;
}
