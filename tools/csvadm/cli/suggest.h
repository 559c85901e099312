/* SPDX-License-Identifier: GPL-2.0-or-later */
/* "Did you mean" for the names of VMs and nodes. */
#ifndef CSV_TOOLS_SUGGEST_H
#define CSV_TOOLS_SUGGEST_H

#include "tools/csvadm/csvadm.h"

enum csv_name_kind { CSV_NAMES_VOLUME, CSV_NAMES_NODE, CSV_NAMES_VM };

/*
 * The names of this node's volumes, of the cluster's nodes, or of the VMs that have images open here, as the keys of an
 * object that the caller drops. It is empty if csvlockd does not answer.
 */
json_t *csv_known_names(const struct csv_call *c, enum csv_name_kind kind);
/* If `typed` is not among the keys of `names` but close to one, makes "did you mean ...?" the hint of c->why. */
void csv_suggest_among(struct csv_call *c, json_t *names, const char *typed);
/* The same with csv_known_names(). */
void csv_suggest(struct csv_call *c, enum csv_name_kind kind, const char *typed);

#endif
