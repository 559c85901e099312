/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A node that boots has a ring of its own for a moment. If it joins a lockspace there, the members count the later merge
 * differently (match_change() of dlm_controld 4.2.0), and the lockspace stops on all nodes.
 */
#ifndef CSV_LOCKD_DLM_QUORUM_H
#define CSV_LOCKD_DLM_QUORUM_H

/* Waits until corosync has quorum, unless the host is in the lockspace. False: the socket `hangup` has been closed. */
bool csv_dlm_wait_for_quorum(const char *lockspace, int hangup);

#endif
