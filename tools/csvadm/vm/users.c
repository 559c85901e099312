/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/users.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "lib/vm/view_name.h"
#include "tools/csvadm/vm/domains.h"
#include "tools/csvadm/vm/inventory.h"
#include "vm/qcow2.h"
#include "vm/resolve.h"

#define TEXT_MAX 65536

static void add_layers(json_t *users, const struct csv_vm_layer *layer, bool with_parents, json_t *name)
{
	for (; layer; layer = layer->backing) {
		if (layer->stored)
			json_object_set_nocheck(users, layer->stored->path, name);
		for (unsigned i = 0; with_parents && layer->container && i < layer->container->nparents; i++)
			json_object_set_nocheck(users, layer->container->parents[i], name);
	}
}

void csv_vm_add_chain(json_t *users, const char *path, json_t *name)
{
	struct csv_vm_resolver r = { .flags = CSV_VM_NAMES_ONLY };
	struct csv_vm_origin from = { "/", "/", NULL };

	while (path) {
		size_t length = strlen(path), suffix = strlen(CSV_VIEW_SUFFIX);
		struct csv_vm_file *file;

		if (length > suffix && !strcmp(path + length - suffix, CSV_VIEW_SUFFIX))
			path = csv_arena_printf(&r.arena, "%.*s", (int)(length - suffix), path);
		file = csv_vm_follow(&r, from, (struct csv_vm_reference){ path, CSV_VM_IMAGE, R_OK, "" });
		if (!file->entry || json_object_get(users, file->path))
			break;
		json_object_set_nocheck(users, file->path, name);
		if (r.err || !S_ISREG(file->entry->is.st.st_mode))
			break;
		file->may_open = true;
		from = csv_vm_origin_of(&r, file);
		path = csv_qcow2_read(&r, file, "").backing;
	}
	csv_arena_free(&r.arena);
}

/* A typo hides a file from the resolver, but its VM still needs it.  So the value of any line may be a file. */
static void add_values(json_t *users, const char *definition, json_t *name)
{
	int fd = open(definition, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	const char *slash = strrchr(definition, '/');
	char text[TEXT_MAX], path[2 * PATH_MAX], *rest = text;
	ssize_t length = fd < 0 ? -1 : pread(fd, text, sizeof(text) - 1, 0);

	if (fd >= 0)
		close(fd);
	text[length > 0 ? length : 0] = 0;
	for (char *line; slash && (line = strsep(&rest, "\r\n"));) {
		char *value, *end;

		line += strspn(line, " \t");
		value = strchr(line, '=') ?: line + strcspn(line, " \t");
		value += strspn(value, "= \t");
		for (end = strchr(value, 0); end > value && strchr(" \t", end[-1]);)
			*--end = 0;
		if (!*value || strchr("#;[", *line))
			continue;
		snprintf(path, sizeof(path), "%.*s%.4000s", *value == '/' ? 0 : (int)(slash + 1 - definition),
			 definition, value);
		csv_vm_add_chain(users, path, name);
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
	if (any)
		add_values(users, definition, name);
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
