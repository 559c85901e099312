/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One SCSI command and the way it takes to a logical unit.
 *
 * A port is that way: a session of libiscsi (iscsi_pr.c) or SG_IO on the kernel's disks (disk_sg.c); unit tests have
 * one of their own.  What is the same on all of them is written once, against a port: persistent reservations (pr.h).
 */
#ifndef CSV_LIB_SCSI_H
#define CSV_LIB_SCSI_H

#include "lib/bdev/bdev.h"
#include "lib/scsi/scsi_sense.h"

/* SAM-5 table 33 */
#define CSV_SAM_GOOD 0x00
#define CSV_SAM_CHECK_CONDITION 0x02
#define CSV_SAM_BUSY 0x08
#define CSV_SAM_CONFLICT 0x18
#define CSV_SAM_TASK_SET_FULL 0x28
#define CSV_SAM_ACA_ACTIVE 0x30
#define CSV_SAM_TASK_ABORTED 0x40

/* SPC-4 table 53 */
#define CSV_SENSE_NO_SENSE 0x0
#define CSV_SENSE_RECOVERED_ERROR 0x1
#define CSV_SENSE_NOT_READY 0x2
#define CSV_SENSE_MEDIUM_ERROR 0x3
#define CSV_SENSE_ILLEGAL_REQUEST 0x5
#define CSV_SENSE_UNIT_ATTENTION 0x6
#define CSV_SENSE_DATA_PROTECT 0x7
#define CSV_SENSE_ABORTED_COMMAND 0xb
#define CSV_SENSE_MISCOMPARE 0xe

#define CSV_OP_SYNC_CACHE10 0x35
#define CSV_OP_READ16 0x88
#define CSV_OP_WRITE16 0x8a

#define CSV_TRANSPORT_ID_MAX 300     /* bytes */

struct csv_scsi_cmd {
	uint8_t cdb[16];
	unsigned cdb_len;
	void *data;                  /* NULL: no data */
	size_t len;                  /* bytes of data */
	bool out;                    /* to the target */
	/* the answer */
	uint8_t status;
	uint8_t key;                 /* sense, with CHECK CONDITION */
	uint16_t asc;                /* additional sense code << 8 | its qualifier */
	bool deferred;               /* the sense belongs to an earlier command */
	size_t moved;                /* bytes, of a command that reads */
	size_t residual;             /* bytes of `len` that the target says it did not transfer */
};

enum csv_scsi_answer {
	CSV_SCSI_GOOD,
	CSV_SCSI_CONFLICT,           /* RESERVATION CONFLICT */
	CSV_SCSI_REFUSED,            /* ILLEGAL REQUEST: the target does not do that */
	CSV_SCSI_ERROR,
	CSV_SCSI_LOST,               /* no answer, or the LUN is not accessible on this path */
};

struct csv_scsi_port {
	/* Sends a command once and waits. OK: answered. UNREACH: not, and it is not known whether it was executed. */
	enum csv_err (*command)(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd);
	/* Hears of each answer whose rule has events. NULL: nobody asks. */
	void (*event)(struct csv_scsi_port *port, const struct csv_scsi_rule *rule);
	void (*rest)(struct csv_scsi_port *port, unsigned ms);
	/*
	 * LOGICAL UNIT RESET, after our own commands have ended, and its answer; its unit attention is taken.
	 * NOTSUP: refused.
	 */
	enum csv_err (*reset)(struct csv_scsi_port *port);
	/* Optional.  Called before each command that may end other hosts' commands (F10). */
	void (*give_notice)(struct csv_scsi_port *port);
	/* Optional.  Ends our own commands, and sends no more I/O until the fence has returned. */
	enum csv_err (*hold_io)(struct csv_scsi_port *port);
	/* tgtd's TransportID of this initiator port, at most CSV_TRANSPORT_ID_MAX bytes; 0: not known. */
	size_t (*transport_id)(struct csv_scsi_port *port, uint8_t *id);
	void *owner;                 /* the device's, for the call-backs */
	bool retries;                /* command() sends again by itself: its answer is final */
	bool tgtd;                   /* the target says that it is tgt.  No precaution may depend on this */
	bool no_aptpl;               /* the target has refused it */
	bool no_abort;               /* the target has refused PREEMPT AND ABORT */
	bool maker_freed;            /* the reservation was found in need of csv_pr_tgtd_repair() */
	enum csv_pr_type held;       /* what was reserved last through this port, to be made again (F1) */
};

/* tgt can be renamed, but is the only known target that refuses APTPL.  It answers all commands, without TAS. */
static inline bool csv_scsi_is_like_tgtd(const struct csv_scsi_port *port)
{
	return port->tgtd || port->no_aptpl;
}

/* A port that sends its commands through another block device. */
struct csv_lent_port {
	struct csv_scsi_port port;
	struct csv_bdev *lender;
};

/* A port for single commands through csv_bdev_ops.scsi. */
struct csv_scsi_port csv_scsi_port_of(struct csv_bdev *dev);

/* Sends a command, and sends it again as the table says (scsi_sense.h).  With GOOD, cmd->status is GOOD too. */
enum csv_scsi_answer csv_scsi_run(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd);
/*
 * One step of that, for a caller that sends the command itself: reports the answer's events to the port.
 * True: it has waited, send the command again.  False: *answer is final.
 */
bool csv_scsi_again(struct csv_scsi_port *port, const struct csv_scsi_cmd *cmd, struct csv_scsi_tries *tries,
		    enum csv_scsi_answer *answer);
/* OK, CONFLICT, NOTSUP, IO, UNREACH. */
enum csv_err csv_scsi_err(enum csv_scsi_answer a);

/* Big-endian fields (SPC-4 3.5). */
uint64_t csv_be_get(const uint8_t *p, unsigned bytes);
void csv_be_put(uint8_t *p, unsigned bytes, uint64_t v);

#endif
