/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/monitor.h"

#include <string.h>

#include "lib/base/files.h"

/* The rest of the first part of QEMU's "a=b,c=d" that begins with `start`.  A comma in a value is doubled. */
static bool find_part(const char *options, const char *start, char value[CSV_MONITOR_PATH_SIZE])
{
	while (*options) {
		bool found = !strncmp(options, start, strlen(start));
		size_t n = 0;

		for (options += found ? strlen(start) : 0; *options && (*options != ',' || *++options == ',');
		     options++)
			if (n++ < CSV_MONITOR_PATH_SIZE - 1)
				value[n - 1] = *options;
		if (found && n < CSV_MONITOR_PATH_SIZE) {
			value[n] = 0;
			return true;
		}
	}
	return false;
}

static bool has_part(const char *options, const char *start, const char *rest)
{
	char value[CSV_MONITOR_PATH_SIZE];

	return find_part(options, start, value) && !strcmp(value, rest);
}

static bool listens(const char *options, const char *start, char path[CSV_MONITOR_PATH_SIZE])
{
	char found[CSV_MONITOR_PATH_SIZE];

	if (!(has_part(options, "server", "") || has_part(options, "server", "=on")) ||
	    !find_part(options, start, found) || *found != '/')
		return false;
	memcpy(path, found, sizeof(found));
	return true;
}

static bool is_option(const char *word, const char *name)
{
	return *word == '-' && !strcmp(word + 1 + (word[1] == '-'), name);
}

static bool find_chardev(pid_t qemu, const char *id, char path[CSV_MONITOR_PATH_SIZE])
{
	bool follows = false;

	csv_argument_each(word, qemu) {
		if (follows && has_part(word.text, "id=", id))
			return listens(word.text, "path=", path);
		follows = is_option(word.text, "chardev");
	}
	return false;
}

bool csv_monitor_of(pid_t qemu, char path[CSV_MONITOR_PATH_SIZE])
{
	bool after_qmp = false, after_mon = false, found = false;
	char id[CSV_MONITOR_PATH_SIZE];

	csv_argument_each(word, qemu) {
		if (after_qmp)
			found |= listens(word.text, "unix:", path);
		if (after_mon && has_part(word.text, "mode=", "control") &&
		    (find_part(word.text, "chardev=", id) || find_part(word.text, "", id)))
			found |= find_chardev(qemu, id, path);
		after_qmp = is_option(word.text, "qmp");
		after_mon = is_option(word.text, "mon");
	}
	return found;
}

bool csv_tpm_state_of(pid_t swtpm, char path[CSV_MONITOR_PATH_SIZE])
{
	bool follows = false;

	csv_argument_each(word, swtpm) {
		if (follows)
			return find_part(word.text, "backend-uri=file://", path) && *path == '/';
		follows = is_option(word.text, "tpmstate");
	}
	return false;
}
