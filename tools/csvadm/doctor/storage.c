/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: volumes and their LUNs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/fstab.h"
#include "tools/csvadm/setup/lun.h"
#include "tools/csvadm/volume/mounts.h"

#define DETACHED_FIX "migrate or stop the VMs that use it, stop other such programs, and mount it again"
#define LOW_SPACE_PERCENT 5

static void check_content(struct csv_doctor *d, struct csv_bdev *dev, const char *lun, bool volume)
{
	const char *cluster = d->setup.live.conf.cluster;
	struct csv_pr_status reservations;
	bool reserves = dev->ops->pr_status && !dev->ops->pr_status(dev, &reservations);
	struct csv_super sb;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_super_read(dev, &sb, &why);
	if (err == CSV_NOTCSV && volume)
		csv_finding(d, CSV_ERROR, "volume", "check the LUN's name", "%s holds no csvfs volume", lun);
	else if (err && err != CSV_NOTCSV)
		csv_finding(d, CSV_ERROR, "volume", *why.hint ? why.hint : "run csvadm check", "%s: %s", lun, why.text);
	else if (!reserves && (err || *sb.cluster))
		csv_finding(d, CSV_ERROR, "reservations",
			    "use a whole LUN that supports SCSI-3 persistent reservations",
			    "%s has no reservations, so a cluster cannot use it", lun);
	else if (err)
		csv_finding(d, CSV_FINE, "volume", NULL, "%s is reachable, and holds no csvfs volume", lun);
	else if (!*sb.cluster)
		csv_finding(d, CSV_WARNING, "volume", "to share it, copy its files away and format it with --cluster",
			    "volume %s belongs to no cluster, so only one node can mount it", sb.name);
	else if (d->setup.live.running && strcmp(sb.cluster, cluster) != 0)
		csv_finding(d, CSV_ERROR, "volume", "check the LUN's name, and cluster_name in corosync.conf",
			    "volume %s belongs to the cluster %s, and this node to %s", sb.name, sb.cluster, cluster);
	else if (sb.slots < d->setup.live.conf.count)
		csv_finding(d, CSV_WARNING, "slots", "add slots with csvadm volume slots",
			    "volume %s has %u slots for %u nodes", sb.name, sb.slots, d->setup.live.conf.count);
	else
		csv_finding(d, CSV_FINE, "volume", NULL, "%s holds the volume %s", lun, sb.name);
}

void csv_doctor_lun(struct csv_doctor *d, const char *lun, bool volume)
{
	const char *area = d->area;
	struct csv_bdev *dev;
	struct csv_why why;
	enum csv_err err;

	d->area = "lun";
	csv_why_init(&why);
	err = csv_bdev_open(lun, CSV_BDEV_RDONLY, &dev, &why);
	if (err) {
		/* A name that is refused may hold a secret, so it is not repeated. */
		csv_finding(d, CSV_ERROR, "login",
			    *why.hint ? why.hint : "check the LUN's name and the storage network", "%s: %s",
			    err == CSV_USAGE ? "invalid LUN" : lun, why.text);
	} else {
		check_content(d, dev, lun, volume);
		csv_bdev_close(dev);
		csv_doctor_paths(d, lun);
	}
	d->area = area;
}

static void check_entry(struct csv_doctor *d, const struct csv_fstab_entry *entry, const char *dir)
{
	char fix[2 * PATH_MAX + 32], name[PATH_MAX];

	snprintf(fix, sizeof(fix), "run csvadm volume add '%s' '%s'",
		 strchr(entry->source, '@') ? "LUN" : entry->source, dir);
	csv_doctor_lun(d, entry->source, true);
	if (csv_has_word(entry->options, "noauto"))
		return;
	if (!csv_has_word(entry->options, "_netdev") || !csv_has_word(entry->options, "nofail"))
		csv_finding(d, CSV_WARNING, "fstab", fix,
			    "the entry for %s lacks _netdev or nofail, so it can block the boot", dir);
	if (csv_has_word(entry->options, CSV_FSTAB_REQUIRES_LOCKD))
		csv_finding(d, CSV_WARNING, "fstab", fix,
			    "a restart of csvlockd unmounts %s, because its entry has " CSV_FSTAB_REQUIRES_LOCKD, dir);
	if (!strncmp(entry->source, "/dev/sd", strlen("/dev/sd")) ||
	    !strncmp(entry->source, "/dev/dm-", strlen("/dev/dm-")))
		csv_finding(d, CSV_WARNING, "fstab", fix, "%s may be another disk after a reboot", entry->source);
	if (!csv_mount_lun(d->call->run_dir, dir, name, sizeof(name)))
		csv_finding(d, CSV_ERROR, "mount",
			    csv_json_find(json_object_get(d->status, "volumes"), "mount", dir) ? DETACHED_FIX : fix,
			    "%s is in " CSV_FSTAB ", but is not mounted", dir);
}

static void check_fstab(struct csv_doctor *d)
{
	struct csv_fstab_entry entry;
	char *text, real[PATH_MAX];
	struct csv_why why;

	csv_why_init(&why);
	if (csv_etc_read(CSV_FSTAB, &text, NULL, &why))
		csv_finding(d, CSV_ERROR, "fstab", "make the file readable", "%s", why.text);
	for (const char *rest = text; csv_fstab_next(&rest, &entry);) {
		const char *dir = entry.csvfs && realpath(entry.dir, real) ? real : entry.dir;

		if (!entry.csvfs)
			continue;
		json_object_set_new_nocheck(d->dirs, dir, json_true());
		check_entry(d, &entry, dir);
	}
	free(text);
	if (json_object_size(d->dirs) && access("/sbin/mount.csvfs", X_OK))
		csv_finding(d, CSV_WARNING, "mount-helper", "install the csvfs package",
			    "/sbin/mount.csvfs is missing, so mount(8) cannot mount volumes at boot");
}

/* The guests have survived these faults, so an administrator may not have noticed them. */
static void check_survived(struct csv_doctor *d, const json_t *volume)
{
	const json_t *redirected = json_object_get(volume, "redirected_nodes");
	json_int_t restarts = csv_json_int(volume, "restarts");
	const char *name = csv_json_text(volume, "name");

	for (size_t i = 0; i < json_array_size(redirected); i++)
		csv_finding(d, CSV_WARNING, "relay", "restore its path, or drain it, before you stop this node",
			    "node %s has lost its path to volume %s, and may need this node as its relay",
			    json_string_value(json_array_get(redirected, i)), name);
	if (restarts)
		csv_finding(d, CSV_WARNING, "restarts", "find the cause in csvfs's log, and report a crash as a bug",
			    "the csvfs of volume %s has crashed or been killed %lld time%s since it was mounted", name,
			    restarts, restarts == 1 ? "" : "s");
}

static void check_mounted(struct csv_doctor *d, const json_t *volume)
{
	const char *name = csv_json_text(volume, "name"), *state = csv_json_text(volume, "state");
	const char *dir = csv_json_text(volume, "mount"), *lun = csv_json_text(volume, "lun");
	const char *reason = csv_json_text(volume, "reason");
	json_int_t size = csv_json_int(volume, "size");
	char fix[1024], device[CSV_MOUNT_DEVICE_SIZE];

	if (!json_object_get(d->dirs, dir)) {
		json_object_set_new_nocheck(d->dirs, dir, json_true());
		csv_doctor_lun(d, lun, true);
		snprintf(fix, sizeof(fix), "run csvadm volume add '%s' '%s'", lun, dir);
		csv_finding(d, CSV_WARNING, "fstab", fix,
			    "volume %s is not in " CSV_FSTAB ", so it is not mounted at boot", name);
	}
	csv_mount_device(dir, device);
	if (!strcmp(state, "online") && !csv_mount_seen_by(0, device))
		csv_finding(d, CSV_ERROR, "state", DETACHED_FIX,
			    "volume %s is still in use, but has been detached from %s", name, dir);
	else if (!strcmp(state, "online"))
		csv_finding(d, CSV_FINE, "state", NULL, "volume %s is online on %s", name, dir);
	else if (!strcmp(state, "redirected"))
		csv_finding(d, CSV_ERROR, "state", "restore this node's path to the LUN, or drain the node",
			    "volume %s is redirected %s", name, reason);
	else if (strstr(reason, CSV_ROLLED_BACK))
		csv_finding(d, CSV_ERROR, "state", "find out what the array did before you mount the volume again",
			    "volume %s is %s: %s", name, state, reason);
	else if (!strcmp(state, "fenced") || !strcmp(state, "failed") || !strcmp(state, "withdrawn"))
		csv_finding(d, CSV_ERROR, "state",
			    "remove the cause and stop this node's VMs; if it does not mount again by itself, run "
			    "csvadm node rejoin",
			    "volume %s is %s%s%s", name, state, *reason ? ": " : "", reason);
	else
		csv_finding(d, CSV_ERROR, "state", "fix the other findings. If the state lasts, read csvfs's log",
			    "volume %s is %s%s%s", name, state, *reason ? ": " : "", reason);
	if (csv_json_int(volume, "free") < size / 100 * LOW_SPACE_PERCENT)
		csv_finding(d, CSV_WARNING, "space", "delete files, or enlarge the LUN and run csvadm volume grow",
			    "volume %s has less than %d%% free space", name, LOW_SPACE_PERCENT);
	check_survived(d, volume);
}

static void check_waits(struct csv_doctor *d)
{
	const json_t *waits = json_object_get(d->status, "waiting_for");

	for (size_t i = 0; i < json_array_size(waits); i++) {
		const json_t *w = json_array_get(waits, i);

		csv_finding(d, CSV_ERROR, "waiting", csv_json_text(w, "advice"), "volume %s is waiting for node %s: %s",
			    csv_json_text(w, "volume"), csv_json_text(w, "node"), csv_json_text(w, "reason"));
	}
}

static void check_fences(struct csv_doctor *d)
{
	const json_t *fences = json_object_get(d->status, "last_fences");
	const json_t *remounts = json_object_get(d->status, "remounts");

	for (size_t i = 0; i < json_array_size(fences); i++) {
		const json_t *f = json_array_get(fences, i);

		if (*csv_json_text(f, "fenced_by"))
			csv_finding(d, CSV_FINE, "last-fence", NULL,
				    "this node was last fenced from volume %s at %s by node %s: %s",
				    csv_json_text(f, "volume"), csv_json_text(f, "fenced_at"),
				    csv_json_text(f, "fenced_by"), csv_json_text(f, "reason"));
		else
			csv_finding(d, CSV_FINE, "last-fence", NULL,
				    "this node was fenced from volume %s at an unknown time; reason: %s",
				    csv_json_text(f, "volume"), csv_json_text(f, "reason"));
	}
	for (size_t i = 0; i < json_array_size(remounts); i++) {
		const json_t *r = json_array_get(remounts, i);

		csv_finding(d, CSV_WARNING, "remount", "remove what it waits for, or run csvadm node rejoin",
			    "the remount of volume %s: %s", csv_json_text(r, "volume"), csv_json_text(r, "remount"));
	}
}

void csv_doctor_volumes(struct csv_doctor *d)
{
	const json_t *volumes = json_object_get(d->status, "volumes");

	check_fstab(d);
	for (size_t i = 0; i < json_array_size(volumes); i++)
		check_mounted(d, json_array_get(volumes, i));
	check_waits(d);
	check_fences(d);
	if (d->status_error.err == CSV_TIMEOUT)
		csv_finding(d, CSV_ERROR, "state", "read csvfs's log, and check the storage network", "%s",
			    d->status_error.text);
	if (!json_object_size(d->dirs))
		csv_finding(d, CSV_WARNING, "mount", "run csvadm volume add LUN DIR", "this node has no volume");
}
