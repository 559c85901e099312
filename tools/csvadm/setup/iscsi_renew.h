/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A session of open-iscsi reconnects with the CHAP accounts of its first login, also after a restart of iscsid
 * (sync_session() in usr/iscsid.c). Once the target has a new secret, the next broken connection ends it for good.
 */
#ifndef CSV_TOOLS_SETUP_ISCSI_RENEW_H
#define CSV_TOOLS_SETUP_ISCSI_RENEW_H

#include "tools/csvadm/setup/iscsi_record.h"

/* Whether a session with the portal has other accounts than these. */
bool csv_iscsi_has_old_session(const struct csv_portal *p, const struct csv_accounts *accounts);
/*
 * Replaces each such session with one from the portal's record, which has the accounts already. The new session comes
 * first, so no disk loses a path. That needs dm-multipath; any other session stays, with a warning.
 */
enum csv_err csv_iscsi_renew(struct csv_call *c, const struct csv_portal *p, const struct csv_accounts *accounts);

#endif
