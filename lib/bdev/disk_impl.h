/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Parts of the back end for the kernel's SCSI disks: a LUN that open-iscsi has logged in to (/dev/sdX), or all paths of
 * one under dm-multipath (/dev/mapper/X):
 *
 *   bdev_disk.c    open, close, reservations
 *   disk_io.c      requests: held, sent to the kernel, judged by their errors, sent again
 *   disk_guard.c   the device's thread: the way back after a conflict or a lost path (F2)
 *   disk_check.c   the check before an answer counts (J4, F9)
 *   disk_watch.c   the thread that enforces the path time-out
 *   disk_survey.c  whether the kernel may have repeated a write (F3); disk_facts.c: what the kernel says of the paths
 *   disk_frames.c  whether the portals drop large frames
 *   disk_sg.c      SG_IO as a port (lib/scsi/scsi.h), one for each path
 *   disk_redirect.c  I/O through another node's relay (F7); disk_session.c: what it needs to know of open-iscsi
 *
 * The kernel carries the I/O (file_*.c, the device inside), logs in again by itself, sends again what was under way,
 * and tells of that only by errors: a conflict, where the registration went with the session; EIO and the like, where
 * the path stayed away too long.
 *
 * Locks, outer first: pr_lock (one sequence of SCSI commands at a time), guard.callbacks, lock, survey.lock.
 */
#ifndef CSV_LIB_DISK_IMPL_H
#define CSV_LIB_DISK_IMPL_H

#include <pthread.h>
#include <sys/types.h>

#include "lib/base/clock.h"
#include "lib/base/list.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/disk_survey.h"
#include "lib/bdev/guard.h"
#include "lib/bdev/reset_notice.h"
#include "lib/bdev/trail.h"
#include "lib/scsi/scsi.h"

#define DISK_STALL_MS 15000   /* a request that is under way for so long: paused */
#define DISK_IO_TRIES 3       /* of a request that fails with EIO while the path is good */

struct disk_req {
	struct csv_list link;       /* held, inflight or unchecked */
	struct disk_dev *d;
	struct csv_io io;           /* to the device inside */
	struct csv_io *user;        /* the caller's */
	uint64_t sent_ms;
	uint64_t generation;        /* of the device, when it was sent (J4) */
	uint64_t reading;           /* of the survey, when it was sent */
	unsigned errors;
	unsigned repeats;           /* because another LUN may have answered it (F9) */
	unsigned losses;            /* how often it has failed with its path */
	uint64_t lost_ms;           /* `sent_ms` of the first of those */
	bool needs_key;             /* it counts only if the key is still there (J4) */
	bool refused;               /* by a reservation conflict */
	bool unflushed;             /* the kernel may have dropped this flush, or the write's FUA */
};

struct disk_dev;

/* The paths' ports. Made again at each look, for paths come and go (F6); called with pr_lock held. */
struct disk_paths {
	void (*look)(struct disk_dev *d);
	void (*close)(void *data);
	void *data;
	dev_t rdev;                 /* of the disk or the multipath device; 0: none */
	bool multipath;
	struct disk_surveyor surveyor;
	bool down;                  /* no path answered at the open, so look() might hang */
};

/* Redirected I/O. */
struct disk_route {
	struct csv_bdev *relay;     /* replaces `inner`; NULL: none.  Changed with pr_lock and lock */
	bool direct_works;          /* lock: the watch asks for the return */
	bool ping_counts;           /* lock: the ping is under way on the route in use, so it counts like a request */
	_Atomic bool hurrying;      /* the watch has paused the device, and will ask for a check */
	/* pr_lock */
	struct csv_lent_port port;  /* of `relay`; replaces the paths */
	struct csv_relay through;   /* what `relay` was opened with */
	unsigned choice;
	bool tested;                /* whether a login ends the old session (F8); then: */
	bool offers_chap;           /* see csv_iscsi_find_replacement() */
	_Atomic bool forbidden;     /* it does not */
	unsigned turn;              /* index of the relay to try next */
	bool moved;                 /* a session of another route may still have the key */
	/* the watch's */
	uint64_t up_ms;             /* since when the kernel has had a session again; 0: it has none */
	_Atomic uint64_t ping_ms;   /* when the ping was sent; 0: none is under way */
	_Atomic bool ping_failed;   /* the last one that ended */
	uint64_t next_ping_ms;
	struct csv_io ping;
	struct iovec ping_vec;
};

/* The test of large frames.  What is not atomic belongs to the watch. */
struct disk_frames {
	_Atomic bool dropped;       /* the last result: the direct path does not carry them */
	_Atomic bool running;
	uint64_t began_ms;          /* the last test; 0: there was none */
	bool joinable;
	pthread_t thread;
};

struct disk_dev {
	struct csv_bdev dev;
	struct csv_bdev *inner;     /* the kernel's device, opened by bdev_file.c */
	bool rdonly;
	bool cached;                /* the disk has a write cache that loses what it holds: flushes must be verified */
	pthread_t thread, watch;

	pthread_mutex_t pr_lock;    /* covers: */
	struct csv_scsi_port *path[DISK_PATHS];
	unsigned npaths, current;   /* the path that commands take */
	struct disk_paths paths;
	enum csv_pr_type held_type; /* what was reserved last */
	uint32_t pr_generation;     /* as last seen, while registered */

	pthread_mutex_t lock;       /* covers all below */
	pthread_cond_t changed;
	struct csv_list held;       /* requests that wait for the gate */
	struct csv_list inflight;   /* oldest first */
	struct csv_list unchecked;  /* requests that have succeeded, and wait for a check of the LUN (J4, F9) */
	unsigned ninflight;
	unsigned verifying;         /* taken off `unchecked` */
	unsigned shut;              /* the gate is shut while this is not 0, or `check` is set */
	bool check;                 /* the way back is to be gone before anything is sent */
	unsigned confirm;           /* enum csv_confirm: so it is until the thread has confirmed the LUN (F9), after any notice (F10) */
	uint64_t known_errors;      /* csv_survey_errors() when the LUN was last confirmed */
	struct csv_answers answers;
	bool conflicted;            /* by a reservation conflict */
	bool unknown_writes;        /* a write has failed with its path: its fate is unknown */
	bool path_lost;             /* a path of a multipath device was lost under a write, and may keep its key */
	bool added_reader;          /* lib/scsi/pr_moving.c */
	bool awaited;               /* this reconnect has reset the LUN for the old sessions' writes; only its thread uses it */
	bool succeeds;              /* the trail is that of a crashed predecessor, until the takeover */
	bool closing;
	bool over;                  /* the device's thread has ended; `ended` tells the watch */
	pthread_cond_t ended;
	uint64_t looks_ms;          /* since when the thread has waited for SCSI commands, or the slot block; 0: it does not */
	uint64_t advanced_ms;       /* when the oldest request in the kernel was last answered */
	uint64_t lost_ms;           /* when the oldest request was sent that has failed with its path; 0: none */
	char reason[160];           /* of `check` */
	uint64_t conflict_ms;       /* first conflict since a write, or what was refused, went through; 0: none */
	unsigned checks;            /* that were made since then */
	_Atomic uint64_t key_seen_ms; /* when the thread last looked for the key */
	bool key_due;               /* that was long ago, and the ping has just been answered */
	uint64_t way_backs;         /* ends of ways back, for who waits for one */
	struct csv_guard guard;
	struct disk_survey survey;
	struct disk_route route;
	struct disk_frames frames;
	struct csv_bdev_trail *trail; /* NULL: not a mount's device */
};

/* ---- disk_io.c ---- */
void csv_disk_submit(struct csv_bdev *dev, struct csv_io *io);
/* Asks for the way back; with the lock held. */
void csv_disk_want_check(struct disk_dev *d, const char *reason);
/* Asks for a check if the error of a request that was sent at `sent_ms` points to the path.  With the lock held. */
bool csv_disk_suspect_path(struct disk_dev *d, enum csv_err err, uint64_t sent_ms);
/* True: the request that failed with `err` is held for a check, and is then sent again.  With the lock held. */
bool csv_disk_hold_for_check(struct disk_dev *d, struct disk_req *req, enum csv_err err);
/* Has the next check end the writes that a lost path may have left.  With the lock held. */
void csv_disk_note_doubt(struct disk_dev *d, enum disk_doubt doubt);
/* Since when the oldest request has waited that has failed with its path several times; 0: none has.  With the lock held. */
uint64_t csv_disk_stuck_since(struct disk_dev *d);
/* Sends what is held, as long as the gate is open. */
void csv_disk_send_held(struct disk_dev *d);
/* Shuts the gate and waits until the kernel has given back every request. */
void csv_disk_drain(struct disk_dev *d);
void csv_disk_open_gate(struct disk_dev *d);
/* Ends what is held, and flushes not verified, with err. */
void csv_disk_fail_all(struct disk_dev *d, enum csv_err err);
/* The end of a request that is in no list. */
void csv_disk_finish(struct disk_req *req, enum csv_err err);

/* ---- disk_guard.c ---- */
extern const struct csv_guard_ops csv_disk_guard_ops;
void *csv_disk_thread(void *arg);
/* For the watch: the thread may be about to wait for longer than it should. */
void csv_disk_note_looks(struct disk_dev *d, bool begins);

/* ---- disk_check.c ---- */
/* Checks the LUN, for `confirm` and for the requests in `unchecked`.  Then it ends those, or holds them again. */
void csv_disk_check_answers(struct disk_dev *d);

/* ---- disk_redirect.c ---- */
unsigned csv_disk_portals(struct csv_bdev *dev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE]);
/* Once a second, in the watch: hurries the kernel off a lost path, and asks for the return to it. */
void csv_disk_watch_route(struct disk_dev *d);
/* True if the disk has iSCSI sessions and none is logged in. */
bool csv_disk_direct_is_down(struct disk_dev *d);
/* True if no portal of the disk answers, and *relay from the trail works.  The kernel is then hurried off the path. */
bool csv_disk_successor_needs_relay(dev_t rdev, const struct csv_bdev_trail *trail, struct csv_relay *relay);
/* Those of csv_bdev_ops. */
enum csv_err csv_disk_claim_session(struct csv_bdev *dev, const char *node);
void csv_disk_end_session(struct csv_bdev *dev, uint64_t isid);
enum csv_err csv_disk_open_session(struct csv_bdev *dev, enum csv_session_of whose, struct csv_bdev **session);
/* These four need pr_lock, and the first two that no request is under way. */
bool csv_disk_open_relay(struct disk_dev *d, const struct csv_relay *relay, unsigned choice);
void csv_disk_close_relay(struct disk_dev *d);
/* Makes the target end this node's sessions on earlier routes (F8). */
void csv_disk_close_old_sessions(struct disk_dev *d);
/* Sets `path`: the kernel's paths as they are now, or the relay. */
void csv_disk_look(struct disk_dev *d);

/* Where requests go.  The caller holds pr_lock or lock. */
static inline struct csv_bdev *csv_disk_carrier(const struct disk_dev *d)
{
	return d->route.relay ? d->route.relay : d->inner;
}

/* ---- disk_frames.c; for the watch ---- */
/* True if frames.dropped is the result of a test that began at `since` or later.  Otherwise it starts one. */
bool csv_disk_frames_tested(struct disk_dev *d, uint64_t since);
/* Waits for the test, if one runs. */
void csv_disk_end_frame_test(struct disk_dev *d);

/* ---- disk_watch.c ---- */
void *csv_disk_watch(void *arg);
/* For how long the oldest request in the kernel, the ping, or the thread has waited without progress, ms. */
uint64_t csv_disk_silence(struct disk_dev *d);
/* For a successor (C4): no write from before this moment can have been repeated unnoticed.  With the lock held. */
void csv_disk_note_settled(struct disk_dev *d);
/* Waits for a signal, at most `ms`. With the lock held. */
void csv_disk_wait(struct disk_dev *d, pthread_cond_t *what, unsigned ms);

/* ---- bdev_disk.c ---- */
/*
 * Over an opened device, taken over on success, and its paths, taken over.  `cached`: its flushes are to be verified
 * (J4).
 */
enum csv_err csv_disk_new(struct csv_bdev *inner, bool rdonly, bool cached, const struct disk_paths *paths,
			  struct csv_bdev **dev);
/* All with pr_lock held. */
enum csv_err csv_disk_register(struct disk_dev *d, uint64_t key);
enum csv_err csv_disk_reserve_again(struct disk_dev *d, uint64_t key);
/* READ KEYS: whether this host's memory of the target's state holds (J4); *lost: it does not. */
enum csv_err csv_disk_look_for_key(struct disk_dev *d, uint64_t key, bool *lost);
/* csv_guard_confirm_id() on the path that commands take. */
enum csv_err csv_disk_confirm_id(struct disk_dev *d, unsigned confirm, bool *needs_key);
/* IDENTITY if any path that answers leads to another LUN (F9). */
enum csv_err csv_disk_check_identity(struct disk_dev *d);
/* SYNCHRONIZE CACHE, past the kernel's block layer. */
enum csv_err csv_disk_sync_cache(struct disk_dev *d);
/* OK if any path answers TEST UNIT READY. */
enum csv_err csv_disk_test_ready(struct disk_dev *d);
/* What a new port is to know: attentions go to the device, what was reserved. */
void csv_disk_port_init(struct disk_dev *d, struct csv_scsi_port *port);

/* ---- disk_offline.c ---- */
/* Stands in for a disk that the kernel has taken offline, and opens it at the first request after its return. */
enum csv_err csv_disk_offline_open(const char *path, unsigned flags, struct csv_bdev **dev);

/* ---- disk_sg.c ---- */
/*
 * The paths of an opened block device; NOTSUP: it is no SCSI disk and no multipath device.  `down`: the caller knows that
 * it is one, and that a command would hang.
 */
enum csv_err csv_disk_sg_paths(const char *path, bool rdonly, bool down, struct disk_paths *paths, bool *cached);

#endif
