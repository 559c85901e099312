/* SPDX-License-Identifier: GPL-2.0-or-later */
/* How csvfs answers libvirt when it changes the owner of an image (HANDOFF.md, "Owners of images under libvirt"). */
#ifndef CSV_IMAGE_LABELS_H
#define CSV_IMAGE_LABELS_H

#include "fs/request/request.h"

/* Before the image in r->attr is opened.  If libvirt only wants to lock it, r becomes an open for reading. */
void labels_adjust_open(struct csv_freq *r);
/*
 * Before r->ref changes its owner or group; its inode is held EX.  PERM: libvirt would take the image from a VM that
 * still writes it.  Other errors are as from a body (request.h).
 */
enum csv_err labels_check_chown(struct csv_freq *r);

#endif
