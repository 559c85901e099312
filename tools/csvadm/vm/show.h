/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What csvadm vm show and csvadm vm start print. */
#ifndef CSV_TOOLS_VM_SHOW_H
#define CSV_TOOLS_VM_SHOW_H

#include "tools/csvadm/vm/target.h"

/*
 * The state of a located VM. If vm-launch runs it on this node, also its process, run state and sockets. It warns of a
 * direct disk that waits.
 */
json_t *csv_vm_state_json(struct csv_call *c, const struct csv_vm_target *vm);

#endif
