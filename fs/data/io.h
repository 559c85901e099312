/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reading and writing file data straight to and from the LUN.  Asynchronous: done()
 * runs in the caller, the device's thread or a worker, so that no FUSE thread waits (U2).
 *
 * A write goes: map look-up; where it is all written, within the size and made of whole
 * device blocks: straight to the LUN, beside other such writes.  Else, alone on its blocks
 * (J7): blocks allocated unwritten (transaction 1), edges filled up, data
 * written, converted and size set (transaction 2), then done: a write that was answered
 * has its conversion in the map.  A read of holes and unwritten blocks gives zeros.  A write
 * to mapped blocks never fails for space, however full the volume (io_zero.c), unless they are shared (io_copy.c).
 *
 * J4: the device keeps each write until a flush has covered it, and sends it again if the target
 * loses its cache (lib/bdev/bdev_keep.h).  So a file with unflushed writes is flushed before its lock
 * goes to another node: csv_data_before_release().
 */
#ifndef CSV_DATA_IO_H
#define CSV_DATA_IO_H

#include <sys/uio.h>

#include "fs/data/map.h"
#include "fs/data/span.h"
#include "lib/base/workq.h"

/* In-memory state of one inode in use on this mount; shared by its handles. */
struct csv_file;

struct csv_data_stats {
	uint64_t reads, writes, bytes_read, bytes_written, flushes;
	uint64_t converted; /* unwritten blocks that writes have filled */
	uint64_t zeroed;    /* blocks beside them that were filled with zeros because the map could not grow */
};

/* One for the mount: files in use, what is unflushed. workq is the caller's. */
struct csv_data;
enum csv_err csv_data_new(struct csv_fs *fs, struct csv_workq *workq, struct csv_data **d);
/* Nothing is in flight, no file is in use (asserted). */
void csv_data_free(struct csv_data *d);
void csv_data_stats(struct csv_data *d, struct csv_data_stats *st);
/* Once a second, in a worker: flushes what files no longer in use have left unflushed, and reports cache losses. */
void csv_data_tick(struct csv_data *d);

/* Flushes all writes that have been answered, of whatever file. The device's error, if it does not succeed. */
enum csv_err csv_data_flush(struct csv_data *d);
/* Starts a commit of the journal, and flushes if a write needs it. Waits only for the flush. */
void csv_data_write_back(struct csv_data *d);
/* Hook for csv_locks_on_release(), arg: struct csv_data.  Flushes if a write under `res` could still be sent again. */
enum csv_err csv_data_before_release(void *arg, struct csv_fs *fs, struct csv_res res);

/* Counted. STALE: the inode is just being destroyed, or the table knows another generation. */
enum csv_err csv_file_get(struct csv_data *d, struct csv_iref ref, struct csv_file **f);
/* A further count for one who has one. */
void csv_file_hold(struct csv_data *d, struct csv_file *f);
void csv_file_put(struct csv_data *d, struct csv_file *f);
struct csv_iref csv_file_ref(const struct csv_file *f);
/*
 * Before csv_inode_destroy: BUSY if the file is in use here; else csv_file_get() answers STALE until buried.  This and
 * not a lock keeps an open on this node from meeting the end of its inode.
 */
enum csv_err csv_file_condemn(struct csv_data *d, struct csv_iref ref);
void csv_file_bury(struct csv_data *d, struct csv_iref ref, bool gone);

/* The caller changed the file by transaction `tid`: its next sync has to commit it. */
void csv_file_note_tid(struct csv_file *f, uint64_t tid);

/* When csv_share_own() has last been through the file.  It starts as zeros, and only the one who calls that uses it. */
struct csv_owned {
	uint64_t deletions, ns;
};
struct csv_owned *csv_file_owned(struct csv_file *f);

/* All that was answered is durable: a sync would do nothing. */
bool csv_file_is_synced(struct csv_data *d, struct csv_file *f);

/*
 * Times of writes that needed no transaction live in memory until somebody journals them.  overlay: attributes as this
 * node sees them.  pending: true and the time, if it is not journalled; settled: it now is (a later write keeps it
 * pending).  journal: into the inode, beside whatever has set its times since (csv_time_advance), *tid if it did; EX if
 * any is pending.
 */
void csv_data_overlay(struct csv_data *d, struct csv_attr *attr);
enum csv_err csv_data_journal_times(struct csv_data *d, struct csv_iref ref, uint64_t *tid);
bool csv_file_times_pending(struct csv_file *f, struct timespec *mtime);
void csv_file_times_settled(struct csv_file *f, struct timespec mtime);
/* Whether its last write was a shared one.  Journalling its times then stops the other nodes' I/O for a moment. */
bool csv_file_is_shared(struct csv_file *f);
/* The caller has set mtime himself: what is pending counts no more. */
void csv_file_times_forget(struct csv_file *f);
/* Calls fn, without a lock, for each file with pending times; each is held (csv_file_hold) for fn, who puts it. */
void csv_data_each_pending(struct csv_data *d, void (*fn)(void *arg, struct csv_file *f), void *arg);

struct csv_data_req {
	struct csv_ctx ctx; /* groups EX if the write may allocate */
	struct csv_file *file;
	uint64_t off; /* bytes; after an appending write: where it went */
	size_t len;
	/*
	 * The caller's memory, at least len bytes; the vector stays valid until done().  Elements that are aligned to 4096
	 * avoid a copy.  A read may scribble beyond its result, up to len.
	 */
	const struct iovec *iov;
	int niov;
	struct iovec one; /* csv_data_set_buffer() */
	bool append;   /* off is the end of file at the time */
	bool sync;     /* O_SYNC, O_DSYNC: the write is answered once it is durable */
	bool whole;    /* write: NOSPC instead of a short one */
	bool unstable; /* write: the memory is a guest's, and may change in flight */
	bool map_only; /* the caller holds inode PR only (leased image): if the map or size would have to change, or the
			  file has capabilities (fs/meta/privs.h), done(CSV_WAIT) at once, nothing written; the caller
			  takes EX, sees to these, and runs it again */
	bool shared;   /* other nodes write the file too: the data goes to the LUN with FUA, so no copy is kept (H11) */
	bool remembered; /* read: the caller holds inode CR only, and csv_data_is_remembered() is true */
	bool may_remember; /* read: csv_file_wants_extents(), and the node has the inode in PR, not more */
	struct csv_receipt *receipt; /* append: signed with the new size (C2); NULL: none */
	struct csv_file *escort; /* write: csv_data_drain() of this file, which the caller holds, waits for it too */
	void (*done)(struct csv_data_req *req, enum csv_err err);
	bool held_back; /* with done(CSV_WAIT): the caller runs the write again after csv_snapshot_wait() */
	size_t result; /* bytes read or written */
	uint64_t tid;  /* transaction that made the write visible; 0: none needed */

	/* private while in flight */
	struct csv_data *d;
	struct csv_span span;
	struct csv_work work;
	struct csv_xfer *xfer;
	bool began;	    /* write: some of it may have reached the LUN */
	uint64_t flush_seq; /* what the flush of a sync will cover */
	bool zero;	    /* the map cannot grow: unwritten extents are converted as a whole */
	struct csv_commit_wait commit;
	struct csv_io io;
	_Atomic int err;
	_Atomic unsigned parts;
	bool datasync;
};

/* Sets len and a vector of one element.  The request must not be copied afterwards. */
static inline void csv_data_set_buffer(struct csv_data_req *req, void *buf, size_t len)
{
	req->one = (struct iovec){ buf, len };
	req->iov = &req->one;
	req->niov = 1;
	req->len = len;
}

/*
 * Reading beside a writer on another node (written.c).  The answer of csv_data_is_remembered() stays true for as long as
 * the caller holds the inode.
 */
bool csv_file_wants_extents(struct csv_file *f);
bool csv_data_is_remembered(const struct csv_data_req *req);
/* Hook for csv_locks_on_demote(), arg: struct csv_data. */
void csv_data_demoted(void *arg, struct csv_res res, enum csv_mode kept);

/* Locks held until done(): read: inode PR; write: inode PW, or PR with map_only. */
void csv_data_read(struct csv_data *d, struct csv_data_req *req);
/*
 * result is less than len (which becomes that) where space ran out on the way.  NOSPC: not even the first hole, or block
 * beyond the end, could be filled; or, req->ctx.need naming some, further groups are wanted before it is run again.
 * Nothing was written then. FBIG, ROFS.
 */
void csv_data_write(struct csv_data *d, struct csv_data_req *req);
/* True: an attempt with map_only would end with CSV_WAIT.  It looks only if the file's last write did.  Inode PR. */
bool csv_data_write_fills(struct csv_data *d, const struct csv_data_req *req);
/*
 * fsync: commits what the file's durability needs and flushes all writes answered before (J4). datasync: pending times
 * are not looked at in either case: who wants them durable journals them first. req->file NULL: the whole journal.
 */
void csv_data_sync(struct csv_data *d, struct csv_data_req *req, bool datasync);

/*
 * Whole operations on the map (truncate, fallocate) run behind a gate: go() is called in a worker once no other I/O
 * touches [off, off+len) of the file; close() lets it in again.
 */
struct csv_data_gate {
	struct csv_file *file;
	void (*go)(struct csv_data_gate *g);
	/* private */
	struct csv_data *d;
	struct csv_span span;
	struct csv_work work;
};
/* len UINT64_MAX: to the end. */
void csv_data_gate_open(struct csv_data *d, struct csv_data_gate *g, uint64_t off, uint64_t len);
void csv_data_gate_close(struct csv_data_gate *g);

/*
 * Waits until no I/O of the file is in flight; new I/O is the caller's to keep away.  For handoff.  TIMEOUT: some is, at
 * until_ns of CLOCK_MONOTONIC.
 */
enum csv_err csv_data_drain(struct csv_data *d, struct csv_file *f, uint64_t until_ns);

#endif
