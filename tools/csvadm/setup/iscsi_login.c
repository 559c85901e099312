/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/iscsi_login.h"

#include <glob.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/bdev/disk_session.h"
#include "lib/host/mountfile.h"
#include "lib/text/json.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/fstab.h"
#include "tools/csvadm/setup/iscsi_renew.h"

#define CONNECTION "/sys/class/iscsi_connection/connection%u:0/"
#define POLL_MS 200
#define FLAT_ADDRESSING 0x4000 /* Linux keeps this bit in the numbers of LUNs above 255 */
#define ISCSIADM_AUTH_FAILED 24

void csv_udev_settle(void)
{
	csv_child_check((const char *[]){ "udevadm", "settle", "--timeout=30", NULL }, "", NULL);
}

unsigned csv_iscsi_next_session(const struct csv_portal *p, unsigned after)
{
	unsigned id, next = 0;

	csv_dir_each(e, CSV_ISCSI_SESSIONS) {
		char target[sizeof(p->target)], address[sizeof(p->address)], port[sizeof(p->port)];

		if (sscanf(e.name, "session%u", &id) != 1 || id <= after || (next && id > next))
			continue;
		csv_read_line(target, sizeof(target), CSV_ISCSI_SESSIONS "/%s/targetname", e.name);
		csv_read_line(address, sizeof(address), CONNECTION "persistent_address", id);
		csv_read_line(port, sizeof(port), CONNECTION "persistent_port", id);
		if (!strcmp(target, p->target) && !strcmp(address, p->address) && !strcmp(port, p->port))
			next = id;
	}
	return next;
}

bool csv_iscsi_is_logged_in(const struct csv_portal *p)
{
	for (unsigned id = 0; (id = csv_iscsi_next_session(p, id));)
		if (csv_disk_session_state(&(struct disk_session){ .id = id }) == DISK_SESSION_UP)
			return true;
	return false;
}

static bool find_disk(unsigned session, int lun, char disk[CSV_DISK_NAME_SIZE])
{
	char pattern[128];
	glob_t found;

	snprintf(pattern, sizeof(pattern), CSV_ISCSI_SESSIONS "/session%u/device/target*/*:{%d,%d}/block/*", session,
		 lun, lun | FLAT_ADDRESSING);
	if (glob(pattern, GLOB_BRACE, NULL, &found))
		return false;
	snprintf(disk, CSV_DISK_NAME_SIZE, "%s", basename(found.gl_pathv[0]));
	globfree(&found);
	return true;
}

static enum csv_err start_session(struct csv_ledger *l, const struct csv_portal *p)
{
	struct csv_why *why = &l->call->why;
	int status;

	TRY(csv_ledger_note(
	    l, json_pack("{ss ss ss ss}", "kind", "session", "serves", p->name, "target", p->target, "host", p->host)));
	TRY(csv_portal_iscsiadm(p->target, p->host, "--login", NULL, &status, why));
	if (status == ISCSIADM_AUTH_FAILED)
		return csv_fail(why, CSV_ACCESS,
				"check ?chap=NAME and its file, and that the target admits the name in "
				"/etc/iscsi/initiatorname.iscsi",
				"the target at %s has refused the login", p->host);
	if (!csv_iscsi_next_session(p, 0))
		return csv_fail(why, CSV_UNREACH, "check the address and the IQN, and see journalctl -u iscsid",
				"open-iscsi cannot log in at %s (exit code %d of iscsiadm)", p->host, status);
	return CSV_OK;
}

enum csv_err csv_iscsi_log_in(struct csv_ledger *l, const struct csv_portal *p, const struct csv_accounts *accounts,
			      int lun, char disk[CSV_DISK_NAME_SIZE])
{
	struct csv_call *c = l->call;
	bool changed = false;
	unsigned session;
	char id[16];

	TRY(csv_ledger_need(l, p->name));
	TRY(csv_iscsi_record_set(l, p, accounts, &changed));
	if (csv_iscsi_has_old_session(p, accounts))
		TRY(csv_iscsi_renew(c, p, accounts));
	else if (changed && csv_iscsi_next_session(p, 0))
		csv_warning(c, "the session with %s keeps its old settings until this node is rebooted", p->host);
	session = csv_iscsi_next_session(p, 0);
	snprintf(id, sizeof(id), "%u", session);
	if (!session)
		TRY(start_session(l, p));
	else if (!find_disk(session, lun, disk)) /* the LUN may be newer than the session */
		csv_child_check((const char *[]){ "iscsiadm", "-m", "session", "-r", id, "--rescan", NULL }, "", NULL);
	for (int waited_ms = 0; !find_disk(csv_iscsi_next_session(p, 0), lun, disk); waited_ms += POLL_MS) {
		if (waited_ms >= c->timeout_ms)
			return csv_fail(&c->why, CSV_NOENT,
					"map the LUN to the name in /etc/iscsi/initiatorname.iscsi at the target",
					"the target at %s shows this node no disk with the number %d", p->host, lun);
		poll(NULL, 0, POLL_MS);
	}
	return CSV_OK;
}

/* ---- the logout ---- */

struct use {
	unsigned session;
	bool found;
};

static void note_disk(struct use *use, const char *path)
{
	struct disk_session sessions[DISK_SESSIONS];
	struct stat st;

	if (strncmp(path, "/dev/", strlen("/dev/")) != 0 || stat(path, &st) || !S_ISBLK(st.st_mode))
		return;
	for (unsigned i = csv_disk_sessions(st.st_rdev, sessions); i-- > 0;)
		use->found |= sessions[i].id == use->session;
}

static void note_mount(void *use, const struct csv_mountfile *f)
{
	note_disk(use, f->lun);
}

bool csv_iscsi_map_of(const char *disk, char map[CSV_DISK_NAME_SIZE])
{
	char uuid[160];

	*map = 0;
	csv_dir_each(holder, "%s/holders", disk)
		if (csv_read_line(uuid, sizeof(uuid), "/sys/block/%s/dm/uuid", holder.name) &&
		    !strncmp(uuid, "mpath-", strlen("mpath-")))
			return snprintf(map, CSV_DISK_NAME_SIZE, "%.31s", holder.name);
	return false;
}

/* Whether the disk at this path of sysfs belongs to a multipath device that nothing has open. */
static bool is_idle_path(const char *disk)
{
	char map[CSV_DISK_NAME_SIZE], uuid[160], *count;
	bool idle;

	if (!csv_iscsi_map_of(disk, map) || !csv_read_line(uuid, sizeof(uuid), "/sys/block/%s/dm/uuid", map))
		return false;
	count = csv_child_output(
	    (const char *[]){ "dmsetup", "info", "-c", "--noheadings", "-o", "open", "-u", uuid, NULL });
	idle = count && !strcmp(count + strspn(count, " "), "0\n");
	free(count);
	return idle;
}

/* The administrator's settings may have given the disks to multipathd, which is no use of them in itself. */
static bool is_shared(unsigned session)
{
	char pattern[128];
	bool idle = true;
	glob_t disks;

	snprintf(pattern, sizeof(pattern), CSV_ISCSI_DISKS, session);
	if (glob(pattern, 0, NULL, &disks) == GLOB_NOMATCH)
		return false;
	for (size_t i = 0; idle && i < disks.gl_pathc; i++)
		idle = is_idle_path(disks.gl_pathv[i]);
	globfree(&disks);
	return !idle && csv_disk_session_is_shared(&(struct disk_session){ .id = session });
}

static bool is_in_use(struct csv_call *c, unsigned session)
{
	struct use use = { session, is_shared(session) };
	struct csv_fstab_entry entry;
	char *fstab;

	use.found |= csv_etc_read(CSV_FSTAB, &fstab, NULL, NULL) != CSV_OK;
	for (const char *rest = fstab; csv_fstab_next(&rest, &entry);)
		note_disk(&use, entry.source);
	free(fstab);
	csv_mountfile_each(c->run_dir, note_mount, &use);
	return use.found;
}

enum csv_err csv_iscsi_log_out(struct csv_call *c, const json_t *change)
{
	struct csv_portal p;
	int status;

	TRY(csv_portal_resolve(csv_json_text(change, "target"), csv_json_text(change, "host"), &p, &c->why));
	if (!csv_iscsi_next_session(&p, 0))
		return CSV_OK;
	csv_udev_settle();
	for (unsigned session = 0; (session = csv_iscsi_next_session(&p, session));)
		if (is_in_use(c, session))
			return csv_fail(&c->why, CSV_BUSY, "",
					"the session with %s stays, because its disks are in use", p.host);
	TRY(csv_portal_iscsiadm(p.target, p.host, "--logout", NULL, &status, &c->why));
	if (!csv_iscsi_next_session(&p, 0))
		return CSV_OK;
	return csv_fail(&c->why, CSV_IO, "see journalctl -u iscsid, and run the command again",
			"open-iscsi cannot log out at %s (exit code %d of iscsiadm)", p.host, status);
}
