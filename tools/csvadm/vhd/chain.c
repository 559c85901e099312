/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/chain.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "csv/ioctl.h"
#include "csv/relation.h"
#include "lib/text/path.h"
#include "tools/csvadm/vhd/guard.h"

#define PATH_SHOWN 100 /* bytes of a path in a message; a longer one is shown by its last part */

void csv_chain_folder(const char *path, char folder[PATH_MAX])
{
	size_t length = (size_t)(strrchr(path, '/') - path);

	memmove(folder, path, length ? length : 1);
	folder[length ? length : 1] = 0;
}

bool csv_chain_root(const char *path, char root[PATH_MAX])
{
	char above[PATH_MAX];
	struct stat file, st;

	if (stat(path, &file))
		return false;
	csv_chain_folder(path, root);
	while (root[1]) {
		csv_chain_folder(root, above);
		if (stat(above, &st) || st.st_dev != file.st_dev)
			break;
		memcpy(root, above, strlen(above) + 1);
	}
	return true;
}

bool csv_chain_volume(const char *path, const struct csv_vhd_file *f, char root[PATH_MAX])
{
	return csv_guard_on_volume(csv_vhd_file_fd(f)) && csv_chain_root(path, root);
}

bool csv_chain_is_kept(const char *path)
{
	char root[PATH_MAX];

	return csv_chain_root(path, root) &&
	       csv_path_is_below(path + (root[1] ? strlen(root) : 0), "/" CSV_KEPT_FOLDER);
}

enum csv_err csv_chain_fail(struct csv_why *why, enum csv_err err, const char *action, const char *path,
			    const struct csv_why *from)
{
	const char *slash = strrchr(path, '/');

	return csv_fail(why, err, from->hint, "cannot %s %s: %s", action,
			strlen(path) > PATH_SHOWN && slash ? slash + 1 : path,
			*from->text ? from->text : csv_err_text(err));
}

enum csv_err csv_chain_dup(const struct csv_vhd_file *f, struct csv_vhd_file **copy, struct csv_why *why)
{
	int fd = fcntl(csv_vhd_file_fd(f), F_DUPFD_CLOEXEC, 0);

	if (fd < 0)
		return csv_fail(why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	return csv_vhd_file_from_fd(fd, copy, why);
}

/* ---- parents ---- */

/* The library's finder decides which files may be parents. This one adds the locks. */
struct finder {
	struct csv_vhd_finder plain;
	uint64_t written[2]; /* inodes that this chain has locked for writing: the disk, and its parent in a merge */
};

static enum csv_err open_parent(void *arg, const char *path, bool writable, struct csv_vhd_file **f,
				struct csv_why *why)
{
	struct finder *finder = arg;
	struct csv_vhd_file *found;
	struct csv_why cause;
	char real[PATH_MAX];
	enum csv_err err = finder->plain.open(finder->plain.arg, path, false, &found, why);

	if (err)
		return err;
	/* Our own lock would hide the loop, which the library reports. */
	if (found->inode == finder->written[0] || found->inode == finder->written[1]) {
		*f = found;
		return CSV_OK;
	}
	csv_why_init(&cause);
	err = csv_guard_open(realpath(path, real) ? real : path, writable, f, &cause);
	if (!err && ((*f)->device != found->device || (*f)->inode != found->inode)) {
		(*f)->ops->close(*f);
		err = csv_fail(&cause, CSV_BUSY, "try again", "another program has just replaced the file");
	}
	if (!err && writable)
		finder->written[1] = found->inode;
	found->ops->close(found);
	return err ? csv_chain_fail(why, err, "use the parent", path, &cause) : CSV_OK;
}

static void list_folder(void *arg, const char *folder, void (*each)(void *ctx, const char *name), void *ctx)
{
	struct finder *finder = arg;

	finder->plain.list(finder->plain.arg, folder, each, ctx);
}

/* ---- opening ---- */

static bool is_half_merged(const char *path, const struct csv_vhd_file *f)
{
	char name[NAME_MAX + 1] = "";

	return fgetxattr(csv_vhd_file_fd(f), CSV_XATTR_DELETING, name, NAME_MAX) > 0 &&
	       !strcmp(name, strrchr(path, '/') + 1);
}

/* Takes `f`. chain->path is set. */
static enum csv_err attach(struct csv_chain *chain, struct csv_vhd_file *f, enum csv_vhd_format format, unsigned flags,
			   struct csv_why *why)
{
	char root[PATH_MAX];
	bool on_volume = !(flags & CSV_CHAIN_ALONE) && csv_chain_volume(chain->path, f, root);
	struct finder finder = { .plain = csv_vhd_fd_finder(f, on_volume ? root : NULL) };
	struct csv_vhd_finder locking = { open_parent,	     list_folder,	    &finder,
					  finder.plain.root, finder.plain.recorded, finder.plain.outdated };
	struct csv_vhd_options options = { .named = format, .mode = CSV_VHD_READ, .path = chain->path };
	enum csv_err err;

	if (!(flags & CSV_CHAIN_PEEK) && is_half_merged(chain->path, f)) {
		f->ops->close(f);
		return csv_fail(why, CSV_BUSY, "finish that with csvadm vm checkpoint delete",
				"its checkpoint is being deleted");
	}
	if (flags & (CSV_CHAIN_WRITE | CSV_CHAIN_MERGE)) {
		options.mode = flags & CSV_CHAIN_MERGE ? CSV_VHD_MERGE : CSV_VHD_WRITE;
		finder.written[0] = f->inode;
	}
	if (!(flags & CSV_CHAIN_ALONE))
		options.finder = flags & CSV_CHAIN_PEEK ? &finder.plain : &locking;
	err = csv_vhd_open(f, &options, &chain->disk, why);
	if (err) {
		chain->disk = NULL;
		return err;
	}
	err = csv_vhd_info(chain->disk, 0, &chain->top, why);
	return err ? csv_chain_close(chain, err, why) : CSV_OK;
}

static enum csv_err begin(struct csv_chain *chain, const char *path, struct csv_why *why)
{
	chain->disk = NULL;
	if (!realpath(path, chain->path))
		return csv_fail(why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	return CSV_OK;
}

enum csv_err csv_chain_open(struct csv_chain *chain, const char *path, enum csv_vhd_format format, unsigned flags,
			    struct csv_why *why)
{
	struct csv_vhd_file *f;
	enum csv_err err = begin(chain, path, why);

	if (err)
		return err;
	/* The given path may begin at a descriptor in /proc, and then no rename can redirect it, unlike the real path.
	 */
	err = flags & CSV_CHAIN_PEEK ? csv_guard_peek(path, &f, why)
				     : csv_guard_open(path, flags & (CSV_CHAIN_WRITE | CSV_CHAIN_MERGE), &f, why);
	if (err)
		return err;
	if (flags & CSV_CHAIN_PEEK || csv_guard_is_named(chain->path, csv_vhd_file_fd(f)))
		return attach(chain, f, format, flags, why);
	f->ops->close(f);
	return csv_fail(why, CSV_BUSY, "try again", "another program has just renamed the file or a folder above it");
}

enum csv_err csv_chain_open_container(struct csv_chain *chain, const char *path, unsigned flags, struct csv_why *why)
{
	enum csv_err err = begin(chain, path, why);

	if (err)
		return err;
	if (csv_vhd_format_of_name(chain->path) == CSV_VHD_RAW)
		return csv_fail(why, CSV_INVAL, "if it is one, rename it to end in .vhd or .vhdx",
				"the file is not named as a VHD or VHDX");
	return csv_chain_open(chain, path, csv_vhd_format_of_name(chain->path), flags, why);
}

enum csv_err csv_chain_open_file(struct csv_chain *chain, const char *path, const struct csv_vhd_file *f,
				 enum csv_vhd_format format, unsigned flags, struct csv_why *why)
{
	struct csv_vhd_file *copy = NULL;
	enum csv_err err = csv_chain_dup(f, &copy, why);

	chain->disk = NULL;
	snprintf(chain->path, sizeof(chain->path), "%s", path);
	return copy ? attach(chain, copy, format, flags, why) : err;
}

enum csv_err csv_chain_close(struct csv_chain *chain, enum csv_err err, struct csv_why *why)
{
	enum csv_err closed = csv_vhd_close(chain->disk, err ? NULL : why);

	chain->disk = NULL;
	return err ? err : closed;
}

/* ---- verifying ---- */

static void keep_first_error(void *arg, enum csv_vhd_severity severity, const char *text)
{
	if (severity == CSV_VHD_ERROR)
		csv_fail(arg, CSV_DAMAGED, "csvadm vhd check lists all errors", "%s", text);
}

enum csv_err csv_chain_verify(struct csv_chain *chain, struct csv_why *why)
{
	for (unsigned layer = 0; layer < csv_vhd_depth(chain->disk); layer++) {
		struct csv_why first;
		struct csv_vhd_report report = { .finding = keep_first_error, .arg = &first };
		struct csv_vhd_info info;
		enum csv_err err;

		csv_why_init(&first);
		err = csv_vhd_check(chain->disk, layer, &report, why);
		if (err)
			return err;
		if (!report.errors)
			continue;
		if (layer && !csv_vhd_info(chain->disk, layer, &info, NULL))
			return csv_chain_fail(why, CSV_DAMAGED, "use the parent", info.path, &first);
		return csv_fail(why, CSV_DAMAGED, first.hint, "%s", first.text);
	}
	return CSV_OK;
}
