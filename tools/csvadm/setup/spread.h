/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Brings a volume of `volume add --open-iscsi` to the other nodes, and to a node that joins later. It travels through
 * the sessions of peers.h as a JSON object with url, dir, options, chap (the text of its CHAP file) and yes.
 */
#ifndef CSV_TOOLS_SETUP_SPREAD_H
#define CSV_TOOLS_SETUP_SPREAD_H

#include "tools/csvadm/setup/peers.h"

/* Adds such a volume on this node alone. It takes csv_etc_lock(). */
enum csv_err csv_volume_receive(struct csv_call *c, const json_t *volume);

/* An array of this node's volumes that all nodes should have, or NULL if there is none. The caller drops it. */
json_t *csv_spread_volumes(struct csv_call *c);
/* Connects to all other nodes, and has them run csv_open_iscsi_check(). */
enum csv_err csv_spread_check(struct csv_peers *p, const char *url);
/* Adds the volume on `dir` to those nodes, if it is one for all nodes. */
enum csv_err csv_spread_add(struct csv_peers *p, const char *dir, bool yes);

#endif
