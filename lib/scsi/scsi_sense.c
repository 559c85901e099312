/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The table of SCSI status and sense handling (SAM-5 5.3, SPC-4 4.5 and table F.1). */
#include "lib/scsi/scsi_sense.h"

#include "lib/scsi/scsi.h"

#define ASC_INVALID_OPCODE 0x2000
#define ASC_INVALID_FIELD 0x2400

#define RETRIES 40
#define RETRIES_AT_ONCE 4 /* unit attentions come in small queues, and each try takes one */

#define STATUS(s) .status = (s)
#define KEY(k) .status = CSV_SAM_CHECK_CONDITION, .key = CSV_SENSE_##k
#define ASC(k, a) KEY(k), .asc = (a) << 8, .asc_mask = 0xff00
#define ASCQ(k, a) KEY(k), .asc = (a), .asc_mask = 0xffff

#define RESET_EVENTS (CSV_LUN_CACHE_LOST | CSV_LUN_CHECK_KEY | CSV_LUN_CLEARED)

/* These rows do not depend on a sense code; csv_scsi_rule() chooses them. */
enum { ROW_DEFERRED, ROW_SHORT, ROW_OTHER, ROW_FIRST_MATCHED };

/* The first row that matches counts. */
/* clang-format off */
static const struct csv_scsi_rule rules[] = {
	/* An earlier command failed after it was acknowledged, and this one was not executed (SPC-4 4.5.7). */
	[ROW_DEFERRED] = { "deferred error", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CACHE_LOST },
	[ROW_SHORT] = { "short transfer", CSV_ACT_RETRY, CSV_IO, 0 },
	[ROW_OTHER] = { "error", CSV_ACT_FAIL, CSV_IO, 0 },

	{ "good", CSV_ACT_DONE, CSV_OK, 0, STATUS(CSV_SAM_GOOD) },
	{ "reservation conflict", CSV_ACT_CONFLICT, CSV_CONFLICT, 0, STATUS(CSV_SAM_CONFLICT) },
	{ "busy", CSV_ACT_BUSY, CSV_IO, 0, STATUS(CSV_SAM_BUSY) },
	{ "task set full", CSV_ACT_BUSY, CSV_IO, 0, STATUS(CSV_SAM_TASK_SET_FULL) },
	{ "task aborted", CSV_ACT_BUSY, CSV_IO, 0, STATUS(CSV_SAM_TASK_ABORTED) },
	{ "ACA active", CSV_ACT_RETRY, CSV_IO, 0, STATUS(CSV_SAM_ACA_ACTIVE) },

	/* Nobody knows how much of the command was executed. */
	{ "no sense", CSV_ACT_RETRY, CSV_IO, 0, KEY(NO_SENSE) },
	{ "recovered error", CSV_ACT_DONE, CSV_OK, 0, KEY(RECOVERED_ERROR) },
	{ "aborted command", CSV_ACT_RETRY, CSV_IO, 0, KEY(ABORTED_COMMAND) },

	/* Another controller takes over, and it may not have what this one had cached. */
	{ "ALUA standby", CSV_ACT_SWITCH, CSV_TIMEOUT, CSV_LUN_CACHE_LOST, ASCQ(NOT_READY, 0x040b) },
	{ "ALUA unavailable", CSV_ACT_SWITCH, CSV_TIMEOUT, CSV_LUN_CACHE_LOST, ASCQ(NOT_READY, 0x040c) },
	{ "ALUA offline", CSV_ACT_SWITCH, CSV_TIMEOUT, CSV_LUN_CACHE_LOST, ASCQ(NOT_READY, 0x0412) },
	{ "manual intervention required", CSV_ACT_SWITCH, CSV_TIMEOUT, CSV_LUN_CACHE_LOST, ASCQ(NOT_READY, 0x0403) },
	{ "ALUA transition", CSV_ACT_WAIT, CSV_TIMEOUT, CSV_LUN_CACHE_LOST, ASCQ(NOT_READY, 0x040a) },
	/* A thin LUN that is being extended is as slow on every path. */
	{ "space allocation in progress", CSV_ACT_BUSY, CSV_IO, 0, ASCQ(NOT_READY, 0x0414) },
	{ "not ready", CSV_ACT_WAIT, CSV_TIMEOUT, 0, KEY(NOT_READY) },

	/* A reset should keep the cache, but arrays also report a controller's restart so, and keep the session. */
	{ "power on or reset", CSV_ACT_RETRY, CSV_IO, RESET_EVENTS, ASCQ(UNIT_ATTENTION, 0x2900) },
	{ "bus reset", CSV_ACT_RETRY, CSV_IO, RESET_EVENTS, ASCQ(UNIT_ATTENTION, 0x2902) },
	{ "LUN reset", CSV_ACT_RETRY, CSV_IO, RESET_EVENTS, ASCQ(UNIT_ATTENTION, 0x2903) },
	{ "power on, internal reset or nexus loss", CSV_ACT_RETRY, CSV_IO, RESET_EVENTS, ASC(UNIT_ATTENTION, 0x29) },
	{ "power loss expected", CSV_ACT_RETRY, CSV_IO, RESET_EVENTS, ASCQ(UNIT_ATTENTION, 0x2f01) },
	{ "commands cleared", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CLEARED, ASC(UNIT_ATTENTION, 0x2f) },
	{ "ready again", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CACHE_LOST | CSV_LUN_CHANGED, ASC(UNIT_ATTENTION, 0x28) },
	{ "ALUA state changed", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CACHE_LOST, ASCQ(UNIT_ATTENTION, 0x2a06) },
	{ "ALUA transition reported", CSV_ACT_WAIT, CSV_TIMEOUT, CSV_LUN_CACHE_LOST, ASCQ(UNIT_ATTENTION, 0x040a) },
	{ "reservations preempted", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CHECK_KEY, ASCQ(UNIT_ATTENTION, 0x2a03) },
	{ "reservations released", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CHECK_KEY, ASCQ(UNIT_ATTENTION, 0x2a04) },
	{ "registrations preempted", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CHECK_KEY, ASCQ(UNIT_ATTENTION, 0x2a05) },
	{ "the LUN's size has changed", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CHANGED, ASCQ(UNIT_ATTENTION, 0x2a09) },
	{ "the target's LUNs have changed", CSV_ACT_RETRY, CSV_IO, CSV_LUN_CHANGED, ASC(UNIT_ATTENTION, 0x3f) },
	{ "unit attention", CSV_ACT_RETRY, CSV_IO, 0, KEY(UNIT_ATTENTION) },

	/* The block itself is lost, and only a write can heal it. */
	{ "unrecovered read error", CSV_ACT_FAIL, CSV_MEDIUM, 0, ASC(MEDIUM_ERROR, 0x11) },
	{ "address mark not found", CSV_ACT_FAIL, CSV_MEDIUM, 0, ASC(MEDIUM_ERROR, 0x13) },
	{ "record not found", CSV_ACT_FAIL, CSV_MEDIUM, 0, ASC(MEDIUM_ERROR, 0x14) },
	{ "medium error", CSV_ACT_RETRY, CSV_IO, 0, KEY(MEDIUM_ERROR) },

	{ "no space at the array", CSV_ACT_FAIL, CSV_LUNFULL, 0, ASCQ(DATA_PROTECT, 0x2707) },
	{ "write protected", CSV_ACT_FAIL, CSV_ROFS, 0, KEY(DATA_PROTECT) },

	{ "no such LUN", CSV_ACT_SWITCH, CSV_NOENT, CSV_LUN_CACHE_LOST, ASC(ILLEGAL_REQUEST, 0x25) },
	{ "block out of range", CSV_ACT_REFUSED, CSV_INVAL, 0, ASCQ(ILLEGAL_REQUEST, 0x2100) },
	{ "illegal request", CSV_ACT_REFUSED, CSV_IO, 0, KEY(ILLEGAL_REQUEST) },
};
/* clang-format on */

const struct csv_scsi_rule *csv_scsi_rule_at(unsigned i)
{
	return i < sizeof(rules) / sizeof(rules[0]) ? &rules[i] : NULL;
}

static bool matches(const struct csv_scsi_rule *rule, const struct csv_scsi_cmd *cmd)
{
	if (rule->status != cmd->status)
		return false;
	return cmd->status != CSV_SAM_CHECK_CONDITION ||
	       (rule->key == cmd->key && rule->asc == (cmd->asc & rule->asc_mask));
}

/*
 * A READ or WRITE has to move all its bytes.  Other commands may return less than there was room for, and tgtd reports
 * a residual for the list of UNMAP.  But libiscsi drops their data if a RECOVERED ERROR comes with it.
 */
static bool is_short(const struct csv_scsi_cmd *cmd)
{
	if (cmd->cdb[0] == CSV_OP_READ16 || cmd->cdb[0] == CSV_OP_WRITE16)
		return cmd->residual > 0;
	return cmd->status == CSV_SAM_CHECK_CONDITION && cmd->len > 0 && !cmd->out && cmd->moved == 0;
}

const struct csv_scsi_rule *csv_scsi_rule(const struct csv_scsi_cmd *cmd)
{
	const struct csv_scsi_rule *rule;

	if (cmd->status == CSV_SAM_CHECK_CONDITION && cmd->deferred)
		return &rules[ROW_DEFERRED];
	for (unsigned i = ROW_FIRST_MATCHED; (rule = csv_scsi_rule_at(i)); i++)
		if (matches(rule, cmd))
			return rule->action == CSV_ACT_DONE && is_short(cmd) ? &rules[ROW_SHORT] : rule;
	return &rules[ROW_OTHER];
}

bool csv_scsi_is_reset(const struct csv_scsi_rule *rule)
{
	return rule->key == CSV_SENSE_UNIT_ATTENTION && rule->asc >> 8 == 0x29 && rule->asc_mask == 0xffff;
}

bool csv_scsi_unsupported(const struct csv_scsi_cmd *cmd)
{
	return csv_scsi_rule(cmd)->action == CSV_ACT_REFUSED &&
	       (cmd->asc == ASC_INVALID_OPCODE || cmd->asc == ASC_INVALID_FIELD);
}

bool csv_scsi_flush_may_discard(const struct csv_scsi_rule *rule)
{
	return rule->action == CSV_ACT_FAIL || (rule->action == CSV_ACT_RETRY && rule->key != CSV_SENSE_UNIT_ATTENTION);
}

/* SPC-4 4.5.1: response codes 70h and 71h have the fixed format, 72h and 73h descriptors; the odd ones are deferred. */
void csv_scsi_parse_sense(struct csv_scsi_cmd *cmd, const uint8_t *sense, size_t len)
{
	unsigned code = len > 0 ? sense[0] & 0x7f : 0;
	size_t key_at = code >= 0x72 ? 1 : 2, asc_at = code >= 0x72 ? 2 : 12;
	bool valid = code >= 0x70 && code <= 0x73;

	cmd->deferred = valid && (code & 1);
	cmd->key = valid && len > key_at ? sense[key_at] & 0x0f : CSV_SENSE_NO_SENSE;
	cmd->asc = valid && len >= asc_at + 2 ? (uint16_t)csv_be_get(sense + asc_at, 2) : 0;
}

bool csv_scsi_may_retry(const struct csv_scsi_rule *rule, struct csv_scsi_tries *tries, unsigned busy_ms,
			unsigned *delay_ms)
{
	*delay_ms = CSV_SCSI_DELAY_MS;
	switch (rule->action) {
	case CSV_ACT_RETRY:
		if (tries->retries < RETRIES_AT_ONCE)
			*delay_ms = 0;
		return tries->retries++ < RETRIES;
	case CSV_ACT_BUSY:
		return tries->busy++ < busy_ms / CSV_SCSI_DELAY_MS;
	case CSV_ACT_WAIT:
		return tries->waits++ < CSV_SCSI_WAIT_MS / CSV_SCSI_DELAY_MS;
	case CSV_ACT_DONE:
	case CSV_ACT_SWITCH:
	case CSV_ACT_CONFLICT:
	case CSV_ACT_REFUSED:
	case CSV_ACT_FAIL:
		break;
	}
	return false;
}
