/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The other volumes of a bundle (H8).  The deciding volume's leases say whose the VM's disks are; the others are brought
 * to the same, from wherever deaths have left them: each has a goal that follows from the record's state, and is given
 * one order after the other until it is there.  docs/internals/HANDOFF.md, "Several volumes".
 */
#ifndef CSV_MIGRATE_PART_H
#define CSV_MIGRATE_PART_H

#include "migrate/core/handoff.h"

enum csv_ho_goal {
	CSV_HO_G_ARMED, /* the destination has armed */
	CSV_HO_G_HELD,  /* the source has parked, and can give its leases away */
	CSV_HO_G_TAKEN, /* the destination has taken up */
	CSV_HO_G_GONE,  /* the same, or there is no destination: the leases are no living source's */
	CSV_HO_G_BACK,  /* the source has its disks again, or there is none: they are no living destination's */
};

/* NEVER: somebody whom it takes is dead or says no; h->err and h->why say it. */
enum csv_ho_progress { CSV_HO_READY, CSV_HO_BUSY, CSV_HO_NEVER };

/* All other volumes towards the goal; what has to be ordered is appended to *out. READY without any. */
enum csv_ho_progress csv_ho_parts_drive(struct csv_handoff *h, enum csv_ho_goal goal, struct csv_ho_actions *out);

/* The answer to the outstanding order of volume ev->vol > 0. */
void csv_ho_part_answer(struct csv_handoff *h, const struct csv_ho_event *ev);
/* OUT or RECOVERED of a slot there. False: it is none of the two lives'. */
bool csv_ho_part_life(struct csv_handoff *h, const struct csv_ho_event *ev);
bool csv_ho_part_ok(const struct csv_handoff *h, unsigned i);

#endif
