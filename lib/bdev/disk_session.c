/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The open-iscsi sessions below a disk of the kernel, as sysfs shows them. */
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/bdev/disk_session.h"
#include "lib/base/files.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/host/mount_table.h"
#include "lib/host/rundir.h"
#include "lib/text/number.h"

#define SESSION "/sys/class/iscsi_session/session%u/%s"
#define CONNECTION "/sys/class/iscsi_connection/connection%u:0/%s"

/* The kernel prints "(null)" for a value that is not set. */
static bool read_value(const char *path, char *value, size_t size)
{
	csv_read_line(value, size, "%s", path);
	if (!strcmp(value, "(null)"))
		*value = 0;
	return *value;
}

static bool session_value(const struct disk_session *s, const char *name, char *value, size_t size)
{
	char path[128];

	snprintf(path, sizeof(path), SESSION, s->id, name);
	return read_value(path, value, size);
}

static bool connection_value(const struct disk_session *s, const char *name, char *value, size_t size)
{
	char path[128];

	snprintf(path, sizeof(path), CONNECTION, s->id, name);
	return read_value(path, value, size);
}

static unsigned number_of(const char *text)
{
	uint64_t n;

	return csv_number(text, 0, UINT_MAX, &n) ? (unsigned)n : 0;
}

/* `device` leads to .../host3/session4/target3:0:0/3:0:0:1 */
static bool session_of(const char *device, struct disk_session *s)
{
	char real[PATH_MAX];
	const char *session = realpath(device, real) ? strstr(real, "/session") : NULL;

	if (!session || !strrchr(session, ':'))
		return false;
	s->id = (unsigned)strtoul(session + strlen("/session"), NULL, 10);
	s->lun = (int)number_of(strrchr(session, ':') + 1);
	return true;
}

unsigned csv_disk_sessions(dev_t rdev, struct disk_session list[DISK_SESSIONS])
{
	char pattern[128];
	unsigned n = 0;
	glob_t found;

	snprintf(pattern, sizeof(pattern), "/sys/dev/block/%u:%u/{device,slaves/*/device}", major(rdev), minor(rdev));
	if (glob(pattern, GLOB_BRACE, NULL, &found))
		return 0;
	for (size_t i = 0; i < found.gl_pathc && n < DISK_SESSIONS; i++)
		n += session_of(found.gl_pathv[i], &list[n]);
	globfree(&found);
	return n;
}

enum disk_session_state csv_disk_session_state(const struct disk_session *s)
{
	char state[32];

	session_value(s, "state", state, sizeof(state));
	if (!strcmp(state, "LOGGED_IN"))
		return DISK_SESSION_UP;
	return strcmp(state, "FAILED") ? DISK_SESSION_DOWN : DISK_SESSION_BLOCKED;
}

/* Without a connection the kernel knows only the configured portal. */
bool csv_disk_session_portal(const struct disk_session *s, char portal[CSV_TCP_ADDRESS_SIZE])
{
	char host[100], port[16];

	if (!(connection_value(s, "address", host, sizeof(host)) && connection_value(s, "port", port, sizeof(port))) &&
	    !(connection_value(s, "persistent_address", host, sizeof(host)) &&
	      connection_value(s, "persistent_port", port, sizeof(port))))
		return false;
	csv_tcp_address(host, number_of(port), portal);
	return true;
}

unsigned csv_disk_session_port(const struct disk_session *s)
{
	char port[16];

	if (csv_disk_session_state(s) != DISK_SESSION_UP || !connection_value(s, "local_port", port, sizeof(port)))
		return 0;
	return number_of(port);
}

bool csv_disk_has_session(uint64_t isid)
{
	const struct disk_session s = { .id = isid & 0xffffff };
	char name[224];

	return isid == csv_iscsi_isid_of_kernel(s.id) && session_value(&s, "targetname", name, sizeof(name));
}

bool csv_disk_session_login(const struct disk_session *s, struct iscsi_login *login)
{
	struct iscsi_account *own = &login->chap.account[0], *target = &login->chap.target;

	*login = (struct iscsi_login){ .name = { .nportals = 1, .lun = s->lun } };
	login->chap.n = session_value(s, "username", own->user, sizeof(own->user)) &&
			session_value(s, "password", own->secret, sizeof(own->secret));
	if (!session_value(s, "password_in", target->secret, sizeof(target->secret)) ||
	    !session_value(s, "username_in", target->user, sizeof(target->user)))
		*target->user = 0;
	return session_value(s, "targetname", login->name.target, sizeof(login->name.target)) &&
	       session_value(s, "initiatorname", login->initiator, sizeof(login->initiator));
}

/* ---- open-iscsi's replacement_timeout ---- */

unsigned csv_disk_session_timeout(const struct disk_session *s)
{
	char seconds[16];

	return session_value(s, "recovery_tmo", seconds, sizeof(seconds)) ? (unsigned)strtoul(seconds, NULL, 10) : 0;
}

static bool write_value(const char *path, const char *value)
{
	FILE *f = fopen(path, "we");

	if (!f)
		return false;
	fprintf(f, "%s\n", value);
	return !fclose(f);
}

static bool set_timeout(const struct disk_session *s, const char *seconds)
{
	char path[128];

	snprintf(path, sizeof(path), SESSION, s->id, "recovery_tmo");
	return write_value(path, seconds);
}

/* The kernel takes no new value until it has logged in again.  By then this csvfs may have ended, so a file has the old
 * one. */
static void note_path(const struct disk_session *s, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/iscsi-session%u.timeout", csv_run_dir(NULL), s->id);
}

void csv_disk_session_shorten_timeout(const struct disk_session *s)
{
	char seconds[16], path[PATH_MAX];

	note_path(s, path);
	if (session_value(s, "recovery_tmo", seconds, sizeof(seconds)) && number_of(seconds) > 1 &&
	    write_value(path, seconds))
		set_timeout(s, "1");
}

void csv_disk_session_restore_timeout(const struct disk_session *s)
{
	char seconds[16], path[PATH_MAX];

	note_path(s, path);
	if (read_value(path, seconds, sizeof(seconds)) && set_timeout(s, seconds))
		unlink(path);
}

void csv_disk_session_disconnect(const struct disk_session *s)
{
	char portal[CSV_TCP_ADDRESS_SIZE], port[16];

	if (csv_disk_session_portal(s, portal) && connection_value(s, "local_port", port, sizeof(port)))
		csv_tcp_abort(number_of(port), portal);
}

/* ---- other users of a session ---- */

static bool matches(const char *pattern)
{
	glob_t found;

	if (glob(pattern, GLOB_BRACE, NULL, &found))
		return false;
	globfree(&found);
	return true;
}

/* Whether the text begins with the path of this disk, or of a partition of it. */
static bool names_disk(const char *text, const char *disk)
{
	size_t len = strlen(disk);

	return !strncmp(text, "/dev/", 5) && !strncmp(text + 5, disk, len) &&
	       (text[5 + len] < 'a' || text[5 + len] > 'z');
}

static bool is_mounted(const char *disk)
{
	struct csv_mount_table *table = csv_mount_table_read(0);
	const struct csv_mount_entry *m;
	bool mounted = false;

	while (!mounted && (m = csv_mount_table_next(table)))
		mounted = names_disk(m->source, disk) && !m->csvfs;
	csv_mount_table_free(table);
	return mounted;
}

/* It only reads the links.  Following them could wait for the very volume whose path is lost. */
static bool is_open_outside_csvfs(const char *disk)
{
	char target[64], comm[32], path[64];
	bool is_open = false;
	glob_t found;

	if (glob("/proc/[0-9]*/fd/*", GLOB_NOSORT, NULL, &found))
		return true;
	for (size_t i = 0; !is_open && i < found.gl_pathc; i++) {
		ssize_t len = readlink(found.gl_pathv[i], target, sizeof(target) - 1);

		target[len > 0 ? len : 0] = 0;
		if (!names_disk(target, disk))
			continue;
		snprintf(path, sizeof(path), "/proc/%lu/comm", strtoul(found.gl_pathv[i] + strlen("/proc/"), NULL, 10));
		is_open = read_value(path, comm, sizeof(comm)) && strcmp(comm, "csvfs") != 0;
	}
	globfree(&found);
	return is_open;
}

bool csv_disk_session_is_shared(const struct disk_session *s)
{
	char pattern[PATH_MAX];
	bool shared = false;
	glob_t disks;

	snprintf(pattern, sizeof(pattern), SESSION, s->id, "device/target*/*/block/*");
	if (glob(pattern, 0, NULL, &disks))
		return true;
	for (size_t i = 0; !shared && i < disks.gl_pathc; i++) {
		const char *disk = strrchr(disks.gl_pathv[i], '/') + 1;

		snprintf(pattern, sizeof(pattern), "/sys/block/%s/{holders/*,%s*/holders/*}", disk, disk);
		shared = matches(pattern) || is_mounted(disk) || is_open_outside_csvfs(disk);
	}
	globfree(&disks);
	return shared;
}
