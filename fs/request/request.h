/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One request to the filesystem.  A front end such as fs/fuse makes it for a caller, or csvfs makes it for itself.  Its
 * body runs again from the start each time something was missing:
 *
 *	freq_init -> freq_start -> body: hold, hold, ..., call the core -> complete -> release
 *
 * A body returns
 *	CSV_OK        done: reply() is called, or an empty answer given
 *	FREQ_LATER    something asynchronous will call freq_end()
 *	CSV_WAIT      a lock is missing, or ctx.need names what to add: it will run again
 *	CSV_NOSPC     with ctx.need: the same; else, if freed blocks wait for a commit, once more after that
 *	another error is the answer
 * Locks are given up before the answer goes out.
 */
#ifndef CSV_REQUEST_H
#define CSV_REQUEST_H

#include <sys/stat.h>
#include <sys/types.h>

#include "fs/data/snapshot.h"
#include "fs/handle.h"
#include "fs/lock/groups.h"
#include "fs/meta/acl.h"
#include "fs/meta/discard.h"
#include "fs/meta/namei.h"
#include "fs/mount.h"
#include "lib/base/log.h"
#include "lib/base/try.h"
#include "lib/host/program.h"

struct csv_freq;
typedef enum csv_err (*freq_body)(struct csv_freq *r);
#define FREQ_LATER ((enum csv_err)CSV_ERR_COUNT)

/* All that the engine asks of a front end.  The calls come in any thread, and must not wait for the LUN or a lock. */
struct freq_front {
	/* Called exactly once, perhaps before the call that started the request has returned.  No lock is held. */
	void (*complete)(struct csv_freq *r, enum csv_err err);
	/* Called after that, when the engine no longer uses the request's memory. */
	void (*release)(struct csv_freq *r);
	/* Whether the caller has asked to stop.  It may be called with the lock cache locked.  NULL: it never does. */
	bool (*interrupted)(const struct csv_freq *r);
	/* Stores up to `room` of the caller's groups, and returns how many it has.  Negative, or NULL: not known. */
	int (*groups)(const struct csv_freq *r, int room, gid_t *groups);
	/* D5: at a handoff's destination, its reads and flushes wait for the lease as all writes do. */
	bool needs_lease;
};

struct csv_freq {
	struct csv_op op;
	struct csv_work work;
	struct csv_mount *m;
	const struct freq_front *front; /* NULL: a request of our own */
	uint64_t number;		/* by which a successor knows it (K2, K5); 0: none */
	freq_body body;
	void (*reply)(struct csv_freq *r);   /* success; NULL: an empty answer.  With a front end, that calls it */
	void (*undo)(struct csv_freq *r);    /* the body has succeeded, but the answer is an error; NULL: nothing */
	void (*cleanup)(struct csv_freq *r); /* before it is freed, after the answer; NULL: nothing */
	bool slow;			     /* changes metadata: runs in a worker, not in the receiving thread */
	bool always;			     /* body runs even if the volume is out */
	bool optional;			     /* it only prepares for others: an unmount does not wait for its locks */
	bool io;			     /* I/O on an open file, as guests send it */
	bool changes;			     /* a caller's request that may change the volume: freq_note_change() */
	bool repeated;			     /* a process that has crashed may have done some or all of it */
	bool succeeded;			     /* answered with success whatever the rest brings */
	int noent;			     /* errno for CSV_NOENT if it is not ENOENT */
	bool committed;			     /* NOSPC: freed blocks were waited for already */
	bool wants_counts;		     /* freq_hold_ags() also holds the count inode */
	unsigned pauses;		     /* times run again after freq_pause() */
	unsigned rounds;		     /* times run again for ctx.need_ino */
	struct csv_commit_wait commit;
	struct csv_discard_wait discards;
	struct csv_ctx ctx;
	struct csv_receipt *receipt; /* once.h; NULL: no successor will repeat the request */
	struct csv_groups groups;
	uint64_t *up; /* directories to hold PR too (ctx.need_ino), as they were asked for */
	unsigned nup;
	uint64_t tid;

	struct csv_iref ref, ref2; /* node ids of the request */
	uint64_t not_leased;	   /* inuse.c: inode whose lease names no other VM; 0: none yet */
	struct csv_iref victim;	   /* reap.c */
	char *name, *name2;	   /* copies */
	struct csv_attr attr;
	double attr_timeout; /* seconds for which the kernel may cache it (attr_cache.h) */
	struct csv_handle *handle;
	struct csv_lease_ref *lease; /* share that this request has taken and nobody else owns yet */
	bool leasing;		     /* csv_lease_open() has said WAIT */
	uint32_t pid;		     /* who asks */
	enum csv_program_role role;	     /* freq_role(); 0: not looked up yet */
	bool knows_incoming, incoming; /* freq_is_incoming() */
	gid_t *caller_groups;	     /* freq_caller() */
	unsigned ncaller_groups;
	struct csv_file *file;	     /* held (csv_file_get) until the request is freed */
	struct csv_data_req data;
	struct csv_data_gate gate;
	struct csv_snapshot_wait held_back;
	struct csv_io_timer timer;
	struct csv_waiter *waiter; /* freq_run() */
	struct {
		uint64_t node;		  /* the request names a view by this node id; 0: it does not */
		struct csv_view *held;	  /* put with the request */
		struct csv_view *entered; /* left before the answer */
		bool admitted;		  /* it has passed the handoff's gate for good, or serves one that has */
		bool changes;		  /* it counts among the changers of the view that it has entered */
		bool stopped;		  /* these two: view_stop_writing() */
		enum csv_err err;
		struct csv_list waiting; /* for the end of a view's pause */
		void (*done)(struct csv_data_req *req, enum csv_err err);
	} view;			/* fs/view */
	struct {
		struct csv_work work;
		freq_body fn; /* job_offload() */
		void *arg;    /* job_request() */
	} job;
	uint64_t reclaim_ns; /* since when it has waited for a revoked handle's disk to come back */
	struct {
		struct csv_iref file, moved; /* what a job is about */
		struct csv_iref kept;	     /* the folder that `file` goes to instead of being removed; ino 0: none */
		uint64_t cleared;	     /* the inode whose children do not stand in the way; 0: none yet */
		bool outdated; /* the former children of the file that is being opened have been declared outdated */
		bool may_leave; /* the file that mv removes does not take a kept parent with it */
		enum csv_writer writer; /* of the handle that is being closed */
		bool fresh; /* it is a small qcow2 image */
		bool unplaced;		     /* the file that is being opened is no container */
		freq_body next;		     /* the body that follows the job */
	} relation;			     /* fs/relation/relation.h */
	void *mem;		/* free()d with the request */
	size_t mem_len;
	union {
		struct {
			struct csv_new what;
		} mk;
		struct {
			unsigned flags;
		} rename;
		struct {
			unsigned what;
			struct csv_attr to;
			bool truncate;
			uint64_t size;
			enum csv_err err;
		} set;
		struct {
			struct csv_new what; /* create */
			int flags;	     /* open(2)'s */
			bool shared;	     /* shared_hold() has succeeded in this run */
			bool counted;	     /* csv_plain_open() has succeeded in this run */
			bool marked;	     /* disk_mark_opened() has run */
			enum csv_base base;  /* of the new handle */
			uint64_t refused_ns; /* since when it waits for another node's image; 0: not */
		} open;
		struct {
			size_t size;
			uint64_t cookie;
		} dir;
		struct {
			bool full;	/* second try: EX and groups */
			bool kill_suid; /* the writer may not leave set-id bits */
			bool strip;	/* there are some, or capabilities: EX and groups, in a worker */
			bool datasync;
			size_t result; /* bytes read or written, once the request has succeeded */
			struct csv_handle *copy_to; /* copy.c */
			uint64_t copy_off;
		} io;
		struct {
			int mode;
			uint64_t off, len;
		} falloc;
		struct {
			uint64_t off, found;
			int whence;
		} seek;
		struct {
			struct csv_trim trim;
			uint32_t ag;
			uint64_t start, len;	/* bytes, as the caller gave them */
			uint64_t next;		/* in the group */
			uint64_t from, to, min; /* blocks of the volume; blocks */
			uint64_t done;		/* blocks */
		} trim;
		struct {
			bool immutable;
			size_t reply_size;
		} flags;
		struct {
			size_t size; /* of the caller's buffer */
			int flags;
			struct csv_acl_caller keep_sgid;
		} xattr;
		struct {
			uint64_t handle; /* its number */
			void (*go)(void *arg, enum csv_err err);
			void *arg;
			enum csv_err err;
		} backing;
		struct {
			_Atomic unsigned
			    parts; /* files whose times or tables are being written, plus one while they start */
			_Atomic unsigned views;	 /* those of them that are views and have not succeeded */
			struct csv_freq *parent; /* of such a part */
			struct csv_flag *ended;	 /* sync_listener.c */
		} sync;
		struct lockreq *retry;	 /* locks.c: the request that runs again */
		struct reaping *reaping; /* reap.c: the round that it belongs to */
	} u;
};

/*
 * Prepares a caller's request in the front end's memory.  The front end then says who asks (ctx.uid, ctx.gid and pid),
 * and starts it, for example with a call of fs/image/image.h.  If a successor can repeat the request, it also sets
 * number, receipt and repeated.
 */
void freq_init(struct csv_freq *r, struct csv_mount *m, const struct freq_front *front);
/* Work of our own: nobody waits for an answer (reply is called all the same, on success). NULL: out of memory. */
struct csv_freq *freq_new_own(struct csv_mount *m, freq_body body);
/* Copies of the names; answers and frees r, and returns false, if there is no memory or a name is too long. */
bool freq_names(struct csv_freq *r, const char *name, const char *name2);
void freq_start(struct csv_freq *r);
/* Starts a request of our own and waits for its result.  Not in a worker. */
enum csv_err freq_run(struct csv_freq *r);
/* Counts the request for r->handle in the statistics, from now until it is answered. */
static inline void freq_count(struct csv_freq *r, enum csv_stats_op op)
{
	csv_io_begin(&r->timer, &r->m->stats, &r->handle->stats, op);
}
/* Ends a request that went on as FREQ_LATER; err as from a body. */
void freq_end(struct csv_freq *r, enum csv_err err);
/* The same, but whatever the error, the request does not run again. */
void freq_finish(struct csv_freq *r, enum csv_err err);
/* Gives up all locks of the request. */
void freq_unlock(struct csv_freq *r);
/* Runs the body again from its start, with no lock held, in a worker. */
void freq_again(struct csv_freq *r);
/*
 * Once a second: requests that wait for a lock, and whose process has been killed, end with INTR.  A process that does
 * not end for as long as csvlockd is away, or another node has the volume for itself, is a hung mount to its user.
 * It also tells the lock cache whether the path to the LUN is lost, and gives up unused groups.
 */
void freq_tick(struct csv_mount *m);
/* Ends the optional requests that wait for a lock. */
void freq_cancel_optional(struct csv_mount *m);
/* Returns CSV_WAIT, for the body to return: it runs again in about 50 ms and holds no lock meanwhile. */
enum csv_err freq_pause(struct csv_freq *r);
/* Pauses before another VM's lease refuses an open: the kernel may not have delivered its holder's RELEASE yet. */
#define FREQ_PAUSES_HOLDER 5u
/* Pauses for a file that seems to be open: the kernel reports a close some time after close(2) has returned. */
#define FREQ_PAUSES_RELEASE 20u
/* A snapshot of the file has not admitted a change of these bytes.  The body runs again when it does. */
void freq_hold_back(struct csv_freq *r, struct csv_file *f, uint64_t off, uint64_t len);
/* Runs another body from here on, with no lock held: second half of a request. */
void freq_next(struct csv_freq *r, freq_body body);
/* The same in the calling thread. The caller returns the result. */
enum csv_err freq_continue(struct csv_freq *r, freq_body body);

/* What the request changes is committed soon after its end (idle.c). freq_hold_volume() calls this. */
void freq_note_change(struct csv_freq *r);

/* CSV_OK also if it is missing: name all, then ask freq_missing(). Errors are to be returned. EX: volume.0 too. */
enum csv_err freq_hold(struct csv_freq *r, enum csv_res_type type, uint64_t id, enum csv_mode mode);
/* The right to write to the LUN, for those who do so under PR. */
enum csv_err freq_hold_volume(struct csv_freq *r);
/* The groups that the request frees in, or else one to allocate from, EX: ctx.ags. */
enum csv_err freq_hold_ags(struct csv_freq *r);
/* Whether ctx.need_ino has named this inode before: it is in r->up. */
bool freq_has_needed(const struct csv_freq *r, uint64_t ino);
/* CSV_WAIT if something is missing by now; else what others have done to the volume as a whole is known. */
static inline enum csv_err freq_missing(struct csv_freq *r)
{
	return csv_op_waits(&r->op) ? CSV_WAIT : csv_fs_refresh(&r->m->fs);
}
/* freq_hold() of r->ref's inode, and then freq_missing().  The second one also reads r->attr as the inode has it. */
enum csv_err freq_hold_inode(struct csv_freq *r, enum csv_mode mode);
enum csv_err freq_hold_attr(struct csv_freq *r, enum csv_mode mode);

/* Node ids (U3): block number in the low 40 bits, generation above. */
#define FREQ_NODE_BITS 40
/* Sets r->handle, r->ref and r->data.file.  A request gets the file of a view when it enters that. */
void freq_set_handle(struct csv_freq *r, struct csv_handle *h);

/* The file of the request's inode; kept until it is freed. */
enum csv_err freq_file(struct csv_freq *r, struct csv_iref ref);
/* Attributes as this node sees them; inode held PR. */
enum csv_err freq_getattr(struct csv_freq *r, struct csv_iref ref);

struct csv_lease;
/* What the lease of the image in r->attr says, whoever has it; the inode is held. WAIT: run again. */
enum csv_err image_lease_now(struct csv_freq *r, struct csv_lease *l);
/* The same for any file.  LEASED: another living node has the lease. */
enum csv_err freq_other_writer(struct csv_freq *r, struct csv_lease *l);

/* The kernel refuses changes to a read-only mount, except for those that come as an ioctl. */
bool freq_is_readonly(struct csv_mount *m);

/* The caller's role, and whether it was started with -incoming.  Each is read from /proc when it is first needed. */
enum csv_program_role freq_role(struct csv_freq *r);
bool freq_is_incoming(struct csv_freq *r);
/* Whether the caller has asked to stop, for example with a signal. */
bool freq_is_interrupted(const struct csv_freq *r);
/*
 * The caller's groups, which stay valid until the request is freed.  A caller who cannot be asked any more is in no other
 * group.  NOMEM; *who is then filled in for such a caller.
 */
enum csv_err freq_caller(struct csv_freq *r, struct csv_acl_caller *who);

/* The number of the request that this thread works on, or 0.  A crash of the thread counts against it (K5). */
extern __thread uint64_t freq_running;
/* Sets that, unless the number is 0.  Returns the earlier value, which the caller puts back. */
static inline uint64_t freq_note_running(uint64_t number)
{
	uint64_t before = freq_running;

	if (number)
		freq_running = number;
	return before;
}

#endif
