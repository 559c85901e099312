/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_CMD_LUN_H
#define CSV_TOOLS_CMD_LUN_H

#include "tools/csvadm/csvadm.h"

/* Runs lun check, and fails if the LUN is not fit.  `force`: it may hold anything.  *checked is false if it has keys. */
enum csv_err csv_lun_check_for_format(struct csv_call *c, const char *lun, bool force, bool *checked);

#endif
