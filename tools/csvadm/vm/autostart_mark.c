/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/autostart_mark.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/attributes.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/volume/mounts.h"

#define VALUE_MAX 8192
#define POLL_MS 50

const char *csv_autostart_word(enum csv_autostart state)
{
	static const char *const words[] = { [CSV_AUTOSTART_ON] = "on", [CSV_AUTOSTART_SUSPENDED] = "suspended" };

	return words[state];
}

/* False unless the definition lies in a folder vms/NAME. */
static bool name_folder(const char *name, const char *definition, char folder[PATH_MAX])
{
	const char *slash = strrchr(definition, '/');
	size_t length = slash ? (size_t)(slash - definition) : 0;
	char end[PATH_MAX];

	snprintf(folder, PATH_MAX, "%.*s", (int)length, definition);
	snprintf(end, sizeof(end), "/" CSV_VM_DIRECTORY "/%s", name);
	return length >= strlen(end) && !strcmp(folder + length - strlen(end), end);
}

/* The cluster volume of a folder, which may have been reached through a bind mount. */
static const json_t *find_volume(const struct csv_inventory *inv, const char *folder)
{
	char device[CSV_MOUNT_DEVICE_SIZE], other[CSV_MOUNT_DEVICE_SIZE];
	const json_t *volume;
	size_t i;

	csv_mount_device(folder, device);
	json_array_foreach(inv->volumes, i, volume)
	{
		csv_mount_device(csv_json_text(volume, "dir"), other);
		if (*device && !strcmp(device, other) && csv_json_string(volume, "uuid"))
			return volume;
	}
	return NULL;
}

static enum csv_err read_value(int folder, const char *attribute, json_t **value, struct csv_why *why)
{
	char text[VALUE_MAX];
	ssize_t length = fgetxattr(folder, attribute, text, sizeof(text));

	if (length < 0 && errno != ENODATA)
		return csv_fail(why, csv_err_from_errno(errno), "", "cannot read its mark for autostart: %m");
	*value = length > 0 ? json_loadb(text, (size_t)length, 0, NULL) : NULL;
	return CSV_OK;
}

/* NULL removes the attribute. */
static enum csv_err write_value(int folder, const char *attribute, const json_t *value, struct csv_why *why)
{
	char text[VALUE_MAX];
	size_t length = value ? json_dumpb(value, text, sizeof(text), JSON_COMPACT) : 0;

	CSV_ASSERT(folder >= 0 && length <= sizeof(text));
	if ((value ? fsetxattr(folder, attribute, text, length, 0)
		   : fremovexattr(folder, attribute) && errno != ENODATA) ||
	    fsync(folder))
		return csv_fail(why, csv_err_from_errno(errno), errno == ENOSPC ? "free some space" : "",
				"cannot write its mark for autostart: %m");
	return CSV_OK;
}

static json_int_t inode_of(int folder)
{
	struct stat st;

	return fstat(folder, &st) ? -1 : (json_int_t)st.st_ino;
}

enum csv_err csv_autostart_open(const struct csv_inventory *inv, const char *name, const char *definition,
				struct csv_autostart_mark *mark, struct csv_why *why)
{
	json_auto_t *value = NULL;
	const json_t *offline;
	char folder[PATH_MAX];

	*mark = (struct csv_autostart_mark){ .folder = -1 };
	if (!name_folder(name, definition, folder))
		return CSV_OK;
	offline = csv_inventory_find_offline(inv, folder);
	if (offline)
		return csv_fail(why, CSV_UNREACH, "see csvadm status", "the state of volume %s is \"%s\"",
				csv_json_text(offline, "name"), csv_json_text(offline, "state"));
	if (inv->cut_off)
		return csv_fail(why, CSV_NOCLUSTER, "start it", "csvlockd does not run");
	mark->volume = find_volume(inv, folder);
	if (!mark->volume)
		return CSV_OK;
	mark->folder = open(folder, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (mark->folder < 0)
		return errno == ENOENT ? CSV_OK
				       : csv_fail(why, csv_err_from_errno(errno), "", "cannot open %.160s: %m", folder);
	TRY(read_value(mark->folder, CSV_XATTR_AUTOSTART, &value, why));
	if (csv_json_int(value, "inode") != inode_of(mark->folder) ||
	    !csv_json_is(value, "volume", csv_json_text(mark->volume, "uuid")))
		return CSV_OK;
	mark->state = csv_json_is(value, "state", "on") ? CSV_AUTOSTART_ON : CSV_AUTOSTART_SUSPENDED;
	return read_value(mark->folder, CSV_XATTR_AUTOSTART_BOOTS, &mark->boots, why);
}

void csv_autostart_close(struct csv_autostart_mark *mark)
{
	if (mark->folder >= 0)
		close(mark->folder);
	json_decref(mark->boots);
	*mark = (struct csv_autostart_mark){ .folder = -1 };
}

enum csv_err csv_autostart_set(struct csv_autostart_mark *mark, enum csv_autostart state, struct csv_why *why)
{
	json_auto_t *value = state ? json_pack("{ss ss sI}", "state", csv_autostart_word(state), "volume",
					       csv_json_text(mark->volume, "uuid"), "inode", inode_of(mark->folder))
				   : NULL;

	TRY(write_value(mark->folder, CSV_XATTR_AUTOSTART, value, why));
	mark->state = state;
	return state ? CSV_OK : csv_autostart_set_boots(mark, NULL, why);
}

enum csv_err csv_autostart_set_boots(struct csv_autostart_mark *mark, const json_t *boots, struct csv_why *why)
{
	return write_value(mark->folder, CSV_XATTR_AUTOSTART_BOOTS, boots, why);
}

/* ---- for other commands ---- */

/* The commands that list VMs say themselves which volumes they cannot read. Only root can read a mark. */
void csv_autostart_describe(const struct csv_inventory *inv, json_t *row)
{
	struct csv_autostart_mark mark;

	csv_autostart_open(inv, csv_json_text(row, "name"), csv_json_text(row, "definition"), &mark, NULL);
	csv_out_str(row, "autostart", csv_autostart_word(mark.state));
	csv_autostart_close(&mark);
}

/* A node that is starting the VM has the definition locked (autostart.c), and sets the state when it has done so. */
static enum csv_err suspend(struct csv_call *c, const char *definition, struct csv_autostart_mark *mark)
{
	int lock = open(definition, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	uint64_t deadline = csv_mono_ms() + (uint64_t)c->timeout_ms;
	enum csv_err err = CSV_OK;

	while (lock >= 0 && !err && flock(lock, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK) {
		if (csv_mono_ms() >= deadline)
			err = csv_fail(&c->why, CSV_BUSY, "", "its definition is locked");
		poll(NULL, 0, POLL_MS);
	}
	if (!err)
		err = csv_autostart_set(mark, CSV_AUTOSTART_SUSPENDED, &c->why);
	if (lock >= 0) {
		flock(lock, LOCK_UN);
		close(lock);
	}
	return err;
}

bool csv_autostart_change(struct csv_call *c, const char *name, const char *definition, enum csv_autostart state)
{
	struct csv_autostart_mark mark = { .folder = -1 };
	struct csv_call quiet = *c;
	struct csv_inventory inv;
	char folder[PATH_MAX];
	enum csv_err err;
	bool marked;

	if (!name_folder(name, definition, folder))
		return false;
	csv_why_init(&quiet.why);
	err = csv_inventory_read_prompt_volumes(&quiet, &inv);
	if (!err)
		err = csv_autostart_open(&inv, name, definition, &mark, &quiet.why);
	marked = mark.state;
	if (!err && marked && mark.state != state)
		err = state == CSV_AUTOSTART_SUSPENDED ? suspend(&quiet, definition, &mark)
						       : csv_autostart_set(&mark, state, &quiet.why);
	if (err)
		csv_warning(c, "if %s has autostart, that is unchanged: %s", name, quiet.why.text);
	csv_autostart_close(&mark);
	csv_inventory_free(&inv);
	return marked && !err;
}

void csv_autostart_copy(struct csv_call *c, const char *name, const char *old_definition, const char *definition)
{
	struct csv_autostart_mark old = { .folder = -1 }, new = { .folder = -1 };
	struct csv_call quiet = *c;
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read_volumes(&quiet, &inv);

	if (!err)
		err = csv_autostart_open(&inv, name, old_definition, &old, &quiet.why);
	if (!err && old.state)
		err = csv_autostart_open(&inv, name, definition, &new, &quiet.why);
	if (!err && old.state && new.folder < 0)
		err = csv_fail(&quiet.why, CSV_INVAL, "", "its new volume belongs to no cluster");
	if (!err && old.state && !(err = csv_autostart_set_boots(&new, old.boots, &quiet.why)))
		err = csv_autostart_set(&new, old.state, &quiet.why);
	if (err)
		csv_warning(c, "%s has no autostart after the move: %s", name, quiet.why.text);
	csv_autostart_close(&old);
	csv_autostart_close(&new);
	csv_inventory_free(&inv);
}
