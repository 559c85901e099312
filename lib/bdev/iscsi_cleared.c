/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Recovers the commands that another host's LUN reset has ended, without a reset of our own (F10).
 *
 * Unless the LUN has set TAS (SPC-4 7.5.8), such commands get no answer.  The only sign is a unit attention for the
 * next command, and there may be none, because all guests wait.
 *
 *  1. While the oldest command is overdue, the session polls with TEST UNIT READY.
 *  2. After the unit attention, it sends ABORT TASK for each older command that stays unanswered, one at a time.
 *  3. The answer says that the target no longer has the command, which then counts as TASK ABORTED and is sent again.
 *
 * Step 2 is needed because a command that arrived during the reset is older than the unit attention, and may still run.
 */
#include <poll.h>

#include "lib/bdev/iscsi_impl.h"

#define POLL_MS 400u	   /* doubles with each poll that has no answer */
#define GRACE_MS 200	   /* for the answers of commands that have survived */
#define LONG_GRACE_MS 5000 /* the same, if all commands should get one */

/* tgt forgets a reset that waits for a command, if that is aborted meanwhile. */
static bool drops_commands(const struct iscsi_dev *d)
{
	return !d->answers_aborted && !csv_scsi_is_like_tgtd(&d->port);
}

/* The task that has waited longest, with *sent_ms.  NULL: there is none. */
static struct scsi_task *oldest_task(struct iscsi_dev *d, uint64_t *sent_ms)
{
	struct iscsi_cmd *cmd = d->ninflight ? csv_list_entry(d->inflight.next, struct iscsi_cmd, link) : NULL;
	struct iscsi_call *call = d->call && d->call->task && !d->call->done ? d->call : NULL;

	if (call && (!cmd || call->sent_ms <= cmd->sent_ms)) {
		*sent_ms = call->sent_ms;
		return call->task;
	}
	*sent_ms = cmd ? cmd->sent_ms : 0;
	return cmd ? cmd->task : NULL;
}

/* ---- step 1 ---- */

static void forget_poll(struct iscsi_cleared *c, unsigned index)
{
	scsi_free_scsi_task(c->poll[index]);
	c->poll[index] = c->poll[--c->npolls];
}

static void poll_cb(struct iscsi_context *ctx, int status, void *task, void *arg)
{
	struct iscsi_dev *d = arg;
	struct csv_scsi_cmd answer = { 0 };

	/* A cancelled task is freed by whoever has cancelled it. */
	for (unsigned i = 0; status >= 0 && status <= UINT8_MAX && i < d->cleared.npolls; i++) {
		if (d->cleared.poll[i] != task)
			continue;
		csv_iscsi_read_answer(task, status, &answer);
		csv_iscsi_note_events(d, csv_scsi_rule(&answer));
		forget_poll(&d->cleared, i);
		return;
	}
}

static void send_poll(struct iscsi_dev *d, uint64_t sent_ms, uint64_t now)
{
	struct iscsi_cleared *c = &d->cleared;

	if (now - sent_ms < POLL_MS || c->npolls == ISCSI_POLLS || now - c->polled_ms < POLL_MS << c->npolls)
		return;
	c->polled_ms = now;
	c->poll[c->npolls] = iscsi_testunitready_task(d->ctx, d->lun_field, poll_cb, d);
	c->npolls += c->poll[c->npolls] != NULL;
}

/* ---- steps 2 and 3 ---- */

static void abort_cb(struct iscsi_context *ctx, int status, void *response, void *arg)
{
	struct iscsi_dev *d = arg;
	uint32_t code = status == SCSI_STATUS_GOOD && response ? *(uint32_t *)response : ISCSI_TMR_FUNC_REJECTED;

	if (code == ISCSI_TMR_FUNC_COMPLETE || code == ISCSI_TMR_TASK_DOES_NOT_EXIST)
		d->cleared.abort = ISCSI_ABORT_ANSWERED;
	else
		csv_iscsi_note_lost(d, "the target does not answer a command");
}

static void send_abort(struct iscsi_dev *d, const struct scsi_task *task)
{
	d->cleared.abort = ISCSI_ABORT_SENT;
	d->cleared.itt = task->itt;
	if (iscsi_task_mgmt_async(d->ctx, d->lun_field, ISCSI_TM_ABORT_TASK, task->itt, task->cmdsn, abort_cb, d))
		csv_iscsi_note_lost(d, "cannot send to the target");
}

/* The task's callback runs here, and takes the status from csv_iscsi_status(). */
static void end_task(struct iscsi_dev *d, struct scsi_task *task)
{
	d->cleared.cancelling = true;
	iscsi_scsi_cancel_task(d->ctx, task);
	d->cleared.cancelling = false;
}

int csv_iscsi_status(const struct iscsi_dev *d, int status)
{
	return d->cleared.cancelling ? CSV_SAM_TASK_ABORTED : status;
}

void csv_iscsi_recover_cleared(struct iscsi_dev *d, uint64_t now)
{
	struct iscsi_cleared *c = &d->cleared;
	uint64_t sent_ms;
	struct scsi_task *task = oldest_task(d, &sent_ms);

	/* libiscsi must not hold a part of the task when that is cancelled. */
	if (c->abort == ISCSI_ABORT_SENT || (iscsi_which_events(d->ctx) & POLLOUT))
		return;
	if (c->abort == ISCSI_ABORT_ANSWERED && task && task->itt == c->itt) {
		end_task(d, task);
		task = oldest_task(d, &sent_ms);
	}
	c->abort = ISCSI_ABORT_NONE;
	if (!task)
		return;
	if (sent_ms <= c->ms && now - c->ms >= (drops_commands(d) ? GRACE_MS : LONG_GRACE_MS))
		send_abort(d, task);
	else if (sent_ms > c->ms && drops_commands(d) && !iscsi_out_queue_length(d->ctx))
		send_poll(d, sent_ms, now);
}

void csv_iscsi_forget_cleared(struct iscsi_dev *d)
{
	while (d->cleared.npolls)
		forget_poll(&d->cleared, 0);
	d->cleared = (struct iscsi_cleared){ 0 };
}
