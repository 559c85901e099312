/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One volume as the core of the filesystem (disk, journal, meta, data) sees it.
 *
 * Concurrency: one reader-writer lock `meta` over all metadata in memory.  Whoever
 * looks at buffers holds it shared; a transaction holds it exclusively from begin
 * to end.  It is held for memory operations and cache-miss reads only, never while
 * a cluster lock, a journal commit or file data is waited for.  I/O on mapped
 * ranges takes it shared for the map look-up alone.
 *
 * The core never takes a cluster lock: it asserts through `locks` that its caller
 * holds what it needs (ARCHITECTURE 3).  Tools and lock=local pass locks = NULL.
 */
#ifndef CSV_FS_H
#define CSV_FS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "csv/disk.h"
#include "csv/err.h"
#include "csv/lock.h"
#include "lib/bdev/bdev.h"
#include "lib/base/loop.h"
#include "lib/base/env.h"
#include "lib/base/log.h"

struct csv_cache;
struct csv_journal;
struct csv_alloc;
struct csv_witnesses;

struct csv_lockctx {
	/* True if this node holds `res` at least in `mode` right now. */
	bool (*holds)(struct csv_lockctx *ctx, struct csv_res res, enum csv_mode mode);
};

/* The superblock in memory, checked. What csv_fs_refresh() changes may be read with fs->meta held. */
struct csv_super {
	uint8_t uuid[16];         /* that its blocks bear */
	uint8_t volume_uuid[16];  /* by which it is known outside; another one if it was a copy (csv_volume_renew) */
	char name[CSV_VOLNAME_MAX + 1];
	char cluster[CSV_CLUSTER_MAX + 1];
	uint64_t blocks;
	uint64_t ag_start, ag_blocks;
	uint32_t ag_count;
	uint32_t slots;
	uint32_t journal_blocks;
	uint32_t mchunk_blocks;
	uint64_t root_inode;
	uint64_t hash_seed;
	uint64_t created_sec;
	uint64_t features_compat, features_rocompat, features_incompat;
	uint32_t nshort_ag;       /* groups in the middle that are shorter than ag_blocks */
	struct csv_short_ag {
		uint32_t ag;
		uint64_t blocks;
	} short_ag[CSV_SHORT_AGS_MAX];
	uint64_t version;         /* of the copy that was used */
	unsigned copy_used;       /* 0 primary, 1 first copy, 2 second copy */
};

static inline bool csv_super_has_clones(const struct csv_super *sb)
{
	return sb->features_incompat & CSV_INCOMPAT_CLONES;
}

struct csv_fs {
	struct csv_bdev *dev;
	struct csv_env *env;
	struct csv_super sb;
	struct csv_lockctx *locks;      /* NULL: no locks to assert */
	bool readonly;                  /* nothing is written */
	bool no_discard;                /* what is freed is not given back to the LUN */

	/*
	 * volume.0 was not held all the time since `sb` was read, so another node may have changed the superblock:
	 * csv_fs_refresh() before anything that others have written is looked at.
	 */
	_Atomic bool stale;

	/* This life of this mount; slot CSV_SLOT_NONE for tools that only read. */
	uint32_t slot;
	uint32_t incarnation;

	pthread_rwlock_t meta;
	struct csv_cache *cache;
	struct csv_journal *journal;    /* NULL: read-only */
	struct csv_alloc *alloc;
	_Atomic bool leaving;           /* a reload may hand the mount to an older release, which knows fewer features */
	uint64_t lowered_tid;           /* the last transaction that has lowered a count (S3); under `meta` */
	struct csv_witnesses *witnesses; /* the mount's; NULL: nobody checks for a rollback (J9) */

	/*
	 * Set once and for good when the volume can no longer be trusted or written
	 * by this mount (journal I/O error, fenced, damaged metadata met while changing);
	 * every later call answers CSV_WITHDRAWN or CSV_FENCED.
	 */
	_Atomic int withdrawn;          /* enum csv_err; 0: no */
	_Atomic int withdraw_claim;     /* who set it first fills the reason */
	char withdraw_reason[200];      /* valid once `withdrawn` is set */
	void (*on_withdraw)(void *arg, enum csv_err err, const char *reason);
	void *on_withdraw_arg;
};

/*
 * Sets the volume up over an open device: reads and checks the superblock, makes cache,
 * allocator and (unless readonly) journal for the given slot, whose journal must be clean.
 * slot CSV_SLOT_NONE with readonly: look only.  The device stays the caller's.  *fs is overwritten as a whole: set
 * locks, no_discard and on_withdraw afterwards.  A damaged primary superblock is told in *why though the result is CSV_OK.
 * Errors: NOTCSV, FEATURE, DAMAGED, CHECKSUM, IO, NOMEM.
 */
enum csv_err csv_fs_open(struct csv_fs *fs, struct csv_bdev *dev, struct csv_env *env, bool readonly, uint32_t slot,
			 uint32_t incarnation, struct csv_why *why);
/* Commits, writes everything home, empties the journal (unless withdrawn), frees all. */
enum csv_err csv_fs_close(struct csv_fs *fs);

/*
 * If fs->stale: reads the superblock anew and takes over what another node has changed in it.  `stale` is cleared by whoever
 * holds volume.0 while he calls this.  Any thread, without fs->meta; reads from the LUN.  Errors as csv_super_read().
 */
enum csv_err csv_fs_refresh(struct csv_fs *fs);
/* What *sb says counts from now on; it is on the LUN. NOMEM: nothing has changed. Without fs->meta. */
enum csv_err csv_fs_take_super(struct csv_fs *fs, const struct csv_super *sb);

/* Withdraws the volume on this node: first call wins. Safe in any thread; takes no lock. */
void csv_fs_withdraw(struct csv_fs *fs, enum csv_err err, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* CSV_OK, or why the volume is out. */
enum csv_err csv_fs_state(struct csv_fs *fs);

/* The caller must hold `res` at least in `mode`. */
static inline void csv_fs_assert_lock(struct csv_fs *fs, struct csv_res res, enum csv_mode mode)
{
	CSV_ASSERT(!fs->locks || fs->locks->holds(fs->locks, res, mode));
}

static inline void csv_fs_lock_shared(struct csv_fs *fs)
{
	if (pthread_rwlock_tryrdlock(&fs->meta) == 0)
		return;
	csv_loop_leave();
	pthread_rwlock_rdlock(&fs->meta);
}
static inline void csv_fs_lock_excl(struct csv_fs *fs)
{
	if (pthread_rwlock_trywrlock(&fs->meta) == 0)
		return;
	csv_loop_leave();
	pthread_rwlock_wrlock(&fs->meta);
}
static inline bool csv_fs_try_lock_excl(struct csv_fs *fs)
{
	return pthread_rwlock_trywrlock(&fs->meta) == 0;
}
static inline void csv_fs_unlock(struct csv_fs *fs)
{
	pthread_rwlock_unlock(&fs->meta);
}

/* Number of the group that holds `block`; the block must be in a group. */
static inline uint32_t csv_fs_ag_of(const struct csv_fs *fs, uint64_t block)
{
	return (uint32_t)((block - fs->sb.ag_start) / fs->sb.ag_blocks);
}

#endif
