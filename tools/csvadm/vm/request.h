/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The command line of csvadm vm create. */
#ifndef CSV_TOOLS_VM_REQUEST_H
#define CSV_TOOLS_VM_REQUEST_H

#include <limits.h>

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vm/disk.h"

#define CSV_VM_DEVICES_MAX 24 /* the PCI bus has no room for many more */

enum csv_vm_device_kind { CSV_VM_EXISTING_DISK, CSV_VM_IMPORTED_DISK, CSV_VM_NEW_DISK, CSV_VM_CHILD_DISK, CSV_VM_ISO, CSV_VM_NIC };

struct csv_vm_device {
	enum csv_vm_device_kind kind;
	char path[PATH_MAX]; /* absolute, without symbolic links */
	uint64_t size;	     /* of a new disk, bytes */
	const char *bridge;
	struct csv_vm_disk_type type; /* not set by the parser */
};

struct csv_vm_request {
	const char *name;
	const char *volume, *accel; /* NULL: not given */
	uint64_t memory_mib, cpus;
	bool vnc;
	struct csv_vm_device devices[CSV_VM_DEVICES_MAX]; /* in the order of their options */
	unsigned ndevices;
};

/* Also checks that the files and bridges exist. */
enum csv_err csv_vm_request_parse(struct csv_call *c, struct csv_vm_request *request);

#endif
