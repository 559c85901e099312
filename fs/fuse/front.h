/* SPDX-License-Identifier: GPL-2.0-or-later */
/* FUSE as a front end of fs/request: an op makes a request, fills it in and starts it, and r->reply answers. */
#ifndef CSV_FUSE_FRONT_H
#define CSV_FUSE_FRONT_H

#include <fuse_lowlevel.h>

#include "fs/request/request.h"

struct fuse_request {
	struct csv_freq r;
	fuse_req_t req;
	struct fuse_slot *slot; /* has the kernel's message */
};

static inline fuse_req_t freq_req(const struct csv_freq *r)
{
	return ((const struct fuse_request *)r)->req;
}

static inline struct fuse_slot *freq_slot(const struct csv_freq *r)
{
	return ((const struct fuse_request *)r)->slot;
}

static inline struct csv_mount *freq_mount(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

/* ---- front.c ---- */

/* The body may be NULL, if the call that starts the request sets it.  NULL: out of memory, answered. */
struct csv_freq *freq_new(fuse_req_t req, freq_body body);
/* The same for I/O, without an allocation: it lives in the slot that it has arrived in. */
struct csv_freq *freq_new_in_slot(fuse_req_t req);

/* ---- node.c: node ids (FREQ_NODE_BITS); that of the root is FUSE_ROOT_ID ---- */

/* The node of a view gives its container. */
struct csv_iref freq_ref(struct csv_mount *m, fuse_ino_t node);
/* Sets r->ref and r->view.node. */
void freq_set_node(struct csv_freq *r, fuse_ino_t node);
fuse_ino_t freq_node(const struct csv_mount *m, struct csv_iref ref);
void freq_entry(const struct csv_mount *m, const struct csv_attr *attr, struct fuse_entry_param *e);
/* Answers with r->attr as entry or as attributes. */
void freq_reply_entry(struct csv_freq *r);
void freq_reply_attr(struct csv_freq *r);
/* Answers the lookup of the view r->name in r->ref, whose container is in r->attr. */
void freq_reply_view(struct csv_freq *r);

/* ---- raw.c ---- */

/* Answers to open and create that libfuse 3.14 has no words for: direct I/O and parallel direct writes. */
void freq_reply_open(struct csv_freq *r);
void freq_reply_create(struct csv_freq *r);

#endif
