/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A checkpoint that is a clone lies beside its disk, as disk.NAME.raw.  The disk has a record of it, and the clone has
 * a mark with the same time.  A file without that mark is never read or removed, whatever its name is.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/csvadm/vm/checkpoint.h"
#include "lib/base/files.h"

#define RECORD CSV_XATTR_SNAPSHOT_RECORD

/* One letter each, so that a change of the state needs no space. */
enum { UNFINISHED = 'u', READY = 'r', DELETING = 'd' };

enum csv_err csv_ckpt_part_open(struct csv_ckpt_part *p, const char *path, struct csv_why *why)
{
	struct stat st;

	*p = (struct csv_ckpt_part){ .dir = -1, .fd = -1 };
	if (snprintf(p->file, sizeof(p->file), "%s", basename(path)) >= (int)sizeof(p->file))
		return csv_fail(why, CSV_NAMETOOLONG, "rename it", "the name of %.100s is too long", path);
	csv_chain_folder(path, p->folder);
	p->dir = open(p->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	p->fd = p->dir < 0 ? -1 : openat(p->dir, p->file, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (p->fd < 0 || fstat(p->fd, &st))
		return csv_ckpt_fail(why, "find", path);
	p->is_tpm = S_ISDIR(st.st_mode);
	if (!p->is_tpm && !S_ISREG(st.st_mode))
		return csv_fail(why, CSV_INVAL, "", "%.200s is not a regular file", path);
	snprintf(p->handle, sizeof(p->handle), "/proc/self/fd/%d", p->fd);
	return csv_ckpt_part_read(p, why);
}

void csv_ckpt_part_close(struct csv_ckpt_part *p)
{
	if (p->fd >= 0)
		close(p->fd);
	if (p->dir >= 0)
		close(p->dir);
	free(p->checkpoints);
}

/* Returns an O_PATH descriptor, or -1 with errno. */
static int find_clone(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt, struct stat *st, char handle[32])
{
	int fd = openat(p->dir, ckpt->file, O_PATH | O_NOFOLLOW | O_CLOEXEC), error = ENOENT;
	char mark[400] = "";

	if (fd < 0)
		return -1;
	snprintf(handle, 32, "/proc/self/fd/%d", fd);
	if (fstat(fd, st) || (S_ISREG(st->st_mode) && getxattr(handle, CSV_XATTR_SNAPSHOT, mark, sizeof(mark) - 1) < 0))
		error = errno == ENODATA || errno == ERANGE ? ENOENT : errno;
	else if (*mark && strtoll(mark, NULL, 10) == ckpt->time_ns)
		return fd;
	close(fd);
	errno = error;
	return -1;
}

int csv_ckpt_part_open_clone(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt)
{
	char handle[32];
	struct stat st;
	int found = find_clone(p, ckpt, &st, handle), fd = found < 0 ? -1 : open(handle, O_RDONLY | O_CLOEXEC),
	    error = errno;

	if (found >= 0)
		close(found);
	errno = error;
	return fd;
}

/* An interrupted copy may have the attributes without the data.  Release 0.3.0 has recorded no size. */
static void measure(const struct csv_ckpt_part *p, struct csv_ckpt *ckpt, const char *path, const struct stat *st)
{
	char size[24] = "";
	struct stat live;

	ckpt->allocated = (uint64_t)st->st_blocks * 512;
	if (getxattr(path, CSV_XATTR_SNAPSHOT_SIZE, size, sizeof(size) - 1) > 0)
		ckpt->damaged = strtoll(size, NULL, 10) != st->st_size;
	else
		ckpt->damaged = !st->st_size && !p->is_tpm && !fstat(p->fd, &live) && live.st_size;
}

/* The mark is TIME/NAME/VM. */
static void read_vm(struct csv_ckpt *ckpt, const char *path)
{
	char mark[400] = "";

	if (getxattr(path, CSV_XATTR_SNAPSHOT, mark, sizeof(mark) - 1) > 0)
		sscanf(mark, "%*[^/]/%*[^/]/%255[^\n]", ckpt->vm);
}

/* A finished checkpoint whose file has been moved away is listed again when the file is back. */
static enum csv_err read_record(struct csv_ckpt_part *p, const char *key, struct csv_why *why)
{
	struct csv_ckpt *ckpt = &p->checkpoints[p->count];
	const char *name = key + strlen(RECORD);
	char value[32] = "", handle[32];
	struct stat st;
	int fd;

	*ckpt = (struct csv_ckpt){ 0 };
	if (!csv_name_ok(name, CSV_CKPT_NAME_MAX) || !csv_ckpt_file_name(p->file, name, ckpt->file) ||
	    getxattr(p->handle, key, value, sizeof(value) - 1) < 3)
		return CSV_OK;
	snprintf(ckpt->name, sizeof(ckpt->name), "%s", name);
	ckpt->time_ns = strtoll(value + 2, NULL, 10);
	ckpt->deleting = *value == DELETING;
	ckpt->unfinished = *value == UNFINISHED;
	fd = find_clone(p, ckpt, &st, handle);
	if (fd < 0 && errno != ENOENT)
		return csv_ckpt_fail(why, "read", ckpt->file);
	if (fd >= 0) {
		measure(p, ckpt, handle, &st);
		read_vm(ckpt, handle);
		close(fd);
	}
	p->count += fd >= 0 || *value != READY;
	return CSV_OK;
}

/* A disk that has been replaced has lost its records.  No command leaves a marked file without one, so the mark is
 * enough. */
static void read_mark(struct csv_ckpt_part *p, const char *file)
{
	struct csv_ckpt *ckpt = &p->checkpoints[p->count];
	char path[PATH_MAX], mark[400] = "", *name;
	struct stat st;

	*ckpt = (struct csv_ckpt){ 0 };
	snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", p->dir, file);
	if (lgetxattr(path, CSV_XATTR_SNAPSHOT, mark, sizeof(mark) - 1) < 0 || lstat(path, &st) || !S_ISREG(st.st_mode))
		return;
	ckpt->time_ns = strtoll(mark, &name, 10);
	measure(p, ckpt, path, &st);
	read_vm(ckpt, path);
	p->count += sscanf(name, "/%63[^/]", ckpt->name) == 1 && csv_name_ok(ckpt->name, CSV_CKPT_NAME_MAX) &&
		    csv_ckpt_file_name(p->file, ckpt->name, ckpt->file) && !strcmp(ckpt->file, file) &&
		    !csv_ckpt_part_named(p, ckpt->name);
}

enum csv_err csv_ckpt_part_read(struct csv_ckpt_part *p, struct csv_why *why)
{
	size_t stem = (size_t)((strrchr(p->file, '.') ?: strchr(p->file, 0)) - p->file);
	static char keys[XATTR_LIST_MAX];
	ssize_t total = listxattr(p->handle, keys, sizeof(keys));
	enum csv_err err = total < 0 ? csv_ckpt_fail(why, "read", p->file) : CSV_OK;

	p->count = 0;
	if (!p->checkpoints && !(p->checkpoints = calloc(CSV_CKPT_CLONES_MAX, sizeof(*p->checkpoints))))
		return CSV_NOMEM;
	for (const char *key = keys; !err && key < keys + total && p->count < CSV_CKPT_CLONES_MAX;
	     key += strlen(key) + 1)
		if (!strncmp(key, RECORD, strlen(RECORD)))
			err = read_record(p, key, why);
	csv_dir_each(e, "/proc/self/fd/%d", p->dir)
		if (p->count < CSV_CKPT_CLONES_MAX && !strncmp(e.name, p->file, stem) && e.name[stem] == '.')
			read_mark(p, e.name);
	return err;
}

struct csv_ckpt *csv_ckpt_part_named(struct csv_ckpt_part *p, const char *name)
{
	for (unsigned i = 0; i < p->count; i++)
		if (!strcmp(p->checkpoints[i].name, name))
			return &p->checkpoints[i];
	return NULL;
}

enum csv_err csv_ckpt_part_record(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt, struct csv_why *why)
{
	char key[sizeof(RECORD) + CSV_CKPT_NAME_MAX], value[32];
	int length = snprintf(value, sizeof(value), "%c/%" PRId64,
			      ckpt->deleting	 ? DELETING
			      : ckpt->unfinished ? UNFINISHED
						 : READY,
			      ckpt->time_ns);

	snprintf(key, sizeof(key), RECORD "%s", ckpt->name);
	return setxattr(p->handle, key, value, (size_t)length, 0)
		   ? csv_ckpt_fail(why, "record the checkpoint on", p->file)
		   : CSV_OK;
}

enum csv_err csv_ckpt_part_remove(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt, struct csv_why *why)
{
	char key[sizeof(RECORD) + CSV_CKPT_NAME_MAX], handle[32];
	struct stat st;
	int fd = find_clone(p, ckpt, &st, handle);

	if (fd >= 0)
		close(fd);
	if ((fd < 0 || unlinkat(p->dir, ckpt->file, 0)) && errno != ENOENT)
		return csv_fail(why, csv_err_from_errno(errno),
				errno == EBUSY ? "stop the VM that uses it, and run the command again"
					       : "run the command again",
				"cannot remove %.150s: %m", ckpt->file);
	snprintf(key, sizeof(key), RECORD "%s", ckpt->name);
	return removexattr(p->handle, key) && errno != ENODATA ? csv_ckpt_fail(why, "change", p->file) : CSV_OK;
}
