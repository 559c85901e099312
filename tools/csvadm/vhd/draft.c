/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/draft.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <uuid/uuid.h>

#include "csv/disk.h"
#include "lib/base/files.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vhd/hold.h"

static enum csv_err fail_errno(struct csv_why *why, const char *action)
{
	const char *hint = errno == EEXIST ? "choose another name" : errno == ENOSPC ? "free some space" : "";

	return csv_fail(why, csv_err_from_errno(errno), hint, "cannot %s: %s", action, strerror(errno));
}

enum csv_err csv_draft_path(const char *path, char absolute[PATH_MAX], struct csv_why *why)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	char given[PATH_MAX], folder[PATH_MAX];

	snprintf(given, sizeof(given), "%.*s.", (int)(name - path), path);
	if (!realpath(given, folder))
		return fail_errno(why, "open the folder");
	errno = ENAMETOOLONG;
	if (strlen(name) > NAME_MAX || snprintf(absolute, PATH_MAX, "%s/%s", folder[1] ? folder : "", name) >= PATH_MAX)
		return fail_errno(why, "create the file");
	return CSV_OK;
}

static bool choose_temporary(const struct csv_draft *draft, char name[PATH_MAX])
{
	char folder[PATH_MAX], random[37];
	uuid_t id;

	uuid_generate_random(id);
	uuid_unparse_lower(id, random);
	csv_chain_folder(draft->inside, folder);
	errno = ENAMETOOLONG;
	return snprintf(name, PATH_MAX, "%s/.csvadm-%.8s.part", folder, random) < PATH_MAX;
}

enum csv_err csv_draft_open(struct csv_draft *draft, const char *path, struct csv_why *why)
{
	char name[PATH_MAX];
	enum csv_err err;
	int fd;

	*draft = (struct csv_draft){ 0 };
	err = csv_draft_path(path, draft->path, why);
	if (!err)
		err = csv_hold_folder(path, &draft->folder, draft->inside, why);
	if (err)
		return err;
	csv_chain_folder(draft->inside, name);
	fd = open(name, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
	/* NFS, SMB and FUSE before Linux 6.1 have no files without a name. */
	if (fd < 0 && errno == EOPNOTSUPP && choose_temporary(draft, name)) {
		fd = open(name, O_CREAT | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
		if (fd >= 0)
			memcpy(draft->temporary, name, sizeof(name));
	}
	return fd < 0 ? fail_errno(why, "create the new file") : csv_vhd_file_from_fd(fd, &draft->file, why);
}

enum csv_err csv_draft_sync_name(const char *path, struct csv_why *why)
{
	char folder[PATH_MAX];

	csv_chain_folder(path, folder);
	return csv_sync_dir(folder) ? CSV_OK : fail_errno(why, "sync the folder");
}

static int link_as(const struct csv_draft *draft, const char *name)
{
	char self[32];

	snprintf(self, sizeof(self), "/proc/self/fd/%d", csv_vhd_file_fd(draft->file));
	return linkat(AT_FDCWD, self, AT_FDCWD, name, AT_SYMLINK_FOLLOW);
}

enum csv_err csv_draft_publish(struct csv_draft *draft, struct csv_why *why)
{
	if (fsync(csv_vhd_file_fd(draft->file)))
		return fail_errno(why, "write the new file");
	/* Some filesystems have no links, and others cannot rename without replacing. */
	if (*draft->temporary && !renameat2(AT_FDCWD, draft->temporary, AT_FDCWD, draft->inside, RENAME_NOREPLACE))
		*draft->temporary = 0;
	else if (link_as(draft, draft->inside))
		return fail_errno(why, "name the new file");
	return csv_draft_sync_name(draft->inside, why);
}

/* Gives `to` the value that `from` has, or lacks, of each attribute that the file `listed` has. */
static int copy_listed(int listed, int from, int to, const char *except)
{
	static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
	ssize_t total = flistxattr(listed, names, sizeof(names));

	if (total < 0)
		return errno == EOPNOTSUPP ? 0 : -1;
	for (const char *name = names; name < names + total; name += strlen(name) + 1) {
		ssize_t length = fgetxattr(from, name, value, sizeof(value));

		if (except && !strncmp(name, except, strlen(except)))
			continue;
		if (length >= 0 ? listed == from && fsetxattr(to, name, value, (size_t)length, 0)
				: errno != ENODATA || (strncmp(name, "security.", 9) != 0 && fremovexattr(to, name)))
			return -1;
	}
	return 0;
}

/* The marks of vm/launch name their inode, so that they do not count on a backup. */
static int readdress_mark(int to, const char *name, ino_t from_inode)
{
	static char text[XATTR_SIZE_MAX];
	ssize_t length = fgetxattr(to, name, text, sizeof(text));
	json_t *mark = length > 0 ? json_loadb(text, (size_t)length, 0, NULL) : NULL;
	struct stat st;
	int failed = 0;

	if (mark && (ino_t)json_integer_value(json_object_get(mark, "inode")) == from_inode) {
		failed = fstat(to, &st) || json_object_set_new(mark, "inode", json_integer((json_int_t)st.st_ino));
		length = (ssize_t)json_dumpb(mark, text, sizeof(text), JSON_ENSURE_ASCII);
		failed = failed || fsetxattr(to, name, text, (size_t)length, 0);
	}
	json_decref(mark);
	return failed;
}

/* The folder's default ACL may have given `to` an ACL that `from` lacks. */
int csv_draft_copy_rights(int from, int to, const char *except)
{
	struct stat st;

	if (fstat(from, &st) || fchown(to, st.st_uid, st.st_gid) || fchmod(to, S_IWUSR | (st.st_mode & ACCESSPERMS)) ||
	    copy_listed(to, from, to, except) || copy_listed(from, from, to, except) ||
	    readdress_mark(to, CSV_XATTR_REPLACED, st.st_ino) || readdress_mark(to, CSV_XATTR_REPLACES, st.st_ino) ||
	    readdress_mark(to, CSV_XATTR_GENERATION, st.st_ino) || readdress_mark(to, CSV_XATTR_OWNER, st.st_ino))
		return -1;
	return fchmod(to, st.st_mode & ALLPERMS);
}

enum csv_err csv_draft_replace(struct csv_draft *draft, int old, struct csv_why *why)
{
	int fd = csv_vhd_file_fd(draft->file);
	char name[PATH_MAX];
	struct stat st, named;

	if (fstat(old, &st) || csv_draft_copy_rights(old, fd, NULL))
		return fail_errno(why, "give the new file the owner and attributes of the old one");
	if (fsync(fd))
		return fail_errno(why, "write the new file");
	if (lstat(draft->inside, &named) || named.st_dev != st.st_dev || named.st_ino != st.st_ino)
		return csv_fail(why, CSV_BUSY, "try again", "another program has renamed or replaced the file");
	if (!*draft->temporary) {
		if (!choose_temporary(draft, name) || link_as(draft, name))
			return fail_errno(why, "name the new file");
		memcpy(draft->temporary, name, sizeof(name));
	}
	if (rename(draft->temporary, draft->inside))
		return fail_errno(why, "replace the file");
	*draft->temporary = 0;
	return csv_draft_sync_name(draft->inside, why);
}

void csv_draft_close(struct csv_draft *draft)
{
	if (draft->file)
		draft->file->ops->close(draft->file);
	if (*draft->temporary)
		unlink(draft->temporary);
	if (*draft->inside)
		close(draft->folder);
	draft->file = NULL;
	*draft->temporary = *draft->inside = 0;
}
