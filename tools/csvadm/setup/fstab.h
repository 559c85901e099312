/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The text of fstab(5). Nothing here does I/O. */
#ifndef CSV_TOOLS_SETUP_FSTAB_H
#define CSV_TOOLS_SETUP_FSTAB_H

#include <limits.h>
#include <stddef.h>

#define CSV_FSTAB "/etc/fstab"
/* With this option, systemd unmounts the volume whenever csvlockd is restarted. */
#define CSV_FSTAB_REQUIRES_LOCKD "x-systemd.requires=csvlockd.service"

/* The fields are unescaped, and `dir` has no trailing slash. */
struct csv_fstab_entry {
	char source[PATH_MAX], dir[PATH_MAX], options[1024];
	bool csvfs;
	const char *line; /* in the text; NULL for an entry that is not from one */
	size_t length;    /* with the line break */
};

/* Reads the next entry from *rest, which may be NULL, and moves *rest behind it. False: there is none. */
bool csv_fstab_next(const char **rest, struct csv_fstab_entry *entry);
/*
 * Sets entry->options: `options` (may be NULL) with _netdev and nofail, and without noauto, the option above,
 * and takeover, which would fence other hosts at every boot. False: too long.
 */
bool csv_fstab_set_options(struct csv_fstab_entry *entry, const char *options);
/*
 * The text (may be NULL) with the line of `old` replaced by one for `entry`. Without `old` the line is appended, and
 * without `entry` it is removed. The caller frees the result. NULL: out of memory.
 */
char *csv_fstab_replace(const char *text, const struct csv_fstab_entry *old, const struct csv_fstab_entry *entry);

#endif
