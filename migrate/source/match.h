/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Whether a QEMU that is started from a definition would get the disks that the running one has. */
#ifndef CSV_MIGRATE_MATCH_H
#define CSV_MIGRATE_MATCH_H

#include "migrate/qemu/layout.h"

/*
 * Compares the VM's name, and the disks' role, order, format, size, identity and backing files.  INVAL: *why says what
 * differs and what to do.
 * allow_extra: QEMU may have more devices than the definition, as a site's own hook can add.  That is safe, because a
 * destination that lacks a device refuses the guest.
 */
enum csv_err csv_match_definition(const struct csv_layout *l, const char *vm, const char *definition,
				  bool allow_extra, struct csv_why *why);
/*
 * Notes on the definition which drives have no CD, so that the destination's vm-launch leaves them empty.  vm-launch
 * removes the note.
 */
enum csv_err csv_match_note_ejected(const struct csv_layout *l, const char *definition, struct csv_why *why);
/* INVAL: the devices of a QEMU have changed between two readings. */
enum csv_err csv_match_layouts(const struct csv_layout *before, const struct csv_layout *now, struct csv_why *why);

#endif
