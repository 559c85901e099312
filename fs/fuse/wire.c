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
 */
#include "fs/fuse/wire.h"

#include <linux/fuse.h>
#include <stddef.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

static __thread uint64_t init_unique; /* of the INIT that this thread is at */
static __thread uint32_t init_flags;  /* what the kernel offers; 0: it is at none */
static __thread uint32_t write_flags; /* of the WRITE that it is at; else 0 */
static __thread uint32_t opcode;      /* of the request that it is at, as the kernel sent it */

static void set_opcode(void *request, uint32_t to)
{
	memcpy((char *)request + offsetof(struct fuse_in_header, opcode), &to, sizeof(to));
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
	init_flags = in.head.opcode == FUSE_INIT ? in.init.flags : 0;
	write_flags = in.head.opcode == FUSE_WRITE ? in.write.write_flags : 0;
	opcode = in.head.opcode;
	if (opcode == FUSE_TMPFILE)
		set_opcode(buf, FUSE_CREATE);
	return n;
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
