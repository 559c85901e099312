/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Sets up the kernel's DLM for csvfs. csvadm's part of dlm.conf stands between two comments, which are also the record
 * that the node was set up with --lock dlm. csvlockd needs no setting, because lock=auto takes a DLM that is usable.
 */
#ifndef CSV_TOOLS_SETUP_DLM_H
#define CSV_TOOLS_SETUP_DLM_H

#include "tools/csvadm/csvadm.h"

bool csv_dlm_is_set_up(void);
/* Changes nothing. It fails if something is missing, or if the administrator's own settings stand in the way. */
enum csv_err csv_dlm_may_set_up(struct csv_why *why);
/* Writes dlm.conf, starts dlm_controld, and verifies that csvfs can use it. corosync must run. */
enum csv_err csv_dlm_set_up(struct csv_call *c);
/* Waits until the lockspaces of unmounted volumes are gone. BUSY: this node is still in a lockspace. */
enum csv_err csv_dlm_wait_unused(struct csv_call *c);
/* Stops dlm_controld and takes csvadm's part out of dlm.conf. It does nothing on a node without that part. */
enum csv_err csv_dlm_take_down(struct csv_call *c);

#endif
