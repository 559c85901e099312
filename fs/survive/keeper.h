/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The keeper: a child of csvfs that holds the mount's descriptors, and becomes the successor if csvfs dies
 * (docs/internals/SURVIVE.md).  keeper.c is its program, and keeping.c is the side of csvfs.
 */
#ifndef CSV_RELOAD_KEEPER_H
#define CSV_RELOAD_KEEPER_H

#include "fs/survive/parts.h"

#define KEEPER_NAME "csv-keeper"
#define KEEPER_VARIABLE "CSV_KEEPER" /* a struct keeper_orders, as numbers */

enum keeper_role {
	KEEPER_WAITS,	    /* until csvfs has died */
	KEEPER_WAITS_NEW,   /* the same for the new program of a reload: it counts only once that has the token (R2) */
	KEEPER_IS_SUCCESSOR /* it has executed itself again, under the name of csvfs */
};

/* What a process is started with. */
struct keeper_orders {
	int32_t role;
	int32_t parent;		/* the process that has started this keeper */
	int32_t fd[RELOAD_FDS]; /* 0: none */
};

enum keeper_verdict { KEEPER_GO_ON, KEEPER_TOO_OFTEN, KEEPER_TOO_SLOW };

/* In shared memory.  Times are of CLOCK_MONOTONIC. */
struct keeper_memory {
	_Atomic pid_t keeper;	      /* only this one may take over; 0: none */
	_Atomic pid_t spawner;	      /* with `keeper` 0: its child may take over, whose pid it has yet to store */
	_Atomic uint64_t deadline_ns; /* of a successor's start; 0: none */
	_Atomic uint64_t serving_ns;  /* since when the present process serves; 0: it does not yet */
	_Atomic int fault;	      /* the signal with which csvfs has crashed by itself; 0: none */
	_Atomic uint64_t culprit;     /* the request that the crashing thread was working on; 0: none */
	_Atomic uint32_t restarts;    /* of this mount */
	uint32_t in_a_row;	      /* crashes without a success in between */
	pid_t server, dead;	      /* the present csvfs, and the one before it */
	int dead_fault;		      /* `fault` of that one */
	bool after_fault;	      /* there has been one since the old requests were last served */
	uint64_t paused_ns;	      /* when the last one that served has died */
	_Atomic uint64_t outage_seen_ms; /* when a successor last heard that no node reaches the LUN */
	bool waits_for_path;
	bool lun_in_kernel; /* so a successor cannot open it while a thread of its predecessor is left */
	bool background;
	enum keeper_verdict verdict;
	char arguments[16384]; /* of csvfs, each with its NUL, and then an empty one */
};

/* ---- keeper.c ---- */
struct keeper_memory *keeper_memory(void);
/* False: this process has none. */
bool keeper_read_orders(struct keeper_orders *o);
/* Starts a keeper for the calling process, which replaces the earlier one.  Returns 0 or an errno. */
int keeper_spawn(struct keeper_orders *o);
/* Executes csvfs in this process. */
[[noreturn]] void keeper_become_successor(struct keeper_orders o);
[[noreturn]] void keeper_main(struct keeper_orders *o);

/* ---- keeping.c ---- */
/* For a successor, which has a keeper already.  *description is that of keeping_start(). */
enum csv_err keeping_inherit(const struct keeper_orders *o, struct csv_state *description, struct csv_why *why);
/* Ends the keeper and then this process, whose exit closes the last copies of the descriptors. */
[[noreturn]] void keeping_exit(int code);
/* Executes this successor again. */
[[noreturn]] void keeping_start_again(void);
/*
 * Describes the mount, and gives a mount in the background its keeper.  `token`: that of the reload which this process
 * is about to finish, or 0.
 */
void keeping_start(struct csv_mount *m, int token);
/*
 * For the old program of a reload: gives the mount a keeper that has these two descriptors and a deadline.  Nothing
 * replaces it until keeping_reload_failed(), which must follow also after an error.  Returns 0 or an errno.
 */
int keeping_reload(int client, int token, pid_t *keeper);
void keeping_reload_failed(void);
/* The process serves requests.  It drops the descriptors of a reload, and the deadline. */
void keeping_serves(void);

#endif
