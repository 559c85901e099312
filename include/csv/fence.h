/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * When, why and by whom a mount was fenced.  The fencing node writes this into the victim's slot block.  It is for
 * people: the fence itself rests on the slot's state and on the reservation.
 */
#ifndef CSV_FENCE_H
#define CSV_FENCE_H

#include <stdint.h>

/* The fencing host is not of the victim's cluster, so the victim does not mount again by itself. */
#define CSV_FENCE_TAKEOVER 1u

/* The strings are terminated and printable.  Release 0.3.0 records nothing: `sec` is then 0, `by` and `reason` empty. */
struct csv_fence_record {
	int64_t sec;          /* Unix time, by the fencing node's clock */
	uint32_t slot;
	uint32_t incarnation; /* 0: there has been no fence */
	uint32_t flags;
	uint32_t reserved;
	char node[64];        /* the victim */
	char by[64];
	char reason[128];
};

#endif
