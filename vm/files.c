/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A path is walked here with one O_PATH open for each part.  openat2(2) does not tell which directories it has crossed,
 * and refuses an absolute symbolic link that stays on the volume.
 */
#include "vm/files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/relation.h"
#include "lib/base/log.h"
#include "lib/host/mount_table.h"
#include "lib/text/path.h"

#define LINKS_MAX 40 /* as in the kernel */

/* The entries that a walk has looked up. */
struct trail {
	const struct csv_vm_entry *entry;
	const struct trail *before;
};

void csv_vm_problem(struct csv_vm_resolver *r, enum csv_err err, const char *format, ...)
{
	char text[2 * PATH_MAX];
	va_list ap;

	CSV_ASSERT(err);
	if (r->err)
		return;
	va_start(ap, format);
	vsnprintf(text, sizeof(text), format, ap);
	va_end(ap);
	r->err = err;
	r->problem = csv_arena_printf(&r->arena, "%s", text);
}

/* ---- walking ---- */

static const char *join(struct csv_vm_resolver *r, const char *directory, const char *name)
{
	bool absolute = *name == '/';

	return csv_arena_printf(&r->arena, "%s%s%s", absolute ? "" : directory, absolute || !directory[1] ? "" : "/",
				name);
}

static struct csv_vm_entry *open_entry(struct csv_vm_resolver *r, struct csv_vm_entry *directory, const char *name)
{
	struct csv_vm_entry *e = csv_arena_alloc(&r->arena, sizeof(*e));

	e->parent = directory;
	e->path = join(r, directory ? directory->path : "/", name);
	e->name = strrchr(e->path, '/') + 1;
	e->fd = openat(directory ? directory->fd : AT_FDCWD, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (e->fd < 0)
		return NULL;
	csv_arena_keep(&r->arena, e->fd);
	snprintf(e->handle, sizeof(e->handle), "/proc/self/fd/%d", e->fd);
	if (fstat(e->fd, &e->is.st))
		return NULL;
	return r->flags & CSV_VM_NAMES_ONLY || csv_permissions_read(&r->arena, e->handle, &e->is) ? e : NULL;
}

struct csv_vm_entry *csv_vm_look_up(struct csv_vm_resolver *r, struct csv_vm_entry *directory, const char *name)
{
	struct csv_vm_entry *e = directory->children;

	CSV_ASSERT(!strchr(name, '/'));
	while (e && strcmp(e->name, name) != 0)
		e = e->sibling;
	if (!e && (e = open_entry(r, directory, name))) {
		e->sibling = directory->children;
		directory->children = e;
	}
	return e;
}

static struct csv_vm_entry *fail_with(int error)
{
	errno = error;
	return NULL;
}

/* This compares inodes, because the volume may be mounted on several directories. */
static bool is_original(const struct csv_vm_resolver *r, const struct csv_vm_entry *e)
{
	struct stat root;

	return r->original && !stat(r->original, &root) && root.st_dev == e->is.st.st_dev &&
	       root.st_ino == e->is.st.st_ino;
}

/* What an absolute path leads to.  NULL: errno says why there is nothing. */
static struct csv_vm_entry *walk(struct csv_vm_resolver *r, const char *path, const struct trail **trail)
{
	char *rest = csv_arena_printf(&r->arena, "%s", path), target[PATH_MAX];
	struct csv_vm_entry *at = r->top ? r->top : (r->top = open_entry(r, NULL, "/"));
	unsigned links = 0;

	for (const char *name; at && (name = strsep(&rest, "/"));) {
		struct csv_vm_entry *e;
		struct trail *step;
		ssize_t length;

		if (!*name || !strcmp(name, "."))
			continue;
		if (!S_ISDIR(at->is.st.st_mode))
			return fail_with(ENOTDIR);
		if (!strcmp(name, "..")) {
			at = at->parent ? at->parent : at;
			continue;
		}
		e = csv_vm_look_up(r, at, name);
		if (!e)
			return NULL;
		step = csv_arena_alloc(&r->arena, sizeof(*step));
		*step = (struct trail){ e, *trail };
		*trail = step;
		/* The snapshot may be mounted inside the original, and is then reached through it. */
		if (is_original(r, e) && !csv_path_is_below(join(r, e->path, rest ? rest : ""), r->snapshot)) {
			if (++links > LINKS_MAX)
				return fail_with(ELOOP);
			rest = csv_arena_printf(&r->arena, "%s/%s", r->snapshot, rest ? rest : "");
			at = r->top;
			continue;
		}
		if (!S_ISLNK(e->is.st.st_mode)) {
			at = e;
			continue;
		}
		if (++links > LINKS_MAX)
			return fail_with(ELOOP);
		length = readlinkat(e->fd, "", target, sizeof(target));
		if (length < 0)
			return NULL;
		rest = csv_arena_printf(&r->arena, "%.*s/%s", (int)length, target, rest ? rest : "");
		at = *rest == '/' ? r->top : at;
	}
	return at;
}

bool csv_vm_same_inode(const struct csv_vm_entry *a, const struct csv_vm_entry *b)
{
	return a->is.st.st_dev == b->is.st.st_dev && a->is.st.st_ino == b->is.st.st_ino;
}

const char *csv_vm_volume(struct csv_vm_resolver *r, const char *path)
{
	struct csv_mount_table *table = csv_mount_table_read(0);
	const char *volume = NULL;
	size_t longest = 0;

	if (!table)
		csv_vm_problem(r, CSV_IO, "cannot read the table of mounts");
	for (const struct csv_mount_entry *m; (m = csv_mount_table_next(table));) {
		if (!csv_path_is_below(path, m->dir) || strlen(m->dir) < longest)
			continue;
		longest = strlen(m->dir);
		volume = m->csvfs ? csv_arena_printf(&r->arena, "%s", m->dir) : NULL;
	}
	csv_mount_table_free(table);
	return volume;
}

/* ---- rights ---- */

/* The directories above `root` belong to the node, and are trusted. */
static const struct csv_users *add_replacers(struct csv_vm_resolver *r, const struct csv_users *set,
					     const struct csv_vm_entry *e, const char *root)
{
	if (r->flags & CSV_VM_NAMES_ONLY || !e->parent || !csv_path_is_below(e->parent->path, root))
		return set;
	return csv_add_replacers(&r->arena, set, &e->parent->is, &e->is.st);
}

const struct csv_users *csv_vm_add_redirectors(struct csv_vm_resolver *r, const struct csv_users *set,
					       const struct csv_vm_file *file)
{
	for (const struct csv_vm_entry *e = file->entry; e; e = e->parent)
		set = add_replacers(r, set, e, file->root);
	return set;
}

bool csv_vm_reaches(const struct csv_vm_entry *entry, const char *root, const struct csv_user *who)
{
	for (const struct csv_vm_entry *e = entry->parent; e && csv_path_is_below(e->path, root); e = e->parent)
		if (!csv_permissions_allow(&e->is, who, X_OK))
			return false;
	return true;
}

bool csv_vm_allows(const struct csv_vm_file *file, const struct csv_user *who)
{
	return csv_permissions_allow(&file->entry->is, who, file->access) &&
	       csv_vm_reaches(file->entry, file->root, who);
}

struct csv_vm_origin csv_vm_origin_of(struct csv_vm_resolver *r, const struct csv_vm_file *file)
{
	struct csv_vm_origin origin = { file->entry->parent ? file->entry->parent->path : "/", file->root, NULL };

	if (!(r->flags & CSV_VM_NAMES_ONLY))
		origin.authors = csv_add_writers(&r->arena, file->choosers, &file->entry->is);
	return origin;
}

static void deny(struct csv_vm_resolver *r, struct csv_vm_file *file, const char *where, const char *denial,
		 const char *advice)
{
	file->denial = denial;
	file->advice = advice;
	csv_vm_problem(r, CSV_INVAL, "%s: %s%s%s", where, denial, *advice ? "; " : "", advice);
}

/* Checks the file's type, and that all its choosers have the access.  Those on the trail are added first. */
static void check(struct csv_vm_resolver *r, struct csv_vm_file *file, const struct trail *trail, const char *where)
{
	mode_t mode = file->entry->is.st.st_mode;
	bool is_folder = file->access & X_OK, has_type = is_folder ? S_ISDIR(mode) : S_ISREG(mode);
	const struct csv_user *refused = NULL;

	if (!has_type)
		csv_vm_problem(r, CSV_INVAL, "%s: not a %s", where, is_folder ? "folder" : "regular file");
	for (; trail; trail = trail->before)
		file->choosers = add_replacers(r, file->choosers, trail->entry, file->root);
	for (const struct csv_users *at = file->choosers; at; at = at->rest)
		if ((!refused || at->user->uid < refused->uid) && !csv_vm_allows(file, at->user))
			refused = at->user;
	if (refused)
		deny(r, file, where,
		     csv_arena_printf(&r->arena,
				      "permission denied: %s can make the VM use this file but may not %s it",
				      refused->name, file->access & W_OK ? "write" : "read"),
		     "grant that access, or take away their write access to the definition, the overlay and the "
		     "directories above");
	/* Even reading can have an effect on a file of the node, such as one in /proc. */
	file->may_open = has_type && !(r->flags & CSV_VM_NAMES_ONLY) && (!refused || strcmp(file->root, "/") != 0);
}

/* ---- finding ---- */

static struct csv_vm_file *add_file(struct csv_vm_resolver *r, const char *directory, struct csv_vm_reference to,
				    const struct trail **trail)
{
	struct csv_vm_file *file = csv_arena_alloc(&r->arena, sizeof(*file));

	*file = (struct csv_vm_file){ .role = to.role, .name = to.name, .access = to.access, .next = r->files };
	r->files = file;
	file->path = join(r, directory, to.name);
	file->entry = walk(r, file->path, trail);
	if (file->entry)
		file->path = file->entry->path;
	else
		csv_vm_problem(r, CSV_NOENT, "%s: %m", to.where);
	return file;
}

struct csv_vm_file *csv_vm_find(struct csv_vm_resolver *r, const char *path, enum csv_vm_role role)
{
	char cwd[PATH_MAX] = "/";
	const struct trail *trail = NULL;
	struct csv_vm_file *file;

	if (*path != '/' && !getcwd(cwd, sizeof(cwd)))
		strcpy(cwd, "/dev/null"); /* Nothing is found below it. */
	file = add_file(r, cwd, (struct csv_vm_reference){ path, role, R_OK, path }, &trail);
	if (!file->entry)
		return file;
	file->root = r->flags & CSV_VM_NAMES_ONLY ? "/" : csv_vm_volume(r, file->path);
	if (!file->root)
		file->root = file->entry->parent ? file->entry->parent->path : "/";
	for (const struct trail *at = trail; at && !(r->flags & CSV_VM_NAMES_ONLY); at = at->before) {
		const char *volume = S_ISLNK(at->entry->is.st.st_mode) ? csv_vm_volume(r, at->entry->path) : NULL;

		if (volume && strcmp(volume, file->root) != 0)
			deny(r, file, path, "a symbolic link leads outside the volume", "");
	}
	check(r, file, trail, path);
	return file;
}

struct csv_vm_file *csv_vm_follow(struct csv_vm_resolver *r, struct csv_vm_origin from, struct csv_vm_reference to)
{
	char boot_dir[PATH_MAX];
	bool has_boot_dir = to.boot_dir && realpath(to.boot_dir, boot_dir);
	const struct trail *trail = NULL;
	struct csv_vm_file *file;

	to.where = csv_arena_printf(&r->arena, "%s: '%.200s'", to.where, to.name);
	if (has_boot_dir && access(join(r, from.directory, to.name), F_OK) && !access(join(r, boot_dir, to.name), F_OK))
		from.directory = boot_dir;
	file = add_file(r, from.directory, to, &trail);
	file->root = from.root;
	file->choosers = from.authors;
	if (!file->entry)
		return file;
	if (to.is_parent && csv_path_is_below(file->path, join(r, from.root, CSV_KEPT_FOLDER))) {
		file->root = file->path;
		check(r, file, NULL, to.where);
		file->root = from.root;
	} else if (csv_path_is_below(file->path, from.root)) {
		check(r, file, trail, to.where);
	} else if (has_boot_dir && csv_path_is_below(file->path, boot_dir)) {
		file->root = file->path; /* Only the file's own mode counts. */
		check(r, file, NULL, to.where);
	} else if (r->flags & CSV_VM_ANYWHERE) {
		file->root = "/";
		check(r, file, trail, to.where);
	} else {
		deny(r, file, to.where, "lies outside the volume", "");
	}
	return file;
}
