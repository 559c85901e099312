/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Direct disks that wait. QEMU does not know of that, and reports their guest as running or paused. */
#ifndef CSV_TOOLS_VM_WAITING_H
#define CSV_TOOLS_VM_WAITING_H

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vm/qemu.h"

struct csv_sample;

/* A disk that has stopped or lost its process, or whose request csvfs keeps retrying. */
struct csv_stall {
	char *text;	 /* what has happened */
	const char *fix; /* what to do; it lies in the same allocation */
};

struct csv_stalls {
	struct csv_stall *at;
	size_t count;
	size_t stopped; /* those that cannot continue, as one that waits for space can */
};

/*
 * Finds them for a VM on this node. Without `sample`, it asks csvfs if the VM has a direct disk, and waits up to two
 * seconds for that. The caller frees *stalls.
 */
void csv_stalls_read(const char *run_dir, const char *vm, const struct csv_sample *sample, struct csv_stalls *stalls);
void csv_stalls_free(struct csv_stalls *stalls);
/* The worst: "stopped", "waiting" or NULL. */
const char *csv_stalls_word(const struct csv_stalls *stalls);
/* Whether the guest is or will be paused for one of its direct disks. */
bool csv_stalls_pause_guest(const char *run_dir, const char *vm);
/* Makes QEMU's state of the guest "io-error" if it has been paused for a disk. */
void csv_stalls_correct_state(const char *run_dir, const char *vm, char state[CSV_VM_STATUS_SIZE]);
/* A warning for each. It begins with `vm`, unless that is NULL. */
void csv_stalls_warn(struct csv_call *c, const char *vm, const struct csv_stalls *stalls);

/* Finds them and warns. BUSY, with `why`: a disk has stopped. */
enum csv_err csv_vm_check_direct_disks(struct csv_call *c, const char *vm, struct csv_why *why);

#endif
