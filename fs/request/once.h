/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Requests that must not run twice, although a successor serves them again after a crash (C2).  The transaction that makes
 * the change also signs the request's receipt.  A request that finds its receipt signed only has to answer.
 */
#ifndef CSV_REQUEST_ONCE_H
#define CSV_REQUEST_ONCE_H

#include "fs/request/request.h"

/* Calls the core, whose last transaction then signs the receipt. */
#define ONCE(r, call) \
	({ \
		(r)->ctx.receipt = (r)->receipt; \
		once_end(r, call); \
	})
enum csv_err once_end(struct csv_freq *r, enum csv_err err);

static inline bool once_is_done(struct csv_freq *r)
{
	return csv_receipt_is_signed(&r->m->fs, r->receipt);
}

static inline struct csv_iref once_file(const struct csv_freq *r)
{
	return (struct csv_iref){ r->receipt->ino, r->receipt->gen };
}

/* freq_start(), but with the body `rest` if a predecessor has made the change.  NULL: nothing is left to do. */
void once_start(struct csv_freq *r, freq_body rest);

#endif
