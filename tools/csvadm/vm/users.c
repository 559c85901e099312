/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/users.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "lib/vm/view_name.h"
#include "tools/csvadm/vm/domains.h"
#include "tools/csvadm/vm/inventory.h"
#include "vm/qcow2.h"
#include "vm/resolve.h"

#define TEXT_MAX 65536 /* no longer definition can start */
#define USERS_LIST ".csvfs-users"

static void add_layers(json_t *users, const struct csv_vm_layer *layer, bool with_parents, json_t *name)
{
	for (; layer; layer = layer->backing) {
		if (layer->stored)
			json_object_set_nocheck(users, layer->stored->path, name);
		for (unsigned i = 0; with_parents && layer->container && i < layer->container->nparents; i++)
			json_object_set_nocheck(users, layer->container->parents[i], name);
	}
}

/* It stops at a file that `users` has already. */
static void add_chain(json_t *users, const char *path, json_t *name)
{
	struct csv_vm_resolver r = { .flags = CSV_VM_NAMES_ONLY };
	struct csv_vm_origin from = { "/", "/", NULL };

	while (path) {
		size_t stem = csv_view_stem(path);
		struct csv_vm_file *file;

		if (stem)
			path = csv_arena_printf(&r.arena, "%.*s", (int)stem, path);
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

/* Another VM may use an overlay as a raw disk, so a file in `users` says nothing about its backing file. */
void csv_vm_add_chain(json_t *users, const char *path, json_t *name)
{
	json_auto_t *chain = json_object();

	add_chain(chain, path, name);
	json_object_update_missing(users, chain);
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
		add_chain(users, path, name);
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
	json_auto_t *own = json_object();
	struct csv_vm vm;

	if (!any && !has_qcow2(definition))
		return;
	csv_vm_resolve(definition, 0, &vm, NULL);
	for (const struct csv_vm_file *file = vm.r.files; any && file; file = file->next)
		json_object_set_nocheck(own, file->path, name);
	for (unsigned k = 0; k < vm.ndisks; k++)
		add_layers(own, any ? &vm.disks[k].top : vm.disks[k].top.backing, any, name);
	/* Without its format, a qcow2 image counts as raw until somebody adds that key. */
	for (unsigned k = 0; any && k < vm.ndisks; k++)
		if (vm.disks[k].top.stored && !csv_vmdef_get(&vm.def, vm.disks[k].section, "format"))
			csv_vm_add_chain(own, vm.disks[k].top.stored->path, name);
	csv_vm_free(&vm);
	if (any)
		add_values(own, definition, name);
	json_object_update(users, own);
}

/* The rows of a volume's list of users (vm/launch/owner.py).  A line that a crash has cut short is left out. */
static enum csv_err read_list(struct csv_call *c, const char *root, json_t *rows)
{
	char path[PATH_MAX], *line = NULL;
	size_t size = 0;
	struct stat st;
	FILE *list;
	int fd, error;

	snprintf(path, sizeof(path), "%s/" USERS_LIST, root);
	if (lstat(path, &st) ? errno == ENOENT : !S_ISREG(st.st_mode) || st.st_uid != 0)
		return CSV_OK;
	fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	list = fd < 0 ? NULL : fdopen(fd, "r");
	while (list && getline(&line, &size, list) > 0)
		json_array_append_new(rows, json_loads(line, 0, NULL));
	error = !list || ferror(list) ? errno : 0;
	free(line);
	if (list)
		fclose(list);
	else if (fd >= 0)
		close(fd);
	return error ? csv_fail(&c->why, csv_err_from_errno(error), "see csvadm status, and run the command again",
				"cannot read %.160s: %s", path, strerror(error))
		     : CSV_OK;
}

/* The definitions outside the folder vms that have started.  With `domains`, also the files that domains have named. */
static enum csv_err add_listed(struct csv_call *c, const char *root, enum csv_vm_uses uses, const char *except,
			       bool domains, json_t *users)
{
	json_auto_t *rows = json_array();
	char path[2 * PATH_MAX];
	const json_t *row;
	size_t i;

	TRY(read_list(c, root, rows));
	json_array_foreach(rows, i, row)
	{
		const char *definition = csv_json_text(row, "definition");

		snprintf(path, sizeof(path), "%s/%.4000s", root, *definition ? definition : csv_json_text(row, "file"));
		if (*definition && (!except || strcmp(path, except) != 0))
			csv_vm_add_uses(users, path, uses, json_object_get(row, "name"));
		else if (!*definition && domains)
			json_object_set_nocheck(users, path, json_object_get(row, "name"));
	}
	return CSV_OK;
}

enum csv_err csv_vm_find_users(struct csv_call *c, enum csv_vm_uses uses, const char *except, json_t *users)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read(c, NULL, &inv);
	json_auto_t *renamed = csv_inventory_find_renamed(&inv);
	const json_t *row;
	size_t i;

	json_array_extend(inv.vms, inv.unnamed);
	json_array_extend(inv.vms, renamed);
	json_array_foreach(inv.vms, i, row)
	{
		const char *path = csv_json_text(row, "definition");

		if (*path && (!except || strcmp(path, except) != 0))
			csv_vm_add_uses(users, path, uses, json_object_get(row, "name"));
	}
	if (!err && uses == CSV_VM_USES_ANY)
		err = csv_domains_record(c, &inv, users);
	json_array_foreach(inv.volumes, i, row)
	{
		if (!err)
			err = add_listed(c, csv_json_text(row, "dir"), uses, except, json_object_size(inv.absent) > 0,
					 users);
	}
	csv_inventory_free(&inv);
	return err;
}
