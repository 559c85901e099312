/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What libfuse 3.14 knows and does not pass on.  All that it reads and writes goes through here; a request is read and
 * decoded by one thread, before the next one.
 *
 * FUSE_PARALLEL_DIROPS, in the answer to INIT: without it the kernel sends the LOOKUPs and READDIRs of a directory one
 * after the other, and one that waits for a lock of the cluster keeps all others on this node from the directory.
 *
 * The flags of a WRITE: whether its writer may leave set-user-id bits.
 *
 * TMPFILE has the layout of CREATE, and so has its answer.  libfuse gets it as a CREATE.
 *
 * SYNCFS is asked for if the kernel offers it.  libfuse gets it as an FSYNCDIR of the root.
 */
#include "fs/fuse/wire.h"

#include <linux/fuse.h>
#include <stddef.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#ifndef FUSE_HAS_SYNCFS
#define FUSE_HAS_SYNCFS (1ULL << 44)
#endif

static __thread uint64_t init_unique; /* of the INIT that this thread is at */
static __thread uint64_t init_flags;  /* what the kernel offers; 0: it is at none */
static __thread uint32_t write_flags; /* of the WRITE that it is at; else 0 */
static __thread uint32_t opcode;      /* of the request that it is at, as the kernel sent it */

static void set_opcode(void *request, uint32_t to)
{
	memcpy((char *)request + offsetof(struct fuse_in_header, opcode), &to, sizeof(to));
}

/* Returns the new length. The buffer is large enough for any request. */
static ssize_t syncfs_to_fsyncdir(void *request, struct fuse_in_header head)
{
	struct {
		struct fuse_in_header head;
		struct fuse_fsync_in fsync;
	} in = { .head = head };

	in.head.len = sizeof(in);
	in.head.opcode = FUSE_FSYNCDIR;
	in.head.nodeid = FUSE_ROOT_ID;
	memcpy(request, &in, sizeof(in));
	return sizeof(in);
}

static uint64_t flags_of(const struct fuse_init_in *init)
{
	return init->flags | (init->flags & FUSE_INIT_EXT ? (uint64_t)init->flags2 << 32 : 0);
}

static ssize_t read_request(int fd, void *buf, size_t len, void *userdata)
{
	struct {
		struct fuse_in_header head;
		union {
			struct fuse_init_in init;
			struct fuse_write_in write;
		};
	} in = { 0 };
	ssize_t n = read(fd, buf, len);

	if (n < (ssize_t)sizeof(in.head))
		return n;
	memcpy(&in, buf, (size_t)n < sizeof(in) ? (size_t)n : sizeof(in));
	init_unique = in.head.unique;
	init_flags = in.head.opcode == FUSE_INIT ? flags_of(&in.init) : 0;
	write_flags = in.head.opcode == FUSE_WRITE ? in.write.write_flags : 0;
	opcode = in.head.opcode;
	if (opcode == FUSE_TMPFILE)
		set_opcode(buf, FUSE_CREATE);
	return opcode == FUSE_SYNCFS ? syncfs_to_fsyncdir(buf, in.head) : n;
}

bool wire_offers_syncfs(void)
{
	return init_flags & FUSE_HAS_SYNCFS;
}

bool wire_is_tmpfile(void)
{
	return opcode == FUSE_TMPFILE;
}

bool wire_write_kills_suid(void)
{
	return write_flags & FUSE_WRITE_KILL_SUIDGID;
}

static void complete(const struct iovec *iov, int count)
{
	const struct fuse_out_header *head = iov[0].iov_base;
	struct fuse_init_out *out;

	if (count != 2 || head->unique != init_unique || head->error)
		return;
	if (iov[1].iov_len < offsetof(struct fuse_init_out, flags) + sizeof(out->flags))
		return;
	out = iov[1].iov_base;
	out->flags |= init_flags & FUSE_PARALLEL_DIROPS;
	if (wire_offers_syncfs() && iov[1].iov_len >= offsetof(struct fuse_init_out, flags2) + sizeof(out->flags2)) {
		out->flags |= FUSE_INIT_EXT;
		out->flags2 |= FUSE_HAS_SYNCFS >> 32;
	}
}

static ssize_t write_reply(int fd, struct iovec *iov, int count, void *userdata)
{
	if (init_flags)
		complete(iov, count);
	return writev(fd, iov, count);
}

int wire_watch(struct fuse_session *se)
{
	static const struct fuse_custom_io io = { .read = read_request, .writev = write_reply };

	return fuse_session_custom_io(se, &io, fuse_session_fd(se));
}
