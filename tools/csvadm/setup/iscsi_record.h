/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The node records of open-iscsi. iscsiadm creates and deletes them. csvadm edits their files itself, because iscsiadm
 * takes a secret only on its command line.
 */
#ifndef CSV_TOOLS_SETUP_ISCSI_RECORD_H
#define CSV_TOOLS_SETUP_ISCSI_RECORD_H

#include "tools/csvadm/setup/ledger.h"

struct csv_portal {
	char target[224];
	char address[64], port[8]; /* numeric */
	char host[80];		   /* both, as iscsiadm takes them */
	char name[312];		   /* in the ledger */
};

/* The user and the secret of the initiator, and those of the target. An empty string is not set. */
struct csv_accounts {
	const char *user, *secret, *target_user, *target_secret;
};

/* Fills *p from host[:port] or [v6][:port], and resolves a host name. */
enum csv_err csv_portal_resolve(const char *target, const char *given, struct csv_portal *p, struct csv_why *why);
/* Runs iscsiadm -m node for the portal, with up to two more words. *status is its exit code. */
enum csv_err csv_portal_iscsiadm(const char *target, const char *host, const char *word, const char *value, int *status,
				 struct csv_why *why);
#define CSV_ISCSIADM_NOT_FOUND 21 /* include/iscsi_err.h of open-iscsi */

/* Creates the portal's record, or asks before it changes an existing one. *changed: it has done the latter. */
enum csv_err csv_iscsi_record_set(struct csv_ledger *l, const struct csv_portal *p, const struct csv_accounts *accounts,
				  bool *changed);
/* False: a record of the portal lacks one of these names or secrets, or it has no record. */
bool csv_iscsi_record_has(const struct csv_portal *p, const struct csv_accounts *accounts);
/* These undo the changes of the kinds "record" and "setting". A setting that has been changed again stays. */
enum csv_err csv_iscsi_record_delete(struct csv_call *c, const json_t *change);
enum csv_err csv_iscsi_record_restore(struct csv_call *c, const json_t *change);

#endif
