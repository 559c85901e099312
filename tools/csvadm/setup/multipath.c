/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/multipath.h"

#include <glob.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/etc.h"

#define CONF_DIR "/etc/multipath/conf.d"
#define OWN_PREFIX CONF_DIR "/csvfs-"
#define WWIDS "/etc/multipath/wwids"
#define DEVICE "/dev/disk/by-id/dm-uuid-mpath-%s"
#define WWID_SIZE 128
#define POLL_MS 300
#define SEE_LOG "see journalctl -u multipathd, and run the command again"

bool csv_multipath_claims(const char *disk)
{
	char path[64];

	snprintf(path, sizeof(path), "/dev/%s", disk);
	return !csv_child_check((const char *[]){ "multipath", "-c", path, NULL }, "", NULL);
}

static enum csv_err reconfigure(struct csv_why *why)
{
	return csv_child_check((const char *[]){ "multipathd", "reconfigure", NULL }, SEE_LOG, why);
}

/* Only multipathd knows which attribute of a disk the administrator has chosen as its WWID. */
static bool ask_wwid(const char *disk, char wwid[WWID_SIZE])
{
	const char *const argv[] = { "multipathd", "show", "paths", "raw", "format", "%d %w", NULL };
	char name[CSV_DISK_NAME_SIZE], line[256], *text = csv_child_output(argv), *rest = text;
	bool found = false;

	while (!found && rest) {
		snprintf(line, sizeof(line), "%s", strsep(&rest, "\n"));
		found = sscanf(line, "%31s %127[^ /\"]", name, wwid) == 2 && !strcmp(name, disk);
	}
	free(text);
	return found;
}

static enum csv_err find_wwid(struct csv_call *c, char disks[][CSV_DISK_NAME_SIZE], int count, char wwid[WWID_SIZE])
{
	char other[WWID_SIZE];

	for (int i = 0; i < count; i++) {
		for (int waited_ms = 0; !ask_wwid(disks[i], i ? other : wwid); waited_ms += POLL_MS) {
			if (waited_ms >= c->timeout_ms)
				return csv_fail(&c->why, CSV_NOENT,
						"take it off the blacklist in /etc/multipath.conf, or give one portal",
						"multipathd does not accept the LUN's disk %s", disks[i]);
			poll(NULL, 0, POLL_MS);
		}
		if (i && strcmp(wwid, other) != 0)
			return csv_fail(&c->why, CSV_INVAL, "give only portals of one array",
					"the portals lead to different LUNs, %.80s and %.80s", wwid, other);
	}
	return CSV_OK;
}

/* ---- the administrator's own files ---- */

struct wishes {
	char queues[128]; /* a file in which a setting that may apply to the LUN holds I/O without a path */
	bool has_recheck; /* a file sets recheck_wwid, to whatever value */
};

static void read_wishes(const char *file, const char *wwid, struct wishes *w)
{
	bool in_entry = false, for_lun = false, queues = false;

	csv_line_each(l, "%s", file) {
		char key[32] = "", value[WWID_SIZE] = "";

		l.text[strcspn(l.text, "#!")] = 0;
		sscanf(l.text, " %31[a-z_]%*[ \t\"]%127[^ \t\"\n]", key, value);
		in_entry |= !strcmp(key, "multipath");
		for_lun |= in_entry && !strcmp(key, "wwid") && !strcmp(value, wwid);
		queues |= (!strcmp(key, "no_path_retry") && !csv_has_word("fail,0", value)) ||
			  strstr(l.text, "queue_if_no_path");
		w->has_recheck |= !strcmp(key, "recheck_wwid");
		if (queues && (for_lun || !in_entry))
			snprintf(w->queues, sizeof(w->queues), "%s", file);
		if (strchr(l.text, '}'))
			in_entry = for_lun = queues = false;
	}
}

/*
 * An entry in multipaths comes before the overrides and the built-in table, and concerns no other LUN. recheck_wwid
 * cannot stand there (libmultipath/dict.c), so it becomes a default unless the administrator has set it.
 */
static enum csv_err write_conf(struct csv_ledger *l, const char *wwid)
{
	char path[PATH_MAX], text[512];
	struct wishes w = { 0 };
	glob_t files;

	snprintf(path, sizeof(path), OWN_PREFIX "%s.conf", wwid);
	if (!access(path, F_OK))
		return CSV_OK;
	if (!glob("{/etc/multipath.conf," CONF_DIR "/*.conf}", GLOB_BRACE, NULL, &files)) {
		for (size_t i = 0; i < files.gl_pathc; i++)
			if (strncmp(files.gl_pathv[i], OWN_PREFIX, strlen(OWN_PREFIX)) != 0)
				read_wishes(files.gl_pathv[i], wwid, &w);
		globfree(&files);
	}
	snprintf(text, sizeof(text), "csvfs needs no_path_retry fail for this LUN, which overrides a setting in %s",
		 w.queues);
	if (*w.queues)
		TRY(csv_ledger_ask(l, text));
	snprintf(text, sizeof(text),
		 "# \"csvadm volume add\" has written this file, and \"csvadm volume remove\" deletes it.\n"
		 "%smultipaths {\n\tmultipath {\n\t\twwid \"%s\"\n\t\tno_path_retry fail\n\t}\n}\n",
		 w.has_recheck ? "" : "defaults {\n\trecheck_wwid yes\n}\n", wwid);
	TRY(csv_ledger_note(l, json_pack("{ss ss ss}", "kind", "multipath-conf", "serves", wwid, "file", path)));
	return csv_etc_write(path, text, strlen(text), 0644, &l->call->why);
}

/* ---- the device ---- */

static bool is_listed(const char *wwid)
{
	char entry[WWID_SIZE + 4];

	snprintf(entry, sizeof(entry), "/%s/\n", wwid);
	csv_line_each(l, WWIDS)
		if (!strcmp(l.text, entry))
			return true;
	return false;
}

static bool has_paths(const char *device, char disks[][CSV_DISK_NAME_SIZE], int count)
{
	char real[PATH_MAX], path[PATH_MAX];
	bool has = realpath(device, real);

	for (int i = 0; has && i < count; i++) {
		snprintf(path, sizeof(path), "/sys/block/%.32s/slaves/%s", basename(real), disks[i]);
		has = !access(path, F_OK);
	}
	return has;
}

enum csv_err csv_multipath_add(struct csv_ledger *l, char disks[][CSV_DISK_NAME_SIZE], int count, char device[PATH_MAX])
{
	struct csv_call *c = l->call;
	char wwid[WWID_SIZE], path[64];

	TRY(csv_child_check((const char *[]){ "systemctl", "start", "multipathd", NULL }, SEE_LOG, &c->why));
	TRY(find_wwid(c, disks, count, wwid));
	TRY(csv_ledger_need(l, wwid));
	TRY(write_conf(l, wwid));
	if (!is_listed(wwid)) { /* by default, multipathd takes only the LUNs of that list */
		snprintf(path, sizeof(path), "/dev/%s", disks[0]);
		TRY(csv_ledger_note(l, json_pack("{ss ss}", "kind", "map", "serves", wwid)));
		TRY(csv_child_check((const char *[]){ "multipath", "-a", path, NULL }, "", &c->why));
	}
	TRY(reconfigure(&c->why));
	snprintf(device, PATH_MAX, DEVICE, wwid);
	for (int waited_ms = 0; !has_paths(device, disks, count); waited_ms += POLL_MS) {
		if (waited_ms >= c->timeout_ms)
			return csv_fail(&c->why, CSV_TIMEOUT, SEE_LOG, "multipathd has made no device for the LUN %s",
					wwid);
		poll(NULL, 0, POLL_MS);
	}
	csv_udev_settle();
	return CSV_OK;
}

enum csv_err csv_multipath_remove_map(struct csv_call *c, const json_t *change)
{
	const char *wwid = csv_json_text(change, "serves");
	char device[PATH_MAX], real[PATH_MAX], name[WWID_SIZE];

	snprintf(device, sizeof(device), DEVICE, wwid);
	csv_udev_settle();
	if (realpath(device, real) && csv_read_line(name, sizeof(name), "/sys/block/%s/dm/name", basename(real)) &&
	    csv_child_check((const char *[]){ "multipath", "-f", name, NULL }, "", NULL))
		return csv_fail(&c->why, CSV_BUSY, "", "the multipath device %s stays, because it is in use", name);
	return is_listed(wwid) ? csv_child_check((const char *[]){ "multipath", "-w", wwid, NULL }, "", &c->why)
			       : CSV_OK;
}

enum csv_err csv_multipath_remove_conf(struct csv_call *c, const json_t *change)
{
	TRY(csv_etc_remove(csv_json_text(change, "file"), &c->why));
	reconfigure(NULL); /* a multipathd that does not run has nothing to forget */
	return CSV_OK;
}
