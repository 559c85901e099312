/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of the journal, shared by its files.
 *
 *   txn.c         handles: begin, dirty, end, abort
 *   commit.c      the commit thread: freeze, write, durable
 *   direct.c      a small commit without that thread
 *   record.c      what a transaction looks like in the journal, and its writes
 *   wait.c        who waits for a commit
 *   checkpoint.c  images home, tail forward, sync of one lock
 *   tags.c        the buffers of one lock
 *   head.c        first block of a journal
 *   stamp.c       the head as a witness against a rollback
 *   changes.c     the head's list of changed groups
 *   scan.c        reading a journal back; replay.c what recovery does with it
 *   shadow.c      copies in shared memory; inherit.c what a successor does with them
 *   journal.c     open, close
 *
 * Locks, outer first: home_lock, fs->meta, journal mutex, the cache's mutex.
 * The commit thread takes fs->meta for the freeze alone.
 *
 * An image is in one of these states, and a buffer has at most one of each:
 *   frozen     being committed; never goes home
 *   committed  durable in the journal; the newest such image goes home (J5)
 *   done       home and flushed, or superseded by a newer durable one (buf == NULL)
 */
#ifndef CSV_JOURNAL_PRIV_H
#define CSV_JOURNAL_PRIV_H

#include <pthread.h>

#include "fs/disk/buf_priv.h"
#include "fs/journal/journal.h"

#define CSV_TXN_CREDITS_DEFAULT 64u
#define CSV_JOURNAL_INTERVAL_MS 5000u

struct csv_jtxn;
struct csv_shadow;

struct csv_jimage {
	struct csv_jtxn *txn;
	struct csv_cbuf *buf;   /* NULL: done */
	uint64_t home;
	void *data;             /* in the transaction's record */
	struct csv_shm_page *shadow;
};

/* One transaction: running, then frozen (committing), then in the log until the tail has passed it. */
struct csv_jtxn {
	struct csv_list link;   /* in the log */
	uint64_t tid;
	/* Running; the mutex, and fs->meta exclusive for changes. */
	struct csv_list blocks; /* csv_cbuf.run */
	unsigned n;             /* of them */
	struct csv_list hooks;  /* csv_txn_hook, on durable */
	bool ordered;
	bool changed;           /* an operation that has ended has blocks in it, so it will have a record */
	uint64_t since_ns;      /* first change, monotonic */
	/* Frozen. */
	uint64_t seq;           /* on disk */
	uint32_t pos;           /* of its first block in the journal */
	uint32_t rec_blocks;    /* descriptors, images, commit */
	uint8_t *rec;           /* exactly what lies in the journal */
	struct csv_jimage *images; /* n of them */
	unsigned room;          /* images that these two could hold */
	unsigned left;          /* images that are not done */
};

#define CSV_JTAG_BITS 13

struct csv_jtags {
	struct csv_list chain[1u << CSV_JTAG_BITS], of_all;
};

enum csv_record_step { RECORD_END, RECORD_FLUSH, RECORD_WRITE, RECORD_WRITE_FUA };

/* Only one commit runs at a time. */
enum csv_committer {
	COMMITTER_NONE,
	COMMITTER_THREAD,
	COMMITTER_DIRECT,
	COMMITTER_HANDED_OVER, /* a direct commit has failed, and the thread is to go on with it */
};

/* The state of direct.c.  It belongs to the commit that runs. */
struct csv_jdirect {
	struct csv_commit_wait *waiter;
	const enum csv_record_step *step; /* the next one */
	struct csv_io io;
	struct iovec iov;
	enum csv_err err; /* why it was handed over */
	bool awaited;     /* the commit thread waits for its end; under the mutex */
};

/* The time and the device's counters when the head was last written. */
struct csv_jstamp {
	uint64_t ns, writes, flushes;
	bool unflushed; /* some of these writes were not durable yet */
};

/* As in struct csv_disk_jhead. */
struct csv_jchanges {
	uint64_t since;
	uint32_t group[CSV_JHEAD_CHANGES], version[CSV_JHEAD_CHANGES];
};

struct csv_journal {
	struct csv_fs *fs;
	uint64_t start;         /* block of the head */
	uint32_t ring;          /* blocks behind the head: positions 1 .. ring */

	pthread_mutex_t home_lock; /* one writer of home blocks and of the head at a time */
	uint64_t head_version;  /* home_lock */
	bool features_declared; /* the head was written by this release, and not by the one before a reload */
	struct csv_jstamp stamp; /* home_lock */
	struct csv_jchanges changes; /* home_lock */

	pthread_mutex_t mutex;  /* all below */
	pthread_cond_t wake;    /* the commit thread, and operations that wait for the end of `quiet` */
	pthread_cond_t home_wake; /* the home thread */
	struct csv_jtxn *running;
	struct csv_jtxn *committing; /* NULL: none */
	enum csv_committer committer;
	struct csv_jdirect direct;
	struct csv_list log;    /* durable transactions from the tail on, oldest first */
	uint32_t commit_pos;    /* where the next transaction to become durable starts */
	uint64_t commit_seq;    /* its sequence */
	uint32_t tail_pos;      /* as the head on disk says */
	uint64_t tail_seq;
	uint32_t used;          /* blocks from the tail to the end of what is written or being written */
	uint64_t durable_tid;
	uint64_t want_tid;      /* highest that anybody asked for */
	struct csv_list waiters; /* csv_commit_wait */
	struct csv_list home_waiters; /* checkpoint.c: those who wait for home_lock to write the blocks of some locks */
	unsigned interval_ms;
	bool stop;
	bool want_home;
	bool quiet;             /* csv_journal_quiesce(): no operation begins */
	uint64_t last_commit_ns;
	uint64_t unhomed_ns;    /* first commit since all went home for the last time; 0: none */
	struct csv_journal_stats stats;
	struct csv_jtags tags;
	struct csv_shadow *shadow; /* NULL: no successor will come */

	pthread_t commit_thread, home_thread;
	uint64_t next_op;       /* fs->meta */
};

/* Blocks of the record of a transaction of n images. */
static inline uint32_t csv_jrec_blocks(uint32_t n)
{
	return n + (n + CSV_JDESC_ENTRIES - 1) / CSV_JDESC_ENTRIES + 1;
}

/* Place of image i in a record: each descriptor precedes its images. */
static inline uint32_t csv_jrec_image(uint32_t i)
{
	return i + i / CSV_JDESC_ENTRIES + 1;
}

/* Position `n` blocks behind `pos` in a ring of `ring` blocks, which are numbered from 1. */
static inline uint32_t csv_jring_add(uint32_t ring, uint32_t pos, uint32_t n)
{
	return (uint32_t)(((uint64_t)pos - 1 + n) % ring + 1);
}

/* tags.c; the mutex is held. */
void csv_jtags_init(struct csv_jtags *t);
void csv_jtags_add(struct csv_jtags *t, struct csv_cbuf *b, struct csv_res res);
void csv_jtags_clear(struct csv_cbuf *b);
/* Calls fn for each buffer that one of res[] has covered since it was last clean, once for each such lock. */
void csv_jtags_each(struct csv_jtags *t, const struct csv_res *res, unsigned n,
		    void (*fn)(void *arg, struct csv_cbuf *b), void *arg);

struct csv_jtxn *csv_jtxn_new(uint64_t tid);
/* Memory for a record of n images, unless it has that.  Only for the committer.  False: there is none. */
bool csv_jtxn_allocate(struct csv_jtxn *t, unsigned n);
void csv_jtxn_free(struct csv_jtxn *t);
/* The journal needs the buffer no more, if that is so: gives its reference back. Mutex held. */
void csv_jbuf_release(struct csv_journal *j, struct csv_cbuf *b);

/* commit.c */
void *csv_commit_main(void *arg);
/* Gives a block its next version, and the number of the transaction that commits it. */
void csv_commit_stamp(const struct csv_journal *j, struct csv_block_hdr *h, uint64_t seq);
/* Step 1.  fs->meta exclusive, mutex held.  NOMEM: nothing has changed. */
enum csv_err csv_commit_freeze(struct csv_journal *j);
/* Step 4, without hooks and waiters.  A checkpoint may free t from then on, unless it is empty. */
void csv_commit_durable(struct csv_journal *j, struct csv_jtxn *t);
/* record.c: steps 2, and 3 with 4, of a commit (see commit.c); no lock held. */
enum csv_err csv_record_build(struct csv_journal *j, struct csv_jtxn *t);
const enum csv_record_step *csv_record_steps(const struct csv_journal *j, const struct csv_jtxn *t);
enum csv_err csv_record_write(struct csv_journal *j, struct csv_jtxn *t);
/* wait.c: tells everybody whose transaction is durable, or all if err. Mutex not held. */
void csv_journal_tell(struct csv_journal *j, enum csv_err err);
void csv_journal_run_hooks(struct csv_list *hooks, enum csv_err err);
/* checkpoint.c */
void *csv_home_main(void *arg);
/* Writes home all committed images (n 0) or those that one of res[] touched, and flushes; home_lock held. */
enum csv_err csv_home_write(struct csv_journal *j, const struct csv_res *res, unsigned n);
/* Moves the tail over what is home; home_lock held. */
enum csv_err csv_home_trim(struct csv_journal *j);

/* head.c */
struct csv_jhead {
	uint32_t slot, incarnation;
	uint32_t tail_pos;
	uint64_t tail_seq;
	bool leaving; /* in: a write declares no features */
	uint64_t features_known; /* as read; a write stores this program's */
	uint64_t version;       /* of the block */
	uint64_t start;         /* of the journal: where the head lies */
	struct csv_jchanges changes; /* as read */
};
/* Where the journal of a slot begins. Of a slot that was added later its block is asked, whose errors these are. */
enum csv_err csv_journal_place(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, uint64_t *start,
			       struct csv_why *why);
enum csv_err csv_jhead_read(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, struct csv_jhead *h,
			    struct csv_why *why);
/* Durable when it returns; version grows by one, also in *h. */
enum csv_err csv_jhead_write(struct csv_bdev *dev, const struct csv_super *sb, struct csv_jhead *h);
/* The same with a list of changes, or NULL.  It waits for a full array only with CSV_IO_PATIENT in `flags`. */
enum csv_err csv_jhead_write_with(struct csv_bdev *dev, const struct csv_super *sb, struct csv_jhead *h,
				  const struct csv_jchanges *changes, unsigned flags);

/* changes.c */
/* `version` is that of the head on the LUN. */
void csv_changes_begin(struct csv_jchanges *c, uint64_t version);
/* The group's header is home and flushed.  `version` is that of the next head. */
void csv_changes_note(struct csv_jchanges *c, uint32_t ag, uint64_t version);

/* stamp.c */
/* Writes the head of the open journal, and notes it as a witness; home_lock held. */
enum csv_err csv_stamp_write_head(struct csv_journal *j, struct csv_jhead *h, unsigned flags);
/* Stamps the head if that is due; no lock held. */
void csv_stamp_tick(struct csv_journal *j);

/* scan.c: a journal read back through a window of a few MiB, however long it is. */
struct csv_jscan_txn {
	uint64_t seq;
	uint32_t pos, rec_blocks, images;
};
struct csv_jscan_image {
	uint64_t home;
	uint32_t pos;           /* where in the ring it lies */
	uint32_t crc;           /* of its 4096 bytes, by the descriptor */
};
struct csv_jscan {
	struct csv_bdev *dev;
	const struct csv_super *sb;
	struct csv_jhead head;
	uint32_t ring;
	/*
	 * Set by the caller, or NULL: csv_jscan_txn() tells each image that agrees with its descriptor, in order; `page`
	 * is there during the call only.  Whether the transaction is whole is known when csv_jscan_txn() returns.
	 */
	void (*image)(void *arg, const struct csv_jscan_txn *t, const struct csv_jscan_image *img, const void *page);
	void *arg;
	uint8_t *mem;           /* the window: blocks [first, first + count), counted from the journal's start */
	uint32_t first, count;
	uint32_t ahead;         /* how many blocks the next request of csv_jscan_txn() asks for */
	void *desc;             /* the descriptor whose images are read */
};
enum csv_err csv_jscan_open(struct csv_jscan *s, struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot,
			    struct csv_why *why);
void csv_jscan_close(struct csv_jscan *s);
/* The complete, valid transaction `seq` at `pos`. NOENT: there is none. */
enum csv_err csv_jscan_txn(struct csv_jscan *s, uint32_t pos, uint64_t seq, struct csv_jscan_txn *t);
/* GAP if the journal holds a valid commit of this life that is later than `seq`. */
enum csv_err csv_jscan_gap(struct csv_jscan *s, uint64_t seq, struct csv_why *why);

/* torn.c: what becomes of a home block under replay. */
enum csv_rhome_fate {
	CSV_RHOME_TORN,         /* fails its check: not known yet */
	CSV_RHOME_OLDER,        /* the image is older than, or as old as, what lies there */
	CSV_RHOME_IN_USE,       /* somebody alive is writing it */
	CSV_RHOME_WRITE
};
struct csv_rhome {
	uint64_t home;
	const struct csv_block_hdr *image;
	void *page;             /* as last read from its home */
	enum csv_rhome_fate fate;
	uint32_t crc;           /* of page, when it was asked for */
};
void csv_rhome_judge(const struct csv_super *sb, struct csv_rhome *h);
/* Decides the fate of those that are torn. IO, BUSY, or what in_use said: nothing is decided. */
enum csv_err csv_rhome_torn(struct csv_bdev *dev, const struct csv_super *sb, const struct csv_replay_ops *ops,
			    struct csv_rhome *h, size_t n, struct csv_why *why);

#endif
