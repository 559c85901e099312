/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Handoff requests to this node's csvlockd, and their answers as JSON; for csvadm, the hook and the driver. */
#ifndef CSV_MIGRATE_REQUEST_H
#define CSV_MIGRATE_REQUEST_H

#include <jansson.h>

#include "lib/client/client.h"
#include "migrate/core/handoff.h"

/* What prepare takes; NULL and 0: not given. One of vm, pid and paths says whose disks. */
struct csv_prepare {
	const char *vm;
	uint32_t pid;
	char **paths; /* of open images, on this node */
	int npaths;
	const char *to;         /* node */
	const char *from;       /* node that has vm's disks, of which `to`, this node, asks them; NULL: they are here */
	const char *definition; /* path on this node, on the volume */
	bool launch;            /* the destination starts the incoming VM from it */
	const char *uri;        /* where that listens, "tcp:IP"; NULL: as the destination is configured */
};

/* A handoff as an answer tells it. */
struct csv_request_answer {
	struct csv_msg_ho ho;
	bool have;
	json_t *json; /* id, state, outcome, owner, ... as man/json-keys says; the caller's to drop */
};

/*
 * *a is to be set to zero; it is filled as far as an answer came, also with an error.  KEPT: a commit that left the disks
 * here.  UNREACH: csvlockd is lost before it answered: `handoff status` tells what became of it.
 */
enum csv_err csv_request_prepare(struct csv_client *cl, const struct csv_prepare *p, int timeout_ms,
				 struct csv_request_answer *a, struct csv_why *why);
enum csv_err csv_request(struct csv_client *cl, enum csv_ho_request req, const uint8_t id[CSV_HO_ID], int timeout_ms,
			 struct csv_request_answer *a, struct csv_why *why);
/*
 * Commit.  within_ms: later than that, from now on, the source's csvfs begins no commit any more and the disks stay (KEPT);
 * what it has begun it ends.  0: as long as csvfs has for it (CSV_HANDOFF_MS).
 */
enum csv_err csv_request_commit(struct csv_client *cl, const uint8_t id[CSV_HO_ID], uint32_t within_ms, int timeout_ms,
				struct csv_request_answer *a, struct csv_why *why);
/*
 * Announces that the guest is about to move, and returns at once; only for a csvlockd that says CSV_HO_ITEM_EXPECTS.  On the
 * source it checks the files (KEPT: they differ) and sets the time limit of the commit to come.  On the destination it
 * says that the guest has arrived.
 */
enum csv_err csv_request_expect(struct csv_client *cl, const uint8_t id[CSV_HO_ID], uint32_t within_ms, int timeout_ms,
				struct csv_request_answer *a, struct csv_why *why);
/*
 * On the source, after the commit; also only for such a csvlockd.  OK: the destination's QEMU has loaded the guest and,
 * with must_run, runs it.  AGAIN: not yet.  IO: it never will.  NODATA: the destination cannot find out.
 */
enum csv_err csv_request_guest(struct csv_client *cl, const uint8_t id[CSV_HO_ID], bool must_run, int timeout_ms,
			       struct csv_request_answer *a, struct csv_why *why);
/* All records, or the one; an array. */
enum csv_err csv_request_list(struct csv_client *cl, const uint8_t *id, int timeout_ms, json_t *list,
			      struct csv_why *why);
/* The one, as an answer.  NOENT: there is none. */
enum csv_err csv_request_find(struct csv_client *cl, const uint8_t id[CSV_HO_ID], int timeout_ms,
			      struct csv_request_answer *a, struct csv_why *why);
/*
 * For how long a guest that has moved was silent, ms (item's blackout).  csvlockd knows it when the guest's first I/O there has
 * completed, which is waited for, wait_ms at most; 0: it is not known, or not on this node.
 */
double csv_request_blackout(struct csv_client *cl, const uint8_t id[CSV_HO_ID], int wait_ms);
/*
 * The VM's last handoff that node `from` gives or node `to` gets; NULL: that does not matter.  a->have is false if there is
 * none.
 */
enum csv_err csv_request_last(struct csv_client *cl, const char *vm, const char *from, const char *to, int timeout_ms,
			      struct csv_request_answer *a, struct csv_why *why);

#endif
