/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Read-ahead for `ls -l`.  When a thread lists a directory and then looks its entries up in that order, the locks and
 * blocks of the next inodes are fetched in parallel.  A listing alone fetches nothing.
 */
#ifndef CSV_OPS_READAHEAD_H
#define CSV_OPS_READAHEAD_H

#include "fs/request/request.h"

/* Around the time in which requests are received.  The second one cancels what still waits for a lock. */
void readahead_start(struct csv_mount *m);
void readahead_stop(struct csv_mount *m);

/* The caller reads the directory r->ref from its start. */
void readahead_listing(struct csv_freq *r);
/* The caller looks up the inode in r->ref, which is held. */
void readahead_lookup(struct csv_freq *r, uint64_t ino);

#endif
