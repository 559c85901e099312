/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Records between csvlockd and its clients (csvfs, csvadm, hooks) over one
 * SOCK_SEQPACKET Unix socket, RUN_DIR/lockd.sock.  One record a packet, all of
 * the same size, host byte order (both ends are on one host).  Strings are
 * NUL-terminated within their field.  csvlockd checks each field and closes the
 * connection on a record that is not as here.  docs/internals/PROTOCOL.md tells the order.
 *
 * Direction: F csvfs, A csvadm and hooks, L csvlockd.  "-> L" goes to csvlockd.
 */
#ifndef CSV_PROTO_H
#define CSV_PROTO_H

#include <assert.h>
#include <stdint.h>

#include "csv/err.h"
#include "csv/fence.h"
#include "csv/limits.h"
#include "csv/lock.h"

#define CSV_PROTO_VERSION 7u
#define CSV_PROTO_PATH_MAX 512u
#define CSV_PROTO_MSG_SIZE 1024u

/*
 * FS: csvfs, as a member of the volume.  OUT: csvfs whose volume is out on this node (fenced, or withdrawn by itself):
 * only answers STATUS and takes SHUTDOWN; for the cluster it is not there.
 */
enum csv_role { CSV_ROLE_FS = 1, CSV_ROLE_ADMIN = 2, CSV_ROLE_OUT = 3 };

/* X(number, name, direction) */
#define CSV_MSG_LIST(X) \
	X(1, HELLO, "F,A -> L: who I am") \
	X(2, WELCOME, "L -> F,A: node, cluster, quorum") \
	X(3, ERROR, "L -> F,A: request seq failed with err") \
	X(4, DONE, "L -> F,A: request seq is done / F -> L: so is yours, or err") \
	X(5, PING, "L -> F: are you there? ping.* / F -> L: yes, the same record") \
	/* locks */ \
	X(10, LOCK, "F -> L: want lock.res in lock.mode") \
	X(11, GRANT, "L -> F: lock.res is yours in lock.mode") \
	X(12, DENY, "L -> F: NOQUEUE request not granted; lock.holder_* say who has it") \
	X(13, BAST, "L -> F: somebody wants lock.res in lock.mode: give way; lock.holder_node, if told, is who") \
	X(14, UNLOCK, "F -> L: I now have only lock.mode (NL: nothing) on lock.res") \
	X(15, LOCK_INODES, "F -> L: a LOCK for each of inodes.*; only if welcome.lock_inodes says so") \
	/* mount life */ \
	X(20, ATTACH, "F -> L: my slot is live on disk and registered; slot.*") \
	X(21, ATTACHED, "L -> F: ordered; view.live holds at that point") \
	X(22, DIRTY, "F -> L: on disk slot.* is not clean and not in view.live: have it recovered") \
	X(23, DETACH, "F -> L: clean unmount: slot is clean on disk, all locks are given up") \
	X(24, VIEW, "L -> F: view.*: who lives; sent at each change") \
	X(25, REATTACH, "F -> L: csvlockd came back: my slot.*; followed by LOCK records with CSV_LOCKF_DECLARE") \
	X(26, DECLARED, "F -> L: that was all") \
	X(27, OVER, "F -> L: the life slot.* is in view.live, but over on disk, and its key is gone: put it out") \
	X(28, RESTART, "F -> L: my predecessor on this connection has crashed; REATTACH follows. Only if welcome.restarts says so. Again with err UNREACH: I still wait for the LUN") \
	/* recovery: csvlockd decides, a csvfs of the volume acts */ \
	X(30, FENCE, "L -> F: mark slot.* fenced, preempt its key, verify, mark again (F1, F5)") \
	X(31, FENCE_DONE, "F -> L: result in err; fence.*") \
	X(32, REPLAY, "L -> F: replay the journal of slot.*, mark it clean") \
	X(33, REPLAY_DONE, "F -> L: result in err; replay.*") \
	X(34, IN_USE, "F -> L: J6: does any member hold lock.res in use? / L -> F: do you?") \
	X(35, IN_USE_REPLY, "the answer: lock.mode NL means no; ERROR instead: AGAIN: ask again, else give the replay up") \
	X(36, FENCED, "L -> F: your slot is out of the cluster: stop all I/O, check your slot") \
	X(37, HEARTBEAT, "F -> L: heartbeat.* of a slot in ping.lost; no answer") \
	X(38, CONFIRM, "F -> L: does my REPLAY of slot.slot still stand? DONE or ERROR") \
	/* byte-range locks */ \
	X(40, BRL_SET, "F -> L: set or clear brl.*") \
	X(41, BRL_TEST, "F -> L: who would conflict with brl.*") \
	X(42, BRL_RESULT, "L -> F: err OK, LOCKED with the conflict in brl.*, DEADLK, or INTR (cancelled)") \
	X(43, BRL_DROP, "F -> L: drop all locks of brl.handle; no answer") \
	X(44, BRL_CANCEL, "F -> L: request seq, if it still waits: its answer is INTR") \
	X(45, BRL_LIST, "A -> L: volume.name: its byte ranges") \
	X(46, BRL_ITEM, "L -> A: brl_item.*") \
	X(47, BRL_RECALL, "L -> F: another node wants a lock of brl.ino, .gen: give its delegation back") \
	/* registry of open handles (this node's) */ \
	X(50, HANDLE, "F -> L: handle.* opened or changed / L -> A: one of the list") \
	X(51, HANDLE_GONE, "F -> L: handle.id closed") \
	X(52, VM_SET, "A -> L: process vm.pid and its children are VM vm.name / L -> F: the same") \
	/* state and lists for people */ \
	X(60, STATUS, "A -> L, L -> F: tell") \
	X(61, STATUS_NODE, "L -> A: node.*") \
	X(62, STATUS_VOLUME, "F -> L -> A: volume.*") \
	X(63, NODE_LIST, "A -> L") \
	X(64, LOCK_LIST, "A -> L: volume.name: its locks; what concerns one resource comes together") \
	X(65, LOCK_ITEM, "L -> A: lock.*") \
	X(66, HANDLE_LIST, "A -> L: handle.vm or empty") \
	X(67, SHUTDOWN, "A -> L -> F: unmount volume.name") \
	X(68, NODE_FENCE, "A -> L: node.nodeid: its slots go out; DONE when none is left unfenced or unreplayed") \
	X(69, NODE_FACTS, "A -> L: node.nodeid: what would a VM find there?") \
	X(70, FACT, "L -> A: text: a line \"key value\" of it") \
	X(71, STATUS_FENCE, "F -> L -> A: out.*, before its STATUS_VOLUME; only if status.fences asks for it") \
	X(72, NODE_QUERY, "A -> L: node.nodeid is to answer the topic in node.name; the FACT records are pieces of one text") \
	X(79, COUNTERS, "A -> L / L -> A, with `last`: raw is a struct csv_stats_node (lib/client/stats.h)") \
	/* handoff: a bundle is told by one HO_FILE a file, then the record that counts them */ \
	X(80, HO_REQUEST, "A -> L: ho.verb (prepare, commit, ...); answered by HO_ITEM when it is decided") \
	X(81, HO_FILE, "A -> L, L -> F, F -> L, L -> A: ho_file.* of the record that follows (L -> A: that went before)") \
	X(83, HO_ORDER, "L -> F: do ho.verb (enum csv_ho_verb); answered if it is of that kind") \
	X(84, HO_ANSWER, "F -> L: ho.event (enum csv_ho_event_type), err, ho.why") \
	X(85, HO_LIST, "A -> L: ho.id, or zero: all") \
	X(86, HO_ITEM, "L -> A: ho.* as the record stands") \
	X(87, HO_PULL, "F -> L: an implicit handoff: pull.*; not answered, HO_ORDERs tell what comes of it") \
	X(88, HO_LOOK, "F -> L -> F: look.*, a question or its answer, to this node's csvfs of another volume") \
	/* redirected I/O */ \
	X(100, PATH, "F -> L: path.* of this mount / L -> F, once it has sent one: of each mount of the volume, then `last`") \
	X(101, WAIT_LIST, "A -> L: which nodes keep this one waiting, and which are redirected?") \
	X(102, WAIT_ITEM, "L -> A: wait.*") \
	X(103, REDIRECT_ITEM, "L -> A: path.uuid and path.node of another node's mount that is redirected") \
	X(104, OUTAGE, "A -> L: volume.uuid, .slot: DONE if no other mount of the volume reaches the LUN, else ERROR") \
	X(105, SUCCESSOR, "A -> L: volume.uuid, .slot, .incarnation: a successor is taking that mount over; DONE") \
	X(106, RESET_NOTICE, "F -> L -> F: path.node is about to reset the LUN; only if a mount's path.wants_notice is set")

enum csv_msg_type {
#define CSV_MSG_ENUM(n, name, text) CSV_MSG_##name = n,
	CSV_MSG_LIST(CSV_MSG_ENUM)
#undef CSV_MSG_ENUM
};
const char *csv_msg_name(unsigned type); /* "LOCK", or "?" */

#define CSV_LOCKF_NOQUEUE 1u    /* deny instead of waiting */
#define CSV_LOCKF_DECLARE 2u    /* REATTACH: I have this */

/* With its NUL: the name by which a LUN identifies itself (lib/scsi/lu.h). */
#define CSV_LU_NAME_SIZE 128
/* lu name (lib/scsi/lu.h), a space, unit serial number (SPC-4 7.8.14); NUL-terminated. */
#define CSV_LUN_ID_SIZE (CSV_LU_NAME_SIZE + 64)

struct csv_msg_hello {
	uint32_t version;           /* CSV_PROTO_VERSION */
	uint32_t role;              /* enum csv_role */
	uint8_t uuid[16];           /* FS, OUT: volume */
	char volume[64];            /* FS, OUT: its name */
	char cluster[64];           /* FS: cluster name in the superblock; must be csvlockd's */
	char mount[256];            /* FS, OUT: mount point */
	char lun[256];              /* FS, OUT: as given */
	char lu[CSV_LU_NAME_SIZE];  /* FS: how the LUN identifies itself; empty: it does not */
	uint32_t engine;            /* FS: enum csv_lock_engine; AUTO: csvlockd chooses, VIEW tells; of a living mount: its own */
	uint32_t again;             /* FS: 1: it was attached before, and REATTACH follows */
	uint32_t dlm;               /* csvlockd's own note: 1: this node's DLM is fit */
	uint32_t watched;           /* FS: 1: it answers PING, and is to be killed if it does not */
	uint32_t lun_crc;           /* FS: CRC32C of the LUN's name and serial number; 0: not known */
};
struct csv_msg_welcome {
	uint32_t version;
	uint32_t nodeid;
	uint32_t quorate;
	uint32_t detect_ms;         /* how long corosync takes to notice a death (timeouts.h) */
	char node[64];
	char cluster[64];
	char engine[16];            /* of the volumes in use here: "dlm" if one has it, else "cpg" */
	char cluster_id[32];        /* totem.csvfs_id of corosync.conf, NUL-padded; empty: none */
	uint32_t lock_inodes;       /* to F: 1: csvlockd knows LOCK_INODES */
	uint32_t restarts;          /* to F: 1: csvlockd knows RESTART */
	uint32_t being_fenced;      /* 1: somebody has asked for a fence of this node, and it is not complete */
	uint32_t group_pings;       /* to F: 1: csvlockd sends a PING for as long as the group orders messages */
};
#define CSV_LOCK_INODES_MAX 120u
struct csv_msg_inodes {
	uint32_t mode;              /* enum csv_mode */
	uint32_t n;                 /* 1..CSV_LOCK_INODES_MAX */
	uint64_t id[CSV_LOCK_INODES_MAX];
};
struct csv_msg_lock {
	uint32_t res_type;          /* enum csv_res_type */
	uint32_t mode;              /* enum csv_mode */
	uint64_t res_id;
	uint32_t flags;             /* CSV_LOCKF_* */
	uint32_t holder_nodeid;     /* DENY, LOCK_ITEM; BAST: who wants it, 0: not told */
	union {
		uint32_t holder_slot;
		uint32_t minority_rank; /* GRANT of `mount`: csv_machine_minority_rank() */
	};
	uint32_t waiting;           /* LOCK_ITEM: 1: waits, 0: holds */
	char holder_node[64];
};
/* Why a mount is fenced.  X(number, name, text).  The numbers travel between nodes. */
#define CSV_OUT_LIST(X) \
	X(0, UNKNOWN, "the reason is not known") \
	X(1, LEFT, "its node has left the cluster") \
	X(2, SILENT, "its node has left the cluster, and its heartbeat on the LUN stood still") \
	X(3, ISOLATED, "its node was out of the cluster for longer than isolation_ms") \
	X(4, NO_LOCKD, "its csvlockd did not return in time") \
	X(5, GONE, "its csvfs has died, or has given the volume up") \
	X(6, REQUESTED, "csvadm node fence, Pacemaker or the DLM requested it") \
	X(7, UNCLEAN, "its slot was in use, but the cluster knew no such mount") \
	X(8, REPLACED, "a later mount has its slot on the LUN") \
	X(9, OVER, "the LUN shows that it has been fenced") \
	X(10, FOUND_FENCED, "it found its own slot fenced") \
	X(11, STRANGER, "it returned, but the cluster knew no such mount") \
	X(12, CONFLICT, "it declared a lock that another node has")
enum csv_out_reason {
#define CSV_OUT_ENUM(n, name, text) CSV_OUT_##name = n,
	CSV_OUT_LIST(CSV_OUT_ENUM)
#undef CSV_OUT_ENUM
};
const char *csv_out_reason_text(uint32_t reason); /* a number of a later release counts as UNKNOWN */

struct csv_msg_slot {
	uint32_t slot;
	uint32_t incarnation;
	uint64_t pr_key;
	uint32_t nodeid;
	uint32_t reason;            /* FENCE, FENCED: enum csv_out_reason */
	char node[64];
	uint32_t confirm;           /* REPLAY: 1: send CONFIRM before it begins (L13) */
	uint32_t reserved;
};
struct csv_msg_view {
	uint64_t live;              /* bit n: slot n is attached and alive in the ordered view */
	uint64_t out;               /* bit n: slot n is out and not yet recovered */
	uint32_t quorate;
	uint32_t frozen;            /* no new grants until `out` is empty (L1) */
	uint32_t incarnation[CSV_SLOTS_MAX]; /* of the live and out slots; of any other, the last that has ended, or 0 */
	char waits_for[104];        /* frozen: what must happen first, or what was tried and failed; for people */
	uint32_t engine;            /* enum csv_lock_engine of the volume */
	uint32_t partly_open;       /* frozen: 1: only for what the lost mounts may hold (L13) */
};
struct csv_msg_ping {
	uint32_t of_group;          /* 1: the group orders messages, and the rest is valid; 0: the watchdog asks */
	uint32_t watching;          /* in the watchdog's, and in the answer to the group's: 1: the sender knows heartbeats */
	uint64_t view;              /* its name; 0: there is none with quorum */
	uint64_t lost;              /* bit n: slot n is lost, and may come back */
	uint32_t isolation_ms;      /* 0: heartbeats are turned off */
	uint32_t minority;          /* 1: the members are no majority of the nodes, so others may have quorum too */
};
struct csv_msg_heartbeat {
	uint32_t slot, incarnation;
	uint32_t still;             /* 1: it has stopped, and the rest is not valid */
	uint32_t part;              /* of its filter */
	uint64_t view;              /* that it had heard of before it made the filter */
	uint8_t bits[CSV_FILTER_PART_SIZE];
};
struct csv_msg_fence {
	uint32_t slot, incarnation;
	double mark_ms, preempt_ms, verify_ms;
	uint32_t aborted;           /* 1: PREEMPT AND ABORT; 0: PREEMPT and LUN reset */
	uint32_t reserved;
};
struct csv_msg_replay {
	uint32_t slot, incarnation;
	double replay_ms;
	uint64_t transactions, blocks;
};
enum csv_brl_waiting {
	CSV_BRL_NOWAIT,             /* LOCKED if somebody is in the way */
	CSV_BRL_WAIT,               /* answered when it is granted */
	CSV_BRL_WAIT_PROCESS,       /* the same; the owner is a process: DEADLK if it would wait for itself */
};
struct csv_msg_brl {
	uint64_t ino;
	uint32_t gen;
	uint32_t type;              /* F_RDLCK, F_WRLCK, F_UNLCK */
	uint64_t handle;            /* of the SETLK; locks are dropped by it */
	uint64_t owner;             /* FUSE's lock owner; same owner never conflicts */
	uint64_t start, end;        /* bytes, end included; UINT64_MAX: to the end */
	uint32_t pid;
	uint32_t nodeid;            /* BRL_RESULT: whose */
	uint32_t space;             /* enum csv_brl_space (lib/lock/brl.h) */
	uint32_t declare;           /* BRL_SET after REATTACH: 1: I have this; it is not answered */
	uint32_t wait;              /* BRL_SET: enum csv_brl_waiting */
	uint32_t reserved;
};
enum csv_brl_state { CSV_BRL_HELD, CSV_BRL_BEHIND, CSV_BRL_FROZEN }; /* has it, waits for a lock, for the thaw */
struct csv_msg_brl_item {
	struct csv_msg_brl brl;     /* owner: its node's number */
	uint32_t state;             /* enum csv_brl_state */
	uint32_t behind_pid;        /* one whose lock is in its way */
	char node[64];
	char behind_node[64];       /* empty: nobody's is, or it is not known yet */
};
enum csv_handle_state {
	CSV_HANDLE_OPEN,
	CSV_HANDLE_ARMED,
	CSV_HANDLE_LEASED,
	CSV_HANDLE_PARKED,
	CSV_HANDLE_REVOKED,
	CSV_HANDLE_SHARED, /* writes a shared image; `writable` is 0, so that every release leaves it out of handoffs */
};
struct csv_msg_handle {
	uint64_t id;                /* registry number, unique on this node and mount */
	uint64_t ino;
	uint32_t gen;
	uint32_t pid;
	uint32_t writable;
	uint32_t state;             /* enum csv_handle_state */
	uint64_t epoch;
	char vm[64];
	char node[64];              /* to A */
	char volume[64];            /* to A */
	char path[CSV_PROTO_PATH_MAX]; /* inside the volume, as far as known */
	uint32_t view;              /* 1: a raw view whose bytes are not the file's own, so not that of a fixed VHD */
	uint32_t stranger;          /* 1: of a VM of Proxmox VE, but nothing shows that the file is that VM's */
	uint64_t view_node;         /* the FUSE node id of any raw view, or 0.  `path` is still the container's */
};
struct csv_msg_vm {
	uint32_t pid;
	uint32_t reserved;
	char name[64];
};
/* One file of a bundle, or (index CSV_HO_DEFINITION) the VM's definition. */
#define CSV_HO_DEFINITION 0xffffffffu
struct csv_msg_ho_file {
	uint32_t index;
	uint32_t gen;
	uint64_t ino;
	uint64_t epoch;
	uint64_t size;              /* bytes */
	uint8_t sha256[32];         /* definition */
	char volume[64];            /* HO_ITEM: name of its volume */
	char path[CSV_PROTO_PATH_MAX]; /* inside the volume; A -> L prepare: on this node */
};
struct csv_msg_image {
	uint8_t uuid[16];           /* its volume */
	uint64_t ino;
	uint64_t epoch;             /* of its lease, as the record has it */
	uint32_t gen, reserved;
};
struct csv_msg_ho {
	uint8_t id[16];
	uint8_t uuid[16];           /* volume */
	uint32_t verb;              /* HO_REQUEST: enum csv_ho_request; HO_ORDER: enum csv_ho_verb */
	uint32_t event;             /* HO_ANSWER */
	uint32_t state, outcome;    /* HO_ITEM, HO_ORDER: enum csv_ho_state, csv_ho_outcome */
	uint32_t nfiles;
	uint32_t vol, parts;        /* HO_ORDER: which volume of the bundle this is, 0: the deciding one; how many others */
	uint32_t src_nodeid, src_slot, src_incarnation;
	uint32_t dst_nodeid, dst_slot, dst_incarnation;
	uint32_t pid;               /* prepare: whose handles, if not by vm or files */
	uint32_t launch;            /* prepare: the destination starts the incoming VM */
	uint32_t owner_nodeid;      /* HO_ITEM: who may write; 0: nobody, or not known yet */
	double drain_ms, journal_ms, home_ms, messages_ms;
	char vm[64];
	char src_node[64], dst_node[64], owner_node[64];
	char uri[128];              /* prepare: where the destination shall listen; item: where it does */
	char why[200];
	double silence_ms, activate_ms, first_ms; /* HO_ANSWER; 0: not known */
	double blackout_ms;         /* HO_ITEM; 0: not known here, or not yet */
	/*
	 * HO_REQUEST commit, HO_ORDER COMMIT and HOLD: CLOCK_MONOTONIC of this node, ns, after which the source's csvfs gives
	 * up instead of writing the commit; 0: CSV_HANDOFF_MS after the order
	 */
	uint64_t until_ns;
	struct csv_msg_image deciding; /* HO_ORDER: an image whose lease tells what has become of all */
	/* HO_ORDER EXPECT, without files: the source's QEMU has released this inode's write lock; 0: it is no such hint */
	uint64_t released;
};
#define CSV_HO_RELEASED_ALL UINT64_MAX /* in place of an inode: it has released the last one, on all volumes */
/* A handoff on several volumes whose record is lost: what does the deciding one say? (fs/handoff/handoff_lost.c) */
struct csv_msg_look {
	uint8_t id[16];
	uint8_t asker[16];          /* volume; filled in by csvlockd */
	struct csv_msg_image deciding;
	uint32_t outcome;           /* enum csv_ho_outcome; NONE: the question */
	uint32_t untouched;         /* answer: the lease still has deciding.epoch */
	uint32_t unmarked;          /* answer: it has moved, and has no run mark; 0 before release 0.3.0 */
};
/* What the destination's csvfs wants when QEMU there waits for a migration that has no hook. */
struct csv_msg_pull {
	uint32_t verb;              /* enum csv_ho_request: prepare: of the image's VM; commit, abort, finish: of id */
	uint32_t gen;
	uint64_t ino;
	uint8_t id[16];
};
#define CSV_NODE_VOTES 1u
#define CSV_NODE_DRAINED 2u
#define CSV_NODE_UNDRAINED 4u /* with neither of the two, the node has not said which it is */
struct csv_msg_node {
	uint32_t nodeid;
	uint32_t member;            /* in csvlockd's group */
	uint32_t quorate;
	uint32_t self;
	int64_t since_sec;          /* Unix time since when it is so, as far as csvlockd has seen it; 0: unknown */
	uint32_t slot;              /* first volume's; CSV_SLOT_NONE */
	uint16_t votes;             /* in corosync's node list, if CSV_NODE_VOTES is set */
	uint16_t flags;             /* CSV_NODE_*; release 0.2.0 sets none */
	char name[64];
	char state[32];             /* "member", "out", "recovering" */
	char version[CSV_VERSION_SIZE]; /* of its running csvlockd; empty: not known */
};
struct csv_msg_volume {
	uint8_t uuid[16];
	char name[64];
	char mount[256];
	char lun[256];
	char state[32];             /* online, redirected, no quorum, recovering, paused, fenced, failed */
	char reason[128];
	int64_t since_sec;          /* Unix time */
	uint32_t slot, incarnation;
	uint64_t cluster_msgs_sent, lock_requests, reads, writes, blocks_written, flushes;
	uint64_t size, free;        /* bytes */
	int64_t recovery_sec;       /* last recovery that this csvfs did for another slot: when; 0: none */
	double recovery_fence_ms, recovery_replay_ms;
	uint32_t recovery_slot, recovery_incarnation; /* whose */
	char engine[8];             /* of its locks */
	char through[64];           /* the node through which I/O is redirected; empty: none */
	uint64_t restarts;          /* of csvfs after a crash, since the mount was made */
	char version[CSV_VERSION_SIZE]; /* of the csvfs that answers; empty: not known */
};
struct csv_msg_status {
	uint32_t fences;            /* 1: the asker knows STATUS_FENCE */
};
#define CSV_REMOUNT_PIDS_MAX 32u
/* What keeps a volume that is out from being mounted again. */
struct csv_remount_wait {
	char text[256];             /* empty: the volume is not out */
	uint32_t pids[CSV_REMOUNT_PIDS_MAX]; /* of the first processes that hold the mount; the rest is 0 */
};
struct csv_msg_out {
	char volume[64];
	char mount[256];
	struct csv_fence_record fence; /* this node's last one on the volume */
	struct csv_remount_wait wait;
};
enum csv_route { CSV_ROUTE_NONE, CSV_ROUTE_DIRECT, CSV_ROUTE_REDIRECTED, CSV_ROUTE_LOST, CSV_ROUTE_RESTARTING };
/* A mount's path to its LUN, and its relay (lib/net/relay.h). */
struct csv_msg_path {
	uint8_t uuid[16];           /* L -> F */
	uint32_t nodeid;            /* L -> F */
	uint32_t state;             /* enum csv_route */
	uint32_t port;              /* of the relay; 0: there is none */
	uint32_t wants_notice;      /* 1: of other mounts' LUN resets (lib/bdev/reset_notice.h) */
	uint8_t secret[32];
	char address[64];           /* the node's migration address; empty: it takes no part in redirected I/O */
	char node[64];              /* L -> F */
};
struct csv_msg_wait {
	char volume[64];
	char node[64];
	char reason[200];
	char advice[320];
};

struct csv_msg {
	uint32_t type;              /* enum csv_msg_type */
	uint32_t err;               /* enum csv_err, in answers */
	uint64_t seq;               /* the sender's number; an answer bears the request's */
	uint32_t last;              /* lists: 1 in the last record, which has no item */
	uint32_t reserved;
	union {
		struct csv_msg_hello hello;
		struct csv_msg_welcome welcome;
		struct csv_msg_lock lock;
		struct csv_msg_inodes inodes;
		struct csv_msg_slot slot;
		struct csv_msg_view view;
		struct csv_msg_ping ping;
		struct csv_msg_heartbeat heartbeat;
		struct csv_msg_fence fence;
		struct csv_msg_replay replay;
		struct csv_msg_brl brl;
		struct csv_msg_brl_item brl_item;
		struct csv_msg_handle handle;
		struct csv_msg_vm vm;
		struct csv_msg_node node;
		struct csv_msg_volume volume;
		struct csv_msg_status status;
		struct csv_msg_out out;
		struct csv_msg_ho ho;
		struct csv_msg_ho_file ho_file;
		struct csv_msg_pull pull;
		struct csv_msg_look look;
		struct csv_msg_path path;
		struct csv_msg_wait wait;
		char text[512];         /* ERROR: why; what to do. FACT */
		uint8_t raw[CSV_PROTO_MSG_SIZE - 24];
	};
};
static_assert(sizeof(struct csv_msg) == CSV_PROTO_MSG_SIZE, "records have one size");

#endif
