/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/definition.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/disk.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/children.h"
#include "vm/resolve.h"

enum csv_err csv_vm_defined_name(const char *definition, char *name, size_t size, struct csv_why *why)
{
	struct csv_vmdef def;
	enum csv_err err = csv_vmdef_read(definition, &def, why);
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
	bool found = false;
	struct csv_vm vm;

	csv_vm_resolve(definition, CSV_VM_NAMES_ONLY, &vm, NULL);
	holder->takes_leases = false;
	for (unsigned i = 0; i < vm.ndisks && !found; i++) {
		holder->takes_leases |= !vm.disks[i].shared;
		found = !csv_image_ask(vm.disks[i].top.file->path, CSV_IMAGE_INFO, &image, NULL) &&
			image.lease_mode == CSV_LEASE_EXCLUSIVE && image.lease_alive;
	}
	csv_vm_free(&vm);
	if (found) {
		snprintf(holder->vm, sizeof(holder->vm), "%.63s", image.lease_vm);
		snprintf(holder->node, sizeof(holder->node), "%.63s", image.lease_node);
	}
	return found;
}

enum csv_err csv_vm_check_no_parent(struct csv_call *c, const char *definition)
{
	enum csv_err err = CSV_OK;
	struct csv_vm vm;

	csv_vm_resolve(definition, 0, &vm, NULL); /* The launcher reports all problems. */
	for (unsigned i = 0; i < vm.ndisks && !err; i++) {
		const struct csv_vm_layer *top = &vm.disks[i].top;

		/* A fixed VHD that is about to run as a raw disk for the first time can have children too. */
		if (top->is_container || (top->misnamed && !csv_vm_is_marked_raw(top->stored)))
			err = csv_children_refuse_vm(c, top->stored->path);
	}
	csv_vm_free(&vm);
	return err;
}

static const char *setting(const struct csv_vm *vm, const char *key, const char *otherwise)
{
	const char *value = csv_vmdef_get(&vm->def, "vm", key);

	return value ? value : otherwise;
}

/* Appends an object to the array `key` of `out`, and returns that object. */
static json_t *add_row(json_t *out, const char *key)
{
	json_t *row = json_object();

	json_array_append_new(json_object_get(out, key), row);
	return row;
}

static void describe_devices(const struct csv_vm *vm, json_t *out)
{
	json_object_update_new(out, json_pack("{s[]s[]s[]}", "disks", "cdroms", "nics"));
	for (unsigned i = 0; i < vm->ndisks; i++) {
		const struct csv_vm_layer *top = &vm->disks[i].top;
		json_t *row = add_row(out, "disks");

		csv_out_str(row, "disk", top->file->path);
		csv_out_str(row, "format", vm->disks[i].format);
		json_object_set_new(row, "size", top->size ? json_integer((json_int_t)top->size) : json_null());
		csv_out_str(row, "io", vm->disks[i].io);
	}
	for (unsigned i = 0; i < vm->ncdroms; i++)
		csv_out_str(add_row(out, "cdroms"), "cdrom", vm->cdroms[i]->path);
	for (size_t i = 0; i < vm->def.n; i++) {
		const struct csv_vmdef_section *section = &vm->def.section[i];
		json_t *row;

		if (strcmp(section->kind, "nic") != 0)
			continue;
		row = add_row(out, "nics");
		csv_out_str(row, "bridge", csv_vmdef_value(section, "bridge"));
		csv_out_str(row, "mac", csv_vmdef_value(section, "mac"));
	}
}

enum csv_err csv_vm_describe(const char *definition, json_t *out, struct csv_why *why)
{
	struct csv_vm vm;
	enum csv_err err = csv_vm_resolve(definition, 0, &vm, why);

	if (!err) {
		csv_out_u64(out, "memory", strtoull(setting(&vm, "memory", "0"), NULL, 10) << 20);
		csv_out_u64(out, "cpus", strtoull(setting(&vm, "cpus", "1"), NULL, 10));
		csv_out_str(out, "accel", setting(&vm, "accel", "tcg"));
		csv_out_str(out, "display", setting(&vm, "display", "none"));
		describe_devices(&vm, out);
		if (vm.def.doubtful_line)
			err = csv_fail(why, CSV_INVAL, "", CSV_VMDEF_DOUBTFUL, vm.def.doubtful_line);
	}
	csv_vm_free(&vm);
	return err;
}
