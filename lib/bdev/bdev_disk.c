/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Block device on a SCSI disk of the kernel: open, close, reservations. */
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/thread.h"
#include "lib/bdev/disk_impl.h"
#include "lib/scsi/lun.h"
#include "lib/scsi/pr.h"

/* ---- on the paths; pr_lock held ---------------------------------------------------------------- */

/* Any one path will do: the next one if the last does not answer. */
#define ON_A_PATH(d, err, call)                                                                                        \
	do {                                                                                                           \
		(err) = CSV_UNREACH;                                                                                   \
		for (unsigned tried_ = 0; (err) == CSV_UNREACH && tried_ < (d)->npaths; tried_++) {                    \
			struct csv_scsi_port *port = (d)->path[(d)->current % (d)->npaths];                            \
                                                                                                                       \
			(err) = (call);                                                                                \
			if ((err) == CSV_UNREACH)                                                                      \
				(d)->current++;                                                                        \
		}                                                                                                      \
	} while (0)

static enum csv_err remember(struct disk_dev *d)
{
	uint32_t generation;
	enum csv_err err;
	unsigned n;

	ON_A_PATH(d, err, csv_pr_count_key(port, 0, &n, &generation));
	if (err == CSV_OK)
		d->pr_generation = generation;
	return err;
}

enum csv_err csv_disk_look_for_key(struct disk_dev *d, uint64_t key, bool *lost)
{
	uint32_t generation;
	enum csv_err err;
	unsigned n;

	ON_A_PATH(d, err, csv_pr_count_key(port, key, &n, &generation));
	if (err != CSV_OK)
		return err;
	*lost = n == 0 || generation < d->pr_generation;
	d->pr_generation = generation;
	return CSV_OK;
}

enum csv_err csv_disk_confirm_id(struct disk_dev *d, unsigned confirm, bool *needs_key)
{
	enum csv_err err;

	ON_A_PATH(d, err, csv_guard_confirm_id(port, d->dev.lun_id, confirm, needs_key));
	return err;
}

enum csv_err csv_disk_check_identity(struct disk_dev *d)
{
	enum csv_err err = CSV_UNREACH;

	for (unsigned i = 0; i < d->npaths && err != CSV_IDENTITY; i++) {
		enum csv_err e = csv_lun_check_id(d->path[i], d->dev.lun_id);

		if (e == CSV_IDENTITY || err != CSV_OK)
			err = e;
	}
	return err;
}

enum csv_err csv_disk_register(struct disk_dev *d, uint64_t key)
{
	enum csv_err err = CSV_UNREACH;

	/* One path is enough.  A path that is down or unavailable registers when it is back and meets the conflict. */
	for (unsigned i = 0; i < d->npaths; i++) {
		enum csv_err e = csv_pr_register(d->path[i], key);

		if (e == CSV_OK || err == CSV_UNREACH)
			err = e;
	}
	if (err == CSV_OK && key)
		err = remember(d);
	return err;
}

static enum csv_err reserve(struct disk_dev *d, uint64_t key, enum csv_pr_type type)
{
	enum csv_err err;

	ON_A_PATH(d, err, csv_pr_reserve(port, key, type));
	if (err == CSV_OK)
		d->held_type = type;
	return err;
}

enum csv_err csv_disk_reserve_again(struct disk_dev *d, uint64_t key)
{
	enum csv_err err = CSV_OK;

	/* Each path's initiator name may need its registration renewed.  One that works is enough. */
	for (unsigned i = 0; d->held_type != CSV_PR_NONE && i < d->npaths; i++) {
		enum csv_err e = csv_pr_reserve_again(d->path[i], key, d->held_type);

		if (i == 0 || e == CSV_OK || err == CSV_UNREACH)
			err = e;
	}
	return err == CSV_OK && d->npaths == 1 ? csv_pr_tgtd_repair(d->path[0], key) : err;
}

static enum csv_err test_ready(struct csv_scsi_port *port)
{
	struct csv_scsi_cmd cmd = { .cdb_len = 6 };

	switch (csv_scsi_run(port, &cmd)) {
	case CSV_SCSI_GOOD:
	case CSV_SCSI_CONFLICT:
		return CSV_OK;
	case CSV_SCSI_REFUSED:
	case CSV_SCSI_ERROR:
	case CSV_SCSI_LOST:
		break;
	}
	return CSV_UNREACH;
}

enum csv_err csv_disk_test_ready(struct disk_dev *d)
{
	enum csv_err err;

	ON_A_PATH(d, err, test_ready(port));
	return err;
}

/* A LUN that does not know the command has nothing to flush, unless it reports a cache. */
static enum csv_err sync_cache(struct disk_dev *d, struct csv_scsi_port *port)
{
	struct csv_scsi_cmd cmd = { .cdb = { CSV_OP_SYNC_CACHE10 }, .cdb_len = 10 };
	struct csv_scsi_tries tries = { 0 };
	enum csv_scsi_answer answer;

	do {
		if (port->command(port, &cmd) != CSV_OK) {
			csv_bdev_generation_bump(&d->dev);
			return CSV_UNREACH;
		}
		if (csv_scsi_flush_may_discard(csv_scsi_rule(&cmd)))
			csv_bdev_generation_bump(&d->dev);
	} while (csv_scsi_again(port, &cmd, &tries, &answer));
	if (answer != CSV_SCSI_REFUSED)
		return csv_scsi_err(answer);
	return csv_scsi_unsupported(&cmd) && d->dev.cache_mode != CSV_CACHE_ON ? CSV_OK : CSV_IO;
}

enum csv_err csv_disk_sync_cache(struct disk_dev *d)
{
	enum csv_err err;

	ON_A_PATH(d, err, sync_cache(d, port));
	return err;
}

/* The kernel has taken most unit attentions before we see any. */
static void note_event(struct csv_scsi_port *port, const struct csv_scsi_rule *rule)
{
	struct disk_dev *d = port->owner;

	if (rule->events & CSV_LUN_CACHE_LOST)
		csv_bdev_generation_bump(&d->dev);
	pthread_mutex_lock(&d->lock);
	if (d->guard.has_owner && (rule->events & CSV_LUN_CHECK_KEY))
		csv_disk_want_check(d, rule->text);
	if (d->guard.has_owner && (rule->events & CSV_LUN_CHANGED))
		d->confirm |= CSV_CONFIRM_FULLY;
	pthread_mutex_unlock(&d->lock);
}

static void port_rest(struct csv_scsi_port *port, unsigned ms)
{
	poll(NULL, 0, (int)ms);
}

static void give_notice(struct csv_scsi_port *port)
{
	struct disk_dev *d = port->owner;

	csv_notice_give(&d->guard, port);
}

void csv_disk_port_init(struct disk_dev *d, struct csv_scsi_port *port)
{
	port->owner = d;
	port->event = note_event;
	port->rest = port_rest;
	port->give_notice = give_notice;
}

/* ---- reservations --------------------------------------------------------------------------------- */

enum pr_op { PR_REGISTER, PR_RESERVE, PR_PREEMPT, PR_STATUS, PR_SCSI };

struct pr_call {
	enum pr_op op;
	uint64_t key, victim;
	enum csv_pr_type type;
	bool aborted;
	struct csv_pr_status *st;
	struct csv_scsi_cmd *cmd;
};

/* A path that was unavailable when we registered has no key yet and gets a conflict; another path may have the key. */
static enum csv_err fence(struct disk_dev *d, struct pr_call *c)
{
	enum csv_err err = CSV_CONFLICT;

	for (unsigned i = 0; err == CSV_CONFLICT && (i == 0 || i < d->npaths); i++) {
		d->current += i > 0;
		ON_A_PATH(d, err, csv_pr_fence(port, c->key, c->victim, c->type, &c->aborted));
	}
	return err;
}

/* A path that is down or has left the map keeps its registration.  Only a registered path can remove that. */
static enum csv_err unregister_all(struct disk_dev *d, uint64_t key)
{
	enum csv_err err = csv_disk_register(d, 0), removal;
	uint32_t generation;
	unsigned left = 0;

	if (err != CSV_OK || !key || !d->paths.multipath)
		return err;
	ON_A_PATH(d, removal, csv_pr_count_key(port, key, &left, &generation));
	if (!left)
		return CSV_OK;
	ON_A_PATH(d, removal, csv_pr_remove_lost_sessions(port, key, CSV_PR_WRITE_EXCLUSIVE_ALL_REG));
	return csv_disk_register(d, 0);
}

static enum csv_err once(struct disk_dev *d, struct pr_call *c)
{
	enum csv_err err = CSV_UNREACH;

	switch (c->op) {
	case PR_REGISTER:
		csv_disk_look(d);
		return c->key ? csv_disk_register(d, c->key) : unregister_all(d, c->victim);
	case PR_RESERVE:
		return reserve(d, c->key, c->type);
	case PR_PREEMPT:
		err = fence(d, c);
		if (err == CSV_OK)
			d->held_type = c->type;
		return err;
	case PR_STATUS:
		ON_A_PATH(d, err, csv_pr_status(port, c->st));
		break;
	case PR_SCSI:
		ON_A_PATH(d, err, csv_scsi_run(port, c->cmd) == CSV_SCSI_LOST ? CSV_UNREACH : CSV_OK);
		break;
	}
	return err;
}

/* Waits for the end of a way back, or of the device. Lock held. */
static void wait_for_path(struct disk_dev *d, const char *reason)
{
	uint64_t before = d->way_backs;
	enum csv_err err;

	csv_disk_want_check(d, reason);
	while (d->way_backs == before && !csv_guard_dead(&d->guard, &err))
		pthread_cond_wait(&d->changed, &d->lock);
}

static enum csv_err run(struct csv_bdev *dev, struct pr_call *c)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	/* A fenced device may still look, and unregister. */
	bool last_rites = c->op == PR_STATUS || (c->op == PR_REGISTER && !c->key);
	uint64_t began = csv_mono_ms(), deadline = began + csv_guard_timeout(&d->guard);
	enum csv_err err, dead_err;
	bool dead;

	for (unsigned tries = 0;; tries++) {
		pthread_mutex_lock(&d->lock);
		dead = csv_guard_dead(&d->guard, &dead_err);
		pthread_mutex_unlock(&d->lock);
		if (dead && !(last_rites && dead_err == CSV_FENCED))
			return dead_err;
		pthread_mutex_lock(&d->pr_lock);
		err = once(d, c);
		pthread_mutex_unlock(&d->pr_lock);
		if (err != CSV_UNREACH || dead)
			return err;
		/* The paths come back each time, but none of them takes this command. */
		if (tries > 1 && csv_guard_expired(&d->guard, began, deadline, csv_mono_ms()))
			return err;
		pthread_mutex_lock(&d->lock);
		wait_for_path(d, "no path to the LUN");
		pthread_mutex_unlock(&d->lock);
	}
}

static enum csv_err disk_pr_register(struct csv_bdev *dev, uint64_t key)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	struct pr_call c = { .op = PR_REGISTER, .key = key };
	enum csv_err err;

	pthread_mutex_lock(&d->lock);
	c.victim = csv_guard_dead(&d->guard, &err) ? 0 : d->guard.key; /* a fenced host must not register again */
	pthread_mutex_unlock(&d->lock);
	err = run(dev, &c);
	if (err == CSV_OK)
		csv_guard_note_key(&d->guard, key);
	return err;
}

/* F2.  This may be the first sign of a target restart, so the slot decides, as it does after a write's conflict. */
static enum csv_err disk_pr_reserve(struct csv_bdev *dev, uint64_t key, enum csv_pr_type type)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	struct pr_call c = { .op = PR_RESERVE, .key = key, .type = type };
	enum csv_err err = run(dev, &c);

	if (err != CSV_CONFLICT || !csv_guard_has_owner(&d->guard))
		return err;
	pthread_mutex_lock(&d->lock);
	wait_for_path(d, "reservation conflict");
	pthread_mutex_unlock(&d->lock);
	return run(dev, &c);
}

static enum csv_err disk_pr_preempt(struct csv_bdev *dev, uint64_t key, uint64_t victim, enum csv_pr_type type,
				    bool *aborted)
{
	struct pr_call c = { .op = PR_PREEMPT, .key = key, .victim = victim, .type = type };
	enum csv_err err = run(dev, &c);

	if (aborted)
		*aborted = c.aborted;
	return err;
}

static enum csv_err disk_pr_status(struct csv_bdev *dev, struct csv_pr_status *st)
{
	struct pr_call c = { .op = PR_STATUS, .st = st };

	return run(dev, &c);
}

static enum csv_err disk_scsi(struct csv_bdev *dev, struct csv_scsi_cmd *cmd)
{
	struct pr_call c = { .op = PR_SCSI, .cmd = cmd };

	return run(dev, &c);
}

/* The kernel's word: after the LUN has grown it has to look itself (iscsiadm -m session --rescan; multipathd resize).
 */
static enum csv_err disk_capacity(struct csv_bdev *dev, uint64_t *size)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	enum csv_err err = csv_bdev_look_size(d->inner);

	*size = csv_bdev_size(d->inner);
	if (d->trail)
		d->trail->geo.size = *size;
	return err;
}

/* When this returns, no call-back of the guard before is running, nor will be. */
static void disk_set_guard(struct csv_bdev *dev, const struct csv_bdev_guard *guard)
{
	struct disk_dev *d = (struct disk_dev *)dev;

	csv_guard_set_owner(&d->guard, guard);
}

/*
 * C4.  O_EXCL has waited for the kernel's requests, but the kernel may have repeated some of them.  A session through a
 * relay was the dead process's own.
 */
static void disk_take_over(struct csv_bdev *dev)
{
	struct disk_dev *d = (struct disk_dev *)dev;

	if (!d->trail)
		return;
	pthread_mutex_lock(&d->lock);
	if (!d->trail->relayed && d->trail->paths != csv_survey_signature(&d->survey))
		csv_disk_note_doubt(d, DISK_CONNECTION_LOST);
	d->succeeds = false;
	pthread_mutex_unlock(&d->lock);
	if (!d->trail->relayed)
		return;
	pthread_mutex_lock(&d->pr_lock);
	d->route.moved = true;
	pthread_mutex_lock(&d->lock);
	d->unknown_writes = true;
	csv_disk_want_check(d, "ending the session of the crashed csvfs");
	pthread_mutex_unlock(&d->lock);
	if (d->route.relay) /* a redirected node shows the reason for as long as that lasts */
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, "no portal answered when csvfs restarted");
	pthread_mutex_unlock(&d->pr_lock);
}

static void disk_hear_notice(struct csv_bdev *dev)
{
	csv_notice_hear(&((struct disk_dev *)dev)->guard);
}

/* ---- open and close -------------------------------------------------------------------------------- */

static void destroy(struct disk_dev *d)
{
	pthread_cond_destroy(&d->ended);
	pthread_cond_destroy(&d->changed);
	pthread_mutex_destroy(&d->lock);
	csv_guard_destroy(&d->guard);
	csv_survey_destroy(&d->survey);
	pthread_mutex_destroy(&d->pr_lock);
	csv_bdev_trail_close(d->trail);
	free(d);
}

static void end_thread(struct disk_dev *d)
{
	pthread_mutex_lock(&d->lock);
	d->closing = true;
	pthread_cond_broadcast(&d->changed);
	pthread_mutex_unlock(&d->lock);
	pthread_join(d->thread, NULL);
}

static void disk_close(struct csv_bdev *dev)
{
	struct disk_dev *d = (struct disk_dev *)dev;

	end_thread(d);
	pthread_join(d->watch, NULL);
	for (unsigned i = 0; d->added_reader && i < d->npaths; i++)
		csv_pr_remove_reader(d->path[i]);
	csv_bdev_close(d->route.relay);
	csv_bdev_close(d->inner);
	d->paths.close(d->paths.data);
	destroy(d);
}

/* The kernel's sessions serve the whole host.  Only O_EXCL proves that no fenced mount can write through them. */
static bool disk_admit_reader(struct csv_bdev *dev)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	bool needs_key;

	if (!d->trail || !csv_guard_is_reader(&d->guard))
		return false;
	pthread_mutex_lock(&d->pr_lock);
	needs_key = d->npaths && csv_pr_reader_needs_key(d->path[d->current % d->npaths]);
	d->added_reader |= needs_key;
	for (unsigned i = 0; needs_key && i < d->npaths; i++)
		csv_pr_add_reader(d->path[i]);
	if (d->npaths == 1)
		csv_pr_tgtd_repair(d->path[0], CSV_PR_READER_KEY);
	pthread_mutex_unlock(&d->pr_lock);
	return true; /* A move may also have ended meanwhile. */
}

static const struct csv_bdev_ops disk_ops = {
	.name = "disk",
	.submit = csv_disk_submit,
	.pr_register = disk_pr_register,
	.pr_reserve = disk_pr_reserve,
	.pr_preempt = disk_pr_preempt,
	.pr_status = disk_pr_status,
	.admit_reader = disk_admit_reader,
	.scsi = disk_scsi,
	.set_guard = disk_set_guard,
	.capacity = disk_capacity,
	.portals = csv_disk_portals,
	.take_over = disk_take_over,
	.claim_session = csv_disk_claim_session,
	.end_session = csv_disk_end_session,
	.open_session = csv_disk_open_session,
	.hear_notice = disk_hear_notice,
	.close = disk_close,
};

static void init_locks(struct disk_dev *d)
{
	pthread_mutex_init(&d->pr_lock, NULL);
	csv_mutex_init_brief(&d->lock);
	csv_cond_init_mono(&d->changed);
	csv_cond_init_mono(&d->ended);
}

enum csv_err csv_disk_new(struct csv_bdev *inner, bool rdonly, bool cached, const struct disk_paths *paths,
			  struct csv_bdev **dev)
{
	struct disk_dev *d = calloc(1, sizeof(*d));
	bool started;

	if (!d) {
		paths->close(paths->data);
		return CSV_NOMEM;
	}
	d->dev.ops = &disk_ops;
	d->dev.geo = inner->geo;
	d->dev.access = inner->access;
	d->inner = inner;
	d->rdonly = rdonly;
	d->cached = cached;
	d->dev.drops_flushes = !cached;
	d->key_seen_ms = csv_mono_ms();
	d->answers.last_ns = csv_mono_ns();
	d->paths = *paths;
	csv_list_init(&d->held);
	csv_list_init(&d->inflight);
	csv_list_init(&d->unchecked);
	init_locks(d);
	csv_guard_init(&d->guard, &d->dev, &csv_disk_guard_ops, &d->lock, &d->changed);
	csv_survey_init(&d->survey, &paths->surveyor);
	if (!paths->down)
		d->paths.look(d);
	for (unsigned i = 0; i < d->npaths; i++)
		d->dev.geo.reset_is_proof |= d->path[i]->tgtd;
	for (unsigned i = 0; i < d->npaths && csv_lun_ask_id(d->path[i], d->dev.lun_id) != CSV_OK; i++)
		*d->dev.lun_id = 0;
	started = !csv_thread_start(&d->thread, csv_disk_thread, d);
	if (started && csv_thread_start(&d->watch, csv_disk_watch, d)) {
		end_thread(d);
		started = false;
	}
	if (!started) {
		d->paths.close(d->paths.data);
		destroy(d);
		return CSV_NOMEM;
	}
	*dev = &d->dev;
	return CSV_OK;
}

/* Whether the disk has reservations at all; not all that look like SCSI have. */
static bool has_reservations(struct csv_bdev *dev)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	enum csv_err err;

	pthread_mutex_lock(&d->pr_lock);
	err = remember(d);
	pthread_mutex_unlock(&d->pr_lock);
	return err != CSV_NOTSUP;
}

/* With a relay, `inner` is known to be a SCSI disk whose paths are all down. */
static enum csv_err wrap(struct csv_bdev *inner, const char *path, unsigned flags, const struct csv_relay *relay,
			 struct csv_bdev **dev, struct csv_why *why)
{
	bool rdonly = flags & CSV_BDEV_RDONLY, cached, opened;
	struct disk_paths paths;
	struct disk_dev *d;
	enum csv_err err = csv_disk_sg_paths(path, rdonly, relay != NULL, &paths, &cached);

	if (err == CSV_NOTSUP) {
		*dev = inner; /* a file, or a device without reservations */
		return CSV_OK;
	}
	if (err == CSV_OK)
		err = csv_disk_new(inner, rdonly, cached, &paths, dev);
	if (err != CSV_OK) {
		csv_bdev_close(inner);
		return csv_fail(why, err, NULL, "cannot prepare %.150s: %s", path, csv_err_text(err));
	}
	if (!relay)
		return CSV_OK;
	d = (struct disk_dev *)*dev;
	pthread_mutex_lock(&d->pr_lock);
	opened = csv_disk_open_relay(d, relay, 0);
	if (opened)
		csv_disk_look(d);
	pthread_mutex_unlock(&d->pr_lock);
	if (opened)
		return CSV_OK;
	csv_bdev_close(*dev);
	return csv_fail(why, CSV_UNREACH, NULL, "%.150s answers neither directly nor through a relay", path);
}

/*
 * C4 holds through a relay too.  The kernel checks O_EXCL before it asks the driver, so a disk that is refused for
 * being offline has no request of the dead process left.
 */
static enum csv_err open_for_mount(const char *path, unsigned flags, struct csv_bdev_trail *trail,
				   struct csv_bdev **dev, struct csv_why *why)
{
	struct csv_bdev *inner;
	struct csv_relay relay;
	struct stat st;
	bool relayed =
	    csv_bdev_inherited.crashed && !stat(path, &st) && csv_disk_successor_needs_relay(st.st_rdev, trail, &relay);
	enum csv_err err = csv_bdev_file_open(path, flags, &inner, why);

	if (err == CSV_NOENT && relayed) {
		csv_why_init(why);
		err = csv_disk_offline_open(path, flags, &inner);
	}
	if (err != CSV_OK)
		return err;
	if (relayed) {
		inner->geo = trail->geo;
		trail->relayed = true;
	}
	return wrap(inner, path, flags, relayed ? &relay : NULL, dev, why);
}

enum csv_err csv_bdev_disk_open(const char *path, unsigned flags, struct csv_bdev **dev, struct csv_why *why)
{
	struct csv_bdev_trail *trail = NULL;
	struct csv_bdev *disk;
	enum csv_err err;

	if ((flags & CSV_BDEV_EXCLUSIVE) && !(trail = csv_bdev_trail_open()))
		return csv_fail(why, CSV_NOMEM, NULL, "not enough memory to open %.150s", path);
	err = trail ? open_for_mount(path, flags, trail, &disk, why) : csv_bdev_file_open(path, flags, &disk, why);
	if (err == CSV_OK && !trail)
		err = wrap(disk, path, flags, NULL, &disk, why);
	if (err == CSV_OK && disk->ops == &disk_ops && !has_reservations(disk)) {
		csv_bdev_close(disk);
		err = csv_bdev_file_open(path, flags, &disk, why);
	}
	if (err == CSV_OK && disk->ops == &disk_ops && trail) {
		struct disk_dev *d = (struct disk_dev *)disk;

		trail->geo = disk->geo;
		pthread_mutex_lock(&d->lock);
		d->trail = trail;
		d->succeeds = csv_bdev_inherited.crashed;
		csv_disk_note_settled(d);
		pthread_mutex_unlock(&d->lock);
		csv_guard_set_trail(&d->guard, trail, csv_bdev_inherited.crashed);
		disk_admit_reader(disk);
	} else {
		csv_bdev_trail_close(trail);
	}
	if (err == CSV_OK)
		*dev = disk;
	return err;
}
