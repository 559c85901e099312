/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The link of a mount to csvlockd: records in, records out, the lock engine on top.
 *
 * Threads: the client's own reads records and never blocks; one thread of the link
 * (`worker`) runs what blocks: fence and replay orders, re-attachment; another (`teller`) what must not wait for these:
 * status, and FENCED.
 *
 * A volume that is out on this node, by whosever decision, is out for the cluster: the connection is closed at once, so
 * that csvlockd has the slot fenced and replayed and the others get its locks; writing has been stopped before
 * (csv_bdev_stop), and what is under way is refused from the fence on.  Afterwards the mount shows up under
 * CSV_ROLE_OUT, so that people see it.
 */
#ifndef CSV_CTL_LINK_H
#define CSV_CTL_LINK_H

#include <pthread.h>

#include "fs/ctl/heartbeat.h"
#include "fs/lock/brl.h"
#include "fs/mount.h"
#include "lib/client/client.h"

/* L11: a request that was taken back.  Its answer may still be on its way, with a number below `seq`. */
struct taken_back {
	struct csv_list link;
	struct csv_res res;
	uint64_t seq;
};

/* What a successor needs to know of the link, in shared memory (restart.c). */
struct csv_link_kept {
	struct csv_msg_welcome welcome;
	uint32_t engine; /* enum csv_lock_engine */
	_Atomic bool out;
};

struct csv_link {
	struct csv_engine engine;         /* first: the lock cache's upcalls come in here */
	struct csv_mount *m;
	struct csv_client *client;        /* replaced by re-attachment; covered by `lock` to send, by the worker to replace */
	struct csv_msg_welcome welcome;
	struct csv_workq *worker;         /* one thread */
	struct csv_workq *teller;         /* one thread; waits for nothing but the adopter's count, and that shortly */
	struct csv_workq *adopter;        /* one thread: takes locks, which orders of the worker may have to free first */
	pthread_mutex_t reading;          /* who holds it keeps the next record in the socket; taken before `lock` */

	pthread_mutex_t answering;        /* held during each upcall to the cache; covers taken_back; before `lock` */
	struct csv_list taken_back;

	pthread_mutex_t lock;
	pthread_cond_t wake;              /* something below changed */
	bool cache_up;                    /* engine.up is set: GRANT and so on go to the cache */
	bool lost, fenced;                /* connection ended; csvlockd said FENCED */
	bool out;                         /* the volume is out: no connection as a member any more */
	bool counting;                    /* the adopter counts free blocks */
	bool viewed;
	struct csv_msg_view view;         /* csvlockd's latest */
	uint64_t isolated;                /* bit n: locks were granted while slot n was out, and it still is (L13) */
	uint64_t seq;                     /* of our requests */
	struct csv_list calls;            /* csv_link_call() that wait for their answer */
	bool has_slot_lock;
	bool has_volume_lock;             /* PR, and the cache does not know yet */
	enum csv_mode volume_bast;        /* that came meanwhile */
	char refusal[200];                /* why csvlockd does not take this mount; empty: it does */
	uint32_t minority_rank;           /* from the grant of `mount` */
	uint64_t key;                     /* registered for the slot that is being taken; 0: none */
	bool slot_written, attach_asked;  /* how far the taking of a slot has come */
	uint64_t sent;                    /* records that go on to the other nodes */
	uint64_t recovered;               /* bit n: we replayed slot n and have not adopted its orphans */
	bool reap;                        /* somebody was out: our own orphans may be free now */
	bool leaving;
	struct csv_heartbeat heartbeat;
	struct csv_link_kept *kept;
	void (*hold)(int fd);             /* gives the keeper its copy of the connection; may be NULL */
	bool inherited;                   /* the worker's: `client` is a crashed csvfs's, and nothing is declared yet */
	_Atomic uint64_t stale_until;     /* records are for that csvfs until the DONE with this number; 0: none is */
	uint64_t taken_over_ns;
	struct csv_handoffs *handoffs;    /* HO_* records go there; NULL: they are kept in `early` */
	struct csv_list early;
	double fence_ms, replay_ms;       /* of our last recovery of another's slot */
	int64_t recovery_sec;
	uint32_t recovery_slot, recovery_incarnation;
	/* the worker's: what was logged last, so that what is tried again and again is not told again and again */
	enum csv_err verify_err;          /* of our last look at the slot table */
	struct csv_told {
		bool told;
		uint32_t incarnation;
		enum csv_err err;
	} fence_told[CSV_SLOTS_MAX], replay_told[CSV_SLOTS_MAX];
	/* the worker's (fence.c) */
	uint64_t fenced_life[CSV_SLOTS_MAX]; /* the incarnation plus 1; 0: none */
	uint64_t writes_end_ns;              /* until when a write of any of them may still land */
};

/* A link without a connection. */
enum csv_err csv_link_new(struct csv_mount *m, struct csv_link **l);
/* Connects, checks cluster and quorum. NOCLUSTER, OTHERCLUSTER, NOQUORUM, ... */
enum csv_err csv_link_open(struct csv_mount *m, struct csv_link **l, struct csv_why *why);
void csv_link_close(struct csv_link *l);
/* Sends a record; NOTCONN while csvlockd is lost. */
enum csv_err csv_link_send(struct csv_link *l, const struct csv_msg *msg);
/* The volume is out: closes the connection. Any thread; does not block. */
void csv_link_out(struct csv_link *l);
/* The mount is open: GRANT and so on go to the cache. What came too early for it is done now. */
void csv_link_up(struct csv_link *l);
/*
 * Sends and waits for the answer with the same seq (msg becomes the answer); TIMEOUT, NOTCONN, FENCED, WITHDRAWN. Not in
 * the client's thread.  Here and below it waits for timeout_ms and as long as corosync needs to notice a death.
 */
enum csv_err csv_link_call(struct csv_link *l, struct csv_msg *msg, unsigned timeout_ms);
/* Whether csvlockd's latest view has a mount in the slot, alive or still to be recovered. */
bool csv_link_slot_taken(struct csv_link *l, uint32_t slot);
/* Waits until fn(view) holds. */
enum csv_err csv_link_wait_view(struct csv_link *l, bool (*fn)(const struct csv_msg_view *v, void *arg), void *arg,
				unsigned timeout_ms);

/* ---- fence.c: orders of csvlockd, run in the worker ---- */
void csv_fence_order(struct csv_link *l, const struct csv_msg *order);
void csv_replay_order(struct csv_link *l, const struct csv_msg *order);
/*
 * The superblock as it is now, for looking at what others have written: m->sb is that of our mount, and the volume may have
 * been changed since.  Reads from the LUN.  FEATURE: the volume now has a feature that this version does not know, so it
 * must not replay a journal; *sb still serves for fencing.
 */
enum csv_err csv_link_super(struct csv_mount *m, struct csv_super *sb);
/* csvlockd says that our slot is out. Any thread. */
void csv_fenced_order(struct csv_link *l);
void csv_link_hello(const struct csv_mount *m, struct csv_msg_hello *h);
enum csv_err csv_link_start(struct csv_link *l); /* from now on records are read */

void csv_link_adopt(struct csv_link *l); /* in the adopter */

/* The mount takes part in handoffs from now on / no more (NULL). */
void csv_link_handoffs(struct csv_link *l, struct csv_handoffs *hs);

void csv_link_fill_slot(struct csv_msg_slot *to, const struct csv_slot *s);
/*
 * Tells csvlockd of each slot that is not clean on disk and not alive in its view in that incarnation, and of each that
 * is alive there and over on disk (compare.c); of how many, in *found.  FENCED: our own is over.
 */
enum csv_err csv_link_tell_slots(struct csv_link *l, unsigned *found, struct csv_why *why);
/* The same, repeated until csvlockd's view has every slot that is not clean. TIMEOUT: it has not taken one. */
enum csv_err csv_link_report_slots(struct csv_link *l, struct csv_why *why);
#define CSV_LINK_LOOKS_MAX 100u /* at the slot table, by a mounter */
#define CSV_LINK_LOOK_PAUSE_MS 200

/* ---- foreign.c ---- */
/* OTHERCLUSTER: a node of another cluster with the same name has the volume mounted, and there is no `takeover`. */
enum csv_err csv_link_refuse_foreign(struct csv_link *l, struct csv_why *why);

/* ---- slot.c: the slot block and the reservation key of this mount, under `mount` ---- */
/* Registers the key of the next life of the slot *s, which gets its incarnation and key; the reservation stands. */
enum csv_err csv_link_claim(struct csv_link *l, struct csv_slot *s, struct csv_why *why);
/* Nobody has the volume mounted and no slot is clean: fences them all and replays *s, which is claimed. */
enum csv_err csv_link_rescue(struct csv_link *l, struct csv_slot *s, struct csv_why *why);
/* Writes the block of the claimed slot: live. Afterwards nobody who is out can write it any more, and it is ours. */
enum csv_err csv_link_settle_in(struct csv_link *l, struct csv_slot *s, struct csv_why *why);
/* A claim that came to nothing: the slot is clean again if it was written, the key is removed. */
void csv_link_unclaim(struct csv_link *l);

/* ---- link_jobs.c: what may block ---- */
/* Queues a copy of FENCE, REPLAY or DIRTY for the worker, of STATUS or FENCED for the teller.  NULL: csvlockd is lost. */
void csv_link_give_job(struct csv_link *l, const struct csv_msg *msg);
/*
 * With each view.  If the volume is open and not frozen: has the orphans of slots that we replayed taken over, and ours
 * freed if they had been open on a node that was out.
 */
void csv_link_adopt_later(struct csv_link *l);
/* Waits until the worker and the teller have done what they were given so far. */
void csv_link_settle(struct csv_link *l);
/*
 * Whether something that csvlockd asked for may still be begun.  Not while unmounting (BUSY): it could run beside our own
 * last writes, and outlive our key (F4).  Not for a connection that is lost (NOTCONN): REATTACH will say that nothing of
 * it is outstanding.  Not when we are out ourselves.
 */
enum csv_err csv_link_may_obey(struct csv_link *l);

/* ---- link_engine.c ---- */
extern const struct csv_engine_ops csv_link_engine_ops; /* of csv_link.engine */
/* Passes a BAST on, or a GRANT or DENY whose request was not taken back (L11). `answering` is held. */
void csv_link_answer_cache(struct csv_link *l, struct csv_res res, const struct csv_msg *msg);
void csv_link_forget_requests(struct csv_link *l); /* when the link is closed */

/* ---- link_volume.c: volume.0 ---- */
/* A BAST for it. lock held. */
void csv_link_note_volume_bast(struct csv_link *l, enum csv_mode wanted);
/* The mount has had it (PR) since before the cache was there: the first time the cache gets that. False: it has not. */
bool csv_link_hand_volume_over(struct csv_link *l);

/* ---- restart.c ---- */
void csv_link_connected(struct csv_link *l); /* `client` and `welcome` are new.  lock held */

/* ---- reattach.c ---- */
void csv_link_lost(struct csv_link *l); /* in the worker */

#endif
