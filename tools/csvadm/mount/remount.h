/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_REMOUNT_H
#define CSV_TOOLS_REMOUNT_H

#include "tools/csvadm/csvadm.h"

/*
 * mount -o remount of the volume on `dir`. As with mount(2), a generic option that is not listed goes back to its
 * default. fake: only check the options.
 */
enum csv_err csv_remount(struct csv_call *c, const char *dir, const char *options, bool fake);

#endif
