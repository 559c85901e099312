/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm import. The package vm/hyperv reads Hyper-V's files, and the VM is then made as by csvadm vm create. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/vm/create.h"
#include "tools/csvadm/vm/import_files.h"
#include "tools/csvadm/vm/target.h"
#include "vm/running.h"
#include "tools/csvadm/vm/helper.h"

#define PAIRS_MAX 32

struct import {
	struct csv_call *c;
	struct csv_vm_request request;
	const char *bridge; /* for the cards that no --switch covers */
	const char *switches[PAIRS_MAX], *maps[PAIRS_MAX + 1];
	unsigned nswitches, nmaps;
	bool switch_used[PAIRS_MAX];
	bool dry_run;
	json_t *vm; /* as vm/hyperv/cli.py describes it */
	struct csv_vm_resolver files;
};

static enum csv_err add_pair(struct csv_call *c, const struct csv_given *g, const char **list, unsigned *count)
{
	const char *equals = strrchr(g->value, '=');

	if (!equals || equals == g->value || !equals[1])
		return csv_usage(c, "--%s %.80s is not of the form %s", g->option->name, g->value, g->option->value);
	if (*count == PAIRS_MAX)
		return csv_usage(c, "--%s is given more than %d times", g->option->name, PAIRS_MAX);
	list[(*count)++] = g->value;
	return CSV_OK;
}

static enum csv_err parse(struct import *m)
{
	struct csv_vm_request *r = &m->request;
	struct csv_call *c = m->c;

	m->bridge = csv_value(c, "--bridge");
	m->dry_run = csv_flag(c, "--dry-run");
	r->direct = csv_flag(c, "--direct");
	r->for_libvirt = csv_flag(c, "--libvirt");
	csv_given_each(c, g) {
		if (g->option->key == 'N')
			TRY(csv_vm_request_check_name(c, r->name = g->value));
		else if (g->option->key == 's')
			TRY(add_pair(c, g, m->switches, &m->nswitches));
		else if (g->option->key == 'm')
			TRY(add_pair(c, g, m->maps, &m->nmaps));
		else if (g->option->key == 'a')
			TRY(csv_vm_request_accel(c, r, g->value));
	}
	return CSV_OK;
}

/* `more` ends with NULL. The caller drops *answer, unless that is NULL. */
static enum csv_err ask(struct csv_call *c, const char *verb, const char *first, const char *const more[],
			json_t **answer)
{
	const char *words[PAIRS_MAX + 5] = { "", "--hyperv", verb, first };

	for (unsigned i = 0; more[i]; i++)
		words[4 + i] = more[i];
	return csv_vm_ask_helper(c, words, answer);
}

static void note(struct import *m, json_t *text)
{
	json_array_append_new(json_object_get(m->vm, "notes"), text);
}

/* A card knows its switch by name, by ID, or by both. */
static const char *bridge_of(struct import *m, const json_t *names)
{
	for (unsigned i = 0; i < m->nswitches; i++) {
		const char *pair = m->switches[i], *equals = strrchr(pair, '=');

		for (size_t k = 0; k < json_array_size(names); k++) {
			const char *name = json_string_value(json_array_get(names, k));

			if (strlen(name) == (size_t)(equals - pair) && !strncasecmp(name, pair, strlen(name))) {
				m->switch_used[i] = true;
				return equals + 1;
			}
		}
	}
	return m->bridge;
}

static enum csv_err add_cards(struct import *m)
{
	struct csv_vm_request *r = &m->request;
	const json_t *card;
	size_t i;

	json_array_foreach(json_object_get(m->vm, "cards"), i, card)
	{
		const json_t *names = json_object_get(card, "switch");
		const char *bridge = bridge_of(m, names), *name = json_string_value(json_array_get(names, 0));
		enum csv_err err = csv_vm_request_add(m->c, r, CSV_VM_NIC, bridge);

		if (err)
			return err;
		snprintf(r->devices[r->ndevices - 1].mac, sizeof(r->devices->mac), "%s", csv_json_text(card, "mac"));
		if (name && !bridge)
			note(m, json_sprintf(
				    "the connection of network card %zu to the switch %s, for which no --switch or "
				    "--bridge names a bridge",
				    i + 1, name));
	}
	/* One command line may serve many VMs, so this is no error. */
	for (unsigned k = 0; k < m->nswitches; k++)
		if (!m->switch_used[k])
			csv_warning(m->c, "--switch %s applies to no card of this VM", m->switches[k]);
	return CSV_OK;
}

static enum csv_err fill_request(struct import *m)
{
	struct csv_vm_request *r = &m->request;
	const json_t *vm = m->vm, *drive;
	size_t i;

	r->title = csv_json_text(vm, "title");
	r->name = r->name ?: csv_json_text(vm, "name");
	r->memory_mib = (uint64_t)csv_json_int(vm, "memory_mib");
	r->cpus = (uint64_t)csv_json_int(vm, "cpus");
	r->uefi = csv_json_int(vm, "generation") == 2;
	r->secure_boot = json_is_true(json_object_get(vm, "secure_boot"));
	r->tpm = json_is_true(json_object_get(vm, "tpm"));
	snprintf(r->uuid, sizeof(r->uuid), "%s", csv_json_text(vm, "uuid"));
	if (!*r->name)
		return csv_fail(&m->c->why, CSV_INVAL, "choose one with --name",
				"the name %.80s cannot be written in ASCII letters and digits", r->title);
	if (r->memory_mib < CSV_VM_MEMORY_MIN_MIB || r->memory_mib > CSV_VM_MEMORY_MAX_MIB || r->cpus > CSV_VM_CPUS_MAX)
		return csv_fail(&m->c->why, CSV_INVAL, "change that in Hyper-V, or use csvadm vm create --disk",
				"the VM has %" PRIu64 " MiB and %" PRIu64
				" processors, but the limits are 16M to 4T, and %d",
				r->memory_mib, r->cpus, CSV_VM_CPUS_MAX);
	json_array_foreach(json_object_get(vm, "drives"), i, drive)
	{
		bool is_cd = json_is_true(json_object_get(drive, "cd"));
		enum csv_err err = csv_vm_request_add(m->c, r, is_cd ? CSV_VM_ISO : CSV_VM_EXISTING_DISK,
						      csv_json_text(drive, "path"));

		if (err)
			return err;
		r->devices[r->ndevices - 1].boot = (unsigned)csv_json_int(drive, "boot");
	}
	if (!r->ndevices)
		return csv_fail(&m->c->why, CSV_INVAL,
				"give it a VHD or VHDX in Hyper-V; a VHD set or a physical disk cannot be imported",
				"%.80s has no disk that can be imported", r->title);
	return add_cards(m);
}

static void describe_devices(struct import *m, json_t *out)
{
	const struct csv_vm_request *r = &m->request;

	for (const struct csv_vm_device *d = r->devices; d < r->devices + r->ndevices; d++) {
		bool is_disk = csv_vm_is_disk(d);
		json_t *row = json_object();

		json_array_append_new(json_object_get(out, is_disk		   ? "disks"
							   : d->kind == CSV_VM_ISO ? "cdroms"
										   : "nics"),
				      row);
		if (d->kind == CSV_VM_NIC) {
			csv_out_str(row, "bridge", d->bridge);
			csv_out_str(row, "mac", d->mac);
			continue;
		}
		csv_out_str(row, is_disk ? "disk" : "cdrom", d->path);
		if (!is_disk)
			continue;
		csv_out_str(row, "format", d->type.format);
		csv_out_str(row, "bus", csv_vm_is_sata(r, d) ? "sata" : "virtio");
		if (r->direct)
			note(m, json_sprintf("a SATA port for the direct disk %s, so the guest needs the virtio driver "
					     "for it",
					     d->path));
		else if (!csv_vm_is_sata(r, d))
			note(m, json_sprintf("a SATA port for %s, which has sectors of %u bytes, so the guest needs "
					     "the virtio driver for it",
					     d->path, d->type.sector_size));
	}
}

static json_t *describe(struct import *m, const char *definition)
{
	const struct csv_vm_request *r = &m->request;
	json_t *out = json_object(), *notes = json_array(), *text;
	size_t i;

	csv_out_str(out, "name", r->name);
	json_object_set_new(out, "imported", json_boolean(!m->dry_run));
	csv_out_str(out, "source", csv_json_text(m->vm, "source"));
	csv_out_str(out, "manager", r->for_libvirt ? CSV_MANAGER_LIBVIRT : CSV_MANAGER_LAUNCH);
	csv_out_str(out, "definition", definition);
	csv_out_u64(out, "generation", r->uefi ? 2 : 1);
	csv_out_u64(out, "memory", r->memory_mib << 20);
	csv_out_u64(out, "cpus", r->cpus);
	csv_out_str(out, "accel", r->accel);
	csv_out_str(out, "uuid", r->uuid);
	json_object_update_new(out, json_pack("{sb sb s[] s[] s[]}", "secure_boot", r->secure_boot, "tpm", r->tpm,
					      "disks", "cdroms", "nics"));
	describe_devices(m, out);
	json_array_foreach(json_object_get(m->vm, "notes"), i, text)
	{
		json_t *row = json_object();

		csv_out_message(row, "not_carried_over", json_string_value(text));
		json_array_append_new(notes, row);
	}
	json_object_set_new(out, "notes", notes);
	return out;
}

static enum csv_err check_files(void *arg, const char *volume)
{
	struct import *m = arg;

	return csv_vm_import_check_files(m->c, &m->request, m->vm, volume, &m->files);
}

static enum csv_err define_domain(struct import *m, const char *definition)
{
	json_t *order = csv_vm_import_order_domain(m->c, &m->request, definition, &m->files);
	int fd = order ? memfd_create("order", MFD_CLOEXEC) : -1;
	char handle[40];
	enum csv_err err;

	snprintf(handle, sizeof(handle), "/proc/%d/fd/%d", (int)getpid(), fd);
	if (fd < 0 || json_dumpfd(order, fd, 0))
		err = csv_fail(&m->c->why, CSV_IO, "", "cannot pass the domain to libvirt: %m");
	else
		err = ask(m->c, "define", handle, (const char *const[]){ NULL }, NULL);
	if (fd >= 0)
		close(fd);
	json_decref(order);
	return err;
}

enum csv_err csv_cmd_vm_import(struct csv_call *c)
{
	struct import m = { .c = c,
			    .request = { .from_hyperv = true, .vnc = true, .check = check_files, .check_arg = &m } };
	struct csv_vm_request *r = &m.request;
	char definition[PATH_MAX];
	enum csv_err err = parse(&m);

	if (!err)
		err = csv_vm_need_root(c);
	if (!err)
		err = ask(c, "read", c->argv[1], m.maps, &m.vm);
	if (!err)
		err = fill_request(&m);
	if (!err && r->for_libvirt)
		err = ask(c, "check-libvirt", r->name, (const char *const[]){ r->uuid, NULL }, NULL);
	if (!err)
		err = csv_vm_create(c, r, m.dry_run, definition);
	if (!err && r->for_libvirt && !m.dry_run && (err = define_domain(&m, definition)))
		snprintf(c->why.hint, sizeof(c->why.hint),
			 "correct that, remove %.70s with any .firmware and .nvram file of its name, and import again",
			 definition);
	if (!err && !m.dry_run)
		csv_vm_import_record(c, r, m.vm, &m.files);
	if (!err)
		c->result = describe(&m, definition);
	csv_arena_free(&m.files.arena);
	json_decref(m.vm);
	return err;
}
