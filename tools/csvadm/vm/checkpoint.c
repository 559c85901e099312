/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Each action prepares files that change nothing yet, has csvfs exchange the names of all disks, and tidies up. */
#include "tools/csvadm/vm/checkpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "csv/relation.h"
#include "lib/base/clock.h"
#include "lib/base/thread.h"
#include "lib/vm/view_name.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/vm/users.h"

#define NS 1000000000ll
#define PROGRESS_NS 200000000ull

struct command {
	struct csv_ckpt_vm *vm;
	const char *name;
	bool partial, drop_later;
	struct csv_ioctl_checkpoint io;
	int folder; /* on which the ioctl is made */
	struct csv_flag finished;
	json_t *backing_files; /* of csv_vm_find_users(); NULL until they are needed */
};

/* ---- list ---- */

struct listed {
	const struct csv_ckpt_disk *disk;
	const struct csv_ckpt *ckpt;
};

static int oldest_first(const void *a, const void *b)
{
	const struct listed *x = a, *y = b;

	if (x->ckpt->time_ns != y->ckpt->time_ns)
		return x->ckpt->time_ns < y->ckpt->time_ns ? -1 : 1;
	return (x->disk > y->disk) - (x->disk < y->disk);
}

static bool is_deleting(struct csv_ckpt_vm *vm, const char *name)
{
	for (unsigned i = 0; i < vm->ndisks; i++) {
		const struct csv_ckpt *ckpt = csv_ckpt_named(&vm->disks[i], name);

		if (ckpt && ckpt->deleting)
			return true;
	}
	return false;
}

static json_t *file_json(const struct listed *l, bool deleting)
{
	char path[PATH_MAX], view[PATH_MAX + sizeof(CSV_VIEW_SUFFIX)];
	json_t *row = json_object();

	csv_out_str(row, "checkpoint", l->ckpt->name);
	csv_out_str(row, "disk", csv_ckpt_path(l->disk, l->disk->file, path));
	csv_out_str(row, "file", csv_ckpt_path(l->disk, l->ckpt->file, path));
	snprintf(view, sizeof(view), "%s" CSV_VIEW_SUFFIX, path);
	csv_out_str(row, "view", deleting ? NULL : view);
	return row;
}

/* Adds the checkpoints to the result: all, or the one with the name `only`. */
static void describe(struct csv_ckpt_vm *vm, const char *only)
{
	static struct listed all[CSV_CHECKPOINT_DISKS_MAX * CSV_VHD_DEPTH_MAX];
	json_t *checkpoints = json_array(), *files = json_array(), *row = NULL;
	uint64_t size = 0;
	size_t count = 0;

	for (const struct csv_ckpt_disk *d = vm->disks; d < vm->disks + vm->ndisks; d++)
		for (unsigned i = 0; i < d->count; i++)
			if (!only || !strcmp(only, d->checkpoints[i].name))
				all[count++] = (struct listed){ d, &d->checkpoints[i] };
	qsort(all, count, sizeof(all[0]), oldest_first);
	for (const struct listed *l = all; l < all + count; l++) {
		bool deleting = is_deleting(vm, l->ckpt->name);

		if (l == all || strcmp(l[-1].ckpt->name, l->ckpt->name) != 0) {
			json_array_append_new(checkpoints, row = json_object());
			csv_out_str(row, "name", l->ckpt->name);
			csv_out_time(row, "time", l->ckpt->time_ns / NS);
			csv_out_str(row, "state", deleting ? "deleting" : "ready");
			size = 0;
		}
		csv_out_u64(row, "size", size += l->ckpt->allocated);
		json_array_append_new(files, file_json(l, deleting));
	}
	json_object_set_new(vm->c->result, "checkpoints", checkpoints);
	json_object_set_new(vm->c->result, "files", files);
}

/* ---- asking csvfs ---- */

static void add_request(struct command *cmd, const struct csv_ckpt_disk *d, const char *name, const char *other)
{
	struct csv_ioctl_checkpoint_disk *request = &cmd->io.disk[cmd->io.ndisks++];
	struct stat st;

	request->inode = fstat(d->view, &st) ? 0 : st.st_ino;
	memcpy(request->name, name, strlen(name) + 1);
	memcpy(request->other, other, strlen(other) + 1);
}

static void *show_progress(void *arg)
{
	static struct csv_ioctl_checkpoint io = { .op = CSV_CHECKPOINT_PROGRESS, .ndisks = 1 };
	struct command *cmd = arg;
	struct stat st;

	while (!csv_flag_wait(&cmd->finished, csv_mono_ns() + PROGRESS_NS)) {
		for (unsigned i = 0; i < cmd->vm->ndisks; i++) {
			io.disk[0].inode = fstat(cmd->vm->disks[i].view, &st) ? 0 : st.st_ino;
			if (!ioctl(cmd->folder, CSV_IOC_CHECKPOINT, &io) && io.permille)
				break;
		}
		csv_progress_line("merging: %u%%", io.permille / 10);
	}
	csv_progress_clear();
	return NULL;
}

/* Returns 0 or an errno. */
static int call_csvfs(struct command *cmd)
{
	pthread_t meter;
	bool metered;
	int error;

	cmd->folder = open(cmd->vm->disks->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (cmd->folder < 0)
		return errno;
	csv_flag_init(&cmd->finished);
	metered = cmd->io.op == CSV_CHECKPOINT_DELETE && isatty(STDERR_FILENO) &&
		  !csv_thread_start(&meter, show_progress, cmd);
	csv_mind_signals(); /* csvfs sees the signal, and ends the request */
	error = ioctl(cmd->folder, CSV_IOC_CHECKPOINT, &cmd->io) ? errno : 0;
	csv_flag_raise(&cmd->finished);
	if (metered)
		pthread_join(meter, NULL);
	csv_flag_destroy(&cmd->finished);
	close(cmd->folder);
	return error;
}

static enum csv_err ask(struct command *cmd, uint32_t op)
{
	struct csv_ioctl_checkpoint *io = &cmd->io;
	struct csv_why *why = &cmd->vm->c->why;
	struct stat st;
	int error;

	io->op = op;
	error = call_csvfs(cmd);
	if (error)
		return csv_fail(why, csv_err_from_errno(error), "see csvadm status, and then csvadm vm checkpoint list",
				"csvfs has not answered: %s", strerror(error));
	/* csvadm top finds a disk's path by the inode number that the kernel has seen last. */
	for (unsigned i = 0; op != CSV_CHECKPOINT_REVERT && i < cmd->vm->ndisks; i++)
		(void)fstat(cmd->vm->disks[i].view, &st);
	if (!io->err)
		return CSV_OK;
	io->why[sizeof(io->why) - 1] = io->hint[sizeof(io->hint) - 1] = 0;
	return csv_fail(why, io->err < CSV_ERR_COUNT ? (enum csv_err)io->err : CSV_INTERNAL, io->hint, "%s", io->why);
}

/* ---- the actions ---- */

static enum csv_err leave_out(struct command *cmd, const char *path, const char *reason)
{
	if (!cmd->partial)
		return csv_fail(&cmd->vm->c->why, CSV_INVAL, "add --partial to leave it out", "%.160s %s", path,
				reason);
	csv_warning(cmd->vm->c, "%s is left out, because it %s", path, reason);
	return CSV_OK;
}

static enum csv_err check_coverage(struct command *cmd)
{
	const struct csv_ckpt_vm *vm = cmd->vm;
	enum csv_err err = CSV_OK;

	for (size_t i = 0; !err && i < json_array_size(vm->others); i++)
		err = leave_out(cmd, json_string_value(json_array_get(vm->others, i)),
				"is shared or is not a VHD or VHDX, and can have no checkpoint");
	for (size_t i = 0; !err && i < json_array_size(vm->state); i++)
		csv_warning(vm->c, "checkpoints do not cover %s", json_string_value(json_array_get(vm->state, i)));
	return err;
}

static enum csv_err create(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	struct csv_why *why = &vm->c->why;
	struct csv_ckpt ckpt = { 0 };
	struct timespec now;
	enum csv_err err = check_coverage(cmd);

	clock_gettime(CLOCK_REALTIME, &now);
	ckpt.time_ns = now.tv_sec * NS + now.tv_nsec;
	snprintf(ckpt.name, sizeof(ckpt.name), "%s", cmd->name);
	for (struct csv_ckpt_disk *d = vm->disks; !err && d < vm->disks + vm->ndisks; d++) {
		char path[PATH_MAX];
		struct stat st;

		for (unsigned i = 0; i < d->count; i++)
			if (!strcasecmp(d->checkpoints[i].name, cmd->name)) /* the files must also differ on Windows */
				return csv_fail(why, CSV_EXIST, "choose another name", "the checkpoint %s exists",
						d->checkpoints[i].name);
		if (!csv_ckpt_file_name(d, cmd->name, ckpt.file))
			return csv_fail(why, CSV_NAMETOOLONG, "choose a shorter name",
					"a file's name would be too long");
		if (!lstat(csv_ckpt_path(d, ckpt.file, path), &st))
			return csv_fail(why, CSV_EXIST, "choose another name", "%.200s exists", path);
		err = csv_ckpt_refuse_dependents(vm->c, d, d->file);
		if (!err)
			err = csv_ckpt_draft_child(d, &ckpt, why);
		add_request(cmd, d, d->file, ckpt.file);
	}
	return err ? err : ask(cmd, CSV_CHECKPOINT_CREATE);
}

static enum csv_err check_exists(struct command *cmd)
{
	for (unsigned i = 0; i < cmd->vm->ndisks; i++)
		if (csv_ckpt_named(&cmd->vm->disks[i], cmd->name))
			return CSV_OK;
	return csv_fail(&cmd->vm->c->why, CSV_NOENT, "csvadm vm checkpoint list shows them",
			"there is no checkpoint named %s", cmd->name);
}

/* BUSY if a file of the checkpoints `first` to `last`, which is about to go, lies below a defined VM's qcow2 image. */
static enum csv_err refuse_overlays(struct command *cmd, const struct csv_ckpt_disk *d, const struct csv_ckpt *first,
				    const struct csv_ckpt *last)
{
	struct csv_call *c = cmd->vm->c, quiet = *c;
	char path[PATH_MAX];

	/* Without csvlockd there is no inventory, and the volume's records below remain. */
	if (!cmd->backing_files)
		csv_vm_find_users(&quiet, CSV_VM_USES_BACKING, NULL, cmd->backing_files = json_object());
	for (const struct csv_ckpt *ckpt = first; ckpt <= last; ckpt++) {
		const char *vm =
		    json_string_value(json_object_get(cmd->backing_files, csv_ckpt_path(d, ckpt->file, path)));
		char overlay[PATH_MAX] = "";

		if (vm)
			return csv_fail(&c->why, CSV_BUSY,
					"delete that VM, or copy its disk with qemu-img convert first",
					"the qcow2 disk of the VM %s depends on %.80s", vm, ckpt->file);
		if (getxattr(path, CSV_XATTR_OVERLAYS, NULL, 0) <= 0)
			continue;
		getxattr(path, CSV_XATTR_OVERLAYS, overlay, sizeof(overlay) - 1);
		return csv_fail(&c->why, CSV_BUSY, "remove it, or copy it with qemu-img convert first",
				"the qcow2 image %.120s depends on %.80s", overlay, ckpt->file);
	}
	return CSV_OK;
}

static enum csv_err merge_away(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	enum csv_err err = check_exists(cmd);

	for (struct csv_ckpt_disk *d = vm->disks; !err && d < vm->disks + vm->ndisks; d++) {
		const struct csv_ckpt *ckpt = csv_ckpt_named(d, cmd->name);

		if (!ckpt)
			continue;
		err = csv_ckpt_refuse_dependents(vm->c, d, ckpt->file);
		if (!err)
			err = refuse_overlays(cmd, d, ckpt, ckpt);
		/* Only the merge of a lower layer of a VHDX keeps the identity that the layer's other children need. */
		if (!err && (ckpt == d->checkpoints || csv_vhd_format_of_name(d->file) == CSV_VHD_VHD))
			err = csv_ckpt_refuse_dependents(vm->c, d, csv_ckpt_above(d, ckpt));
		if (!err && ckpt == d->checkpoints)
			err = csv_ckpt_prepare_successor(d, &vm->c->why);
		add_request(cmd, d, csv_ckpt_above(d, ckpt), ckpt->file);
	}
	return err ? err : ask(cmd, CSV_CHECKPOINT_DELETE);
}

static enum csv_err revert_disk(struct command *cmd, struct csv_ckpt_disk *d)
{
	const struct csv_ckpt *ckpt = csv_ckpt_named(d, cmd->name);
	struct csv_call *c = cmd->vm->c;
	char file[CSV_CKPT_FILE_SIZE], path[PATH_MAX];
	enum csv_err err = CSV_OK;

	if (!ckpt)
		return leave_out(cmd, csv_ckpt_path(d, d->file, path), "is not part of the checkpoint");
	if (ckpt != d->checkpoints && !cmd->drop_later)
		return csv_fail(&c->why, CSV_BUSY, "add --drop-later to remove the later checkpoints",
				"the checkpoint %s is newer than %s", d->checkpoints[0].name, cmd->name);
	for (const struct csv_ckpt *later = d->checkpoints; !err && later <= ckpt; later++)
		err = csv_ckpt_refuse_dependents(c, d, csv_ckpt_above(d, later));
	if (!err && ckpt != d->checkpoints)
		err = refuse_overlays(cmd, d, d->checkpoints, ckpt - 1);
	if (!err)
		err = csv_ckpt_draft_revert(d, ckpt, &c->why);
	if (!err && csv_ckpt_file_name(d, CSV_CKPT_DRAFT, file))
		add_request(cmd, d, d->file, file);
	return err;
}

static enum csv_err revert(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	enum csv_err err = check_exists(cmd);

	if (!err && is_deleting(vm, cmd->name))
		return csv_fail(&vm->c->why, CSV_INVAL, "finish that with csvadm vm checkpoint delete",
				"the checkpoint %s is being deleted, and no longer holds its state", cmd->name);
	if (!err)
		err = check_coverage(cmd);
	for (unsigned i = 0; !err && i < vm->ndisks; i++)
		err = revert_disk(cmd, &vm->disks[i]);
	return err ? err : ask(cmd, CSV_CHECKPOINT_REVERT);
}

/* ---- the command ---- */

static enum csv_err tidy(struct csv_ckpt_vm *vm, struct csv_why *why)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; !err && i < vm->ndisks; i++)
		err = csv_ckpt_tidy(vm->c, &vm->disks[i], why);
	return err;
}

/* The open files of a VM that runs here show all its disks. */
static enum csv_err check_definition(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	unsigned line = vm->defined.def.doubtful_line;

	if (!line || vm->target.here)
		return CSV_OK;
	if (!cmd->partial)
		return csv_fail(&vm->c->why, CSV_INVAL, "correct it, or add --partial to leave that disk out",
				CSV_VMDEF_DOUBTFUL, line);
	csv_warning(vm->c, CSV_VMDEF_DOUBTFUL, line);
	return CSV_OK;
}

static enum csv_err change(struct command *cmd, enum csv_err (*action)(struct command *cmd))
{
	struct csv_ckpt_vm *vm = cmd->vm;
	struct csv_why *why = &vm->c->why, untidy;
	enum csv_err err = check_definition(cmd);

	if (!err && !vm->ndisks)
		err = csv_fail(why, CSV_INVAL, "give it a disk made by csvadm vhd create or convert",
			       "the VM has no VHD or VHDX disk that is not shared");
	if (!err)
		err = csv_ckpt_hold_disks(vm, action == revert);
	if (!err)
		err = tidy(vm, why);
	if (err)
		return err;
	err = action(cmd);
	csv_why_init(&untidy);
	if (tidy(vm, &untidy) && !err)
		csv_warning(vm->c, "%s", untidy.text);
	if (err && action == merge_away && is_deleting(vm, cmd->name)) {
		char hint[sizeof(why->hint)];

		snprintf(hint, sizeof(hint), "the disks are intact, but the checkpoint is half deleted; %.90s",
			 *why->hint ? why->hint : "run the command again");
		memcpy(why->hint, hint, sizeof(hint));
	}
	return err;
}

static enum csv_err run(struct command *cmd, json_t *given)
{
	struct csv_call *c = cmd->vm->c;
	const char *verb = c->argv[optind];
	enum csv_err (*action)(struct command * cmd) = !strcmp(verb, "create")	 ? create
						       : !strcmp(verb, "delete") ? merge_away
						       : !strcmp(verb, "revert") ? revert
										 : NULL;
	enum csv_err err;

	cmd->name = optind + 2 < c->argc ? c->argv[optind + 2] : NULL;
	if (!action && strcmp(verb, "list") != 0)
		return csv_usage(c, "'%.80s' is not create, list, delete or revert", verb);
	if (action && !cmd->name)
		return csv_usage(c, "the argument NAME is missing");
	if (cmd->name && csv_check_name(c, "checkpoint", cmd->name, CSV_CKPT_NAME_MAX))
		return CSV_USAGE;
	err = csv_vm_target(c, c->argv[optind + 1], &cmd->vm->target);
	if (!err)
		err = csv_ckpt_find_disks(cmd->vm, given);
	if (!err && action)
		err = change(cmd, action);
	else if (!err && cmd->name)
		err = check_exists(cmd);
	if (err)
		return err;
	c->result = json_object();
	csv_out_str(c->result, "vm", cmd->vm->target.name);
	if (action == create || action == merge_away)
		json_object_set_new(c->result, "held_ms", json_real((double)cmd->io.held_us / 1000));
	describe(cmd->vm, action == merge_away || action == revert ? NULL : cmd->name);
	return CSV_OK;
}

enum csv_err csv_cmd_vm_checkpoint(struct csv_call *c)
{
	struct command cmd = { .vm = calloc(1, sizeof(*cmd.vm)) };
	json_t *given;
	enum csv_err err;

	if (!cmd.vm)
		return CSV_NOMEM;
	cmd.vm->c = c;
	given = json_array();
	for (int option; (option = csv_next_option(c)) >= 0;) {
		cmd.partial |= option == 'p';
		cmd.drop_later |= option == 'l';
		if (option == 'd')
			json_array_append_new(given, json_string_nocheck(optarg));
	}
	err = run(&cmd, given);
	json_decref(given);
	json_decref(cmd.backing_files);
	csv_ckpt_free(cmd.vm);
	return err;
}
