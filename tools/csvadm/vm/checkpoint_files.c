/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A checkpoint is recorded on its child, which is a new file: "my parent is FILE, the checkpoint NAME of TIME".  So the
 * exchange of names that creates or deletes a checkpoint also changes the list.  Before a create and after a delete the
 * child has its parent's name.  A file that is recorded as its own parent therefore holds nothing, and is removed.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/disk.h"
#include "lib/base/files.h"
#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/vm/checkpoint.h"

#define OWN_XATTRS "user.csvfs."
#define DROPPED_MAX (CSV_VHD_DEPTH_MAX * CSV_CKPT_FILE_SIZE)
#define WRITE_BITS (S_IWUSR | S_IWGRP | S_IWOTH)

char *csv_ckpt_path(const struct csv_ckpt_disk *d, const char *file, char path[PATH_MAX])
{
	if (snprintf(path, PATH_MAX, "%s/%s", d->folder, file) >= PATH_MAX)
		*path = 0;
	return path;
}

bool csv_ckpt_file_name(const char *disk, const char *name, char file[CSV_CKPT_FILE_SIZE])
{
	const char *suffix = strrchr(disk, '.') ?: strchr(disk, 0);

	return snprintf(file, CSV_CKPT_FILE_SIZE, "%.*s.%s%s", (int)(suffix - disk), disk, name, suffix) <
	       (int)CSV_CKPT_FILE_SIZE;
}

/* The folder may be a user's, so a name must not lead root to a file elsewhere.  Returns -1 with errno. */
static int open_file(const struct csv_ckpt_disk *d, const char *file)
{
	char path[PATH_MAX];
	int fd = open(csv_ckpt_path(d, file, path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || (!fstat(fd, &st) && S_ISREG(st.st_mode) && st.st_nlink == 1))
		return fd;
	close(fd);
	errno = EMLINK;
	return -1;
}

/* ---- reading ---- */

/* False, with errno, if the file has no such attribute. */
static bool read_text(const struct csv_ckpt_disk *d, const char *file, const char *key, char *text, size_t size)
{
	char path[PATH_MAX];
	ssize_t length = lgetxattr(csv_ckpt_path(d, file, path), key, text, size - 1);

	text[length < 0 ? 0 : length] = 0;
	return length >= 0;
}

/* The checkpoint that is the parent of `child`. */
static bool read_record(const struct csv_ckpt_disk *d, const char *child, struct csv_ckpt *ckpt)
{
	char text[400], *name;
	int end = 0;

	*ckpt = (struct csv_ckpt){ 0 };
	if (!read_text(d, child, CSV_XATTR_CHECKPOINT, text, sizeof(text)))
		return false;
	read_text(d, child, CSV_XATTR_CHECKPOINT_VM, ckpt->vm, sizeof(ckpt->vm));
	ckpt->time_ns = strtoll(text, &name, 10);
	errno = ENODATA;
	return sscanf(name, "/%63[^/]/%239[^/]%n", ckpt->name, ckpt->file, &end) == 2 && !name[end] &&
	       csv_name_ok(ckpt->name, CSV_CKPT_NAME_MAX) && csv_vhd_format_of_name(ckpt->file) != CSV_VHD_RAW;
}

static bool is_in_chain(const struct csv_ckpt_disk *d, const char *file)
{
	bool found = !strcmp(file, d->file);

	for (unsigned i = 0; i < d->count; i++)
		found |= !strcmp(file, d->checkpoints[i].file);
	return found;
}

const char *csv_ckpt_above(const struct csv_ckpt_disk *d, const struct csv_ckpt *ckpt)
{
	return ckpt == d->checkpoints ? d->file : ckpt[-1].file;
}

enum csv_err csv_ckpt_read(struct csv_ckpt_disk *d, struct csv_why *why)
{
	for (d->count = 0; d->count < CSV_VHD_DEPTH_MAX; d->count++) {
		struct csv_ckpt *ckpt = &d->checkpoints[d->count];
		char path[PATH_MAX], mark[CSV_CKPT_FILE_SIZE];
		struct stat st;

		if (!read_record(d, csv_ckpt_above(d, ckpt), ckpt))
			return errno == ENODATA || errno == ERANGE
				   ? CSV_OK
				   : csv_ckpt_fail(why, "read", csv_ckpt_above(d, ckpt));
		if (lstat(csv_ckpt_path(d, ckpt->file, path), &st))
			return errno == ENOENT ? CSV_OK : csv_ckpt_fail(why, "read", ckpt->file);
		if (!S_ISREG(st.st_mode) || is_in_chain(d, ckpt->file))
			break;
		ckpt->allocated = (uint64_t)st.st_blocks * 512;
		read_text(d, ckpt->file, CSV_XATTR_DELETING, mark, sizeof(mark));
		ckpt->deleting = !strcmp(mark, ckpt->file);
	}
	return CSV_OK;
}

struct csv_ckpt *csv_ckpt_named(struct csv_ckpt_disk *d, const char *name)
{
	for (unsigned i = 0; i < d->count; i++)
		if (!strcmp(d->checkpoints[i].name, name))
			return &d->checkpoints[i];
	return NULL;
}

enum csv_err csv_ckpt_refuse_dependents(struct csv_call *c, const struct csv_ckpt_disk *d, const char *file)
{
	json_t *paths = json_array();
	char path[PATH_MAX];
	enum csv_err err = csv_children_add(c, csv_ckpt_path(d, file, path), paths);

	for (size_t i = 0; !err && i < json_array_size(paths); i++) {
		const char *child = json_string_value(json_array_get(paths, i)), *name = basename(child);

		if (!is_in_chain(d, name) || strcmp(child, csv_ckpt_path(d, name, path)) != 0)
			err = csv_fail(&c->why, CSV_BUSY, "remove that disk, or copy it with csvadm vhd convert first",
				       "%.140s depends on %.80s", child, file);
	}
	json_decref(paths);
	return err;
}

/* ---- tidying ---- */

/* A backup can keep a file from being removed.  The next command tries again. */
static bool remove_file(struct csv_call *c, const struct csv_ckpt_disk *d, const char *file)
{
	char path[PATH_MAX];

	if (is_in_chain(d, file) || !unlink(csv_ckpt_path(d, file, path)) || errno == ENOENT)
		return true;
	csv_warning(c, "cannot remove %s, which is no longer needed: %s", path, strerror(errno));
	return false;
}

static void remove_leftovers(struct csv_call *c, const struct csv_ckpt_disk *d)
{
	char file[CSV_CKPT_FILE_SIZE];
	struct csv_ckpt ckpt;

	csv_dir_each(e, "%s", d->folder)
		if (csv_vhd_format_of_name(e.name) != CSV_VHD_RAW && read_record(d, e.name, &ckpt) &&
		    !strcmp(ckpt.file, e.name) && csv_ckpt_file_name(d->file, ckpt.name, file) && !strcmp(file, e.name))
			remove_file(c, d, file);
	if (csv_ckpt_file_name(d->file, CSV_CKPT_DRAFT, file))
		remove_file(c, d, file);
}

static void remove_dropped(struct csv_call *c, const struct csv_ckpt_disk *d)
{
	char files[DROPPED_MAX], path[PATH_MAX], *state;
	struct csv_ckpt ckpt;
	bool all = read_text(d, d->file, CSV_XATTR_DROPPED, files, sizeof(files));

	for (char *file = strtok_r(files, "/", &state); all && file; file = strtok_r(NULL, "/", &state))
		all = !read_record(d, file, &ckpt) || remove_file(c, d, file);
	if (all)
		lremovexattr(csv_ckpt_path(d, d->file, path), CSV_XATTR_DROPPED);
}

/* The mark of a finished merge must go before its name is used again.  A checkpoint's file loses its write bits. */
static enum csv_err set_state(const struct csv_ckpt_disk *d, const char *file, bool frozen, struct csv_why *why)
{
	char mark[CSV_CKPT_FILE_SIZE], path[PATH_MAX];
	bool marked = read_text(d, file, CSV_XATTR_DELETING, mark, sizeof(mark)) && strcmp(mark, file) != 0;
	enum csv_err err = CSV_OK;
	struct stat st;
	int fd;

	if (!marked && (!frozen || lstat(csv_ckpt_path(d, file, path), &st) || !(st.st_mode & WRITE_BITS)))
		return CSV_OK;
	fd = open_file(d, file);
	if (fd < 0 || fstat(fd, &st) ||
	    (marked && (fchmod(fd, (st.st_mode & ALLPERMS) | S_IWUSR) || fremovexattr(fd, CSV_XATTR_DELETING))) ||
	    fchmod(fd, st.st_mode & ALLPERMS & ~(mode_t)(frozen ? WRITE_BITS : 0)))
		err = csv_ckpt_fail(why, "change", file);
	if (fd >= 0)
		close(fd);
	return err;
}

/* After a crash in a delete, the layer above the merged file may still have that as its recorded parent. */
static void relink(const struct csv_ckpt_disk *d)
{
	for (unsigned i = 0; i < d->count; i++) {
		int fd = open_file(d, csv_ckpt_above(d, &d->checkpoints[i]));

		if (fd < 0)
			continue;
		csv_children_relink(fd);
		close(fd);
	}
}

enum csv_err csv_ckpt_tidy(struct csv_call *c, struct csv_ckpt_disk *d, struct csv_why *why)
{
	enum csv_err err = csv_ckpt_read(d, why);

	if (err)
		return err;
	relink(d);
	remove_leftovers(c, d);
	remove_dropped(c, d);
	err = set_state(d, d->file, false, why);
	for (unsigned i = 0; !err && i < d->count; i++)
		err = set_state(d, d->checkpoints[i].file, true, why);
	return err;
}

/* ---- new files ---- */

static enum csv_err copy_rights(const struct csv_ckpt_disk *d, int to, const char *name, struct csv_why *why)
{
	int from = to < 0 ? -1 : open_file(d, d->file);
	enum csv_err err = CSV_OK;

	if (from < 0 && errno == EMLINK)
		return csv_fail(why, CSV_INVAL, "remove its other names", "%s has hard links", to < 0 ? name : d->file);
	if (from < 0 || csv_draft_copy_rights(from, to, OWN_XATTRS))
		err = csv_ckpt_fail(why, "give the disk's owner and attributes to", name);
	if (from >= 0)
		close(from);
	return err;
}

enum csv_err csv_ckpt_prepare_successor(struct csv_ckpt_disk *d, struct csv_why *why)
{
	int fd = open_file(d, d->checkpoints[0].file);
	enum csv_err err = copy_rights(d, fd, d->checkpoints[0].file, why);

	if (fd >= 0)
		close(fd);
	return err;
}

static enum csv_err open_draft(const struct csv_ckpt_disk *d, const char *file, const struct csv_ckpt *parent,
			       struct csv_draft *draft, struct csv_why *why)
{
	char path[PATH_MAX], record[400];
	int length = snprintf(record, sizeof(record), "%" PRId64 "/%s/%s", parent->time_ns, parent->name, parent->file);
	enum csv_err err = csv_draft_open(draft, csv_ckpt_path(d, file, path), why);

	if (err)
		return err;
	if (fsetxattr(csv_vhd_file_fd(draft->file), CSV_XATTR_CHECKPOINT, record, (size_t)length, 0) ||
	    fsetxattr(csv_vhd_file_fd(draft->file), CSV_XATTR_CHECKPOINT_VM, parent->vm, strlen(parent->vm), 0))
		return csv_ckpt_fail(why, "record the checkpoint on", file);
	return CSV_OK;
}

static enum csv_err publish(const struct csv_ckpt_disk *d, struct csv_draft *draft, bool reverts, enum csv_err err,
			    struct csv_why *why)
{
	if (!err)
		err = copy_rights(d, csv_vhd_file_fd(draft->file), strrchr(draft->path, '/') + 1, why);
	/* Only root can see that attribute, and so only root has copied it. */
	if (!err && reverts && !geteuid() && fremovexattr(csv_vhd_file_fd(draft->file), CSV_XATTR_GENERATION) &&
	    errno != ENODATA)
		err = csv_ckpt_fail(why, "remove the generation ID from", draft->path);
	if (!err)
		err = csv_draft_publish(draft, why);
	csv_draft_close(draft);
	return err;
}

enum csv_err csv_ckpt_draft_child(struct csv_ckpt_disk *d, const struct csv_ckpt *ckpt, struct csv_why *why)
{
	struct csv_draft draft;

	return publish(d, &draft, false, open_draft(d, ckpt->file, ckpt, &draft, why), why);
}

static enum csv_err write_child(const struct csv_ckpt_disk *d, const char *parent_file, struct csv_vhd_file *f,
				struct csv_why *why)
{
	struct csv_chain parent;
	struct csv_why cause;
	char path[PATH_MAX];
	enum csv_err err;

	csv_why_init(&cause);
	err = csv_chain_open_container(&parent, csv_ckpt_path(d, parent_file, path), 0, &cause);
	if (!err)
		err = csv_chain_verify(&parent, &cause);
	if (!err)
		err = csv_vhd_create(f,
				     &(struct csv_vhd_spec){ .format = parent.top.format,
							     .type = CSV_VHD_DIFFERENCING,
							     .parent = parent.disk,
							     .parent_relative = parent_file },
				     &cause);
	err = csv_chain_close(&parent, err, &cause);
	return err ? csv_chain_fail(why, err, "make a child of", path, &cause) : CSV_OK;
}

enum csv_err csv_ckpt_draft_revert(struct csv_ckpt_disk *d, const struct csv_ckpt *ckpt, struct csv_why *why)
{
	char file[CSV_CKPT_FILE_SIZE], dropped[DROPPED_MAX], *end = dropped;
	struct csv_draft draft;
	enum csv_err err;

	if (!csv_ckpt_file_name(d->file, CSV_CKPT_DRAFT, file))
		return csv_fail(why, CSV_NAMETOOLONG, "rename it", "the name of the disk is too long");
	for (const struct csv_ckpt *later = d->checkpoints; later < ckpt; later++)
		end = mempcpy(stpcpy(end, later->file), "/", 1);
	err = open_draft(d, file, ckpt, &draft, why);
	if (!err && end > dropped &&
	    fsetxattr(csv_vhd_file_fd(draft.file), CSV_XATTR_DROPPED, dropped, (size_t)(end - dropped), 0))
		err = csv_ckpt_fail(why, "record the later checkpoints on", file);
	if (!err)
		err = write_child(d, ckpt->file, draft.file, why);
	return publish(d, &draft, true, err, why);
}
