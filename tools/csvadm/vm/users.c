/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/users.h"

#include <string.h>

#include "lib/text/json.h"
#include "tools/csvadm/vm/domains.h"
#include "tools/csvadm/vm/inventory.h"
#include "vm/resolve.h"

static void add_layers(json_t *users, const struct csv_vm_layer *layer, bool with_parents, json_t *name)
{
	for (; layer; layer = layer->backing) {
		if (layer->stored)
			json_object_set_nocheck(users, layer->stored->path, name);
		for (unsigned i = 0; with_parents && layer->container && i < layer->container->nparents; i++)
			json_object_set_nocheck(users, layer->container->parents[i], name);
	}
}

/* This spares reading the headers of the other VMs' disks. */
static bool has_qcow2(const char *definition)
{
	struct csv_vmdef def;
	bool found = false;

	csv_vmdef_read(definition, &def, NULL);
	for (size_t i = 0; i < def.n; i++)
		found |= !strcmp(csv_vmdef_value(&def.section[i], "format") ?: "", "qcow2");
	csv_vmdef_free(&def);
	return found;
}

void csv_vm_add_uses(json_t *users, const char *definition, enum csv_vm_uses uses, json_t *name)
{
	bool any = uses == CSV_VM_USES_ANY;
	struct csv_vm vm;

	if (!any && !has_qcow2(definition))
		return;
	csv_vm_resolve(definition, 0, &vm, NULL);
	for (const struct csv_vm_file *file = vm.r.files; any && file; file = file->next)
		json_object_set_nocheck(users, file->path, name);
	for (unsigned k = 0; k < vm.ndisks; k++)
		add_layers(users, any ? &vm.disks[k].top : vm.disks[k].top.backing, any, name);
	csv_vm_free(&vm);
}

enum csv_err csv_vm_find_users(struct csv_call *c, enum csv_vm_uses uses, const char *except, json_t *users)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read(c, NULL, &inv);
	const json_t *row;
	size_t i;

	json_array_extend(inv.vms, inv.unnamed);
	json_array_foreach(inv.vms, i, row)
	{
		const char *path = csv_json_text(row, "definition");

		if (*path && (!except || strcmp(path, except) != 0))
			csv_vm_add_uses(users, path, uses, json_object_get(row, "name"));
	}
	if (!err && uses == CSV_VM_USES_ANY)
		err = csv_domains_record(c, &inv, users);
	csv_inventory_free(&inv);
	return err;
}
