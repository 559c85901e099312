/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: how long the kernel holds the I/O of a disk that has lost its paths. csvfs cannot redirect before
 * that. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/bdev/disk_session.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/node/child.h"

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
