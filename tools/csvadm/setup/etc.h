/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Configuration files: read whole, and replaced so that a crash leaves either the old or the new content. */
#ifndef CSV_TOOLS_SETUP_ETC_H
#define CSV_TOOLS_SETUP_ETC_H

#include <stddef.h>
#include <sys/types.h>

#include "csv/err.h"

/* *text is the content with a NUL appended, or NULL if the file does not exist. The caller frees it. size may be NULL. */
enum csv_err csv_etc_read(const char *path, char **text, size_t *size, struct csv_why *why);
bool csv_etc_has_content(const char *path, const void *data, size_t size);

#define CSV_ETC_KEEP_MODE 0
/*
 * Replaces the file durably, and creates its directory. A symbolic link is followed. With CSV_ETC_KEEP_MODE an existing
 * file keeps its mode and owner, and a new one gets 0644. A file that already has this content is not written.
 */
enum csv_err csv_etc_write(const char *path, const void *data, size_t size, mode_t mode, struct csv_why *why);
/* A missing file is no error. */
enum csv_err csv_etc_remove(const char *path, struct csv_why *why);

#define CSV_ETC_BACKUP ".before-csvfs"
/* Copies the file to PATH.before-csvfs, unless that exists or the file does not. */
enum csv_err csv_etc_backup(const char *path, mode_t mode, struct csv_why *why);
/* Puts that copy back, or removes the file if there is none. */
enum csv_err csv_etc_restore(const char *path, struct csv_why *why);

/* Waits until no other csvadm changes this node's setup. The lock ends when *fd is closed. */
enum csv_err csv_etc_lock(int *fd, struct csv_why *why);

#endif
