/* SPDX-License-Identifier: GPL-2.0-or-later */
/* An incoming QEMU must not take another VM's backing file for its disk (stale.c). */
#ifndef CSV_IMAGE_STALE_H
#define CSV_IMAGE_STALE_H

#include "fs/request/request.h"

/*
 * Before the image in r->attr is opened.  Sets r->u.open.base for the new handle.  LEASED: it may not be opened for
 * writing.  Other errors are as from a body (request.h).
 */
enum csv_err stale_check_open(struct csv_freq *r, bool writes);

#endif
