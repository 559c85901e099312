/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LOCK_HANDOFF_INT_H
#define CSV_LOCK_HANDOFF_INT_H

#include "fs/handoff/handoff.h"
#include "fs/handoff/agent.h"

struct ho_op; /* handoff_op.h */

struct ho_file {
	struct csv_iref ref;
	uint64_t block; /* of its lease; 0: not looked up yet */
	uint64_t epoch, size;
	struct csv_claim claim;	     /* the LUN that it stands for; known with `block` */
	struct csv_lease armed;	     /* destination: what it said when we armed; block 0: we have not */
	struct csv_lease_ref *share; /* ours, until the handoff is over */
	bool uses;		     /* source: use.I is pinned */
	struct ho_op *fetch;	     /* destination: reads the inode ahead of its use; NULL: none was begun */
};

/* One handoff. The thread's alone, but for what `mutex` of csv_handoffs covers: link, ino's, undecided, armed. */
struct ho_bundle {
	struct csv_list link;
	uint8_t id[CSV_HO_ID];
	uint64_t number; /* on this mount, from 1 */
	char vm[CSV_VMNAME_MAX + 1];
	char taker[CSV_VMNAME_MAX + 1]; /* the destination: the VM that has the disks open there; empty: none yet.  `mutex` */
	struct csv_ho_life src, dst;
	unsigned nfiles;
	struct ho_file file[CSV_HO_FILES_MAX];
	struct csv_ho_agent agent;
	enum csv_ho_handles applied; /* agent.handles, once handles and gates have followed it */
	struct ho_kept *kept;	     /* its copy for a successor; NULL: none.  `mutex` */
	_Atomic uint64_t closed_io_ns; /* any thread: the last write of handles that have been closed; 0: none */
	bool undecided, armed;
	bool late;	     /* the commit's time was over before the gate was closed */
	bool given;	     /* source: the commit is durable, the leases are still to go home */
	bool went;	     /* source: our handles have lost the disks, or at least their byte ranges */
	bool returned;	     /* destination: the leases are durably the source's again */
	struct ho_op **ahead; /* destination: taken up, and lease.I is on its way: an operation a file; NULL: not so */
	bool released;	     /* destination: the source's QEMU has released all its write locks */
	unsigned untold;     /* files of whose handles csvlockd's registry is still to be told the state */
	bool implicit;	     /* nobody has asked for it (pull.c) */
	bool monitored;	     /* the source's QEMU takes no locks, so a write here asks for the commit */
	bool pulled;	     /* an open here has asked for it */
	bool written;	     /* destination: it has the run mark */
	bool launched;	     /* csvlockd has started the incoming VM */
	bool left;	     /* the source: it may still come back: `mutex` */
	bool here;	     /* the destination has the leases: `mutex` */
	bool over;	     /* decided and finished */
	uint64_t back_ns;    /* the source: when it had them again; 0: they were not away */
	bool wanted;	     /* the guest is here: `mutex` */
	bool holding;	     /* a request for the commit would be held back: `mutex` */
	uint64_t held_ns;    /* since when one is; 0: there is none.  `mutex` */
	uint64_t needed_ns;  /* when somebody here last had or opened one of its images: `mutex` */
	uint32_t vol, parts; /* which of the bundle's volumes this is, 0: the deciding one; how many others there are */
	bool asked, runs;    /* another volume: a first write waits for the run mark; it is durable */
	uint64_t looked_ns;  /* destination: when it last saw the leases on the LUN; 0: not since it armed */
	uint64_t ordered_ns; /* when ACTIVATE came; from `here` on it stays */
	uint64_t until_ns;   /* CLOCK_MONOTONIC: later the commit is not begun; UINT64_MAX: it was promised */
	bool named; /* csvlockd has spoken of it since it was here last: `mutex` */
	struct csv_ho_times times;
	enum csv_err err; /* of the job that said no */
	char why[CSV_HO_WHY_MAX];
	enum csv_ho_event_type found; /* RESOLVE */
	uint64_t again_ns;	      /* when agent.again is due */
	uint64_t lost_ns;	      /* since when no csvlockd knows of it; 0: they do */
	struct csv_msg_image deciding; /* whose lease tells then; its epoch at the prepare */
	enum csv_ho_outcome verdict;  /* and what it has told; NONE: nothing yet */
	bool untouched;		      /* it still had that epoch */
	bool unmarked;		      /* it had moved, and had no run mark */
	enum csv_err told;	      /* what was logged of the job that is repeated; OK: nothing */
};

struct ho_order {
	struct csv_list link;
	struct csv_msg msg; /* HO_ORDER, or HO_LOOK, which waits behind the orders before it */
	uint64_t at_ns;	    /* when it came */
	unsigned line;	    /* csv_handoffs.line then */
	unsigned nfiles;
	struct csv_msg_ho_file file[CSV_HO_FILES_MAX];
};

struct csv_handoffs {
	struct csv_handoffs_cfg cfg;
	struct csv_gates *gates;
	pthread_mutex_t mutex;
	pthread_cond_t wake;
	pthread_t thread;
	bool stop;
	bool working; /* the thread may have taken an order off the list */
	bool inheriting; /* the thread is to restore the bundles of a crashed csvfs */
	enum csv_err inherit_err;
	struct ho_all_kept *kept; /* handoff_crash.c; NULL: no successor needs them */
	struct csv_list bundles; /* the oldest first */
	uint64_t last_number;
	struct csv_list orders; /* to be carried out */
	unsigned line;		/* how often csvlockd was lost */
	struct csv_list marks;	/* run marks asked for */
	struct csv_list firsts; /* first I/O to be told */
	struct ho_order *parts; /* of the order that is coming in; the link's thread's */
	unsigned syncs;		/* flushes that have not ended */
	struct csv_list pulls;	/* opens that wait for an implicit handoff */
	uint64_t pull_ns;	/* when pull.c last looked after them */
	uint32_t vain_thread;	/* the last that has waited for a handoff in vain, and until when: `mutex` */
	uint64_t vain_ns;
};

static inline uint64_t csv_ho_now_ns(const struct csv_handoffs *hs)
{
	return hs->cfg.fs->env->mono_ns(hs->cfg.fs->env);
}

static inline double csv_ho_ms_since(const struct csv_handoffs *hs, uint64_t from_ns)
{
	return (double)(csv_ho_now_ns(hs) - from_ns) / 1e6;
}

/* ---- handoff_order.c: for the thread, without the mutex ---- */
void csv_ho_obey(struct csv_handoffs *hs, struct ho_order *o);
void csv_ho_on_look(struct csv_handoffs *hs, const struct csv_msg_look *look);
void csv_ho_run_again(struct csv_handoffs *hs);
bool csv_ho_tell_registry(struct csv_handoffs *hs);
void csv_ho_forget(struct csv_handoffs *hs, struct ho_bundle *b);
/* After a crash: first the gates of all bundles, then each one's interrupted step. */
void csv_ho_set_gates_again(struct csv_handoffs *hs, struct ho_bundle *b);
void csv_ho_repeat_step(struct csv_handoffs *hs, struct ho_bundle *b);
/* handoff_job.c: runs a job to its end; files' epochs and sizes, times, err and why are filled in. */
enum csv_ho_job_end csv_ho_job(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_ho_verb verb);
/* COMMIT was answered: the leases go home, and lease.I to whoever asks. */
void csv_ho_committed(struct csv_handoffs *hs, struct ho_bundle *b);
/*
 * A crash has interrupted COMMIT.  OK: it had reached the journal, and the job is finished now.  NO: nothing has happened.
 * UNKNOWN: the volume is withdrawn.
 */
enum csv_ho_job_end csv_ho_finish_commit(struct csv_handoffs *hs, struct ho_bundle *b);
/* For jobs: why it is not possible; returns NO. */
enum csv_ho_job_end csv_ho_no(struct ho_bundle *b, enum csv_err err, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Where the leases lie; also warms the inodes. */
enum csv_err csv_ho_find_leases(struct csv_handoffs *hs, struct ho_bundle *b);
/* Whether the lease names this life; whether it names the destination, by this handoff. */
bool csv_ho_is_life(const struct csv_lease *l, const struct csv_ho_life *life);
bool csv_ho_is_ours(const struct ho_bundle *b, const struct csv_lease *l);
/*
 * Whether the lease of file f is the source VM's: it has never left, or was given back.  That it names the source is not
 * enough: once the destination is dead any VM may be started there, and takes it with a new epoch and the run mark.
 */
bool csv_ho_is_sources(const struct ho_bundle *b, const struct ho_file *f, const struct csv_lease *l);
/* The next epoch of a lease, without the run mark. id: of the handoff, or NULL. mtime: 0: as it is. */
void csv_ho_name_holder(struct csv_lease *l, const struct csv_ho_life *to, const uint8_t *id, struct timespec mtime);
/* ---- handoff_ahead.c ---- */
/* Source: holds use.I, which QEMU needs when it reopens its disks for reading.  It is unpinned with the outcome. */
void csv_ho_pin_uses(struct csv_handoffs *hs, struct ho_bundle *b);
void csv_ho_unpin_uses(struct csv_handoffs *hs, struct ho_bundle *b);
/*
 * Destination: requests the inode's lock and the delegation of byte ranges, without waiting.  The first is for
 * csv_msg_ho.released, the second for all that is missing after the commit.
 */
void csv_ho_fetch_released(struct csv_handoffs *hs, struct ho_bundle *b, uint64_t ino);
void csv_ho_fetch_rest(struct csv_handoffs *hs, struct ho_bundle *b);
void csv_ho_stop_fetching(struct ho_bundle *b); /* before the bundle is freed */
/* ---- handoff_crash.c ---- */
enum csv_err csv_ho_kept_open(struct csv_handoffs *hs);
void csv_ho_kept_close(struct csv_handoffs *hs);
void csv_ho_keep(struct csv_handoffs *hs, struct ho_bundle *b); /* a successor will continue from here */
void csv_ho_keep_taker(const struct ho_bundle *b);		/* with the mutex, in any thread */
void csv_ho_unkeep(const struct ho_bundle *b);
/* Brings the dead process's bundles back, with their shares in the leases.  NOMEM, DAMAGED. */
enum csv_err csv_ho_restore(struct csv_handoffs *hs);
/* ---- handoff_arm.c ---- */
/* Whether the VM that is to get the disks here has one of them open. */
bool csv_ho_in_use(struct csv_handoffs *hs, struct ho_bundle *b);
/* A lease that comes here is that VM's, by the name that it has here. */
void csv_ho_name_taker(struct csv_handoffs *hs, const struct ho_bundle *b, struct csv_lease *l);
/* ---- handoff_take.c ---- */
enum csv_ho_job_end csv_ho_activate(struct csv_handoffs *hs, struct ho_bundle *b);
/* The source commits: what ACTIVATE has to see of the LUN is looked at now. */
void csv_ho_look_ahead(struct csv_handoffs *hs, struct ho_bundle *b);
enum csv_ho_job_end csv_ho_seize(struct csv_handoffs *hs, struct ho_bundle *b);
/*
 * ACTIVATE was answered: lease.I of what was taken up ahead of it is waited for, however long the source, or its recovery,
 * takes.  b->ahead.  Until then no lease block may be written here.  A failure withdraws the volume.
 */
void csv_ho_secure(struct csv_handoffs *hs, struct ho_bundle *b);
void csv_ho_secure_again(struct csv_handoffs *hs, struct ho_bundle *b); /* after a crash, if a lease still lacks lease.I */
/*
 * handoff_quiet.c.  The gate keeps new I/O away: what is in flight ends and is flushed; mtime[] is what of the files' times
 * only memory knows, for the leases.  TIMEOUT: not by until_ns of CLOCK_MONOTONIC.
 */
enum csv_err csv_ho_quiet(struct csv_handoffs *hs, struct ho_bundle *b, uint64_t until_ns, struct timespec *mtime);
/* ---- handoff_lost.c ---- */
/* What is to be done next about a handoff without a record is added to *acts.  True: then it is over; else call again. */
bool csv_ho_lost_step(struct csv_handoffs *hs, struct ho_bundle *b, struct csv_ho_agent_acts *acts);
/* It is over.  A destination that has the disks records that, so that the source can stop watching. */
void csv_ho_lost_end(struct csv_handoffs *hs, const struct ho_bundle *b);
/* Of the deciding volume: tells another one what its lease says, or nothing if that cannot be read. */
void csv_ho_lost_answer(struct csv_handoffs *hs, const struct csv_msg_look *question);
/* ---- pull.c ---- */
/* Once a second, and when something has changed for those who wait. Of the thread. */
void csv_pulls_look(struct csv_handoffs *hs, bool armed);
/*
 * With a delegation our QEMU's write lock waits for no message.  Its request for the commit must not overtake the
 * source's last release, or the source would abort the handoff.  So it is held back from the first release to the last.
 */
void csv_pulls_hold_back(struct csv_handoffs *hs, struct ho_bundle *b, bool hold);
/* Of the source, when a handoff is prepared: what the commit would have to read is read now, as the guest runs on. */
void csv_ho_warm(struct csv_handoffs *hs, struct ho_bundle *b);
/* handoff_lun.c: pass-through disks; why and err are filled in by the first two. */
enum csv_err csv_ho_look_lun(struct csv_handoffs *hs, struct ho_file *f); /* inode.I held */
enum csv_err csv_ho_may_take_luns(struct csv_handoffs *hs, struct ho_bundle *b);
enum csv_ho_job_end csv_ho_take_luns(struct csv_handoffs *hs, struct ho_bundle *b);
void csv_ho_luns_again(struct csv_handoffs *hs, struct ho_bundle *b);
/* handoff_order.c: what csvlockd did not ask for: an event of a handoff, without files. first_ms: of FIRST_IO. */
void csv_ho_tell_event(struct csv_handoffs *hs, const uint8_t *id, enum csv_ho_event_type event, double first_ms);
/* ---- handoff_mark.c ---- */
/* Of several volumes, the deciding one: the mark that another one's first write waits for, then MARKED. */
void csv_ho_mark_for_others(struct csv_handoffs *hs, struct ho_bundle *b);
/* The bundle has it: writes that wait for it go. */
void csv_ho_let_run(struct csv_handoffs *hs, struct ho_bundle *b);
/* A write to this image waits for its gate. */
void csv_ho_make_mark(struct csv_handoffs *hs, uint64_t ino);
/* H6: the run mark of one image, durable. STALE: its lease has gone again. Of several volumes only the deciding one's. */
enum csv_err csv_ho_mark_run(struct csv_handoffs *hs, const struct ho_file *f);
enum csv_err csv_ho_write_mark(struct csv_handoffs *hs, const struct ho_file *f); /* the same in a job: volume.0 is pinned */
/* Kept: whatever of the bundle went to the destination and came back is taken up again. */
enum csv_err csv_ho_resume(struct csv_handoffs *hs, struct ho_bundle *b);
/*
 * The source: its VM may close its disks and open them again until the handoff is over, and finds the leases here, which
 * nobody may take meanwhile (H3).  Those that are held no more are left out.
 */
void csv_ho_take_shares(struct csv_handoffs *hs, struct ho_bundle *b);
void csv_ho_drop_shares(struct csv_handoffs *hs, struct ho_bundle *b);
bool csv_ho_has(const struct ho_bundle *b, uint64_t ino);
/*
 * The disks have just come back to the source, and one of them is not open: a QEMU that opens them for writing only when its guest
 * goes on is about to.  Until then our shares keep out everybody else.
 */
bool csv_ho_waits_for_vm(struct csv_handoffs *hs, const struct ho_bundle *b);

#endif
