/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One handoff as one csvfs sees it: orders in, jobs and handle states out.  Pure, like
 * the record; handoff_order.c carries out, the simulator plays it.
 *
 * An order that comes twice (csvlockd was restarted) is not carried out twice: its
 * answer is repeated.
 */
#ifndef CSV_MIGRATE_TARGET_AGENT_H
#define CSV_MIGRATE_TARGET_AGENT_H

#include "migrate/core/handoff.h"

/* What the bundle's handles on this mount are to be. */
enum csv_ho_handles {
	CSV_HO_H_PLAIN,   /* nothing special; armed ones fail their waiting writes */
	CSV_HO_H_ARMED,   /* destination: reads work, writes wait */
	CSV_HO_H_LEASED,  /* writes go (destination: after the run mark) */
	CSV_HO_H_PARKED,  /* new I/O waits */
	CSV_HO_H_REVOKED, /* H5 */
};

/* How a job ended. UNKNOWN: what it wrote may or may not be on disk: no answer is given, nothing is released (H4). */
enum csv_ho_job_end { CSV_HO_JOB_OK, CSV_HO_JOB_NO, CSV_HO_JOB_UNKNOWN };

enum csv_ho_todo {
	CSV_HO_DO_JOB,
	CSV_HO_DO_HANDLES,
	CSV_HO_DO_ANSWER,
	CSV_HO_DO_MARK, /* the run mark, then MARKED; or nothing, if the lease has gone again */
	CSV_HO_DO_RUN,  /* the bundle's mark is durable: writes that wait for it go */
};
struct csv_ho_agent_act {
	enum csv_ho_todo todo;
	enum csv_ho_verb verb;        /* JOB: ARM, HOLD, COMMIT, ACTIVATE, SEIZE, RETURN, RECLAIM, RESOLVE */
	enum csv_ho_handles handles;  /* HANDLES */
	enum csv_ho_event_type event; /* ANSWER */
};
struct csv_ho_agent_acts {
	unsigned n;
	struct csv_ho_agent_act a[4];
};

struct csv_ho_agent {
	bool src, dst;               /* our part, once an order told it */
	bool undecided;              /* no lease of the bundle may be taken here by the usual rules */
	enum csv_ho_handles handles;
	enum csv_ho_verb running;    /* job; NOTHING: none */
	enum csv_ho_verb next;       /* ordered meanwhile; a newer order replaces it */
	enum csv_ho_verb done;       /* last job that ended */
	enum csv_ho_event_type answer; /* what was answered to it; COUNT: nothing (unknown) */
	bool committed;              /* our transaction gave the leases away */
	bool held;                   /* HOLD was answered with yes: a COMMIT is promised */
	bool early;                  /* source: parked by EXPECT; ends with the next job, RESUME, or csv_ho_agent_again() */
	bool watching;               /* without a record: we do not have the disks, but they may still come here */
	enum csv_ho_verb again;      /* a job that is to be run again: nobody else will do it; NOTHING: none */
};

void csv_ho_agent_init(struct csv_ho_agent *a);
/*
 * Whether an order of a handoff that this csvfs does not know makes an agent for it; state: of the record.  What is over
 * was obeyed here and forgotten; csvlockd repeats it to who re-attaches, and the handles may be a later VM's by now.
 */
bool csv_ho_agent_begins(enum csv_ho_state state);
/* outcome: of the record at the time of the order. */
void csv_ho_agent_order(struct csv_ho_agent *a, enum csv_ho_verb verb, enum csv_ho_outcome outcome,
			struct csv_ho_agent_acts *out);
/* The job `a->running` has ended. found: RESOLVE: IS_SRC, IS_DST or IS_OTHER. */
void csv_ho_agent_job(struct csv_ho_agent *a, enum csv_ho_job_end end, enum csv_ho_event_type found,
		      struct csv_ho_agent_acts *out);

/*
 * A while after `a->early` was set: the commit has not come, for its csvlockd has died or is alone; parked I/O goes on.
 * A while after `a->again` was set, if the volume is good: that job runs once more.  Its order stands until it is
 * answered, and csvlockd asks nobody else as long as we live.  Both jobs meet what they have done before as done.
 */
void csv_ho_agent_again(struct csv_ho_agent *a, struct csv_ho_agent_acts *out);

/*
 * H12: csvfs has crashed, and its successor has this agent.  An interrupted job runs again, and meets what it has done as
 * done.  For a COMMIT, `commit` says what the leases show instead: OK if they have moved, NO if not.
 */
void csv_ho_agent_crashed(struct csv_ho_agent *a, enum csv_ho_job_end commit, struct csv_ho_agent_acts *out);

/*
 * ---- When every csvlockd has died, and the record with them: no order comes any more, and no job is running. ----
 *
 * What this csvfs knows of the outcome without reading a lease; NONE: nothing.  vol: which of the bundle's volumes it
 * has, 0: the deciding one.  runs: it has been told that the run mark is durable.
 */
enum csv_ho_outcome csv_ho_agent_knows(const struct csv_ho_agent *a, unsigned vol, bool runs);
/*
 * What another volume is to make of the deciding one's lease.  read: what that said; untouched: it was as at the prepare;
 * here: what its own say.  Its own move only behind the deciding commit: then that is durable, and just not home yet.
 */
enum csv_ho_outcome csv_ho_deciding_says(enum csv_ho_outcome read, bool untouched, enum csv_ho_outcome here);
/*
 * One step towards `outcome`, which is what the deciding volume's leases say (H8).  here: what those of this volume
 * say.  Neither is NONE.  True: with *out carried out all is done; else the leases are to be read again in a while.
 *
 * tentative: a COMMIT or RETURN of the other side may still be in flight, and reverse the outcome.  The side without the
 * disks then stops its handles as usual, and is `watching`.  The caller may forget a watching agent at any time.
 */
bool csv_ho_agent_follow(struct csv_ho_agent *a, enum csv_ho_outcome outcome, enum csv_ho_outcome here, bool tentative,
			 struct csv_ho_agent_acts *out);
/* It cannot be found out, or the other side does not do its part: the handles here never write again. */
void csv_ho_agent_give_up(struct csv_ho_agent *a, struct csv_ho_agent_acts *out);

/* What the destination's csvfs knows of the VM of a handoff that no hook attends. */
struct csv_ho_taker {
	bool wants;   /* it waits for the disks */
	bool settled; /* the source's guest can never continue */
	bool gone;    /* it has closed the disks */
};
/* What the destination asks for next.  False: nothing. */
bool csv_ho_agent_asks(const struct csv_ho_agent *a, struct csv_ho_taker taker, enum csv_ho_request *request);

/* A lease of the bundle may be taken here by the usual rules: offered, stale, free (H3). */
bool csv_ho_agent_may_take(const struct csv_ho_agent *a);
/* Whose leases bear the run mark of a bundle over several volumes: those where whoever takes back looks (H6, H8). */
bool csv_ho_bears_mark(unsigned vol);
/* A lease with this run mark may be given back (H6). */
bool csv_ho_may_return(bool run);

#endif
