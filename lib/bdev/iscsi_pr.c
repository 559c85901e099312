/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The SCSI port of a session (lib/scsi/scsi.h), and what other threads ask of it. */
#include <stdio.h>
#include <string.h>

#include "lib/bdev/iscsi_impl.h"
#include "lib/bdev/reset_notice.h"
#include "lib/scsi/pr.h"

static struct iscsi_dev *dev_of(struct csv_scsi_port *port)
{
	return port->owner;
}

static struct scsi_task *send(struct iscsi_call *call, struct csv_scsi_cmd *cmd, struct iscsi_data *data)
{
	struct iscsi_dev *d = call->d;
	int dir = !cmd->len ? SCSI_XFER_NONE : cmd->out ? SCSI_XFER_WRITE : SCSI_XFER_READ;
	struct scsi_task *task = scsi_create_task((int)cmd->cdb_len, cmd->cdb, dir, (int)cmd->len);

	/* Blocks go straight into the caller's memory, where they stay if a RECOVERED ERROR follows. */
	if (task && cmd->cdb[0] == CSV_OP_READ16 && scsi_task_add_data_in_buffer(task, (int)cmd->len, cmd->data)) {
		scsi_free_scsi_task(task);
		return NULL;
	}
	if (task && iscsi_scsi_command_async(d->ctx, d->lun_field, task, csv_iscsi_call_cb,
					     dir == SCSI_XFER_WRITE ? data : NULL, call)) {
		scsi_free_scsi_task(task);
		task = NULL; /* not sent */
	}
	return task;
}

static enum csv_err port_command(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	struct iscsi_dev *d = dev_of(port);
	struct iscsi_data data = { .size = cmd->len, .data = cmd->data };
	struct iscsi_call call = { .d = d };

	if (!d->up || !csv_iscsi_call_wait(&call, send(&call, cmd, &data)))
		return CSV_UNREACH;
	csv_iscsi_read_answer(call.task, call.status, cmd);
	if (cmd->cdb[0] == CSV_OP_READ16)
		cmd->moved = cmd->len - cmd->residual;
	else if (cmd->moved)
		memcpy(cmd->data, call.task->datain.data, cmd->moved);
	csv_iscsi_call_free(&call);
	return CSV_OK;
}

static void port_event(struct csv_scsi_port *port, const struct csv_scsi_rule *rule)
{
	csv_iscsi_note_events(dev_of(port), rule);
}

static void port_rest(struct csv_scsi_port *port, unsigned ms)
{
	csv_iscsi_rest(dev_of(port), ms);
}

static void port_give_notice(struct csv_scsi_port *port)
{
	csv_notice_give(&dev_of(port)->guard, port);
}

static enum csv_err port_hold_io(struct csv_scsi_port *port)
{
	struct iscsi_dev *d = dev_of(port);

	d->gate = false;
	while (d->ninflight > 0 && d->up && !d->lost)
		csv_iscsi_pump(d, 100);
	return d->up && !d->lost ? CSV_OK : CSV_UNREACH;
}

/*
 * LOGICAL UNIT RESET and its answer: no command that any host had queued before it
 * will be executed after it (SAM-5 7.7).  Our own commands are let through first, so
 * that none of them is among the aborted.
 *
 * A reset waits for a slow write as long as that takes.  A second one might not, so the first is given much time.
 */
static enum csv_err port_reset(struct csv_scsi_port *port)
{
	struct iscsi_dev *d = dev_of(port);
	struct iscsi_call call = { .d = d, .limit_ms = port->no_abort ? 0 : csv_iscsi_busy_ms(d) };
	bool gate = d->gate;
	enum csv_err err = CSV_OK;
	const char *text;
	int res;

	if (port_hold_io(port) != CSV_OK)
		return CSV_UNREACH;
	res = iscsi_task_mgmt_async(d->ctx, d->lun_field, ISCSI_TM_LUN_RESET, 0xffffffff, 0, csv_iscsi_call_cb, &call);
	if (!csv_iscsi_call_wait_sent(&call, res == 0))
		return CSV_UNREACH;
	if (call.response != ISCSI_TMR_FUNC_COMPLETE)
		err = CSV_NOTSUP;
	/* The unit attention that we have caused ourselves says nothing new: taken here, it does not count (J4). */
	if (csv_iscsi_test_ready(d, false, &text) == CSV_UNREACH)
		return CSV_UNREACH;
	d->gate = gate;
	return err;
}

static size_t port_transport_id(struct csv_scsi_port *port, uint8_t *id)
{
	const struct iscsi_dev *d = dev_of(port);
	uint8_t raw[6];

	csv_be_put(raw, sizeof(raw), d->isid);
	return csv_pr_tgtd_transport_id(d->initiator, raw, id);
}

void csv_iscsi_port_init(struct iscsi_dev *d)
{
	d->port = (struct csv_scsi_port){
		.command = port_command,
		.event = port_event,
		.rest = port_rest,
		.reset = port_reset,
		.give_notice = port_give_notice,
		.hold_io = port_hold_io,
		.transport_id = port_transport_id,
		.owner = d,
	};
}

/* If a fence fails after it has held the I/O, the session may have a spare key.  The guard then registers the right
 * one. */
static void fence(struct iscsi_dev *d, struct iscsi_ctl *ctl)
{
	bool gate = d->gate;

	ctl->err = csv_pr_fence(&d->port, ctl->key, ctl->victim, ctl->type, &ctl->aborted);
	if (!d->up || d->gate == gate)
		return;
	if (ctl->err != CSV_OK && !d->lost) {
		d->check = true;
		snprintf(d->reason, sizeof(d->reason), "a fence has failed");
	}
	d->gate = gate;
}

/*
 * tgtd would keep one more registration after each reload.  The successor has sent no write yet, and it checks its slot
 * after this (R3).  A failed attempt may leave the session without its key, and the rest to the next reload or fence.
 */
static enum csv_err register_key(struct iscsi_dev *d, uint64_t key)
{
	enum csv_err err = csv_pr_register(&d->port, key);

	if (err != CSV_OK || !key || !d->inherited)
		return err;
	d->inherited = false;
	err = csv_pr_remove_lost_sessions(&d->port, key, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	return err == CSV_OK ? err : csv_pr_register(&d->port, key);
}

bool csv_iscsi_admit_reader(struct iscsi_dev *d)
{
	if (!csv_guard_is_reader(&d->guard) || !csv_pr_reader_needs_key(&d->port))
		return false;
	d->added_reader = true;
	csv_pr_add_reader(&d->port);
	csv_pr_tgtd_repair(&d->port, CSV_PR_READER_KEY);
	return true;
}

bool csv_iscsi_pr_run(struct iscsi_dev *d, struct iscsi_ctl *ctl)
{
	switch (ctl->op) {
	case ISCSI_CTL_REGISTER:
		ctl->err = register_key(d, ctl->key);
		if (ctl->err == CSV_OK)
			csv_guard_note_key(&d->guard, ctl->key);
		break;
	case ISCSI_CTL_RESERVE:
		ctl->err = csv_pr_reserve(&d->port, ctl->key, ctl->type);
		break;
	case ISCSI_CTL_PREEMPT:
		fence(d, ctl);
		break;
	case ISCSI_CTL_STATUS:
		ctl->err = csv_pr_status(&d->port, ctl->st);
		break;
	case ISCSI_CTL_SCSI:
		ctl->err = csv_scsi_run(&d->port, ctl->cmd) == CSV_SCSI_LOST ? CSV_UNREACH : CSV_OK;
		break;
	case ISCSI_CTL_RESET:
		ctl->err = port_reset(&d->port);
		break;
	case ISCSI_CTL_TAKE_OVER:
		csv_iscsi_take_over(d);
		break;
	case ISCSI_CTL_CLAIM:
		ctl->err = csv_iscsi_claim(d, ctl->node);
		break;
	case ISCSI_CTL_COPY_LOGIN:
		csv_iscsi_copy_login(d, ctl->login);
		break;
	case ISCSI_CTL_ADMIT_READER:
		ctl->err = csv_iscsi_admit_reader(d) ? CSV_OK : CSV_CONFLICT;
		break;
	}
	if (ctl->err == CSV_UNREACH && d->up)
		csv_iscsi_note_not_ready(d, &ctl->not_ready_ms, "not ready");
	return ctl->err != CSV_UNREACH;
}
