/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The block devices of a running QEMU, and the files behind them. */
#ifndef CSV_QEMU_LAYOUT_H
#define CSV_QEMU_LAYOUT_H

#include <stdint.h>
#include <sys/stat.h>

#include "migrate/qemu/qmp.h"

enum csv_role_of_disk { CSV_DISK_PLAIN, CSV_DISK_CDROM, CSV_DISK_FIRMWARE, CSV_DISK_NVRAM, CSV_DISK_ROLES };

/* A regular file by device and inode; a block device by its number, with inode 0.  All 0: not known. */
struct csv_file_id {
	uint64_t dev, ino;
};

/* One file of a device: its image, or a backing file. */
struct csv_layer {
	enum csv_role_of_disk role;
	unsigned index;	       /* of the device among those of its role: by PCI address, else by creation */
	unsigned depth;	       /* 0: the image itself */
	char format[16];       /* raw, qcow2; empty: a drive without a medium */
	uint64_t size;	       /* as the guest sees it, bytes */
	struct csv_file_id id; /* not known if QEMU has opened it under a name that is another file's now, or nobody's */
	char name[256];	       /* for messages */
	char node[64];	       /* the name of its format node */
	bool view;	       /* QEMU has opened it under the name of a view, NAME@raw */
};

struct csv_layout {
	struct csv_layer *layer;
	size_t n;
	struct csv_file_id *renamed; /* files that QEMU has open, and that no block node's name leads to */
	size_t nrenamed;
	bool passes_through;	/* a disk is a block device of the host */
	bool has_tpm;
	bool has_lost_files;	/* QEMU has a file open whose mount has ended */
	bool writes_at_close;	/* an image has persistent bitmaps or lazy refcounts */
	long long thread;	/* one of QEMU's, by which /proc shows its descriptors */
	json_t *addresses;	/* of the devices, by their path; NULL before csv_layout_note_addresses() */
};

/* Errors as csv_qmp_run(), and NOMEM.  *l is to be freed in any case. */
enum csv_err csv_layout_read(struct csv_qmp *q, struct csv_layout *l, struct csv_why *why);
/* QEMU is migrating, and adds no device until that ends.  Saves csv_layout_read_again() one question for each disk. */
void csv_layout_note_addresses(struct csv_qmp *q, struct csv_layout *l);
/* For a comparison with `before` while the guest is paused.  It reuses what cannot change, and leaves out `renamed`. */
enum csv_err csv_layout_read_again(struct csv_qmp *q, const struct csv_layout *before, struct csv_layout *l,
				   struct csv_why *why);
void csv_layout_free(struct csv_layout *l);
const struct csv_layer *csv_layout_find(const struct csv_layout *l, enum csv_role_of_disk role, unsigned index,
					unsigned depth); /* NULL: none */
struct csv_file_id csv_file_id_of(const struct stat *st);
bool csv_file_id_equal(struct csv_file_id a, struct csv_file_id b);
/* Whether the name of an open file, as /proc shows it, is that of a raw view. */
bool csv_is_name_of_view(const char *name);

#endif
