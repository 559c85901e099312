/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Block device: the one way to the LUN.
 *
 * Back ends: a plain file or /dev path (io_uring, with a pread/pwrite thread
 * fallback), and an iSCSI LUN by libiscsi.  tests/support adds one in memory and a
 * recorder, which wraps another device and keeps the log of its writes and flushes.
 *
 * I/O is asynchronous: csv_bdev_submit() takes a csv_io that the caller owns
 * until its done() has run.  done() may run in submit() itself or in the
 * device's own thread; it must not block and must not submit-and-wait.  Any
 * thread may submit.  Requests in flight have no order among each other; a
 * flush covers every write whose done() ran before the flush was submitted.
 */
#ifndef CSV_LIB_BDEV_H
#define CSV_LIB_BDEV_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "csv/err.h"
#include "csv/proto.h"
#include "lib/net/relay.h"

struct csv_bdev;
struct csv_io;
struct csv_scsi_cmd;

#define CSV_INITIATOR_SIZE 224 /* RFC 7143 4.2.7.1 */
#define CSV_OTHER_LUN "another LUN answers under this name; restore the LUN's mapping on the array"

enum csv_io_op {
	CSV_IO_READ,
	CSV_IO_WRITE,
	CSV_IO_FLUSH,   /* SYNCHRONIZE CACHE / fdatasync; off and len ignored */
	CSV_IO_DISCARD, /* UNMAP / punch; a hint, contents afterwards undefined */
};

#define CSV_IO_FUA 1u /* write: durable when done; the device emulates it by a flush if it lacks DPOFUA */
#define CSV_IO_PATIENT 2u /* of the synchronous helpers: does not take LUNFULL for an answer (csv_bdev_on_full) */
#define CSV_IO_UNSTABLE 4u /* write: its memory may change in flight, so bdev_keep.h sends its copy instead */
#define CSV_IO_TRANSIENT 8u /* write: no part of the volume, and may be lost, so bdev_keep.h neither keeps nor counts it */
#define CSV_IO_FINAL 16u /* write or flush: bdev_keep.h has no copy afterwards, so it ends only after a check of the LUN (F9) */

struct csv_io {
	enum csv_io_op op;
	unsigned flags;
	uint64_t off;             /* bytes, multiple of the logical block size */
	uint64_t len;             /* bytes, multiple of the logical block size, sum of iov for reads and writes */
	const struct iovec *iov;  /* memory aligned to 4096 lets O_DIRECT work without a bounce copy */
	int niov;
	void (*done)(struct csv_io *io, enum csv_err err);
	void *arg;                /* the caller's */
	void *priv[4];            /* the device's while in flight */
	uint64_t owner;           /* write: the file whose share of the copies it uses (bdev_keep.h); 0: none */
};

struct csv_bdev_geometry {
	uint64_t size;            /* bytes; grows by csv_bdev_look_size() */
	uint32_t block;           /* logical block: 512 or 4096 */
	bool fua;                 /* DPOFUA: FUA without a flush */
	bool discard;
	uint64_t discard_unit;    /* bytes that the LUN frees at a time, or 0 if it does not say */
	bool reset_is_proof;      /* the target is known to answer a LUN reset only after all earlier commands (F3) */
};

/* Counters since open, for `csvadm status`; read without locking. */
struct csv_bdev_stats {
	_Atomic uint64_t reads, writes, flushes, discards; /* requests */
	_Atomic uint64_t bytes_read, bytes_written;
	uint64_t sessions;        /* iSCSI logins */
};

/* State of the path, for `paused` and `failed`. */
enum csv_path_state {
	CSV_PATH_ONLINE,
	CSV_PATH_PAUSED,          /* requests wait for the path */
	CSV_PATH_FAILED,          /* path_timeout has passed: requests fail with CSV_UNREACH */
	CSV_PATH_FENCED,          /* our slot is fenced: all requests fail with CSV_FENCED */
	CSV_PATH_REDIRECTED,      /* requests go through another node's relay (F7) */
};

enum csv_slot_verdict {
	CSV_VERDICT_ALIVE,        /* the slot block says that this life goes on */
	CSV_VERDICT_FENCED,
	CSV_VERDICT_UNSURE,       /* block unreadable: try again, send nothing else */
	CSV_VERDICT_FOREIGN,      /* the same for a block that does not belong to this volume */
};

/* Reads one 4096-byte block. */
typedef enum csv_err (*csv_block_reader)(struct csv_bdev *dev, uint64_t block, void *buf);

/*
 * Whether to wait for a path beyond `timeout_ms`.  During an outage of all nodes, failing helps nobody.  When the first of
 * them is back, this one has `timeout_ms` to follow.  `seen` is the last moment of the outage, or 0.
 */
bool csv_guard_outlasts(uint64_t since, uint64_t seen, uint64_t now, unsigned timeout_ms, unsigned outage_ms);

/*
 * Way back after a session loss or reservation conflict (F2).  The device sends
 * nothing until it has read `slot_block` and judge() has said ALIVE, then
 * registers pr_key, reads and judges again, and only then resends what it holds.
 * state() tells the owner of each change, from the device's thread.  It may repeat PAUSED with a better reason.
 */
struct csv_bdev_guard {
	uint64_t slot_block;      /* 4096-byte block number */
	uint64_t pr_key;
	enum csv_slot_verdict (*judge)(void *arg, const void *block);
	void (*state)(void *arg, enum csv_path_state state, const char *reason);
	void *arg;
	unsigned path_timeout_ms;
	unsigned outage_ms;       /* the limit instead of that one while no node reaches the LUN; 0: the same */
	unsigned fence_wait_ms;   /* for the writes of a lost session, unless a reset proves that they have ended (F3) */
	/* Optional.  Called about once a second while the path is paused.  Returns whether another node reaches the LUN. */
	bool (*paused)(void *arg);
	/* Optional.  Whether the mount has given the volume up.  The node's next mount may then have its ISID (F8). */
	bool (*is_out)(void *arg);
	/* Optional.  Says whether the LUN answers a device that has no requests, and is therefore not paused. */
	void (*answers)(void *arg, bool yes);
	/* Optional.  Returns the number of relays, and copies the one with this index, modulo that, unless `relay` is NULL. */
	unsigned (*relay)(void *arg, unsigned index, struct csv_relay *relay);
	/* Optional.  Whether another mount wants notice of a LUN reset (reset_notice.h).  With `send`, it gets one. */
	bool (*notice)(void *arg, bool send);
	/* Optional.  Names the relay's node, just before the state becomes REDIRECTED. */
	void (*through)(void *arg, const char *node);
	/*
	 * Optional.  Returns STALE if the LUN has been rolled back (J9), or an error of `read`.  It runs without the guard's
	 * locks, so it may outlast the removal of the guard, but not the close of the device.
	 */
	enum csv_err (*check_rollback)(void *arg, csv_block_reader read, struct csv_bdev *dev);
};

/* SCSI persistent reservations (SPC-4 5.12, 6.15, 6.16). Types as in SPC-4 table "persistent reservation type". */
enum csv_pr_type {
	CSV_PR_NONE = 0,
	CSV_PR_WRITE_EXCLUSIVE = 1, /* one session's, all others only read */
	CSV_PR_WRITE_EXCLUSIVE_REG_ONLY = 5,
	CSV_PR_WRITE_EXCLUSIVE_ALL_REG = 7,
};
struct csv_pr_status {
	uint32_t generation;
	unsigned nkeys;
	uint64_t keys[256];
	enum csv_pr_type type;    /* NONE: nothing reserved */
	uint64_t holder;
	bool maker_freed;         /* no registration can have made this reservation (lib/scsi/pr_freed.c) */
};

/* Whose session csv_bdev_ops.open_session opens. */
enum csv_session_of {
	CSV_SESSION_OTHER_HOST, /* another initiator name */
	CSV_SESSION_OTHER_PORT, /* this name, with an ISID that has nothing in common with this device's */
	CSV_SESSION_OTHER_PATH, /* this name, like a second path of this device */
	CSV_SESSION_SAME,	/* this name and ISID; not for a kernel disk */
};

struct csv_bdev_ops {
	const char *name;
	void (*submit)(struct csv_bdev *dev, struct csv_io *io);
	/* All below block; never call them from done(). NULL: the device has no reservations. */
	enum csv_err (*pr_register)(struct csv_bdev *dev, uint64_t key); /* REGISTER AND IGNORE; key 0 unregisters */
	enum csv_err (*pr_reserve)(struct csv_bdev *dev, uint64_t key, enum csv_pr_type type);
	/* PREEMPT AND ABORT, or else PREEMPT; then LOGICAL UNIT RESET and its answer (F3). *aborted: the former. */
	enum csv_err (*pr_preempt)(struct csv_bdev *dev, uint64_t key, uint64_t victim, enum csv_pr_type type,
				   bool *aborted);
	enum csv_err (*pr_status)(struct csv_bdev *dev, struct csv_pr_status *st); /* READ KEYS + READ RESERVATION */
	/* Optional.  After a read has met a conflict (lib/scsi/pr_moving.c).  True: the read may pass now. */
	bool (*admit_reader)(struct csv_bdev *dev);
	/* One SCSI command (lib/scsi/scsi.h), for probing; may be sent again if its answer is lost. NULL: no SCSI. */
	enum csv_err (*scsi)(struct csv_bdev *dev, struct csv_scsi_cmd *cmd);
	void (*set_guard)(struct csv_bdev *dev, const struct csv_bdev_guard *guard); /* copied; NULL: none */
	enum csv_err (*capacity)(struct csv_bdev *dev, uint64_t *size); /* bytes, as it is now; NULL: it never changes */
	/* Where a relay on this node reaches the LUN, the best portal first; returns their count.  NULL: nowhere. */
	unsigned (*portals)(struct csv_bdev *dev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE]);
	/* Later requests wait until no write of a crashed predecessor can land.  NULL: the open has waited for that. */
	void (*take_over)(struct csv_bdev *dev);
	/*
	 * Optional.  For the node's only mount of the LUN, before it registers: ends the sessions of the node's earlier
	 * mounts (F8).  NOTSUP: the target does not end a session for a new login, so I/O will not be redirected.
	 */
	enum csv_err (*claim_session)(struct csv_bdev *dev, const char *node);
	/* Optional.  Ends another session of this initiator name, and its registration.  The device's own ones stay. */
	void (*end_session)(struct csv_bdev *dev, uint64_t isid);
	/* Optional.  Opens one more session to the LUN, for a test of the target.  NOTSUP: the LUN is not on iSCSI. */
	enum csv_err (*open_session)(struct csv_bdev *dev, enum csv_session_of whose, struct csv_bdev **session);
	/* Another host is about to reset the LUN.  It never blocks.  NULL: the device needs no notice. */
	void (*hear_notice)(struct csv_bdev *dev);
	void (*close)(struct csv_bdev *dev); /* waits for requests in flight */
};

/*
 * A thin LUN whose array has no space left answers a write, or a flush, with CSV_LUNFULL.  It is the request's own
 * error; nothing is tried again below.  A journal cannot do with it, nor can it be told to anybody: its owner asks
 * with CSV_IO_PATIENT for what has to be written, and that waits for as long as the array takes, or until the device is
 * stopped or has another error.
 */
struct csv_bdev_full {
	void (*tell)(void *arg, bool waits); /* somebody waits for space now, nobody does any more; any thread */
	void *arg;
	pthread_mutex_t lock;                /* held while it is told */
	unsigned waiting;                    /* threads */
	uint64_t until_ms;                   /* monotonic; 0: as long as it takes */
};

/* What makes a device this host's way to the LUN.  A successor that opens the device with it loses no claim (R3). */
struct csv_bdev_access {
	int fd;        /* of a file or kernel disk, with its O_EXCL and its lock; 0: none */
	uint32_t isid; /* libiscsi: for a successor of release 0.2.0, which logs in with it; 0: none */
	bool crashed;  /* instead of these: the predecessor has died, and shared memory has what it has left */
	const char *lun_id; /* the predecessor's csv_bdev.lun_id, or NULL.  Another LUN counts as unreachable (F9) */
};
/* Devices that this thread opens from now on use it, with their own copy of the descriptor.  Zero ends that. */
void csv_bdev_inherit(struct csv_bdev_access access);
/*
 * For a device that was opened with `crashed`: ends the predecessor's writes in flight (C4), sends its kept writes again
 * (C3), and flushes.  The caller has checked its slot, registered its key and set the guard (F2), and has written no
 * block of the volume.
 */
enum csv_err csv_bdev_take_over(struct csv_bdev *dev);

enum csv_cache_mode {
	CSV_CACHE_UNKNOWN,        /* no answer now; a reserved LUN may answer only hosts that are registered */
	CSV_CACHE_NO_PAGE,        /* the device cannot tell */
	CSV_CACHE_ON,             /* WCE=1 */
	CSV_CACHE_OFF,            /* WCE=0 */
};

/* Every back end's struct starts with this one. */
struct csv_bdev {
	const struct csv_bdev_ops *ops;
	struct csv_bdev_geometry geo;
	struct csv_bdev_stats stats;
	struct csv_bdev_access access;
	char lun_id[CSV_LUN_ID_SIZE]; /* of the LUN that was opened (F9); empty: it has none */
	/*
	 * Grows at each session loss, power-on unit attention or lost registration:
	 * a flush only counts if it is the same as before the first write that the
	 * flush covers (J4).  Read with csv_bdev_generation().
	 */
	uint64_t generation;
	struct csv_bdev *above;   /* a device whose generation grows with this one's, or NULL */
	int stopped;              /* csv_bdev_stop() */
	_Atomic enum csv_cache_mode cache_mode; /* the last answer to csv_lu_cache_mode() */
	_Atomic bool drops_flushes; /* the kernel may drop them; csvfs then sends its own, unless the cache is off */
	bool takes_unstable;      /* nothing on the way to the LUN fails if a write's memory changes in flight */
	struct csv_bdev_full *full; /* NULL: nobody waits for space */
};

#define CSV_BDEV_RDONLY 1u
#define CSV_BDEV_EXCLUSIVE 2u  /* O_EXCL on devices, OFD lock on files: CSV_BUSY if another has it */
#define CSV_BDEV_BUFFERED 4u   /* tools and tests: no O_DIRECT */

/*
 * Opens a LUN by its name: a path, or iscsi://host[:port][,host2]/IQN/LUN[?chap=NAME].
 * A secret in the URL is refused (CSV_USAGE) with the advice to use /etc/csvfs/chap/NAME (0600).
 * On success *dev is to be closed with csv_bdev_close().
 * Errors: NOENT, ACCESS, BUSY, UNREACH (target down), INVAL (no block device), IO.
 */
enum csv_err csv_bdev_open(const char *lun, unsigned flags, struct csv_bdev **dev, struct csv_why *why);
void csv_bdev_close(struct csv_bdev *dev);

/*
 * From now on every write and discard fails with CSV_WITHDRAWN; reads, flushes and what was submitted before go on.
 * For good; any thread, never blocks.
 */
static inline void csv_bdev_stop(struct csv_bdev *dev)
{
	__atomic_store_n(&dev->stopped, 1, __ATOMIC_SEQ_CST);
}
static inline bool csv_bdev_stopped(const struct csv_bdev *dev)
{
	return __atomic_load_n(&dev->stopped, __ATOMIC_SEQ_CST);
}

static inline void csv_bdev_submit(struct csv_bdev *dev, struct csv_io *io)
{
	if (csv_bdev_stopped(dev) && (io->op == CSV_IO_WRITE || io->op == CSV_IO_DISCARD))
		io->done(io, CSV_WITHDRAWN);
	else
		dev->ops->submit(dev, io);
}
uint64_t csv_bdev_generation(struct csv_bdev *dev);
/* How long the victim's writes may still land after pr_preempt(), if the storage holds none for more than `ms` (F3). */
static inline unsigned csv_bdev_fence_wait(const struct csv_bdev *dev, unsigned ms)
{
	return dev->geo.reset_is_proof ? 0 : ms;
}
/* Whether the device has grown: geo.size is what it is now, if that is more than it was. UNREACH, IO. Not from done(). */
enum csv_err csv_bdev_look_size(struct csv_bdev *dev);
static inline uint64_t csv_bdev_size(const struct csv_bdev *dev)
{
	return __atomic_load_n(&dev->geo.size, __ATOMIC_RELAXED);
}

/*
 * The iSCSI name of this host, which tells it from all others: $CSV_INITIATOR, /etc/csvfs/initiatorname, or made from host
 * name and machine id.  The same whatever the way to the LUN is.
 */
void csv_initiator_name(char *name, size_t size);
/* From now on this process has this name, or the present one if `name` is empty.  Call it before any thread asks. */
void csv_initiator_keep(const char *name);
/* Stores a name that was made from the host name, so that it outlasts a change of that. */
void csv_initiator_remember(void);

/* Synchronous helpers: submit and wait. Never from done(). Offsets and lengths in bytes. */
enum csv_err csv_bdev_read(struct csv_bdev *dev, uint64_t off, void *buf, size_t len);
enum csv_err csv_bdev_write(struct csv_bdev *dev, uint64_t off, const void *buf, size_t len, unsigned flags);
enum csv_err csv_bdev_flush(struct csv_bdev *dev);
enum csv_err csv_bdev_flush_patient(struct csv_bdev *dev);
/* From now on patient requests wait for space, and `tell` hears of it. *full lives as long as the device. */
void csv_bdev_on_full(struct csv_bdev *dev, struct csv_bdev_full *full, void (*tell)(void *arg, bool waits), void *arg);
/* Nobody waits for space longer than this from now on; any thread. */
void csv_bdev_full_at_most(struct csv_bdev *dev, unsigned ms);

/* Several writes in flight at once, then wait for all; the first error wins. */
struct csv_bdev_batch;
enum csv_err csv_bdev_batch_begin(struct csv_bdev *dev, struct csv_bdev_batch **batch);
enum csv_err csv_bdev_batch_write(struct csv_bdev_batch *batch, uint64_t off, const void *buf, size_t len, unsigned flags);
/* The vector must stay as it is until the wait has returned. */
enum csv_err csv_bdev_batch_writev(struct csv_bdev_batch *batch, uint64_t off, const struct iovec *iov, int niov,
				   unsigned flags);
enum csv_err csv_bdev_batch_read(struct csv_bdev_batch *batch, uint64_t off, void *buf, size_t len);
enum csv_err csv_bdev_batch_wait(struct csv_bdev_batch *batch); /* waits and frees */

/*
 * Guests share the device's queue, and would wait behind a large batch.  A paced batch has at most CSV_PACE_BYTES in
 * CSV_PACE_REQUESTS requests in flight, so adding a request may wait.  No request should exceed CSV_PACE_PIECE.
 */
#define CSV_PACE_REQUESTS 16u
#define CSV_PACE_BYTES (256u << 10)
#define CSV_PACE_PIECE (CSV_PACE_BYTES / 2)
enum csv_err csv_bdev_batch_begin_paced(struct csv_bdev *dev, struct csv_bdev_batch **batch);

#endif
