/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Single commands that the thread waits for, and how answers reach the table (scsi_sense.h). */
#include <stdio.h>
#include <string.h>

#include "csv/limits.h"
#include "lib/bdev/iscsi_impl.h"

#define RESET_UNANSWERED "tgt does not answer a LUN reset, and may be waiting for a dead node; see TROUBLESHOOTING.md"

void csv_iscsi_call_cb(struct iscsi_context *ctx, int status, void *data, void *arg)
{
	struct iscsi_call *call = arg;

	call->done = true;
	call->status = status = csv_iscsi_status(call->d, status);
	if (status == SCSI_STATUS_CANCELLED || status == SCSI_STATUS_ERROR || status == SCSI_STATUS_TIMEOUT) {
		csv_iscsi_note_lost(call->d, "connection to the target lost");
		return;
	}
	/* Task management: its response code (RFC 7143 11.6.1), valid during the call-back only. */
	if (!call->task && data)
		call->response = *(uint32_t *)data;
}

bool csv_iscsi_call_wait_sent(struct iscsi_call *call, bool sent)
{
	struct iscsi_dev *d = call->d;
	uint64_t deadline = csv_mono_ms() + (call->limit_ms ? call->limit_ms : 3 * ISCSI_SILENCE_MS);

	if (!sent)
		csv_iscsi_note_lost(d, "cannot send to the target");
	call->sent_ms = csv_mono_ms();
	d->call = call;
	while (!call->done && !d->lost) {
		csv_iscsi_pump(d, 100);
		if (csv_mono_ms() > deadline)
			csv_iscsi_note_lost(d, call->task || !d->port.no_abort ? "the target does not answer a command"
									       : RESET_UNANSWERED);
	}
	d->call = NULL;
	if (call->done && !d->lost)
		return true;
	/* Dropped here, so that the call-back has run before `call` goes out of scope. */
	csv_iscsi_drop(d);
	csv_iscsi_call_free(call);
	return false;
}

bool csv_iscsi_call_wait(struct iscsi_call *call, struct scsi_task *task)
{
	call->task = task;
	return csv_iscsi_call_wait_sent(call, task != NULL);
}

void csv_iscsi_call_free(struct iscsi_call *call)
{
	if (call->task)
		scsi_free_scsi_task(call->task);
	call->task = NULL;
}

/* libiscsi's own parser reads past the end of short sense data, so the data segment is parsed here (RFC 7143 11.4.7).
 */
void csv_iscsi_read_answer(const struct scsi_task *task, int status, struct csv_scsi_cmd *cmd)
{
	size_t got = task->datain.data && task->datain.size > 0 ? (size_t)task->datain.size : 0;
	bool sense = status == SCSI_STATUS_CHECK_CONDITION;
	size_t sense_len = sense && got > 2 ? csv_be_get(task->datain.data, 2) : 0;

	memcpy(cmd->cdb, task->cdb, sizeof(cmd->cdb));
	cmd->len = (size_t)task->expxferlen;
	cmd->out = task->xfer_dir == SCSI_XFER_WRITE;
	cmd->status = status == SCSI_STATUS_CONDITION_MET ? CSV_SAM_GOOD : (uint8_t)status;
	if (sense_len && sense_len > got - 2)
		sense_len = got - 2;
	csv_scsi_parse_sense(cmd, sense_len ? task->datain.data + 2 : NULL, sense_len);
	cmd->moved = sense || cmd->out ? 0 : got < cmd->len ? got : cmd->len;
	/* After an overflow, or a count that cannot be true, no part of the transfer is trusted. */
	if (task->residual_status == SCSI_RESIDUAL_NO_RESIDUAL)
		cmd->residual = 0;
	else if (task->residual_status == SCSI_RESIDUAL_UNDERFLOW && task->residual <= cmd->len)
		cmd->residual = task->residual;
	else
		cmd->residual = cmd->len;
}

void csv_iscsi_note_events(struct iscsi_dev *d, const struct csv_scsi_rule *rule)
{
	if (rule->events & CSV_LUN_CACHE_LOST)
		csv_bdev_generation_bump(&d->dev);
	if (rule->events & CSV_LUN_CHANGED)
		d->confirm |= CSV_CONFIRM_FULLY;
	if (rule->events & (CSV_LUN_CHANGED | CSV_LUN_CHECK_KEY))
		csv_answers_sign(&d->answers, csv_mono_ns());
	if (rule->events & CSV_LUN_CLEARED)
		d->cleared.ms = csv_mono_ms();
	if ((rule->events & CSV_LUN_CHECK_KEY) && !d->check && csv_guard_has_owner(&d->guard)) {
		d->check = true;
		snprintf(d->reason, sizeof(d->reason), "%s", rule->text);
	}
}

/* What follows a reset of our own says nothing new, unless it tells of another cause that may have emptied the cache.
 */
static void event_after_reset(struct csv_scsi_port *port, const struct csv_scsi_rule *rule)
{
	if (!csv_scsi_is_reset(rule) && (rule->events & CSV_LUN_CACHE_LOST))
		csv_iscsi_note_events(port->owner, rule);
}

/* The unit attentions that follow a login (power-on, nexus loss) do not count: the loss before it has been counted. */
enum csv_err csv_iscsi_test_ready(struct iscsi_dev *d, bool after_login, const char **text)
{
	struct csv_scsi_cmd cmd = { .cdb_len = 6 };
	struct csv_scsi_port port = d->port;
	const struct csv_scsi_rule *rule;
	enum csv_scsi_answer answer;

	port.event = after_login ? NULL : event_after_reset;
	answer = csv_scsi_run(&port, &cmd);
	if (answer == CSV_SCSI_GOOD || answer == CSV_SCSI_CONFLICT)
		return CSV_OK;
	*text = "the connection was lost";
	if (!d->up)
		return CSV_UNREACH;
	rule = csv_scsi_rule(&cmd);
	*text = rule->text;
	if (answer == CSV_SCSI_REFUSED)
		return CSV_NOENT;
	return rule->action == CSV_ACT_BUSY ? CSV_TIMEOUT : rule->err;
}

/* While another node moves the reservation, tgt refuses everything to a session without a key (pr_holder.c). */
bool csv_iscsi_may_read_again(uint64_t *since)
{
	if (!*since)
		*since = csv_mono_ms();
	return csv_mono_ms() - *since < ISCSI_REFUSED_MS;
}

enum csv_err csv_iscsi_read(struct iscsi_dev *d, uint64_t block, void *buf, size_t len)
{
	struct csv_scsi_cmd cmd = { .cdb = { CSV_OP_READ16 }, .cdb_len = 16, .data = buf, .len = len };

	csv_be_put(cmd.cdb + 2, 8, block * (CSV_BLOCK_SIZE / d->dev.geo.block));
	csv_be_put(cmd.cdb + 10, 4, len / d->dev.geo.block);
	return csv_scsi_err(csv_scsi_run(&d->port, &cmd));
}
