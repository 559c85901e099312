/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps Pacemaker in step when csvadm starts, stops or migrates a VM. The program csv-ha of the optional package does
 * the talking, and ha/commands.py describes the steps. Without it, or on a node that has never run Pacemaker, these
 * functions do nothing.
 */
#ifndef CSV_TOOLS_VM_HA_H
#define CSV_TOOLS_VM_HA_H

#include "tools/csvadm/csvadm.h"

/*
 * Call this before a VM starts on `node` or moves there. *managed says whether csv_ha_running() must follow. BUSY:
 * Pacemaker would not leave the VM there. EXIST: it has a VM of this name with another definition. `definition` may be "".
 */
enum csv_err csv_ha_prepare(struct csv_call *c, const char *vm, const char *node, const char *definition, bool *managed);
/* The VM runs on `node` now. If Pacemaker cannot be told, there is a warning. */
void csv_ha_running(struct csv_call *c, const char *vm, const char *node);
/*
 * The VM is to stay stopped. An error means that Pacemaker may start it again. Without `everywhere`, the caller has not
 * looked at the other nodes, and a VM that Pacemaker runs on one of them is left alone.
 */
enum csv_err csv_ha_stopped(struct csv_call *c, const char *vm, bool everywhere, struct csv_why *why);
/* BUSY if Pacemaker has the VM of this definition. */
enum csv_err csv_ha_refuse_managed(struct csv_call *c, const char *vm, const char *definition);
/* Whether one of Pacemaker's agents runs this command. */
bool csv_ha_is_caller(void);
/* This node has been drained or undrained. */
void csv_ha_publish(struct csv_call *c);
/* {findings: [{status, check, message, fix}]} for csvadm doctor, or NULL. The caller drops it. */
json_t *csv_ha_examine(struct csv_why *why);

/* Until csv_ha_release() or the end of the process, the monitor does not report that the VM's QEMU has ended. */
int csv_ha_hold(const struct csv_call *c, const char *vm);
void csv_ha_release(int hold);

#endif
