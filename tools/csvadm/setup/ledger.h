/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The record of what `volume add --open-iscsi` has changed on this node. It is a JSON file that only root can read.
 *
 * Each change is recorded before it is made, with the name of what it serves: a portal of a target, a LUN's WWID or a
 * CHAP file. Each volume lists the names that it needs. A change is undone when no volume needs its name any more, so
 * an undo must also succeed if the change was never made. The caller holds csv_etc_lock() while it writes.
 */
#ifndef CSV_TOOLS_SETUP_LEDGER_H
#define CSV_TOOLS_SETUP_LEDGER_H

#include "tools/csvadm/csvadm.h"

struct csv_ledger {
	struct csv_call *call;
	json_t *root;
	json_t *volumes; /* in root: objects with dir, url, needs, added, and options if all nodes should have it */
	json_t *changes; /* in root, the oldest first: objects with kind, serves, and what their undo needs */
	json_t *volume;  /* in volumes: the one that is being added */
	bool yes;        /* the administrator's settings may be changed without a question */
	char allowed[200]; /* the keys that may change in each record of open-iscsi, after a question about the first */
};

/* Call csv_ledger_close() also after an error. A missing file is an empty record. */
enum csv_err csv_ledger_open(struct csv_call *c, struct csv_ledger *l);
void csv_ledger_close(struct csv_ledger *l);
enum csv_err csv_ledger_save(struct csv_ledger *l);

/* Records that l->volume needs this name. */
enum csv_err csv_ledger_need(struct csv_ledger *l, const char *name);
/* Records a change, and takes over the reference. NULL stands for a text that JSON cannot hold. */
enum csv_err csv_ledger_note(struct csv_ledger *l, json_t *change);
bool csv_ledger_is_needed(const struct csv_ledger *l, const json_t *change);

/* The hint by which a caller on another node knows that it should ask the question. */
#define CSV_LEDGER_NEEDS_YES "add --yes to allow that"
/* Asks whether a setting may be changed. `what` is a sentence without its full stop. USAGE: it may not. */
enum csv_err csv_ledger_ask(struct csv_ledger *l, const char *what);

#endif
