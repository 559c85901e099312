/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The parser of VM definitions.  It brings sections, keys and values into one form.  The resolver (resolve.h) finds
 * the files that they name, and vm-launch checks the other values.
 */
#ifndef CSV_VM_VMDEF_H
#define CSV_VM_VMDEF_H

#include "lib/host/config.h"
#include "lib/text/inifile.h"

#define CSV_VMDEF_KEYS 15 /* the most that a section has */

/* Keywords such as accel are in lower case.  `memory` is a number of MiB, and `size` a number of bytes. */
struct csv_vmdef_section {
	const char *kind; /* vm, disk, cdrom, uefi, tpm, nic or serial */
	char name[16];	  /* such as "vm" or "disk 0" */
	unsigned number;  /* 0 for a kind that has none */
	struct csv_vmdef_setting {
		const char *key;
		char *value;
	} setting[CSV_VMDEF_KEYS];
	unsigned n;
};

/* The sections are sorted by number, which is the order in which the guest sees the devices of each kind. */
struct csv_vmdef {
	struct csv_vmdef_section *section;
	size_t n;
	unsigned doubtful_line; /* the first mistake that hides a disk from csv_vmdef_read(), or 0 */
};

#define CSV_VMDEF_DOUBTFUL "line %u of the definition is not understood, and may hide a disk"

/*
 * Reads a definition, and skips unknown sections and keys, which a site's own hook may use.
 * NOENT: it cannot be read; INVAL: it is not a regular file, or a line is wrong; NOMEM.  After an error *def is empty.
 */
enum csv_err csv_vmdef_read(const char *path, struct csv_vmdef *def, struct csv_why *why);
/*
 * The same for the lines of the file at `path`, which has no symbolic links, but anything unknown or repeated is INVAL.
 * boot_dir: where else a kernel or firmware may lie.  `warn` is called for each line that has two readings.
 */
enum csv_err csv_vmdef_parse(const struct csv_ini *ini, const char *path, const char *boot_dir, csv_warn_fn *warn,
			     struct csv_vmdef *def, struct csv_why *why);
void csv_vmdef_free(struct csv_vmdef *def);

/* The value, or NULL if it is not set. */
const char *csv_vmdef_value(const struct csv_vmdef_section *section, const char *key);
const char *csv_vmdef_get(const struct csv_vmdef *def, const char *section, const char *key);

#endif
