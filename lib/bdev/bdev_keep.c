/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The device that keeps unflushed writes: open, close, and the operations that are only passed on. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/thread.h"
#include "lib/bdev/keep_impl.h"

static struct csv_bdev *below_of(struct csv_bdev *dev)
{
	return ((struct keep_dev *)dev)->below;
}

static enum csv_err keep_pr_register(struct csv_bdev *dev, uint64_t key)
{
	return below_of(dev)->ops->pr_register(below_of(dev), key);
}

static enum csv_err keep_pr_reserve(struct csv_bdev *dev, uint64_t key, enum csv_pr_type type)
{
	return below_of(dev)->ops->pr_reserve(below_of(dev), key, type);
}

static enum csv_err keep_pr_preempt(struct csv_bdev *dev, uint64_t key, uint64_t victim, enum csv_pr_type type,
				    bool *aborted)
{
	return below_of(dev)->ops->pr_preempt(below_of(dev), key, victim, type, aborted);
}

static enum csv_err keep_pr_status(struct csv_bdev *dev, struct csv_pr_status *st)
{
	return below_of(dev)->ops->pr_status(below_of(dev), st);
}

static bool keep_admit_reader(struct csv_bdev *dev)
{
	return below_of(dev)->ops->admit_reader(below_of(dev));
}

static enum csv_err keep_scsi(struct csv_bdev *dev, struct csv_scsi_cmd *cmd)
{
	return below_of(dev)->ops->scsi(below_of(dev), cmd);
}

static void keep_set_guard(struct csv_bdev *dev, const struct csv_bdev_guard *guard)
{
	below_of(dev)->ops->set_guard(below_of(dev), guard);
}

static unsigned keep_portals(struct csv_bdev *dev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	return below_of(dev)->ops->portals(below_of(dev), list);
}

static enum csv_err keep_claim_session(struct csv_bdev *dev, const char *node)
{
	return below_of(dev)->ops->claim_session(below_of(dev), node);
}

static void keep_end_session(struct csv_bdev *dev, uint64_t isid)
{
	below_of(dev)->ops->end_session(below_of(dev), isid);
}

static enum csv_err keep_open_session(struct csv_bdev *dev, enum csv_session_of whose, struct csv_bdev **session)
{
	return below_of(dev)->ops->open_session(below_of(dev), whose, session);
}

static void keep_hear_notice(struct csv_bdev *dev)
{
	below_of(dev)->ops->hear_notice(below_of(dev));
}

static enum csv_err keep_capacity(struct csv_bdev *dev, uint64_t *size)
{
	enum csv_err err = csv_bdev_look_size(below_of(dev));

	*size = csv_bdev_size(below_of(dev));
	return err;
}

static void destroy(struct keep_dev *k)
{
	keep_store_destroy(&k->store);
	pthread_cond_destroy(&k->wake);
	pthread_mutex_destroy(&k->lock);
	free(k);
}

/* Like any device it does not flush when it closes. */
static void keep_close(struct csv_bdev *dev)
{
	struct keep_dev *k = (struct keep_dev *)dev;

	pthread_mutex_lock(&k->lock);
	k->closing = true;
	pthread_cond_signal(&k->wake);
	pthread_mutex_unlock(&k->lock);
	pthread_join(k->thread, NULL);
	csv_bdev_close(k->below);
	destroy(k);
}

static struct csv_bdev_ops ops_over(const struct csv_bdev_ops *below)
{
	return (struct csv_bdev_ops){
		.name = below->name,
		.submit = keep_submit,
		.pr_register = below->pr_register ? keep_pr_register : NULL,
		.pr_reserve = below->pr_reserve ? keep_pr_reserve : NULL,
		.pr_preempt = below->pr_preempt ? keep_pr_preempt : NULL,
		.pr_status = below->pr_status ? keep_pr_status : NULL,
		.admit_reader = below->admit_reader ? keep_admit_reader : NULL,
		.scsi = below->scsi ? keep_scsi : NULL,
		.set_guard = below->set_guard ? keep_set_guard : NULL,
		.capacity = keep_capacity,
		.portals = below->portals ? keep_portals : NULL,
		.take_over = keep_take_over,
		.claim_session = below->claim_session ? keep_claim_session : NULL,
		.end_session = below->end_session ? keep_end_session : NULL,
		.open_session = below->open_session ? keep_open_session : NULL,
		.hear_notice = below->hear_notice ? keep_hear_notice : NULL,
		.close = keep_close,
	};
}

enum csv_err csv_bdev_keep_as(struct csv_bdev *below, struct csv_keep_config config, struct csv_bdev **dev)
{
	struct keep_dev *k = calloc(1, sizeof(*k));
	enum csv_cache_mode mode;

	if (!k || keep_store_init(&k->store, config.most, csv_bdev_inherited.crashed) != CSV_OK) {
		free(k);
		return CSV_NOMEM;
	}
	k->ops = ops_over(below->ops);
	k->dev.ops = &k->ops;
	k->dev.geo = below->geo;
	k->dev.access = below->access;
	memcpy(k->dev.lun_id, below->lun_id, sizeof(k->dev.lun_id));
	k->below = below;
	k->generation = csv_bdev_generation(below);
	keep_budget_init(&k->budget, config.least / KEEP_PAGE, k->store.room, k->store.used);
	k->largest = k->budget.least / 2;
	k->nonvolatile = config.nonvolatile;
	mode = keep_cache_mode(k);
	k->write_through = mode == CSV_CACHE_OFF;
	k->unsure = mode == CSV_CACHE_UNKNOWN;
	if (csv_bdev_inherited.crashed)
		keep_inherit(k);
	csv_list_init(&k->waiting);
	csv_list_init(&k->writing);
	csv_mutex_init_brief(&k->lock);
	csv_cond_init_mono(&k->wake);
	if (csv_thread_start(&k->thread, keep_thread, k)) {
		destroy(k);
		return CSV_NOMEM;
	}
	*dev = &k->dev;
	return CSV_OK;
}

enum csv_err csv_bdev_open_kept_as(const char *lun, unsigned flags, struct csv_keep_config config,
				   struct csv_bdev **dev, struct csv_why *why)
{
	enum csv_err err = csv_bdev_open(lun, flags, dev, why);

	if (err != CSV_OK || (flags & CSV_BDEV_RDONLY) || csv_bdev_keep_as(*dev, config, dev) == CSV_OK)
		return err;
	csv_bdev_close(*dev);
	*dev = NULL;
	return csv_fail(why, CSV_NOMEM, NULL, "not enough memory to open %.150s", lun);
}

enum csv_err csv_bdev_keep(struct csv_bdev *below, size_t bytes, struct csv_bdev **dev)
{
	return csv_bdev_keep_as(below, (struct csv_keep_config){ .least = bytes, .most = bytes }, dev);
}

enum csv_err csv_bdev_open_kept(const char *lun, unsigned flags, size_t bytes, struct csv_bdev **dev,
				struct csv_why *why)
{
	return csv_bdev_open_kept_as(lun, flags, (struct csv_keep_config){ .least = bytes, .most = bytes }, dev, why);
}

struct csv_keep_status csv_bdev_keep_status(struct csv_bdev *dev)
{
	struct keep_dev *k = (struct keep_dev *)dev;
	struct csv_keep_status st = { 0 };

	if (dev->ops->submit != keep_submit)
		return st;
	pthread_mutex_lock(&k->lock);
	st.kept = (uint64_t)k->store.used * KEEP_PAGE;
	st.budget = (uint64_t)k->budget.limit * KEEP_PAGE;
	st.nonvolatile = k->nonvolatile;
	st.resent = k->resent;
	st.write_through = k->write_through;
	st.had_error = k->had_error;
	st.lost = k->lost;
	pthread_mutex_unlock(&k->lock);
	return st;
}
