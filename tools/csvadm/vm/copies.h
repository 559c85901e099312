/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A snapshot of a LUN defines the same VMs as its original.  While both are mounted on a node, the names belong to the
 * original's VMs.  The volumes' UUIDs say which is which (fs/disk/lineage.h).
 */
#ifndef CSV_TOOLS_VM_COPIES_H
#define CSV_TOOLS_VM_COPIES_H

#include "tools/csvadm/vm/inventory.h"

/* Gives each row of inv->volumes that is a copy of another mounted volume the key "original": that one's directory. */
void csv_copies_find(struct csv_inventory *inv);
/* The directory of the original if `path`, which has no symbolic links, lies on such a copy.  Otherwise NULL. */
const char *csv_copies_original(const struct csv_inventory *inv, const char *path);
/* Whether this row of inv->volumes is a copy that must leave the name to a VM of another volume. */
bool csv_copies_yields(const struct csv_inventory *inv, const json_t *volume, const char *name);

#endif
