/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The mark of a VM that starts by itself after a power cut (autostart.c). It is CSV_XATTR_AUTOSTART of the folder
 * vms/NAME, because an editor replaces the definition. It names the folder's inode and the volume's UUID, so it is void
 * in a copy of the folder and on a snapshot or replica of the LUN. A VM is given by its name and its definition.
 */
#ifndef CSV_TOOLS_VM_AUTOSTART_MARK_H
#define CSV_TOOLS_VM_AUTOSTART_MARK_H

#include "tools/csvadm/vm/inventory.h"

enum csv_autostart {
	CSV_AUTOSTART_OFF,
	CSV_AUTOSTART_ON,
	CSV_AUTOSTART_SUSPENDED, /* from vm stop until vm start */
};

/* "on", "suspended" or NULL. */
const char *csv_autostart_word(enum csv_autostart state);

struct csv_autostart_mark {
	int folder;	      /* -1: the VM cannot have a mark, or its volume cannot be read now */
	const json_t *volume; /* a row of inv->volumes, if there is a folder */
	enum csv_autostart state;
	json_t *boots; /* CSV_XATTR_AUTOSTART_BOOTS: an array, or NULL */
};

/* Fails only if a mark may exist and cannot be read. The caller closes *mark in any case. */
enum csv_err csv_autostart_open(const struct csv_inventory *inv, const char *name, const char *definition,
				struct csv_autostart_mark *mark, struct csv_why *why);
void csv_autostart_close(struct csv_autostart_mark *mark);
/* Both are durable. They write separate attributes, so that a node's start cannot undo an administrator's command. */
enum csv_err csv_autostart_set(struct csv_autostart_mark *mark, enum csv_autostart state, struct csv_why *why);
enum csv_err csv_autostart_set_boots(struct csv_autostart_mark *mark, const json_t *boots, struct csv_why *why);

/* ---- for other commands, which get a warning if the mark cannot be changed ---- */

/* Sets the key "autostart" of a row, which has a name and a definition. */
void csv_autostart_describe(const struct csv_inventory *inv, json_t *row);
/* Gives a VM that has the mark another state. Returns whether it had the mark. */
bool csv_autostart_change(struct csv_call *c, const char *name, const char *definition, enum csv_autostart state);
/* For vm move. */
void csv_autostart_copy(struct csv_call *c, const char *name, const char *old_definition, const char *definition);

#endif
