/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vm checkpoint (docs/CHECKPOINTS.md).
 *
 *	checkpoint.c        the four actions
 *	checkpoint_disks.c  finds a VM's disks, and keeps other commands away from them
 *	checkpoint_files.c  the files of one disk's checkpoints, and what is recorded on them
 */
#ifndef CSV_TOOLS_VM_CHECKPOINT_H
#define CSV_TOOLS_VM_CHECKPOINT_H

#include "csv/ioctl.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vm/target.h"
#include "vm/resolve.h"

#define CSV_CKPT_NAME_MAX 63
#define CSV_CKPT_FILE_SIZE (CSV_CHECKPOINT_FILE_MAX + 1)
#define CSV_CKPT_DRAFT ".draft" /* in place of a name, which never begins with a dot */

/* One checkpoint of one disk. */
struct csv_ckpt {
	char name[CSV_CKPT_NAME_MAX + 1];
	char file[CSV_CKPT_FILE_SIZE]; /* in the disk's folder */
	int64_t time_ns;	       /* Unix time */
	uint64_t allocated;	       /* bytes */
	bool deleting;
};

struct csv_ckpt_disk {
	char folder[PATH_MAX], file[CSV_CKPT_FILE_SIZE];
	int view; /* open while a command changes the disk; otherwise -1 */
	struct csv_vhd_file *guard; /* revert: the container, open for writing */
	unsigned count;
	struct csv_ckpt checkpoints[CSV_VHD_DEPTH_MAX]; /* the newest first */
};

struct csv_ckpt_vm {
	struct csv_call *c;
	struct csv_vm_target target;
	struct csv_vm defined;  /* empty if the VM has no definition, or the user has named the disks */
	json_t *others, *state; /* paths of what no checkpoint covers: disks, and the state of UEFI and TPM */
	unsigned ndisks;
	struct csv_ckpt_disk disks[CSV_CHECKPOINT_DISKS_MAX];
};

/* ---- checkpoint_disks.c ---- */

/* Fills *vm, and reads the checkpoints.  `given` holds the values of --disk.  The caller frees *vm in any case. */
enum csv_err csv_ckpt_find_disks(struct csv_ckpt_vm *vm, const json_t *given);
/* Opens the views, and takes the leases of those that nobody writes.  `stopped`: BUSY if somebody does. */
enum csv_err csv_ckpt_hold_disks(struct csv_ckpt_vm *vm, bool stopped);
void csv_ckpt_free(struct csv_ckpt_vm *vm);

/* ---- checkpoint_files.c ---- */

/* Returns `path`. */
char *csv_ckpt_path(const struct csv_ckpt_disk *d, const char *file, char path[PATH_MAX]);
/* disk.NAME.vhdx.  False: that is too long. */
bool csv_ckpt_file_name(const struct csv_ckpt_disk *d, const char *name, char file[CSV_CKPT_FILE_SIZE]);
enum csv_err csv_ckpt_read(struct csv_ckpt_disk *d, struct csv_why *why);
/* NULL if the disk has none of this name. */
struct csv_ckpt *csv_ckpt_named(struct csv_ckpt_disk *d, const char *name);
/* The file of the checkpoint's child. */
const char *csv_ckpt_above(const struct csv_ckpt_disk *d, const struct csv_ckpt *ckpt);
/* Reads the checkpoints again, removes what is left of finished or interrupted commands, and protects their files. */
enum csv_err csv_ckpt_tidy(struct csv_call *c, struct csv_ckpt_disk *d, struct csv_why *why);
/* Creates the empty file of a new checkpoint, which is to become its child. */
enum csv_err csv_ckpt_draft_child(struct csv_ckpt_disk *d, const struct csv_ckpt *ckpt, struct csv_why *why);
/* Creates an empty child of an existing checkpoint, under the name CSV_CKPT_DRAFT. */
enum csv_err csv_ckpt_draft_revert(struct csv_ckpt_disk *d, const struct csv_ckpt *ckpt, struct csv_why *why);
/* Gives the file of the newest checkpoint the owner, mode and attributes of the disk, whose place it is to take. */
enum csv_err csv_ckpt_prepare_successor(struct csv_ckpt_disk *d, struct csv_why *why);
/* BUSY if a disk outside the chain depends on this file of it. */
enum csv_err csv_ckpt_refuse_dependents(struct csv_call *c, const struct csv_ckpt_disk *d, const char *file);

#endif
