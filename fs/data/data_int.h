/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parts of the data path: file.c (files in use), xfer.c (pieces of one transfer), io_*.c. Not for others. */
#ifndef CSV_DATA_INT_H
#define CSV_DATA_INT_H

#include <stdatomic.h>

#include "fs/data/io.h"
#include "fs/data/snapshot.h"
#include "fs/data/thin.h"
#include "lib/base/omap.h"
#include "lib/bdev/iov.h"

struct csv_file {
	struct csv_omap_node node;  /* in d->files; d->lock */
	struct csv_list dirty_link; /* in d->dirty while it is dirty */
	struct csv_iref ref;
	unsigned count; /* d->lock */
	bool condemned; /* d->lock: its inode is just being destroyed */
	struct csv_spans spans;
	struct csv_owned owned;
	_Atomic bool written_elsewhere;	       /* these two: written.c */
	struct written_map *_Atomic written;

	pthread_mutex_t lock; /* covers all below */
	pthread_cond_t idle;
	unsigned inflight;	  /* reads and writes, waiting ones too */
	uint64_t tid;		  /* last transaction that its durability needs */
	bool dirty;		  /* answered writes that no flush has covered */
	uint64_t dirty_seq;	  /* d->write_seq of the last of them */
	_Atomic bool shared;	  /* csv_file_is_shared(); needs no lock */
	_Atomic bool filling;	  /* its last write needed a transaction; needs no lock */
	bool mtime_pending;
	struct timespec mtime;
	struct csv_shm_page *shadow; /* file_shadow.c */
	struct csv_snapshot *_Atomic snapshot; /* snapshot.c; whether it is NULL may be read without the lock */
};

struct csv_data {
	struct csv_fs *fs;
	struct csv_workq *workq;
	pthread_mutex_t dirty_lock; /* covers `dirty` and `shadows`; taken last, also under a file's lock */
	struct csv_list dirty;
	pthread_mutex_t lock;  /* covers `files` */
	struct csv_omap files; /* by inode number */
	unsigned lingering;	    /* files in it that nobody uses, but with unflushed writes; lock */
	_Atomic uint64_t write_seq; /* writes answered */
	_Atomic uint64_t flush_seq; /* all up to this one are covered by a flush */
	uint64_t resent_logged;	    /* these two: csv_keep_status at the last tick */
	bool write_through_logged;
	struct thin thin;
	struct csv_shm_pool *shadows;	 /* NULL: no successor will come */
	struct inherited_time *inherited; /* a predecessor's pending times, until their files are in use; lock */
	size_t ninherited;
	_Atomic uint64_t reads, writes, bytes_read, bytes_written, converted, zeroed, flushes;
};

/* ---- file.c ---- */
void file_table_init(struct csv_data *d);
static inline struct csv_file *file_at(struct csv_omap_node *n)
{
	return n ? csv_omap_entry(n, struct csv_file, node) : NULL;
}
/* The file if it is in use here, held (csv_file_put). */
struct csv_file *file_find_held(struct csv_data *d, struct csv_iref ref);
/* Any generation, in use or not.  d->lock held. */
struct csv_file *file_find(struct csv_data *d, uint64_t ino);
void file_begin(struct csv_file *f);
void file_end(struct csv_file *f);
/* A write is about to be answered. now: its mtime, NULL if journalled. */
void file_wrote(struct csv_data *d, struct csv_file *f, uint64_t tid, const struct timespec *now);
/* The same for an overwrite that is durable already. */
void file_wrote_through(struct csv_data *d, struct csv_file *f, const struct timespec *now);
/* A write has failed, but parts of it may be on the LUN, unflushed. */
void file_wrote_part(struct csv_data *d, struct csv_file *f);
/* A flush that began when d->write_seq was `seq` has succeeded. */
void file_flushed(struct csv_data *d, uint64_t seq);
/* Whether this inode has unflushed writes, in use or not. */
bool file_is_dirty(struct csv_data *d, uint64_t ino);
/* At the end of the mount: no file is in use. */
void file_table_destroy(struct csv_data *d);

/* ---- file_shadow.c ---- */
enum csv_err file_shadows_open(struct csv_data *d);
void file_shadows_close(struct csv_data *d);
/* These two need f->lock. */
void file_set_pending(struct csv_data *d, struct csv_file *f, const struct timespec *mtime);
void file_clear_pending(struct csv_file *f);
/* NULL is allowed. */
void file_shadow_drop(struct csv_data *d, struct csv_shm_page *shadow);
/* These two need d->lock.  A new file gets a predecessor's pending time, until all handles have been restored. */
void file_shadow_inherit(struct csv_data *d, struct csv_file *f);
void file_shadows_forget(struct csv_data *d);

/* ---- io_sync.c ---- */
/* Commits and flushes for a sync, or for a write with `sync` that has been done; ends the request. */
void sync_start(struct csv_data_req *req);

/* ---- xfer.c ---- */

/* One stretch of a transfer that is alike on the LUN, with the request to the device if it needs one. */
struct csv_piece {
	struct csv_io io;
	struct iovec iov;
	uint64_t lblk, len; /* blocks */
	enum csv_map_kind kind;
	uint64_t phys;
	struct csv_claim_run claim; /* a write to shared blocks goes there, and the piece then counts as unwritten */
	uint64_t conv_lblk, conv_len; /* unwritten: blocks that become written with it, itself as a rule (io_zero.c) */
};

/* Course of one read or write. */
struct csv_xfer {
	struct csv_data_req *req;
	uint64_t size;	       /* of the file when it was looked at */
	bool image;	       /* slow writes: the file is an image */
	bool caps;	       /* map_only: it had capabilities */
	uint64_t need_first, need_last; /* blocks that a write has to be alone on, its own as a rule */
	uint64_t start, end;   /* bytes moved to or from the LUN: [off, off+len) rounded out to whole units */
	const struct iovec *iov; /* memory from `start` on: the caller's, or `own` */
	int niov;
	unsigned char *bounce; /* own memory, or NULL */
	struct iovec own;      /* describes `bounce` */
	struct iovec *slices;  /* the vectors of pieces that take several elements of `iov`, but not all; or NULL */
	_Atomic unsigned left; /* pieces in flight, plus one while submitting */
	_Atomic int err;
	void (*landed)(struct csv_xfer *x, enum csv_err err); /* all pieces are done; in the device's thread */
	unsigned n, room;
	struct csv_piece *piece;
	struct csv_piece first; /* piece[] while one is enough */
};

/* NOMEM. */
enum csv_err xfer_new(struct csv_data_req *req, struct csv_xfer **x);
void xfer_free(struct csv_xfer *x);
/* Looks the blocks of [from, to) up, and the capabilities; fs->meta shared. Replaces the pieces.
 * Without an inode it uses the remembered extents. */
enum csv_err xfer_map(struct csv_xfer *x, struct csv_buf *inode, uint64_t from, uint64_t to);
/* Makes two pieces of piece i, the first of `len` blocks.  NOMEM. */
enum csv_err xfer_split(struct csv_xfer *x, unsigned i, uint64_t len);
/* Submits pieces of `x->iov` for [start, end) which `want` allows by kind; landed() runs once. */
void xfer_submit(struct csv_xfer *x, enum csv_io_op op, unsigned kinds);
#define KIND_BIT(kind) (1u << (kind))
#define KINDS_MAPPED (KIND_BIT(CSV_MAP_WRITTEN) | KIND_BIT(CSV_MAP_UNWRITTEN))
/* True if each piece is of one of these kinds. */
bool xfer_all(const struct csv_xfer *x, unsigned kinds);
/* The memory for [start, end) is the caller's, whose first byte belongs at `start`; or new memory of our own. */
void xfer_direct(struct csv_xfer *x, uint64_t start, uint64_t end);
enum csv_err xfer_bounce(struct csv_xfer *x, uint64_t start, uint64_t end);

/* ---- written.c ---- */

/* After a read has been looked up in the inode; fs->meta shared. */
void written_remember(struct csv_xfer *x, struct csv_buf *inode);
/* As csv_map_lookup(), in the remembered extents.  NOENT: they do not have the block. */
enum csv_err written_lookup(struct csv_file *f, uint64_t lblk, uint64_t maxlen, struct csv_map *map);

/* ---- io_zero.c ---- */

/*
 * With x->req->zero, pieces looked up, data not written yet: all of each unwritten extent that the write touches becomes
 * written with it, so that the tree needs no node.  Writes zeros to what the data does not cover.  AGAIN: nothing done,
 * the write is to be alone on x->need_first to x->need_last.
 */
enum csv_err zero_extents(struct csv_xfer *x);

/* ---- io_copy.c ---- */

/* Blocks that a write to a shared extent copies together: 64 KiB, aligned in the file. */
#define COPY_UNIT 16u

/* Widens shared pieces at both ends to whole units.  AGAIN: the write is to be alone on x->need_first to x->need_last. */
enum csv_err copy_widen(struct csv_xfer *x);
/* Claims new blocks for the shared pieces, whose edges have been read. */
enum csv_err copy_redirect(struct csv_xfer *x);
/* Drops the claims, and returns whether there were any. */
bool copy_end(struct csv_xfer *x);

/* ---- io_write.c, io_slow.c ---- */

/* Range held exclusively: everything that is not a plain overwrite.  Waits if it allocates or reads an edge. */
void write_slow(struct csv_data_req *req);
/* Queues for the blocks alone, then write_slow(). */
void write_take_alone(struct csv_data_req *req, uint64_t first, uint64_t last);
/* With the span held.  WAIT: a snapshot has not copied the write's part of the map yet. */
enum csv_err write_admit(struct csv_data_req *req);
/* Ends a write: range given back, answered. */
void write_end(struct csv_data_req *req, enum csv_err err);

static inline uint64_t round_down(uint64_t v, uint64_t unit)
{
	return v & ~(unit - 1);
}
static inline uint64_t round_up(uint64_t v, uint64_t unit)
{
	return round_down(v + unit - 1, unit);
}

#endif
