/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/request/once.h"

#include "lib/base/bug.h"

enum csv_err once_end(struct csv_freq *r, enum csv_err err)
{
	r->ctx.receipt = NULL;
	if (err == CSV_OK)
		CSV_STOP("ONCE", "signed");
	return err;
}

static enum csv_err nothing(struct csv_freq *r)
{
	return CSV_OK;
}

void once_start(struct csv_freq *r, freq_body rest)
{
	if (once_is_done(r))
		r->body = rest ? rest : nothing;
	freq_start(r);
}
