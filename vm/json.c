/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/json.h"

#include <stdio.h>

#include "vm/identity.h"

json_t *csv_vm_json_text(const char *text)
{
	return text ? json_string_nocheck(text) : json_null();
}

static json_t *number_or_null(uint64_t number)
{
	return number ? json_integer((json_int_t)number) : json_null();
}

static json_t *describe_identity(const struct csv_vm_identity *id)
{
	json_t *groups;

	if (id->problem)
		return json_pack("{so}", "problem", csv_vm_json_text(id->problem));
	groups = json_array();
	for (int i = 0; i < id->user->ngroups; i++)
		json_array_append_new(groups, json_integer(id->user->groups[i]));
	return json_pack("{sI sI so so sb sb}", "uid", (json_int_t)id->user->uid, "gid", (json_int_t)id->user->gid,
			 "groups", groups, "name", csv_vm_json_text(id->user->name), "is_member", id->user->is_member,
			 "override", id->override);
}

/* `entry` is the file's own, its view or the container behind it.  They all lie in one directory. */
static json_t *describe_entry(const struct csv_vm_file *file, const struct csv_vm_entry *entry)
{
	return json_pack("{so so sb si si}", "path", csv_vm_json_text(entry->path), "root",
			 csv_vm_json_text(file->root), "writes", !!(file->access & W_OK), "fd", entry->fd,
			 "directory_fd", (entry->parent ? entry->parent : entry)->fd);
}

static json_t *describe_file(const struct csv_vm_file *file)
{
	return file ? describe_entry(file, file->entry) : json_null();
}

json_t *csv_vm_json_container(const struct csv_vm_entry *entry, const struct csv_vm_container *c)
{
	json_t *parents;

	if (!c)
		return json_null();
	parents = json_array();
	for (unsigned i = 0; i < c->nparents; i++)
		json_array_append_new(parents, csv_vm_json_text(c->parents[i]));
	return json_pack("{so ss sI sI sb sb so}", "path", csv_vm_json_text(entry->path), "kind", c->kind, "size",
			 (json_int_t)c->size, "sector_size", (json_int_t)c->sector_size, "is_fixed_vhd",
			 c->is_fixed_vhd, "in_use", c->in_use, "parents", parents);
}

static json_t *describe_layer(struct csv_vm *vm, const struct csv_vm_identity *qemu, const struct csv_vm_layer *layer)
{
	const char *driver = layer->is_qcow2 ? "qcow2" : "raw";
	json_t *how = json_pack("{so ss so sb sb sb sb}", "open",
				describe_entry(layer->file, layer->view ? layer->view : layer->stored), "driver",
				driver, "limit", number_or_null(layer->limit), "discards", layer->discards, "misnamed",
				layer->misnamed, "by_name", csv_vm_may_use_name(vm, qemu, layer->file),
				"parents_may_change", !csv_users_cover(layer->authors, qemu->user));

	return json_pack("{so ss so sI so so}", "file", csv_vm_json_text(layer->stored->path), "format",
			 layer->container ? csv_vhd_format_name(layer->container->format) : driver, "view",
			 csv_vm_json_text(layer->view ? layer->view->path : NULL), "size", (json_int_t)layer->size,
			 "container", csv_vm_json_container(layer->stored, layer->container), "qemu", how);
}

static json_t *describe_disk(struct csv_vm *vm, const struct csv_vm_identity *qemu, const struct csv_vm_disk *disk)
{
	json_t *chain = json_array();

	for (const struct csv_vm_layer *layer = &disk->top; layer; layer = layer->backing)
		json_array_append_new(chain, describe_layer(vm, qemu, layer));
	return json_pack("{ss sb so so so so}", "section", disk->section, "shared", disk->shared, "device",
			 csv_vm_json_text(disk->device), "warning", csv_vm_json_text(disk->warning), "boot_error",
			 csv_vm_json_text(disk->boot_error), "chain", chain);
}

static json_t *describe_sections(const struct csv_vmdef *def)
{
	json_t *sections = json_object();

	for (size_t i = 0; i < def->n; i++) {
		const struct csv_vmdef_section *s = &def->section[i];
		json_t *settings = json_object();

		for (unsigned k = 0; k < s->n; k++)
			json_object_set_new(settings, s->setting[k].key, csv_vm_json_text(s->setting[k].value));
		json_object_set_new(sections, s->name, settings);
	}
	return sections;
}

static void describe_files(struct csv_vm *vm, json_t *out)
{
	json_t *disks = json_array(), *cdroms = json_array(), *authors = json_array();
	struct csv_vm_identity qemu = csv_vm_qemu_identity(vm), swtpm;

	for (unsigned i = 0; i < vm->ndisks; i++)
		json_array_append_new(disks, describe_disk(vm, &qemu, &vm->disks[i]));
	for (unsigned i = 0; i < vm->ncdroms; i++)
		json_array_append_new(cdroms, describe_file(vm->cdroms[i]));
	for (const struct csv_users *at = vm->origin.authors; at; at = at->rest)
		json_array_append_new(authors, json_integer(at->user->uid));
	if (vm->tpm)
		swtpm = csv_vm_swtpm_identity(vm);
	json_object_update_new(out, json_pack("{so so so so so so so so so so}", "disks", disks, "cdroms", cdroms,
					      "kernel", describe_file(vm->kernel), "initrd", describe_file(vm->initrd),
					      "firmware", describe_file(vm->firmware), "nvram",
					      describe_file(vm->nvram), "tpm", describe_file(vm->tpm), "authors",
					      authors, "qemu_user", describe_identity(&qemu), "swtpm_user",
					      vm->tpm ? describe_identity(&swtpm) : json_null()));
}

void csv_vm_json_describe(struct csv_vm *vm, json_t *out)
{
	if (vm->r.err && !vm->def.n)
		return;
	json_object_set_new(out, "definition", describe_file(vm->definition));
	json_object_set_new(out, "sections", describe_sections(&vm->def));
	if (!vm->r.err)
		describe_files(vm, out);
}

static void print_string(const char *text)
{
	putchar('"');
	for (const unsigned char *c = (const unsigned char *)text; *c; c++)
		printf(*c < ' ' || *c == '"' || *c == '\\' ? "\\u%04x" : "%c", *c);
	putchar('"');
}

void csv_vm_json_print(json_t *value)
{
	if (json_is_string(value)) {
		print_string(json_string_value(value));
	} else if (json_is_array(value)) {
		putchar('[');
		for (size_t i = 0; i < json_array_size(value); i++) {
			fputs(i ? ", " : "", stdout);
			csv_vm_json_print(json_array_get(value, i));
		}
		putchar(']');
	} else if (json_is_object(value)) {
		putchar('{');
		for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at)) {
			printf("%s\"%s\": ", at == json_object_iter(value) ? "" : ", ", json_object_iter_key(at));
			csv_vm_json_print(json_object_iter_value(at));
		}
		putchar('}');
	} else {
		json_dumpf(value, stdout, JSON_ENCODE_ANY);
	}
}
