/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What `volume add --open-iscsi` does on one node before it mounts, and how that is undone. See ledger.h. */
#ifndef CSV_TOOLS_SETUP_OPEN_ISCSI_H
#define CSV_TOOLS_SETUP_OPEN_ISCSI_H

#include <limits.h>

#include "tools/csvadm/setup/ledger.h"

/* Changes nothing. It fails if the URL is wrong, or if this node lacks a package, a module or a service for it. */
enum csv_err csv_open_iscsi_check(const char *url, struct csv_why *why);
/* The text of the URL's CHAP file, or NULL if it names none. The caller frees it. */
enum csv_err csv_open_iscsi_chap_text(const char *url, char **text, struct csv_why *why);
/*
 * Logs in for the volume on `dir`, and sets l->volume. `chap_text` becomes the URL's CHAP file unless the node has its
 * own, and may be NULL. `disk` gets the LUN's device. After an error, what has been done so far is in the ledger.
 */
enum csv_err csv_open_iscsi_attach(struct csv_ledger *l, const char *url, const char *dir, const char *chap_text,
				   char disk[PATH_MAX]);
struct csv_portal_state {
	const char *host;
	bool is_logged_in;
	bool has_old_record, has_old_session; /* compared with the URL's CHAP file */
};
typedef void csv_portal_report(void *arg, const struct csv_portal_state *state);
/* Reports each portal of the URL, and changes nothing. */
enum csv_err csv_open_iscsi_inspect(const char *url, csv_portal_report *report, void *arg, struct csv_why *why);
/* Forgets a volume of the ledger, and undoes what no other volume needs. What is in use stays, with a warning. */
enum csv_err csv_open_iscsi_detach(struct csv_ledger *l, json_t *volume);

#endif
