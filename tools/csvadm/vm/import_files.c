/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/import_files.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "csv/attributes.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vm/owner.h"
#include "tools/csvadm/vm/print.h"
#include "tools/csvadm/vm/users.h"
#include "vm/disk.h"

#define USE_OWN_DISK "copy this VM's own disk to the volume, and give its place with --map 'WINDOWS-PATH=PATH'"

/* ---- rights ---- */

/* The resolver trusts the directories outside a volume, but a configuration may lie in a user's home. */
static const struct csv_users *add_replacers(struct csv_vm_resolver *r, const struct csv_users *set,
					     const struct csv_vm_entry *directory, const char *volume)
{
	for (const struct csv_vm_entry *e = directory->children; e; e = e->sibling) {
		if (!csv_path_is_below(volume, e->path))
			set = csv_add_replacers(&r->arena, set, &directory->is, &e->is.st);
		set = add_replacers(r, set, e, volume);
	}
	return set;
}

/* Each of these returns whether the name still leads to the file that the definition will name. */
static bool follow_cd(struct csv_vm_resolver *r, struct csv_vm_origin from, const char *name,
		      const struct csv_vm_device *cd)
{
	struct csv_vm_file *file =
	    csv_vm_follow(r, from, (struct csv_vm_reference){ name, CSV_VM_PLATFORM, R_OK, "CD" });

	/* Nobody would check its parents. */
	if (file->entry && csv_vm_behind_view(r, file->entry))
		csv_vm_problem(r, CSV_INVAL, "the CD %s is the view of a VHD or VHDX; replace it with an ISO image",
			       file->path);
	return !strcmp(file->path, cd->path);
}

static bool follow_disk(struct csv_vm_resolver *r, struct csv_vm_origin from, const char *name,
			const struct csv_vm_device *device)
{
	struct csv_vmdef_section section = { .kind = "disk" };
	struct csv_vm_disk disk;

	section.setting[section.n++] = (struct csv_vmdef_setting){ "path", csv_arena_printf(&r->arena, "%s", name) };
	section.setting[section.n++] =
	    (struct csv_vmdef_setting){ "format", csv_arena_printf(&r->arena, "%s", device->type.format) };
	if (device->type.size)
		section.setting[section.n++] =
		    (struct csv_vmdef_setting){ "size", csv_arena_printf(&r->arena, "%" PRIu64, device->type.size) };
	csv_vm_resolve_disk(r, from, &section, "disk", &disk);
	return disk.top.stored && !strcmp(disk.top.stored->path, device->path);
}

static enum csv_err report_problem(struct csv_call *c, const struct csv_vm_resolver *r)
{
	const struct csv_vm_file *first = NULL;

	for (const struct csv_vm_file *file = r->files; file; file = file->next)
		if (file->denial)
			first = file;
	if (!first)
		return csv_fail(&c->why, r->err, "", "%s", r->problem);
	return csv_fail(&c->why, CSV_INVAL,
			*first->advice ? "grant that access if they are meant to have the file; otherwise correct the "
					 "configuration, link or differencing disk that names it"
				       : "copy the file itself to the volume",
			"%.130s: %s", first->path, first->denial);
}

static enum csv_err check_rights(struct csv_call *c, const struct csv_vm_request *request, const json_t *vm,
				 const char *volume, struct csv_vm_resolver *r)
{
	const struct csv_vm_file *configuration = csv_vm_find(r, csv_json_text(vm, "found_as"), CSV_VM_DEFINITION);
	struct csv_vm_origin from;
	const json_t *drive;
	size_t i;

	if (r->err)
		return report_problem(c, r);
	from = csv_vm_origin_of(r, configuration);
	from.root = csv_arena_printf(&r->arena, "%s", volume);
	from.authors = add_replacers(r, from.authors, r->top, volume);
	json_array_foreach(json_object_get(vm, "drives"), i, drive)
	{
		const struct csv_vm_device *device = &request->devices[i];
		const char *name = csv_json_text(drive, "found_as");
		bool same = (csv_vm_is_disk(device) ? follow_disk : follow_cd)(r, from, name, device);

		if (r->err)
			return report_problem(c, r);
		if (!same)
			return csv_fail(&c->why, CSV_BUSY, "make it the file itself, and import the VM again",
					"%s has just been replaced, or is a link to a view", name);
	}
	return CSV_OK;
}

/* vm-launch checks the rights again at every start, but libvirt does not. */
static void warn_of_later_changes(struct csv_call *c, struct csv_vm_resolver *r)
{
	for (const struct csv_vm_file *file = r->files; file; file = file->next) {
		const struct csv_users *users = csv_vm_add_redirectors(r, NULL, file);

		if (file->role == CSV_VM_IMAGE)
			users = csv_add_writers(&r->arena, users, &file->entry->is);
		if (!users || file->role == CSV_VM_DEFINITION)
			continue;
		csv_warning(
		    c,
		    "%s can change %s to lead to any other file, and libvirt would not notice; unless you trust "
		    "them, let only root write the VM's files and folders",
		    users->user->name, file->path);
		return;
	}
}

/* ---- other VMs ---- */

/* A domain may be imported again, as on another node. Under another name it would be a second VM on the same disk. */
static enum csv_err check_record(struct csv_call *c, const struct csv_vm_request *request, const char *path,
				 const char *volume)
{
	json_auto_t *record = csv_vm_owner_read(path);
	enum csv_vm_listed listed;
	char definition[PATH_MAX];

	if (!record)
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "cannot read who uses %.150s: %m", path);
	if (json_object_get(record, "domain") &&
	    !(request->for_libvirt && csv_json_is(record, "domain_uuid", request->uuid) &&
	      csv_json_is(record, "domain", request->name)))
		return csv_fail(&c->why, CSV_BUSY,
				"if no domain uses it any more, run setfattr -x " CSV_XATTR_OWNER " on the file",
				"%.150s is a disk of the libvirt domain %.63s", path, csv_json_text(record, "domain"));
	if (json_object_get(record, "vm") && !csv_json_is(record, "vm", request->name))
		return csv_fail(&c->why, CSV_BUSY,
				"if no VM uses it any more, run setfattr -x " CSV_XATTR_OWNER " on the file",
				"%.150s belongs to the VM %.63s", path, csv_json_text(record, "vm"));
	listed = csv_vm_owner_find_definition(record, volume, path, NULL, definition);
	if (listed == CSV_VM_LISTED_GONE)
		return csv_fail(&c->why, CSV_BUSY,
				"if no VM uses it any more, run setfattr -x " CSV_XATTR_OWNER " on the file",
				"%.100s is a disk of the VM that was defined in %.100s", path, definition);
	if (listed)
		return csv_fail(&c->why, CSV_BUSY, USE_OWN_DISK, "%.100s is a disk of the VM in %.100s", path,
				definition);
	return CSV_OK;
}

static enum csv_err check_unused(struct csv_call *c, const struct csv_vm_request *request, const char *volume)
{
	json_t *users = json_object();
	enum csv_err err = csv_vm_find_users(c, CSV_VM_USES_ANY, NULL, users);

	for (const struct csv_vm_device *d = request->devices; !err && d < request->devices + request->ndevices; d++) {
		const char *other = json_string_value(json_object_get(users, d->path));

		if (!csv_vm_is_disk(d) || d->type.shared)
			continue;
		err = other ? csv_fail(&c->why, CSV_BUSY, USE_OWN_DISK, "%.150s is a disk of the VM %s", d->path, other)
			    : check_record(c, request, d->path, volume);
	}
	json_decref(users);
	return err;
}

enum csv_err csv_vm_import_check_files(struct csv_call *c, const struct csv_vm_request *request, const json_t *vm,
				       const char *volume, struct csv_vm_resolver *r)
{
	enum csv_err err = check_rights(c, request, vm, volume, r);

	if (!err)
		err = check_unused(c, request, volume);
	if (!err && request->for_libvirt)
		warn_of_later_changes(c, r);
	return err;
}

/* ---- ownership ---- */

/*
 * For a checkpoint, Hyper-V puts an .avhd or .avhdx beside the disk, which stays as an earlier state of the same VM.
 * Any other parent is a template, and so is one with a second child. NULL: the VM owns no parent of the file.
 */
static const struct csv_vm_file *own_parent(struct csv_vm_resolver *r, const struct csv_vm_file *child,
					    const char *root)
{
	ssize_t one_child = (ssize_t)(strlen(child->path) - strlen(root) + 1);
	char name[PATH_MAX] = "";
	const char *path;

	if ((!csv_format_has_suffix(child->path, ".avhd") && !csv_format_has_suffix(child->path, ".avhdx")) ||
	    getxattr(child->entry->handle, CSV_XATTR_PARENT, name, sizeof(name) - 1) <= 0)
		return NULL;
	path = csv_arena_printf(&r->arena, "%s%s", root, name);
	for (const struct csv_vm_file *file = r->files; file; file = file->next)
		if (file->entry && !strcmp(file->path, path) &&
		    csv_vm_same_inode(file->entry->parent, child->entry->parent) &&
		    getxattr(file->entry->handle, CSV_XATTR_CHILDREN, NULL, 0) == one_child)
			return file;
	return NULL;
}

/* Each checkpoint in the configuration accounts for at most one parent of a disk. */
void csv_vm_import_record(struct csv_call *c, const struct csv_vm_request *request, const json_t *vm,
			  struct csv_vm_resolver *r)
{
	json_auto_t *keys = request->for_libvirt
				? json_pack("{ss ss}", "domain", request->name, "domain_uuid", request->uuid)
				: json_pack("{ss}", "vm_uuid", request->uuid);

	for (const struct csv_vm_file *disk = r->files; disk; disk = disk->next) {
		json_int_t checkpoints = csv_json_int(vm, "checkpoints");

		if (disk->role != CSV_VM_IMAGE || !(disk->access & W_OK) || !disk->entry)
			continue;
		for (const struct csv_vm_file *file = disk; file;
		     file = checkpoints-- > 0 ? own_parent(r, file, disk->root) : NULL)
			if (!csv_vm_owner_add(file->entry, keys))
				csv_warning(c, "cannot record that the VM owns %s: %s", file->path, strerror(errno));
	}
}

/* ---- libvirt ---- */

static void add_handle(json_t *order, const char *key, const struct csv_vm_entry *entry)
{
	json_t *list = json_object_get(order, key), *handle = json_sprintf("/proc/%d/fd/%d", (int)getpid(), entry->fd);
	bool listed = false;

	for (size_t i = 0; i < json_array_size(list); i++)
		listed |= json_equal(json_array_get(list, i), handle);
	if (!listed)
		json_array_append(list, handle);
	json_decref(handle);
}

/* The file on the volume is not read back, because its folder may be a user's. */
static json_t *print_domain(const struct csv_vm_request *request, const char *definition)
{
	char dir[PATH_MAX], *text = NULL;
	size_t size;
	FILE *out = open_memstream(&text, &size);
	json_t *xml;

	if (!out)
		return NULL;
	csv_chain_folder(definition, dir);
	csv_vm_print_domain(out, request, dir);
	xml = fclose(out) ? NULL : json_string(text);
	free(text);
	return xml;
}

json_t *csv_vm_import_order_domain(struct csv_call *c, const struct csv_vm_request *request, const char *definition,
				   struct csv_vm_resolver *r)
{
	const struct csv_vm_file *own = csv_vm_find(r, definition, CSV_VM_DEFINITION);
	json_t *order;

	if (!own->entry || strcmp(own->path, definition) != 0) {
		csv_fail(&c->why, CSV_BUSY, "", "another program has replaced %s", definition);
		return NULL;
	}
	order = json_pack("{so s[] s[]}", "xml", print_domain(request, definition), "parents", "folders");
	if (!order)
		csv_fail(&c->why, CSV_INVAL, "", "cannot write the domain's XML as UTF-8");
	for (const struct csv_vm_file *file = r->files; order && file; file = file->next) {
		if (file->role == CSV_VM_DEFINITION && file != own)
			continue;
		if (file->role == CSV_VM_IMAGE && !(file->access & W_OK))
			add_handle(order, "parents", file->entry);
		for (const struct csv_vm_entry *e = file->entry->parent; e && csv_path_is_below(e->path, own->root);
		     e = e->parent)
			add_handle(order, "folders", e);
	}
	return order;
}
