/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LOCKD_DAEMON_HANDOFF_H
#define CSV_LOCKD_DAEMON_HANDOFF_H

#include <sys/types.h>

#include "lockd/core/handoff.h"

struct csv_daemon;
struct csv_peer;
struct csv_msg;

/* A record of an administrator; false: not about handoffs. */
bool csv_handoff_admin(struct csv_peer *p, const struct csv_msg *msg);
/* After each step of the machine: answers what is decided. */
void csv_handoff_poll(struct csv_daemon *d);
uint64_t csv_handoff_token(void); /* a number of this node's for a message that is answered */

/* ---- prepare.c ---- */
const struct csv_machine_node *csv_node_named(const struct csv_daemon *d, const char *name); /* NULL: none */
const struct csv_machine_node *csv_node_by_id(const struct csv_daemon *d, uint32_t nodeid);   /* NULL: none */
const struct csv_machine_node *csv_node_self(const struct csv_daemon *d);
/*
 * Fills in all but id and lives of a plan to hand over, to want->dst_node, what is open on this node: the files of `named`,
 * or if it has none what process want->pid or else VM want->vm writes.  *plan is zero but for its id.  NOENT, NOTSUP,
 * INVAL: *why tells.
 */
enum csv_err csv_handoff_plan(struct csv_daemon *d, const struct csv_msg_ho *want, const struct csv_ho_plan *named,
			      struct csv_ho_plan *plan, struct csv_why *why);

/* ---- wanted.c: handoffs that the destination asks for, since its hypervisor started the VM there ---- */
/* After each step of the machine. */
void csv_wanted_poll(struct csv_daemon *d);
/* This process is a VM's now. If one of these handoffs brings the VM here, it is the one that waits for the guest. */
void csv_wanted_process(struct csv_daemon *d, const struct csv_msg_vm *vm);
/* The process that waited has ended: before the commit there is nobody to bring the disks to. */
void csv_wanted_ended(struct csv_daemon *d, const uint8_t id[CSV_HO_ID]);
void csv_wanted_close(void); /* the cluster is lost: nobody will be answered */

/* ---- history.c: these handoffs in `csvadm migrate history` ---- */
void csv_history_expect(struct csv_daemon *d, const uint8_t id[CSV_HO_ID]); /* this node has sent its PREPARE */
void csv_history_beat(struct csv_daemon *d); /* each CSV_WATCHDOG_BEAT_MS: those that are over are noted */
void csv_history_close(void);

/* The registry's handles. paths: are looked up for fn, which takes some ms: all descriptors of their processes are read. */
struct csv_msg_handle;
void csv_registry_each(struct csv_daemon *d, bool paths,
		       void (*fn)(void *arg, uint64_t peer, const struct csv_msg_handle *h), void *arg);

/* This node begins to commit it: what it takes is measured from now on. */
void csv_handoff_time(const uint8_t id[CSV_HO_ID]);

/* Path inside the mount of a file that a process has open; empty: it has not, or not by a name any more (paths.c). */
void csv_registry_path(const struct csv_msg_handle *h, const char *mount, char *path, size_t size);

/* ---- launch.c: the destination's part ---- */
/* Compares the definition and, if the plan says so, starts the incoming VM; then sends `armed` on. Takes it. */
void csv_launch_start(struct csv_daemon *d, struct csv_ho_msg *armed);
void csv_launch_free(struct csv_daemon *d);

/* ---- incoming.c: the VMs that were so started, and those of a csvlockd before us ---- */
void csv_incoming_open(struct csv_daemon *d); /* once the run directory is there */
void csv_incoming_close(struct csv_daemon *d);
/* Where the incoming VM of this handoff is noted: "PID START", as in /proc/PID/stat. */
void csv_incoming_path(const struct csv_daemon *d, const uint8_t id[CSV_HO_ID], char *path, size_t size);
/* The hook has ended: it told the VM's process, or (0) has noted it, or there is none. */
void csv_incoming_note(struct csv_daemon *d, const uint8_t id[CSV_HO_ID], pid_t pid);
/* True: this handoff has an incoming VM already; it is ended first, and then csv_launch_start(armed) is called again. */
bool csv_incoming_renew(struct csv_daemon *d, struct csv_ho_msg *armed);
/* Ends those whose handoff was kept. */
void csv_incoming_poll(struct csv_daemon *d);

#endif
