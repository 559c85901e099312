/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Open files for a front end: open, read, write, flush, zero and close.  The same calls serve raw images, raw views and
 * plain files, and apply the rules of locks, leases, gates and sharing.
 *
 * Each call takes a request from freq_init(), starts it, and does not wait.  The front end's complete() reports the end.
 * The front end has checked the caller's permissions, and closes a handle only after its other requests are released.
 */
#ifndef CSV_IMAGE_H
#define CSV_IMAGE_H

#include "fs/request/request.h"

/*
 * Opens `file` for the VM of r->pid, with the flags of open(2); the result is r->handle.  With a view_node other than 0
 * (fs/view/view.h) it opens the disk inside the file.  LEASED: another VM has the image.
 */
void image_open(struct csv_freq *r, struct csv_iref file, uint64_t view_node, int flags);

enum image_io_flags {
	IMAGE_IO_SYNC = 1,	/* write: it completes when it is durable */
	IMAGE_IO_APPEND = 2,	/* write: at the end of the file, wherever that is by then */
	IMAGE_IO_KILL_SUID = 4, /* write: the writer may not leave set-id bits */
	IMAGE_IO_AT_END = 8,	/* read of one byte: INVAL unless it is beyond the end of the file */
	IMAGE_IO_UNSTABLE = 16, /* write of at most 1 MiB: its memory may change in flight */
	IMAGE_IO_WHOLE = 32,	/* write: NOSPC if there is space for only a part */
};

/*
 * The vector and its memory stay valid until the request completes.  One element may be r->data.one.  The result is
 * r->u.io.result bytes; a read is short at the end of the file, and a write where space runs out.
 * STALE: a handoff has taken the image (H5).  BUSY: the handle waited for a handoff that did not come.
 */
void image_read(struct csv_freq *r, struct csv_handle *h, const struct iovec *iov, int niov, uint64_t off,
		unsigned flags);
void image_write(struct csv_freq *r, struct csv_handle *h, const struct iovec *iov, int niov, uint64_t off,
		 unsigned flags);
/* Makes the completed writes durable; with `datasync`, not their times. */
void image_flush(struct csv_freq *r, struct csv_handle *h, bool datasync);
/* Zeroes, discards or allocates a range, by the mode of fallocate(2).  len is not 0. */
void image_fallocate(struct csv_freq *r, struct csv_handle *h, int mode, uint64_t off, uint64_t len);
/* SEEK_DATA or SEEK_HOLE; the result is r->u.seek.found.  NOENT: there is none. */
void image_seek(struct csv_freq *r, struct csv_handle *h, uint64_t off, int whence);
/* Shares a part of the range, or copies at most 1 MiB; the result is r->u.io.result bytes. */
void image_copy(struct csv_freq *r, struct csv_handle *from, uint64_t from_off, struct csv_handle *to, uint64_t to_off,
		size_t len);

/* Brings what a view has in memory into its container, for whoever reads that next.  The handle stays open. */
bool image_needs_settling(const struct csv_handle *h);
void image_settle(struct csv_freq *r, struct csv_handle *h);
/* It always succeeds, and the handle is gone. */
void image_close(struct csv_freq *r, struct csv_handle *h);

/* These close a handle in a worker.  abandon is for one that the caller never got, and takes the table's lock. */
void handle_release(struct csv_mount *m, struct csv_handle *h);
void handle_abandon(struct csv_mount *m, struct csv_handle *h);

#endif
