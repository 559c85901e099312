/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The files of libvirt's domains. libvirt tells its hook nothing of a definition, and only the node that has a
 * definition can read it. So each node brings the files' records (owner.h) up to date before a command relies on them.
 */
#ifndef CSV_TOOLS_VM_DOMAINS_H
#define CSV_TOOLS_VM_DOMAINS_H

#include "tools/csvadm/vm/inventory.h"

/*
 * Has all nodes of `inv`, which csv_inventory_read() has filled, record their domains. Adds to the object `users` a
 * domain's name for each path that may have no record. It warns of a node that is down or too old to be asked, and
 * fails if any other does not answer.
 */
enum csv_err csv_domains_record(struct csv_call *c, const struct csv_inventory *inv, json_t *users);
/* This node's part of that. c->result: {unrecorded: {PATH: DOMAIN}}. */
enum csv_err csv_domains_answer(struct csv_call *c);

#endif
