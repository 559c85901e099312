/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvfs changes checkpoints behind a view that is open for writing.  If the VM does not run, the command opens the view
 * itself, which also keeps the VM from starting.  A flock(2) on the disk keeps other checkpoint commands away.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/disk.h"
#include "lib/base/files.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "lib/vm/image.h"
#include "lib/vm/view_name.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vm/checkpoint.h"
#include "tools/csvadm/vm/inventory.h"
#include "lib/base/try.h"
#include "tools/csvadm/vm/helper.h"
#include "tools/csvadm/volume/clones.h"
#include "vm/running.h"
#include "vm/owner.h"

/* csvfs learns of a close only after close(2) has returned, so a lease outlasts its program by a moment. */
#define RELEASE_TRIES 100
#define RELEASE_MS 20
#define MISSING_HINT "to get it back from a checkpoint, create it empty, and then revert"

/* ---- finding ---- */

/* Whether the array holds the path, or a folder above it. */
static bool covers(const json_t *paths, const char *path)
{
	for (size_t i = 0; i < json_array_size(paths); i++)
		if (csv_path_is_below(path, json_string_value(json_array_get(paths, i))))
			return true;
	return false;
}

static enum csv_err add_handle(struct csv_ckpt_vm *vm, const json_t *handle, const json_t *volumes, json_t *containers)
{
	const char *state = csv_json_text(handle, "state"), *file;
	char path[PATH_MAX] = "";

	if (strcmp(state, "shared") != 0 && (!csv_json_is(handle, "mode", "rw") || !strcmp(state, "revoked")))
		return CSV_OK;
	if (!*csv_json_text(handle, "path"))
		return csv_fail(&vm->c->why, CSV_NOENT, "try again, or name the disks with --disk",
				"cannot find the name of a disk that %s has open on %.63s", vm->target.name,
				csv_json_text(handle, "volume"));
	for (size_t i = 0; i < json_array_size(volumes); i++)
		if (csv_json_is(json_array_get(volumes, i), "name", csv_json_text(handle, "volume")))
			snprintf(path, sizeof(path), "%s/%s", csv_json_text(json_array_get(volumes, i), "dir"),
				 csv_json_text(handle, "path"));
	file = csv_format_operand(path);
	if (*basename(file) == '.' && csv_format_has_suffix(file, ".lease")) /* of a VM with only shared disks */
		return CSV_OK;
	if (covers(containers, file) || covers(vm->others, file) || covers(vm->state, file))
		return CSV_OK;
	/* A user's definition can bear the name of any running VM, so these disks need the rights too. */
	if (vm->defined.definition)
		csv_vm_follow(&vm->defined.r, vm->defined.origin,
			      (struct csv_vm_reference){ csv_arena_printf(&vm->defined.r.arena, "%s", file),
							 CSV_VM_IMAGE, R_OK | W_OK, "" });
	if (csv_vhd_format_of_name(file) == CSV_VHD_RAW)
		containers = vm->others;
	return json_array_append_new(containers, json_string_nocheck(file)) ? CSV_NOMEM : CSV_OK;
}

/* libvirt's swtpm and QEMU reach this lock through a bind mount, so csvfs knows no path of it. */
static bool has_tpm_lock(const struct csv_ckpt_vm *vm, json_int_t pid)
{
	char path[PATH_MAX];
	struct stat lock, st;
	bool found = false;

	for (size_t i = 0; i < json_array_size(vm->state); i++) {
		snprintf(path, sizeof(path), "%s/.lock", json_string_value(json_array_get(vm->state, i)));
		if (stat(path, &lock))
			continue;
		csv_dir_each(e, "/proc/%d/fd", (int)pid) {
			snprintf(path, sizeof(path), "/proc/%d/fd/%s", (int)pid, e.name);
			found |= !stat(path, &st) && st.st_dev == lock.st_dev && st.st_ino == lock.st_ino;
		}
	}
	return found;
}

/* Whether a handle without a path is the first such handle of a process that has the TPM's lock open. */
static bool is_tpm_lock(const struct csv_ckpt_vm *vm, const json_t *handles, size_t index)
{
	const json_t *handle = json_array_get(handles, index);
	json_int_t pid = csv_json_int(handle, "pid");

	for (size_t i = 0; i < index; i++) {
		const json_t *other = json_array_get(handles, i);

		if (csv_json_int(other, "pid") == pid && !*csv_json_text(other, "path") &&
		    csv_json_is(other, "mode", "rw"))
			return false;
	}
	return !*csv_json_text(handle, "path") && has_tpm_lock(vm, pid);
}

/* A libvirt domain has no definition, and any VM may have got a disk since it was started. */
static enum csv_err add_open_disks(struct csv_ckpt_vm *vm, json_t *containers)
{
	struct csv_inventory inv;
	struct csv_call list = { 0 };
	enum csv_err err = csv_inventory_read_volumes(vm->c, &inv);
	const json_t *handles;

	if (!err && (err = csv_run(vm->c, &list, CSV_WORDS("handle", "list", "--vm", vm->target.name))))
		vm->c->why = list.why;
	handles = json_object_get(list.result, "handles");
	for (size_t i = 0; !err && i < json_array_size(handles); i++)
		if (!is_tpm_lock(vm, handles, i))
			err = add_handle(vm, json_array_get(handles, i), inv.volumes, containers);
	json_decref(list.result);
	csv_inventory_free(&inv);
	return err;
}

/* A container whose signature is destroyed looks like a raw disk, but a revert can still repair it. */
static bool takes_checkpoints(const struct csv_vm_layer *top)
{
	return top->is_container || (top->misnamed && !csv_vm_is_marked_raw(top->stored) &&
				     getxattr(top->stored->handle, CSV_XATTR_CHECKPOINT, NULL, 0) >= 0);
}

/* `path` leads to the definition.  It keeps the symbolic links that the user has typed, because their owners count. */
static enum csv_err add_defined_disks(struct csv_ckpt_vm *vm, const char *path, json_t *containers)
{
	const struct csv_vm *defined = &vm->defined;
	struct csv_why *why = &vm->c->why;
	enum csv_err err = csv_vm_resolve(path, CSV_VM_ANYWHERE, &vm->defined, why);
	const char *name = csv_vmdef_get(&defined->def, "vm", "name");

	vm->has_definition = true;
	/* Otherwise a user could make vms/NAME/NAME.ini a link to the definition of another VM. */
	if (!err && !vm->target.here && name && strcmp(name, vm->target.name) != 0)
		return csv_fail(why, CSV_INVAL, "correct the name in its [vm] section", "%s defines %s, not %s", path,
				name, vm->target.name);
	for (unsigned i = 0; i < defined->ndisks; i++) {
		const struct csv_vm_layer *top = &defined->disks[i].top;
		/* add_disk() reports a container that is missing. */
		bool wanted =
		    top->stored ? takes_checkpoints(top) : csv_vhd_format_of_name(top->file->path) != CSV_VHD_RAW;

		json_array_append_new(wanted ? containers : vm->others,
				      json_string_nocheck(top->stored ? top->stored->path : top->file->path));
	}
	if (defined->nvram && *defined->nvram->path)
		json_array_append_new(vm->state, json_string_nocheck(defined->nvram->path));
	if (defined->tpm && *defined->tpm->path)
		json_array_append_new(vm->state, json_string_nocheck(defined->tpm->path));
	return err;
}

/* False: libvirt has no such domain on this node. */
static bool add_domain_files(struct csv_ckpt_vm *vm, json_t *containers)
{
	struct csv_call quiet = *vm->c;
	const json_t *path;
	json_t *domain = NULL;
	bool found =
	    !geteuid() && !csv_vm_ask_helper(&quiet, CSV_WORDS("--manage", "domain", vm->target.name), &domain);
	size_t i;

	json_array_foreach(json_object_get(domain, "disks"), i, path)
	{
		const char *file = csv_format_operand(json_string_value(path));
		bool is_view = strcmp(file, json_string_value(path)) != 0;

		json_array_append_new(is_view ? containers : vm->others, json_string_nocheck(file));
	}
	snprintf(vm->with_data_file, sizeof(vm->with_data_file), "%s",
		 json_string_value(json_array_get(json_object_get(domain, "with_data_file"), 0)) ?: "");
	if (found)
		json_array_extend(vm->state, json_object_get(domain, "state"));
	json_decref(domain);
	return found;
}

static enum csv_err list_disks(struct csv_ckpt_vm *vm, json_t *containers)
{
	struct csv_vm_target *target = &vm->target;
	enum csv_err err = csv_vm_locate(vm->c, target);

	if ((err == CSV_NOENT || (!err && !strcmp(target->manager, CSV_MANAGER_LIBVIRT))) &&
	    add_domain_files(vm, containers)) {
		csv_why_init(&vm->c->why);
		if (err)
			snprintf(target->state, sizeof(target->state), "stopped");
		return target->here ? add_open_disks(vm, containers) : CSV_OK;
	}
	if (!err && *target->definition)
		err = add_defined_disks(vm, target->by_path ? target->argument : target->definition, containers);
	else if (!err && !target->here)
		err = csv_fail(&vm->c->why, CSV_BUSY, "run this command on that node, or name the disks with --disk",
			       "%s runs on %s, and only that node knows its disks", target->name, target->node);
	if (!err && target->here)
		err = add_open_disks(vm, containers);
	if (!err && !vm->only_lists)
		csv_vm_record_owner(&vm->defined);
	return err ? err : csv_vm_check_rights(&vm->defined, &vm->c->why);
}

/* A user may have replaced a disk, or a folder above it, since the rights were checked. */
static bool was_checked(const struct csv_ckpt_vm *vm, const struct stat *st)
{
	for (const struct csv_vm_file *file = vm->defined.r.files; file; file = file->next)
		if (file->entry && !file->denial && file->access & W_OK && file->entry->is.st.st_dev == st->st_dev &&
		    file->entry->is.st.st_ino == st->st_ino)
			return true;
	return !vm->defined.definition;
}

static bool holds_tpm_state(const char *folder)
{
	char path[PATH_MAX + sizeof(CSV_CKPT_TPM_FILE)];

	snprintf(path, sizeof(path), "%s/" CSV_CKPT_TPM_FILE, folder);
	return !access(path, F_OK);
}

static enum csv_err add_disk(struct csv_ckpt_vm *vm, const char *given)
{
	struct csv_why *why = &vm->c->why;
	struct csv_ckpt_disk *d = &vm->disks[vm->ndisks];
	struct csv_ioctl_image image;
	char path[PATH_MAX], known[PATH_MAX];
	struct stat st;
	enum csv_err err;

	if (!realpath(csv_format_operand(given), path))
		return csv_fail(why, csv_err_from_errno(errno), errno == ENOENT ? MISSING_HINT : "",
				"cannot find %s: %s", given, strerror(errno));
	if (!stat(path, &st) && S_ISDIR(st.st_mode) && holds_tpm_state(path))
		return json_array_append_new(vm->state, json_string_nocheck(path)) ? CSV_NOMEM : CSV_OK;
	err = csv_image_ask(path, CSV_IMAGE_INFO, &image, NULL);
	if (err)
		return csv_fail(why, err, "", "cannot use %s: %s", given,
				err == CSV_INVAL ? "it is not a file on a volume" : csv_err_text(err));
	if (image.lease_mode == CSV_LEASE_SHARED || csv_vhd_format_of_name(path) == CSV_VHD_RAW)
		return json_array_append_new(vm->others, json_string_nocheck(path)) ? CSV_NOMEM : CSV_OK;
	for (const struct csv_ckpt_disk *other = vm->disks; other < d; other++)
		if (!strcmp(path, csv_ckpt_path(other, other->file, known)))
			return CSV_OK;
	if (vm->ndisks == CSV_CHECKPOINT_DISKS_MAX)
		return csv_fail(why, CSV_INVAL, "", "a checkpoint has at most %u disks", CSV_CHECKPOINT_DISKS_MAX);
	if (snprintf(d->file, sizeof(d->file), "%s", strrchr(path, '/') + 1) >= (int)sizeof(d->file))
		return csv_fail(why, CSV_NAMETOOLONG, "rename it", "the name of %.100s is too long", path);
	csv_chain_folder(path, d->folder);
	d->view = -1;
	vm->ndisks++;
	return csv_ckpt_read(d, why);
}

static bool is_on_volume_with_clones(const char *path)
{
	char folder[PATH_MAX];
	bool has;
	int fd;

	if (*path != '/') /* a section without a path */
		return false;
	csv_chain_folder(path, folder);
	fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	has = fd >= 0 && csv_volume_has_clones(fd);
	if (fd >= 0)
		close(fd);
	return has;
}

static bool can_be_cloned(const struct csv_ckpt_vm *vm, const char *path, bool is_state)
{
	struct csv_ioctl_image image;
	struct stat st, first;

	if (!is_on_volume_with_clones(path) || stat(path, &st))
		return false;
	if (is_state)
		return vm->nparts && !fstat(vm->parts->dir, &first) && st.st_dev == first.st_dev;
	return lgetxattr(path, CSV_XATTR_LUN, NULL, 0) < 0 &&
	       (csv_image_ask(path, CSV_IMAGE_INFO, &image, NULL) || image.lease_mode != CSV_LEASE_SHARED);
}

static enum csv_err add_part(struct csv_ckpt_vm *vm, const char *path, bool is_state)
{
	char known[PATH_MAX + CSV_CKPT_FILE_SIZE];

	csv_ckpt_each_part(p, vm) {
		snprintf(known, sizeof(known), "%.4095s/%.239s", p->folder, p->file);
		if (!strcmp(known, path))
			return CSV_OK;
	}
	if (!can_be_cloned(vm, path, is_state))
		return json_array_append_new(vm->outside, json_string_nocheck(path)) ? CSV_NOMEM : CSV_OK;
	if (vm->nparts == CSV_CHECKPOINT_DISKS_MAX)
		return csv_fail(&vm->c->why, CSV_INVAL, "", "a checkpoint has at most %u files",
				CSV_CHECKPOINT_DISKS_MAX);
	return csv_ckpt_part_open(&vm->parts[vm->nparts++], path, &vm->c->why);
}

static enum csv_err add_parts(struct csv_ckpt_vm *vm)
{
	char path[PATH_MAX];

	for (const struct csv_ckpt_disk *d = vm->disks; d < vm->disks + vm->ndisks; d++)
		TRY(add_part(vm, csv_ckpt_path(d, d->file, path), false));
	csv_ckpt_each_part(p, vm)
		p->is_container = true;
	for (size_t i = 0; i < json_array_size(vm->others); i++)
		TRY(add_part(vm, json_string_value(json_array_get(vm->others, i)), false));
	for (size_t i = 0; i < json_array_size(vm->state); i++)
		TRY(add_part(vm, json_string_value(json_array_get(vm->state, i)), true));
	vm->has_clones = vm->nparts > 0 || (json_array_size(vm->others) &&
					    is_on_volume_with_clones(json_string_value(json_array_get(vm->others, 0))));
	return CSV_OK;
}

enum csv_err csv_ckpt_find_disks(struct csv_ckpt_vm *vm, const json_t *given)
{
	json_t *containers = json_deep_copy(given);
	enum csv_err err;

	vm->others = json_array();
	vm->state = json_array();
	vm->outside = json_array();
	err = json_array_size(given) ? CSV_OK : list_disks(vm, containers);
	for (size_t i = 0; !err && i < json_array_size(containers); i++)
		err = add_disk(vm, json_string_value(json_array_get(containers, i)));
	json_decref(containers);
	return err ? err : add_parts(vm);
}

/* ---- holding ---- */

static enum csv_err fail_in_use(struct csv_ckpt_vm *vm, const struct csv_ckpt_disk *d,
				const struct csv_ioctl_image *image, const char *hint)
{
	return csv_fail(&vm->c->why, CSV_BUSY, hint, "%.80s is in use by %.63s on %.63s", d->file, image->lease_vm,
			image->lease_node);
}

/* A holder without a VM's name is called PID:START. */
static bool holder_is_running(const struct csv_ckpt_vm *vm, const char *holder)
{
	char *end;
	long pid = strtol(holder, &end, 10);

	if (*end == ':')
		return pid > 0 && (!kill((pid_t)pid, 0) || errno == EPERM);
	return !strcmp(holder, vm->target.name) && strcmp(vm->target.state, "stopped") != 0;
}

static enum csv_err open_view(struct csv_ckpt_vm *vm, struct csv_ckpt_disk *d, const char *path, const char *view)
{
	struct csv_ioctl_image image;
	int error;

	for (int tries = 0; tries < RELEASE_TRIES; tries++, poll(NULL, 0, RELEASE_MS)) {
		enum csv_err err = csv_image_ask(path, CSV_IMAGE_INFO, &image, &vm->c->why);
		bool leased = image.lease_mode != CSV_LEASE_NONE && image.lease_alive;

		if (err)
			return err;
		if (leased && image.lease_nodeid && *vm->target.self && strcmp(image.lease_node, vm->target.self) != 0)
			continue;
		if (leased && !holder_is_running(vm, image.lease_vm))
			continue;
		d->view = open(view, (leased ? O_RDONLY : O_RDWR) | O_NOFOLLOW | O_CLOEXEC);
		if (d->view >= 0)
			return CSV_OK;
		error = errno;
		if (error == EBUSY && csv_ckpt_refuse_dependents(vm->c, d, d->file))
			return vm->c->why.err;
		if (error == ENOLINK)
			return csv_fail(&vm->c->why, CSV_NOENT, "csvadm vhd check names it",
					"a parent of %.160s is missing", path);
		return csv_fail(&vm->c->why, csv_err_from_errno(error),
				error == EACCES ? "run the command as root"
						: "csvadm vhd check and the log of csvfs say why",
				"cannot open %.160s: %s", view, strerror(error));
	}
	return fail_in_use(vm, d, &image,
			   strcmp(image.lease_vm, vm->target.name) != 0 ? "stop that first"
									: "run this command on that node");
}

/* A revert must work with a damaged disk, whose view cannot be opened for reading. */
static enum csv_err open_stopped(struct csv_ckpt_vm *vm, struct csv_ckpt_disk *d, const char *path, const char *view)
{
	struct csv_why cause;
	enum csv_err err;

	csv_why_init(&cause);
	err = csv_guard_open(path, true, &d->guard, &cause);
	if (err) {
		d->guard = NULL;
		return csv_chain_fail(&vm->c->why, err, "replace", path, &cause);
	}
	d->view = open(view, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (d->view < 0)
		return csv_fail(&vm->c->why, CSV_NOTSUP, "mount its volume again", "%.200s has no raw view", path);
	return CSV_OK;
}

static enum csv_err hold_disk(struct csv_ckpt_vm *vm, struct csv_ckpt_disk *d, bool stopped)
{
	char path[PATH_MAX], view[PATH_MAX + sizeof(CSV_VIEW_SUFFIX)];
	struct stat file, opened, first;
	enum csv_err err;

	snprintf(view, sizeof(view), "%s" CSV_VIEW_SUFFIX, csv_ckpt_path(d, d->file, path));
	if (stat(path, &file) || stat(vm->disks->folder, &first))
		return csv_fail(&vm->c->why, csv_err_from_errno(errno), "", "%.200s: %s", path, strerror(errno));
	if (file.st_dev != first.st_dev)
		return csv_vm_refuse_moving(vm->c, vm->target.name, &vm->c->why)
			   ?: csv_fail(&vm->c->why, CSV_INVAL, "move the VM's disks to one volume",
				       "%.80s and %.80s lie on different volumes, which cannot change in one act",
				       vm->disks->file, d->file);
	if (geteuid() && geteuid() != file.st_uid)
		return csv_fail(&vm->c->why, CSV_PERM, "run the command as root", "another user owns %.200s", path);
	err = stopped ? open_stopped(vm, d, path, view) : open_view(vm, d, path, view);
	if (err)
		return err;
	if (flock(stopped ? csv_vhd_file_fd(d->guard) : d->view, LOCK_EX | LOCK_NB))
		return csv_fail(&vm->c->why, CSV_BUSY, "wait for it", "another command is changing %.200s", path);
	if (stat(path, &file) || fstat(d->view, &opened) || opened.st_ino != file.st_ino)
		return csv_fail(&vm->c->why, CSV_BUSY, "rename that file", "another file has the name %.200s", view);
	if (!was_checked(vm, &opened))
		return csv_fail(&vm->c->why, CSV_BUSY, "try again", "another program has just replaced %.200s", path);
	return CSV_OK;
}

static enum csv_err check_node(struct csv_ckpt_vm *vm, bool stopped)
{
	const struct csv_vm_target *target = &vm->target;

	if (*target->node && stopped)
		return csv_fail(&vm->c->why, CSV_BUSY, "stop it first", "%s runs on %s", target->name, target->node);
	if (*target->node && *target->self && !target->here)
		return csv_fail(&vm->c->why, CSV_BUSY, "run this command on that node", "%s runs on %s", target->name,
				target->node);
	return CSV_OK;
}

static enum csv_err hold_part(struct csv_ckpt_vm *vm, struct csv_ckpt_part *p)
{
	struct csv_why *why = &vm->c->why;
	int fd = open(p->handle, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	bool opened = fd >= 0 && dup3(fd, p->fd, O_CLOEXEC) >= 0;
	struct stat st, named, first;

	if (fd >= 0)
		close(fd);
	if (!opened || fstat(p->fd, &st) || fstat(vm->parts->dir, &first))
		return csv_fail(why, csv_err_from_errno(errno), errno == EACCES ? "run the command as root" : "",
				"cannot open %.200s: %m", p->file);
	if (st.st_dev != first.st_dev)
		return csv_vm_refuse_moving(vm->c, vm->target.name, why)
			   ?: csv_fail(why, CSV_INVAL, "move the VM's disks to one volume",
				       "%.80s and %.80s lie on different volumes, which cannot change in one act",
				       vm->parts->file, p->file);
	if (geteuid() && geteuid() != st.st_uid)
		return csv_fail(why, CSV_PERM, "run the command as root", "another user owns %.200s", p->file);
	if (flock(p->fd, LOCK_EX | LOCK_NB))
		return csv_fail(why, CSV_BUSY, "wait for it", "another command is changing %.200s", p->file);
	for (const struct csv_vm_file *file = vm->defined.r.files; file; file = file->next)
		if (file->denial && file->entry && file->entry->is.st.st_ino == st.st_ino &&
		    file->entry->is.st.st_dev == st.st_dev)
			return csv_fail(why, CSV_INVAL, file->advice, "%.120s: %s", file->path, file->denial);
	if (fstatat(p->dir, p->file, &named, AT_SYMLINK_NOFOLLOW) || named.st_ino != st.st_ino || !was_checked(vm, &st))
		return csv_fail(why, CSV_BUSY, "try again", "another program has just replaced %.200s", p->file);
	return CSV_OK;
}

enum csv_err csv_ckpt_hold_parts(struct csv_ckpt_vm *vm, enum csv_ckpt_action action)
{
	enum csv_err err = action == CSV_CKPT_DELETE ? CSV_OK : check_node(vm, action == CSV_CKPT_REVERT);

	for (size_t i = 0; !err && action != CSV_CKPT_DELETE && !vm->partial && i < json_array_size(vm->outside); i++)
		if (access(json_string_value(json_array_get(vm->outside, i)), F_OK))
			err = csv_fail(&vm->c->why, CSV_NOENT, MISSING_HINT, "%.200s is missing",
				       json_string_value(json_array_get(vm->outside, i)));
	if (!err && !vm->nparts)
		err = csv_fail(&vm->c->why, CSV_INVAL, "", "the VM has no disk of its own on a volume");
	for (unsigned i = 0; !err && i < vm->nparts; i++)
		err = hold_part(vm, &vm->parts[i]);
	csv_vm_free(&vm->defined);
	return err;
}

enum csv_err csv_ckpt_hold_disks(struct csv_ckpt_vm *vm, bool stopped)
{
	struct csv_vm_target *target = &vm->target;
	enum csv_err err = CSV_OK;

	TRY(check_node(vm, stopped));
	/* The descriptors of the parts would keep the space of removed files. */
	while (vm->nparts && !vm->parts->count)
		csv_ckpt_part_close(&vm->parts[--vm->nparts]);
	if (!*target->state) {
		struct csv_inventory inv;

		err = csv_inventory_read_volumes(vm->c, &inv);
		memcpy(target->self, inv.self, sizeof(target->self));
		csv_inventory_free(&inv);
	}
	for (unsigned i = 0; !err && i < vm->ndisks; i++)
		err = hold_disk(vm, &vm->disks[i], stopped);
	csv_vm_free(&vm->defined); /* Its descriptors would keep the space of the files that the command removes. */
	return err;
}

void csv_ckpt_free(struct csv_ckpt_vm *vm)
{
	for (struct csv_ckpt_disk *d = vm->disks; d < vm->disks + vm->ndisks; d++) {
		if (d->view >= 0)
			close(d->view);
		if (d->guard)
			d->guard->ops->close(d->guard);
	}
	csv_ckpt_each_part(p, vm)
		csv_ckpt_part_close(p);
	csv_vm_free(&vm->defined);
	json_decref(vm->frozen);
	json_decref(vm->backing_files);
	json_decref(vm->outside);
	json_decref(vm->others);
	json_decref(vm->state);
	free(vm);
}
