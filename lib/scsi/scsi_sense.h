/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The table of SCSI status and sense handling: what each answer of a target means, and what csvfs does about it.
 * Both back ends use it for every command that csvfs sends itself.  docs/internals/SCSI.md compares it with Linux.
 */
#ifndef CSV_LIB_SCSI_SENSE_H
#define CSV_LIB_SCSI_SENSE_H

#include <stddef.h>
#include <stdint.h>

#include "csv/err.h"

struct csv_scsi_cmd;

/* What happens to the command. */
enum csv_scsi_action {
	CSV_ACT_DONE,
	CSV_ACT_RETRY,               /* send it again a few times, then fail with `err` */
	CSV_ACT_BUSY,                /* send it again for as long as the caller can wait */
	CSV_ACT_WAIT,                /* send it again for CSV_SCSI_WAIT_MS, then as SWITCH */
	CSV_ACT_SWITCH,              /* this path cannot serve the LUN: use another one */
	CSV_ACT_CONFLICT,            /* check the registration (F2) */
	CSV_ACT_REFUSED,             /* the target does not support it: fall back, or fail with `err` */
	CSV_ACT_FAIL,                /* fail with `err` */
};

/* What the answer says about the LUN, beyond this command.  A set of bits. */
#define CSV_LUN_CACHE_LOST 1u        /* unflushed writes may be gone: the device's generation grows (J4) */
#define CSV_LUN_CHECK_KEY 2u         /* our registration may be gone (F2) */
#define CSV_LUN_CLEARED 4u           /* other commands of ours may have ended without an answer */
#define CSV_LUN_CHANGED 8u           /* the number may belong to another LUN now (F9) */

struct csv_scsi_rule {
	const char *text;            /* for logs and error messages */
	enum csv_scsi_action action;
	enum csv_err err;
	unsigned events;
	/* what it matches */
	uint8_t status;
	uint8_t key;                 /* with CHECK CONDITION */
	uint16_t asc, asc_mask;
};

/* The rule for a command's answer; there is always one. */
const struct csv_scsi_rule *csv_scsi_rule(const struct csv_scsi_cmd *cmd);
/* Row `i` of the table, NULL after the last one. */
const struct csv_scsi_rule *csv_scsi_rule_at(unsigned i);
/* True for the unit attentions that a LOGICAL UNIT RESET causes. */
bool csv_scsi_is_reset(const struct csv_scsi_rule *rule);

/* True if the target does not know the command, or one of its fields. */
bool csv_scsi_unsupported(const struct csv_scsi_cmd *cmd);
/* True if a flush with this answer may have discarded what it could not write, so that the next one succeeds (J4). */
bool csv_scsi_flush_may_discard(const struct csv_scsi_rule *rule);

/* Sets key, asc and deferred from `len` bytes of sense data.  Missing or malformed data counts as NO SENSE. */
void csv_scsi_parse_sense(struct csv_scsi_cmd *cmd, const uint8_t *sense, size_t len);

#define CSV_SCSI_WAIT_MS 2000u
#define CSV_SCSI_DELAY_MS 50u        /* between two tries */

/* How often one command has been sent again, by cause.  Starts as zeros. */
struct csv_scsi_tries {
	unsigned retries, busy, waits;
};

/*
 * True if the command is to be sent again on the same path, after *delay_ms; the try is counted.
 * `busy_ms`: how long the caller waits for a busy target.
 */
bool csv_scsi_may_retry(const struct csv_scsi_rule *rule, struct csv_scsi_tries *tries, unsigned busy_ms,
			unsigned *delay_ms);

#endif
