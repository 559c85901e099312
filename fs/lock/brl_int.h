/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of fs/lock/brl.h: brl.c (requests, who decides them, handles set apart), brl_lockd.c (records to and from
 * csvlockd), delegation.c (files whose locks this node decides alone).  One mutex covers everything here.
 */
#ifndef CSV_LOCK_BRL_INT_H
#define CSV_LOCK_BRL_INT_H

#include <pthread.h>

#include "fs/lock/brl.h"

#define RANGES_MAX (1u << 20) /* on one mount; requests that are under way can add a few */

enum req_state {
	REQ_IDLE,
	REQ_ASKED,   /* csvlockd has been asked, and has it wait where it must; while frozen: is to be asked */
	REQ_WAITING, /* in the line of a table that is decided here */
	REQ_DONE,    /* done() is on its way */
};

/* Locks, and who waits for them here. */
struct decided {
	struct csv_brl_table *table;
	struct csv_brl_waits waits;
};

/* A file whose locks this node decides alone. */
struct delegation {
	struct csv_list link;
	uint64_t ino;
	uint32_t gen;
	uint64_t handle; /* as long as this one is open, or another one that has locks in the file */
	uint64_t seq;	 /* of the request; 0: it is granted */
	bool back;	 /* not granted yet, and wanted back: it goes as soon as it comes */
	bool turn;	 /* turns.c; the rest is only for a turn */
	bool recalled;
	uint64_t asked_ns, until_ns;
};

#define TURNS_MAX 64u

/* What decides when a handle asks for a turn. */
struct habit {
	uint64_t handle;
	bool queued;		/* its last request was a lock that went to csvlockd */
	unsigned skip, backoff; /* unlocks before it asks again: still, and after the last time */
	unsigned used;		/* decisions in its last turn */
};

/* A handle set apart, and its locks: nobody else's business. */
struct apart {
	struct csv_list link;
	uint64_t handle;
	struct decided own;
};

/* The present file of a handle that has changed files. */
struct moved {
	struct csv_list link;
	uint64_t handle, ino;
	uint32_t gen;
};

struct csv_ranges {
	struct csv_ranges_cfg cfg;
	pthread_mutex_t mutex;
	struct decided all;	  /* but what is apart; where csvlockd decides nobody waits here */
	struct csv_list apart;	  /* of struct apart */
	struct csv_list moved;	  /* of struct moved */
	struct csv_list reqs;	  /* ASKED and WAITING */
	struct csv_list finished; /* done() to be called when the mutex is free */
	struct csv_list delegations;
	unsigned turns; /* among the delegations */
	struct habit habits[TURNS_MAX]; /* by handle; a collision only forgets one */
	struct csv_workq *timer;	/* ends recalled turns; NULL: the user does */
	struct csv_work timer_work;
	bool timing;
	struct csv_range_req *unsent; /* the last report of a turn, while an earlier one is unanswered */
	unsigned told; /* requests of `reqs` */
	uint64_t seq;
	struct csv_range_log *log; /* brl_log.c; NULL: none */
	uint64_t log_limit;	   /* entries, above which it is rewritten; 0: it has to be */
	bool out;
	bool frozen; /* csvlockd is lost, or is told what stands: nothing is asked */
};

/* csvlockd may be deciding it: what comes of it is not in the table yet. */
static inline bool csv_range_is_open(const struct csv_range_req *req)
{
	return req->state == REQ_ASKED && !req->test && !req->told;
}

/* The table that has this handle's locks. */
struct csv_brl_table *csv_range_table_of(struct csv_ranges *r, uint64_t handle);
bool csv_range_put(struct csv_ranges *r, struct csv_brl_table *t, const struct csv_brl *b, struct csv_brl *conflict);
/* The request's done() is called by csv_ranges_unlock(), which releases the mutex. */
void csv_range_finish(struct csv_ranges *r, struct csv_range_req *req, enum csv_err err);
void csv_ranges_unlock(struct csv_ranges *r);

/* ---- brl_lockd.c ---- */

void csv_range_to_msg(const struct csv_brl *b, uint32_t type, uint64_t seq, struct csv_msg *msg);
/* Every record goes this way, so that none overtakes r->unsent. */
void csv_ranges_send(struct csv_ranges *r, const struct csv_msg *msg);
void csv_ranges_send_unsent(struct csv_ranges *r);
void csv_range_ask(struct csv_ranges *r, struct csv_range_req *req);
void csv_range_end_if_unheard(struct csv_ranges *r, struct csv_range_req *req);
/* These report what has been done to the table already. */
void csv_range_tell(struct csv_ranges *r, const struct csv_brl *want, struct csv_list *before);
void csv_range_tell_lazily(struct csv_ranges *r, const struct csv_brl *want);
void csv_range_tell_drop(struct csv_ranges *r, uint64_t handle);
bool csv_range_asked_for(const struct csv_ranges *r, const struct csv_brl *b, bool by_handle);
bool csv_range_is_at_lockd(const struct csv_ranges *r, uint64_t handle);
/* It cannot be refused, because it unlocks, or makes shared what its owner has. */
bool csv_range_is_release(const struct csv_ranges *r, const struct csv_brl *b);
static inline bool csv_range_gives_up(const struct csv_ranges *r, const struct csv_range_req *req)
{
	return csv_range_is_open(req) && csv_range_is_release(r, &req->want);
}

/* ---- brl_log.c ---- */

/*
 * SET has a whole range.  So has RELEASE, an open request that counts only if it still is a release behind the earlier ones.
 * The others stand for the calls of brl.h, and have their handle, ino and gen.
 */
enum range_change { RANGE_SET = 1, RANGE_RELEASE, RANGE_DROP, RANGE_APART, RANGE_REJOIN, RANGE_MOVE };
enum csv_err csv_range_log_open(struct csv_ranges *r, const char *name);
void csv_range_log_close(struct csv_ranges *r);
void csv_range_note(struct csv_ranges *r, enum range_change change, const struct csv_brl *b);
/* Both need all changes to be complete.  tidy rewrites the log if it has grown long. */
void csv_range_log_rewrite(struct csv_ranges *r);
void csv_range_log_tidy(struct csv_ranges *r);

/* ---- delegation.c: docs/internals/PROTOCOL.md, "Byte ranges" ---- */

struct delegation *csv_delegation_find(struct csv_ranges *r, uint64_t ino, uint32_t gen);
/* For b's handle and file, which has none.  NULL: no memory. */
struct delegation *csv_delegation_ask(struct csv_ranges *r, const struct csv_brl *b, bool turn);
void csv_delegation_give_back(struct csv_ranges *r, struct delegation *g);
/* Asks for the delegation of the request's file, with the first lock of a handle that says that it has the lease. */
void csv_delegation_want(struct csv_ranges *r, const struct csv_range_req *req);
/* Whether a request about the file of b may be decided by the table here. */
bool csv_delegation_here(struct csv_ranges *r, const struct csv_brl *b);
/* csvlockd's answer; false: it is one to another request. */
bool csv_delegation_result(struct csv_ranges *r, const struct csv_msg *msg);
/* A handle is closed. */
void csv_delegation_bequeath(struct csv_ranges *r, uint64_t handle);
/* The image of a handle goes to another node. */
void csv_delegation_return(struct csv_ranges *r, uint64_t handle);
/* None is left, and nobody is told. */
void csv_delegation_forget(struct csv_ranges *r);

/* ---- turns.c ---- */

/* The request is about to go to csvlockd. */
void csv_turn_want(struct csv_ranges *r, const struct csv_range_req *req);
/* b was decided under a delegation.  True: that is a turn. */
bool csv_turn_use(struct csv_ranges *r, const struct csv_brl *b);
/* csvlockd has granted it, or wants it back.  Both may free g. */
void csv_turn_begin(struct csv_ranges *r, struct delegation *g);
void csv_turn_recall(struct csv_ranges *r, struct delegation *g);

#endif
