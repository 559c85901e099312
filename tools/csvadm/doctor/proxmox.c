/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm doctor: a node of Proxmox VE.
 *
 * A node with highly available guests is cut off from the cluster at 0.  It has renewed its lock at most ROUND earlier
 * (pve-ha-manager: LRM.pm, watchdog-mux.c; pve-cluster: memdb.c):
 *	WATCHDOG		the latest time at which it can return.  csvfs should not fence it sooner
 *	WATCHDOG + RESET	its watchdog has reset it, so its heartbeat stops, whatever isolation_ms is
 *	LOCK - ROUND		the earliest time at which other nodes start its guests.  Their disks must be free by
 * then
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/base/files.h"
#include "lib/host/config.h"
#include "lib/text/path.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/setup/etc.h"

#define STORAGES "/etc/pve/storage.cfg"
#define PLUGIN "/usr/share/perl5/PVE/Storage/Custom/CsvfsPlugin.pm"

enum { ROUND_MS = 10000, WATCHDOG_MS = 60000, RESET_MS = 10000, LOCK_MS = 120000 };

static_assert(CSV_ISOLATION_MS >= WATCHDOG_MS, "a node that Proxmox keeps is not fenced");
/* The first fence_wait is part of the verdict on the heartbeat, and the second follows the fence. */
static_assert(WATCHDOG_MS + RESET_MS + CSV_HEARTBEAT_PROVEN_MS + 2 * CSV_FENCE_WAIT_MS < LOCK_MS - ROUND_MS,
	      "the disks are free when Proxmox restarts the guests");

bool csv_doctor_is_proxmox(const struct csv_doctor *d)
{
	return d->setup.kind != CSV_SETUP_MANAGED && !access("/etc/pve", F_OK);
}

/* pvecm replaces each node's own corosync.conf with the shared one, so an id lasts only there. */
static void check_id(struct csv_doctor *d)
{
	struct csv_coroconf *shared = calloc(1, sizeof(*shared));
	char *text = NULL;

	if (shared && !csv_etc_read(CSV_PROXMOX_CONF, &text, NULL, NULL) && text && csv_coroconf_parse(text, shared) &&
	    !shared->has_id)
		csv_finding(
		    d, CSV_WARNING, "cluster-id",
		    "add csvfs_id with 32 random letters and digits to its totem section, and raise config_version",
		    CSV_PROXMOX_CONF " has no valid csvfs_id, so a mount in another cluster named %s would fence "
				     "these nodes",
		    shared->cluster);
	free(text);
	free(shared);
}

static void check_settings(struct csv_doctor *d)
{
	struct csv_config config;

	if (csv_config_read(NULL, &config, NULL, NULL, NULL))
		return; /* loading the setup has reported it */
	if (!config.kill_lost_vms)
		csv_finding(d, CSV_WARNING, "lost-vms", "install csvfs-pve, and remove kill_lost_vms from csvfs.conf",
			    "VMs that have lost their disks keep running, so Proxmox's HA does not restart them");
	if (config.isolation_ms < WATCHDOG_MS)
		csv_finding(d, CSV_WARNING, "isolation", "remove isolation_ms from csvfs.conf, and restart csvlockd",
			    "isolation_ms is %u, so csvfs fences a node that Proxmox's watchdog gives %d s to return",
			    config.isolation_ms, WATCHDOG_MS / 1000);
}

void csv_doctor_proxmox(struct csv_doctor *d)
{
	if (!csv_doctor_is_proxmox(d))
		return;
	check_id(d);
	check_settings(d);
}

/* A section of STORAGES (pve-common: SectionConfig.pm). */
struct storage {
	char name[128]; /* empty: it has another type */
	char path[PATH_MAX];
	bool unused; /* on this node */
};

static void read_setting(struct storage *s, const char *line)
{
	char key[16], value[PATH_MAX] = "", node[HOST_NAME_MAX + 1] = "";

	if (sscanf(line, "%15s %4095[^\n]", key, value) < 1)
		return;
	gethostname(node, sizeof(node));
	node[strcspn(node, ".")] = 0;
	if (!strcmp(key, "path"))
		memcpy(s->path, value, sizeof(value));
	s->unused |= !strcmp(key, "disable") && *value != '0';
	s->unused |= !strcmp(key, "nodes") && !csv_has_word(value, node);
}

static void check_storage(struct csv_doctor *d, const struct storage *s)
{
	if (!*s->name || s->unused)
		return;
	for (void *i = json_object_iter(d->dirs); i; i = json_object_iter_next(d->dirs, i))
		if (csv_path_is_below(s->path, json_object_iter_key(i)))
			return;
	csv_finding(d, CSV_WARNING, "storage",
		    "mount its volume there with csvadm volume add, or leave this node out with pvesm set --nodes",
		    "Proxmox's storage %s has the path %s, where this node has no volume", s->name, s->path);
}

void csv_doctor_proxmox_storages(struct csv_doctor *d)
{
	struct storage s = { 0 };
	bool any = false;

	if (!csv_doctor_is_proxmox(d))
		return;
	csv_line_each(l, STORAGES) {
		if (strchr(" \t\n#", *l.text)) {
			read_setting(&s, l.text);
			continue;
		}
		check_storage(d, &s);
		s = (struct storage){ 0 };
		any |= sscanf(l.text, "csvfs: %127s", s.name) == 1;
	}
	check_storage(d, &s);
	if (any && access(PLUGIN, F_OK))
		csv_finding(d, CSV_WARNING, "plugin", "install csvfs-pve",
			    "Proxmox lacks the csvfs plugin here, so a change of any storage on this node would remove "
			    "the csvfs storages from " STORAGES);
}
