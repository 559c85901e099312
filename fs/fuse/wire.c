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
 *
 * libfuse before 3.18 clears FATTR_FH in the message of a SETATTR, so it gets a copy.
 *
 * An answer to INTERRUPT fails with ENOENT unless the kernel waits for the interrupted request, whether or not there
 * was an INTERRUPT.  With EAGAIN it makes the kernel send that again (fuse_dev_do_write() in Linux).
 */
#include "fs/fuse/wire.h"

#include <errno.h>
#include <fuse_lowlevel.h>
#include <linux/fuse.h>
#include <stddef.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define INTERRUPT_BIT 1u /* of a request's number */

#ifndef FUSE_HAS_SYNCFS
#define FUSE_HAS_SYNCFS (1ULL << 44)
#endif

static __thread uint64_t init_unique; /* of the INIT that this thread is at */
static __thread uint64_t init_flags;  /* what the kernel offers; 0: it is at none */
static __thread uint32_t write_flags; /* of the WRITE that it is at; else 0 */
static __thread uint32_t opcode;      /* of the request that it is at, as the kernel sent it */

static struct wire_request init_request;

static uint64_t flags_of(const struct fuse_init_in *init)
{
	return init->flags | (init->flags & FUSE_INIT_EXT ? (uint64_t)init->flags2 << 32 : 0);
}

void wire_copy(struct wire_request *to, const struct fuse_in_header *request)
{
	to->size = request->len < sizeof(to->bytes) ? request->len : sizeof(to->bytes);
	memmove(to->bytes, request, to->size);
	wire_message(to)->len = to->size;
}

const struct wire_request *wire_init_request(void)
{
	return &init_request;
}

static void note_request(const struct fuse_in_header *request)
{
	struct {
		struct fuse_in_header head;
		union {
			struct fuse_init_in init;
			struct fuse_write_in write;
		};
	} in = { 0 };

	memcpy(&in, request, request->len < sizeof(in) ? request->len : sizeof(in));
	init_unique = in.head.unique;
	init_flags = in.head.opcode == FUSE_INIT ? flags_of(&in.init) : 0;
	write_flags = in.head.opcode == FUSE_WRITE ? in.write.write_flags : 0;
	opcode = in.head.opcode;
	if (opcode == FUSE_INIT)
		wire_copy(&init_request, request);
}

/* The original stays as it is, for a successor. */
static void decode_as(struct fuse_session *se, const struct fuse_in_header *request, uint32_t other)
{
	struct wire_request copy = { 0 };
	struct fuse_in_header *head = wire_message(&copy);

	wire_copy(&copy, request);
	head->opcode = other;
	if (other == FUSE_FSYNCDIR) {
		head->len = sizeof(*head) + sizeof(struct fuse_fsync_in);
		head->nodeid = FUSE_ROOT_ID;
		memset(head + 1, 0, sizeof(struct fuse_fsync_in));
	}
	fuse_session_process_buf(se, &(struct fuse_buf){ .mem = head, .size = head->len });
}

void wire_decode(struct fuse_session *se, struct fuse_in_header *request)
{
	note_request(request);
	if (opcode == FUSE_TMPFILE)
		decode_as(se, request, FUSE_CREATE);
	else if (opcode == FUSE_SYNCFS)
		decode_as(se, request, FUSE_FSYNCDIR);
	else if (opcode == FUSE_SETATTR)
		decode_as(se, request, FUSE_SETATTR);
	else
		fuse_session_process_buf(se, &(struct fuse_buf){ .mem = request, .size = request->len });
	init_flags = 0;
}

static bool send_error(int fuse, uint64_t unique, int error)
{
	const struct fuse_out_header out = { .len = sizeof(out), .error = -error, .unique = unique };

	return write(fuse, &out, sizeof(out)) >= 0;
}

void wire_fail(int fuse, uint64_t unique, int error)
{
	send_error(fuse, unique, error);
}

bool wire_is_awaited(int fuse, uint64_t unique)
{
	return unique && send_error(fuse, unique | INTERRUPT_BIT, 0);
}

void wire_repeat_interrupt(int fuse, uint64_t unique)
{
	send_error(fuse, unique | INTERRUPT_BIT, EAGAIN);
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

static ssize_t read_request(int fd, void *buf, size_t len, void *userdata)
{
	return read(fd, buf, len);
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
