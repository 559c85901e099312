/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A path that is too long becomes "", which cannot be opened. */
#define FORMAT_PATH(full, path)                                                                                        \
	do {                                                                                                           \
		va_list ap;                                                                                            \
		va_start(ap, path);                                                                                    \
		if (vsnprintf(full, sizeof(full), path, ap) >= (int)sizeof(full))                                      \
			*full = 0;                                                                                     \
		va_end(ap);                                                                                            \
	} while (0)

struct csv_dir csv_entries_open(const char *path, ...)
{
	char full[PATH_MAX];
	DIR *stream;

	FORMAT_PATH(full, path);
	stream = opendir(full);
	return (struct csv_dir){ .stream = stream, .fd = stream ? dirfd(stream) : -1 };
}

bool csv_entries_next(struct csv_dir *d)
{
	const struct dirent *e = d->stream ? readdir(d->stream) : NULL;

	d->name = e ? e->d_name : NULL;
	d->pid = e && *e->d_name >= '0' && *e->d_name <= '9' ? (pid_t)strtol(e->d_name, NULL, 10) : 0;
	return e;
}

void csv_entries_close(struct csv_dir *d)
{
	if (d->stream)
		closedir(d->stream);
}

struct csv_lines csv_lines_open(const char *path, ...)
{
	char full[PATH_MAX];

	FORMAT_PATH(full, path);
	return (struct csv_lines){ .file = fopen(full, "re") };
}

bool csv_lines_next(struct csv_lines *l, int end)
{
	return l->file && getdelim(&l->text, &l->room, end, l->file) > 0;
}

void csv_lines_close(struct csv_lines *l)
{
	if (l->file)
		fclose(l->file);
	free(l->text);
}

bool csv_read_line(char *text, size_t size, const char *path, ...)
{
	char full[PATH_MAX];
	bool found;
	FILE *file;

	FORMAT_PATH(full, path);
	file = fopen(full, "re");
	found = file && fgets(text, (int)size, file);
	text[found ? strcspn(text, "\n") : 0] = 0;
	if (file)
		fclose(file);
	return found;
}

bool csv_sync_dir(const char *path)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int error = fd < 0 || fsync(fd) ? errno : 0;

	if (fd >= 0)
		close(fd);
	errno = error;
	return !error;
}
