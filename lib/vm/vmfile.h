/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a node notes of a VM that runs on it: files RUN_DIR/vm/NAME.KIND, gone with the next start. */
#ifndef CSV_LIB_VMFILE_H
#define CSV_LIB_VMFILE_H

#include <stdbool.h>

#define CSV_VM_PATH_MAX 512

/* The hypervisor has stopped the guest: it does no I/O until this is gone. */
#define CSV_VM_STOPPED "stopped"
/* A log of each time that libvirt has resumed the guest or attached a file (vm/libvirt_hook/runs.py). */
#define CSV_VM_RUNS "runs"
/* libvirt has migrated the guest here, and it has not run since: QEMU has not activated its images. */
#define CSV_VM_INACTIVE "inactive"
/* libvirt's hook has seen a migration to this node begin, and QEMU has not been started yet. */
#define CSV_VM_ARRIVING "arriving"
/* libvirt's hook has seen a restore begin, and the guest may not run yet. */
#define CSV_VM_RESTORING "restoring"
/* The socket of csv_domain_open_holder().  It is removed before the guest runs, or when the start has succeeded. */
#define CSV_VM_HOLDER "holder"
/* The files that still need an overlay in a revert, each with a zero byte (vm/libvirt_hook/domain_revert.py). */
#define CSV_VM_BASES "bases"
/* The QMP socket of a QEMU that vm-launch has started. */
#define CSV_VM_MONITOR "qmp"
/* The socket of its guest agent, if the definition asks for one. */
#define CSV_VM_AGENT "agent"
/* The watcher of vm-launch holds this file's flock until it has marked the disks that the guest has left. */
#define CSV_VM_WATCHER "watch"
/* A directory that records the process of each direct disk (lib/vm/helpers.h). */
#define CSV_VM_HELPERS "direct"

/* The IDs of the block jobs of csvadm vm move start with this (vm/launch/watch.py). */
#define CSV_MOVE_JOB "csvfs-move-"

/*
 * Path of such a file; run_dir NULL: CSV_RUN_DIR or /run/csvfs.  False: no file can be named after this VM (it has a
 * '/', begins with '.' or is too long).
 */
bool csv_vm_path(const char *run_dir, const char *vm, const char *kind, char path[CSV_VM_PATH_MAX]);
/* RUN_DIR/ha, where Pacemaker's agents keep their files. Returns `path`. */
const char *csv_ha_directory(const char *run_dir, char path[CSV_VM_PATH_MAX]);

#endif
