/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the mounted volume that an argument means: by its name, or by any path inside it. */
#ifndef CSV_TOOLS_VOLUMES_H
#define CSV_TOOLS_VOLUMES_H

#include "tools/csvadm/csvadm.h"

struct csv_super;

struct csv_mounted {
	char dir[512]; /* the mount point */
	char lun[1024];
	bool served;                  /* csvlockd has reported the volume, so `status` is filled */
	struct csv_msg_volume status;
};

/*
 * Whether the argument is a LUN rather than a mounted volume: a URL, a device, or a file that is not on a volume. A file
 * on a volume is a LUN only if it holds a volume itself. A word without a slash is never a LUN.
 */
bool csv_is_lun(const char *word);
/*
 * A word with a slash is a path, and csvlockd is not asked. Any other word is a volume's name or, if no mounted volume
 * has that name, a relative path. Errors: NOENT, with a suggestion; INVAL for a path that is not on a volume, or a name
 * that several volumes have; those of csv_lockd().
 */
enum csv_err csv_volume_find(struct csv_call *c, const char *word, struct csv_mounted *m);
/*
 * The same, but a directory inside a volume is NOENT. It may be the mount point of another volume that is already
 * unmounted, and a repeated command must not unmount the outer one. m->dir is then the outer mount point.
 */
enum csv_err csv_volume_find_to_unmount(struct csv_call *c, const char *word, struct csv_mounted *m);
/* Warns if another mounted volume has this name. The volume itself is given by its UUID, or else by `dir`. */
void csv_volume_warn_of_namesake(struct csv_call *c, const char *name, const uint8_t *uuid, const char *dir);
/* Asks csvlockd for m->status, unless it is filled. NOENT: csvlockd does not serve the volume. */
enum csv_err csv_volume_status(struct csv_call *c, struct csv_mounted *m);
/* The name by which csvlockd knows the volume that `word` means. */
enum csv_err csv_volume_name(struct csv_call *c, const char *word, char name[CSV_VOLNAME_MAX + 1]);

/* Reads the superblock. It does not write or register, so it is safe while the volume is in use. */
enum csv_err csv_lun_read_super(const char *lun, struct csv_super *sb, struct csv_why *why);

#endif
