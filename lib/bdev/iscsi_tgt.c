/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Silent connections on tgtd.
 *
 * tgtd answers a LUN reset only when it has sent the answers of all earlier commands.  Those of a session whose path is
 * cut can fill its connection, and would wait for TCP to give up.  Closing that connection drops only the answers: the
 * reset still waits for the commands that are being executed.
 *
 * A node can close its own old sessions.  Those of a dead node stay until the target's TCP gives up (docs/DISKS.md).
 */
#include <string.h>

#include "lib/bdev/iscsi_impl.h"

/*
 * A login with its ISID ends a session (RFC 7143 6.3.5).  The new one registers no key and writes nothing.
 *
 * tgtd looks for the old session only in a login's security stage, which libiscsi skips unless it has an account.
 * A target that needs none then chooses the method None, and never sees the account.
 */
void csv_iscsi_close_session(struct iscsi_login *login, uint32_t isid)
{
	struct csv_bdev *session;

	login->isid = &isid;
	if (!login->chap.n) {
		login->chap.n = 1;
		strcpy(login->chap.account[0].user, "none");
		strcpy(login->chap.account[0].secret, "none");
	}
	if (csv_iscsi_open_single(login, &session) == CSV_OK)
		csv_bdev_close(session);
	explicit_bzero(login, sizeof(*login));
}
