/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The LUN guard: the decisions of rule F2 and the state of the path, for every back end.  guard.c has the steps and the
 * proof.  A back end supplies the commands (struct csv_guard_ops), holds and resends its requests, and does the waiting.
 */
#ifndef CSV_LIB_BDEV_GUARD_H
#define CSV_LIB_BDEV_GUARD_H

#include "lib/bdev/bdev.h"

struct csv_scsi_port;

#define CSV_GUARD_NO_OWNER_MS 30000u /* the path timeout if no owner gives one */
#define CSV_GUARD_BACKOFF_MIN_MS 100u
#define CSV_GUARD_BACKOFF_MAX_MS 2000u
#define CSV_GUARD_RELAYS 3u	     /* relays that are tried before the direct path has its next turn */
#define CSV_GUARD_HOLD_MIN_MS 2000u  /* how long the direct path must work before redirected I/O returns to it */
#define CSV_GUARD_HOLD_MAX_MS 64000u /* and the most, for a path that keeps failing */
#define CSV_GUARD_REFUSED "the LUN refuses this host's writes though it is registered"
#define CSV_GUARD_KEY_GONE "this host's reservation key is gone"
#define CSV_GUARD_MISREAD "the array put another LUN in this one's place without a report, and reads may have reached it"
#define CSV_GUARD_DROPS_FRAMES "the path to the target drops large frames; check the MTU of its ports"
/* After so long without a request, the LUN is confirmed before the next (F9).  Two runs of tgtadm swap a LUN in 1.2 ms. */
#define CSV_GUARD_IDLE_MS 250u
#define CSV_GUARD_GAP_MS 1u /* the same with the quick check, on a mount's device */
#define CSV_GUARD_WINDOW_TRIPS 4u /* see struct csv_answers; this bounds the cost of the checks on a slow path */
/* A request that has lost so many sessions or paths shows that they do not work, even if logins succeed. */
#define CSV_GUARD_STUCK_LOSSES 2u

/* Flags: why requests wait until the LUN is confirmed (F9). */
enum csv_confirm {
	CSV_CONFIRM_FULLY = 1,   /* a sign of a change, or CSV_GUARD_IDLE_MS */
	CSV_CONFIRM_QUICKLY = 2, /* CSV_GUARD_GAP_MS */
};

/*
 * F9: a LUN can be swapped between a check and the request that follows it.  So a check follows every answer, and one
 * begins at most once in a window: CSV_GUARD_GAP_MS and CSV_GUARD_WINDOW_TRIPS round trips.
 *
 * Some answers have their check at once, and count only when it has confirmed the LUN and the device's generation is still
 * the one in which the request was sent.  Otherwise the request is sent again.  These are the answers to CSV_IO_FINAL,
 * and all that follow a sign of a change or a silence of a window.
 *
 * Other answers are passed on before their check.  Such a write still has its copy, and a check that fails makes the
 * generation grow (J4).  A read cannot be taken back.  If its check finds another LUN, and the target has reported nothing,
 * the device fails, so that nothing which follows from the wrong data reaches the right LUN.
 */
struct csv_answers {
	uint64_t last_ns;    /* when the LUN last answered a request, or was confirmed */
	uint64_t checked_ns; /* when the last check began */
	uint64_t trip_ns;    /* the shortest time that a confirmation has taken; 0: there was none */
	uint64_t due_ns;     /* when the next check must begin; 0: no answer needs one */
	uint64_t doubt_ns;   /* of the last sign or the first silence; 0: the LUN has been confirmed since */
	uint64_t read_ns;    /* when a read was last passed on; 0: the LUN has been confirmed since, or gave a sign */
};

/* What a check has found behind reads that were passed on, if the target had no report of a change. */
enum csv_misread {
	CSV_MISREAD_NONE,
	CSV_MISREAD_NO_KEY,    /* tgt's LUNs differ only in that.  F2 ends with CSV_GUARD_MISLED if it finds another */
	CSV_MISREAD_OTHER_LUN, /* F2 ends so in any case */
};

/* The result of one attempt to recover the path. */
enum csv_guard_outcome {
	CSV_GUARD_VERIFIED,  /* the slot is live and the key is registered, or the device has no owner */
	CSV_GUARD_FENCED,    /* the slot says that this mount is fenced */
	CSV_GUARD_OTHER_LUN, /* another LUN answers under this name */
	CSV_GUARD_MISLED,    /* another LUN may have answered reads that were passed on */
	CSV_GUARD_ABANDONED, /* the owner left after the key was registered again, and before it judged the slot */
	CSV_GUARD_UNSURE,    /* the LUN answers, but a step failed */
	CSV_GUARD_LOST,      /* the LUN does not answer on this path */
	CSV_GUARD_ROLLBACK,  /* the LUN has lost writes that were durable (J9) */
	CSV_GUARD_BLOCKED,   /* the route works, but the target refuses all hosts until it restarts */
};

/*
 * The transport's steps.  The guard calls them without its own locks.  UNREACH means that the path is lost.  Only the
 * members that are marked optional may be NULL.
 */
struct csv_guard_ops {
	/* Optional: IDENTITY if a path leads to another LUN than the one that was opened. */
	enum csv_err (*check_identity)(struct csv_bdev *dev);
	/* Reads one 4096-byte block, while the device's requests stay held. */
	enum csv_err (*read_block)(struct csv_bdev *dev, uint64_t block, void *buf);
	/* Optional: whether an earlier session may still execute writes.  end_old_session() then aborts them. */
	bool (*has_old_session)(struct csv_bdev *dev);
	enum csv_err (*end_old_session)(struct csv_bdev *dev, uint64_t key);
	/* Optional, instead of that: waits for the writes of a session that a new login has replaced.  key 0: no owner. */
	enum csv_err (*await_old_writes)(struct csv_bdev *dev, uint64_t key);
	enum csv_err (*register_key)(struct csv_bdev *dev, uint64_t key);
	/* Takes the reservation that this device had, if it had one. */
	enum csv_err (*reserve_again)(struct csv_bdev *dev, uint64_t key);
	/* Optional: whether the target refuses all hosts until it restarts. */
	bool (*is_blocked)(struct csv_bdev *dev);
	void (*unregister)(struct csv_bdev *dev);
	/* Optional: runs before the owner hears of the final state FAILED or FENCED. */
	void (*stop)(struct csv_bdev *dev, enum csv_path_state state);
	/* Ends all held requests with err. */
	void (*fail_all)(struct csv_bdev *dev, enum csv_err err);
	const char *lost_without_owner; /* the reason that csv_guard_give_up_if_ownerless() gives */
};

/* Part of a back end's device.  Lock order: `callbacks`, then `lock`. */
struct csv_guard {
	struct csv_bdev *dev;
	const struct csv_guard_ops *ops;
	pthread_mutex_t callbacks;   /* recursive; held while a callback of the owner runs */
	pthread_cond_t *changed;     /* the device's; broadcast whenever the state is set */
	pthread_mutex_t *lock;       /* the device's; covers all below */
	enum csv_path_state state;
	struct csv_bdev_guard owner; /* the mount; changed only with `callbacks` held too */
	bool has_owner, had_owner;
	bool slot_fenced;            /* the owner has judged its slot to be fenced */
	enum csv_misread misread;    /* the back end sets it before it starts F2 */
	bool unconfirmed;            /* step 4 has run, and step 5 has not yet found the slot live */
	bool other_lun;              /* another LUN has answered during this pause */
	uint64_t key;                /* from the last successful pr_register(); 0: not registered */
	bool had_key;                /* `key` has been other than 0 */
	char direct_reason[160];     /* why the direct path was lost last */
	bool redirected;             /* I/O was redirected last, and no return has begun */
	uint64_t returned_ms;        /* when I/O last returned from a relay; 0: never */
	unsigned hold_ms;            /* see csv_guard_next_hold() */
	uint64_t ticked_ms;          /* when the owner last heard that the path is still paused */
	uint64_t outage_seen_ms;     /* when it was last known that no node can use the LUN; 0: never */
	uint64_t writes_end_ms;      /* until when a lost session's writes may still land */
	/* reset_notice.c, without a lock: */
	uint64_t notice_ms;          /* when this host last gave notice; 0: never */
	_Atomic uint64_t notice_ends_ms; /* of the last one that it has heard */
	/* `callbacks` covers these two: */
	struct csv_bdev_trail *trail; /* NULL: not a mount's device */
	bool uses_trail;             /* a successor knows only its predecessor's relays, until its owner has some */
};

/* ---- Decisions.  These take no lock and do no I/O.  Times are milliseconds of the monotonic clock. ---- */

/*
 * The state that an attempt leads to.  ONLINE: resend the held requests.  PAUSED: try again.  For FAILED and FENCED,
 * *reason says why; NULL stands for the transport's lost_without_owner.
 */
enum csv_path_state csv_guard_decide(enum csv_guard_outcome outcome, bool may_resend, bool refused_too_long,
				     const char **reason);
/* The enum csv_confirm that a request needs if none has been under way for `idle_ns`, or 0. */
unsigned csv_guard_confirm_after(uint64_t idle_ns, bool has_owner);
/* The LUN has answered a request.  Returns whether the answer must wait for a confirmation. */
bool csv_answers_note(struct csv_answers *a, uint64_t now_ns, enum csv_io_op op, bool final, bool has_owner);
/* The target has reported a change.  It would have done so before any answer from another LUN. */
void csv_answers_sign(struct csv_answers *a, uint64_t now_ns);
/* How long the next check can wait, at most `limit_ms`.  0: it is due. */
unsigned csv_answers_wait_ms(const struct csv_answers *a, uint64_t now_ns, unsigned limit_ms);
/* A check begins, which covers the answers so far.  Then it ends. */
void csv_answers_begin_check(struct csv_answers *a, uint64_t now_ns);
void csv_answers_end_check(struct csv_answers *a, uint64_t now_ns, bool confirmed);
/* When to give up a path that was lost at `since`. */
uint64_t csv_guard_deadline(uint64_t since, uint64_t now, unsigned timeout_ms);
/* The pause that follows one of `ms` between two attempts.  The first is CSV_GUARD_BACKOFF_MIN_MS. */
unsigned csv_guard_next_backoff(unsigned ms);
/* How long the direct path must work this time.  It doubles if the last return, at `returned_ms`, did not last. */
unsigned csv_guard_next_hold(unsigned ms, uint64_t returned_ms, uint64_t now);
/*
 * For conflicts that come back.  `checks` is the number of slot checks since the first conflict, which came at
 * `conflict_ms` (0: a write has succeeded since).  These give the pause before the next check, and whether it is the last.
 */
unsigned csv_guard_conflict_pause(unsigned checks);
bool csv_guard_refused_too_long(unsigned checks, uint64_t conflict_ms, uint64_t now, unsigned timeout_ms);
/* True if the state is final; requests then get *err.  The caller holds `lock`, or is the only thread that sets the state. */
bool csv_guard_dead(const struct csv_guard *g, enum csv_err *err);
/*
 * The invariant checker (lib/base/invariant.h) for a guard whose previous state was `before`.  The caller holds `lock`.
 */
const char *csv_guard_violation(const struct csv_guard *g, enum csv_path_state before);

/* ---- The caller of these does not hold `lock`. ---- */

void csv_guard_init(struct csv_guard *g, struct csv_bdev *dev, const struct csv_guard_ops *ops, pthread_mutex_t *lock,
		    pthread_cond_t *changed);
void csv_guard_destroy(struct csv_guard *g);
/* Copies *owner; NULL removes it.  After this returns, no callback of the previous owner runs in another thread. */
void csv_guard_set_owner(struct csv_guard *g, const struct csv_bdev_guard *owner);
bool csv_guard_has_owner(struct csv_guard *g);
uint64_t csv_guard_owner_key(struct csv_guard *g);
void csv_guard_note_key(struct csv_guard *g, uint64_t key);
/* The device has never had its own key.  Any other one may be fenced, and the readers' key would admit its writes. */
bool csv_guard_is_reader(struct csv_guard *g);
unsigned csv_guard_timeout(struct csv_guard *g); /* the path timeout, ms */
/* Call this at least once a second.  It tells the owner if the path is still paused. */
void csv_guard_tick(struct csv_guard *g, uint64_t now);
/* Whether to give up a path that was lost at `since`, and whose own time ends at `deadline`. */
bool csv_guard_expired(struct csv_guard *g, uint64_t since, uint64_t deadline, uint64_t now);
/* Passes csv_bdev_guard.answers on, if the state is ONLINE. */
void csv_guard_answers(struct csv_guard *g, bool yes);
/* The target has just been told to end the writes of lost sessions.  This starts the wait for those that it has missed. */
void csv_guard_begin_wait(struct csv_guard *g, uint64_t now);
/* What is left of that wait, ms. */
unsigned csv_guard_wait_left(struct csv_guard *g, uint64_t now);
/* Whether held requests may be sent again once the path is back. */
bool csv_guard_may_resend(struct csv_guard *g);
/* The owner's relay(), or the predecessor's relays; 0 without any. */
unsigned csv_guard_relay(struct csv_guard *g, unsigned index, struct csv_relay *relay);
/* `succeeds`: the trail is that of a crashed predecessor. */
void csv_guard_set_trail(struct csv_guard *g, struct csv_bdev_trail *trail, bool succeeds);
/* Copies the owner's relays to the trail, because the path may fail just before a crash.  Returns their number. */
unsigned csv_guard_note_relays(struct csv_guard *g);
/* How long the direct path must work before I/O returns to it, ms; 0: the state is not REDIRECTED. */
unsigned csv_guard_return_hold(struct csv_guard *g);

/* Sets the state and tells the owner if it has changed.  FAILED and FENCED are final. */
void csv_guard_set_state(struct csv_guard *g, enum csv_path_state state, const char *reason);
/* Sets PAUSED, or replaces the reason of a pause.  `direct`: that is also why the direct path is not used. */
void csv_guard_explain(struct csv_guard *g, const char *reason, bool direct);
/* Requests flow again: sets REDIRECTED if they go through `node`, or ONLINE with `text` if that is NULL. */
void csv_guard_resume(struct csv_guard *g, const char *node, const char *text, uint64_t now);
/* Sets PAUSED, because the direct path seems to work again. */
void csv_guard_begin_return(struct csv_guard *g, uint64_t now);
/* Sets FAILED and fails all held requests. */
void csv_guard_fail(struct csv_guard *g, const char *reason);
/* Fails the device and returns true if it may not resend. */
bool csv_guard_give_up_if_ownerless(struct csv_guard *g);
/* The owner's is_out(); false without one. */
bool csv_guard_owner_is_out(struct csv_guard *g);
/* Pauses the path and starts a new generation, because another LUN answers.  Returns that outcome. */
enum csv_guard_outcome csv_guard_note_other_lun(struct csv_guard *g);
/*
 * F9: IDENTITY if `port` leads to another LUN than the one named `id`.  `confirm` has flags of enum csv_confirm.  After OK,
 * *needs_key says whether the caller must also find its key there.
 */
enum csv_err csv_guard_confirm_id(struct csv_scsi_port *port, const char *id, unsigned confirm, bool *needs_key);
/* After a failed check: false if the target has a report of the change for the next command.  INQUIRY never gets one. */
bool csv_guard_swap_was_silent(struct csv_scsi_port *port);
/* Steps 3 to 5.  The caller has done steps 1 and 2. */
enum csv_guard_outcome csv_guard_verify(struct csv_guard *g);
/* Returns what csv_guard_decide() says, and carries out FAILED and FENCED.  After ONLINE the caller does step 6. */
enum csv_path_state csv_guard_settle(struct csv_guard *g, enum csv_guard_outcome outcome, bool may_resend,
				     bool refused_too_long);

#endif
