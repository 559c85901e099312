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
 *
 * Almost every folder includes this file, so it declares no function: that would hide a call to a higher layer.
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
	unsigned copies_mib; /* the most memory for copies of unflushed writes (J4); 0: by the host's memory */
	bool nonvolatile;    /* write_cache=nonvolatile */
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

/* How the mount reaches its keeper (fs/survive/keeper.h).  Any thread; without a keeper these do nothing. */
struct csv_keeper_ops {
	void (*update)(struct csv_mount *m);	  /* the flags have changed, or INIT has come */
	void (*update_sync)(struct csv_mount *m); /* m->sync_listener has changed */
	void (*dismiss)(void);			  /* from now on a crash ends the mount */
	pid_t (*pid)(void);
};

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
	bool covers_dead; /* a dead mount stays below this one (lib/host/dead_mount.h) */
	_Atomic bool visible; /* this process has mounted the directory; a successor has `resumed` instead */
	_Atomic unsigned long flags;		 /* opts.flags, or those of the last remount */
	struct csv_idle *idle;			 /* while the session is served */
	struct csv_retired *_Atomic retired;	 /* the same */
	struct csv_readahead *readahead;	 /* the same; NULL: none */
	struct csv_sync_listener *sync_listener; /* NULL: none */
	const struct csv_keeper_ops *keeper;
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

#endif
