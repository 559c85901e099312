/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Work ahead of a run of creates or unlinks (docs/internals/LOCKING.md, "Runs of creates and unlinks"). */
#ifndef CSV_OPS_AHEAD_H
#define CSV_OPS_AHEAD_H

#include "fs/request/request.h"

/* The request has created r->attr, and still holds its locks. */
void ahead_created(struct csv_freq *r);
/*
 * A create has to wait for the locks of the block in ctx.need_ino.  If other creates are waiting too, this gives it
 * another block.
 */
void ahead_spread(struct csv_freq *r);
/* The request has removed the last name of `ino` from the directory r->ref, and still holds both. */
void ahead_unlinked(struct csv_freq *r, uint64_t ino);
/* Once a second: a run that has stopped is forgotten. */
void ahead_tick(struct csv_mount *m);

#endif
