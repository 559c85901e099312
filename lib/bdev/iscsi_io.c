/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Requests: split into commands, issued, retried, ended.
 *
 * A request waits in `queue` until all of it has been handed out to commands.  A
 * command is under way (`inflight`), waits for a check of the LUN (`unchecked`), or waits to be sent (`retry`): anew,
 * because the target was busy, because its session was lost, or in case another LUN has answered it.
 */
#include <stdio.h>
#include <stdlib.h>

#include "lib/bdev/iov.h"
#include "lib/bdev/iscsi_impl.h"

#define CDB_FUA 0x08 /* in byte 1 of WRITE (16) */

static void io_cb(struct iscsi_context *ctx, int status, void *data, void *arg);

static struct iscsi_cmd *new_cmd(struct iscsi_dev *d, struct iscsi_req *req, enum csv_io_op op)
{
	int nvec = op == CSV_IO_READ || op == CSV_IO_WRITE ? req->io->niov : 0;
	struct iscsi_cmd *cmd;

	if (nvec > ISCSI_VECS)
		nvec = ISCSI_VECS;
	cmd = calloc(1, sizeof(*cmd) + (size_t)nvec * sizeof(cmd->vec[0]));
	if (!cmd)
		return NULL;
	csv_list_init(&cmd->link);
	cmd->d = d;
	cmd->req = req;
	cmd->op = op;
	cmd->nvec = nvec;
	req->cmds++;
	return cmd;
}

static bool has_fua(const struct iscsi_dev *d)
{
	return d->dev.geo.fua && !d->no_fua;
}

/* The emulated FUA (J4): a flush counts only if nothing was lost since the first byte of the write. */
static bool next_of_fua(struct iscsi_dev *d, struct iscsi_req *req)
{
	struct iscsi_cmd *flush;

	if (req->io->op != CSV_IO_WRITE || !(req->io->flags & CSV_IO_FUA) || has_fua(d))
		return false;
	if (req->flushing) {
		if (req->generation == csv_bdev_generation(&d->dev))
			return false;
		req->flushing = false;
		req->next = 0;
		csv_list_push_back(&d->queue, &req->link);
		return true;
	}
	flush = new_cmd(d, req, CSV_IO_FLUSH);
	if (!flush) {
		req->err = CSV_NOMEM;
		return false;
	}
	req->flushing = true;
	csv_list_push_back(&d->retry, &flush->link);
	return true;
}

/* Ends the request if no part of it is left. */
static void req_step(struct iscsi_dev *d, struct iscsi_req *req)
{
	struct csv_io *io = req->io;

	if (req->err != CSV_OK)
		csv_list_del(&req->link); /* hands out no more */
	if (req->cmds > 0 || !csv_list_empty(&req->link))
		return;
	if (req->err == CSV_OK && next_of_fua(d, req))
		return;
	io->done(io, req->err);
	free(req);
}

static void cmd_end(struct iscsi_cmd *cmd, enum csv_err err)
{
	struct iscsi_req *req = cmd->req;
	struct iscsi_dev *d = cmd->d;

	/* What the array could not write it may have thrown away, and the next flush would count for it (J4). */
	if (err != CSV_OK && cmd->op == CSV_IO_FLUSH)
		csv_bdev_generation_bump(&d->dev);
	if (cmd->refused)
		d->conflict_ms = d->checks = 0;
	free(cmd);
	req->cmds--;
	if (req->err == CSV_OK)
		req->err = err;
	req_step(d, req);
}

static uint32_t part_len(const struct iscsi_dev *d, const struct iscsi_req *req)
{
	uint64_t left = req->io->len - req->next;
	uint64_t max = req->io->op == CSV_IO_DISCARD ? d->max_unmap : d->max_transfer;

	if (max > 1u << 31)
		max = 1u << 31;
	return (uint32_t)(left < max ? left : max);
}

/* The next command of the request at the head of the queue; NULL: the request has ended for want of memory. */
static struct iscsi_cmd *next_cmd(struct iscsi_dev *d)
{
	struct iscsi_req *req = csv_list_entry(d->queue.next, struct iscsi_req, link);
	struct iscsi_cmd *cmd = new_cmd(d, req, req->io->op);

	if (!cmd) {
		req->err = CSV_NOMEM;
		req_step(d, req);
		return NULL;
	}
	if (req->next == 0)
		req->generation = csv_bdev_generation(&d->dev);
	cmd->off = req->io->off + req->next;
	cmd->pos = req->next;
	cmd->len = req->io->op == CSV_IO_FLUSH ? 0 : part_len(d, req);
	if (cmd->nvec > 0) {
		struct iovec *vec = cmd->vec;
		size_t len;

		/* Very many small pieces: end at a block border before the vector is full. */
		csv_iov_slice(req->io->iov, req->io->niov, cmd->pos, cmd->len, vec, cmd->nvec, &len);
		cmd->len = (uint32_t)(len & ~(size_t)(d->dev.geo.block - 1));
		if (cmd->len == 0) {
			cmd_end(cmd, CSV_INVAL); /* a block in over a thousand pieces */
			return NULL;
		}
	}
	req->next += cmd->len;
	if (req->io->op == CSV_IO_FLUSH || req->next == req->io->len)
		csv_list_del(&req->link);
	return cmd;
}

static struct scsi_task *send_transfer(struct iscsi_cmd *cmd)
{
	struct iscsi_dev *d = cmd->d;
	struct csv_io *io = cmd->req->io;
	int block = (int)d->dev.geo.block;
	uint64_t lba = cmd->off / d->dev.geo.block;
	int fua = has_fua(d) && (io->flags & CSV_IO_FUA);
	size_t len;
	int n;

	/* libiscsi moves through the vector as it goes: a fresh one for each try. Both structs are POSIX's iovec. */
	n = csv_iov_slice(io->iov, io->niov, cmd->pos, cmd->len, cmd->vec, cmd->nvec, &len);
	if (cmd->op == CSV_IO_READ)
		return iscsi_read16_iov_task(d->ctx, d->lun_field, lba, cmd->len, block, 0, 0, 0, 0, 0, io_cb, cmd,
					     (struct scsi_iovec *)(void *)cmd->vec, n);
	return iscsi_write16_iov_task(d->ctx, d->lun_field, lba, NULL, cmd->len, block, 0, 0, fua, 0, 0, io_cb, cmd,
				      (struct scsi_iovec *)(void *)cmd->vec, n);
}

static struct scsi_task *send_unmap(struct iscsi_cmd *cmd)
{
	struct iscsi_dev *d = cmd->d;
	struct unmap_list range = {
		.lba = cmd->off / d->dev.geo.block,
		.num = cmd->len / d->dev.geo.block,
	};

	return iscsi_unmap_task(d->ctx, d->lun_field, 0, 0, &range, 1, io_cb, cmd);
}

/* SBC-3 5.22: from block 0, number 0: the whole medium. */
static struct scsi_task *send_flush(struct iscsi_cmd *cmd)
{
	struct iscsi_dev *d = cmd->d;

	if (d->no_sync16)
		return iscsi_synchronizecache10_task(d->ctx, d->lun_field, 0, 0, 0, 0, io_cb, cmd);
	return iscsi_synchronizecache16_task(d->ctx, d->lun_field, 0, 0, 0, 0, io_cb, cmd);
}

/* A successor need not wait for writes if none was under way (C4).  One whose session is lost stays counted. */
static void count_write(const struct iscsi_cmd *cmd, int change)
{
	if (cmd->d->trail && (cmd->op == CSV_IO_WRITE || cmd->op == CSV_IO_DISCARD))
		cmd->d->trail->writes += (unsigned)change;
}

/* False: libiscsi did not take it; the session is then given up. */
static bool send_cmd(struct iscsi_dev *d, struct iscsi_cmd *cmd)
{
	struct scsi_task *task = NULL;

	cmd->sent_ms = csv_mono_ms();
	cmd->generation = csv_bdev_generation(&d->dev);
	count_write(cmd, 1);
	switch (cmd->op) {
	case CSV_IO_READ:
	case CSV_IO_WRITE:
		task = send_transfer(cmd);
		break;
	case CSV_IO_FLUSH:
		task = send_flush(cmd);
		break;
	case CSV_IO_DISCARD:
		task = send_unmap(cmd);
		break;
	}
	if (!task) {
		csv_list_push_front(&d->retry, &cmd->link);
		csv_iscsi_note_lost(d, "cannot send to the target");
		return false;
	}
	cmd->task = task;
	csv_list_push_back(&d->inflight, &cmd->link);
	d->ninflight++;
	return true;
}

/* The first command of `retry` whose time has come. */
static struct iscsi_cmd *due_retry(struct iscsi_dev *d, uint64_t now)
{
	csv_list_each(struct iscsi_cmd, cmd, &d->retry, link) {
		if (cmd->not_before_ms <= now) {
			csv_list_del(&cmd->link);
			return cmd;
		}
	}
	return NULL;
}

bool csv_iscsi_may_issue(const struct iscsi_dev *d)
{
	return d->up && d->gate && !d->lost && !d->check && !d->confirm && !d->leave_ms && d->ninflight < ISCSI_DEPTH;
}

void csv_iscsi_issue(struct iscsi_dev *d)
{
	uint64_t now_ns = csv_mono_ns(), now = now_ns / CSV_NS_PER_MS;

	if (csv_iscsi_may_issue(d) && !d->single && !d->ninflight &&
	    !(csv_list_empty(&d->queue) && csv_list_empty(&d->retry)))
		d->confirm = csv_guard_confirm_after(now_ns - d->answers.last_ns, csv_guard_has_owner(&d->guard));
	while (csv_iscsi_may_issue(d)) {
		struct iscsi_cmd *cmd = due_retry(d, now);

		if (!cmd && csv_list_empty(&d->queue))
			return;
		if (!cmd)
			cmd = next_cmd(d);
		if (cmd && cmd->req->err != CSV_OK)
			cmd_end(cmd, CSV_OK); /* another part has failed: spare the rest */
		else if (cmd)
			send_cmd(d, cmd);
	}
}

static void again(struct iscsi_cmd *cmd, unsigned delay_ms)
{
	cmd->not_before_ms = delay_ms ? csv_mono_ms() + delay_ms : 0;
	csv_list_push_back(&cmd->d->retry, &cmd->link);
}

static void conflict(struct iscsi_cmd *cmd)
{
	struct iscsi_dev *d = cmd->d;

	if (!csv_guard_has_owner(&d->guard)) {
		if (cmd->op == CSV_IO_READ && csv_iscsi_may_read_again(&cmd->refused_ms))
			again(cmd, CSV_SCSI_DELAY_MS);
		else
			cmd_end(cmd, CSV_CONFLICT);
		return;
	}
	/* Not yet "fenced": only the slot decides (F2). */
	if (!d->check) {
		d->check = true;
		snprintf(d->reason, sizeof(d->reason), "reservation conflict");
	}
	if (!d->conflict_ms) {
		d->conflict_ms = csv_mono_ms();
		csv_bdev_generation_bump(&d->dev); /* the registration is lost */
	}
	cmd->refused = d->conflicted = true;
	again(cmd, 0);
}

/* ILLEGAL REQUEST: the command is sent in a simpler form if there is one. */
static void refused(struct iscsi_cmd *cmd, const struct csv_scsi_cmd *answer, enum csv_err err)
{
	struct iscsi_dev *d = cmd->d;
	bool unsupported = csv_scsi_unsupported(answer);

	if (cmd->op == CSV_IO_DISCARD) {
		cmd_end(cmd, CSV_OK); /* a hint */
	} else if (answer->cdb[0] == SCSI_OPCODE_SYNCHRONIZECACHE16) {
		d->no_sync16 = true;
		again(cmd, 0);
	} else if (cmd->op == CSV_IO_FLUSH && unsupported && !d->write_cache) {
		cmd_end(cmd, CSV_OK); /* it has no cache to flush, as Linux assumes too */
	} else if (cmd->op == CSV_IO_WRITE && unsupported && (answer->cdb[1] & CDB_FUA)) {
		d->no_fua = true;
		again(cmd, 0);
	} else {
		cmd_end(cmd, err);
	}
}

/* A short transfer: the whole blocks that were moved are done, and only the rest is sent again. */
static void skip_transferred(struct iscsi_cmd *cmd, const struct csv_scsi_cmd *answer)
{
	uint32_t done = (cmd->len - (uint32_t)answer->residual) & ~(cmd->d->dev.geo.block - 1);

	cmd->off += done;
	cmd->pos += done;
	cmd->len -= done;
	if (done)
		cmd->tries.retries = 0;
}

void csv_iscsi_end_checked(struct csv_list *cmds, bool confirmed)
{
	csv_list_drain(struct iscsi_cmd, cmd, cmds, link) {
		csv_list_del(&cmd->link);
		if (confirmed && cmd->generation == csv_bdev_generation(&cmd->d->dev))
			cmd_end(cmd, CSV_OK);
		else
			again(cmd, 0);
	}
}

/* The command is not sent again on this path as it is. */
static void conclude(struct iscsi_cmd *cmd, const struct csv_scsi_cmd *answer, const struct csv_scsi_rule *rule)
{
	switch (rule->action) {
	case CSV_ACT_DONE:
		if (cmd->op == CSV_IO_WRITE)
			cmd->d->conflict_ms = cmd->d->checks = 0;
		cmd->d->confirm |= cmd->d->answers.doubt_ns ? CSV_CONFIRM_QUICKLY : 0;
		if (cmd->waits)
			csv_list_push_back(&cmd->d->unchecked, &cmd->link);
		else
			cmd_end(cmd, CSV_OK);
		return;
	case CSV_ACT_WAIT:
	case CSV_ACT_SWITCH:
		cmd->tries.waits = 0;
		csv_iscsi_note_not_ready(cmd->d, &cmd->not_ready_ms, rule->text);
		again(cmd, 0);
		return;
	case CSV_ACT_CONFLICT:
		conflict(cmd);
		return;
	case CSV_ACT_REFUSED:
		refused(cmd, answer, rule->err);
		return;
	case CSV_ACT_RETRY:
	case CSV_ACT_BUSY:
	case CSV_ACT_FAIL:
		break;
	}
	cmd_end(cmd, rule->err == CSV_MEDIUM && cmd->op != CSV_IO_READ ? CSV_IO : rule->err);
}

static void answered(struct iscsi_cmd *cmd, const struct csv_scsi_cmd *answer)
{
	const struct csv_scsi_rule *rule = csv_scsi_rule(answer);
	struct iscsi_dev *d = cmd->d;
	unsigned delay_ms;

	csv_iscsi_note_events(d, rule);
	if (cmd->op == CSV_IO_FLUSH && csv_scsi_flush_may_discard(rule))
		csv_bdev_generation_bump(&d->dev);
	if (cmd->nvec > 0 && answer->status == CSV_SAM_GOOD && answer->residual > 0)
		skip_transferred(cmd, answer);
	if (csv_scsi_may_retry(rule, &cmd->tries, rule->action == CSV_ACT_BUSY ? csv_iscsi_busy_ms(d) : 0, &delay_ms))
		again(cmd, delay_ms);
	else
		conclude(cmd, answer, rule);
}

static void take_back(struct iscsi_cmd *cmd)
{
	csv_list_del(&cmd->link);
	cmd->d->ninflight--;
	scsi_free_scsi_task(cmd->task);
	cmd->task = NULL;
}

/* The command's fate is unknown, and only the end of the session settles it. */
static void unanswered(struct iscsi_cmd *cmd)
{
	take_back(cmd);
	again(cmd, 0);
	cmd->losses++;
	if (!cmd->lost_ms)
		cmd->lost_ms = csv_mono_ms() - cmd->d->silent_ms;
	if (cmd->op != CSV_IO_READ)
		cmd->d->unknown_writes = true;
	csv_iscsi_note_lost(cmd->d, "connection to the target lost");
}

/* The check behind the flush of an emulated FUA covers its write too. */
static bool is_final(const struct iscsi_cmd *cmd)
{
	unsigned flags = cmd->req->io->flags;

	return flags & CSV_IO_FINAL && (cmd->op == CSV_IO_FLUSH || !(flags & CSV_IO_FUA) || has_fua(cmd->d));
}

static void io_cb(struct iscsi_context *ctx, int status, void *data, void *arg)
{
	struct iscsi_cmd *cmd = arg;
	struct csv_scsi_cmd answer = { 0 };

	status = csv_iscsi_status(cmd->d, status);
	/* No SCSI status but libiscsi's own: cancelled, or a protocol error. */
	if (status < 0 || status > UINT8_MAX) {
		unanswered(cmd);
		return;
	}
	csv_iscsi_read_answer(cmd->task, status, &answer);
	if (cmd->d->inflight.next == &cmd->link)
		cmd->d->advanced_ms = cmd->d->turn_ms;
	cmd->waits = csv_answers_note(&cmd->d->answers, csv_mono_ns(), cmd->op, is_final(cmd),
				      !cmd->d->single && csv_guard_has_owner(&cmd->d->guard));
	cmd->lost_ms = cmd->losses = 0;
	cmd->ignored = false;
	take_back(cmd);
	count_write(cmd, -1);
	answered(cmd, &answer);
}

/* Once a logout was answered, libiscsi frees the commands that are under way and does not call back. */
void csv_iscsi_reclaim(struct iscsi_dev *d)
{
	while (!csv_list_empty(&d->inflight))
		unanswered(csv_list_entry(d->inflight.next, struct iscsi_cmd, link));
}

void csv_iscsi_fail_all(struct iscsi_dev *d, enum csv_err err)
{
	csv_iscsi_end_checked(&d->unchecked, false);
	csv_list_drain(struct iscsi_req, req, &d->queue, link) {
		req->err = err;
		req_step(d, req);
	}
	csv_list_drain(struct iscsi_cmd, cmd, &d->retry, link) {
		csv_list_del(&cmd->link);
		cmd_end(cmd, err);
	}
}

static const struct iscsi_cmd *oldest_stuck(struct csv_list *list, const struct iscsi_cmd *oldest)
{
	csv_list_each(struct iscsi_cmd, cmd, list, link)
		if ((cmd->ignored || cmd->losses >= CSV_GUARD_STUCK_LOSSES) &&
		    (!oldest || cmd->lost_ms < oldest->lost_ms))
			oldest = cmd;
	return oldest;
}

const struct iscsi_cmd *csv_iscsi_stuck(struct iscsi_dev *d)
{
	return oldest_stuck(&d->retry, oldest_stuck(&d->inflight, NULL));
}

bool csv_iscsi_idle(struct iscsi_dev *d)
{
	return csv_list_empty(&d->queue) && csv_list_empty(&d->retry) && csv_list_empty(&d->unchecked) &&
	       d->ninflight == 0;
}
