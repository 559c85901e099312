/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each node's csvlockd lists its VMs among its facts. A node may not answer, or run a release that lists none. The
 * leases of a defined VM's disks then still say where it runs.
 */
#include "tools/csvadm/vm/inventory.h"

#include <dirent.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"
#include "lib/text/json.h"
#include "lib/text/number.h"
#include "lib/text/path.h"
#include "vm/running.h"
#include "migrate/source/driver.h"
#include "tools/csvadm/node/facts.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/vm/copies.h"
#include "tools/csvadm/vm/definition.h"

struct reader {
	struct csv_call *c;
	struct csv_inventory *inv;
	const char *only;
	json_t *mounts;	 /* mount point -> {name, state, uuid}, as csvlockd knows it */
	json_t *running; /* {name, node, manager, leased} each */
};

json_t *csv_vm_row(const char *name, const char *state, const char *node, const char *manager, const char *definition)
{
	json_t *row = json_object();

	csv_out_message(row, "name", name);
	csv_out_str(row, "state", state);
	csv_out_str(row, "node", node);
	csv_out_str(row, "manager", manager);
	csv_out_str(row, "definition", definition);
	return row;
}

bool csv_vm_is_active(const json_t *row)
{
	return json_is_string(json_object_get(row, "node"));
}

static bool same(const json_t *a, const json_t *b, const char *key)
{
	return csv_json_is(a, key, csv_json_text(b, key));
}

/* ---- nodes and volumes ---- */

static void on_status(void *arg, const struct csv_msg *msg)
{
	struct reader *r = arg;

	if (msg->type == CSV_MSG_STATUS_VOLUME) {
		json_t *mount = json_pack("{ssss}", "name", msg->volume.name, "state", msg->volume.state);

		csv_out_uuid(mount, "uuid", msg->volume.uuid);
		json_object_set_new_nocheck(r->mounts, msg->volume.mount, mount);
	} else if (msg->type == CSV_MSG_STATUS_NODE && (msg->node.self || !strcmp(msg->node.state, "member"))) {
		json_object_set_new_nocheck(r->inv->members, msg->node.name,
					    json_pack("{sI}", "id", (json_int_t)msg->node.nodeid));
	} else if (msg->type == CSV_MSG_STATUS_NODE) {
		json_object_set_new_nocheck(r->inv->absent, msg->node.name, json_string(msg->node.state));
	}
}

static bool is_readable(const char *state)
{
	return !strcmp(state, "online") || !strcmp(state, "redirected") || !strcmp(state, "frozen");
}

/* Reading a volume that waits for another node could block for minutes. A worse state of its own stays. */
static void on_wait(void *arg, const struct csv_msg *msg)
{
	struct reader *r = arg;
	const char *dir;
	json_t *mount;

	json_object_foreach(r->mounts, dir, mount)
	{
		if (msg->type == CSV_MSG_WAIT_ITEM && csv_json_is(mount, "name", msg->wait.volume) &&
		    is_readable(csv_json_text(mount, "state")))
			json_object_set_new(mount, "state", json_sprintf("waiting for node %s", msg->wait.node));
	}
}

/* The kernel also knows the volumes with lock=local. Of several mounts of one volume, the first counts. */
static void add_volumes(struct reader *r)
{
	json_t *seen = json_object();

	csv_mount_each(m, 0) {
		const json_t *known = json_object_get(r->mounts, m->dir);
		const char *name = known ? csv_json_text(known, "name") : m->dir;
		const char *state = known ? csv_json_text(known, "state") : "online";
		char device[CSV_MOUNT_DEVICE_SIZE];

		if (!m->csvfs)
			continue;
		csv_mount_device(m->dir, device);
		if (*device && json_object_get(seen, device))
			continue;
		json_object_set_new(seen, device, json_true());
		json_array_append_new(is_readable(state) ? r->inv->volumes : r->inv->offline,
				      json_pack("{sssssssO*}", "name", name, "dir", m->dir, "state", state, "uuid",
						json_object_get(known, "uuid")));
	}
	csv_copies_find(r->inv);
	json_decref(seen);
}

/* ---- running VMs ---- */

static void add_running(struct reader *r, const char *name, const char *node, const char *manager, bool leased)
{
	json_t *vm;

	if (r->only && strcmp(name, r->only) != 0)
		return;
	vm = csv_vm_row(name, "running", node, manager, NULL);
	json_object_set_new(vm, "leased", json_boolean(leased));
	json_array_append_new(r->running, vm);
}

static void on_local_vm(void *arg, const char *name, const char *manager)
{
	struct reader *r = arg;

	add_running(r, name, r->inv->self, manager, false);
}

/* Replaces each %XX by its byte. */
static void unescape(char *text)
{
	char *out = text;

	for (; *text; text++) {
		if (*text == '%' && text[1] && text[2]) {
			const char digits[] = { text[1], text[2], 0 };

			*out++ = (char)strtoul(digits, NULL, 16);
			text += 2;
		} else {
			*out++ = *text;
		}
	}
	*out = 0;
}

static void ask_node(struct reader *r, struct csv_client *cl, const char *node, json_t *member)
{
	json_t *facts = csv_facts_of(cl, (uint32_t)csv_json_int(member, "id"), r->c->timeout_ms), *lines, *line;
	const char *announced;
	uint64_t count;
	size_t i;

	lines = json_object_get(facts, "vm");
	json_array_foreach(lines, i, line)
	{
		char manager[32], leased[8], name[512];

		if (sscanf(json_string_value(line), "%31s %7s %511s", manager, leased, name) != 3)
			continue;
		unescape(name);
		add_running(r, name, node, manager, !strcmp(leased, "yes"));
	}
	announced = json_string_value(json_array_get(json_object_get(facts, "vms"), 0));
	if (!announced && !lines && !strcmp(node, r->inv->self))
		csv_running_each(r->c->run_dir, on_local_vm, r);
	else if (!announced || !csv_number(announced, 0, json_array_size(lines), &count))
		json_array_append_new(r->inv->unreported, json_string(node));
	if (facts)
		json_object_set_new(member, "facts", facts);
}

static void note_cluster_mount(void *inv, const struct csv_mountfile *mount)
{
	((struct csv_inventory *)inv)->cut_off = true;
}

static enum csv_err ask_cluster(struct reader *r, bool with_vms, bool prompt)
{
	struct csv_msg status = { .type = CSV_MSG_STATUS }, nodes = { .type = CSV_MSG_NODE_LIST };
	struct csv_inventory *inv = r->inv;
	struct csv_call *c = r->c;
	struct csv_msg_welcome welcome;
	struct csv_client *cl;
	enum csv_err err = csv_lockd(c, &cl, &welcome);
	const char *node;
	json_t *member;

	if (err == CSV_NOCLUSTER) {
		csv_why_init(&c->why);
		inv->alone = true;
		csv_mountfile_each(c->run_dir, note_cluster_mount, inv);
		gethostname(inv->self, sizeof(inv->self) - 1);
		if (with_vms)
			csv_running_each(c->run_dir, on_local_vm, r);
		return CSV_OK;
	}
	if (err)
		return err;
	snprintf(inv->self, sizeof(inv->self), "%.63s", welcome.node);
	err = csv_client_call(cl, &status, c->timeout_ms, on_status, r, &c->why);
	if (!err)
		err = csv_client_call(cl, &nodes, c->timeout_ms, on_status, r, &c->why);
	/* A list may have gaps, but a command for one VM needs its volume and waits. The first release refuses this. */
	if (!err && prompt)
		csv_client_call(cl, &(struct csv_msg){ .type = CSV_MSG_WAIT_LIST }, c->timeout_ms, on_wait, r, NULL);
	json_object_foreach(inv->members, node, member)
	{
		if (!err && with_vms)
			ask_node(r, cl, node, member);
	}
	csv_client_close(cl);
	return err;
}

static bool is_leased(const json_t *vm)
{
	return json_is_true(json_object_get(vm, "leased"));
}

/* During a migration two nodes have a QEMU for the VM, and at most one of them holds the leases. */
static const json_t *other_end(const json_t *running, const json_t *vm)
{
	const json_t *other;
	size_t i;

	json_array_foreach(running, i, other)
	{
		if (same(vm, other, "name") && same(vm, other, "manager") && is_leased(vm) != is_leased(other))
			return other;
	}
	return NULL;
}

static void list_running(struct reader *r)
{
	const json_t *vm;
	size_t i;

	json_array_foreach(r->running, i, vm)
	{
		struct csv_migrate_opts local = { .vm = csv_json_text(vm, "name"), .run_dir = r->c->run_dir };
		const char *node = csv_json_text(vm, "node"), *manager = csv_json_text(vm, "manager");
		bool migrating = other_end(r->running, vm);
		char definition[4096] = "";

		if (migrating && !is_leased(vm))
			continue;
		r->inv->has_unleased |= !is_leased(vm) && !r->inv->alone;
		if (!strcmp(node, r->inv->self) && !strcmp(manager, CSV_MANAGER_LAUNCH))
			csv_migrate_definition(&local, definition, NULL);
		json_array_append_new(
		    r->inv->vms, csv_vm_row(local.vm, migrating ? "migrating" : "running", node, manager, definition));
	}
}

/* ---- defined VMs ---- */

/* The row of a running VM that was, or may have been, started from this definition. */
static json_t *started_from(const json_t *vms, const char *name, const char *path)
{
	json_t *row;
	size_t i;

	json_array_foreach(vms, i, row)
	{
		const char *known = csv_json_text(row, "definition");

		if (csv_vm_is_active(row) && csv_json_is(row, "name", name) &&
		    csv_json_is(row, "manager", CSV_MANAGER_LAUNCH) && (!*known || !strcmp(known, path)))
			return row;
	}
	return NULL;
}

static void add_defined(struct csv_inventory *inv, const json_t *volume, const char *name)
{
	char path[PATH_MAX], real[PATH_MAX];
	struct csv_vm_holder holder;
	json_t *row;

	snprintf(path, sizeof(path), "%s/" CSV_VM_DIRECTORY "/%s/%s.ini", csv_json_text(volume, "dir"), name, name);
	if (!csv_name_ok(name, CSV_VMNAME_MAX) || !realpath(path, real))
		return;
	if (csv_copies_yields(inv, volume, name)) {
		json_array_append_new(inv->unnamed, csv_vm_row(name, "stopped", NULL, CSV_MANAGER_LAUNCH, real));
		return;
	}
	row = started_from(inv->vms, name, real);
	if (row)
		csv_out_str(row, "definition", real);
	else if (csv_vm_find_holder(real, &holder) && !strcmp(holder.vm, name))
		json_array_append_new(inv->vms, csv_vm_row(name, "running", holder.node, CSV_MANAGER_LAUNCH, real));
	else
		json_array_append_new(inv->vms, csv_vm_row(name, "stopped", NULL, CSV_MANAGER_LAUNCH, real));
}

static void list_defined(struct reader *r, const json_t *volume)
{
	if (r->only)
		add_defined(r->inv, volume, r->only);
	else
		csv_dir_each(e, "%s/" CSV_VM_DIRECTORY, csv_json_text(volume, "dir"))
			add_defined(r->inv, volume, e.name);
}

static void add_renamed(json_t *rows, const char *root, const char *folder)
{
	char path[2 * PATH_MAX];
	struct stat st;

	snprintf(path, sizeof(path), "%s/" CSV_VM_DIRECTORY "/%s/%s.ini", root, folder, folder);
	if (csv_name_ok(folder, CSV_VMNAME_MAX) && !access(path, F_OK))
		return;
	csv_dir_each(e, "%s/" CSV_VM_DIRECTORY "/%s", root, folder) {
		snprintf(path, sizeof(path), "%s/" CSV_VM_DIRECTORY "/%s/%s", root, folder, e.name);
		if (!fnmatch("*.ini", e.name, FNM_PERIOD) && !lstat(path, &st) && S_ISREG(st.st_mode))
			json_array_append_new(rows, csv_vm_row(path, "stopped", NULL, CSV_MANAGER_LAUNCH, path));
	}
}

json_t *csv_inventory_find_renamed(const struct csv_inventory *inv)
{
	json_t *rows = json_array();

	for (size_t i = 0; i < json_array_size(inv->volumes); i++) {
		const char *root = csv_json_text(json_array_get(inv->volumes, i), "dir");

		csv_dir_each(e, "%s/" CSV_VM_DIRECTORY, root)
			if (strcmp(e.name, ".") != 0 && strcmp(e.name, "..") != 0)
				add_renamed(rows, root, e.name);
	}
	return rows;
}

/* ---- the whole ---- */

static json_t *sorted_by_name(json_t *vms)
{
	json_t *sorted = json_array(), *vm;
	size_t i;

	json_array_foreach(vms, i, vm)
	{
		size_t at = i;

		while (at &&
		       strverscmp(csv_json_text(json_array_get(sorted, at - 1), "name"), csv_json_text(vm, "name")) > 0)
			at--;
		json_array_insert(sorted, at, vm);
	}
	json_decref(vms);
	return sorted;
}

static enum csv_err read_all(struct csv_call *c, const char *only, bool with_vms, bool prompt,
			     struct csv_inventory *inv)
{
	struct reader r = { c, inv, only, json_object(), json_array() };
	enum csv_err err;

	*inv = (struct csv_inventory){ .vms = json_array(),
				       .unnamed = json_array(),
				       .volumes = json_array(),
				       .offline = json_array(),
				       .members = json_object(),
				       .absent = json_object(),
				       .unreported = json_array() };
	err = ask_cluster(&r, with_vms, prompt);
	if (!err)
		add_volumes(&r);
	list_running(&r);
	for (size_t i = 0; with_vms && i < json_array_size(inv->volumes); i++)
		list_defined(&r, json_array_get(inv->volumes, i));
	inv->vms = sorted_by_name(inv->vms);
	json_decref(r.mounts);
	json_decref(r.running);
	return err;
}

enum csv_err csv_inventory_read(struct csv_call *c, const char *only, struct csv_inventory *inv)
{
	return read_all(c, only, true, !only, inv);
}

enum csv_err csv_inventory_read_volumes(struct csv_call *c, struct csv_inventory *inv)
{
	return read_all(c, NULL, false, false, inv);
}

enum csv_err csv_inventory_read_prompt_volumes(struct csv_call *c, struct csv_inventory *inv)
{
	return read_all(c, NULL, false, true, inv);
}

const json_t *csv_inventory_find_offline(const struct csv_inventory *inv, const char *path)
{
	for (size_t i = 0; i < json_array_size(inv->offline); i++)
		if (csv_path_is_below(path, csv_json_text(json_array_get(inv->offline, i), "dir")))
			return json_array_get(inv->offline, i);
	return NULL;
}

void csv_inventory_free(struct csv_inventory *inv)
{
	json_decref(inv->vms);
	json_decref(inv->unnamed);
	json_decref(inv->volumes);
	json_decref(inv->offline);
	json_decref(inv->members);
	json_decref(inv->absent);
	json_decref(inv->unreported);
	memset(inv, 0, sizeof(*inv));
}

/* vm/manage/folder.py writes this record. */
bool csv_inventory_moves_to(const json_t *volume, const char *name)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/" CSV_VM_DIRECTORY "/%s/.unfinished.json", csv_json_text(volume, "dir"), name);
	return !access(path, F_OK);
}

const json_t *csv_inventory_find_move(const struct csv_inventory *inv, const char *name)
{
	for (size_t i = 0; i < json_array_size(inv->volumes); i++)
		if (csv_inventory_moves_to(json_array_get(inv->volumes, i), name))
			return json_array_get(inv->volumes, i);
	return NULL;
}

enum csv_err csv_vm_refuse_moving(const struct csv_call *c, const char *name, struct csv_why *why)
{
	struct csv_call quiet = *c;
	struct csv_inventory inv;
	const json_t *volume = csv_inventory_read_volumes(&quiet, &inv) ? NULL : csv_inventory_find_move(&inv, name);

	if (volume)
		csv_fail(why, CSV_BUSY, CSV_MOVE_HINT, CSV_MOVE_UNFINISHED, name, csv_json_text(volume, "name"));
	csv_inventory_free(&inv);
	return volume ? CSV_BUSY : CSV_OK;
}
