/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The handoff under faults: three nodes, each with a csvlockd (the real table of
 * records) and a csvfs (the real agent) for each of one or two volumes, their leases, a guest that writes to all.
 * A seed chooses what happens next: deliveries, job steps, guest I/O, requests, and
 * faults: crash of a csvfs, of a csvlockd (which comes back, or not in time), crash
 * or isolation of a node (which goes on with what it was told last, until the fence),
 * an answer of the LUN that does not come.  Who was recovered may be there again, with
 * a new life.
 *
 * Invariants, at each write: the lease on disk names the writer, and under one epoch of it
 * nobody else has written.  Whoever wrote at the destination is never followed by the
 * source's memory (H6).  `commit` told the truth.  When the destination takes up, no byte
 * range of the source's handles stands in its way.
 * At rest: all members agree, all leases have one holder, and the record says which.  With two volumes: no living source
 * has a disk of what has moved, no living destination one of what was kept.
 *
 *	handoff_bus.c  total order, the tables, deaths and recovery
 *	handoff_fs.c   agents, jobs on the leases, the guest
 *	handoff_run.c  requests, faults, the run and its end
 *	handoff_sweep.c  instead of a seed: every fault at every step
 */
#ifndef CSV_TESTS_SIM_HANDOFF_H
#define CSV_TESTS_SIM_HANDOFF_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "migrate/core/table.h"
#include "fs/handoff/agent.h"
#include "tests/sim/cover.h"
#include "tests/sim/seeds.h"

#define NODES 3u
#define SRC 0u
#define DST 1u
#define FILES 3u /* of each volume */
#define VOLS 2u
#define QUEUE 256u
#define NOBODY 99u
#define EPOCHS 64u

/* Counters of a batch: outcomes, then what each state was given, then what of that it took. */
enum ho_tally {
	HO_OUTCOME,		  /* of bundles on one volume */
	HO_OUTCOMES = HO_OUTCOME + 3, /* on several */
	HO_GIVEN = HO_OUTCOMES + 3,
	HO_TAKEN = HO_GIVEN + CSV_HO_STATE_COUNT * CSV_HO_EV_COUNT,
	HO_TALLIES = HO_TAKEN + CSV_HO_STATE_COUNT * CSV_HO_EV_COUNT
};

struct lease {
	uint32_t slot, incarnation;
	uint64_t epoch;
	bool run, ours; /* ours: bears the handoff's id */
};

/* Who has written under an epoch of a lease; incarnation 0: nobody yet. */
struct writer {
	uint32_t slot, incarnation;
};

struct fs_order {
	uint8_t story; /* 0: SYNC */
	enum csv_ho_state state;
	enum csv_ho_verb verb;
	enum csv_ho_outcome outcome;
};

/* The csvfs of one volume on one node. */
struct fs {
	bool on, attached; /* attached: it and its csvlockd talk */
	uint32_t incarnation;
	struct csv_ho_agent agent;
	enum csv_ho_handles handles; /* as they are, whatever an agent takes them for */
	struct fs_order order[QUEUE];
	unsigned norders;
	unsigned phase;	   /* of the running job */
	unsigned inflight; /* guest writes on their way to the disk */
	bool guest, wrote; /* a VM writes here; has let a write through since it got the bundle */
	bool run_marked;   /* the bundle is, and this csvfs knows it */
	bool path_lost;	   /* to the LUN: asks to be fenced in the end */
	bool apart;	   /* its handles' byte ranges are told to nobody */
	bool told_first;   /* has told of its guest's first write */
	bool lost;	   /* no csvlockd knows of the handoff any more, and it is not settled here yet */
};

struct node {
	bool up, lockd, isolated;
	struct csv_ho_table table;
	struct fs fs[VOLS];
};

enum item_type { ITEM_MSG, ITEM_LIFE, ITEM_RANGES };
struct item {
	enum item_type type;
	uint32_t sender;
	unsigned vol; /* LIFE, RANGES */
	uint8_t *data;
	size_t len;
	enum csv_ho_event_type life;
	uint32_t slot, incarnation;
	bool held; /* ITEM_RANGES: the sender's handles have some, or none */
};

enum recovery { REC_NONE, REC_WAIT, REC_FENCED, REC_SENT };

struct script; /* handoff_sweep.c */

struct world {
	struct script *script; /* what chooses; NULL: rng */
	uint64_t rng;
	uint64_t seed;
	struct node node[NODES];
	struct item bus[QUEUE];
	unsigned nbus;
	unsigned vols; /* of the bundle */
	struct lease lease[VOLS][FILES];
	bool away[VOLS];	      /* the source's commit is durable in its journal, and not home yet */
	uint32_t fenced[VOLS][NODES]; /* incarnation whose writes are refused */
	enum recovery rec[VOLS][NODES];
	uint32_t rec_inc[VOLS][NODES];
	struct csv_ho_view view[VOLS]; /* as the order has it */
	bool ranges[VOLS][NODES];      /* the order has byte ranges of this node's handles */
	unsigned faults;	 /* left */
	struct sim_count count;	 /* what was given to a table, an agent or the LUN; faults that came */
	uint64_t *tally;	 /* see enum ho_tally */
	bool changed;		 /* the record was changed by what it was given */
	FILE *trace;
	unsigned reattach;	 /* steps until a missing csvlockd's csvfs is given up */
	uint8_t id[CSV_HO_ID];
	bool prepared, committed, said_moved, said_kept, takeback, dst_wrote, third_took;
	bool lockless, dst_ended; /* the destination asks, as for a QEMU without locks; its VM has ended */
	unsigned steps;
	uint32_t life[VOLS][2]; /* incarnations of SRC and DST between which the handoff is */
	unsigned story;	  /* a run is several handoffs */
	struct writer writer[VOLS][FILES][EPOCHS];
	char bad[200];
};

/* ---- handoff_bus.c; v: volume, n: node ---- */
unsigned ho_pick(struct world *w, unsigned n);
void ho_violated(struct world *w, const char *text, unsigned node);
void ho_trace(const struct world *w, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
const uint8_t *ho_uuid(unsigned v);
bool ho_all_ours(const struct world *w, unsigned v);
void ho_hosts(struct world *w); /* makes the tables */
void ho_send_msg(struct world *w, unsigned from, const struct csv_ho_msg *m);
void ho_send_ranges(struct world *w, unsigned v, unsigned from, bool held);
void ho_expect(struct world *w); /* a commit was asked for on the source */
void ho_deliver(struct world *w);
void ho_pop_bus(struct world *w);
void ho_out(struct world *w, unsigned v, unsigned n);
void ho_out_everywhere(struct world *w, unsigned n);
void ho_lockd_back(struct world *w, unsigned n);
enum ho_blow { HO_END_FS, HO_END_LOCKD, HO_CRASH, HO_ISOLATE, HO_BLOWS };
bool ho_strike(struct world *w, enum ho_blow blow, unsigned v, unsigned n); /* false: there is nothing to strike so */
void ho_fault(struct world *w); /* any of them */
void ho_lose_records(struct world *w); /* all csvlockds die; the third node's is back at once */
void ho_recovery(struct world *w, unsigned v, unsigned n);
void ho_give_up_path(struct world *w, unsigned v, unsigned n);
void ho_new_life(struct world *w, unsigned v, unsigned n); /* of who was recovered; of a node that is gone, when all are */

/* ---- handoff_fs.c ---- */
bool ho_all_held(const struct world *w, unsigned v, unsigned n);
void ho_take_order(struct world *w, unsigned v, unsigned n);
void ho_job_step(struct world *w, unsigned v, unsigned n);
bool ho_restart(struct world *w, unsigned v, unsigned n); /* it crashes, and a successor takes over; false: it is dead */
bool ho_go_home(struct world *w, unsigned v, unsigned n); /* false: there was nothing to bring */
bool ho_try_again(struct world *w, unsigned v, unsigned n); /* false: there was nothing to try */
bool ho_follow(struct world *w, unsigned v, unsigned n); /* a step without a record; false: it waits */
void ho_give_up(struct world *w, unsigned v, unsigned n); /* it has waited in vain */
void ho_guest_step(struct world *w, unsigned v, unsigned n);
void ho_third_starts(struct world *w);

/* ---- cover_handoff.c ---- */
const struct sim_table *ho_cover(void); /* of HO_GIVEN */

/* ---- handoff_sweep.c ---- */
bool ho_rarely(struct world *w, unsigned n); /* a fault: by seed once in n times; a sweep tries both */
unsigned ho_any(struct world *w, unsigned n); /* which of n forms a fault takes; a sweep tries all */
#define HO_PLOTS 8u
/*
 * Plays plot 0 .. HO_PLOTS - 1 with every choice of up to `faults` faults.  False: a violation, told in text; its trace
 * goes to `trace` unless that is NULL.  tally: HO_TALLIES counters, of which the outcomes count the runs.
 */
bool ho_sweep(unsigned plot, unsigned faults, char *text, size_t size, uint64_t *tally, FILE *trace);

/* ---- handoff_run.c ---- */
void ho_world_new(struct world *w, uint64_t seed);
void ho_world_free(struct world *w);
void ho_begin_story(struct world *w, unsigned vols); /* the VM runs on the source, whatever was before */
void ho_request(struct world *w, enum csv_ho_request req);
void ho_judge_story(struct world *w); /* all comes to rest, is checked and counted, and the handoff is ended */
/* Runs one seed. False: a violation, told in text. tally: HO_TALLIES counters. trace: NULL, or where it goes. */
bool ho_play(uint64_t seed, char *text, size_t size, uint64_t *tally, struct sim_count *count, FILE *trace);

#endif
