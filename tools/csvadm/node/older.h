/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_NODE_OLDER_H
#define CSV_TOOLS_NODE_OLDER_H

#include "tools/csvadm/csvadm.h"

/*
 * The name of a member that runs a release before 0.3.0, or an empty string.  With `or_absent`, a node that is not a
 * member counts too, because its release is not known.
 */
void csv_find_older_node(struct csv_call *c, bool or_absent, char name[CSV_NODENAME_MAX + 1]);

#endif
