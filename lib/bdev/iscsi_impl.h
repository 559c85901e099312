/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Parts of the iSCSI back end (libiscsi, one context and one thread per LUN):
 *
 *   bdev_iscsi.c     open, close, submit; the thread's loop
 *   iscsi_url.c      the name of a LUN
 *   iscsi_auth.c     initiator name
 *   iscsi_chap.c     CHAP user and secret
 *   iscsi_session.c  login, loss of the session
 *   iscsi_pump.c     sending and receiving; the session's clock
 *   iscsi_call.c     single commands that the thread waits for
 *   iscsi_cleared.c  commands that another host's reset has ended without an answer (F10)
 *   iscsi_probe.c    size and abilities of the LUN
 *   iscsi_frames.c   whether the path carries large frames
 *   iscsi_io.c       requests, split into commands; their ends and retries
 *   iscsi_pr.c       the SCSI port: single commands for pr.c, and what other threads ask for
 *   iscsi_guard.c    the way back after a loss or conflict (F2), as guard.c decides it
 *   iscsi_redirect.c sessions through another node's relay, and the return from them (F7)
 *   iscsi_isid.c     the ISID of a session, and the end of this host's old sessions (F8)
 *
 * Everything but the part of struct iscsi_dev marked `shared` belongs to the thread,
 * which lends it to a submitting thread only while it sleeps (iscsi_pump.c).
 * The thread may wait for a command of its own inside csv_iscsi_call_wait(), which goes on
 * pumping events: I/O completes and is issued meanwhile.  Hence the one rule: code
 * that runs in a libiscsi call-back only notes (lost, check) and moves list elements;
 * sessions are dropped and calls made from the loop alone.
 */
#ifndef CSV_LIB_ISCSI_IMPL_H
#define CSV_LIB_ISCSI_IMPL_H

#include <iscsi/iscsi.h>
#include <iscsi/scsi-lowlevel.h>
#include <pthread.h>

#include "lib/base/clock.h"
#include "lib/base/list.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/guard.h"
#include "lib/bdev/trail.h"
#include "lib/scsi/scsi.h"

#define ISCSI_PORTALS 4
#define ISCSI_DEPTH 62                /* commands under way; LIO accepts 64, and a poll must get through (F10) */
#define ISCSI_TRANSFER_MAX (1u << 20) /* bytes of a command unless the block limits page says less */
#define ISCSI_VECS 1024               /* memory pieces of a command */
#define ISCSI_SILENCE_MS 15000        /* nothing heard from the target for so long: the session is lost; */
#define ISCSI_SILENCE_MIN_MS 4000     /* sooner if the path time-out is short, but never before this */
#define ISCSI_OPEN_MS 10000           /* bound of an open */
#define ISCSI_LOGIN_MS 5000           /* bound of one attempt to log in */
#define ISCSI_REFUSED_MS 8000         /* how long a session without a key retries a read that meets a conflict */
#define OPEN_ISCSI_OUI 0x00023d       /* open-iscsi's ISIDs are this and the session's number */

struct iscsi_lun_name {
	char portal[ISCSI_PORTALS][128]; /* host[:port], [v6][:port] */
	int nportals;
	char target[224];                /* RFC 7143 4.2.7.1: at most 223 bytes */
	int lun;
	char chap[64];                   /* name of the secret; empty: no CHAP */
};

/* Parses iscsi://host[:port][,host2]/IQN/LUN[?chap=NAME]. USAGE with a reason and advice. */
enum csv_err csv_iscsi_parse(const char *url, struct iscsi_lun_name *name, struct csv_why *why);

#define ISCSI_CHAP_SIZE 256 /* of a user or secret, as libiscsi has it */

/* What a CHAP file can mean: one account, or several that the login tries in turn. */
struct iscsi_chap {
	struct iscsi_account {
		char user[ISCSI_CHAP_SIZE], secret[ISCSI_CHAP_SIZE];
	} account[4];
	struct iscsi_account target;     /* for mutual CHAP; an empty user: the target is not authenticated */
	unsigned ambiguous_line;         /* the first with quotes or a comment that could be part of the value; 0: none */
	unsigned n;                      /* 0: no CHAP */
	unsigned current;                /* the one that was accepted last */
};

/* Reads /etc/csvfs/chap/NAME into a zeroed *chap: NOENT, ACCESS (mode), INVAL. */
enum csv_err csv_iscsi_chap_read(const char *name, struct iscsi_chap *chap, struct csv_why *why);

struct iscsi_dev;
struct iscsi_login;

struct iscsi_req {
	struct csv_list link;  /* incoming or queue; empty once it is split to its end */
	struct csv_io *io;
	uint64_t next;         /* bytes handed out to commands */
	unsigned cmds;         /* commands not ended */
	bool flushing;         /* emulated FUA: the write is done, its flush is not */
	uint64_t generation;   /* emulated FUA: before the first command (J4) */
	enum csv_err err;      /* first error of a command */
};

struct iscsi_cmd {
	struct csv_list link;  /* retry, inflight or unchecked */
	struct iscsi_dev *d;
	struct iscsi_req *req;
	enum csv_io_op op;
	uint64_t off, pos;     /* bytes: on the LUN, in the request */
	uint32_t len;
	uint64_t sent_ms, not_before_ms;
	struct scsi_task *task; /* while it is under way */
	struct csv_scsi_tries tries;
	uint64_t not_ready_ms; /* when a portal first said that it cannot serve this command; 0: none did */
	unsigned losses;       /* sessions that have ended under it since its last answer */
	uint64_t lost_ms;      /* when the first of them stopped serving it */
	bool ignored;          /* one of them answered pings, but not this command */
	uint64_t generation;   /* of the device, when it was sent */
	bool waits;            /* its answer needs the LUN's confirmation (F9) */
	bool refused;          /* by a reservation conflict */
	uint64_t refused_ms;   /* when that first happened without an owner */
	int nvec;
	struct iovec vec[];
};

enum iscsi_ctl_op { ISCSI_CTL_REGISTER, ISCSI_CTL_RESERVE, ISCSI_CTL_PREEMPT, ISCSI_CTL_STATUS, ISCSI_CTL_SCSI,
		    ISCSI_CTL_RESET, ISCSI_CTL_TAKE_OVER, ISCSI_CTL_CLAIM, ISCSI_CTL_COPY_LOGIN, ISCSI_CTL_ADMIT_READER };

/* A blocking operation of another thread, on its stack until `done`. */
struct iscsi_ctl {
	struct csv_list link;
	enum iscsi_ctl_op op;
	uint64_t key, victim;
	enum csv_pr_type type;
	bool aborted;
	struct csv_pr_status *st;
	struct csv_scsi_cmd *cmd;
	const char *node;
	struct iscsi_login *login;
	uint64_t not_ready_ms; /* as of a command */
	enum csv_err err;
	bool done;
};

/* How the session reaches the target. */
struct iscsi_route {
	bool relayed;               /* this session, or this attempt, goes through: */
	struct csv_relay relay;
	unsigned choice;            /* of the relay's portals */
	unsigned turn;              /* index of the relay to try next */
	bool was_relayed;           /* the last session */
	bool moved;                 /* a session of another route may still have the key */
	bool forbidden;             /* the target does not end a session for a new login (F8) */
	bool has_relays;            /* the owner knew of one at asked_ms */
	uint64_t asked_ms;
	struct iscsi_prober *prober; /* NULL until the first redirect */
};

#define ISCSI_POLLS 8

struct iscsi_cleared {
	uint64_t ms;                /* when the target last said that it has ended commands; 0: not in this session */
	struct scsi_task *poll[ISCSI_POLLS]; /* without an answer */
	unsigned npolls;
	uint64_t polled_ms;
	enum { ISCSI_ABORT_NONE, ISCSI_ABORT_SENT, ISCSI_ABORT_ANSWERED } abort;
	uint32_t itt;               /* of the task that is being aborted */
	bool cancelling;
};

enum iscsi_frames { ISCSI_FRAMES_UNKNOWN, ISCSI_FRAMES_PASS, ISCSI_FRAMES_DROPPED };

/* What csv_iscsi_open_single() needs. */
struct iscsi_login {
	struct iscsi_lun_name name;
	char initiator[224];
	struct iscsi_chap chap;
	const struct csv_relay *relay; /* NULL: the portals in `name` */
	unsigned choice;
	struct csv_bdev *above;     /* see struct csv_bdev */
	uint64_t isid;              /* 48 bits */
	bool offers_chap;           /* see csv_iscsi_find_replacement() */
	enum iscsi_frames *frames;  /* not NULL: the open fails unless large frames pass, and stores that result here */
};

struct iscsi_dev {
	struct csv_bdev dev;
	struct iscsi_lun_name name;
	int lun_field;              /* what addresses name.lun in a command; set by csv_iscsi_address_lun() */
	char initiator[224];
	struct iscsi_chap chap;
	uint64_t isid;              /* the same at each login: the target then ends the old session (RFC 7143 6.3.5) */
	bool offers_chap;           /* see csv_iscsi_find_replacement() */
	bool rdonly;
	bool added_reader;          /* lib/scsi/pr_moving.c */
	bool inherited;             /* the session before a reload may still be registered */
	bool single;                /* see csv_iscsi_open_single() */
	enum iscsi_frames *frames;  /* see struct iscsi_login; valid during the open */
	pthread_t thread;
	int wake;                   /* eventfd */

	/* shared */
	pthread_mutex_t lock;
	pthread_cond_t changed;     /* a ctl is done, or the open */
	struct csv_list incoming;   /* requests */
	struct csv_list ctls;
	bool asleep;                /* the thread must be woken for a new request */
	bool closing;
	bool opened;                /* the open has ended: */
	enum csv_err open_err;
	struct csv_why open_why;
	struct csv_guard guard;     /* only the thread sets its state */
	char direct_portal[CSV_TCP_ADDRESS_SIZE]; /* the address of the last direct session */
	_Atomic bool direct_works;  /* the prober says so */

	/* the thread's */
	pthread_mutex_t session;    /* covers all below; taken before `lock` */
	struct iscsi_context *ctx;  /* NULL: no session, no attempt */
	bool up;                    /* logged in */
	bool gate;                  /* requests may be issued */
	bool lost;                  /* noted in a call-back: the session is to be dropped */
	bool check;                 /* noted: F2 check before anything else is issued */
	unsigned confirm;           /* enum csv_confirm, noted: csv_iscsi_confirm() before anything else is issued */
	struct csv_answers answers;
	uint64_t leave_ms;          /* noted: this portal cannot serve the LUN; the time since when none could. 0: it can */
	char reason[160];           /* of `lost`, `check` or `leave_ms` */
	int portal;                 /* index of this session's */
	int first_portal;           /* and of the one that the next way back tries first */
	uint64_t lost_ms;
	struct iscsi_cleared cleared;
	struct iscsi_call *call;    /* that the thread waits for; NULL: none */
	uint64_t turn_ms;           /* last look at the session's clock */
	uint64_t silent_ms;         /* how long the target has been silent while this thread listened */
	bool fell_silent;           /* a session has ended so, and large frames have not been tested since */
	uint64_t advanced_ms;       /* when the oldest command under way was last answered */
	bool on_trial;              /* the gate is open, but the path stays paused until no command is stuck */
	bool conflicted;            /* a command was refused since the last check began */
	uint64_t conflict_ms;       /* first conflict since a write, or what was refused, went through; 0: none */
	unsigned checks;            /* that were made since then */
	bool refusal_told;          /* a refused login has been logged in this pause */
	bool nop_out;               /* a ping is under way */
	bool unknown_writes;        /* the last loss left writes of unknown fate */
	struct iscsi_route route;
	char peer[144];             /* address and port of this session; empty: not known */
	char writes_at[144];        /* and of the one that carried writes last */
	struct csv_bdev_trail *trail; /* NULL: not a mount's device */
	bool succeeds;              /* a crashed predecessor's session has not been dealt with, and the trail names it */
	bool login_done;
	int login_status;
	char login_error[160];
	struct csv_scsi_port port;
	struct csv_list queue, retry, inflight;
	struct csv_list unchecked;  /* commands that have succeeded, and wait for the next csv_iscsi_confirm() */
	unsigned ninflight;
	uint32_t max_transfer;      /* bytes */
	uint64_t max_unmap;         /* bytes */
	bool write_cache;           /* the caching mode page says WCE */
	bool answers_aborted;       /* the control mode page says TAS */
	bool no_sync16;             /* the target has refused SYNCHRONIZE CACHE (16): flushes use (10) */
	bool no_fua;                /* it has refused a write with FUA, in spite of DPOFUA */
};

/* ---- bdev_iscsi.c ---- */
/* True if the device is being closed and nothing is left to do. */
bool csv_iscsi_may_end(struct iscsi_dev *d);
/* Opens a device with one session.  When that is lost, all requests fail with UNREACH, and nothing is sent again. */
enum csv_err csv_iscsi_open_single(const struct iscsi_login *login, struct csv_bdev **dev);
/* Whether such a device has lost its session. */
bool csv_iscsi_has_ended(struct csv_bdev *dev);

/* ---- iscsi_redirect.c ---- */
/* Whether the session goes through a relay, or could. */
bool csv_iscsi_may_redirect(struct iscsi_dev *d);
/* The next login goes through this relay; NULL: directly to a portal. */
void csv_iscsi_set_route(struct iscsi_dev *d, const struct csv_relay *relay, unsigned choice);
unsigned csv_iscsi_portals(struct csv_bdev *dev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE]);
/* From now on `direct_works` is set when redirected I/O may return. */
void csv_iscsi_start_prober(struct iscsi_dev *d);
void csv_iscsi_stop_prober(struct iscsi_dev *d);
/* As csv_guard_relay(), but none if the target is unfit for that. */
unsigned csv_iscsi_relay(struct iscsi_dev *d, unsigned index, struct csv_relay *relay);
/* A login as this device's, on its present route.  The caller erases it. */
void csv_iscsi_copy_login(const struct iscsi_dev *d, struct iscsi_login *login);

/* ---- iscsi_isid.c ---- */
uint64_t csv_iscsi_isid_of_name(const char *initiator); /* without a qualifier */
/* A random one that begins like `isid`, and is no mount's, no relay's and no kernel's. */
uint64_t csv_iscsi_isid_beside(uint64_t isid);
uint64_t csv_iscsi_isid_of_mount(const char *initiator, const char *node, int lun);
uint64_t csv_iscsi_isid_of_kernel(unsigned session);
uint64_t csv_iscsi_isid_of_relay(int lun); /* of a kernel disk's sessions through a relay */
void csv_iscsi_set_isid(struct iscsi_context *ctx, uint64_t isid);
/* Makes the target end the session with login->isid, if it can be reached. */
void csv_iscsi_end_session(const struct iscsi_login *login, bool unregister);
bool csv_iscsi_session_lives(struct csv_bdev *session);
/*
 * Tests whether a login ends the session with the same ISID, and sets login->offers_chap to what that takes.  NOTSUP: it
 * does not.  Other errors: the login fails.
 */
enum csv_err csv_iscsi_find_replacement(struct iscsi_login *login);
/* csv_bdev_ops.open_session for a device with this login, which it changes. */
enum csv_err csv_iscsi_open_session(struct iscsi_login *login, enum csv_session_of whose, struct csv_bdev **session);

/* ---- iscsi_pump.c ---- */
/* Sends the request, or hands it to the thread.  Any thread; never waits for the target. */
void csv_iscsi_submit(struct iscsi_dev *d, struct iscsi_req *req);
/* Ends the thread's current or next wait for events.  The caller holds `lock` or `session`. */
void csv_iscsi_wake(struct iscsi_dev *d);
/* Restarts the count of the target's silence. */
void csv_iscsi_heard(struct iscsi_dev *d);
/* Waits for events for at most `ms`, handles them, issues what may be issued. */
void csv_iscsi_pump(struct iscsi_dev *d, unsigned ms);
/* Pumps events for `ms`. */
void csv_iscsi_rest(struct iscsi_dev *d, unsigned ms);

/* ---- iscsi_session.c ---- */
/*
 * Logs in at the portal with this index by `deadline`; unit attentions are cleared.
 * UNREACH, ACCESS, NOENT, IO; TIMEOUT: the LUN is not ready there.
 */
enum csv_err csv_iscsi_login(struct iscsi_dev *d, int index, uint64_t deadline, struct csv_why *why);
/* Ends the session without ceremony: commands under way go to `retry`, generation grows if it was up. */
void csv_iscsi_drop(struct iscsi_dev *d);
/* From now on writes may be sent in this session. */
void csv_iscsi_open_gate(struct iscsi_dev *d);
/* True if writes of unknown fate went to another portal than this session's. */
bool csv_iscsi_left_elsewhere(const struct iscsi_dev *d);
/* Logs in again with the ISID of the node's mounts.  See csv_bdev_ops.claim_session. */
enum csv_err csv_iscsi_claim(struct iscsi_dev *d, const char *node);
/* Logs out if there is a session. */
void csv_iscsi_logout(struct iscsi_dev *d);
/* Notes, from a call-back or elsewhere, that the session is lost. */
void csv_iscsi_note_lost(struct iscsi_dev *d, const char *reason);
/* Notes that this portal cannot serve a command.  *since is the command's own, and is set the first time. */
void csv_iscsi_note_not_ready(struct iscsi_dev *d, uint64_t *since, const char *reason);

/* ---- iscsi_call.c ---- */
struct iscsi_call {
	struct iscsi_dev *d;
	bool done;
	int status;                 /* enum scsi_status */
	uint32_t response;          /* task management */
	uint64_t sent_ms;
	unsigned limit_ms;          /* for the answer; 0: 3 * ISCSI_SILENCE_MS */
	struct scsi_task *task;     /* the caller's to free with csv_iscsi_call_free() */
};
void csv_iscsi_call_cb(struct iscsi_context *ctx, int status, void *data, void *arg);
/*
 * Waits for the answer, at most call->limit_ms; `task` is what the libiscsi function returned (NULL: it failed).
 * True: the target answered, free the call later.  False: the session is lost and dropped.
 * Only to be called while d->up.
 */
bool csv_iscsi_call_wait(struct iscsi_call *call, struct scsi_task *task);
/* The same for task management, whose function returns 0 if it was sent. */
bool csv_iscsi_call_wait_sent(struct iscsi_call *call, bool sent);
void csv_iscsi_call_free(struct iscsi_call *call);
/* Fills in *cmd what csv_scsi_rule() needs, from a task that the target has answered. */
void csv_iscsi_read_answer(const struct scsi_task *task, int status, struct csv_scsi_cmd *cmd);
/* Acts on the events of an answer. */
void csv_iscsi_note_events(struct iscsi_dev *d, const struct csv_scsi_rule *rule);
/*
 * TEST UNIT READY after a login or a reset of ours, whose unit attentions it takes.  UNREACH: the session is lost.
 * With other errors *text says what the target answered.
 */
enum csv_err csv_iscsi_test_ready(struct iscsi_dev *d, bool after_login, const char **text);
/* Whether to repeat a read that has met a conflict.  *since is the command's own, and is set the first time. */
bool csv_iscsi_may_read_again(uint64_t *since);
/* Reads `len` bytes from this 4096-byte block on. UNREACH: the session is lost, or this portal cannot serve the LUN. */
enum csv_err csv_iscsi_read(struct iscsi_dev *d, uint64_t block, void *buf, size_t len);

/* ---- iscsi_cleared.c ---- */
/* Takes the next step, if one is due.  Not from a callback. */
void csv_iscsi_recover_cleared(struct iscsi_dev *d, uint64_t now);
/* What a task's callback must take for the status that libiscsi has given it. */
int csv_iscsi_status(const struct iscsi_dev *d, int status);
/* After the context was destroyed. */
void csv_iscsi_forget_cleared(struct iscsi_dev *d);

/* ---- iscsi_frames.c ---- */
/* For a new session.  After any other result than PASS, the caller drops it. */
enum iscsi_frames csv_iscsi_test_frames(struct iscsi_dev *d);

/* ---- iscsi_probe.c ---- */
/* Sets lun_field, before the first command of a session. NOENT: the target lists no such LUN. */
enum csv_err csv_iscsi_address_lun(struct iscsi_dev *d, struct csv_why *why);
enum csv_err csv_iscsi_probe(struct iscsi_dev *d, struct csv_why *why);
/* After a new login: IDENTITY if size or block size are not what they were. */
enum csv_err csv_iscsi_probe_again(struct iscsi_dev *d);

/* ---- iscsi_io.c ---- */
/* True if a command may be sent now (F2). */
bool csv_iscsi_may_issue(const struct iscsi_dev *d);
void csv_iscsi_issue(struct iscsi_dev *d);
/* A check of the LUN has ended.  Ends the commands in `cmds`, which have waited for it, or sends them again. */
void csv_iscsi_end_checked(struct csv_list *cmds, bool confirmed);
/* After the context was destroyed: takes back the commands that libiscsi has forgotten without a call-back. */
void csv_iscsi_reclaim(struct iscsi_dev *d);
/* Ends all that is queued with err; nothing may be under way. */
void csv_iscsi_fail_all(struct iscsi_dev *d, enum csv_err err);
/* The oldest command that was ignored, or has lost several sessions in a row; NULL: none. */
const struct iscsi_cmd *csv_iscsi_stuck(struct iscsi_dev *d);
bool csv_iscsi_idle(struct iscsi_dev *d);

/* ---- iscsi_pr.c ---- */
/* Does ctl->op; false: the session was lost on the way, do it again. */
bool csv_iscsi_pr_run(struct iscsi_dev *d, struct iscsi_ctl *ctl);
/* Takes the readers' key.  False: the device does not need it, or may not have it. */
bool csv_iscsi_admit_reader(struct iscsi_dev *d);
void csv_iscsi_port_init(struct iscsi_dev *d);

/* ---- iscsi_guard.c ---- */
extern const struct csv_guard_ops csv_iscsi_guard_ops;
/* How long the target may be silent before its session is given up, ms. */
unsigned csv_iscsi_patience(struct iscsi_dev *d);
/* How long a command is sent again while the target is busy, ms. */
unsigned csv_iscsi_busy_ms(struct iscsi_dev *d);
void csv_iscsi_come_back(struct iscsi_dev *d);
/* Ends the pause of a session that is on trial. */
void csv_iscsi_resume(struct iscsi_dev *d);
/* Ends the session with a portal that cannot serve the LUN (leave_ms). */
void csv_iscsi_leave(struct iscsi_dev *d);
/* Ends the session through a relay, because the direct path works again. */
void csv_iscsi_return(struct iscsi_dev *d);
void csv_iscsi_check(struct iscsi_dev *d);
/* Asks for a check unless the session still leads to the same LUN, and that has the key (F9). */
void csv_iscsi_confirm(struct iscsi_dev *d);
/* Has the guard treat a crashed predecessor's session as a lost one of this device. */
void csv_iscsi_take_over(struct iscsi_dev *d);

#endif
