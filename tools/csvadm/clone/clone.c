/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm clone.  All files are cloned without a name first.  A folder is then built under a temporary name, so DEST
 * appears whole or not at all.
 */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/vm/image.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/volume/clones.h"

#define READ (O_RDONLY | O_NONBLOCK | O_CLOEXEC)

/* Something below the source folder.  A folder comes before what it holds. */
struct item {
	char *path; /* relative */
	struct stat st;
	bool is_written; /* a VM has its lease */
};

struct cloning {
	struct csv_call *c;
	uint32_t flags;
	int source, parent, draft; /* the source; the folder of DEST; the new folder */
	struct item *items;
	size_t count, room;
	json_t *linked; /* the path of each inode that has several names, by its number */
	uint64_t files, size, held_us;
};

static enum csv_err fail_errno(struct cloning *j, const char *action, const char *path)
{
	const char *hint = errno == EEXIST ? "choose another name" : errno == ENOSPC ? "free some space" : "";

	return csv_fail(&j->c->why, csv_err_from_errno(errno), hint, "cannot %s %.160s: %m", action, path);
}

/* As cp -a does.  The marks of vm-launch name their inode, and so do not count on the clone. */
static int copy_attributes(int from, int to, const char *except)
{
	static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
	ssize_t total = flistxattr(from, names, sizeof(names));
	struct stat st;

	if (total < 0 || fstat(from, &st) || (fchown(to, st.st_uid, st.st_gid) && errno != EPERM))
		return -1;
	fremovexattr(to, "system.posix_acl_access");
	fremovexattr(to, "system.posix_acl_default");
	for (const char *name = names; name < names + total; name += strlen(name) + 1) {
		ssize_t length =
		    except && !strncmp(name, except, strlen(except)) ? -1 : fgetxattr(from, name, value, sizeof(value));

		if (length >= 0 && fsetxattr(to, name, value, (size_t)length, 0) && errno != EPERM && errno != EACCES)
			return -1;
	}
	if (fchmod(to, st.st_mode & (geteuid() ? ACCESSPERMS : ALLPERMS)))
		return -1;
	return futimens(to, (const struct timespec[]){ st.st_atim, st.st_mtim });
}

static enum csv_err open_target(struct cloning *j, struct csv_clone_pair *pair)
{
	struct stat st;

	if (fstat(pair->from, &st) || !S_ISREG(st.st_mode))
		return csv_fail(&j->c->why, CSV_INVAL, "", "%.160s is not a regular file or a folder", pair->name);
	if (!(j->flags & CSV_CLONE_THIN) && csv_space_of(pair->from) == CSV_SPACE_UNKNOWN)
		csv_warning(j->c, "if %s was preallocated, its writes can now fail on a full volume", pair->name);
	j->files++;
	j->size += (uint64_t)st.st_size;
	pair->to = openat(j->parent, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
	return pair->to < 0 ? fail_errno(j, "create the clone of", pair->name) : CSV_OK;
}

/* The checkpoints of a disk lie beside it under its name, so a single clone has none. */
static enum csv_err clone_file(struct cloning *j, const char *source, const char *dest)
{
	struct csv_clone_pair pair = { j->source, -1, source };
	enum csv_err err = open_target(j, &pair);

	if (!err)
		err = csv_clone_pairs(j->parent, &pair, 1, j->flags, &j->held_us, &j->c->why);
	if (!err && (copy_attributes(pair.from, pair.to, CSV_XATTR_SNAPSHOT) ||
		     csv_link_unnamed(pair.to, j->parent, basename(dest))))
		err = fail_errno(j, "create", dest);
	if (pair.to >= 0)
		close(pair.to);
	return err;
}

/* ---- a folder ---- */

/* No symbolic link is followed, because the folder may be a user's.  Returns -1 with errno. */
static int open_item(const struct cloning *j, const char *path)
{
	char copy[PATH_MAX], *state;
	int fd = dup(j->source);

	snprintf(copy, sizeof(copy), "%s", path);
	for (char *name = strtok_r(copy, "/", &state); fd >= 0 && name; name = strtok_r(NULL, "/", &state)) {
		int next = openat(fd, name, READ | O_NOFOLLOW), error = errno;

		close(fd);
		fd = next;
		errno = error;
	}
	return fd;
}

static enum csv_err add_item(struct cloning *j, const char *folder, const struct csv_dir *e)
{
	struct csv_ioctl_image image = { 0 };
	struct item item = { 0 };

	if (j->count == j->room) {
		void *larger = reallocarray(j->items, j->room = 2 * j->room + 16, sizeof(item));

		if (!larger)
			return CSV_NOMEM;
		j->items = larger;
	}
	if (fstatat(e->fd, e->name, &item.st, AT_SYMLINK_NOFOLLOW))
		return errno == ENOENT ? CSV_OK : fail_errno(j, "read", e->name);
	errno = ENAMETOOLONG;
	if (strlen(folder) + NAME_MAX + 2 > PATH_MAX)
		return fail_errno(j, "read", e->name);
	if (asprintf(&item.path, "%s%s%s", folder, *folder ? "/" : "", e->name) < 0)
		return CSV_NOMEM;
	snprintf(image.name, sizeof(image.name), "%s", e->name);
	item.is_written = S_ISREG(item.st.st_mode) && !ioctl(e->fd, CSV_IOC_IMAGE, &image) && image.lease_alive;
	j->items[j->count++] = item;
	return CSV_OK;
}

static enum csv_err list_folder(struct cloning *j, const char *path)
{
	int fd = open_item(j, path);
	enum csv_err err = fd < 0 ? fail_errno(j, "read", path) : CSV_OK;

	csv_dir_each(e, "/proc/self/fd/%d", fd)
		if (!err && strcmp(e.name, ".") != 0 && strcmp(e.name, "..") != 0)
			err = add_item(j, path, &e);
	if (fd >= 0)
		close(fd);
	return err;
}

static enum csv_err flush_batch(struct cloning *j, struct csv_clone_pair *pairs, unsigned *count, enum csv_err err)
{
	if (!err && *csv_mind_signals())
		err = csv_fail(&j->c->why, CSV_INTR, "", "the command was interrupted, and made no clone");
	if (!err && *count)
		err = csv_clone_pairs(j->parent, pairs, *count, j->flags, &j->held_us, &j->c->why);
	for (struct csv_clone_pair *p = pairs; p < pairs + *count; p++) {
		if (!err && (copy_attributes(p->from, p->to, NULL) || csv_link_unnamed(p->to, j->draft, p->name)))
			err = fail_errno(j, "create the clone of", p->name);
		close(p->from);
		if (p->to >= 0)
			close(p->to);
	}
	*count = 0;
	return err;
}

/* Returns the earlier name of a file with several, or NULL. */
static const char *first_name(struct cloning *j, const struct item *item)
{
	const char *first;
	char key[24];

	if (item->st.st_nlink == 1)
		return NULL;
	snprintf(key, sizeof(key), "%llu", (unsigned long long)item->st.st_ino);
	if (!json_object_get(j->linked, key))
		json_object_set_new(j->linked, key, json_string_nocheck(item->path));
	first = json_string_value(json_object_get(j->linked, key));
	return first && strcmp(first, item->path) != 0 ? first : NULL;
}

/* The files that VMs write come first, so that they share one instant even in a large folder. */
static enum csv_err clone_files(struct cloning *j)
{
	struct csv_clone_pair pairs[CSV_CLONE_FILES_MAX];
	enum csv_err err = CSV_OK;
	unsigned count = 0;

	for (size_t i = 0; !err && i < 2 * j->count; i++) {
		const struct item *item = &j->items[i % j->count];

		if (!S_ISREG(item->st.st_mode) || item->is_written != (i < j->count) || first_name(j, item))
			continue;
		if (count == CSV_CLONE_FILES_MAX && (err = flush_batch(j, pairs, &count, CSV_OK)))
			break;
		pairs[count] = (struct csv_clone_pair){ open_item(j, item->path), -1, item->path };
		err = pairs[count].from < 0 ? fail_errno(j, "open", item->path) : open_target(j, &pairs[count++]);
	}
	TRY(flush_batch(j, pairs, &count, err));
	if (j->files > CSV_CLONE_FILES_MAX)
		csv_warning(j->c, "only %u files can share one instant; the disks of running VMs were among the first",
			    CSV_CLONE_FILES_MAX);
	return CSV_OK;
}

/* Returns 0, or -1 with errno. */
static int finish_item(struct cloning *j, const struct item *item)
{
	const struct stat *st = &item->st;
	char target[PATH_MAX] = "";
	int from, to, failed;

	if (S_ISREG(st->st_mode))
		return first_name(j, item) ? linkat(j->draft, first_name(j, item), j->draft, item->path, 0) : 0;
	if (!S_ISDIR(st->st_mode)) {
		failed = S_ISLNK(st->st_mode) ? readlinkat(j->source, item->path, target, sizeof(target) - 1) < 0 ||
						    symlinkat(target, j->draft, item->path)
					      : mknodat(j->draft, item->path, st->st_mode, st->st_rdev);
		return failed ||
		       (fchownat(j->draft, item->path, st->st_uid, st->st_gid, AT_SYMLINK_NOFOLLOW) && errno != EPERM);
	}
	from = open_item(j, item->path);
	to = from < 0 ? -1 : openat(j->draft, item->path, READ | O_NOFOLLOW);
	failed = to < 0 || copy_attributes(from, to, NULL);
	if (to >= 0)
		close(to);
	if (from >= 0)
		close(from);
	return failed;
}

static enum csv_err fill_draft(struct cloning *j)
{
	for (size_t i = 0; i < j->count; i++)
		if (S_ISDIR(j->items[i].st.st_mode) && mkdirat(j->draft, j->items[i].path, 0700))
			return fail_errno(j, "create the clone of", j->items[i].path);
	TRY(clone_files(j));
	for (size_t i = j->count; i--;)
		if (finish_item(j, &j->items[i]))
			return fail_errno(j, "create the clone of", j->items[i].path);
	return copy_attributes(j->source, j->draft, NULL) ? fail_errno(j, "create", "the folder") : CSV_OK;
}

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *walk)
{
	remove(path);
	return 0;
}

static enum csv_err clone_folder(struct cloning *j, const char *dest)
{
	char draft[PATH_MAX];
	struct rlimit files;
	enum csv_err err;

	TRY(list_folder(j, ""));
	for (size_t i = 0; i < j->count; i++)
		if (S_ISDIR(j->items[i].st.st_mode))
			TRY(list_folder(j, j->items[i].path));
	if (!getrlimit(RLIMIT_NOFILE, &files))
		setrlimit(RLIMIT_NOFILE, &(struct rlimit){ files.rlim_max, files.rlim_max });
	csv_mind_signals();
	snprintf(draft, sizeof(draft), "/proc/self/fd/%d/.csvadm-XXXXXX", j->parent);
	if (!mkdtemp(draft))
		return fail_errno(j, "create", dest);
	j->draft = open(draft, READ | O_DIRECTORY | O_NOFOLLOW);
	err = j->draft < 0 ? fail_errno(j, "create", dest) : fill_draft(j);
	if (!err && renameat2(j->parent, basename(draft), j->parent, basename(dest), RENAME_NOREPLACE))
		err = fail_errno(j, "create", dest);
	if (err)
		nftw(draft, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
	if (j->draft >= 0)
		close(j->draft);
	return err;
}

/* ---- the command ---- */

static enum csv_err run(struct cloning *j, const char *source, const char *given, char dest[PATH_MAX])
{
	char name[PATH_MAX];
	struct stat st, folder;

	if (csv_image_is_view(source, name))
		return csv_fail(&j->c->why, CSV_INVAL, "clone the VHD or VHDX itself", "it is a raw view");
	j->source = open(source, READ);
	if (j->source < 0)
		return fail_errno(j, "open", source);
	snprintf(name, sizeof(name), "%s", given);
	while (strlen(name) > 1 && name[strlen(name) - 1] == '/')
		name[strlen(name) - 1] = 0;
	TRY(csv_draft_path(name, dest, &j->c->why));
	if (!lstat(dest, &st))
		return csv_fail(&j->c->why, CSV_EXIST, "give the name that the clone is to have", "%.200s exists",
				dest);
	csv_chain_folder(dest, name);
	j->parent = open(name, READ | O_DIRECTORY);
	if (j->parent < 0 || fstat(j->source, &st))
		return fail_errno(j, "open", name);
	if (fstat(j->parent, &folder) || folder.st_dev != st.st_dev)
		return csv_fail(&j->c->why, CSV_INVAL, "a clone must lie on the same csvfs volume",
				"%.160s is on another filesystem", name);
	TRY(csv_clone_pairs(j->parent, NULL, 0, 0, NULL, &j->c->why));
	TRY(S_ISDIR(st.st_mode) ? clone_folder(j, dest) : clone_file(j, source, dest));
	return fsync(j->parent) ? fail_errno(j, "sync", name) : CSV_OK;
}

enum csv_err csv_cmd_clone(struct csv_call *c)
{
	struct cloning j = { .c = c, .source = -1, .parent = -1, .linked = json_object() };
	char dest[PATH_MAX];
	enum csv_err err;

	j.flags = csv_flag(c, "--thin") ? CSV_CLONE_THIN : 0;
	c->what = c->argv[1];
	err = run(&j, c->what, c->argv[2], dest);
	if (!err) {
		c->result = json_object();
		csv_out_message(c->result, "path", dest);
		csv_out_u64(c->result, "files", j.files);
		csv_out_u64(c->result, "size", j.size);
		json_object_set_new(c->result, "held_ms", json_real((double)j.held_us / 1000));
	}
	while (j.count)
		free(j.items[--j.count].path);
	free(j.items);
	json_decref(j.linked);
	if (j.source >= 0)
		close(j.source);
	if (j.parent >= 0)
		close(j.parent);
	return err;
}
