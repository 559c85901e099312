/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Whether the guests of this node's VMs really run: the one answer for vm list, doctor and the metrics. */
#ifndef CSV_TOOLS_VM_GUESTS_H
#define CSV_TOOLS_VM_GUESTS_H

#include <limits.h>

#include "tools/csvadm/vm/qemu.h"
#include "tools/csvadm/vm/waiting.h"

struct csv_guest {
	char name[NAME_MAX + 1];
	const char *manager;
	char state[CSV_VM_STATUS_SIZE]; /* as QEMU names it, also under libvirt; empty: not known */
	struct csv_stalls disks;
};

struct csv_guests {
	struct csv_guest *at;
	size_t count;
};

/*
 * Asks all VMs at once, and touches no volume. A QEMU that hangs takes about two seconds. Only root learns the run
 * states. `sample` may be NULL. It saves asking csvfs, and adds the VMs that only csvfs knows. The caller frees *guests.
 */
void csv_guests_read(const char *run_dir, const struct csv_sample *sample, struct csv_guests *guests);
void csv_guests_free(struct csv_guests *guests);
/* The first with this name and, unless it is NULL, this manager. NULL: there is none. */
const struct csv_guest *csv_guests_find(const struct csv_guests *guests, const char *name, const char *manager);
/* For another node. c->result: {guests: [{name, manager, guest, disk_state}]}. */
enum csv_err csv_guests_answer(struct csv_call *c);

enum csv_guest_health {
	CSV_GUEST_FINE,	  /* it runs, sleeps, starts or migrates, or its state is not known */
	CSV_GUEST_PAUSED, /* somebody has asked for that */
	CSV_GUEST_FAILED, /* QEMU has stopped it */
};

/* What a run state means. Unless it is fine, *why is overwritten with what has happened and what to do. */
enum csv_guest_health csv_guest_judge(const char *vm, const char *manager, const char *state, struct csv_why *why);

#endif
