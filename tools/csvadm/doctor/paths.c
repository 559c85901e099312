/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm doctor: the kernel's paths to a LUN, and how long it holds the I/O of a disk that has lost them. csvfs cannot
 * redirect before that.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/bdev/disk_session.h"
#include "lib/text/json.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/open_iscsi.h"

#define DMSETUP_MS 5000

/* multipath-tools turns this on by itself for many arrays, so only the kernel's table tells. */
static bool queues_without_path(dev_t rdev)
{
	char path[64], maj[16], min[16];
	const char *const argv[] = { "dmsetup", "table", "-j", maj, "-m", min, NULL };
	struct csv_child dmsetup = { .timeout_ms = DMSETUP_MS };

	snprintf(maj, sizeof(maj), "%u", major(rdev));
	snprintf(min, sizeof(min), "%u", minor(rdev));
	snprintf(path, sizeof(path), "/sys/dev/block/%s:%s/dm", maj, min);
	return access(path, F_OK) == 0 && csv_child_run(argv, &dmsetup, NULL) == CSV_OK &&
	       strstr(dmsetup.first, " queue_if_no_path");
}

void csv_doctor_paths(struct csv_doctor *d, const char *lun)
{
	struct disk_session sessions[DISK_SESSIONS];
	unsigned longest = 0;
	struct stat st;

	if (stat(lun, &st) || !S_ISBLK(st.st_mode))
		return;
	if (queues_without_path(st.st_rdev))
		csv_finding(d, CSV_WARNING, "multipath",
			    "put no_path_retry fail into the section overrides of /etc/multipath.conf, and run "
			    "multipathd reconfigure",
			    "%s has queue_if_no_path, so csvfs cannot redirect its I/O when all paths fail", lun);
	for (unsigned i = csv_disk_sessions(st.st_rdev, sessions); i-- > 0;) {
		unsigned seconds = csv_disk_session_timeout(&sessions[i]);

		longest = seconds > longest ? seconds : longest;
	}
	if (longest >= CSV_PATH_MS / 1000)
		csv_finding(
		    d, CSV_WARNING, "replacement-timeout",
		    "set node.session.timeo.replacement_timeout to 30 with iscsiadm, and log in again",
		    "open-iscsi can hold the I/O of %s for %u s, so the volume may fail before it is redirected", lun,
		    longest);
}

struct login {
	struct csv_doctor *d;
	const char *url, *dir;
};

static void check_portal(void *arg, const struct csv_portal_state *p)
{
	const struct login *l = arg;
	char fix[2 * PATH_MAX];

	snprintf(fix, sizeof(fix), "run csvadm volume add '%s' '%s' --open-iscsi --local", l->url, l->dir);
	if (p->has_old_record)
		csv_finding(l->d, CSV_ERROR, "iscsi-record", fix,
			    "open-iscsi's record for %s is missing or differs from the CHAP file of %s", p->host,
			    l->dir);
	else if (p->has_old_session)
		csv_finding(l->d, CSV_ERROR, "iscsi-account", fix,
			    "the session with %s would reconnect with an old CHAP account", p->host);
	if (!p->is_logged_in)
		csv_finding(l->d, CSV_WARNING, "iscsi-session",
			    "check the storage network, and see journalctl -u iscsid",
			    "%s has no working session with %s", l->dir, p->host);
}

void csv_doctor_logins(struct csv_doctor *d)
{
	struct csv_call call = *d->call;
	struct csv_why *why = &call.why;
	struct csv_ledger ledger;

	csv_why_init(why);
	if (csv_ledger_open(&call, &ledger))
		csv_finding(d, CSV_ERROR, "iscsi-record", why->hint, "%s", why->text);
	for (size_t i = 0; i < json_array_size(ledger.volumes); i++) {
		const json_t *volume = json_array_get(ledger.volumes, i);
		struct login l = { d, csv_json_text(volume, "url"), csv_json_text(volume, "dir") };

		csv_why_init(why);
		if (csv_open_iscsi_inspect(l.url, check_portal, &l, why))
			csv_finding(d, CSV_ERROR, "iscsi-record", why->hint, "%s: %s", l.dir, why->text);
	}
	csv_ledger_close(&ledger);
}
