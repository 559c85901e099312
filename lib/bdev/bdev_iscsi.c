/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Block device on an iSCSI LUN: open, close, submit, and the loop of its thread. */
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "csv/limits.h"
#include "lib/base/env.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/scsi/pr.h"
#include "lib/base/thread.h"

#define OPEN_PAUSE_MS 500ull

static void iscsi_submit(struct csv_bdev *dev, struct csv_io *io)
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;
	enum csv_err err = csv_bdev_check(dev, io, d->rdonly);
	struct iscsi_req *req;

	/* A discard is a hint. */
	if (err != CSV_OK || (io->op != CSV_IO_FLUSH && io->len == 0) ||
	    (io->op == CSV_IO_DISCARD && !dev->geo.discard)) {
		io->done(io, err);
		return;
	}
	req = calloc(1, sizeof(*req));
	if (!req) {
		io->done(io, CSV_NOMEM);
		return;
	}
	req->io = io;
	csv_bdev_count(dev, io);
	csv_iscsi_submit(d, req);
}

static enum csv_err run_ctl(struct csv_bdev *dev, struct iscsi_ctl *ctl)
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;

	csv_list_init(&ctl->link);
	pthread_mutex_lock(&d->lock);
	csv_list_push_back(&d->ctls, &ctl->link);
	csv_iscsi_wake(d);
	while (!ctl->done)
		pthread_cond_wait(&d->changed, &d->lock);
	pthread_mutex_unlock(&d->lock);
	return ctl->err;
}

static enum csv_err iscsi_pr_register(struct csv_bdev *dev, uint64_t key)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_REGISTER, .key = key };

	return run_ctl(dev, &ctl);
}

static bool iscsi_admit_reader(struct csv_bdev *dev)
{
	return run_ctl(dev, &(struct iscsi_ctl){ .op = ISCSI_CTL_ADMIT_READER }) == CSV_OK;
}

static enum csv_err iscsi_pr_reserve(struct csv_bdev *dev, uint64_t key, enum csv_pr_type type)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_RESERVE, .key = key, .type = type };

	return run_ctl(dev, &ctl);
}

static enum csv_err iscsi_pr_preempt(struct csv_bdev *dev, uint64_t key, uint64_t victim, enum csv_pr_type type,
				     bool *aborted)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_PREEMPT, .key = key, .victim = victim, .type = type };
	enum csv_err err = run_ctl(dev, &ctl);

	if (aborted)
		*aborted = ctl.aborted;
	return err;
}

static enum csv_err iscsi_pr_status(struct csv_bdev *dev, struct csv_pr_status *st)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_STATUS, .st = st };

	return run_ctl(dev, &ctl);
}

static enum csv_err iscsi_scsi(struct csv_bdev *dev, struct csv_scsi_cmd *cmd)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_SCSI, .cmd = cmd };

	return run_ctl(dev, &ctl);
}

static void iscsi_take_over(struct csv_bdev *dev)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_TAKE_OVER };

	run_ctl(dev, &ctl); /* if the device has failed, so will each request */
}

static enum csv_err iscsi_claim_session(struct csv_bdev *dev, const char *node)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_CLAIM, .node = node };

	return run_ctl(dev, &ctl);
}

static void iscsi_end_session(struct csv_bdev *dev, uint64_t isid)
{
	struct iscsi_login login;
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_COPY_LOGIN, .login = &login };

	if (run_ctl(dev, &ctl) == CSV_OK && login.isid != isid) {
		login.isid = isid;
		csv_iscsi_end_session(&login, true);
	}
	explicit_bzero(&login, sizeof(login));
}

static enum csv_err iscsi_open_session(struct csv_bdev *dev, enum csv_session_of whose, struct csv_bdev **session)
{
	struct iscsi_login login;
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_COPY_LOGIN, .login = &login };
	enum csv_err err = run_ctl(dev, &ctl);

	if (err == CSV_OK)
		err = csv_iscsi_open_session(&login, whose, session);
	explicit_bzero(&login, sizeof(login));
	return err;
}

/* READ CAPACITY (16), SBC-3 5.16. */
static enum csv_err iscsi_capacity(struct csv_bdev *dev, uint64_t *size)
{
	uint8_t data[32] = { 0 };
	struct csv_scsi_cmd cmd = { .cdb = { 0x9e, 0x10 }, .cdb_len = 16, .data = data, .len = sizeof(data) };
	enum csv_err err;
	uint64_t last;

	cmd.cdb[13] = sizeof(data);
	err = iscsi_scsi(dev, &cmd);
	if (err != CSV_OK)
		return err;
	last = csv_be_get(data, 8);
	if (cmd.status != SCSI_STATUS_GOOD || cmd.moved < 12 || csv_be_get(data + 8, 4) != dev->geo.block ||
	    last >= UINT64_MAX / 4096)
		return CSV_IO;
	*size = (last + 1) * dev->geo.block;
	return CSV_OK;
}

/* When this returns, no call-back of the guard before is running, nor will be. */
static void iscsi_set_guard(struct csv_bdev *dev, const struct csv_bdev_guard *guard)
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;

	csv_guard_set_owner(&d->guard, guard);
}

static struct iscsi_ctl *first_ctl(struct iscsi_dev *d)
{
	struct iscsi_ctl *ctl = NULL;

	pthread_mutex_lock(&d->lock);
	if (!csv_list_empty(&d->ctls))
		ctl = csv_list_entry(d->ctls.next, struct iscsi_ctl, link);
	pthread_mutex_unlock(&d->lock);
	return ctl;
}

bool csv_iscsi_may_end(struct iscsi_dev *d)
{
	bool may;

	pthread_mutex_lock(&d->lock);
	may = d->closing && csv_list_empty(&d->incoming) && csv_list_empty(&d->ctls);
	pthread_mutex_unlock(&d->lock);
	return may && csv_iscsi_idle(d);
}

static void end_ctl(struct iscsi_dev *d, struct iscsi_ctl *ctl)
{
	pthread_mutex_lock(&d->lock);
	csv_list_del(&ctl->link);
	ctl->done = true;
	pthread_cond_broadcast(&d->changed);
	pthread_mutex_unlock(&d->lock);
}

/* A dead device: what is queued fails; a fenced one may still look, and unregister. */
static void dead_step(struct iscsi_dev *d, struct iscsi_ctl *ctl, enum csv_err err)
{
	csv_iscsi_fail_all(d, err);
	if (!ctl) {
		csv_iscsi_pump(d, 1000);
		return;
	}
	ctl->err = err;
	if (d->up && (ctl->op == ISCSI_CTL_STATUS || (ctl->op == ISCSI_CTL_REGISTER && ctl->key == 0)))
		csv_iscsi_pr_run(d, ctl);
	end_ctl(d, ctl);
}

static void loop(struct iscsi_dev *d)
{
	while (!csv_iscsi_may_end(d)) {
		unsigned wait_ms = csv_answers_wait_ms(&d->answers, csv_mono_ns(), 1000);
		struct iscsi_ctl *ctl = first_ctl(d);
		enum csv_err err;

		if (d->lost)
			csv_iscsi_drop(d);
		if (csv_guard_dead(&d->guard, &err))
			dead_step(d, ctl, err);
		else if (!d->up)
			csv_iscsi_come_back(d);
		else if (d->leave_ms)
			csv_iscsi_leave(d);
		else if (d->check)
			csv_iscsi_check(d);
		else if (d->confirm)
			csv_iscsi_confirm(d);
		else if (d->on_trial && !csv_iscsi_stuck(d))
			csv_iscsi_resume(d);
		else if (d->direct_works && !d->on_trial)
			csv_iscsi_return(d);
		else if (!ctl && !wait_ms)
			csv_iscsi_confirm(d);
		else if (!ctl)
			csv_iscsi_pump(d, wait_ms);
		else if (csv_iscsi_pr_run(d, ctl)) /* else again, on the next session */
			end_ctl(d, ctl);
	}
}

/* Some standby ports answer everything but reads and writes.  An error of the block itself is for its reader to find.
 */
static enum csv_err test_read(struct iscsi_dev *d, struct csv_why *why)
{
	uint8_t block[CSV_BLOCK_SIZE];
	enum csv_err err = csv_iscsi_read(d, 0, block, sizeof(block));

	if (err == CSV_CONFLICT || (err == CSV_OK && d->port.tgtd))
		csv_iscsi_admit_reader(d);
	if (err != CSV_UNREACH)
		return CSV_OK;
	return csv_fail(why, CSV_UNREACH, "check the LUN's state on the target, or name another portal",
			"LUN %d of %.64s cannot be read at %.60s", d->name.lun, d->name.target,
			d->name.portal[d->portal]);
}

/* Tries each portal once.  *not_ready: one of them answered, and may serve the LUN later. */
static enum csv_err try_first_login(struct iscsi_dev *d, uint64_t deadline, bool *not_ready, struct csv_why *why)
{
	*not_ready = false;
	csv_why_init(why);
	for (int i = 0; i < d->name.nportals; i++) {
		uint64_t now = csv_mono_ms(), left = deadline > now ? deadline - now : 0;
		struct csv_why here;
		enum csv_err err;

		csv_why_init(&here);
		/* A share of the time for each portal, so that a dead first one leaves some for the second. */
		err = csv_iscsi_login(d, i, now + left / (uint64_t)(d->name.nportals - i), &here);
		if (err == CSV_OK)
			err = csv_iscsi_probe(d, &here);
		if (err == CSV_OK && d->frames && (*d->frames = csv_iscsi_test_frames(d)) != ISCSI_FRAMES_PASS)
			err = csv_fail(&here, CSV_UNREACH, NULL, CSV_GUARD_DROPS_FRAMES);
		if (err == CSV_OK)
			err = test_read(d, &here);
		if (err == CSV_OK)
			return CSV_OK;
		*not_ready |= err == CSV_TIMEOUT || (err == CSV_UNREACH && d->up);
		/* What a target has said helps more than that another portal is down. */
		if (why->err == CSV_OK || err != CSV_UNREACH || d->up)
			*why = here;
		csv_iscsi_drop(d);
	}
	return why->err;
}

/* During a failover no portal may be ready, so they are tried again while there is time for a whole round. */
static enum csv_err first_login(struct iscsi_dev *d, struct csv_why *why)
{
	uint64_t deadline = csv_mono_ms() + ISCSI_OPEN_MS;

	for (;;) {
		uint64_t began = csv_mono_ms();
		bool not_ready;
		enum csv_err err = try_first_login(d, deadline, &not_ready, why);
		uint64_t now = csv_mono_ms();

		if (err == CSV_OK || !not_ready || d->single || now + (now - began) + 2 * OPEN_PAUSE_MS > deadline)
			return err;
		csv_iscsi_rest(d, OPEN_PAUSE_MS);
	}
}

static bool login_through(struct iscsi_dev *d, const struct csv_relay *relay, unsigned choice)
{
	struct csv_why why;
	bool not_ready;

	csv_iscsi_set_route(d, relay, choice);
	if (try_first_login(d, csv_mono_ms() + ISCSI_LOGIN_MS / 2, &not_ready, &why) == CSV_OK)
		return true;
	csv_iscsi_set_route(d, NULL, 0);
	return false;
}

/* A successor has its predecessor's relays.  If that was redirected, the direct path was dead, and comes second. */
static enum csv_err first_login_on_any_route(struct iscsi_dev *d, struct csv_why *why)
{
	struct csv_relay relay;
	enum csv_err err;

	if (d->succeeds && d->trail->relayed && login_through(d, &d->trail->relay, d->trail->choice))
		return CSV_OK;
	err = first_login(d, why);
	for (unsigned i = 0; err == CSV_UNREACH && csv_iscsi_relay(d, i, &relay) > i; i++)
		if (login_through(d, &relay, 0))
			return CSV_OK;
	return err;
}

static void *thread_main(void *arg)
{
	struct iscsi_dev *d = arg;
	enum csv_err err;
	struct csv_why why;

	csv_why_init(&why);
	pthread_mutex_lock(&d->session);
	err = first_login_on_any_route(d, &why);
	d->dev.generation = 0;
	if (err == CSV_OK)
		csv_iscsi_open_gate(d);
	pthread_mutex_lock(&d->lock);
	d->opened = true;
	d->open_err = err;
	d->open_why = why;
	pthread_cond_broadcast(&d->changed);
	pthread_mutex_unlock(&d->lock);
	if (err == CSV_OK)
		loop(d);
	if (d->added_reader)
		csv_pr_remove_reader(&d->port);
	csv_iscsi_logout(d);
	pthread_mutex_unlock(&d->session);
	csv_iscsi_stop_prober(d);
	return NULL;
}

static void destroy(struct iscsi_dev *d)
{
	if (d->wake >= 0)
		close(d->wake);
	explicit_bzero(&d->chap, sizeof(d->chap));
	csv_bdev_trail_close(d->trail);
	pthread_cond_destroy(&d->changed);
	csv_guard_destroy(&d->guard);
	pthread_mutex_destroy(&d->lock);
	pthread_mutex_destroy(&d->session);
	free(d);
}

static void iscsi_close(struct csv_bdev *dev)
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;

	pthread_mutex_lock(&d->lock);
	d->closing = true;
	csv_iscsi_wake(d);
	pthread_mutex_unlock(&d->lock);
	pthread_join(d->thread, NULL);
	destroy(d);
}

static const struct csv_bdev_ops iscsi_ops = {
	.name = "iscsi",
	.submit = iscsi_submit,
	.pr_register = iscsi_pr_register,
	.pr_reserve = iscsi_pr_reserve,
	.pr_preempt = iscsi_pr_preempt,
	.pr_status = iscsi_pr_status,
	.admit_reader = iscsi_admit_reader,
	.scsi = iscsi_scsi,
	.set_guard = iscsi_set_guard,
	.capacity = iscsi_capacity,
	.portals = csv_iscsi_portals,
	.take_over = iscsi_take_over,
	.claim_session = iscsi_claim_session,
	.end_session = iscsi_end_session,
	.open_session = iscsi_open_session,
	.close = iscsi_close,
};

static struct iscsi_dev *create(unsigned flags)
{
	struct iscsi_dev *d = calloc(1, sizeof(*d));

	if (!d)
		return NULL;
	d->dev.ops = &iscsi_ops;
	d->dev.takes_unstable = true; /* it negotiates no data digest, and a socket reads each byte once */
	d->rdonly = flags & CSV_BDEV_RDONLY;
	pthread_mutex_init(&d->lock, NULL);
	pthread_mutex_init(&d->session, NULL);
	pthread_cond_init(&d->changed, NULL);
	csv_guard_init(&d->guard, &d->dev, &csv_iscsi_guard_ops, &d->lock, &d->changed);
	csv_list_init(&d->incoming);
	csv_list_init(&d->ctls);
	csv_list_init(&d->queue);
	csv_list_init(&d->retry);
	csv_list_init(&d->unchecked);
	csv_list_init(&d->inflight);
	csv_iscsi_port_init(d);
	d->turn_ms = csv_mono_ms();
	csv_initiator_name(d->initiator, sizeof(d->initiator));
	d->isid = csv_iscsi_isid_beside(csv_iscsi_isid_of_name(d->initiator));
	d->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	return d;
}

/*
 * Release 0.2.0 takes 24 bits and the qualifier's lower byte.  On LIO the former must stay.  Each LUN needs its own,
 * also on tgt, where that release counts it up at each reload.
 */
static uint32_t isid_for_old_release(const struct iscsi_dev *d)
{
	uint32_t isid = (uint32_t)(d->isid >> 16) << 8 | (uint32_t)d->name.lun;

	if (d->port.tgtd || d->name.lun > UINT8_MAX)
		csv_env_system()->random(NULL, &isid, sizeof(isid));
	return isid ? isid : 1;
}

/* Starts the thread and waits for its login.  After an error, `d` is freed. */
static enum csv_err start(struct iscsi_dev *d, struct csv_bdev **dev, struct csv_why *why)
{
	enum csv_err err;

	if (d->wake < 0 || csv_thread_start(&d->thread, thread_main, d)) {
		destroy(d);
		return csv_fail(why, CSV_NOMEM, NULL, "cannot start a thread for the iSCSI session");
	}
	pthread_mutex_lock(&d->lock);
	while (!d->opened)
		pthread_cond_wait(&d->changed, &d->lock);
	err = d->open_err;
	pthread_mutex_unlock(&d->lock);
	if (err == CSV_OK) {
		d->dev.access.isid = isid_for_old_release(d);
		*dev = &d->dev;
		return CSV_OK;
	}
	pthread_join(d->thread, NULL);
	if (why && why->err == CSV_OK)
		*why = d->open_why;
	destroy(d);
	return err;
}

static enum csv_err open_trail(struct iscsi_dev *d, struct csv_why *why)
{
	d->trail = csv_bdev_trail_open();
	if (!d->trail)
		return csv_fail(why, CSV_NOMEM, NULL, "out of memory");
	d->inherited = csv_bdev_inherited.isid != 0;
	d->succeeds = csv_bdev_inherited.crashed;
	csv_guard_set_trail(&d->guard, d->trail, d->succeeds);
	if (!d->succeeds)
		return CSV_OK;
	d->isid = d->trail->isid;
	d->offers_chap = d->trail->offers_chap;
	d->route.forbidden = d->trail->no_relays;
	return CSV_OK;
}

/*
 * CSV_BDEV_EXCLUSIVE keeps nobody out here: who has the LUN is told by the keys at the target, which a mount registers
 * and everybody who wants the volume for himself looks at (fs/disk/keys.h).
 */
enum csv_err csv_bdev_iscsi_open(const char *url, unsigned flags, struct csv_bdev **dev, struct csv_why *why)
{
	struct iscsi_dev *d = create(flags);
	enum csv_err err;

	if (!d)
		return csv_fail(why, CSV_NOMEM, NULL, "out of memory");
	err = csv_iscsi_parse(url, &d->name, why);
	if (err == CSV_OK && d->name.chap[0])
		err = csv_iscsi_chap_read(d->name.chap, &d->chap, why);
	if (err == CSV_OK && flags & CSV_BDEV_EXCLUSIVE)
		err = open_trail(d, why);
	if (err == CSV_OK)
		return start(d, dev, why);
	destroy(d);
	return err;
}

/* ---- a single session, for redirected I/O ---- */

enum csv_err csv_iscsi_open_single(const struct iscsi_login *login, struct csv_bdev **dev)
{
	struct iscsi_dev *d = create(0);

	if (!d)
		return CSV_NOMEM;
	d->single = true;
	d->guard.had_owner = true; /* a device whose owner has left does not reconnect */
	d->dev.above = login->above;
	d->name = login->name;
	d->chap = login->chap;
	memcpy(d->initiator, login->initiator, sizeof(d->initiator));
	csv_iscsi_set_route(d, login->relay, login->choice);
	d->isid = login->isid;
	d->offers_chap = login->offers_chap;
	d->frames = login->frames;
	return start(d, dev, NULL);
}

bool csv_iscsi_has_ended(struct csv_bdev *dev)
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;
	enum csv_err err;
	bool ended;

	pthread_mutex_lock(&d->lock);
	ended = csv_guard_dead(&d->guard, &err);
	pthread_mutex_unlock(&d->lock);
	return ended;
}

static struct csv_bdev *lender_of(struct csv_scsi_port *port)
{
	return csv_list_entry(port, struct csv_lent_port, port)->lender;
}

static enum csv_err lent_command(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	return iscsi_scsi(lender_of(port), cmd);
}

static enum csv_err lent_reset(struct csv_scsi_port *port)
{
	struct iscsi_ctl ctl = { .op = ISCSI_CTL_RESET };

	return run_ctl(lender_of(port), &ctl);
}

static size_t lent_transport_id(struct csv_scsi_port *port, uint8_t *id)
{
	struct csv_scsi_port *own = &((struct iscsi_dev *)lender_of(port))->port;

	return own->transport_id(own, id);
}

void csv_iscsi_lend_port(struct csv_bdev *dev, struct csv_lent_port *lent)
{
	lent->lender = dev;
	lent->port = (struct csv_scsi_port){
		.command = lent_command,
		.reset = lent_reset,
		.transport_id = lent_transport_id,
		.retries = true,
		.tgtd = ((struct iscsi_dev *)dev)->port.tgtd,
	};
}
