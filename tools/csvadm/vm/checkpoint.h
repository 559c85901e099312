/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vm checkpoint (docs/CHECKPOINTS.md).
 *
 *	checkpoint.c          the command, and its list
 *	checkpoint_disks.c    finds a VM's disks, and keeps other commands away from them
 *	checkpoint_owners.c   keeps a revert and a delete away from the files and checkpoints of other VMs
 *	checkpoint_freeze.c   freezes the guest's filesystems around the instant
 *	checkpoint_clones.c   the actions for checkpoints that are clones
 *	checkpoint_parts.c    the files of those, and what is recorded on them
 *	checkpoint_chains.c   the actions for those that are parents of a VHD or VHDX, on a volume without clones
 *	checkpoint_files.c    the files of those, and what is recorded on them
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
	char vm[NAME_MAX + 1];	       /* for which it was taken; empty if that is not recorded */
	int64_t time_ns;	       /* Unix time.  One create records the same number on all its files */
	uint64_t allocated;	       /* bytes */
	bool deleting;
	bool damaged;	 /* a clone: its file was written, or lacks the size that it was made with */
	bool unfinished; /* a clone: its create has not recorded that all files exist */
};

struct csv_ckpt_disk {
	char folder[PATH_MAX], file[CSV_CKPT_FILE_SIZE];
	int view; /* open while a command changes the disk; otherwise -1 */
	struct csv_vhd_file *guard; /* revert: the container, open for writing */
	unsigned count;
	struct csv_ckpt checkpoints[CSV_VHD_DEPTH_MAX]; /* the newest first */
};

#define CSV_CKPT_CLONES_MAX 256 /* Linux lists at most 64 KiB of a file's attributes */
#define CSV_CKPT_TPM_FILE "tpm2-00.permall" /* all of swtpm's state that outlives a boot */

/* A file whose checkpoints are clones.  For a TPM it is the folder, and they are clones of CSV_CKPT_TPM_FILE in it. */
struct csv_ckpt_part {
	char folder[PATH_MAX], file[CSV_CKPT_FILE_SIZE];
	int dir, fd;	 /* `folder` and `file`.  The latter is opened with O_PATH until the disks are held */
	char handle[32]; /* a name of `fd` in /proc */
	bool is_tpm, is_container;
	bool left_out; /* of the checkpoint that is being created, or reverted to */
	unsigned count;
	struct csv_ckpt *checkpoints;
};

struct csv_ckpt_vm {
	struct csv_call *c;
	const char *name; /* of the checkpoint; may be NULL for a list */
	bool only_lists;
	char with_data_file[160]; /* the start of the path of a domain's qcow2 image whose data lies elsewhere */
	bool partial, drop_later, thin, no_freeze;
	bool needs_partial; /* the command would have failed without --partial */
	bool has_definition; /* its disks have been read from one */
	uint64_t held_us;
	json_t *backing_files; /* of csv_vm_find_users(); NULL until they are needed */
	json_t *frozen; /* how many filesystems the guest has frozen, or NULL */
	uint64_t frozen_us; /* from the request to freeze until the guest has answered the thaw; 0: no freeze */
	struct csv_vm_target target;
	struct csv_vm defined;  /* empty if the VM has no definition, or the user has named the disks */
	json_t *others, *state; /* paths of what no chain covers: disks, and the state of UEFI and TPM */
	json_t *outside;	/* those of them that no clone covers either */
	bool has_clones;	/* the volume has the feature, and so the VM has parts */
	unsigned ndisks, nparts;
	struct csv_ckpt_disk disks[CSV_CHECKPOINT_DISKS_MAX];
	struct csv_ckpt_part parts[CSV_CHECKPOINT_DISKS_MAX];
};

enum csv_ckpt_action { CSV_CKPT_CREATE, CSV_CKPT_DELETE, CSV_CKPT_REVERT };

#define csv_ckpt_each_part(p, vm) for (struct csv_ckpt_part *p = (vm)->parts; p < (vm)->parts + (vm)->nparts; p++)

/* ---- checkpoint.c ---- */

/* Reports errno as "cannot ACTION FILE". */
enum csv_err csv_ckpt_fail(struct csv_why *why, const char *action, const char *file);
/* INVAL, or with --partial a warning.  `reason` follows the path, as in "is a shared disk". */
enum csv_err csv_ckpt_leave_out(struct csv_ckpt_vm *vm, const char *path, const char *reason);
/* NOENT unless the checkpoint vm->name exists. */
enum csv_err csv_ckpt_check_exists(struct csv_ckpt_vm *vm);
/* Whether a checkpoint of this name exists, and is a clone. */
bool csv_ckpt_is_clone(struct csv_ckpt_vm *vm, const char *name);
/* Whether one create has made both.  A disk that comes from another VM can bring a checkpoint of the same name. */
bool csv_ckpt_is_same(const struct csv_ckpt *a, const struct csv_ckpt *b);
/* Whether the checkpoint of this name is being deleted on any disk. */
bool csv_ckpt_is_deleting(struct csv_ckpt_vm *vm, const char *name);
/* BUSY if the file at `path` is a backing file of a VM's disk. */
enum csv_err csv_ckpt_refuse_backing(struct csv_ckpt_vm *vm, const char *path);
/* BUSY if this file of a checkpoint lies below a qcow2 image. */
enum csv_err csv_ckpt_refuse_overlays(struct csv_ckpt_vm *vm, const char *folder, const char *file);
/* Does CSV_IOC_CHECKPOINT on a folder of the volume. */
enum csv_err csv_ckpt_ask(struct csv_ckpt_vm *vm, const char *folder, struct csv_ioctl_checkpoint *io);

/* ---- checkpoint_owners.c ---- */

/* BUSY if the action on vm->name would use or change what is another VM's.  It needs vm->defined. */
enum csv_err csv_ckpt_check_owners(struct csv_ckpt_vm *vm, enum csv_ckpt_action action);

/* ---- checkpoint_chains.c, checkpoint_clones.c ---- */

/* These hold the disks, act, and read the checkpoints again. */
enum csv_err csv_ckpt_change_chains(struct csv_ckpt_vm *vm, enum csv_ckpt_action action);
enum csv_err csv_ckpt_change_clones(struct csv_ckpt_vm *vm, enum csv_ckpt_action action);

/* ---- checkpoint_freeze.c ---- */

/* The request to csvfs that takes a checkpoint's instant.  After TIMEOUT it can be sent again. */
struct csv_ckpt_request {
	enum csv_err (*send)(void *arg, bool on_cue);
	void *arg;
	const char *folder; /* on the volume */
	int file;	    /* by which CSV_IOC_CUE knows the request */
};

/* Sends the request, and returns its result.  If the guest has an agent, it is frozen at the instant. */
enum csv_err csv_ckpt_send_frozen(struct csv_ckpt_vm *vm, const struct csv_ckpt_request *request);

/* ---- checkpoint_parts.c ---- */

/* `path` has no symbolic links.  The caller closes *p in any case. */
enum csv_err csv_ckpt_part_open(struct csv_ckpt_part *p, const char *path, struct csv_why *why);
void csv_ckpt_part_close(struct csv_ckpt_part *p);
enum csv_err csv_ckpt_part_read(struct csv_ckpt_part *p, struct csv_why *why);
struct csv_ckpt *csv_ckpt_part_named(struct csv_ckpt_part *p, const char *name);
/* Opens the file of a checkpoint for reading.  Returns -1 with errno, which is ENOENT if another file has its name. */
int csv_ckpt_part_open_clone(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt);
/* Records the checkpoint on the part, with its state. */
enum csv_err csv_ckpt_part_record(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt, struct csv_why *why);
/* Removes the checkpoint's file, and then its record. */
enum csv_err csv_ckpt_part_remove(const struct csv_ckpt_part *p, const struct csv_ckpt *ckpt, struct csv_why *why);

/* ---- checkpoint_disks.c ---- */

/* Fills *vm, and reads the checkpoints.  `given` holds the values of --disk.  The caller frees *vm in any case. */
enum csv_err csv_ckpt_find_disks(struct csv_ckpt_vm *vm, const json_t *given);
/* Opens the views, and takes the leases of those that nobody writes.  `stopped`: BUSY if somebody does. */
enum csv_err csv_ckpt_hold_disks(struct csv_ckpt_vm *vm, bool stopped);
/* Locks the parts, and checks that the caller may change them.  A delete works on any node. */
enum csv_err csv_ckpt_hold_parts(struct csv_ckpt_vm *vm, enum csv_ckpt_action action);
void csv_ckpt_free(struct csv_ckpt_vm *vm);

/* ---- checkpoint_files.c ---- */

/* Returns `path`. */
char *csv_ckpt_path(const struct csv_ckpt_disk *d, const char *file, char path[PATH_MAX]);
/* disk.NAME.vhdx.  False: that is too long. */
bool csv_ckpt_file_name(const char *disk, const char *name, char file[CSV_CKPT_FILE_SIZE]);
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
