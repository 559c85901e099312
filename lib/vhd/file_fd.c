/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The backend for file descriptors, and a finder for it. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/history.h"
#include "csv/relation.h"
#include "lib/base/files.h"
#include "lib/base/reserve.h"
#include "lib/vhd/impl.h"

struct fd_file {
	struct csv_vhd_file file;
	int fd;
};

int csv_vhd_file_fd(const struct csv_vhd_file *f)
{
	return ((const struct fd_file *)f)->fd;
}

static enum csv_err result(long rc)
{
	return rc < 0 ? csv_err_from_errno(errno) : CSV_OK;
}

static enum csv_err fd_read(struct csv_vhd_file *f, void *buf, size_t len, uint64_t off)
{
	size_t done = 0;

	while (done < len) {
		ssize_t n = TEMP_FAILURE_RETRY(pread(csv_vhd_file_fd(f), (char *)buf + done, len - done, off + done));

		TRY(result(n));
		if (!n)
			break;
		done += n;
	}
	memset((char *)buf + done, 0, len - done);
	return CSV_OK;
}

static enum csv_err fd_write(struct csv_vhd_file *f, const void *buf, size_t len, uint64_t off)
{
	const char *p = buf;

	for (size_t done = 0; done < len;) {
		ssize_t n = TEMP_FAILURE_RETRY(pwrite(csv_vhd_file_fd(f), p + done, len - done, off + done));

		TRY(n ? result(n) : CSV_IO);
		done += n;
	}
	return CSV_OK;
}

static enum csv_err fd_sync(struct csv_vhd_file *f)
{
	return result(TEMP_FAILURE_RETRY(fdatasync(csv_vhd_file_fd(f))));
}

static enum csv_err fd_size(struct csv_vhd_file *f, uint64_t *size)
{
	off_t end = lseek(csv_vhd_file_fd(f), 0, SEEK_END);

	*size = end;
	return result(end);
}

static enum csv_err fd_set_size(struct csv_vhd_file *f, uint64_t size)
{
	return result(TEMP_FAILURE_RETRY(ftruncate(csv_vhd_file_fd(f), size)));
}

static enum csv_err fd_allocate(struct csv_vhd_file *f, uint64_t off, uint64_t len)
{
	return result(TEMP_FAILURE_RETRY(csv_reserve(csv_vhd_file_fd(f), FALLOC_FL_KEEP_SIZE, off, len)));
}

static enum csv_err fd_zero(struct csv_vhd_file *f, uint64_t off, uint64_t len, bool punch)
{
	int mode = punch ? FALLOC_FL_PUNCH_HOLE : FALLOC_FL_ZERO_RANGE;

	return result(TEMP_FAILURE_RETRY(fallocate(csv_vhd_file_fd(f), mode | FALLOC_FL_KEEP_SIZE, off, len)));
}

static enum csv_err fd_seek_data(struct csv_vhd_file *f, uint64_t off, uint64_t *start, uint64_t *end)
{
	off_t data = lseek(csv_vhd_file_fd(f), off, SEEK_DATA), hole;

	if (data < 0 && errno == ENXIO) {
		*start = *end = UINT64_MAX;
		return CSV_OK;
	}
	TRY(result(data));
	hole = lseek(csv_vhd_file_fd(f), data, SEEK_HOLE);
	*start = data;
	*end = hole;
	return result(hole);
}

static void fd_close(struct csv_vhd_file *f)
{
	close(csv_vhd_file_fd(f));
	free(f);
}

static const struct csv_vhd_file_ops fd_ops = {
	.read = fd_read,
	.write = fd_write,
	.sync = fd_sync,
	.size = fd_size,
	.set_size = fd_set_size,
	.allocate = fd_allocate,
	.zero = fd_zero,
	.seek_data = fd_seek_data,
	.close = fd_close,
};

enum csv_err csv_vhd_file_from_fd(int fd, struct csv_vhd_file **f, struct csv_why *why)
{
	struct stat st;
	enum csv_err err = result(fstat(fd, &st));
	struct fd_file *file = err ? NULL : malloc(sizeof(*file));

	if (!file) {
		close(fd);
		return err ? csv_fail(why, err, "", "cannot examine the file: %s", csv_err_text(err))
			   : vhd_no_memory(why);
	}
	*file = (struct fd_file){ { &fd_ops, st.st_dev, st.st_ino }, fd };
	*f = &file->file;
	return CSV_OK;
}

static enum csv_err check_parent(const struct csv_vhd_file *child, const struct stat *st, const char *path,
				 struct csv_why *why)
{
	if (!S_ISREG(st->st_mode))
		return CSV_NOENT;
	if (st->st_dev != child->device)
		return csv_fail(why, CSV_ACCESS, "copy the parent to the same volume and run csvadm vhd set-parent",
				"the parent %s is outside the volume", path);
	return CSV_OK;
}

/* The first check avoids opening a device or a FIFO.  The second one holds even if the name changed in between. */
static enum csv_err finder_open(void *child, const char *path, bool writable, struct csv_vhd_file **f,
				struct csv_why *why)
{
	struct stat st;
	enum csv_err err;
	int fd = -1;

	if (!stat(path, &st)) {
		TRY(check_parent(child, &st, path, why));
		fd = open(path, (writable ? O_RDWR : O_RDONLY) | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
	}
	if (fd < 0 && (errno == ENOENT || errno == ENOTDIR || errno == ENAMETOOLONG))
		return CSV_NOENT;
	if (fd < 0)
		return csv_fail(why, csv_err_from_errno(errno), "", "cannot open the parent %s: %s", path,
				strerror(errno));
	err = fstat(fd, &st) || fcntl(fd, F_SETFL, 0) ? CSV_NOENT : check_parent(child, &st, path, why);
	if (!err)
		return csv_vhd_file_from_fd(fd, f, why);
	close(fd);
	return err;
}

static void finder_list(void *child, const char *folder, void (*each)(void *ctx, const char *name), void *ctx)
{
	csv_dir_each(e, "%s", folder)
		each(ctx, e.name);
}

/* csvfs compares the link with its record itself. */
static bool finder_recorded(void *arg, struct csv_vhd_file *child, const struct csv_vhd_link *link,
			    char path[CSV_VHD_PATH_MAX])
{
	ssize_t length = fgetxattr(csv_vhd_file_fd(child), CSV_XATTR_PARENT, path, CSV_VHD_PATH_MAX - 1);

	path[length < 0 ? 0 : length] = 0;
	return *path == '/';
}

/* Only a volume that keeps records can tell an interrupted merge's child from a copy of it. */
static bool finder_outdated(void *arg, struct csv_vhd_file *parent, const struct csv_vhd_id *child)
{
	struct csv_history h;
	ssize_t length = fgetxattr(csv_vhd_file_fd(parent), CSV_XATTR_HISTORY, &h.disk, sizeof(h.disk));

	csv_history_load(&h, length < 0 ? 0 : (size_t)length);
	return csv_history_find(&h, child->bytes) == CSV_HISTORY_OUTDATED &&
	       fgetxattr(csv_vhd_file_fd(parent), CSV_XATTR_CHILDREN, NULL, 0) >= 0;
}

struct csv_vhd_finder csv_vhd_fd_finder(struct csv_vhd_file *child, const char *root)
{
	return (struct csv_vhd_finder){ finder_open, finder_list, child, root, finder_recorded, finder_outdated };
}
