/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One mounted volume: everything that a csvfs process has.  Made and taken down in
 * one order (fs/mount.c), which is also the order of the fields' lives:
 *
 *	1. device open, exclusively; superblock read       m->dev, m->sb
 *	2. kind->join: every slot that is not clean is recovered or alive elsewhere, a slot is
 *	   ours and live on disk, the device guarded        m->slot, m->incarnation, m->engine
 *	3. csv_fs_open, lock cache, data path               m->fs, m->locks, m->data
 *	4. kind->opened: what needs the lock cache (slot.N pinned, mount lock given up)
 *	5. own orphans freed
 *	6. FUSE session mounted and served                  m->se
 *
 * and backwards: session over, handles gone; kind->leaving (leases given up, grants stopped); csv_fs_close;
 * kind->left (slot clean, reservation, DETACH); device closed.
 */
#ifndef CSV_MOUNT_H
#define CSV_MOUNT_H

#include <stdatomic.h>

#include "csv/proto.h"
#include "fs/data/io.h"
#include "fs/disk/super.h"
#include "fs/fs.h"
#include "fs/lock/engine.h"
#include "fs/lock/hold.h"
#include "fs/stats.h"
#include "lib/base/workq.h"

struct csv_mount;
struct csv_mountfile;
struct csv_ranges_cfg;
struct csv_leases_cfg;
struct csv_handles;
struct csv_idle;
struct csv_leases;
struct csv_handoffs;
struct csv_ranges;
struct csv_readahead;
struct csv_redirect;
struct csv_reload;
struct csv_retired;
struct csv_sync_listener;
struct csv_view;
struct csv_view_ops;
struct csv_views;
struct csv_vms;
struct csv_volops;
struct fuse_session;

enum csv_mount_lock { CSV_MOUNT_LOCAL, CSV_MOUNT_CPG, CSV_MOUNT_DLM, CSV_MOUNT_AUTO };

/* The command line. Strings belong to main(). */
struct csv_mount_opts {
	const char *lun;
	char dir[4096];			 /* absolute */
	char node[CSV_NODENAME_MAX + 1]; /* host name unless given */
	enum csv_mount_lock lock;
	unsigned long flags;		 /* MS_*: the options that every filesystem has */
	bool readonly;			 /* nothing is written to the LUN, and no slot is taken */
	bool foreground;
	bool node_given;
	bool sloppy;		    /* mount -s: unknown options get a warning instead of an error */
	bool no_discard;	  /* what is freed is not given back to the LUN */
	bool takeover;		  /* keys of others are removed, whoever has them (fs/ctl/keys.h) */
	unsigned path_timeout_ms; /* 0: not given */
	unsigned outage_ms;	  /* instead of that while no node reaches the LUN; 0: path_timeout was given */
	unsigned fence_wait_ms;
	const char *run_dir;	  /* of csvlockd; NULL: CSV_RUN_DIR or /run/csvfs */
	const char *log;	  /* file; NULL: standard error */
	char given[4096];	  /* all of -o as it was given */
};

/*
 * What a kind of locking adds to the sequence: one for lock=local (fs/ctl/local.c), one for the cluster (fs/ctl/cluster.c).
 * All are called in the main thread, may block, and fill *why on failure.  NULL: nothing to do.
 */
struct csv_mount_kind {
	const char *(*lock)(const struct csv_mount *m); /* "local", "cpg", "dlm" */
	/*
	 * Step 2. Sets slot, incarnation, nodeid, engine and kind_data.  A read-only mount takes no slot: slot
	 * CSV_SLOT_NONE. After a failure everything it did is undone but the slots that it recovered.
	 */
	enum csv_err (*join)(struct csv_mount *m, struct csv_why *why);
	enum csv_err (*opened)(struct csv_mount *m, struct csv_why *why);
	/*
	 * No FUSE request comes any more, no handle is left, but m->fs still works. Called for every join that
	 * succeeded, also if a later step of the mount failed.
	 */
	void (*leaving)(struct csv_mount *m);
	/*
	 * m->fs is closed; `clean`: its journal is empty. The slot is marked clean only then; m->unclean says that it
	 * could not be.
	 */
	void (*left)(struct csv_mount *m, bool clean);
	/* Who decides byte-range locks; NULL: we do. */
	void (*ranges)(struct csv_mount *m, struct csv_ranges_cfg *cfg);
	/* Which other lives of slots are alive, what follows a lease's coming and going; NULL: nobody is but us. */
	void (*leases)(struct csv_mount *m, struct csv_leases_cfg *cfg);
	/* Sends a record to csvlockd, and says where its orders for handoffs go (NULL: nowhere).  Any thread. */
	enum csv_err (*send)(struct csv_mount *m, const struct csv_msg *msg);
	void (*handoffs)(struct csv_mount *m, struct csv_handoffs *hs);
	/* The volume is out on this node: so are we, for the others. Any thread; does not block. */
	void (*out)(struct csv_mount *m);
	/* The volume has another name (m->sb.name). Any thread; does not block. */
	void (*named)(struct csv_mount *m);
	/* Nobody but us may use the volume right now (AG and inode caches need no message)? For statfs and info only.
	 */
	bool alone;
};
extern const struct csv_mount_kind csv_mount_local;
extern const struct csv_mount_kind csv_mount_cluster; /* fs/ctl/cluster.c */

/* Volume state as `csvadm status` shows it: the worst that holds. */
enum csv_volume_state {
	CSV_VOL_ONLINE,
	CSV_VOL_REDIRECTED, /* I/O goes through another node */
	CSV_VOL_FROZEN,	    /* writes wait: somebody has the volume for himself */
	CSV_VOL_NOQUORUM,   /* no new locks */
	CSV_VOL_RECOVERING, /* the volume is frozen: no new locks */
	CSV_VOL_PAUSED,	    /* I/O waits for the path, for space at the array, or for csvlockd */
	CSV_VOL_FENCED,	    /* out, by others; for good */
	CSV_VOL_FAILED,	    /* out, by itself; for good */
};

/* What the state is made of (fs/ctl/state.c); covered by the mount's `lock`. */
struct csv_health {
	enum csv_err out; /* OK: the volume is not out */
	char out_reason[128];
	bool out_without_path; /* I/O was waiting for the path when it went out */
	struct csv_fence_record fence; /* this node's last one, of this mount or of an earlier one */
	struct csv_remount_wait remount;
	bool path_waits, full, lockd_lost, frozen, partly_open, no_quorum;
	char path_reason[128];
	bool redirected; /* through this node, for path_reason */
	char through[CSV_NODENAME_MAX + 1];
	char waits_for[104]; /* frozen */
	bool quiet;	     /* volume.0 is another node's, wanted_by's if that is known */
	char wanted_by[CSV_NODENAME_MAX + 1];
	char frozen_here[100]; /* not empty: this node has the volume for itself */
	/* follows from these */
	enum csv_volume_state state;
	char reason[128];
	int64_t since; /* Unix time at which the state began */
	uint64_t began_ns; /* the same by the monotonic clock */
	unsigned tell_s;   /* when it has lasted so long, it is logged */
};

/* Runs of creates and unlinks (fs/ops/ahead.h). These are hints, so a lost update does no harm. */
struct csv_ahead {
	_Atomic unsigned creates;   /* recent ones; halved every second */
	_Atomic int until_refill;   /* creates until more blocks are prepared */
	_Atomic bool refilling;
	_Atomic unsigned waiters;   /* creates that have had to wait for a block's locks and have not ended */
	_Atomic unsigned turn;	    /* which free block the last of them was given */
	_Atomic uint64_t dir;	    /* of the last unlink */
	_Atomic bool unlinking;	    /* there has been one since the last tick */
	_Atomic unsigned hits;	    /* unlinks there that needed no message */
	_Atomic unsigned misses;    /* the others */
	_Atomic unsigned listed;    /* its entries that have been prepared or skipped */
	_Atomic uint64_t cookie;    /* of the last of those; UINT64_MAX: there are no more */
	_Atomic unsigned running;   /* requests that prepare a file */
};

struct csv_mount {
	struct csv_mount_opts opts;
	char warning[160]; /* for who mounts; empty: none */
	struct csv_env *env;
	struct csv_bdev *dev;
	char lu[CSV_LU_NAME_SIZE]; /* how the LUN identifies itself; empty: it does not */
	uint32_t lun_crc;          /* of that and its serial number */
	int host_lock;		   /* csv_keys_host_lock(); -1: none */
	struct csv_bdev_full full;
	struct csv_witnesses *witnesses; /* NULL: read-only, or not on a LUN */
	struct csv_super sb;
	const struct csv_mount_kind *kind;
	void *kind_data;

	uint32_t slot, incarnation, nodeid;
	bool unclean;
	struct csv_engine *engine;

	struct csv_fs fs; /* valid while fs_open */
	bool fs_open;
	struct csv_workq *workq; /* operations and the slow steps of data I/O */
	struct csv_workq *jobs;	 /* work that blocks (fs/request/job.h) */
	struct csv_locks *locks;
	struct csv_data *data;
	struct csv_handles *handles;
	struct csv_ranges *ranges;	   /* byte-range locks */
	struct csv_handoffs *handoffs;     /* NULL: no cluster */
	struct csv_leases *leases;
	struct csv_views *views;
	const struct csv_view_ops *view_ops;
	struct csv_vms *vms;
	struct fuse_session *se;
	_Atomic unsigned long flags;		 /* opts.flags, or those of the last remount */
	struct csv_idle *idle;			 /* while the session is served */
	struct csv_retired *_Atomic retired;	 /* the same */
	struct csv_readahead *readahead;	 /* the same; NULL: none */
	struct csv_sync_listener *sync_listener; /* NULL: none */
	struct csv_reload *reload;		 /* NULL: the mount cannot be reloaded */
	bool write_protected; /* by the array (fs/ctl/protected.h); false after a reload */
	bool resumed;				 /* an earlier program has made the mount */
	bool crashed;				 /* and has died */
	uint32_t restarts;			 /* after crashes, since the mount was made */

	/* Allocation group that operations of this mount try first; UINT32_MAX: not chosen yet. */
	_Atomic uint32_t ag_hint;
	_Atomic uint64_t unadopted; /* a bit for each slot with orphans that did not fit on our list */
	struct csv_ahead ahead;
	struct {
		_Atomic bool wanted, running;
		_Atomic bool stopped; /* the running one ends early, and is then wanted again */
		_Atomic bool first;   /* the volume may have no records of parents and children yet */
	} scan;			      /* fs/ops/scan.c */

	struct csv_volops *volops; /* what is done to the volume as a whole */
	struct csv_redirect *redirect; /* NULL: no cluster */
	struct csv_stats stats;

	pthread_mutex_t lock; /* covers what follows */
	struct csv_health health;
	unsigned refills; /* fs/ctl/quiesce.c */
	pthread_cond_t refilled;
	_Atomic bool stopping; /* unmount has begun */
	_Atomic uint64_t ops;  /* requests that are not answered yet */
};

/* Steps 1 to 5. On failure all is undone and *why says what to tell. */
enum csv_err csv_mount_open(struct csv_mount *m, const struct csv_mount_opts *opts, struct csv_why *why);
/*
 * Steps 1 to 3 for the successor of a reload.  rejoin() stands in for kind->join, with the slot that the mount has.
 * Nothing is undone after a failure, because the mount lives on in another program.
 */
enum csv_err csv_mount_resume(struct csv_mount *m, const struct csv_mount_opts *opts, int host_lock,
			      enum csv_err (*rejoin)(struct csv_mount *m, void *arg, struct csv_why *why), void *arg,
			      struct csv_why *why);
/* For rejoin(): registers the key again, unless the slot is fenced, and guards the device (fs/survive/mount.c). */
enum csv_err csv_mount_resume_key(struct csv_mount *m, uint64_t key, struct csv_why *why);
/* What a mount with lock=local has on a LUN (fs/ctl/local.c).  A key of 0: it is on a file. */
struct csv_local_claim {
	uint64_t key;
	uint8_t slot0[CSV_BLOCK_SIZE]; /* read-only: the block as it was */
};
void csv_local_claim(struct csv_mount *m, struct csv_local_claim *claim);
enum csv_err csv_local_resume(struct csv_mount *m, const struct csv_local_claim *claim, struct csv_why *why);
/* After the session: backwards through the steps. Returns the error of the clean close, if any. */
enum csv_err csv_mount_close(struct csv_mount *m);

/* Serves requests, and returns when the mount has gone and no request or handle is left (fs/serve.c). */
enum csv_err csv_mount_serve(struct csv_mount *m);

/* Step 6 (fs/fuse/session.c). */
enum csv_err csv_session_open(struct csv_mount *m, struct csv_why *why);
/* The same for a mount that exists; takes its open /dev/fuse. */
enum csv_err csv_session_adopt(struct csv_mount *m, int fd, struct csv_why *why);
int csv_session_fd(const struct csv_mount *m); /* its /dev/fuse */
void csv_session_close(struct csv_mount *m);
/* Any thread: take the mount out of the tree; the session ends when the last user has gone. */
void csv_session_stop(struct csv_mount *m);

/* The raw views of containers (fs/view). */
extern const struct csv_view_ops csv_view_ops;
enum csv_err csv_views_new(struct csv_views **views);
void csv_views_free(struct csv_views *views);
/* The inode has got a writer on this node, or its lock goes to another node. */
void csv_views_doubt(struct csv_views *views, uint64_t ino);
/* False if the view shows the bytes of its file, as that of a fixed VHD does. */
bool csv_view_translates(const struct csv_view *view);
/* For a handoff that has closed the images' gates: waits for the I/O of their views, and writes the changed tables. */
enum csv_err csv_views_quiet(struct csv_mount *m, const struct csv_iref *images, unsigned n, uint64_t until_ns);

/* So that csvlockd mounts it again if this process dies (fs/ctl/remember.c): once the kernel has the mount, until it is gone. */
void csv_mount_remember(struct csv_mount *m);
/* Updates the file, unless somebody has given the mount up. */
void csv_mount_refresh(struct csv_mount *m);
/* The same for a successor that has no mount yet, if the file names it as the keeper. */
void csv_mount_succeed(const struct csv_mount_opts *opts);
/* J9: keeps csvlockd from mounting the volume again when this process has ended. */
void csv_mount_note_rollback(const struct csv_mount_opts *opts);
/* False: the mount has no file, or a later mount has replaced it. */
bool csv_mount_read_file(const struct csv_mount *m, struct csv_mountfile *f);
/* Notes that this process is about to exit so that the volume is mounted again.  False as above. */
bool csv_mount_note_mend(struct csv_mount *m, unsigned mends);
void csv_mount_forget(struct csv_mount *m);
/* False: csvlockd has begun this mount, and somebody has given it up since. */
bool csv_mount_still_wanted(const struct csv_mount *m);

/* ctl/same_lun.c.  FOREIGN: the directory's line in /etc/fstab, or the mount that this one replaces, had another LUN. */
enum csv_err csv_mount_check_lun(const struct csv_mount *m, struct csv_why *why);
/* Stores what later mounts need for that check, and the initiator name. */
void csv_mount_record_lun(const struct csv_mount *m);

/* The keeper (fs/survive/keeper.h).  Any thread; without a keeper these do nothing. */
void csv_keeper_update(struct csv_mount *m);	  /* the flags have changed, or INIT has come */
void csv_keeper_update_sync(struct csv_mount *m); /* m->sync_listener has changed */
void csv_keeper_dismiss(void);			  /* from now on a crash ends the mount */
pid_t csv_keeper_pid(void);

/* State for status (fs/ctl/state.c). Any thread. */
struct csv_msg_view;
struct csv_msg_volume;
void csv_health_init(struct csv_mount *m);
void csv_health_out(struct csv_mount *m, enum csv_err err, const char *reason); /* the first one counts */
/* What csvlockd has said of this mount's fence.  It stands until the record has been read. */
void csv_health_fence_reason(struct csv_mount *m, const char *reason);
/* The record of this mount's fence has been read. */
void csv_health_fenced(struct csv_mount *m, const struct csv_fence_record *f);
/* Keeps the record if it is this node's, and the latest so far. */
void csv_health_earlier_fence(struct csv_mount *m, const struct csv_fence_record *f);
void csv_health_remount(struct csv_mount *m, const struct csv_remount_wait *w);
void csv_health_path(struct csv_mount *m, bool waits, const char *reason);
void csv_health_through(struct csv_mount *m, const char *node); /* before csv_health_redirected() */
void csv_health_redirected(struct csv_mount *m, const char *reason); /* until csv_health_path() */
void csv_health_full(struct csv_mount *m, bool waits); /* the journal waits for space at the array */
void csv_health_lockd(struct csv_mount *m, bool lost);
void csv_health_view(struct csv_mount *m, const struct csv_msg_view *v);
/* This node has given volume.0 up, or has it again; who wanted it, told before. Then: what the node that has it says of it. */
void csv_health_quiet(struct csv_mount *m, bool quiet);
void csv_health_wanted(struct csv_mount *m, const char *node);
void csv_health_frozen(struct csv_mount *m, const char *text); /* NULL: no more */
/* The superblock in memory may have another name than before: from now on the volume is known by it. */
void csv_health_named(struct csv_mount *m);
/*
 * Once a second.  A state in which something is waited for is logged again when it has lasted for 4, 8, 16, 32, 64
 * seconds and then each 64, with what is waited for by now.  Returns the seconds if it was logged, else 0.
 */
unsigned csv_health_tick(struct csv_mount *m);
/* Name, place, state, reason and since; then the counters too, while the mount is open. Waits for no I/O. */
void csv_mount_status_brief(struct csv_mount *m, struct csv_msg_volume *v);
void csv_mount_status(struct csv_mount *m, struct csv_msg_volume *v);
void csv_mount_status_fence(struct csv_mount *m, struct csv_msg_out *out);
const char *csv_volume_state_name(enum csv_volume_state state);

/*
 * The LUN's reservation: `key` registered and the type 7 made sure of (F1; fs/ctl/slot.c); the device's way back guarded by
 * our own slot block (F2), and what its owner does when the path's state changes (fs/ctl/cluster.c).
 */
enum csv_err csv_mount_register_key(struct csv_mount *m, uint64_t key, struct csv_why *why);
/* Whether the target lists the key; without an answer not. */
bool csv_mount_key_is_listed(struct csv_mount *m, uint64_t key);
/* The guard taken off and our key removed.  A key that stays is told of in the log: what it is worth, who removes it. */
void csv_mount_drop_key(struct csv_mount *m, uint64_t key);
void csv_mount_guard(struct csv_mount *m, uint64_t key);
void csv_mount_path_state(void *arg, enum csv_path_state state, const char *reason);
bool csv_mount_path_paused(void *arg);
/* Makes *s a fenced slot, with the record that its node will show.  The caller writes it (fs/ctl/fence.c). */
void csv_mount_mark_fenced(struct csv_mount *m, struct csv_slot *s, uint32_t by_slot, const char *reason);
const char *csv_fence_reason_text(uint32_t reason); /* of an enum csv_out_reason; empty if it is not known */
/* Takes slot.N of our own slot EX and pins it. */
enum csv_err csv_mount_pin_slot(struct csv_mount *m);

/*
 * Replays one dead life of a slot and marks the slot clean (fs/ctl/recover.c): for lock=local before the mount, in a
 * cluster for csvlockd. in_use as in csv_replay(); that life must be fenced (or its host proved gone) already.
 * OK, and nothing touched: the disk knows a later life, so this one was recovered long ago.  STALE: only an earlier one.
 */
enum csv_err csv_recover_slot(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, uint32_t incarnation,
			      const struct csv_replay_ops *ops, struct csv_replay_result *res, struct csv_why *why);
/*
 * Moves the orphans of a dead and replayed slot to our own list. BUSY: another node has the slot's lock.  On a full volume
 * some may not fit.  They stay where they are, and m->unadopted notes the slot.
 */
enum csv_err csv_adopt_orphans(struct csv_mount *m, uint32_t slot);
/* Lists the orphans that are still on that slot's list; the caller frees *refs. BUSY as above. */
enum csv_err csv_list_unadopted(struct csv_mount *m, uint32_t slot, struct csv_iref **refs, size_t *n);
/*
 * Frees the orphans of our own slot and of m->unadopted, and waits for it: at mount, and after a recovery. Those that
 * somebody has open stay.
 */
enum csv_err csv_reap_own_orphans(struct csv_mount *m, struct csv_why *why);

#endif
