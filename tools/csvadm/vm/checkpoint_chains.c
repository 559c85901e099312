/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checkpoints that are parents of a VHD or VHDX.  Each action prepares files that change nothing yet, has csvfs
 * exchange the names of all disks, and tidies up.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/thread.h"
#include "lib/base/try.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/vm/checkpoint.h"

#define NS 1000000000ll
#define PROGRESS_NS 200000000ull

struct command {
	struct csv_ckpt_vm *vm;
	struct csv_ioctl_checkpoint io;
	struct csv_flag finished;
};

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
	int folder = open(cmd->vm->disks->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct stat st;

	while (folder >= 0 && !csv_flag_wait(&cmd->finished, csv_mono_ns() + PROGRESS_NS)) {
		for (unsigned i = 0; i < cmd->vm->ndisks; i++) {
			io.disk[0].inode = fstat(cmd->vm->disks[i].view, &st) ? 0 : st.st_ino;
			if (!ioctl(folder, CSV_IOC_CHECKPOINT, &io) && io.permille)
				break;
		}
		csv_progress_line("merging: %u%%", io.permille / 10);
	}
	csv_progress_clear();
	if (folder >= 0)
		close(folder);
	return NULL;
}

static enum csv_err send_create(void *arg, bool on_cue)
{
	struct command *cmd = arg;

	cmd->io.op = on_cue ? CSV_CHECKPOINT_CREATE_ON_CUE : CSV_CHECKPOINT_CREATE;
	return csv_ckpt_ask(cmd->vm, cmd->vm->disks->folder, &cmd->io);
}

static enum csv_err ask(struct command *cmd, uint32_t op)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	struct csv_ckpt_request create = { send_create, cmd, vm->disks->folder, vm->disks->view };
	pthread_t meter;
	struct stat st;
	bool metered;
	enum csv_err err;

	cmd->io.op = op;
	csv_flag_init(&cmd->finished);
	metered = op == CSV_CHECKPOINT_DELETE && isatty(STDERR_FILENO) && !csv_thread_start(&meter, show_progress, cmd);
	err = op == CSV_CHECKPOINT_CREATE ? csv_ckpt_send_frozen(vm, &create)
					  : csv_ckpt_ask(vm, vm->disks->folder, &cmd->io);
	csv_flag_raise(&cmd->finished);
	if (metered)
		pthread_join(meter, NULL);
	csv_flag_destroy(&cmd->finished);
	/* csvadm top finds a disk's path by the inode number that the kernel has seen last. */
	for (unsigned i = 0; op != CSV_CHECKPOINT_REVERT && i < vm->ndisks; i++)
		(void)fstat(vm->disks[i].view, &st);
	return err;
}

/* ---- the actions ---- */

static enum csv_err check_coverage(struct command *cmd)
{
	const struct csv_ckpt_vm *vm = cmd->vm;
	enum csv_err err = CSV_OK;

	for (size_t i = 0; !err && i < json_array_size(vm->others); i++)
		err = csv_ckpt_leave_out(
		    cmd->vm, json_string_value(json_array_get(vm->others, i)),
		    vm->has_clones
			? "is not a private VHD or VHDX, which it must be until the older checkpoints are deleted"
			: "is shared, or is not a VHD or VHDX and needs csvadm volume upgrade");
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
	snprintf(ckpt.name, sizeof(ckpt.name), "%s", cmd->vm->name);
	snprintf(ckpt.vm, sizeof(ckpt.vm), "%s", vm->target.name);
	for (struct csv_ckpt_disk *d = vm->disks; !err && d < vm->disks + vm->ndisks; d++) {
		char path[PATH_MAX];
		struct stat st;

		for (unsigned i = 0; i < d->count; i++)
			if (!strcasecmp(d->checkpoints[i].name,
					cmd->vm->name)) /* the files must also differ on Windows */
				return csv_fail(why, CSV_EXIST, "choose another name", "the checkpoint %s exists",
						d->checkpoints[i].name);
		if (!csv_ckpt_file_name(d->file, cmd->vm->name, ckpt.file))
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

/* For the files of the checkpoints `first` to `last`, which are about to go. */
static enum csv_err refuse_overlays(struct command *cmd, const struct csv_ckpt_disk *d, const struct csv_ckpt *first,
				    const struct csv_ckpt *last)
{
	for (const struct csv_ckpt *ckpt = first; ckpt <= last; ckpt++)
		TRY(csv_ckpt_refuse_overlays(cmd->vm, d->folder, ckpt->file));
	return CSV_OK;
}

static enum csv_err merge_away(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	enum csv_err err = CSV_OK;

	for (struct csv_ckpt_disk *d = vm->disks; !err && d < vm->disks + vm->ndisks; d++) {
		const struct csv_ckpt *ckpt = csv_ckpt_named(d, cmd->vm->name);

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
	const struct csv_ckpt *ckpt = csv_ckpt_named(d, cmd->vm->name);
	struct csv_call *c = cmd->vm->c;
	char file[CSV_CKPT_FILE_SIZE], path[PATH_MAX];
	enum csv_err err = CSV_OK;

	if (!ckpt)
		return csv_ckpt_leave_out(cmd->vm, csv_ckpt_path(d, d->file, path), "is not part of the checkpoint");
	if (ckpt != d->checkpoints && !cmd->vm->drop_later)
		return csv_fail(&c->why, CSV_BUSY, "add --drop-later to remove the later checkpoints",
				"the checkpoint %s is newer than %s", d->checkpoints[0].name, cmd->vm->name);
	for (const struct csv_ckpt *later = d->checkpoints; !err && later <= ckpt; later++)
		err = csv_ckpt_refuse_dependents(c, d, csv_ckpt_above(d, later));
	if (!err && ckpt != d->checkpoints)
		err = refuse_overlays(cmd, d, d->checkpoints, ckpt - 1);
	if (!err)
		err = csv_ckpt_draft_revert(d, ckpt, &c->why);
	if (!err && csv_ckpt_file_name(d->file, CSV_CKPT_DRAFT, file))
		add_request(cmd, d, d->file, file);
	return err;
}

static enum csv_err revert(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	enum csv_err err = check_coverage(cmd);

	for (unsigned i = 0; !err && i < vm->ndisks; i++)
		err = revert_disk(cmd, &vm->disks[i]);
	return err ? err : ask(cmd, CSV_CHECKPOINT_REVERT);
}

static enum csv_err tidy(struct csv_ckpt_vm *vm, struct csv_why *why)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; !err && i < vm->ndisks; i++)
		err = csv_ckpt_tidy(vm->c, &vm->disks[i], why);
	return err;
}

static enum csv_err change(struct command *cmd, enum csv_err (*action)(struct command *cmd))
{
	struct csv_ckpt_vm *vm = cmd->vm;
	struct csv_why *why = &vm->c->why, untidy;
	enum csv_err err;

	if (!vm->ndisks)
		return csv_fail(why, CSV_INVAL, "for other formats, run csvadm volume upgrade",
				"the VM has no VHD or VHDX disk that is not shared");
	TRY(csv_ckpt_hold_disks(vm, action == revert));
	TRY(tidy(vm, why));
	if (action != create)
		TRY(csv_ckpt_check_exists(vm));
	err = action(cmd);
	csv_why_init(&untidy);
	if (tidy(vm, &untidy) && !err)
		csv_warning(vm->c, "%s", untidy.text);
	if (err && action == merge_away && csv_ckpt_is_deleting(vm, cmd->vm->name)) {
		char hint[sizeof(why->hint)];

		snprintf(hint, sizeof(hint), "the disks are intact, but the checkpoint is half deleted; %.90s",
			 *why->hint ? why->hint : "run the command again");
		memcpy(why->hint, hint, sizeof(hint));
	}
	return err;
}

enum csv_err csv_ckpt_change_chains(struct csv_ckpt_vm *vm, enum csv_ckpt_action action)
{
	struct command cmd = { .vm = vm };

	return change(&cmd, action == CSV_CKPT_CREATE ? create : action == CSV_CKPT_DELETE ? merge_away : revert);
}
