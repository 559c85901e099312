/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of the lock cache: cache.c (table, what happens to a lock next, upcalls), demote.c (the way down),
 * hold.c (operations), outage.c (freeze, out, declare).
 *
 * One mutex covers everything here.  Nothing that happens under it calls out: what a change makes necessary is marked
 * (csv_lock_mark) and done by csv_locks_unlock(), which decides lock by lock (csv_lock_kick) and sends requests to
 * the engine with the mutex released, because the engine may call up from within.
 */
#ifndef CSV_LOCK_CACHE_INT_H
#define CSV_LOCK_CACHE_INT_H

#include "fs/lock/attrs.h"
#include "fs/lock/cache.h"
#include "lib/base/invariant.h"
#include "lib/shm/shm_rows.h"

#define LOCK_BUCKETS 8192u
/* Idle locks.  Every csvlockd stores those of all nodes, and sends them to a node that joins (docs/LIMITS.md). */
#define LOCK_LIMIT_DEFAULT 32768u

enum lock_state {
	LOCK_STABLE,	 /* mode is what we have */
	LOCK_REQUESTING, /* at NL, `asked` is on its way */
	LOCK_DEMOTING,	 /* at mode, going down to `target`; a worker flushes. At NL: it takes a request back */
};

/* Holds in CR count as LOCK_PR, and holds in PW as LOCK_EX. */
enum { LOCK_PR, LOCK_EX, LOCK_MODES };

/* Whether open.I is kept for the directories and plain files that are open here (opendir.h). */
enum dir_guard { GUARD_NONE, GUARD_WANTED, GUARD_PINNED, GUARD_FAILED };

/* What the kernel may have cached under inode.I (attrs.h). */
struct csv_lock_attrs {
	uint64_t node;			  /* the kernel's name for the inode */
	_Atomic uint64_t grants, revoked; /* equal: nothing is cached. Also read without the mutex */
	uint64_t lookup_ns;		  /* of the last grant to a LOOKUP that is not revoked; 0: none */
	uint32_t thread;		  /* that asked last, if `asked` */
	bool asked, applied;
	bool acl; /* among the grants */
};

/* invariants.c states what always holds.  A lock at NL, STABLE, without references and counted opens, is freed. */
struct csv_lock {
	struct csv_list hash;
	struct csv_list lru;	 /* idle with a mode: oldest first */
	struct csv_list todo;	 /* marked */
	struct csv_list send;	 /* request to be sent */
	struct csv_list window;	 /* the timer marks it at wake_ns: a minimum hold or a timed wait ends */
	struct csv_list waiters; /* operations by csv_op.wait, first come first */
	struct csv_work work;
	struct csv_locks *c;
	struct csv_res res;
	enum lock_state state;
	enum csv_mode mode, asked, target;
	enum csv_mode bast;	   /* strongest mode that others want; NL: nobody */
	bool noqueue;		   /* REQUESTING */
	bool fresh;		   /* granted, waiters not yet served */
	bool read_elsewhere;	   /* it has gone down to PR for another node */
	bool shrink;		   /* one too many: to NL when idle */
	const struct csv_op *excl; /* its hold excludes this node's others */
	unsigned refs;		   /* csv_op_hold entries */
	unsigned holds[LOCK_MODES], pins[LOCK_MODES];
	unsigned dirs;		   /* open.I: so often the directory is open here */
	bool known;		   /* one of them until the kernel forgets it */
	unsigned files;		   /* open.I: so often the plain file is open here */
	enum dir_guard guard;
	bool only_here;		   /* inode.I in EX: no other node has it open */
	bool implied;		   /* open.I: `excl` rests on the inode's only_here, and not on a grant */
	bool unused;		   /* no operation has named it since csv_locks_release_unused() */
	uint64_t asked_ns, granted_ns, wake_ns;
	uint64_t request; /* number of the last request */
	uint32_t row;	  /* in csv_locks.modes; 0: none */
	struct csv_lock_attrs attrs;
	uint32_t kernel_row;
	char busy_node[CSV_NODENAME_MAX + 1];
};

struct csv_locks {
	struct csv_lockctx ctx; /* first */
	struct csv_fs *fs;
	struct csv_workq *workq;
	struct csv_workq *no_io; /* for demotions that write nothing: workq may be full of threads that wait for the LUN */
	struct csv_engine *engine;
	const struct csv_lock_row *rows;
	csv_locks_flush_fn on_flush;
	void *on_flush_arg;
	csv_locks_flush_fn on_release;
	void *on_release_arg;
	csv_locks_demote_fn on_demote;
	void *on_demote_arg;
	csv_locks_quiesce_fn on_quiesce;
	void *on_quiesce_arg;
	csv_attrs_invalidate_fn invalidate;
	void *invalidate_arg;
	unsigned invalidating; /* calls of it outside the mutex */
	pthread_rwlock_t telling; /* shared from a release's record until its mode is set; a declaration has it alone */
	pthread_mutex_t mutex;
	pthread_cond_t timer_wake, idle;
	pthread_t timer;
	bool stop, frozen, no_path;
	bool still; /* a reload or an unmount: holds are given, but no lock is asked for or goes down */
	enum csv_err out;
	unsigned demoting; /* locks in DEMOTING */
	unsigned upcalls;  /* of csv_locks_unlock() outside the mutex; free() waits for them */
	uint64_t thaws;
	struct csv_lock_modes *modes; /* survive.c; NULL: no successor needs them */
	uint32_t free_row;
	unsigned nlocks;
	unsigned nidle, limit; /* locks in `lru`, and the most that stay there */
	struct csv_list todo, send, window, lru, parked;
	struct csv_locks_stats st;
	struct csv_rows *kernel_rows;
	struct csv_list bucket[LOCK_BUCKETS];
};

static inline unsigned lock_index(enum csv_mode mode)
{
	return mode >= CSV_PW ? LOCK_EX : LOCK_PR;
}
static inline bool lock_pinned(const struct csv_lock *l)
{
	return l->pins[LOCK_PR] || l->pins[LOCK_EX];
}
static inline bool lock_counted(const struct csv_lock *l)
{
	return l->dirs || l->files;
}
static inline bool lock_held(const struct csv_lock *l)
{
	return l->holds[LOCK_PR] || l->holds[LOCK_EX];
}

static inline uint64_t csv_locks_now_ns(const struct csv_locks *c)
{
	return c->fs->env->mono_ns(c->fs->env);
}

/* cache.c */
struct csv_lock *csv_lock_find(struct csv_locks *c, struct csv_res res);
struct csv_lock *csv_lock_get(struct csv_locks *c, struct csv_res res); /* finds or makes; +1 ref; NULL: no memory */
void csv_lock_put(struct csv_lock *l);
void csv_lock_mark(struct csv_lock *l);
void csv_lock_leave_lru(struct csv_lock *l);
void csv_locks_lock(struct csv_locks *c);
void csv_locks_unlock(struct csv_locks *c);
/* If the lock is idle, asks for it. */
void csv_lock_request(struct csv_lock *l, enum csv_mode mode, bool noqueue);
/* Strongest mode that a waiter needs, NL: none waits; *noqueue: all of them would rather be denied than queue. */
enum csv_mode csv_lock_wanted(const struct csv_lock *l, bool *noqueue);
/* True if others want it, its time is over and no pin keeps it: no new holds. */
bool csv_lock_bast_due(struct csv_lock *l);

/* attrs.c */
/* Without the mutex: the operation is about to give up its holds. */
void csv_attrs_after_change(const struct csv_op *op);
/* Without the mutex: the lock is about to go to NL. */
void csv_attrs_drop(struct csv_lock *l);
/* With the mutex: the volume is out. */
void csv_attrs_out(void *arg, struct csv_lock *l);

/* survive.c */
enum csv_err csv_lock_modes_open(struct csv_locks *c);
void csv_lock_modes_close(struct csv_locks *c);
/* A successor will have the lock in this mode.  Only the first call for a lock needs the mutex. */
void csv_lock_note(struct csv_lock *l, enum csv_mode mode);
void csv_lock_free_row(struct csv_lock *l);

/* kernel.c */
enum csv_err csv_kernel_rows_open(struct csv_locks *c);
/* After each change of dirs, known or attrs.acl. */
void csv_kernel_row_update(struct csv_lock *l);

/* invariants.c */
const char *csv_lock_violation(const struct csv_lock *l);

/* opendir.c */
/* Whether inode.I may go to NL; else it is marked again as soon as open.I is here. */
bool csv_dir_guarded(struct csv_lock *inode);
/* The same when this node turns its own PR into EX, and knows of no other request. */
bool csv_file_guarded(struct csv_lock *inode);
/* These two do nothing unless the lock is open.I. */
void csv_open_granted(struct csv_lock *l);
/* A request or a demotion has ended, in whatever way. inode.I may have been waiting for that. */
void csv_open_settled(struct csv_lock *l);
/* A stable open.I: asks for it, or pins it, if it is wanted. */
void csv_dir_guard(struct csv_lock *open);
/* It cannot be had: inode.I does not wait for it. */
void csv_dir_guard_failed(struct csv_lock *open);

/* demote.c */
bool csv_lock_can_demote(const struct csv_lock *l, enum csv_mode target);
void csv_lock_demote(struct csv_lock *l, enum csv_mode target);
void *csv_locks_timer(void *arg);
/* The timer marks the lock at that time of the monotonic clock, or earlier. */
void csv_lock_wake_at(struct csv_lock *l, uint64_t ns);
/* If nobody waits for as much as was asked for any more, the request is taken back. None is just being sent. */
void csv_lock_take_back(struct csv_lock *l);

/* hold.c */
/* Gives the lock to the waiting operations that it serves; `fresh`: whatever others want. */
void csv_lock_serve(struct csv_lock *l, bool fresh);
/* Waiters that asked not to queue are told `err`. */
void csv_lock_refuse(struct csv_lock *l, enum csv_err err, bool all);
/* Waiters of csv_hold_if_free() and csv_hold_within() that are to wait no longer are told CSV_BUSY. */
void csv_lock_time_out(struct csv_lock *l);
void csv_op_fail_parked(struct csv_locks *c);

#endif
