/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Commits or aborts the handoff of a QEMU without locks, as its monitor says. */
#ifndef CSV_SOURCE_SETTLE_H
#define CSV_SOURCE_SETTLE_H

#include <sys/types.h>

#include "migrate/source/request.h"

/* has_tpm: the destination may be waiting to store a TPM's state.  AGAIN: the migration is still under way. */
enum csv_err csv_settle(struct csv_client *cl, const uint8_t id[CSV_HO_ID], pid_t qemu, bool has_tpm,
			struct csv_request_answer *answer, struct csv_why *why);

#endif
