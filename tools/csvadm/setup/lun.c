/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/lun.h"

#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static bool find_link(const char *pattern, const char *device, char name[PATH_MAX])
{
	bool found = false;
	glob_t links;

	if (glob(pattern, 0, NULL, &links))
		return false;
	for (size_t i = 0; i < links.gl_pathc && !found; i++) {
		found = csv_lun_same(links.gl_pathv[i], device);
		if (found)
			snprintf(name, PATH_MAX, "%s", links.gl_pathv[i]);
	}
	globfree(&links);
	return found;
}

enum csv_err csv_lun_stable_name(const char *lun, char name[PATH_MAX], struct csv_why *why)
{
	/* A multipath device comes first: its wwn- link points to a single path until multipathd has started. */
	static const char *const patterns[] = { "/dev/disk/by-id/dm-uuid-*", "/dev/disk/by-id/wwn-*",
						"/dev/disk/by-id/scsi-3*", "/dev/disk/by-id/*" };
	struct stat st;

	snprintf(name, PATH_MAX, "%s", lun);
	if (!strncmp(lun, "iscsi://", strlen("iscsi://")))
		return CSV_OK;
	if (stat(lun, &st) || !realpath(lun, name))
		return csv_fail(why, csv_err_from_errno(errno), "", "%.200s: %m", lun);
	if (!S_ISBLK(st.st_mode))
		return CSV_OK;
	for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++)
		if (find_link(patterns[i], lun, name))
			return CSV_OK;
	snprintf(name, PATH_MAX, "%s", lun);
	if (!strncmp(lun, "/dev/disk/", strlen("/dev/disk/")) || !strncmp(lun, "/dev/mapper/", strlen("/dev/mapper/")))
		return CSV_OK;
	return csv_fail(why, CSV_NOENT, "name the disk by a link below /dev/disk, or use an iscsi:// URL",
			"%.100s may be another disk after a reboot, and /dev/disk/by-id has no link to it", lun);
}
