/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which LUN and volume a csvfs line of /etc/fstab means (F9).  A line holds only an address, which the array may give to
 * another LUN.  The record is a mount file (mountfile.h) in the node's state directory.  If the line's first field is edited,
 * the line may mean another volume, but still no copy of the recorded one.
 */
#ifndef CSV_LIB_LUN_RECORD_H
#define CSV_LIB_LUN_RECORD_H

#include "lib/host/mountfile.h"

/* Whether two names of LUNs are equal, or lead to the same file or device. */
bool csv_lun_same(const char *a, const char *b);

/* Sets f->dir and f->lun from the csvfs line for `dir`, which is a real path.  False: there is no such line. */
bool csv_lun_record_find_line(const char *dir, struct csv_mountfile *f);
/* Replaces *f with the record for f->dir.  False: there is none, and *f is unchanged. */
bool csv_lun_record_read(struct csv_mountfile *f);
/* Stores `dir`, `lun`, `volume`, `uuid` and `lun_id` durably. */
enum csv_err csv_lun_record_write(struct csv_mountfile *f);
void csv_lun_record_remove(const char *dir);
/* Removes the records of all lines for a LUN whose volume this node has just replaced. */
void csv_lun_record_forget(const char *lun);

#endif
