/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of fs/lock/brl.h: brl.c (requests, who decides them, handles set apart, csvlockd's answers), delegation.c (files
 * whose locks this node decides alone).  One mutex covers everything here.
 */
#ifndef CSV_LOCK_BRL_INT_H
#define CSV_LOCK_BRL_INT_H

#include <pthread.h>

#include "fs/lock/brl.h"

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

struct csv_ranges {
	struct csv_ranges_cfg cfg;
	pthread_mutex_t mutex;
	struct decided all;	  /* but what is apart; where csvlockd decides nobody waits here */
	struct csv_list apart;	  /* of struct apart */
	struct csv_list moved;	  /* of struct moved */
	struct csv_list reqs;	  /* ASKED and WAITING */
	struct csv_list finished; /* done() to be called when the mutex is free */
	struct csv_list delegations;
	unsigned told; /* requests of `reqs` */
	uint64_t seq;
	bool out;
	bool frozen; /* csvlockd is lost, or is told what stands: nothing is asked */
};

/* csvlockd may be deciding it: what comes of it is not in the table yet. */
static inline bool csv_range_is_open(const struct csv_range_req *req)
{
	return req->state == REQ_ASKED && !req->test && !req->told;
}

void csv_range_to_msg(const struct csv_brl *b, uint32_t type, uint64_t seq, struct csv_msg *msg);

/* ---- delegation.c: docs/internals/PROTOCOL.md, "Byte ranges" ---- */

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

#endif
