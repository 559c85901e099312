/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/hold.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define LINKS_MAX 40u /* as in Linux */

struct walk {
	unsigned links; /* followed so far */
	struct csv_why *why;
};

static enum csv_err fail(struct csv_why *why, int error)
{
	return csv_fail(why, csv_err_from_errno(error), "", "%s", strerror(error));
}

static enum csv_err walk_path(struct walk *w, int from, const char *path, int *held);

/* `link` is the entry `name` of `folder`. Only the kernel can follow the links of /proc to open files. */
static enum csv_err follow(struct walk *w, int folder, const char *name, int link, uid_t owner, int *held)
{
	char target[PATH_MAX] = "";
	struct statfs fs;
	struct stat st;
	enum csv_err err;

	if (++w->links > LINKS_MAX)
		return fail(w->why, ELOOP);
	if (!fstatfs(link, &fs) && fs.f_type == PROC_SUPER_MAGIC) {
		*held = openat(folder, name, O_PATH | O_CLOEXEC);
		err = *held < 0 ? fail(w->why, errno) : CSV_OK;
	} else if (readlinkat(link, "", target, sizeof(target) - 1) < 0) {
		err = fail(w->why, errno);
	} else {
		err = walk_path(w, folder, target, held);
	}
	if (err || !owner || owner == geteuid() || (!fstat(*held, &st) && st.st_uid == owner))
		return err;
	close(*held);
	*held = -1;
	return csv_fail(w->why, CSV_INVAL, "if you mean that file, give its real path",
			"%.100s is a symbolic link of the user %u to a file of another user", name, owner);
}

static enum csv_err step(struct walk *w, int folder, const char *name, int *held)
{
	/* Without O_DIRECTORY, O_PATH triggers no automount. */
	int entry = openat(folder, name, O_PATH | O_NOFOLLOW | O_CLOEXEC | O_DIRECTORY);
	struct stat st;
	enum csv_err err;

	*held = -1;
	if (entry < 0 && errno == ENOTDIR)
		entry = openat(folder, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (entry < 0)
		return fail(w->why, errno);
	if (fstat(entry, &st)) {
		err = fail(w->why, errno);
	} else if (S_ISLNK(st.st_mode)) {
		err = follow(w, folder, name, entry, st.st_uid, held);
	} else {
		*held = entry;
		return CSV_OK;
	}
	close(entry);
	return err;
}

static enum csv_err walk_path(struct walk *w, int from, const char *path, int *held)
{
	char names[PATH_MAX], *rest = names;
	enum csv_err err;

	*held = -1;
	if (!*path || snprintf(names, sizeof(names), "%s", path) >= (int)sizeof(names))
		return fail(w->why, *path ? ENAMETOOLONG : ENOENT);
	err = step(w, from, *path == '/' ? "/" : ".", held);
	while (!err && rest) {
		const char *name = strsep(&rest, "/");
		int folder = *held;

		err = step(w, folder, *name ? name : ".", held);
		close(folder);
	}
	return err;
}

enum csv_err csv_hold_path(const char *path, int *held, struct csv_why *why)
{
	return walk_path(&(struct walk){ .why = why }, AT_FDCWD, path, held);
}

enum csv_err csv_hold_folder(const char *path, int *held, char inside[PATH_MAX], struct csv_why *why)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	char folder[PATH_MAX];
	enum csv_err err;

	*held = -1;
	if (strlen(name) > NAME_MAX || snprintf(folder, PATH_MAX, "%.*s.", (int)(name - path), path) >= PATH_MAX)
		return fail(why, ENAMETOOLONG);
	err = csv_hold_path(folder, held, why);
	if (!err)
		snprintf(inside, PATH_MAX, "/proc/self/fd/%d/%s", *held, name);
	return err;
}
