/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the files of the machine share: the machine itself, its local part, and who calls whom. */
#ifndef CSV_LOCKD_CORE_H
#define CSV_LOCKD_CORE_H

#include "lib/base/log.h"
#include "lockd/core/handoff.h"
#include "lockd/core/machine.h"
#include "lockd/core/msg.h"
#include "lockd/core/quorum.h"
#include "lockd/core/state.h"

/* How far the forming of a view is. */
enum csv_phase {
	CSV_PHASE_NONE,	   /* not in the group */
	CSV_PHASE_START,   /* CONF seen, no START yet */
	CSV_PHASE_HELLO,   /* START seen, HELLOs are being collected */
	CSV_PHASE_LOADING, /* formed, but our state is still on its way; operations are kept for later */
	CSV_PHASE_FORMED,
	CSV_PHASE_EVICTED, /* the others go on without us: the end of this machine */
};

/* Why a node whose csvlockd is not in the group is not waited for either. */
enum csv_absence {
	CSV_NODE_HERE,	  /* it may be: only its csvlockd is missing, if that */
	CSV_NODE_EVICTED, /* its csvlockd hangs; its corosync, and so its DLM, may go on */
	CSV_NODE_LEFT,	  /* it has left corosync's ring, and the DLM's lockspaces with it */
};

struct csv_absent {
	uint32_t nodeid;
	enum csv_absence how;
};

/* What a member said in its HELLO. */
struct csv_hello {
	bool here;
	bool has_state, cont;
	uint64_t gen, chain;
	uint8_t version_min, version;
};

/* A message kept: an own operation until it is delivered, or a foreign one until the state is loaded. */
struct csv_kept {
	struct csv_list link;
	uint32_t sender;
	size_t len;
	uint8_t data[];
};

/* A lock as the local csvfs sees it: what was granted to it, less what it has given up. */
struct csv_hold {
	struct csv_omap_node node;
	struct csv_res res;
	enum csv_mode held;
	enum csv_mode want; /* NL: asks for nothing */
	uint32_t flags;
	uint64_t seq; /* of the request */
	/* restart.c: */
	enum csv_mode wanted;	/* the strongest BAST that the csvfs was sent */
	enum csv_mode declared; /* by the successor */
	/* waits.c: */
	bool waits;	     /* is in csv_local.waiting; it may have ended since */
	bool beaten;	     /* a beat has come since */
	unsigned waited_ms;  /* at least */
	unsigned tell_ms;    /* when it has waited for so long, it is logged */
	struct csv_list wait; /* in csv_local.waiting */
	/* dlm.c: */
	bool asked;	    /* the DLM was */
	enum csv_mode got;  /* and has granted this, which is not told yet; or NL */
	enum csv_mode bast; /* strongest want since; told behind the grant */
	struct csv_list late; /* in csv_local.late: to be asked or told */
	bool is_late;
};

/* A question of its replay that the members are asked (inuse.c). */
struct csv_question {
	bool open;
	uint64_t number; /* in the messages */
	uint64_t seq;	 /* of the csvfs's IN_USE */
	struct csv_msg_lock lock;
	uint64_t told; /* bit i: state.member[i] has answered */
};

struct csv_brl_ask {
	struct csv_list link;
	struct csv_msg msg; /* not answered yet */
	bool cancelled;
};

enum csv_local_phase {
	CSV_LOCAL_JOINED,      /* connected, no slot */
	CSV_LOCAL_ATTACHING,   /* ATTACH on its way */
	CSV_LOCAL_DECLARING,   /* REATTACH came, DECLARED did not yet */
	CSV_LOCAL_REATTACHING, /* declaration on its way */
	CSV_LOCAL_ATTACHED,
	CSV_LOCAL_DETACHED,
	CSV_LOCAL_FENCED, /* its slot is out, or it is closed: nothing of it counts any more */
};

/* After a crash of the csvfs (restart.c).  This is independent of its phase. */
enum csv_restart {
	CSV_RESTART_NONE,
	CSV_RESTART_WAITING,   /* RESTART came */
	CSV_RESTART_DECLARING, /* and REATTACH, to a member that knows the mount's locks */
};

enum csv_order_kind { CSV_ORDER_NONE, CSV_ORDER_FENCE, CSV_ORDER_REPLAY };
struct csv_order {
	enum csv_order_kind kind;
	uint32_t incarnation, round;
	uint64_t confirm_seq, confirm_op; /* of a CONFIRM that waits, and of its SYNC; 0: none */
	bool held; /* not passed to the csvfs yet: it restarts, or corosync on this node does not confirm quorum */
};

/* A csvfs connected to this member. At most one of a volume that is not FENCED. */
struct csv_local {
	struct csv_list link;
	uint64_t id; /* the daemon's */
	enum csv_local_phase phase;
	uint8_t uuid[16];
	char name[CSV_VOLNAME_MAX + 1];
	struct csv_msg_slot slot; /* its own */
	uint64_t attach_seq;
	bool tell_attached;    /* REATTACHING: it waits for ATTACHED */
	bool redeclare;	       /* state was lost: declare as soon as no order is outstanding */
	bool claiming;	       /* the DLM's engine has not answered CLAIMED yet */
	uint64_t detach_seq;   /* not 0: DETACH asked */
	uint64_t verify_seq;   /* not 0: asked to compare the slot table */
	uint32_t verify_round; /* that asking's */
	unsigned orders;       /* outstanding */
	struct csv_order order[CSV_SLOTS_MAX];
	uint64_t dirty; /* slots that it found dirty and that are not recovered yet */
	uint64_t over;  /* of these: a life that is over on disk; else one that is not clean */
	struct csv_msg_slot dirty_slot[CSV_SLOTS_MAX];
	char lu[CSV_LU_NAME_SIZE];  /* as its HELLO says: its LUN */
	enum csv_lock_engine wants; /* the same */
	bool can_dlm;
	bool again; /* it has been attached before: it will declare what it holds */
	enum csv_lock_engine engine; /* the volume's, once it is decided; AUTO before */
	struct csv_omap holds;
	struct csv_list late;	   /* csv_hold.late */
	struct csv_list waiting;   /* csv_hold.wait, by age */
	struct csv_question question; /* one at a time: a replay waits for its answer */
	struct csv_brl_table *brl; /* what it has; node 0 */
	struct csv_list brl_asks;
	unsigned pings; /* of the group, since its last answer */
	bool blind;	/* it is of a release that reads no heartbeats */
	bool viewed;
	struct csv_msg_view view; /* last one sent */
	struct csv_ho_msg *ho;	  /* answer to a handoff order, as far as it came; or NULL */
	enum csv_restart restart;
	uint64_t restart_timer;
	struct csv_brl_table *declared_brl; /* by the successor; NULL unless it restarts */
};

enum csv_timer_kind { CSV_TIMER_EXPIRE, CSV_TIMER_RETRY, CSV_TIMER_VERIFY };
struct csv_timer {
	struct csv_list link;
	uint64_t id;
	enum csv_timer_kind kind;
	uint8_t uuid[16];
	uint32_t slot, episode;
	unsigned waited_ms, step_ms; /* EXPIRE: the time that has counted, and the time until it fires again */
};

struct csv_machine {
	struct csv_machine_cfg cfg;
	struct csv_actions *out; /* of the step that runs */

	enum csv_phase phase;
	unsigned nconf; /* the configuration less those evicted since its CONF, by nodeid */
	uint32_t conf[CSV_NODES_MAX];
	unsigned silent[CSV_NODES_MAX];	 /* own beats that came back since the last message of conf[i] */
	uint64_t against[CSV_NODES_MAX]; /* bit j: conf[j] has voted to evict conf[i] */
	unsigned nevicted; /* since the CONF, and silent since */
	uint32_t evicted[CSV_NODES_MAX];
	bool alone;			 /* nobody else was in the CONF */
	bool quorate;	/* of the view; while one is formed, an estimate by the votes of conf */
	struct csv_quorum quorum;
	unsigned nabsent; /* nodes that are not waited for, until their csvlockd is in the group again */
	struct csv_absent absent[CSV_NODES_MAX];
	unsigned version; /* of messages in this view, or the one that is being formed */
	char refused[160]; /* why this node's csvlockd has no place in the group; empty: it has */
	uint64_t start;			       /* the START that counts; becomes the view's name */
	bool answered;			       /* our HELLO for it is sent */
	struct csv_hello hello[CSV_NODES_MAX]; /* of conf[i] */
	uint64_t starts;		       /* own STARTs sent */
	uint64_t beats, beat_back;	       /* own BEATs sent; the last one that came back */
	bool beat_missed;		       /* the last one is overdue: corosync orders nothing */
	uint64_t beat_timer;		       /* 0: not set yet */

	bool has_state;
	struct csv_state state;

	struct csv_list fifo; /* own operations not delivered yet, csv_kept */
	uint64_t op_seq;
	uint64_t unheard;   /* bit i: conf[i] has the state that goes on, and may still give grants back (pending.c) */
	uint64_t applied;   /* operations of this view */
	struct csv_wbuf bundle; /* being filled, within one step; else empty */
	uint64_t synced;    /* own operations sent so far say more than this - 1 */
	uint64_t confirmed; /* those that came back say more than this - 1 (pending.c) */
	struct csv_list pending;
	struct csv_wbuf load; /* snapshot so far */
	struct csv_list late; /* LOADING: operations delivered, csv_kept */

	struct csv_list locals;
	uint64_t next_seq; /* of records we start */
	bool orders_held;  /* some csv_order.held may be set */
	unsigned nlate;	   /* csv_hold.is_late, of all */
	unsigned nexpelled; /* fences that have succeeded, in any line that this machine has been in */
	struct csv_expelled expelled[CSV_NODES_MAX];
	struct csv_ho_msg *ho_armed[CSV_HANDOFF_ARMED];
	struct csv_handoff_replies ho_replies; /* for the daemon to fetch */
	struct csv_ho_msg *ho_wants[CSV_HANDOFF_WANTS];
	uint8_t ho_until_id[CSV_HO_ID];	       /* the last commit that was asked for here, */
	uint64_t ho_until_ns;		       /* and until when its csvfs may begin it: csv_msg_ho.until_ns */
	struct csv_list timers;
	uint64_t next_timer;
	bool view_dirty; /* some csv_msg_view may have changed */
	uint64_t news;	 /* how often it was */
};

/* ---- machine.c ---- */
void csv_nodes_set(struct csv_machine *m, const struct csv_machine_cfg *cfg); /* takes its node list and two_node */

/* ---- actions.c ---- */
void csv_act_send(struct csv_machine *m, const void *data, size_t len);
void csv_act_client(struct csv_machine *m, uint64_t client, const struct csv_msg *msg);
void csv_act_close(struct csv_machine *m, uint64_t client);
void csv_act_rejoin(struct csv_machine *m);
void csv_act_timer(struct csv_machine *m, uint64_t timer, unsigned ms);
void csv_act_dlm(struct csv_machine *m, const struct csv_dlm_order *order);
void csv_act_kill(struct csv_machine *m, uint32_t nodeid);
void csv_act_log(struct csv_machine *m, enum csv_log_level level, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- send.c: own messages ---- */
void csv_msg_begin(struct csv_wbuf *w, enum csv_group_kind kind, uint64_t vid, uint64_t seq);
bool csv_msg_header(struct csv_rbuf *r, struct csv_group_hdr *h);
/* Starts an operation on a volume: header and uuid. To be ended by csv_send_submit(), which takes w. */
struct csv_wbuf csv_send_begin(struct csv_machine *m, enum csv_group_kind kind, const uint8_t *uuid);
void csv_send_submit(struct csv_machine *m, struct csv_wbuf *w);
/* The operations that are submitted between these two calls, which must be LOCKs, share one multicast if the view can. */
void csv_bundle_begin(struct csv_machine *m);
void csv_bundle_end(struct csv_machine *m);
void csv_fifo_resend(struct csv_machine *m);
void csv_fifo_delivered(struct csv_machine *m, uint64_t seq);
bool csv_fifo_has(const struct csv_machine *m, uint64_t seq); /* this operation is still on its way */
void csv_fifo_clear(struct csv_machine *m);
void csv_kept_add(struct csv_list *list, uint32_t sender, const void *data, size_t len);
void csv_kept_clear(struct csv_list *list);

/* ---- view.c ---- */
void csv_view_conf(struct csv_machine *m, const struct csv_event *ev);
void csv_view_start(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);
void csv_view_hello(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);
void csv_view_formed(struct csv_machine *m); /* our state is that of the view: go on */
void csv_view_down(struct csv_machine *m, const struct csv_event *ev);
void csv_view_evict(struct csv_machine *m, unsigned at); /* conf[at] counts as gone from here on */
int csv_view_index(const struct csv_machine *m, uint32_t nodeid); /* in conf; -1: it is not there */
void csv_view_begin(struct csv_machine *m);  /* the view ends; all members call this at the same place in the order */
void csv_view_answer(struct csv_machine *m); /* sends QUORUM and HELLO for the START that counts, if they are due */
void csv_view_remove(struct csv_machine *m, unsigned at); /* conf[at]; the forming has to begin again */

/* ---- version.c ---- */
enum csv_versions {
	CSV_VERSIONS_MEET,    /* m->version is known to all of the configuration */
	CSV_VERSIONS_REFUSED, /* some were removed from it */
	CSV_VERSIONS_NONE,    /* this node forms no view before the next CONF */
};
/* All HELLOs are there. Bit i of in_line: conf[i] has the state that goes on; 0: nobody has any. */
enum csv_versions csv_versions_agree(struct csv_machine *m, uint64_t in_line);

/* ---- evict.c ---- */
void csv_evict_conf(struct csv_machine *m);		  /* the configuration has changed */
/* A message of a member. False: it was evicted, and nothing of it counts. */
bool csv_evict_alive(struct csv_machine *m, uint32_t sender);
unsigned csv_evict_limit(const struct csv_machine *m); /* beats that make a member silent */
void csv_evict_accuse(struct csv_machine *m);		  /* votes against who is silent */
bool csv_evict_timer(struct csv_machine *m, uint64_t timer); /* false: not ours */
void csv_evict_beat(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);
void csv_evict_vote(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);

/* ---- pending.c: what is granted is told when it cannot be taken back ---- */
void csv_pending_add(struct csv_machine *m, const struct csv_local *c, const struct csv_msg *msg);
void csv_pending_run(struct csv_machine *m, bool may_sync);
/* Gives back what cannot be told yet, and then sends GIVEN_BACK. */
void csv_pending_give_back(struct csv_machine *m);
void csv_pending_clear(struct csv_machine *m);

/* ---- transfer.c ---- */
void csv_transfer_send(struct csv_machine *m);
void csv_transfer_piece(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);

/* ---- apply.c: operations in order ---- */
void csv_apply(struct csv_machine *m, uint32_t sender, const void *data, size_t len);
/* Everything that follows from the state as it is now: orders, grants, records to csvfs. Same on all members. */
void csv_settle(struct csv_machine *m, struct csv_space *sp);

/* ---- mount.c ---- */
void csv_mount_node_gone(struct csv_machine *m, uint32_t nodeid);
void csv_slot_out(struct csv_machine *m, struct csv_space *sp, uint32_t slot, enum csv_out_reason why);
void csv_slot_free(struct csv_machine *m, struct csv_space *sp, uint32_t slot);
void csv_mount_expect(struct csv_machine *m, struct csv_space *sp);
void csv_mount_expect_all(struct csv_machine *m, struct csv_space *sp); /* before a mount takes its slot */
void csv_mount_forget_earlier(struct csv_machine *m, struct csv_space *sp, uint32_t slot, uint32_t incarnation);
void csv_mount_seen_again(struct csv_machine *m);
void csv_mount_compare(struct csv_machine *m, struct csv_space *sp, uint32_t slot); /* it compares the slot table */

/* Each operation's handler: parses all before it changes anything; false: malformed. sp may be NULL for JOIN and
 * REATTACH. */
typedef bool (*csv_apply_fn)(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_gone(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_attach(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_seen(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_detach(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_dirty(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_expire(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_give_up(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_over(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_verify(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_verified(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);

/* ---- declare.c ---- */
bool csv_apply_reattach(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_declare(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_declare_brl(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_declared(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
/* Sends a local csvfs's holdings. */
void csv_declare_local(struct csv_machine *m, struct csv_local *c);
/* Tells the group that the DLM has its locks, unless that is still unknown or another declaration is due. */
void csv_declare_confirmed(struct csv_machine *m, const struct csv_local *c);
/* After the state was exchanged for another one: every local csvfs declares again, or is closed if it has no slot. */
void csv_declare_all(struct csv_machine *m);
/* Those who had to answer orders first, and have. */
void csv_declare_waiting(struct csv_machine *m);

/* ---- restart.c ---- */
bool csv_restart_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg); /* false: not ours */
bool csv_restart_timer(struct csv_machine *m, uint64_t timer);					/* the same */
/* ---- restart_ranges.c ---- */
void csv_restart_cancel_ranges(struct csv_machine *m, struct csv_local *c);
void csv_restart_settle_ranges(struct csv_machine *m, struct csv_local *c);

/* ---- lockd/engine/cpg_space.c: locks ---- */
bool csv_apply_lock(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_unlock(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
/* Looks at every resource with waiters again. */
void csv_space_kick(struct csv_machine *m, struct csv_space *sp);
void csv_rsb_run(struct csv_machine *m, struct csv_space *sp, struct csv_rsb *r);
/* A declared lock becomes a holder; false: it conflicts with another holder. */
bool csv_space_declare(const struct csv_machine *m, struct csv_space *sp, struct csv_place *p, struct csv_res res, enum csv_mode mode);
/* J6: does a mount that is not fenced hold res so that it may be writing its blocks? Mode, NL: no. */
enum csv_mode csv_space_in_use(const struct csv_space *sp, struct csv_res res);

/* ---- dlm.c: volumes whose locks are the kernel DLM's ---- */
/* The engine of a csvfs that mounts. False: it cannot have what it wants; why, and *sp is as it was. */
/* ---- lun.c ---- */
/* Both are known and not the same. */
bool csv_lu_differ(const char *one, const char *other);
/*
 * A mount from the LUN `lu` (empty: not known) is to be added to those of the volume.  Who comes first says which LUN it is.
 * False: it is another one's, and *why (static) says so.
 */
bool csv_lun_decide(struct csv_space *sp, const char *lu, const char **why);

bool csv_engine_decide(struct csv_space *sp, enum csv_lock_engine wants, bool can_dlm, const char **why);
bool csv_dlm_routed(const struct csv_local *c, struct csv_res res); /* this lock is the DLM's */
/* A csvfs of ours is about to mount, or to go on in another line of state. */
void csv_dlm_open(struct csv_machine *m, const struct csv_local *c, const struct csv_space *sp);
void csv_dlm_ask(struct csv_machine *m, struct csv_local *c, struct csv_hold *h);
/* It has only mode now; h is as it was before. */
void csv_dlm_give(struct csv_machine *m, struct csv_local *c, const struct csv_hold *h, enum csv_mode mode);
void csv_dlm_claim(struct csv_machine *m, struct csv_local *c);
/* A life of this node (nodeid is ours, or nothing happens) has nothing any more. */
void csv_dlm_place_gone(struct csv_machine *m, const struct csv_space *sp, uint32_t nodeid);
/* A life of a node is recovered. If nobody is there to drop its locks in the DLM, the node has to leave it. */
void csv_dlm_recovered(struct csv_machine *m, const struct csv_space *sp, uint32_t nodeid);
void csv_dlm_evicted(struct csv_machine *m); /* the same for those who were evicted, if a volume has the DLM */
void csv_dlm_said(struct csv_machine *m, const struct csv_dlm_saying *ev);
void csv_dlm_run(struct csv_machine *m); /* asks and tells what had to wait */

/* ---- waits.c: requests that wait long are logged ---- */
void csv_wait_begin(struct csv_local *c, struct csv_hold *h); /* h asks from now on */
void csv_wait_end(struct csv_hold *h);
void csv_waits_beat(struct csv_machine *m); /* each cfg.beat_ms */

/* ---- inuse.c ---- */
void csv_inuse_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg);
bool csv_apply_ask(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_tell(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
void csv_inuse_again(struct csv_machine *m); /* a new view: what was asked is asked again by who wants to know */

/* ---- expel.c ---- */
bool csv_apply_expel(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);
bool csv_is_expelled(const struct csv_state *s, uint32_t nodeid);
void csv_expelled_forget(struct csv_machine *m, uint32_t nodeid); /* it mounts anew */
void csv_expelled_note(struct csv_machine *m);   /* after each step: remembers the fences that have succeeded */
void csv_expelled_recall(struct csv_machine *m); /* a view is formed: what another line of state must know, too */

/* ---- isolation.c ---- */
void csv_isolation_ping(struct csv_machine *m); /* the group orders messages: tells each csvfs */
void csv_isolation_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg_heartbeat *beat);
bool csv_isolation_applies(const struct csv_machine *m, const struct csv_space *sp);
/* Whether this member leaves the volume's lost slots to their heartbeats. */
bool csv_isolation_waits(struct csv_machine *m, const struct csv_space *sp);
void csv_isolation_give_up(struct csv_machine *m, const struct csv_space *sp, uint32_t slot, enum csv_out_reason why);
bool csv_apply_filter(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);

/* ---- recover.c ---- */
void csv_recover_confirm(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg); /* takes CONFIRM */
void csv_recover_confirmed(struct csv_machine *m); /* after each step: answers it when that is due */
void csv_recover_run(struct csv_machine *m, struct csv_space *sp);
void csv_recover_release(struct csv_machine *m); /* passes on or drops the orders that are held */
bool csv_recover_busy(const struct csv_space *sp); /* some order is outstanding */
/* A replay is due, and the recoverer has to compare the slot table first. */
bool csv_recover_compares(const struct csv_machine *m, const struct csv_space *sp);
void csv_recover_compared(struct csv_machine *m, struct csv_space *sp, enum csv_err err); /* the result of that */
bool csv_recover_failed(const struct csv_space *sp);
uint32_t csv_recover_fails(const struct csv_space *sp); /* of the slot out that has failed least */
bool csv_slot_fenced(const struct csv_slot *s); /* OUT, and no write of it can land any more */
bool csv_apply_fenced(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_replayed(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_retry(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);

/* ---- ranges.c ---- */
bool csv_apply_brl(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_brl_drop(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
bool csv_apply_brl_cancel(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r);
/* Enters a range that a mount declares. l->node: its place. */
void csv_ranges_declared(struct csv_machine *m, struct csv_space *sp, const struct csv_brl *l);
void csv_ranges_told(struct csv_local *c, const struct csv_msg *result);
bool csv_ranges_in_dispute(const struct csv_space *sp); /* a declared range waits for the thaw */
void csv_ranges_kick(struct csv_machine *m, struct csv_space *sp);
struct csv_brl csv_brl_of(const struct csv_msg_brl *b);
void csv_brl_put(struct csv_wbuf *w, const struct csv_brl *l);
bool csv_brl_get(struct csv_rbuf *r, struct csv_brl *l);

/* ---- handoff.c ---- */
void csv_handoff_deliver(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);

/* ---- timers.c ---- */
void csv_timers_arm(struct csv_machine *m, struct csv_space *sp);
/* Forgets the timers of the node's lost slots, so that csv_timers_arm() starts them again. */
void csv_timers_renew(struct csv_machine *m, const struct csv_space *sp, uint32_t nodeid);
/* The lost slot has had its re-attach time, or its node is gone. */
bool csv_timers_overdue(const struct csv_machine *m, const struct csv_space *sp, uint32_t slot);
void csv_timer_fired(struct csv_machine *m, uint64_t id);
void csv_timers_clear(struct csv_machine *m);
void csv_expire_down(struct csv_machine *m); /* slots of nodes known to be gone need not be waited for */
enum csv_absence csv_node_absence(const struct csv_machine *m, uint32_t nodeid);
void csv_node_set_absence(struct csv_machine *m, uint32_t nodeid, enum csv_absence how);

/* ---- client.c: records of local csvfs ---- */
void csv_client_record(struct csv_machine *m, uint64_t client, const struct csv_msg *msg);
void csv_client_gone(struct csv_machine *m, uint64_t client);
void csv_locals_clear(struct csv_machine *m);
void csv_local_join(struct csv_machine *m, struct csv_local *c);
void csv_protocol_error(struct csv_machine *m, struct csv_local *c, uint64_t seq, const char *what);
/* These four act as if the csvfs had sent UNLOCK, BRL_SET or BRL_TEST, BRL_CANCEL, or had closed.  The first may free h. */
void csv_local_unlock(struct csv_machine *m, struct csv_local *c, struct csv_hold *h, enum csv_mode mode);
void csv_local_range(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg);
void csv_local_cancel_range(struct csv_machine *m, const struct csv_local *c, struct csv_brl_ask *a);
void csv_local_submit_gone(struct csv_machine *m, const struct csv_local *c);
/* Closes the connection, and has the slot recovered.  csv_local_close() alone leaves the slot as it is. */
void csv_local_put_out(struct csv_machine *m, struct csv_local *c, const char *why);
/* ATTACH, DIRTY or OVER. */
void csv_slot_submit(struct csv_machine *m, const uint8_t *uuid, enum csv_group_kind kind, const struct csv_msg_slot *s,
		     uint64_t seq);
/* Says again what it has asked for and was not answered. */
void csv_local_resubmit(struct csv_machine *m, struct csv_local *c);
/* Repeats each DIRTY that the state has ignored, because it was recovering an earlier life of that slot. */
void csv_local_report_again(struct csv_machine *m, struct csv_local *c);
/* Gives back a grant that the csvfs has not been told, and repeats its request. */
void csv_local_request_again(struct csv_machine *m, struct csv_local *c, const struct csv_hold *h);
/* The same for the byte range of request `seq`.  False: that request has gained nothing that could be given back. */
bool csv_local_range_again(struct csv_machine *m, struct csv_local *c, uint64_t seq);
/* The `seq` of a range that no csvfs has requested, and that gets no answer. */
#define CSV_BRL_NO_REQUEST UINT64_MAX

/* ---- local.c: what we know of them, and telling them ---- */
struct csv_local *csv_local_by_id(struct csv_machine *m, uint64_t id);
struct csv_local *csv_local_of(struct csv_machine *m, const uint8_t *uuid); /* the one that counts */
/* The csvfs of a place, if it is ours. */
struct csv_local *csv_local_at(struct csv_machine *m, const struct csv_space *sp, const struct csv_place *p);
struct csv_local *csv_local_new(struct csv_machine *m, uint64_t id, const struct csv_msg_hello *h);
void csv_local_free(struct csv_machine *m, struct csv_local *c);
bool csv_msg_lock_sound(const struct csv_msg_lock *l);
void csv_msg_lock_fill(struct csv_msg_lock *l, struct csv_res res, enum csv_mode mode);
struct csv_hold *csv_hold_find(const struct csv_local *c, struct csv_res res);
struct csv_hold *csv_hold_make(struct csv_local *c, struct csv_res res);
void csv_hold_put(struct csv_machine *m, struct csv_local *c, struct csv_hold *h); /* frees it if it says nothing */
void csv_holds_free(struct csv_machine *m, struct csv_local *c);
void csv_local_error(struct csv_machine *m, struct csv_local *c, uint64_t seq, enum csv_err err, const char *fmt, ...)
    __attribute__((format(printf, 5, 6)));
/* Sends msg as a BAST for h, in msg->lock.mode. */
void csv_local_bast(struct csv_machine *m, const struct csv_local *c, struct csv_hold *h, const struct csv_msg *msg);
void csv_local_done(struct csv_machine *m, struct csv_local *c, uint64_t seq);
void csv_local_fenced(struct csv_machine *m, struct csv_local *c);
void csv_local_close(struct csv_machine *m, struct csv_local *c, const char *why);
/* Sends VIEW to every local csvfs whose view differs from the last one sent. */
void csv_views_flush(struct csv_machine *m);

const char *csv_node_name(const struct csv_machine *m, uint32_t nodeid);

#endif
