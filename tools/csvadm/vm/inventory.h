/* SPDX-License-Identifier: GPL-2.0-or-later */
/* All VMs of the cluster: those that run on any node, and those that are defined on this node's volumes. */
#ifndef CSV_TOOLS_VM_INVENTORY_H
#define CSV_TOOLS_VM_INVENTORY_H

#include "tools/csvadm/csvadm.h"

/* The definition of the VM NAME is VOLUME/vms/NAME/NAME.ini. */
#define CSV_VM_DIRECTORY "vms"

#define CSV_MOVE_UNFINISHED "the move of %s to %s is not finished"
#define CSV_MOVE_HINT "wait for it, or run csvadm vm move again"
#define CSV_RENAMED "the VM of %s is not listed, because it is not defined as vms/NAME/NAME.ini"
#define CSV_RENAMED_HINT "rename its folder or that file"

struct csv_inventory {
	char self[CSV_NODENAME_MAX + 1]; /* this node */
	json_t *vms;        /* {name, state, node, manager, definition} each, sorted by name */
	json_t *unnamed;    /* the same for VMs on a snapshot whose names belong to others (copies.h) */
	json_t *volumes;    /* {name, dir} of each volume that can be read; also {uuid, original} if known */
	json_t *offline;    /* {name, dir, state} of each volume that would block or fail */
	json_t *members;    /* {id, facts} by the name of each member; no facts if it has not been asked or not answered */
	json_t *absent;     /* the state of each other node, by its name */
	json_t *unreported; /* names of the members that did not list their VMs */
	bool has_unleased;  /* a VM runs, but its node reports no lease for it */
	bool alone;         /* csvlockd does not run, so no other node was asked */
	bool cut_off;       /* and yet a cluster's volume is mounted */
};

/* Fills *inv. With `only`, VMs of other names are left out. The caller frees *inv, also after an error. */
enum csv_err csv_inventory_read(struct csv_call *c, const char *only, struct csv_inventory *inv);
/* The same without the VMs. */
enum csv_err csv_inventory_read_volumes(struct csv_call *c, struct csv_inventory *inv);
/* The same, but a volume that waits for another node counts as offline. */
enum csv_err csv_inventory_read_prompt_volumes(struct csv_call *c, struct csv_inventory *inv);
void csv_inventory_free(struct csv_inventory *inv);
/* The row of `offline` that an absolute path lies on, or NULL. */
const json_t *csv_inventory_find_offline(const struct csv_inventory *inv, const char *path);

/*
 * The definitions in those folders of vms that have no NAME/NAME.ini, as after a rename. Each is a row like those of
 * `vms`, with its path as its name. The caller drops the array.
 */
json_t *csv_inventory_find_renamed(const struct csv_inventory *inv);

/* Whether a vm move of this VM to this row of `volumes` has not finished. */
bool csv_inventory_moves_to(const json_t *volume, const char *name);
/* Such a row, or NULL. */
const json_t *csv_inventory_find_move(const struct csv_inventory *inv, const char *name);
/* BUSY, with what to do, if there is such a move. */
enum csv_err csv_vm_refuse_moving(const struct csv_call *c, const char *name, struct csv_why *why);

/* A row of `vms`. NULL becomes null. */
json_t *csv_vm_row(const char *name, const char *state, const char *node, const char *manager, const char *definition);
/* Whether a row says that the VM runs, on whichever node. */
bool csv_vm_is_active(const json_t *row);

#endif
