/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Recorded-write crash tests.
 *
 * A scenario runs operations on a small volume over the recording device.  Each
 * operation has a number; marks in the record say when it began and when it was
 * acknowledged as durable.  Afterwards power is cut at every flush (and elsewhere),
 * with several seeds of what the disk's cache kept, lost or tore, and of each image
 * it must be true that
 *
 *   - its journals replay, also when the replay itself is cut and run again;
 *   - csv_check_run() finds nothing;
 *   - its namespace is the one after operation k, for some k from the last one
 *     acknowledged to the last one begun: operations are whole, and none acknowledged
 *     is lost;
 *   - each sector of each file holds what was acknowledged or was written since.
 *
 * The state after operation k is what the mount itself showed then (states.c), so
 * these tests judge durability; whether operations do what they should is for
 * the unit tests.
 */
#ifndef CSV_TESTS_CRASH_H
#define CSV_TESTS_CRASH_H

#include "fs/data/io.h"
#include "fs/meta/lease.h"
#include "fs/meta/namei.h"
#include "tests/support/record.h"
#include "tests/support/seed.h"

#define CRASH_SECTOR 512u
#define CRASH_NODES 2u

/*
 * What an operation is.  An image is counted under the operation that was begun last, if it was not acknowledged at the
 * cut; else under none.
 */
#define CRASH_KIND_LIST(X)                                                                                             \
	X(NONE, "none under way")                                                                                      \
	X(CREATE, "create")                                                                                            \
	X(MKDIR, "mkdir")                                                                                              \
	X(SYMLINK, "symlink")                                                                                          \
	X(MKNOD, "mknod")                                                                                              \
	X(LINK, "link")                                                                                                \
	X(UNLINK, "unlink")                                                                                            \
	X(RMDIR, "rmdir")                                                                                              \
	X(RENAME, "rename")                                                                                            \
	X(RENAME_OVER, "rename over a file")                                                                           \
	X(RENAME_OVER_DIR, "rename over a directory")                                                                  \
	X(EXCHANGE, "rename, exchange")                                                                                \
	X(DESTROY, "end of an unlinked inode")                                                                         \
	X(SETATTR, "setattr")                                                                                          \
	X(IMAGE, "image mark, unmark")                                                                                 \
	X(XATTR, "setxattr")                                                                                           \
	X(XATTR_REMOVE, "removexattr")                                                                                 \
	X(ACL, "ACL set, taken away")                                                                                  \
	X(LEASE, "lease")                                                                                              \
	X(LEASE_MOVE, "lease taken by another node")                                                                   \
	X(OVERWRITE, "overwrite")                                                                                      \
	X(FILL, "write into holes, unwritten")                                                                         \
	X(EXTEND, "write beyond the end")                                                                              \
	X(APPEND, "O_APPEND")                                                                                          \
	X(NEIGHBOURS, "writes within one block")                                                                       \
	X(TRUNCATE, "truncate")                                                                                        \
	X(ALLOCATE, "fallocate")                                                                                       \
	X(ALLOCATE_KEEP, "fallocate, keep size")                                                                       \
	X(PUNCH, "punch hole")                                                                                         \
	X(ZERO_RANGE, "zero range")                                                                                    \
	X(CLONE, "sharing of blocks")                                                                                  \
	X(COPY, "write to shared blocks")                                                                              \
	X(SETTLE, "release of retired extents")                                                                        \
	X(DISK_WRITE, "write to a virtual disk")                                                                       \
	X(DISK_ZERO, "zeros or discard in a virtual disk")                                                             \
	X(DISK_FLUSH, "flush of a virtual disk")                                                                       \
	X(DISK_SETTLE, "settling of a container")                                                                      \
	X(DISK_GROW, "growth of a virtual disk")                                                                       \
	X(ADOPT, "orphan adopted")                                                                                     \
	X(RECOVER, "recovery")                                                                                         \
	X(MOUNT, "mount, unmount")

enum crash_kind {
#define CRASH_KIND_ENUM(name, text) CRASH_K_##name,
	CRASH_KIND_LIST(CRASH_KIND_ENUM)
#undef CRASH_KIND_ENUM
	CRASH_KINDS
};

/* Which file, how long it is, and its times in nanoseconds. */
struct crash_file {
	struct csv_iref ref;
	uint64_t size, mtime, ctime;
};

/* What a walk from the root sees, but for sizes and times of regular files: those may change in steps. */
struct crash_state {
	uint64_t names;		 /* digest of paths, attributes, targets, leases, and of what is an orphan */
	struct crash_file *file; /* regular files */
	unsigned nfiles;
	bool steps; /* the operation after this one may be cut between its transactions */
	enum crash_kind kind; /* of the operation that made it */
	char what[80];
};

/* Sectors of a file change: to the pattern of operation `op`, or to zeros. */
struct crash_event {
	struct csv_iref ref;
	uint64_t first, n; /* sectors */
	uint32_t op;
	bool zero;
	bool maybe; /* the operation failed: some of it may be there, for ever */
	bool any; /* whatever was written, it is not looked at */
	bool txn; /* visible with the operation's transaction, not before and not without */
	struct crash_origin { /* of a clone's sectors: the write whose pattern they have.  op 0: this event itself */
		struct csv_iref ref;
		uint64_t first;
		uint32_t op;
	} origin;
};

enum crash_mark { CRASH_BEGIN, CRASH_META, CRASH_DATA };

struct crash_shape {
	uint64_t blocks, ag_blocks;
	uint32_t journal_blocks;
	uint32_t sector; /* 512 or 4096 */
	bool no_fua;	 /* the device needs a flush for each commit */
	bool clones;	 /* the volume has the feature */
	bool slow;	 /* writes take some 100 us, so that operations go on beside commits and checkpoints */
};

/* One mount. */
struct crash_node {
	bool mounted;
	struct csv_fs fs;
	struct csv_ctx ctx;
	struct csv_data *data;
	uint32_t slot, incarnation;
};

/* What was durable and what was begun at a cut. */
struct crash_bounds {
	uint32_t meta;	/* all operations up to this one */
	uint32_t begun; /* none beyond this one */
	uint32_t syncs; /* syncs that had returned: their numbers are below this */
	uint32_t written; /* the data of all operations up to this one, synced or not */
};

struct crash;
/* Judges the content of an image that has been recovered and checked. */
typedef bool crash_compare_fn(struct crash *c, struct csv_bdev *image, const struct crash_bounds *b);

struct crash {
	struct csv_env env; /* the system's; first, so that it leads back here */
	_Atomic bool drag;  /* whoever looks at the wall clock, as most transactions do, is kept for a moment */
	const char *name;
	uint64_t seed, rng;
	struct crash_shape shape;
	crash_compare_fn *compare;
	struct csv_bdev *dev; /* the recorder */
	struct csv_super sb;
	struct csv_workq *workq;
	struct crash_node node[CRASH_NODES];
	struct crash_node *me; /* who runs the operations */

	struct crash_digests *digests; /* of the images so far */
	struct crash_bounds *bounds;   /* at each entry of the record */
	struct crash_count {
		unsigned images, distinct;
	} count[CRASH_KINDS];

	uint32_t op; /* number of the last operation; state[op] is after it */
	_Atomic uint32_t ended; /* the last one that has ended */
	char what[80];
	struct crash_state *state;
	uint32_t states_room;
	struct crash_event *event;
	unsigned nevents, events_room;
	struct crash_synced { /* by sync number: the number in its mark */
		struct csv_iref ref;
		uint32_t op;
	} * synced;
	unsigned nsynced, synced_room;

	/* Figures, and the first thing that went wrong. */
	bool adopting; /* what c->me changed in lists of slots that nobody has mounted may be in its cache alone */
	bool upwards; /* journals are replayed from the first slot to the last */
	unsigned images, cuts, remounts, torn;
	uint64_t ns;
	char failure[800];
};

/* ---- crash.c: a run ------------------------------------------------------------ */
struct crash_scenario {
	const char *name;
	void (*run)(struct crash *c);
	struct crash_shape shape; /* zero fields: defaults */
	bool half;		  /* flush-bounded cuts once instead of twice */
	unsigned each;		  /* distinct images that the program is to have of each kind after this run */
	crash_compare_fn *compare; /* NULL: the namespace and the files' data are compared with the states */
	bool kills;		   /* the process crashes instead (kills.c), `images` times; one mount only */
};
/*
 * Runs a scenario and its crashes: `images` of them (0: CRASH_N or the default). False: c->failure says what, and is
 * printed with the seed.  c is to be freed with crash_free().
 */
bool crash_run(struct crash *c, const struct crash_scenario *s, uint64_t seed, unsigned images);
void crash_free(struct crash *c);
/* Runs it with 512 and 4096-byte sectors, with and without FUA, seed from SEED or the clock; fails the cmocka test. */
void crash_test(const struct crash_scenario *s);
/*
 * A seed may draw a kind of operation so seldom that its record has not the images wanted, however it is cut.  Runs the
 * scenarios of crash_test(), which must still exist, with a few more seeds, until crash_kinds_enough(share).
 */
void crash_test_further(unsigned share);
#define CRASH_TEST(scenario, ...)                                                                                    \
	static void test_##scenario(void **state)                                                                    \
	{                                                                                                            \
		static const struct crash_scenario s = { #scenario, crash_run_##scenario, { __VA_ARGS__ } };         \
                                                                                                                     \
		crash_test(&s);                                                                                      \
	}
/* Its entry in the table of tests: the names that docs and other tests use begin with "crash_". */
#define CRASH_UNIT(scenario) { "crash_" #scenario, test_##scenario, NULL, NULL, NULL }
unsigned crash_budget(void);

/* The first failure counts. Returns false. */
bool crash_failed(struct crash *c, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static inline bool crash_good(const struct crash *c)
{
	return !c->failure[0];
}
static inline uint32_t crash_pick(struct crash *c, uint32_t n)
{
	return (uint32_t)(csv_rng_next(&c->rng) % n);
}

/* ---- kinds.c: what a program's images were taken in the middle of ------------------------------------------- */
#define CRASH_EACH 150u /* distinct images of each kind, at least */
const char *crash_kind_name(enum crash_kind kind);
/* Distinct images of a kind in this program so far, this run's among them. */
unsigned crash_kind_distinct(const struct crash *c, enum crash_kind kind);
/* A run is over: its counts are the program's. */
void crash_kinds_add(const struct crash *c);
/* Whether the program is to have CRASH_EACH of them. */
bool crash_kind_wanted(enum crash_kind kind);
void crash_kinds_want(const enum crash_kind *kinds, size_t n);
/* Whether each of those kinds has its distinct images, and all kinds together have `share` of them. */
bool crash_kinds_enough(unsigned share);
/* Prints the table; fails the cmocka test if they are not enough. */
void crash_kinds_judge(unsigned share);
/* crash_kinds_setup is for the program's group of tests, crash_kinds is its last test. */
#define CRASH_KINDS_TEST(share, ...)                                                                                 \
	static int crash_kinds_setup(void **state)                                                                   \
	{                                                                                                            \
		static const enum crash_kind kinds[] = { __VA_ARGS__ };                                              \
                                                                                                                     \
		crash_kinds_want(kinds, sizeof(kinds) / sizeof(kinds[0]));                                           \
		return 0;                                                                                            \
	}                                                                                                            \
	static void crash_kinds(void **state)                                                                        \
	{                                                                                                            \
		crash_test_further(share); \
		crash_kinds_judge(share);                                                                            \
	}

/* ---- digests.c: which images differ ----------------------------------------------------------------------------- */
/* Of the sectors that the record writes anywhere. */
struct crash_digests *crash_digests_new(struct csv_bdev *record);
void crash_digests_free(struct crash_digests *d);
/* *fresh: no image before had this content. Returns false if there was one with the same bounds too: it is judged. */
bool crash_digests_add(struct crash_digests *d, struct csv_bdev *image, const struct crash_bounds *b, bool *fresh);

/* ---- kills.c ---- */
/* Returns the device to mount. */
struct csv_bdev *crash_kills_prepare(struct crash *c);
/* Around the scenario. */
void crash_kills_begin(struct crash *c, unsigned count);
void crash_kills_end(struct crash *c);
bool crash_kills_judge(struct crash *c);
/* For the operation that has just begun.  NULL: it has none. */
struct csv_receipt *crash_receipt(struct crash *c, enum crash_kind kind);

/* ---- slow.c ---- */
void crash_env_init(struct crash *c);
/* Owns the device below. */
struct csv_bdev *crash_slow(struct csv_bdev *below);

/* ---- mount.c -------------------------------------------------------------------- */
/* As a mount does: replays the slot if it is not clean, makes it live with the next incarnation, opens. */
bool crash_mount(struct crash *c, struct csv_bdev *dev, uint32_t slot, struct crash_node *n);
/* Writes everything home and makes the slot clean. */
bool crash_umount(struct crash *c, struct crash_node *n);
/* Drops a mount as if its process had been killed. */
void crash_kill(struct crash_node *n);
/*
 * Recovers all slots that are not clean: from the last to the first, so that an idle node's journal comes after the busy
 * one's, or the other way round.
 */
bool crash_recover(struct crash *c, struct csv_bdev *dev);
/* Marks the slot as fenced if it is not clean. */
bool crash_fence(struct crash *c, struct csv_bdev *dev, uint32_t slot);
/* One dead slot: fenced, replayed, clean; others live on. */
bool crash_recover_slot(struct crash *c, struct csv_bdev *dev, uint32_t slot);
/* As csv_adopt_orphans() does: one orphan from the list of another slot to the node's own. */
enum csv_err crash_adopt_one(struct crash_node *n, uint32_t slot, struct csv_iref ref);
/* Whether an operation is to be run again with more groups, or after a commit made freed blocks usable. */
bool crash_again(struct crash_node *n, enum csv_err err, bool *committed);
#define CRASH_RUN(n, expr)                                                                                             \
	__extension__({                                                                                                \
		enum csv_err crash_err_;                                                                               \
		bool crash_committed_ = false;                                                                         \
		do                                                                                                     \
			crash_err_ = (expr);                                                                           \
		while (crash_again((n), crash_err_, &crash_committed_));                                               \
		crash_err_;                                                                                            \
	})

/* ---- ops.c: numbered operations of c->me; errors that a random choice may meet are returned ----------------- */
struct csv_iref crash_root(const struct crash *c);
/* Around operations that have no function here. */
void crash_begin_op(struct crash *c, enum crash_kind kind, bool steps, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));
void crash_end_op(struct crash *c);
enum csv_err crash_create(struct crash *c, struct csv_iref dir, const char *name, uint32_t mode, struct csv_iref *ref);
enum csv_err crash_mknod(struct crash *c, struct csv_iref dir, const char *name, const struct csv_new *what);
enum csv_err crash_symlink(struct crash *c, struct csv_iref dir, const char *name, const char *target);
enum csv_err crash_link(struct crash *c, struct csv_iref ref, struct csv_iref dir, const char *name);
/* what: CSV_SET_*. */
enum csv_err crash_setattr(struct crash *c, struct csv_iref ref, unsigned what, const struct csv_attr *a);
/* A file becomes an image, an image a file. */
enum csv_err crash_mark_image(struct crash *c, struct csv_iref ref);
/* Unlinks a file that somebody still has open. */
enum csv_err crash_unlink_open(struct crash *c, struct csv_iref dir, const char *name);
/* Unlinks or removes what the name leads to; a file without names is destroyed in a further operation. */
enum csv_err crash_remove(struct crash *c, struct csv_iref dir, const char *name);
enum csv_err crash_rename(struct crash *c, struct csv_iref from, const char *a, struct csv_iref to, const char *b,
			  unsigned flags);
enum csv_err crash_lease(struct crash *c, struct csv_iref ref, enum csv_lease_mode mode, const char *vm);
/* Exclusive, of c->me, whoever had it. */
enum csv_err crash_lease_take(struct crash *c, struct csv_iref ref, const char *vm);
/* Bytes; multiples of 512. Writes the operation's pattern, in `parts` requests that are under way at once. */
enum csv_err crash_write(struct crash *c, struct csv_iref ref, uint64_t off, uint64_t len, unsigned parts);
/* At the end of file. */
enum csv_err crash_append(struct crash *c, struct csv_iref ref, uint64_t len);
/* The same as crash_write() with content of the caller's, which is not looked at afterwards. */
enum csv_err crash_write_raw(struct crash *c, struct csv_iref ref, uint64_t off, uint64_t len, void *buf);
/* Takes an inode without names apart. */
void crash_destroy(struct crash *c, struct csv_iref ref);
/*
 * The node gives up all locks but those of its slot, as one that others ask for everything: what it changed is durable
 * and home, its cache is dropped, and it goes on being mounted and idle.
 */
void crash_give_all(struct crash *c, struct crash_node *n);
enum csv_err crash_truncate(struct crash *c, struct csv_iref ref, uint64_t size);
enum csv_err crash_fallocate(struct crash *c, struct csv_iref ref, int mode, uint64_t off, uint64_t len);
/* Makes durable: all metadata; one file with its data. Acknowledged when they return. */
void crash_commit(struct crash *c);
/* Begins a commit and goes on; acknowledged when it is done. */
void crash_commit_later(struct crash *c);
void crash_sync(struct crash *c, struct csv_iref ref);
/* What goes on beside: no acknowledgement. */
void crash_checkpoint(struct crash *c);
bool crash_expect(struct crash *c, enum csv_err err, const char *what);

/* ---- states.c -------------------------------------------------------------------- */
bool crash_walk(struct crash *c, struct csv_fs *fs, struct crash_state *s);
void crash_state_free(struct crash_state *s);
const struct crash_file *crash_state_find(const struct crash_state *s, struct csv_iref ref);
void crash_add_event(struct crash *c, const struct crash_event *e);
void crash_mark(struct crash *c, enum crash_mark kind, uint32_t n);

/* ---- data.c ------------------------------------------------------------------------ */
void crash_pattern(struct csv_iref ref, uint64_t sector, uint32_t op, void *out);
/* Every file of *now holds what it may hold, if the namespace is that of operation k. */
bool crash_check_data(struct crash *c, struct csv_fs *fs, const struct crash_state *now, uint32_t k,
		      const struct crash_bounds *b);

/* ---- images.c ---------------------------------------------------------------------- */
/* What the marks before each cut say. */
void crash_bounds_note(struct crash *c);
/* What was under way at the cut. */
enum crash_kind crash_kind_at(const struct crash *c, size_t cut);
/* Makes and judges the image of one cut. */
bool crash_image(struct crash *c, size_t cut, uint64_t seed, unsigned number);
/* Recovers, checks and compares an image, which it may replace.  `number` chooses further checks. */
bool crash_judge(struct crash *c, struct csv_bdev **image, const struct crash_bounds *b, uint64_t seed, unsigned number);
bool crash_check_clean(struct crash *c, struct csv_bdev *dev, const char *when);

#endif
