/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/source/history.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/host/statedir.h"
#include "lib/text/json.h"

#define NAME "migrations.jsonl"
/* Some thousand migrations. */
#define SIZE_MAX_BYTES (4 << 20)

static bool write_all(int fd, const char *data, size_t len)
{
	while (len) {
		ssize_t n = write(fd, data, len);

		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return false;
		data += n;
		len -= (size_t)n;
	}
	return true;
}

/* The newer half takes the place of the file. Who has it locked may do so; others open it anew. */
static enum csv_err trim(const char *path, off_t size)
{
	char fresh[CSV_STATE_PATH_MAX], *text = malloc((size_t)size + 1), *half;
	int from = open(path, O_RDONLY | O_CLOEXEC), to = -1;
	enum csv_err err = CSV_IO;
	ssize_t n = text && from >= 0 ? pread(from, text, (size_t)size, 0) : -1;

	if (n < 0)
		goto out;
	text[n] = 0;
	half = strchr(text + n / 2, '\n');
	to = open(csv_state_path(NAME ".new", fresh), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	if (to < 0 || (half && !write_all(to, half + 1, (size_t)(text + n - half - 1))) || fsync(to) ||
	    rename(fresh, path))
		goto out;
	err = CSV_OK;
out:
	if (to >= 0)
		close(to);
	if (from >= 0)
		close(from);
	free(text);
	return err;
}

/* Opens and locks the file that bears the name now. */
static int open_locked(const char *path, struct stat *st)
{
	for (;;) {
		int fd = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
		struct stat now;

		if (fd < 0 || flock(fd, LOCK_EX) || fstat(fd, st))
			return fd;
		if (!stat(path, &now) && now.st_ino == st->st_ino)
			return fd;
		close(fd); /* it was trimmed while we waited */
	}
}

/* After a line that was cut off ours begins a new one. */
static bool ends_a_line(int fd, off_t size)
{
	char last;

	return !size || (pread(fd, &last, 1, size - 1) == 1 && last == '\n');
}

/* In a line that is whole. */
static bool is_noted(const char *path, const char *id)
{
	if (!id)
		return false;
	csv_line_each(l, "%s", path) {
		json_auto_t *o = strstr(l.text, id) ? json_loads(l.text, 0, NULL) : NULL;
		const char *its = csv_json_string(o, "id");

		if (its && !strcmp(its, id))
			return true;
	}
	return false;
}

enum csv_err csv_history_add(const json_t *entry)
{
	char *line = json_dumps(entry, JSON_COMPACT), path[CSV_STATE_PATH_MAX];
	enum csv_err err = CSV_OK;
	struct stat st = { 0 };
	int fd;

	if (!line)
		return CSV_NOMEM;
	fd = open_locked(csv_state_path(NAME, path), &st);
	if (fd < 0) {
		free(line);
		return csv_err_from_errno(errno);
	}
	if (is_noted(path, csv_json_string(entry, "id")))
		goto out;
	if ((!ends_a_line(fd, st.st_size) && !write_all(fd, "\n", 1)) || !write_all(fd, line, strlen(line)) ||
	    !write_all(fd, "\n", 1) || fdatasync(fd))
		err = csv_err_from_errno(errno);
	if (err == CSV_OK && st.st_size > SIZE_MAX_BYTES)
		err = trim(path, st.st_size + (off_t)strlen(line) + 1);
out:
	close(fd);
	free(line);
	return err;
}

/* sudo tells, else the login. */
static const char *asker(void)
{
	const char *name = getenv("SUDO_USER");

	return name && *name ? name : getenv("USER");
}

static json_t *text_or_null(const char *text)
{
	return text ? json_string(text) : json_null();
}

enum csv_err csv_history_migration(const json_t *report, time_t began, const char *error)
{
	json_t *entry = json_copy((json_t *)(uintptr_t)report);
	char since[32] = "";
	enum csv_err err;
	struct tm tm;

	if (gmtime_r(&began, &tm))
		strftime(since, sizeof(since), "%Y-%m-%dT%H:%M:%SZ", &tm);
	/* What is not decided yet may be noted again when it is. */
	if (json_is_string(json_object_get(report, "outcome")))
		json_object_set(entry, "id", json_object_get(json_object_get(report, "handoff"), "id"));
	json_object_del(entry, "handoff");
	json_object_set_new(entry, "since", json_string(since));
	json_object_set_new(entry, "by", text_or_null(asker()));
	json_object_set_new(entry, "error", text_or_null(error));
	err = csv_history_add(entry);
	json_decref(entry);
	return err;
}

enum csv_err csv_history_read(json_t *list, const char *vm)
{
	char path[CSV_STATE_PATH_MAX], *line = NULL;
	FILE *f = fopen(csv_state_path(NAME, path), "re");
	size_t room = 0;

	if (!f)
		return errno == ENOENT ? CSV_OK : csv_err_from_errno(errno);
	while (getline(&line, &room, f) > 0) {
		json_t *o = json_loads(line, 0, NULL);
		const char *of = csv_json_string(o, "vm");

		if (of && (!vm || !strcmp(vm, of)))
			json_array_append(list, o);
		json_decref(o);
	}
	free(line);
	fclose(f);
	return CSV_OK;
}
