/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The VM that csvadm vm create or vm import is to make, and the command line of the former. */
#ifndef CSV_TOOLS_VM_REQUEST_H
#define CSV_TOOLS_VM_REQUEST_H

#include <limits.h>

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vm/disk.h"

#define CSV_VM_MEMORY_MIN_MIB 16
#define CSV_VM_MEMORY_MAX_MIB (4u << 20)
#define CSV_VM_CPUS_MAX 255
#define CSV_VM_DEVICES_MAX 24 /* the PCI bus has no room for many more */

enum csv_vm_device_kind { CSV_VM_EXISTING_DISK, CSV_VM_IMPORTED_DISK, CSV_VM_NEW_DISK, CSV_VM_CHILD_DISK, CSV_VM_ISO, CSV_VM_NIC };

struct csv_vm_device {
	enum csv_vm_device_kind kind;
	char path[PATH_MAX]; /* absolute, without symbolic links */
	uint64_t size;	     /* of a new disk, bytes */
	const char *bridge;  /* NULL: the card is not connected */
	char mac[18];	     /* empty: a new one */
	unsigned boot;	     /* the place in the boot order, from 1; 0: after those that have one */
	struct csv_vm_disk_type type; /* not set by the parser */
};

struct csv_vm_request {
	const char *name;
	const char *volume, *accel; /* NULL: not given */
	uint64_t memory_mib, cpus;
	bool vnc, uefi, secure_boot, tpm, direct;
	bool from_hyperv; /* the guest has no virtio drivers, and expects Hyper-V's clock and interfaces */
	bool for_libvirt;
	const char *title; /* for libvirt; may be NULL */
	char uuid[37];	   /* empty: the VM gets no identity */
	struct csv_vm_device devices[CSV_VM_DEVICES_MAX]; /* in the order of their options */
	unsigned ndevices;
	/* One more check, when the disks have been examined and nothing has been created yet; may be NULL. */
	enum csv_err (*check)(void *arg, const char *volume);
	void *check_arg;
};

/* Also checks that the files and bridges exist. */
enum csv_err csv_vm_request_parse(struct csv_call *c, struct csv_vm_request *request);

/* The parts of that which csvadm vm import needs too. */
enum csv_err csv_vm_request_check_name(struct csv_call *c, const char *name);
enum csv_err csv_vm_request_accel(struct csv_call *c, struct csv_vm_request *request, const char *accel);
/* Appends a device. `value` is as on the command line, or NULL for a card that is not connected. */
enum csv_err csv_vm_request_add(struct csv_call *c, struct csv_vm_request *request, enum csv_vm_device_kind kind,
				const char *value);

static inline bool csv_vm_is_disk(const struct csv_vm_device *device)
{
	return device->kind != CSV_VM_ISO && device->kind != CSV_VM_NIC;
}

/* QEMU's SATA disks have only sectors of 512 bytes. */
static inline bool csv_vm_is_sata(const struct csv_vm_request *request, const struct csv_vm_device *disk)
{
	return request->from_hyperv && !request->direct && disk->type.sector_size <= 512;
}

#endif
