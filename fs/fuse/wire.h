/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_FUSE_WIRE_H
#define CSV_FUSE_WIRE_H

#include <linux/fuse.h>
#include <stdbool.h>

struct fuse_session;

/* After the mount, before anything is received: completes what libfuse answers to INIT. 0, or an errno, negative. */
int wire_watch(struct fuse_session *se);
/*
 * While a WRITE is decoded in this thread: whether it takes the set-user-id bits away, as its writer is not privileged to
 * keep them.
 */
bool wire_write_kills_suid(void);
/* While INIT is decoded in this thread: whether the kernel will send SYNCFS to this mount. */
bool wire_offers_syncfs(void);
/* While a CREATE is decoded in this thread: whether it stands for open(O_TMPFILE). */
bool wire_is_tmpfile(void);

/* A short request as the kernel sent it, so that the successor of a reload can serve it again. */
struct wire_request {
	uint32_t size; /* 0: none */
	_Alignas(8) char bytes[512];
};
void wire_copy(struct wire_request *to, const struct fuse_in_header *request);
static inline struct fuse_in_header *wire_message(struct wire_request *request)
{
	return (struct fuse_in_header *)(void *)request->bytes;
}
const struct wire_request *wire_init_request(void);

/* Has libfuse call the request's op in this thread.  The kernel ignores a second answer, for example to INIT. */
void wire_decode(struct fuse_session *se, struct fuse_in_header *request);
/* These take /dev/fuse.  A request is awaited from when it has been read until it is answered. */
bool wire_is_awaited(int fuse, uint64_t unique);
void wire_fail(int fuse, uint64_t unique, int error);
/* If the request has been interrupted, the kernel says so again. */
void wire_repeat_interrupt(int fuse, uint64_t unique);

#endif
