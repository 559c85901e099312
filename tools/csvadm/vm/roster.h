/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The inventory, for vm/manage/roster.py.  Unlike vm list, it asks no guest, and says which volumes it could not read. */
#ifndef CSV_TOOLS_VM_ROSTER_H
#define CSV_TOOLS_VM_ROSTER_H

#include "tools/csvadm/csvadm.h"

/* c->result: {node, vms, unnamed, volumes, offline}, as in inventory.h. */
enum csv_err csv_roster_answer(struct csv_call *c);

#endif
