/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/etc.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/files.h"

#define LOCK_FILE "/run/csvadm-setup.lock"
#define LOCK_WAIT_S 300

static enum csv_err failed(const char *verb, const char *path, struct csv_why *why)
{
	const char *hint = errno == EACCES || errno == EPERM ? "run the command as root" : "";

	return csv_fail(why, csv_err_from_errno(errno), hint, "cannot %s %s: %m", verb, path);
}

enum csv_err csv_etc_read(const char *path, char **text, size_t *size, struct csv_why *why)
{
	FILE *in = fopen(path, "re"), *out;
	enum csv_err err = CSV_OK;
	size_t length = 0, n;
	char chunk[4096];

	*text = NULL;
	if (!in)
		return errno == ENOENT ? CSV_OK : failed("read", path, why);
	out = open_memstream(text, &length);
	while (out && (n = fread(chunk, 1, sizeof(chunk), in)) > 0)
		fwrite(chunk, 1, n, out);
	if (!out || fclose(out) || ferror(in)) {
		err = failed("read", path, why);
		free(*text);
		*text = NULL;
	}
	fclose(in);
	if (size)
		*size = length;
	return err;
}

static bool sync_directory_of(const char *path)
{
	char copy[PATH_MAX];

	snprintf(copy, sizeof(copy), "%s", path);
	return csv_sync_dir(dirname(copy));
}

static void make_directory_of(const char *path)
{
	char copy[PATH_MAX];

	snprintf(copy, sizeof(copy), "%s", path);
	for (char *slash = copy; (slash = strchr(slash + 1, '/')); *slash = '/') {
		*slash = 0;
		if (!mkdir(copy, 0755))
			sync_directory_of(copy);
	}
}

bool csv_etc_has_content(const char *path, const void *data, size_t size)
{
	size_t old_size = 0;
	bool same;
	char *old;

	same = !csv_etc_read(path, &old, &old_size, NULL) && old && old_size == size && !memcmp(old, data, size);
	free(old);
	return same;
}

static bool fill(int fd, const char *target, const void *data, size_t size, mode_t mode)
{
	struct stat old;

	if (mode == CSV_ETC_KEEP_MODE && !stat(target, &old)) {
		mode = old.st_mode & 07777;
		if (fchown(fd, old.st_uid, old.st_gid))
			return false;
	}
	errno = ENOSPC; /* a short write sets none */
	return write(fd, data, size) == (ssize_t)size && !fchmod(fd, mode ? mode : 0644) && !fsync(fd);
}

enum csv_err csv_etc_write(const char *path, const void *data, size_t size, mode_t mode, struct csv_why *why)
{
	char target[PATH_MAX], fresh[PATH_MAX + 16];
	enum csv_err err = CSV_OK;
	int fd;

	if (csv_etc_has_content(path, data, size))
		return mode && chmod(path, mode) ? failed("change the mode of", path, why) : CSV_OK;
	if (!realpath(path, target))
		snprintf(target, sizeof(target), "%s", path);
	make_directory_of(target);
	snprintf(fresh, sizeof(fresh), "%s.csvfs-new", target);
	unlink(fresh);
	fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return failed("write", path, why);
	if (!fill(fd, target, data, size, mode) || rename(fresh, target) || !sync_directory_of(target)) {
		err = failed("write", path, why);
		unlink(fresh);
	}
	close(fd);
	return err;
}

enum csv_err csv_etc_remove(const char *path, struct csv_why *why)
{
	if (unlink(path))
		return errno == ENOENT ? CSV_OK : failed("remove", path, why);
	return sync_directory_of(path) ? CSV_OK : failed("remove", path, why);
}

enum csv_err csv_etc_backup(const char *path, mode_t mode, struct csv_why *why)
{
	char backup[PATH_MAX], *text;
	enum csv_err err;
	size_t size = 0;

	snprintf(backup, sizeof(backup), "%s" CSV_ETC_BACKUP, path);
	if (!access(backup, F_OK))
		return CSV_OK;
	err = csv_etc_read(path, &text, &size, why);
	if (text)
		err = csv_etc_write(backup, text, size, mode, why);
	free(text);
	return err;
}

enum csv_err csv_etc_restore(const char *path, struct csv_why *why)
{
	char backup[PATH_MAX];

	snprintf(backup, sizeof(backup), "%s" CSV_ETC_BACKUP, path);
	if (access(backup, F_OK))
		return csv_etc_remove(path, why);
	return rename(backup, path) || !sync_directory_of(path) ? failed("restore", path, why) : CSV_OK;
}

enum csv_err csv_etc_lock(int *fd, struct csv_why *why)
{
	*fd = open(LOCK_FILE, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (*fd < 0)
		return failed("lock", LOCK_FILE, why);
	for (int tenths = 0; tenths < 10 * LOCK_WAIT_S; tenths++) {
		if (!flock(*fd, LOCK_EX | LOCK_NB))
			return CSV_OK;
		poll(NULL, 0, 100);
	}
	close(*fd);
	*fd = -1;
	return csv_fail(why, CSV_BUSY, "wait until it has ended, and run this command again",
			"another csvadm command has been changing the setup for %d s", LOCK_WAIT_S);
}
