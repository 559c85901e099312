/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The work that csv-vm-launch does for csvadm: vm/hyperv and vm/manage. */
#ifndef CSV_TOOLS_VM_HELPER_H
#define CSV_TOOLS_VM_HELPER_H

#include "tools/csvadm/csvadm.h"

/*
 * Runs it with the arguments words[1] and following, which end with NULL.  It answers with one JSON object.  Its
 * "warnings" are printed and removed, and its "error" becomes c->why.  The caller drops *answer, unless that is NULL.
 */
enum csv_err csv_vm_ask_helper(struct csv_call *c, const char *const words[], json_t **answer);

#endif
