/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Open files of this mount, by registry number: what the kernel gets as file handle is
 * the number, never a pointer.  The kernel sends RELEASE after the last request that uses
 * a handle, so one that was found stays valid for its request.
 */
#ifndef CSV_FUSE_HANDLE_H
#define CSV_FUSE_HANDLE_H

#include "csv/limits.h"
#include "fs/data/io.h"
#include "fs/stats.h"
#include "lib/base/list.h"

struct csv_lease_ref; /* fs/lease */
struct csv_view;      /* fs/view */

/* Whether an incoming QEMU found an image to be another QEMU's backing file, and was refused (fs/image/stale.c). */
enum csv_base { CSV_BASE_NO, CSV_BASE_OF_OTHERS, CSV_BASE_REFUSED };

/* A successor loses a member that is not in CSV_HANDLE_SURVIVORS. */
/* What the program that opened an image for writing does to the record of its parent (fs/ops/chains.c). */
enum csv_writer { CSV_WRITER_MAINTAINS, CSV_WRITER_REBASES, CSV_WRITER_OTHER };

struct csv_handle {
	struct csv_list link, by_inode, by_process; /* in the table's hash chains */
	uint64_t id;
	struct csv_iref ref;            /* of a view: a checkpoint changes this and `file` under the table's lock */
	struct csv_file *file;          /* held */
	int flags;                      /* open(2)'s */
	bool writable;
	uint64_t view_node;             /* the node id, if it was opened by the name of the container's raw view; or 0 */
	struct csv_view *view;          /* held; set under the table's lock before the open is answered */
	_Atomic bool image;             /* may become true later (fs/image/disk.h) */
	uint32_t pid;                   /* thread group that opened it; 0 if it only reads a plain file */
	char vm[CSV_VMNAME_MAX + 1];    /* image: its VM then (fs/lease/vm.h) */
	_Atomic bool revoked;           /* H5: its image has gone to another node; reads and writes fail, all else succeeds */
	uint8_t revoked_by[16];         /* the handoff that has; under the table's lock */
	_Atomic uint64_t last_io_ns;    /* image: CLOCK_MONOTONIC of the last acknowledged write; 0: none yet */
	_Atomic uint64_t flushed_ns;    /* CLOCK_MONOTONIC of the last close(2) of one of its descriptors; 0: none yet */
	_Atomic bool trace_first;       /* tell the next completion: the end of a handoff's blackout */
	uint8_t handoff[16];            /* whose, */
	uint64_t handoff_ns;            /* and when it ordered us to take up; both set before trace_first */
	struct csv_lease_ref *lease;    /* write handle of an image: its share in the lease; a handoff may bring it */
	bool shared;                    /* write handle of a shared image: it has no `lease` and no `view` (fs/image/shared.c) */
	uint64_t shared_size;           /* then the bytes that it may read and write; set before the open is answered */
	bool counted;                   /* it is counted instead of pinning open.I (fs/lock/opendir.h) */
	bool uses;                      /* it has pinned use.I (fs/image/inuse.h) */
	bool runs;                      /* it has pinned vm.H (fs/image/needed.h) */
	_Atomic bool idle;              /* writable, but it has given its share up (fs/image/backing.c) */
	bool writes, bars_writers;      /* what QEMU's locks say; under the table's lock */
	uint64_t bars_ns;               /* CLOCK_MONOTONIC since which it bars writers; under the table's lock */
	enum csv_base base;             /* under the table's lock */
	bool settling;                  /* a request is about to make it idle; under the table's lock */
	bool closing;                   /* it brings none any more; under the table's lock */
	bool apart;                     /* a handoff has set its byte ranges apart; under the table's lock */
	bool mapped;                    /* the kernel caches its pages, so that swtpm can map its state */
	bool maintains;                 /* its process may write this parent; under the table's lock */
	_Atomic bool unplaced;          /* the file is known to be no container, so a close reads no headers */
	bool stores_tpm; /* its writes do not show that the guest runs */
	bool stranger; /* csv_msg_handle; a successor can do without it, because the source has compared the files */
	bool direct; /* it is a direct disk's, so release 0.2.0 must refuse its row; under the table's lock */
	bool has_table; /* the same for CSV_QUEUE_TABLE or CSV_QUEUE_HUGE, and release 0.3.0 */
	enum csv_writer writer; /* found at the open, because a process that has been killed has no program */
	bool loops; /* mount or losetup has opened it for a loop device */
	bool fresh; /* it was opened on a small qcow2 image, whose header QEMU may be writing */
	uint64_t token_of;              /* 1 + the user who may name it in CSV_IOC_CLONE; under the table's lock */
	bool abandoned;                 /* the kernel does not have it, so no RELEASE will come; under the table's lock */
	uint64_t opened_by;             /* the kernel's number of that request */
	uint32_t row;                   /* in shared memory */
	struct csv_stats_user stats;
};

/* The members that survive a crash (K3) and a reload.  Their names are those of columns in a saved state. */
#define CSV_HANDLE_SURVIVORS(VALUE, ARRAY) \
	VALUE(id) VALUE(ref.ino) VALUE(ref.gen) VALUE(flags) VALUE(writable) VALUE(view_node) VALUE(image) VALUE(pid) \
	ARRAY(vm) VALUE(revoked) ARRAY(revoked_by) VALUE(shared) VALUE(shared_size) VALUE(counted) VALUE(uses) \
	VALUE(idle) VALUE(writes) VALUE(bars_writers) VALUE(bars_ns) VALUE(base) VALUE(abandoned) VALUE(opened_by) \
	VALUE(loops) VALUE(stores_tpm) VALUE(direct) VALUE(has_table)

/* The table writes a handle's row when it is added, and after each pass of a loop below. */
struct csv_handle_row {
	struct csv_handle h;
	uint64_t lease; /* its number or CSV_LEASE_UNNUMBERED (fs/lease/lease_rows.h); 0: the handle has no share */
	/* The rest is zero unless the row comes from a saved state. */
	bool has_view; /* only release 0.2.0 reads it */
	bool has_disk; /* in the statistics, under these two */
	char disk_vm[64];
	uint64_t disk_ino;
	bool file_shared, mtime_pending; /* storing the times of a shared image needs a lock, so they may be left */
	struct timespec mtime;
};

/* The invariant checker (lib/base/invariant.h). The caller holds the table's lock. */
const char *csv_handle_violation(const struct csv_handle *h);

struct csv_handles;
struct csv_rows;
enum csv_err csv_handles_new(struct csv_handles **t);
void csv_handles_free(struct csv_handles *t);
/* Gives it a number, from 1 on, never used again in this mount.  A restored handle keeps its own. */
void csv_handle_add(struct csv_handles *t, struct csv_handle *h);
/* For a successor.  The counter is the last number that was given.  A handle that is added with its `row` set keeps it. */
struct csv_rows *csv_handle_rows(struct csv_handles *t);
/*
 * V6: a container and its view are never both open for writing.  reserve returns false if the other one is.  Otherwise
 * no other reservation succeeds until csv_handle_unreserve(), before which the caller adds its handle.
 */
bool csv_handle_reserve(struct csv_handles *t, struct csv_iref image, bool of_view);
void csv_handle_unreserve(struct csv_handles *t);
struct csv_handle *csv_handle_find(struct csv_handles *t, uint64_t id); /* NULL: no such handle */
/* h->ref, for a request that has not entered the handle's view. */
struct csv_iref csv_handle_ref(struct csv_handles *t, const struct csv_handle *h);
void csv_handle_del(struct csv_handles *t, struct csv_handle *h);
unsigned csv_handle_count(struct csv_handles *t);
/* FLUSH: a descriptor of the handle is being closed.  If it is the last one, RELEASE follows. */
void csv_handle_note_flush(struct csv_handle *h);
/* Whether the handle is gone, or had a FLUSH within the last `ms` milliseconds. */
bool csv_handle_may_be_closed(struct csv_handles *t, uint64_t id, unsigned ms);
/*
 * A write of the handle has been acknowledged: the trace of guest I/O from which a handoff's blackout is told.
 * True: it was the first one after a handoff.
 */
bool csv_handle_note_io(struct csv_handle *h);
/* CLOCK_MONOTONIC, ns, as wall clock, ns since 1970. */
uint64_t csv_handle_wall_ns(uint64_t mono_ns);

/*
 * Loops that declare `struct csv_handle *h`, and hold the table's lock until they are left in any way.  The body may
 * change h, and move it to another inode.  Only the first loop walks the whole table.
 */
#define csv_handle_each(h, t) CSV_HANDLE_EACH(h, t, CSV_HANDLES_ALL, 0)
#define csv_handle_each_of_inode(h, t, ino) CSV_HANDLE_EACH(h, t, CSV_HANDLES_OF_INODE, ino)
#define csv_handle_each_of_process(h, t, pid) CSV_HANDLE_EACH(h, t, CSV_HANDLES_OF_PROCESS, pid)
/* Runs the next statement in the same way, for a handle that the caller has. */
#define csv_handle_with(h, t) CSV_HANDLE_SCOPE(with_handle, csv_handle_walk_one(t, h))
/* Whether this thread is inside one of these. */
bool csv_handles_are_locked(const struct csv_handles *t);

/* ---- for the loops ---- */

enum csv_handle_set { CSV_HANDLES_ALL, CSV_HANDLES_OF_INODE, CSV_HANDLES_OF_PROCESS };

struct csv_handle_walk {
	struct csv_handles *t;
	enum csv_handle_set set;
	uint64_t key;
	struct csv_list *chain, *last_chain, *next;
	struct csv_handle *current; /* NULL: none */
	uint64_t ino;		    /* that it had before the body ran */
	bool done;
};

struct csv_handle_walk csv_handle_walk_begin(struct csv_handles *t, enum csv_handle_set set, uint64_t key);
struct csv_handle_walk csv_handle_walk_one(struct csv_handles *t, struct csv_handle *h);
struct csv_handle *csv_handle_walk_next(struct csv_handle_walk *w);
void csv_handle_walk_end(struct csv_handle_walk *w);

#define CSV_HANDLE_SCOPE(w, begin) \
	for (struct csv_handle_walk w __attribute__((cleanup(csv_handle_walk_end))) = begin; !w.done; w.done = true)
#define CSV_HANDLE_EACH(h, t, set, key) \
	CSV_HANDLE_SCOPE(h##_walk, csv_handle_walk_begin(t, set, key)) \
		for (struct csv_handle *h; (h = csv_handle_walk_next(&h##_walk));)

#endif
