/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which replies the kernel may cache, and the message that invalidates them.  fs/lock/attrs.h has the rules. */
#ifndef CSV_FUSE_ATTR_CACHE_H
#define CSV_FUSE_ATTR_CACHE_H

#include "fs/request/request.h"
#include "fs/lock/attrs.h"

/* Around the time in which requests are received. */
void attr_cache_start(struct csv_mount *m);
void attr_cache_stop(struct csv_mount *m);

/* freq_getattr() for the reply to a GETATTR or LOOKUP.  It also sets r->attr_timeout. */
enum csv_err attr_cache_get(struct csv_freq *r, struct csv_iref ref, enum csv_attrs_request request);
/* Before an ACL of r->ref is read for the kernel. */
enum csv_err attr_cache_acl(struct csv_freq *r);

#endif
