/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Files that were removed while they were open, and whose mount has ended (orphans.c and reap.c). */
#ifndef CSV_REQUEST_ORPHANS_H
#define CSV_REQUEST_ORPHANS_H

#include "fs/mount.h"

/*
 * Moves the orphans of a dead and replayed slot to our own list. BUSY: another node has the slot's lock.  On a full volume
 * some may not fit.  They stay where they are, and m->unadopted notes the slot.
 */
enum csv_err csv_adopt_orphans(struct csv_mount *m, uint32_t slot);
/* Lists the orphans that are still on that slot's list; the caller frees *refs. BUSY as above. */
enum csv_err csv_list_unadopted(struct csv_mount *m, uint32_t slot, struct csv_iref **refs, size_t *n);
/*
 * Frees the orphans of our own slot and of m->unadopted, and waits for it: at mount, and after a recovery. Those that
 * somebody has open stay.
 */
enum csv_err csv_reap_own_orphans(struct csv_mount *m, struct csv_why *why);

#endif
