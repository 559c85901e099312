/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_FS_OPTS_H
#define CSV_FS_OPTS_H

#include "fs/mount.h"

/* csvfs LUN DIR [-o OPTIONS] [-f]. CSV_USAGE with *why on anything else. */
enum csv_err csv_opts_parse(int argc, char **argv, struct csv_mount_opts *o, struct csv_why *why);
/* Sets the members that a reload or a crash does not pass on from `given`, which it does. */
void csv_opts_restore_unsaved(struct csv_mount_opts *o);
/*
 * The MS_* flags that `list`, the options of a remount, asks for. `engine` is the name of the lock engine in use. Takes
 * `list` apart. Errors: USAGE; NOTSUP and ROFS for a change that needs a new mount.
 */
enum csv_err csv_opts_remount(const struct csv_mount_opts *mounted, const char *engine, char *list,
			      unsigned long *flags, struct csv_why *why);
/* Appends to a list of options those that set exactly these MS_* flags, whatever came before them. */
void csv_opts_append_flags(unsigned long flags, char *text, size_t size);

#endif
