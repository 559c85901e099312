/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Persistent reservations (SPC-4 5.12, 6.15, 6.16) through a port.  All functions block.
 * Common errors: CONFLICT, NOTSUP (the target does not do that), IO, UNREACH (no answer).
 */
#ifndef CSV_LIB_PR_H
#define CSV_LIB_PR_H

#include "lib/scsi/scsi.h"

/* Service actions of PERSISTENT RESERVE OUT, SPC-4 table 220 */
#define CSV_PR_REGISTER 0
#define CSV_PR_RESERVE 1
#define CSV_PR_RELEASE 2
#define CSV_PR_CLEAR 3
#define CSV_PR_PREEMPT 4
#define CSV_PR_PREEMPT_AND_ABORT 5
#define CSV_PR_REGISTER_AND_IGNORE 6
#define CSV_PR_REGISTER_AND_MOVE 7

/* One PERSISTENT RESERVE OUT with the basic parameter list; `aptpl`: the registration is to outlive a loss of power. */
enum csv_scsi_answer csv_pr_out(struct csv_scsi_port *port, int sa, enum csv_pr_type type, uint64_t key,
				uint64_t sa_key, bool aptpl);

/* Sets the reservation's type if this port is tgt's maker and has none.  After an error, the key must stay. */
enum csv_err csv_pr_prepare_to_unregister(struct csv_scsi_port *port);
/* REGISTER AND IGNORE EXISTING KEY; 0 unregisters.  It asks for APTPL where the target has that. */
enum csv_err csv_pr_register(struct csv_scsi_port *port, uint64_t key);
/* Changes the key of this registration.  CONFLICT: it does not have `key` any more. */
enum csv_err csv_pr_change_key(struct csv_scsi_port *port, uint64_t key, uint64_t new_key);
/* OK: this port is registered, and a reservation refuses the writes of those who are not. */
enum csv_err csv_pr_reserve(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type);
/* Whether a host that is refused under this status must unregister before it registers again. */
bool csv_pr_needs_renewal(const struct csv_pr_status *st);
/* Reserves, and renews the registration if that is needed.  The caller checks its slot before it writes (F2). */
enum csv_err csv_pr_reserve_again(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type);
/* One PERSISTENT RESERVE IN.  After OK, `buf` has *got bytes, at least 8. */
enum csv_err csv_pr_in(struct csv_scsi_port *port, int sa, void *buf, uint16_t len, size_t *got);
/* One entry for each registration, so a key can come several times.  The caller frees *keys. */
enum csv_err csv_pr_read_keys(struct csv_scsi_port *port, uint64_t **keys, unsigned *n, uint32_t *generation);
enum csv_err csv_pr_status(struct csv_scsi_port *port, struct csv_pr_status *st);
/* How many registrations (of paths) have the key; *generation: PRGENERATION, which a power-on sets to 0. */
enum csv_err csv_pr_count_key(struct csv_scsi_port *port, uint64_t key, unsigned *n, uint32_t *generation);

/* Fills in a port through which other threads send commands in the session of a libiscsi device (bdev_iscsi.c). */
void csv_iscsi_lend_port(struct csv_bdev *dev, struct csv_lent_port *lent);

/* ---- pr_fence.c ---- */

/*
 * Makes sure of the reservation, removes the victim's key, and ends its queued commands as far as the target can (F1, F3).
 * *aborted: the target has accepted PREEMPT AND ABORT.  CONFLICT: our own key is gone.
 * `key` as victim: other registrations of it are lost sessions of ours.  They go, with what they have reserved; no command dies.
 */
enum csv_err csv_pr_fence(struct csv_scsi_port *port, uint64_t key, uint64_t victim, enum csv_pr_type type,
			  bool *aborted);
/*
 * Registers `key`, and removes its other registrations, so that the target refuses what a lost session delivers late.
 * No write of ours may be under way, and the caller checks its slot before the next one (F2).  IO: one of them stays.
 */
enum csv_err csv_pr_remove_lost_sessions(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type);
/* Whether tgt has restarted since `key` was registered, which has ended all commands.  Call it before registering. */
bool csv_pr_tgtd_restarted(struct csv_scsi_port *port, uint64_t key);
/* Ends the queued commands of lost sessions as far as the target can.  A refused reset is no error. */
enum csv_err csv_pr_end_commands(struct csv_scsi_port *port);

/* ---- pr_names.c ---- */

#define CSV_PR_NAMESAKES 32

/* A registration under this host's initiator name. */
struct csv_pr_namesake {
	uint64_t key;
	uint64_t isid; /* of its session, 48 bits; 0: the target does not say */
};

/*
 * Lists the registrations that have the same iSCSI name as one of `key`, including that one, by READ FULL STATUS.  The list
 * is empty if the target lacks that command, or does not use iSCSI.
 */
enum csv_err csv_pr_namesakes(struct csv_bdev *dev, uint64_t key, struct csv_pr_namesake list[CSV_PR_NAMESAKES],
			      unsigned *n);

/* ---- pr_holder.c ---- */

/* A session has a spare key while it removes other registrations of its real one. */
uint64_t csv_pr_spare_key(uint64_t key, unsigned index);
bool csv_pr_is_spare_of(uint64_t spare, uint64_t key);
/* The first index whose spare key nobody has.  An attempt that loses its session leaves its spare key registered. */
enum csv_err csv_pr_find_spare(struct csv_scsi_port *port, uint64_t key, unsigned *index);
/* Makes our registration the one that tgtd takes for the reservation's maker. REFUSED: as it was. */
enum csv_scsi_answer csv_pr_become_holder(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key);
/*
 * Removes the other registrations of `key` at tgtd, and keeps the reservation whole.  NOTSUP: the target has no such
 * move, and they stay.
 * No write of ours may be under way.  After an error, none may follow until the guard has checked the slot (F2).
 * CONFLICT: this host was preempted.
 */
enum csv_err csv_pr_tgtd_remove_lost(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key);
/*
 * The TransportID as tgtd makes it of a session (SPC-4 7.6.4.6, but that the initiator session id is not in text).
 * Length in bytes, a multiple of 4; 0: the name is too long.
 */
size_t csv_pr_tgtd_transport_id(const char *initiator, const uint8_t isid[6], uint8_t *id);

/* ---- pr_moving.c ---- */

#define CSV_PR_READER_KEY 0xC501000000000000ull /* the spare key of no host */

/* All keys of csvfs have the same first byte. */
bool csv_pr_is_csvfs_key(uint64_t key);
/* RESERVE.  It finishes this host's own move, and accepts a reservation that is being moved or has lost its maker. */
enum csv_scsi_answer csv_pr_reserve_despite_move(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type);
/* Takes over the reservation if the victim has died in the middle of a move. */
void csv_pr_tgtd_finish_move(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key, uint64_t victim);
/* Whether a volume's reservation has lost its maker, or its move has not ended after a short wait. */
bool csv_pr_reader_needs_key(struct csv_scsi_port *port);
/*
 * Gives a port without a key the readers' key.  Nobody may write through the port before csv_pr_register(), so only a
 * new device that has its session to itself may call this.  A port that has another key keeps it in both calls.
 */
void csv_pr_add_reader(struct csv_scsi_port *port);
void csv_pr_remove_reader(struct csv_scsi_port *port);

/* ---- pr_freed.c ---- */

/*
 * Whether tgt has freed the maker, or a repair is unfinished, and all keys but the reported one are those of a volume.
 * Other software's unfinished move beside such keys looks the same as that repair.
 */
bool csv_pr_volume_lost_maker(const struct csv_pr_status *st);
/*
 * Tries to become the maker if port->maker_freed is set.  No write may be under way, and the caller checks its slot
 * before the next one (F2).  After an error other than CONFLICT, the port may have a key that no fence removes.  So it
 * must be the device's only path, which registers again before it writes.
 */
enum csv_err csv_pr_tgtd_repair(struct csv_scsi_port *port, uint64_t key);
/* Whether the freed maker makes tgt refuse the writes of all hosts.  The port must be registered. */
bool csv_pr_tgtd_is_blocked(struct csv_scsi_port *port);

#endif
