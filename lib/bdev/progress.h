/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * How the LUN of this process is doing, for limits that must tell a slow LUN from a hang.  Only the requests of the
 * synchronous helpers count (bdev.h).  Any thread may ask.
 */
#ifndef CSV_LIB_BDEV_PROGRESS_H
#define CSV_LIB_BDEV_PROGRESS_H

#include "lib/bdev/bdev.h"

/* Whether a request is under way. */
bool csv_bdev_is_awaited(void);
/* When one last succeeded, ms of the monotonic clock; 0: never. */
uint64_t csv_bdev_answered_ms(void);
/* How long the last few reads and writes have taken, each. */
unsigned csv_bdev_latency_ms(void);
/* Sends up to `tries` reads, one every `ms`.  True if none is answered within that time.  Reads may outlast the call. */
bool csv_bdev_is_slow(struct csv_bdev *dev, unsigned ms, unsigned tries);

/* For bdev_sync.c */
void csv_bdev_note_request(void);
void csv_bdev_note_answer(enum csv_err err);
void csv_bdev_note_latency(uint64_t ms);

#endif
