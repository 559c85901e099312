/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A running VM needs files that are no images and that it does not keep open: its definition and its TPM's state. Their
 * folder names the VM (CSV_XATTR_NEEDED_*), and the lock vm.H tells whether that VM runs on any node.  Errors are as
 * from a body (request.h).  BUSY: the file is needed, and the caller is not that VM.
 */
#ifndef CSV_IMAGE_NEEDED_H
#define CSV_IMAGE_NEEDED_H

#include "fs/request/request.h"

/* Before the name is removed from the folder, which is held.  `replaced`: another file is to get the name at once. */
enum csv_err needed_check_name(struct csv_freq *r, struct csv_iref folder, const char *name, bool replaced);
/* Before `file`, which is held, is renamed.  It may be such a folder. */
enum csv_err needed_check_folder(struct csv_freq *r, struct csv_iref file);

#endif
