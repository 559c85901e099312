/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The commands that set up a node. */
#ifndef CSV_TOOLS_SETUP_SETUP_H
#define CSV_TOOLS_SETUP_SETUP_H

#include "tools/csvadm/csvadm.h"

enum csv_err csv_cmd_cluster_init(struct csv_call *c);
enum csv_err csv_cmd_cluster_join(struct csv_call *c);
enum csv_err csv_cmd_cluster_leave(struct csv_call *c);
enum csv_err csv_cmd_cluster_remove(struct csv_call *c);
enum csv_err csv_cmd_cluster_peer(struct csv_call *c);
enum csv_err csv_cmd_volume_add(struct csv_call *c);
enum csv_err csv_cmd_volume_remove(struct csv_call *c);
enum csv_err csv_cmd_doctor(struct csv_call *c);

#endif
