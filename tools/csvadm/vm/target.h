/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The VM that a command's argument means: a name, or the path of a definition. */
#ifndef CSV_TOOLS_VM_TARGET_H
#define CSV_TOOLS_VM_TARGET_H

#include <limits.h>

#include "tools/csvadm/csvadm.h"

#define CSV_VM_LOST_DISKS_HINT "if it has lost its disks, end it with csvadm vm stop --force on its node"

struct csv_vm_target {
	char name[NAME_MAX + 1];
	char definition[PATH_MAX]; /* absolute; empty if it is not known */
	bool by_path;		   /* the user gave the definition */
	const char *argument;	   /* what the user gave */
	bool has_namesake;	   /* the error is that another VM with this name runs; the state is "stopped" */
	/* Set by csv_vm_locate(). */
	char state[16];			 /* running, migrating or stopped */
	char node[CSV_NODENAME_MAX + 1]; /* empty while it is stopped */
	char manager[16];
	char self[CSV_NODENAME_MAX + 1]; /* this node */
	bool here;
	bool lacks_leases;	 /* it runs without a lease, as it does after its node has been fenced */
	bool has_offline_volume; /* this node has a volume that cannot be read now */
	char moves_to[256];	 /* the volume of a vm move that has not finished; empty: none */
};

/*
 * Takes the name from the argument, or from the definition that it names. Asks no other node. Commands find a running
 * VM by its name, so this function and the next return BUSY if that VM runs from another definition than the given one.
 */
enum csv_err csv_vm_target(struct csv_call *c, const char *argument, struct csv_vm_target *vm);
/*
 * Finds out where the VM runs, and its definition. NOENT: there is no such VM. NOCLUSTER, NOQUORUM or UNREACH: none was
 * found, but it may be on a volume that cannot be read now. INVAL: several volumes define it.
 */
enum csv_err csv_vm_locate(struct csv_call *c, struct csv_vm_target *vm);
/* {name, state, node, manager, definition} of a located VM. */
json_t *csv_vm_target_json(const struct csv_vm_target *vm);
/* The error for a located VM that runs, but on another node (BUSY) or under another manager (INVAL). */
enum csv_err csv_vm_fail_elsewhere(struct csv_call *c, const struct csv_vm_target *vm, const char *virsh_command);
/*
 * For a command that is about to read the definition.  It warns of a paused volume, for which the command then waits.
 * FENCED or WITHDRAWN, with `why`: the volume is fenced or failed on this node.
 */
enum csv_err csv_vm_check_volume(struct csv_call *c, const char *definition, struct csv_why *why);
/* PERM unless the caller is root, who alone can reach a VM's sockets. */
enum csv_err csv_vm_need_root(struct csv_call *c);

#endif
