/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_FS_CTL_HA_H
#define CSV_FS_CTL_HA_H

#include "fs/ctl/link.h"

/*
 * Call it regularly while csvlockd is lost. An idle mount would not notice its fence then, so on a node with Pacemaker's
 * agents it reads its slot. It does not wait for the LUN.
 */
void csv_ha_check_slot(struct csv_link *l);

#endif
