/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: what its checks share. No check changes anything. */
#ifndef CSV_TOOLS_DOCTOR_DOCTOR_H
#define CSV_TOOLS_DOCTOR_DOCTOR_H

#include "tools/csvadm/setup/node.h"

#define CSV_PROXMOX_CONF "/etc/pve/corosync.conf"

/* An error stops volumes or VMs from working, now or after the next boot. */
enum csv_verdict { CSV_FINE, CSV_WARNING, CSV_ERROR };

struct csv_doctor {
	struct csv_call *call;
	struct csv_setup setup;
	json_t *status; /* of csvadm status; NULL if csvlockd does not answer */
	struct csv_why status_error;
	json_t *dirs;	  /* the set of mount points, filled by csv_doctor_volumes() */
	json_t *findings; /* the result */
	const char *area; /* of the check that runs */
	unsigned count[CSV_ERROR + 1];
};

/* `check` is a fixed word for scripts. `fix` is NULL only for CSV_FINE. */
void csv_finding(struct csv_doctor *d, enum csv_verdict verdict, const char *check, const char *fix, const char *fmt,
		 ...) __attribute__((format(printf, 5, 6)));
/* A string of a JSON object; never NULL. */
bool csv_doctor_in_path(const char *program);

void csv_doctor_node(struct csv_doctor *d);
/* Whether the kernel has AIO events left for more VMs. */
void csv_doctor_aio(struct csv_doctor *d);
void csv_doctor_cluster(struct csv_doctor *d);
/* Needs a running corosync. */
void csv_doctor_facts(struct csv_doctor *d);
/* The volumes that are mounted or in /etc/fstab. */
void csv_doctor_volumes(struct csv_doctor *d);
/* One LUN. It may be blank, unless `volume` is set. */
void csv_doctor_lun(struct csv_doctor *d, const char *lun, bool volume);
/* The kernel's settings for a LUN, if it is a disk. */
void csv_doctor_paths(struct csv_doctor *d, const char *lun);
/* The sessions and records of the volumes that volume add --open-iscsi has set up. */
void csv_doctor_logins(struct csv_doctor *d);
/* The checkpoints that vm backup has left. It reads the volumes. */
void csv_doctor_backups(struct csv_doctor *d);
void csv_doctor_libvirt(struct csv_doctor *d);
/* Whether pvecm is what sets up this node's cluster. */
bool csv_doctor_is_proxmox(const struct csv_doctor *d);
void csv_doctor_proxmox(struct csv_doctor *d);
/* After csv_doctor_volumes(). */
void csv_doctor_proxmox_storages(struct csv_doctor *d);

#endif
