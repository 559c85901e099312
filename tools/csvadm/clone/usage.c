/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm volume usage.  A group of files holds a block alone if all of the block's references are the group's.  So
 * deleting the group would free that much.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "csv/disk.h"
#include "lib/base/try.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "lib/vm/image.h"
#include "tools/csvadm/clone/survey.h"
#include "tools/csvadm/vm/inventory.h"
#include "tools/csvadm/volume/volumes.h"
#include "vm/resolve.h"

struct group {
	json_t *row;
	uint64_t plain; /* blocks with one reference */
	struct csv_edge *edges;
	size_t count, room;
};

struct usage {
	struct csv_call *c;
	const char *root;
	json_t *vms, *checkpoints, *folders; /* the rows */
	json_t *owners;			     /* a VM's name by the path of its folder or disk */
	json_t *chained;		     /* the name of a checkpoint by the path of its parent disk */
	json_t *numbers; /* the index of each group by its key, and each inode that has been counted */
	struct group *groups;
	size_t count;
};

/* ---- who owns a file ---- */

static void note_definition(struct usage *u, const char *definition, json_t *name)
{
	struct csv_vm vm;

	if (!csv_vm_resolve(definition, CSV_VM_NAMES_ONLY, &vm, NULL) && vm.definition->entry) {
		const struct csv_vm_entry *folder = vm.definition->entry->parent;

		if (!strcmp(folder->name, json_string_value(name)) && strcmp(folder->path, u->root) != 0)
			json_object_set_nocheck(u->owners, folder->path, name);
		for (unsigned i = 0; i < vm.ndisks; i++) {
			char container[PATH_MAX];
			const char *path = vm.disks[i].top.file->path;

			if (!vm.disks[i].shared)
				json_object_set_nocheck(u->owners,
							csv_image_is_view(path, container) ? container : path, name);
		}
	}
	csv_vm_free(&vm);
}

static const char *owner_by_path(const struct usage *u, const char *file)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s", file);
	for (char *end = strchr(path, 0); end; end = strrchr(path, '/')) {
		*end = 0;
		if (json_object_get(u->owners, path))
			return json_string_value(json_object_get(u->owners, path));
	}
	return NULL;
}

/* The child of a chain's checkpoint records it as TIME/NAME/FILE. */
static void note_chain(struct usage *u, const char *child, const char *record)
{
	char name[64], file[256], parent[PATH_MAX];

	if (!record || sscanf(record, "%*[0-9]/%63[^/]/%255[^/]", name, file) != 2)
		return;
	snprintf(parent, sizeof(parent), "%.*s/%s", (int)(strrchr(child, '/') - child), child, file);
	json_object_set_new_nocheck(u->chained, parent, json_string_nocheck(name));
}

/* ---- groups ---- */

static enum csv_err add_blocks(struct group *g, const struct csv_blocks *blocks)
{
	if (g->count + blocks->count > g->room) {
		void *larger = reallocarray(g->edges, g->room = 2 * (g->count + blocks->count), sizeof(*g->edges));

		if (!larger)
			return CSV_NOMEM;
		g->edges = larger;
	}
	for (size_t i = 0; i < blocks->count; i++)
		g->edges[g->count++] = blocks->edges[i];
	g->plain += blocks->plain;
	return CSV_OK;
}

/* `vm` is set only for a checkpoint. */
static enum csv_err add_to_group(struct usage *u, json_t *rows, const char *vm, const char *name,
				 const struct csv_blocks *blocks)
{
	char key[PATH_MAX + 100];

	snprintf(key, sizeof(key), "%s/%s", rows == u->folders ? "/" : vm ?: "", name);
	if (!json_object_get(u->numbers, key)) {
		struct group *larger = reallocarray(u->groups, u->count + 1, sizeof(*u->groups));
		json_t *row;

		if (!larger)
			return CSV_NOMEM;
		u->groups = larger;
		json_array_append_new(rows, row = json_object());
		if (vm)
			csv_out_message(row, "vm", vm);
		csv_out_message(row, rows == u->folders ? "path" : "name", name);
		json_object_set_new_nocheck(u->numbers, key, json_integer((json_int_t)u->count));
		u->groups[u->count++] = (struct group){ .row = row };
	}
	return add_blocks(&u->groups[json_integer_value(json_object_get(u->numbers, key))], blocks);
}

static enum csv_err assign(struct usage *u, const struct csv_surveyed *file)
{
	const char *path = file->path;
	const char *vm = owner_by_path(u, path), *checkpoint = json_string_value(json_object_get(u->chained, path));
	char name[64], marked_vm[256], folder[PATH_MAX];

	if (file->snapshot && sscanf(file->snapshot, "%*[0-9]/%63[^/]/%255[^/]", name, marked_vm) == 2) {
		checkpoint = name;
		vm = vm ?: marked_vm;
	}
	/* A holder that is no VM is called PID:START. */
	if (!vm && file->holder && !strchr(file->holder, ':'))
		vm = file->holder;
	if (vm && checkpoint)
		TRY(add_to_group(u, u->checkpoints, vm, checkpoint, &file->blocks));
	snprintf(folder, sizeof(folder), "%.*s", (int)(strrchr(path, '/') - path), path);
	return add_to_group(u, vm ? u->vms : u->folders, NULL, vm ?: folder, &file->blocks);
}

static enum csv_err add_file(struct usage *u, const struct csv_surveyed *file)
{
	char key[24];

	if (file->error && file->error != ENOENT)
		csv_warning(u->c, "%s is left out: %s", file->path, strerror(file->error));
	if (file->err == CSV_NOTSUP)
		csv_fail(&u->c->why, file->err, "run csvadm node reload",
			 "the running csvfs is too old to list extents");
	snprintf(key, sizeof(key), "%llu", (unsigned long long)file->linked);
	if (file->err || !file->has_blocks || json_object_get(u->numbers, key))
		return file->err;
	if (file->linked)
		json_object_set_new(u->numbers, key, json_true());
	return assign(u, file);
}

static enum csv_err add_files(struct usage *u)
{
	struct csv_survey s;
	enum csv_err err = csv_survey_take(u->root, &s);

	for (size_t i = 0; !err && i < s.count; i++)
		note_chain(u, s.files[i].path, s.files[i].chain);
	for (size_t i = 0; !err && i < s.count; i++)
		err = add_file(u, &s.files[i]);
	csv_survey_free(&s);
	return err;
}

static int by_block(const void *a, const void *b)
{
	const struct csv_edge *x = a, *y = b;

	return (x->block > y->block) - (x->block < y->block);
}

static void sum_up(struct group *g)
{
	uint64_t alone = g->plain, shared = 0;
	int64_t ours = 0, all = 0;

	if (g->count)
		qsort(g->edges, g->count, sizeof(*g->edges), by_block);
	for (size_t i = 0; i + 1 < g->count; i++) {
		ours += g->edges[i].refs ? 1 : -1;
		all = g->edges[i].refs ?: all;
		if (ours > 0)
			*(ours >= all ? &alone : &shared) += g->edges[i + 1].block - g->edges[i].block;
	}
	csv_out_u64(g->row, "alone", alone * CSV_BLOCK_SIZE);
	csv_out_u64(g->row, "shared", shared * CSV_BLOCK_SIZE);
}

static enum csv_err measure(struct usage *u, struct csv_mounted *volume)
{
	struct csv_call quiet = *u->c;
	struct csv_inventory inv;
	struct statvfs space;
	const json_t *row;
	size_t i;

	if (statvfs(volume->dir, &space))
		return csv_fail(&u->c->why, csv_err_from_errno(errno), "see csvadm status", "%m");
	csv_inventory_read(&quiet, NULL, &inv);
	json_array_foreach(inv.vms, i, row)
	{
		if (csv_path_is_below(csv_json_text(row, "definition"), volume->dir))
			note_definition(u, csv_json_text(row, "definition"), json_object_get(row, "name"));
	}
	csv_inventory_free(&inv);
	TRY(add_files(u));
	for (i = 0; i < u->count; i++)
		sum_up(&u->groups[i]);
	u->c->result = json_object();
	csv_out_str(u->c->result, "volume", volume->served ? volume->status.name : NULL);
	csv_out_u64(u->c->result, "size", space.f_blocks * space.f_frsize);
	csv_out_u64(u->c->result, "free", space.f_bavail * space.f_frsize);
	json_object_set(u->c->result, "vms", u->vms);
	json_object_set(u->c->result, "checkpoints", u->checkpoints);
	json_object_set(u->c->result, "folders", u->folders);
	return CSV_OK;
}

enum csv_err csv_cmd_volume_usage(struct csv_call *c)
{
	struct csv_mounted volume;
	struct usage u = {
		c, volume.dir, json_array(), json_array(), json_array(), json_object(), json_object(), json_object()
	};
	enum csv_err err = csv_volume_find(c, c->what = c->argv[1], &volume);

	if (!err)
		err = measure(&u, &volume);
	while (u.count)
		free(u.groups[--u.count].edges);
	free(u.groups);
	json_decref(json_pack("[oooooo]", u.vms, u.checkpoints, u.folders, u.owners, u.chained, u.numbers));
	return err;
}
