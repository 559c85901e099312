/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Deliberate bugs, to show that a test would find them.  In the normal build
 * CSV_BUG() is the constant 0 and the compiler drops the code; in the test build
 * (make variable VARIANT=bugs, -DCSV_BUGS) csv_bug_on() switches one on, and so does
 * CSV_BUG=NAME in the environment.
 */
#ifndef CSV_LIB_BUG_H
#define CSV_LIB_BUG_H

#define CSV_BUG_LIST(X) \
	X(NO_FLUSH_BEFORE_COMMIT) /* journal: commit block goes out with data and images still in the cache */ \
	X(REPLAY_IGNORES_VERSION) /* replay: writes every image home */ \
	X(HOME_BEFORE_COMMIT)     /* checkpoint: home blocks written before the commit is durable */ \
	X(HOME_LIVE_BUFFER)       /* J5, checkpoint: what the running transaction has made of a block goes home */ \
	X(TAIL_BEFORE_HOME_FLUSH) /* J3, checkpoint: the tail moves over images that are in the cache still */ \
	X(ACK_BEFORE_FLUSH)       /* J3, journal: durable once it is written */ \
	X(DATA_NOT_ORDERED)       /* J3, journal: the commit does not wait for the data that it makes visible */ \
	X(FREED_TAKEN_EARLY)      /* J2, allocator: freed blocks are given out before that is durable */ \
	X(DISCARDED_EARLY)        /* J2, allocator: freed blocks are discarded before that is durable */ \
	X(CHUNK_NOT_FLUSHED)      /* J1, allocator: a chunk is used before its headers are durable */ \
	X(EDGE_NOT_ZEROED)        /* truncate: what lies behind the end in its block stays */ \
	X(ORPHAN_GOES_FIRST)      /* U4, destroy: the orphan entry goes with the first step */ \
	X(S1_COPY_NOT_ORDERED)    /* clones: the commit does not wait for the copy of a shared block */ \
	X(S1_SHARE_NOT_ORDERED)   /* clones: the commit does not wait for the data that it shares */ \
	X(S3_OWNED_EARLY)         /* clones: a block is written in place before its other references are durably gone */ \
	X(REPLAY_HEAD_FIRST)      /* replay: the journal is empty before its blocks are home */ \
	X(CLEAN_BEFORE_REPLAY)    /* recovery: the slot is clean before its journal is empty */ \
	X(L1_GRANT_BEFORE_REPLAY) /* engine: no freeze after a member is out */ \
	X(F4_NO_RECOVERER_FENCE)  /* recovery: a new recoverer starts while the old one may still write */ \
	X(L5_EVICT_WITHOUT_QUORUM) /* membership: one vote evicts, whoever is left */ \
	X(F5_MARK_ONCE)           /* recovery: the slot is not marked again after the preempt */ \
	X(C1_HALF_OPERATION)      /* successor: the pages of an interrupted operation count */ \
	X(C1_HOME_UNCOMMITTED)    /* successor: blocks go home without a commit */ \
	X(C1_NOT_ORDERED)         /* successor: its commit does not wait for the data that it makes visible */ \
	X(C2_RECEIPT_LATE)        /* journal: the receipt is signed after the operation counts */ \
	X(C3_COPY_IN_PLACE)       /* kept writes: a copy is overwritten where it is */ \
	X(C4_SESSION_STAYS)       /* successor: the crashed process's session keeps its key and its commands */ \
	X(C5_TABLES_IGNORED)      /* view: the first write cuts off the blocks that only inherited tables name */ \
	X(F7_OLD_SESSION_STAYS)   /* guard: the sessions of earlier routes keep their key */ \
	X(H3_OFFER_TO_ANYONE)     /* handoff: an offered lease goes to whoever asks */ \
	X(H4_UNPARK_ON_UNKNOWN)   /* handoff: parked writes go on when the commit's fate is unknown */ \
	X(H6_TAKEBACK_AFTER_RUN)  /* handoff: taken back though the destination has written */ \
	X(H4_LOOKS_TOO_EARLY)     /* handoff: the leases are read before who may write them was recovered */ \
	X(H8_OTHERS_STAY)         /* handoff: the other volumes do not follow what the deciding one has become */ \
	X(H8_OWN_MARK)            /* handoff: another volume than the deciding one makes a run mark of its own */ \
	X(H5_OLD_REVOKE)          /* handoff: an order of one that is over is obeyed once more */ \
	X(H12_COMMIT_FORGOTTEN)   /* handoff: a successor takes an interrupted commit for one that has not happened */ \
	X(SEEN_NOT_AWAITED)       /* mount: attached when the first member has seen it */ \
	X(GRANT_TOLD_EARLY)       /* engine: told before an own message has come back */ \
	X(L1_GRANT_WITHOUT_QUORUM) /* engine: a minority grants */ \
	X(L1_STALE_VERDICT)       /* quorum: the verdict for an earlier ring counts */ \
	X(L1_OWN_VERDICT_IGNORED) /* quorum: a node fences although its own corosync denies quorum */ \
	X(DENY_LOST)              /* engine: who does not want to wait is not told that he would have to */ \
	X(L3_BACK_AFTER_FENCE)    /* mount: who comes back is taken in though his fence was ordered */ \
	X(L12_RELEASED_BEFORE_REPLAY) /* restart: the locks of a crashed csvfs go at once */ \
	X(L12_BAST_FORGOTTEN)     /* restart: the successor is not told who wants its locks */ \
	X(L12_ORDER_FORGOTTEN)    /* restart: it is not given the recovery orders again */ \
	X(L12_WAITS_FOREVER)      /* restart: the wait for the successor has no limit */ \
	X(L12_LATE_RANGE_STAYS)   /* restart: a byte range that is granted to the dead process stays */ \
	X(L12_DELEGATED_RANGE_LOST) /* restart: one that it had not reported yet is not set */ \
	X(L3_FENCED_IN_HASTE)     /* isolation: a lost mount's heartbeat is ignored */ \
	X(L13_FILTER_IGNORED)     /* isolation: locks are granted by the group's own table */ \
	X(L13_OLD_FILTER)         /* isolation: a filter from before this view counts */ \
	X(L13_MINORITY_GRANTS)    /* isolation: a view in doubt grants too */ \
	X(L9_STALE_LINE_WINS)     /* membership: the line that saw less goes on */ \
	X(L9_OVER_GOES_ON)        /* mount: whose slot is over on disk stays alive */ \
	X(L9_NO_DOUBT)            /* membership: a line that was not quorate believes what it knows */ \
	X(LATE_OPS_LOST)          /* transfer: what was delivered while the state came is not applied to it */ \
	X(REPLAY_WITHOUT_FENCE)   /* recovery: nobody is fenced before replays */ \
	X(J6_NOBODY_USES_IT)      /* recovery: whoever asks is told that nobody uses the torn block */ \
	X(DLM_TOLD_WHILE_FROZEN)  /* dlm: what the DLM grants is told while a slot is out */ \
	X(DLM_TOLD_EARLY)         /* dlm: it is told before own operations have come back */ \
	X(L4_THAW_BEFORE_CLAIMED) /* dlm: grants resume before a returning mount's locks are adopted */ \
	X(L4_DROP_AT_CLOSE)       /* dlm: a connection that closes before its REATTACH takes the node's orphans along */ \
	X(L4_LEAVES_TOO_EARLY)    /* dlm: a csvlockd without state leaves the lockspace before csvfs has connected */ \
	X(DELEGATION_OVERTAKES)   /* byte ranges: a delegation is back before what was decided under it is in the table */ \
	X(CLOSE_LOSES_UNLOCK)     /* byte ranges: an unlock that waits for the thaw goes with its handle */ \
	X(GIVEN_UP_DECLARED)      /* byte ranges: the next csvlockd is told of a lock that the last one was to take back */ \
	X(UNLOCK_TOLD_FIRST)      /* byte ranges: the answer to an unlock overtakes that to the lock before it */ \
	X(R1_VIEWS_NOT_FLUSHED)   /* reload: the pause leaves the views' changed tables in memory */ \
	X(R2_TOKEN_STAYS)         /* reload: the successor continues without taking the token */ \
	X(R3_SLOT_NOT_CHECKED)    /* reload: the successor registers although its slot is fenced */ \
	X(K1_NEVER_GIVES_UP)      /* keeper: it starts successors without end */ \
	X(K2_ANSWERED_REPEATED)   /* successor: it serves every request that it finds in a slot */ \
	X(K3_SHARE_FORGOTTEN)     /* successor: a restored handle has no share in its lease */ \
	X(K4_CHAIN_STAYS)         /* checkpoint: a successor is not told that the names are changed */ \
	X(K5_NOBODY_BLAMED)       /* successor: no crash counts against a request */ \
	X(RANGES_OF_THE_DEAD)     /* byte ranges outlive the mount that had them */

enum csv_bug {
#define CSV_BUG_ENUM(name) CSV_BUG_##name,
	CSV_BUG_LIST(CSV_BUG_ENUM)
#undef CSV_BUG_ENUM
	CSV_BUG_COUNT
};

#ifdef CSV_BUGS
extern enum csv_bug csv_bug_now; /* CSV_BUG_COUNT: none */
#define CSV_BUG(name) (csv_bug_now == CSV_BUG_##name)
/* At most one bug is on at a time. */
static inline void csv_bug_on(enum csv_bug bug)
{
	csv_bug_now = bug;
}

static inline void csv_bug_off(void)
{
	csv_bug_now = CSV_BUG_COUNT;
}
#else
#define CSV_BUG(name) 0
#endif

/*
 * Places at which a test can stop this process, such as COMMIT.durable.  In the test build, if the file named by
 * CSV_STOP_FILE says "COMMIT.durable die", the process kills itself there; "COMMIT.durable hold": it stands there until
 * FILE.held, which it makes, is removed.  Each once: the file is removed.  In the normal build there is nothing.
 *
 * CSV_LIE() is such a place too, and true, once, if the file says "lie" of it: an answer is given that was true a
 * moment ago, as if another node had changed things since.  "lies": as long as the file is there.
 *
 * For as long as the file is there, "deep" overflows the stack at a place, and "aside" aborts in another thread.
 */
#ifdef CSV_BUGS
void csv_stop_here(const char *work, const char *place);
int csv_lie_here(const char *work, const char *place);
#define CSV_STOP(work, place) csv_stop_here(work, place)
#define CSV_LIE(work, place) csv_lie_here(work, place)
#else
#define CSV_STOP(work, place) ((void)0)
#define CSV_LIE(work, place) 0
#endif

/* A point between two stores to shared memory.  In the test build it calls the hook, which can simulate a crash there. */
#ifdef CSV_BUGS
extern void (*csv_crash_hook)(void);
#define CSV_CRASH_POINT() (csv_crash_hook ? csv_crash_hook() : (void)0)
#else
#define CSV_CRASH_POINT() ((void)0)
#endif

#endif
