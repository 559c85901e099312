/* SPDX-License-Identifier: GPL-2.0-or-later */
/* chattr +i on a regular file.  The flag is a hidden attribute, so it needs no feature bit. */
#ifndef CSV_IMAGE_IMMUTABLE_H
#define CSV_IMAGE_IMMUTABLE_H

#include "fs/request/request.h"

/* PERM if the file, whose inode is held, is immutable. */
enum csv_err immutable_check(struct csv_freq *r, struct csv_iref file);
/*
 * Whether r->attr is that of a checkpoint's clone, which not even root may write until it has a write bit.  An empty file
 * has no data to protect, and tar sets the mode and the attributes before it opens the file.  A revert refuses a
 * checkpoint whose size is not the recorded one.
 */
bool immutable_is_checkpoint(struct csv_freq *r);
/*
 * For a file with a write bit, in r->attr, that is about to be changed: whether it is a checkpoint's clone that still
 * counts as whole.  immutable_void_checkpoint() then records durably that it is not.  That needs r->ref EX with a group.
 */
bool immutable_is_whole_checkpoint(struct csv_freq *r);
enum csv_err immutable_void_checkpoint(struct csv_freq *r);
/* r->ref is held EX with a group.  BUSY: a program has the image open for writing.  NOTSUP: it is no regular file. */
enum csv_err immutable_set(struct csv_freq *r, bool immutable);

#endif
