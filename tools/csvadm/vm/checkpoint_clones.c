/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checkpoints that are clones.  One node makes all changes of a command, so after a crash its journal has a prefix of
 * them.
 *
 * create   1. Record the checkpoint as unfinished on each part.  2. Clone all parts at one instant.  3. Name the
 * clones.
 *          4. Finish the records.  The checkpoint exists from the first of these on.
 * delete   1. Record it as deleting.  2. Remove each clone, and then its record.
 * revert   1. Clone the checkpoint's files under the name CSV_CKPT_DRAFT.  2. Have csvfs exchange all names in one
 *          transaction.  3. Remove the old disks.
 *
 * Each action first tidies up after an interrupted one.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vm/checkpoint.h"
#include "tools/csvadm/volume/clones.h"
#include "vm/owner.h"

#define NS 1000000000ll
#define OWN_XATTRS "user.csvfs."
#define CLOSE_TRIES 100 /* csvfs learns of a close only after close(2) has returned */
#define RETRY_MS 20
#define TPM_TRIES 3

/* What a command has open of a part. */
struct work {
	struct csv_ckpt_part *part;
	int live;	   /* the file that the VM uses; -1 if the TPM has none yet */
	int source, clone; /* `source` is the checkpoint's file in a revert */
	struct csv_vhd_file *guards[2];
};

struct command {
	struct csv_ckpt_vm *vm;
	struct csv_why *why;
	unsigned count;
	struct work work[CSV_CHECKPOINT_DISKS_MAX];
};

#define each_work(w, cmd) for (struct work *w = (cmd)->work; w < (cmd)->work + (cmd)->count; w++)

static int live_folder(const struct csv_ckpt_part *p)
{
	return p->is_tpm ? p->fd : p->dir;
}

static const char *live_name(const struct csv_ckpt_part *p)
{
	return p->is_tpm ? CSV_CKPT_TPM_FILE : p->file;
}

static const char *path_of(const struct csv_ckpt_part *p)
{
	static char path[PATH_MAX + CSV_CKPT_FILE_SIZE];

	snprintf(path, sizeof(path), "%.4095s/%.239s", p->folder, p->file);
	return path;
}

static void close_file(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

static enum csv_err begin_work(struct command *cmd, struct csv_ckpt_part *p, struct work **out)
{
	struct work *w = *out = &cmd->work[cmd->count++];
	struct stat st;

	*w = (struct work){ .part = p, .source = -1, .clone = -1 };
	w->live = p->is_tpm ? openat(p->fd, CSV_CKPT_TPM_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
			    : fcntl(p->fd, F_DUPFD_CLOEXEC, 0);
	if (w->live < 0)
		return errno == ENOENT ? CSV_OK : csv_ckpt_fail(cmd->why, "open", path_of(p));
	if (p->is_tpm && (fstat(w->live, &st) || !S_ISREG(st.st_mode) || st.st_nlink > 1))
		return csv_fail(cmd->why, CSV_INVAL, "", "the state in %.160s is not a file with one name", path_of(p));
	return CSV_OK;
}

static void end_work(struct command *cmd)
{
	each_work(w, cmd) {
		close_file(&w->live);
		close_file(&w->source);
		close_file(&w->clone);
		for (int i = 0; i < 2; i++)
			if (w->guards[i])
				w->guards[i]->ops->close(w->guards[i]);
	}
	cmd->count = 0;
}

static enum csv_err open_clone(struct command *cmd, struct work *w)
{
	w->clone = openat(w->part->dir, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
	return w->clone < 0 ? csv_ckpt_fail(cmd->why, "create a clone of", w->part->file) : CSV_OK;
}

static enum csv_err clone_all(struct command *cmd, uint32_t flags)
{
	struct csv_clone_pair pairs[CSV_CHECKPOINT_DISKS_MAX];
	unsigned count = 0;

	each_work(w, cmd)
		if (w->source >= 0 || w->live >= 0)
			pairs[count++] =
			    (struct csv_clone_pair){ w->source >= 0 ? w->source : w->live, w->clone, w->part->file };
	return csv_clone_pairs(cmd->vm->parts->dir, pairs, count, flags, &cmd->vm->held_us, cmd->why);
}

/* The clone gets the rights of the live file, without the attributes in `drop`.  Returns 0, or -1 with errno. */
static int copy_rights(const struct work *w, const char *const drop[])
{
	struct stat st;

	if (w->live < 0)
		return fstat(w->part->fd, &st) || fchown(w->clone, st.st_uid, st.st_gid);
	if (csv_draft_copy_rights(w->live, w->clone, OWN_XATTRS))
		return -1;
	for (; *drop && !geteuid(); drop++) /* Only root can see these, and so only root has copied them. */
		if (fremovexattr(w->clone, *drop) && errno != ENODATA)
			return -1;
	return 0;
}

/* ---- tidying ---- */

static enum csv_err read_all(struct csv_ckpt_vm *vm, struct csv_why *why)
{
	csv_ckpt_each_part(p, vm)
		TRY(csv_ckpt_part_read(p, why));
	return CSV_OK;
}

static enum csv_err tidy(struct csv_ckpt_vm *vm, struct csv_why *why)
{
	char draft[CSV_CKPT_FILE_SIZE];
	struct stat st;

	TRY(read_all(vm, why));
	csv_ckpt_each_part(p, vm) {
		for (struct csv_ckpt *ckpt = p->checkpoints; ckpt < p->checkpoints + p->count; ckpt++) {
			if (!ckpt->unfinished)
				continue;
			ckpt->unfinished = !csv_ckpt_is_clone(vm, ckpt->name);
			TRY(ckpt->unfinished ? csv_ckpt_part_remove(p, ckpt, why) : csv_ckpt_part_record(p, ckpt, why));
		}
		if (csv_ckpt_file_name(live_name(p), CSV_CKPT_DRAFT, draft))
			unlinkat(live_folder(p), draft, 0);
		/* An empty file stands for a TPM that had never run. */
		if (p->is_tpm && !*vm->target.node && !fstatat(p->fd, CSV_CKPT_TPM_FILE, &st, AT_SYMLINK_NOFOLLOW) &&
		    !st.st_size)
			unlinkat(p->fd, CSV_CKPT_TPM_FILE, 0);
	}
	return read_all(vm, why);
}

static enum csv_err check_coverage(struct csv_ckpt_vm *vm)
{
	for (size_t i = 0; i < json_array_size(vm->outside); i++) {
		const json_t *path = json_array_get(vm->outside, i);
		bool is_state = false;

		for (size_t k = 0; k < json_array_size(vm->state); k++)
			is_state |= json_equal(path, json_array_get(vm->state, k));
		if (is_state)
			csv_warning(vm->c, "checkpoints do not cover %s, which is not on the volume of the disks",
				    json_string_value(path));
		else
			TRY(csv_ckpt_leave_out(
			    vm, json_string_value(path),
			    "is shared, is a LUN or is not on the volume, and can have no checkpoint"));
	}
	return CSV_OK;
}

/* ---- create ---- */

/* A fixed VHD or VHDX has always lost its guarantee by a checkpoint, so that needs no --thin. */
static enum csv_err check_space(struct csv_ckpt_vm *vm, struct csv_ckpt_part *p)
{
	enum csv_space space = vm->thin || p->is_tpm || p->count ? CSV_SPACE_THIN : csv_space_of(p->fd);

	p->left_out = space == CSV_SPACE_RESERVED && !p->is_container;
	if (p->left_out && !vm->partial)
		return csv_fail(
		    &vm->c->why, CSV_INVAL, "add --thin to accept that",
		    "the space of %.100s is reserved, but while it has a checkpoint a full volume can pause the VM",
		    p->file);
	if (p->left_out)
		return csv_ckpt_leave_out(vm, path_of(p), "has reserved space, and --thin is not given");
	if (space != CSV_SPACE_THIN)
		csv_warning(vm->c, "while %s has a checkpoint, its writes need free space", p->file);
	return CSV_OK;
}

/* A clone of such a file could not be read either.  `file` is the disk or one of its checkpoints. */
static enum csv_err check_parents(struct csv_ckpt_vm *vm, const struct csv_ckpt_part *p, const char *file)
{
	char path[PATH_MAX + CSV_CKPT_FILE_SIZE];
	struct csv_chain chain;
	enum csv_err err;

	if (!p->is_container || *vm->target.node)
		return CSV_OK;
	snprintf(path, sizeof(path), "%.4095s/%.239s", p->folder, file);
	err = csv_chain_open_container(&chain, path, CSV_CHAIN_PEEK, NULL);
	if (csv_chain_close(&chain, err, NULL) != CSV_NOENT)
		return CSV_OK;
	return csv_fail(&vm->c->why, CSV_NOENT, "csvadm vhd check names it", "a parent of %.160s is missing", path);
}

static enum csv_err check_name(struct csv_ckpt_vm *vm, struct csv_ckpt_part *p)
{
	char file[CSV_CKPT_FILE_SIZE];
	struct stat st;

	for (unsigned i = 0; i < p->count; i++)
		if (!strcasecmp(p->checkpoints[i].name, vm->name)) /* the files must also differ on Windows */
			return csv_fail(&vm->c->why, CSV_EXIST, "choose another name", "the checkpoint %s exists",
					p->checkpoints[i].name);
	if (p->count == CSV_CKPT_CLONES_MAX)
		return csv_fail(&vm->c->why, CSV_INVAL, "delete one", "the VM has %u checkpoints", p->count);
	if (!csv_ckpt_file_name(p->file, vm->name, file))
		return csv_fail(&vm->c->why, CSV_NAMETOOLONG, "choose a shorter name",
				"a file's name would be too long");
	if (!fstatat(p->dir, file, &st, AT_SYMLINK_NOFOLLOW))
		return csv_fail(&vm->c->why, CSV_EXIST, "choose another name", "%.100s/%.100s exists", p->folder, file);
	return CSV_OK;
}

static enum csv_err publish(struct command *cmd, struct work *w, struct csv_ckpt *ckpt)
{
	static const char *const of_the_live_file[] = { CSV_XATTR_GENERATION, CSV_XATTR_RUN,   CSV_XATTR_REPLACED,
							CSV_XATTR_REPLACES,   CSV_XATTR_OWNER, NULL };
	char mark[400], size[24];
	struct stat st;
	int length = snprintf(mark, sizeof(mark), "%" PRId64 "/%s/%s", ckpt->time_ns, ckpt->name, cmd->vm->target.name);

	csv_ckpt_file_name(w->part->file, ckpt->name, ckpt->file);
	if (copy_rights(w, of_the_live_file) || fsetxattr(w->clone, CSV_XATTR_SNAPSHOT, mark, (size_t)length, 0) ||
	    fstat(w->clone, &st) ||
	    fsetxattr(w->clone, CSV_XATTR_SNAPSHOT_SIZE, size, (size_t)sprintf(size, "%jd", (intmax_t)st.st_size), 0) ||
	    fchmod(w->clone, st.st_mode & (S_IRUSR | S_IRGRP | S_IROTH)) ||
	    csv_link_unnamed(w->clone, w->part->dir, ckpt->file))
		return csv_ckpt_fail(cmd->why, "create", ckpt->file);
	csv_vm_inherit_owner(w->part->handle, w->clone);
	return CSV_OK;
}

static enum csv_err send_clones(void *cmd, bool on_cue)
{
	return clone_all(cmd, CSV_CLONE_THIN | (on_cue ? CSV_CLONE_ON_CUE : 0));
}

/* swtpm replaces its file at each change, so the open one may have become outdated while csvfs took its locks. */
static bool has_outdated_tpm(struct command *cmd)
{
	struct stat opened, named;

	each_work(w, cmd)
		if (w->part->is_tpm && !fstatat(w->part->fd, CSV_CKPT_TPM_FILE, &named, AT_SYMLINK_NOFOLLOW) &&
		    (fstat(w->live, &opened) || opened.st_ino != named.st_ino))
			return true;
	return false;
}

static enum csv_err clone_frozen(struct command *cmd)
{
	struct csv_ckpt_request request = { send_clones, cmd, cmd->vm->parts->folder, -1 };

	csv_ckpt_each_part(p, cmd->vm) {
		struct work *w;

		if (p->left_out)
			continue;
		TRY(begin_work(cmd, p, &w));
		TRY(open_clone(cmd, w));
		if (request.file < 0 && w->live >= 0)
			request.file = w->clone;
	}
	if (!cmd->count)
		return csv_fail(cmd->why, CSV_INVAL, "add --thin", "all disks have been left out");
	return csv_ckpt_send_frozen(cmd->vm, &request);
}

static enum csv_err clone_one_instant(struct command *cmd)
{
	for (unsigned tries = 0; tries < TPM_TRIES; tries++) {
		end_work(cmd);
		TRY(clone_frozen(cmd));
		if (!has_outdated_tpm(cmd))
			return CSV_OK;
	}
	csv_warning(cmd->vm->c, "the TPM keeps changing, so its state in the checkpoint may be older than the disks");
	return CSV_OK;
}

static enum csv_err create(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	struct csv_ckpt ckpt = { .unfinished = true };
	struct timespec now;

	csv_ckpt_each_part(p, vm) {
		TRY(check_name(vm, p));
		TRY(check_parents(vm, p, p->file));
	}
	TRY(check_coverage(vm));
	csv_ckpt_each_part(p, vm)
		TRY(check_space(vm, p));
	clock_gettime(CLOCK_REALTIME, &now);
	ckpt.time_ns = now.tv_sec * NS + now.tv_nsec;
	/* The list and --drop-later go by the time, and the nodes' clocks may differ. */
	csv_ckpt_each_part(p, vm)
		for (unsigned i = 0; i < p->count; i++)
			if (p->checkpoints[i].time_ns >= ckpt.time_ns && p->checkpoints[i].time_ns < INT64_MAX)
				ckpt.time_ns = p->checkpoints[i].time_ns + 1;
	snprintf(ckpt.name, sizeof(ckpt.name), "%s", vm->name);
	csv_mind_signals();
	csv_ckpt_each_part(p, vm)
		if (!p->left_out)
			TRY(csv_ckpt_part_record(p, &ckpt, cmd->why));
	TRY(clone_one_instant(cmd));
	each_work(w, cmd)
		TRY(publish(cmd, w, &ckpt));
	ckpt.unfinished = false;
	each_work(w, cmd)
		TRY(csv_ckpt_part_record(w->part, &ckpt, cmd->why));
	return CSV_OK;
}

/* ---- delete ---- */

static enum csv_err delete_named(struct csv_ckpt_vm *vm, const char *name)
{
	csv_ckpt_each_part(p, vm)
		if (csv_ckpt_part_named(p, name))
			TRY(csv_ckpt_refuse_overlays(vm, p->folder, csv_ckpt_part_named(p, name)->file));
	for (int removes = 0; removes < 2; removes++) {
		csv_ckpt_each_part(p, vm) {
			struct csv_ckpt *ckpt = csv_ckpt_part_named(p, name);

			if (!ckpt)
				continue;
			ckpt->deleting = true;
			TRY(removes ? csv_ckpt_part_remove(p, ckpt, &vm->c->why)
				    : csv_ckpt_part_record(p, ckpt, &vm->c->why));
		}
	}
	return CSV_OK;
}

/* The disks can be written in place again where nothing shares their blocks.  If this fails, csvfs does it later. */
static void settle(struct csv_ckpt_vm *vm)
{
	csv_ckpt_each_part(p, vm)
		if (!p->is_tpm)
			csv_clone_pairs(p->dir, &(struct csv_clone_pair){ p->fd, -1, p->file }, 1, CSV_CLONE_SETTLE,
					NULL, NULL);
}

/* ---- revert ---- */

/* The records of the checkpoints, and the choice about the space, stay with the disk's name. */
static int copy_records(const struct work *w)
{
	static char keys[XATTR_LIST_MAX];
	ssize_t total = w->part->is_tpm ? 0 : flistxattr(w->live, keys, sizeof(keys)), length;
	char value[256];

	for (const char *key = keys; key < keys + total; key += strlen(key) + 1) {
		if (strncmp(key, CSV_XATTR_SNAPSHOT_RECORD, strlen(CSV_XATTR_SNAPSHOT_RECORD)) != 0 &&
		    strcmp(key, CSV_XATTR_THIN) != 0)
			continue;
		length = fgetxattr(w->live, key, value, sizeof(value));
		if (length < 0 || fsetxattr(w->clone, key, value, (size_t)length, 0))
			return -1;
	}
	return total < 0 ? -1 : 0;
}

/* The lease keeps VMs away.  *st is the status of the file that must have this name. */
static enum csv_err guard(struct command *cmd, struct work *w, const char *name, const struct stat *st,
			  struct csv_vhd_file **f)
{
	char path[PATH_MAX];
	struct csv_why cause;
	struct stat opened;
	enum csv_err err;

	snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", live_folder(w->part), name);
	csv_why_init(&cause);
	err = csv_guard_open(path, true, f, &cause);
	if (err) {
		*f = NULL;
		return csv_chain_fail(cmd->why, err, "replace", path_of(w->part), &cause);
	}
	if (fstat(csv_vhd_file_fd(*f), &opened) || opened.st_dev != st->st_dev || opened.st_ino != st->st_ino)
		return csv_fail(cmd->why, CSV_BUSY, "try again", "another program has just replaced %.200s", name);
	return CSV_OK;
}

static enum csv_err begin_revert(struct command *cmd, struct csv_ckpt_part *p, const struct csv_ckpt *ckpt)
{
	struct stat st;
	struct work *w;

	if (p->is_tpm && !mknodat(p->fd, CSV_CKPT_TPM_FILE, S_IFREG | 0600, 0) && !fstat(p->fd, &st) &&
	    fchownat(p->fd, CSV_CKPT_TPM_FILE, st.st_uid, st.st_gid, AT_SYMLINK_NOFOLLOW))
		return csv_ckpt_fail(cmd->why, "write", path_of(p));
	TRY(check_parents(cmd->vm, p, ckpt->file));
	TRY(begin_work(cmd, p, &w));
	if (fstat(w->live, &st))
		return csv_ckpt_fail(cmd->why, "open", path_of(p));
	if (st.st_nlink > 1)
		return csv_fail(cmd->why, CSV_INVAL, "remove its other names", "%.200s has hard links", p->file);
	TRY(guard(cmd, w, live_name(p), &st, &w->guards[0]));
	w->source = csv_ckpt_part_open_clone(p, ckpt);
	return w->source < 0 ? csv_ckpt_fail(cmd->why, "open", ckpt->file) : open_clone(cmd, w);
}

/* An image that its name does not show to be one must have a lease under its new inode too. */
static void mark_like_live(struct work *w, const char *draft)
{
	struct csv_ioctl_image image;
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", live_folder(w->part), draft);
	if (csv_image_look(w->live, &image, NULL) || !image.image)
		return;
	for (int tries = 0; tries < CLOSE_TRIES && csv_image_ask(path, CSV_IMAGE_MARK, &image, NULL) == CSV_BUSY;
	     tries++)
		poll(NULL, 0, RETRY_MS);
}

static enum csv_err prepare_exchange(struct command *cmd, struct work *w, struct csv_ioctl_checkpoint_disk *request)
{
	static const char *const of_the_old_state[] = { CSV_XATTR_GENERATION, CSV_XATTR_RUN, NULL };
	struct stat st, folder;

	snprintf(request->name, sizeof(request->name), "%s", live_name(w->part));
	if (!csv_ckpt_file_name(request->name, CSV_CKPT_DRAFT, request->other))
		return csv_fail(cmd->why, CSV_NAMETOOLONG, "rename it", "the name of the disk is too long");
	if (copy_records(w) || copy_rights(w, of_the_old_state) || fstat(w->clone, &st) ||
	    fstat(live_folder(w->part), &folder) || csv_link_unnamed(w->clone, live_folder(w->part), request->other))
		return csv_ckpt_fail(cmd->why, "create", request->other);
	request->inode = folder.st_ino;
	close_file(&w->clone);
	mark_like_live(w, request->other);
	return guard(cmd, w, request->other, &st, &w->guards[1]);
}

/*
 * Release 0.2.0 reverted only VHD and VHDX disks, and needed --partial if a definition had other disks too.  If nothing
 * else calls for that option, the command comes from a script for that release, which expects the rest to stay.
 */
static void keep_what_0_2_kept(struct csv_ckpt_vm *vm)
{
	if (!vm->partial || vm->needs_partial || !vm->has_definition || !vm->ndisks || !json_array_size(vm->others))
		return;
	csv_ckpt_each_part(p, vm) {
		p->left_out = !p->is_container;
		if (p->left_out)
			csv_warning(vm->c,
				    "%.100s is left out, because --partial reverts only VHD and VHDX disks here, as in "
				    "release 0.2.0; without it, all is reverted",
				    p->file);
	}
}

static enum csv_err exchange(struct command *cmd)
{
	static struct csv_ioctl_checkpoint io;
	struct csv_ckpt_vm *vm = cmd->vm;

	TRY(check_coverage(vm));
	csv_ckpt_each_part(p, vm) {
		p->left_out = !csv_ckpt_part_named(p, vm->name);
		if (p->left_out)
			TRY(csv_ckpt_leave_out(vm, path_of(p), "is not part of the checkpoint"));
	}
	keep_what_0_2_kept(vm);
	csv_mind_signals();
	csv_ckpt_each_part(p, vm)
		if (!p->left_out)
			TRY(begin_revert(cmd, p, csv_ckpt_part_named(p, vm->name)));
	TRY(clone_all(cmd, CSV_CLONE_THIN));
	io = (struct csv_ioctl_checkpoint){ .op = CSV_CHECKPOINT_EXCHANGE };
	each_work(w, cmd)
		TRY(prepare_exchange(cmd, w, &io.disk[io.ndisks++]));
	TRY(csv_ckpt_ask(vm, vm->parts->folder, &io));
	/* From here on the parts are the new files.  The descriptors keep their numbers. */
	each_work(w, cmd) {
		int fd = w->part->is_tpm
			     ? -1
			     : openat(w->part->dir, w->part->file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

		if (fd >= 0)
			dup3(fd, w->part->fd, O_CLOEXEC);
		close_file(&fd);
	}
	return CSV_OK;
}

static enum csv_err revert(struct command *cmd)
{
	struct csv_ckpt_vm *vm = cmd->vm;
	int64_t time_ns = INT64_MAX; /* newer checkpoints are dropped */

	csv_ckpt_each_part(p, vm)
		if (vm->drop_later && csv_ckpt_part_named(p, vm->name))
			time_ns = csv_ckpt_part_named(p, vm->name)->time_ns;
	csv_ckpt_each_part(p, vm)
		for (unsigned i = 0; i < p->count; i++)
			if (p->checkpoints[i].time_ns > time_ns)
				TRY(csv_ckpt_refuse_overlays(vm, p->folder, p->checkpoints[i].file));
	TRY(exchange(cmd));
	csv_ckpt_each_part(p, vm)
		for (unsigned i = 0; i < p->count; i++)
			if (p->checkpoints[i].time_ns > time_ns && !p->checkpoints[i].deleting)
				TRY(delete_named(vm, p->checkpoints[i].name));
	return CSV_OK;
}

/* ---- all actions ---- */

enum csv_err csv_ckpt_change_clones(struct csv_ckpt_vm *vm, enum csv_ckpt_action action)
{
	struct command cmd = { .vm = vm, .why = &vm->c->why };
	struct csv_why untidy;
	enum csv_err err;

	TRY(csv_ckpt_hold_parts(vm, action));
	TRY(tidy(vm, cmd.why));
	if (action != CSV_CKPT_CREATE)
		TRY(csv_ckpt_check_exists(vm));
	err = action == CSV_CKPT_CREATE	  ? create(&cmd)
	      : action == CSV_CKPT_REVERT ? revert(&cmd)
					  : delete_named(vm, vm->name);
	end_work(&cmd);
	csv_why_init(&untidy);
	if (tidy(vm, &untidy) && !err)
		csv_warning(vm->c, "%s", untidy.text);
	if (!err && fsync(vm->parts->dir))
		err = csv_ckpt_fail(cmd.why, "sync", vm->parts->folder);
	if (action == CSV_CKPT_DELETE || (err && action == CSV_CKPT_CREATE && err != CSV_EXIST))
		settle(vm);
	return err;
}
