/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What one [disk] section means: its files, and how QEMU and the guest see each of them. */
#ifndef CSV_VM_DISK_H
#define CSV_VM_DISK_H

#include "vm/container.h"
#include "vm/vmdef.h"

/* One file that QEMU opens for a disk. */
struct csv_vm_layer {
	struct csv_vm_file *file;    /* as it is named, which may be by its view */
	struct csv_vm_entry *stored; /* the file that holds the data, and never a view; NULL: it is missing */
	struct csv_vm_entry *view;   /* set if QEMU gets this instead of `stored` */
	bool is_qcow2;		     /* otherwise QEMU's raw driver gets it */
	bool is_container;	     /* the guest is to get the disk inside, even if that cannot be read now */
	bool misnamed;		     /* it is a raw disk with the name of a container */
	bool discards;		     /* the guest's discards reach the file */
	uint64_t limit;		     /* bytes to which QEMU must limit a raw disk; 0: none */
	uint64_t size;		     /* bytes that the guest sees; 0: not known */
	const struct csv_vm_container *container; /* with `is_container`, unless the file has no signature */
	const struct csv_users *authors;	  /* of a container and its parents: who can give it other parents */
	struct csv_vm_layer *backing;		  /* of a qcow2 image */
};

struct csv_vm_disk {
	const char *section; /* "disk 0" */
	const char *format;  /* as the definition states it */
	const char *io;	     /* likewise: fuse or direct */
	bool shared;
	const char *device; /* of a pass-through disk on this node; its claim is top.file */
	const char *warning;
	const char *boot_error; /* why the VM must not boot; a guest that already runs on the disk may migrate */
	struct csv_vm_layer top;
};

/* `where` names the section in messages.  disk->top.file is always set. */
void csv_vm_resolve_disk(struct csv_vm_resolver *r, struct csv_vm_origin from, const struct csv_vmdef_section *section,
			 const char *where, struct csv_vm_disk *disk);
/* The file that a key of a section names.  A key that is not set is a problem, and gives a missing file. */
struct csv_vm_file *csv_vm_follow_key(struct csv_vm_resolver *r, struct csv_vm_origin from,
				      const struct csv_vmdef_section *section, const char *key,
				      struct csv_vm_reference to);
/* Examines a file that must be a sound container, whatever it holds now.  NULL: it has no such name or signature. */
const struct csv_vm_container *csv_vm_require_container(struct csv_vm_resolver *r, const struct csv_vm_entry *entry,
							const char *where);

#endif
