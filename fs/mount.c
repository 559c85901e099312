/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A mount, up and down, in the order of fs/mount.h. */
#include "fs/mount_open.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/ctl/keys.h"
#include "fs/ctl/kinds.h"
#include "fs/ctl/protected.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/restart.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/disk/witness.h"
#include "fs/handle.h"
#include "fs/handoff/handles.h"
#include "fs/lock/brl.h"
#include "fs/lock/cache.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/lock/volume.h"
#include "fs/meta/discard.h"
#include "fs/request/orphans.h"
#include "fs/view/view.h"
#include "lib/bdev/bdev_keep.h"
#include "lib/base/crc32c.h"
#include "lib/base/log.h"
#include "lib/scsi/lu.h"

#define WORKERS 16u

/*
 * The end of this mount as a member of the volume; any thread.  It stays mounted, answers EIO, and is shown to people.
 */
static void on_withdraw(void *arg, enum csv_err err, const char *reason)
{
	struct csv_mount *m = arg;

	csv_error("volume %s is out on this node: %s (%s)", m->sb.name, csv_err_text(err), reason);
	csv_bdev_stop(m->dev);
	if (strstr(reason, CSV_ROLLED_BACK))
		csv_mount_note_rollback(m);
	m->keeper->dismiss();
	csv_health_out(m, err, reason);
	if (m->locks)
		csv_locks_out(m->locks, err);
	if (m->ranges)
		csv_ranges_out(m->ranges);
	csv_volops_broken(m->volops, "the volume is out on the node that froze it");
	/* Last, when nothing new is written any more: the others take over what we had. */
	if (m->kind->out && m->kind_data)
		m->kind->out(m);
}

/* Before this the mount fails if the LUN is full; from here on what is mounted waits. */
static void on_full(void *arg, bool waits)
{
	csv_health_full(arg, waits);
}

static enum csv_err choose_kind(struct csv_mount *m, struct csv_why *why)
{
	bool wished = m->opts.lock == CSV_MOUNT_CPG || m->opts.lock == CSV_MOUNT_DLM;
	bool cluster = wished || (m->opts.lock == CSV_MOUNT_AUTO && m->sb.cluster[0]);

	m->kind = &csv_mount_local;
	m->write_protected = m->opts.readonly && !m->resumed && csv_lun_is_protected(m->dev);
	if (m->write_protected && !wished)
		m->opts.lock = CSV_MOUNT_LOCAL; /* A reload keeps this. */
	if (!cluster || m->opts.lock == CSV_MOUNT_LOCAL)
		return CSV_OK;
	if (!m->sb.cluster[0])
		return csv_fail(why, CSV_INVAL, "mount with lock=local, or format it with --cluster",
				"volume %s belongs to no cluster", m->sb.name);
	m->kind = &csv_mount_cluster;
	return CSV_OK;
}

/* Options that this device gives no meaning to are refused, not ignored. */
static enum csv_err check_options(struct csv_mount *m, struct csv_why *why)
{
	if (m->resumed)
		return CSV_OK; /* the defaults have been filled in */
	if (m->opts.path_timeout_ms && !m->dev->ops->set_guard)
		return csv_fail(why, CSV_USAGE, "leave path_timeout= out", "%s has no path that could be lost",
				m->opts.lun);
	if (m->opts.takeover && !m->dev->ops->pr_preempt)
		return csv_fail(why, CSV_USAGE, "leave takeover out", "%s has no reservations to take over",
				m->opts.lun);
	if (m->opts.takeover && m->opts.readonly)
		return csv_fail(why, CSV_USAGE, "mount it read-write", "a read-only mount takes nothing over");
	return CSV_OK;
}

/* All that can be said against the volume is said before the first byte is written, or another node fenced. */
static enum csv_err check_super(struct csv_mount *m, struct csv_why *why)
{
	enum csv_err err = csv_super_read(m->dev, &m->sb, why);

	if (err != CSV_OK)
		return err;
	if (m->sb.copy_used > 0) {
		snprintf(m->warning, sizeof(m->warning),
			 "the first superblock is damaged, copy %u was used; run csvadm check", m->sb.copy_used);
		csv_warn("the primary superblock is damaged (%s), copy %u is used", why->text, m->sb.copy_used);
	}
	csv_why_init(why);
	return m->opts.readonly ? CSV_OK : csv_super_writable(&m->sb, why);
}

/* One volume, one LUN: a copy has its UUID. What other nodes have is compared by csvlockd. */
static enum csv_err only_one(struct csv_mount *m, struct csv_why *why)
{
	bool shared = m->kind == &csv_mount_cluster || (m->opts.readonly && !m->dev->ops->pr_register);
	enum csv_err err =
	    m->resumed || m->write_protected ? CSV_OK : csv_keys_host_lock(&m->sb, shared, &m->host_lock, why);

	if (err != CSV_OK)
		return err;
	m->lun_crc = csv_crc32c(0, m->dev->lun_id, strlen(m->dev->lun_id));
	err = csv_lu_name(m->dev, m->lu);
	return err == CSV_OK
		   ? err
		   : csv_fail(why, err, "", "%s does not say which LUN it is: %s", m->opts.lun, csv_err_text(err));
}

static void close_device(struct csv_mount *m)
{
	csv_bdev_close(m->dev);
	m->dev = NULL;
	csv_witnesses_free(m->witnesses);
	m->witnesses = NULL;
	if (m->host_lock >= 0)
		close(m->host_lock);
	m->host_lock = -1;
}

static enum csv_err open_device(struct csv_mount *m, struct csv_why *why)
{
	unsigned flags = CSV_BDEV_EXCLUSIVE | (m->opts.readonly ? CSV_BDEV_RDONLY : 0);
	struct csv_keep_config copies = csv_keep_mount_config(m->opts.copies_mib, m->opts.nonvolatile);
	enum csv_err err = csv_bdev_open_kept_as(m->opts.lun, flags, copies, &m->dev, why);

	if (err == CSV_ROFS && why)
		snprintf(why->hint, sizeof(why->hint), "make it writable, or mount it with -o ro,lock=local");
	if (err != CSV_OK)
		return err;
	err = check_options(m, why);
	if (err == CSV_OK)
		err = check_super(m, why);
	if (err == CSV_OK)
		err = choose_kind(m, why);
	if (err == CSV_OK && !m->resumed)
		err = csv_mount_check_lun(m, why);
	if (err == CSV_OK)
		err = only_one(m, why);
	if (err == CSV_OK && !m->opts.readonly && m->dev->ops->set_guard && csv_witnesses_new(&m->sb, &m->witnesses))
		err = csv_fail(why, CSV_NOMEM, "", "no memory for the mount");
	csv_restart_note_error(m->dev, err);
	if (err != CSV_OK)
		close_device(m);
	return err;
}

/* A member of a cluster needs a slot and recovers other nodes. So there, only the kernel makes a mount read-only. */
static enum csv_err open_device_for_kind(struct csv_mount *m, struct csv_why *why)
{
	enum csv_err err = open_device(m, why);

	if (err != CSV_OK || !m->opts.readonly || m->kind != &csv_mount_cluster)
		return err;
	close_device(m);
	m->opts.readonly = false;
	return open_device(m, why);
}

static enum csv_err before_release(void *arg, struct csv_fs *fs, struct csv_res res)
{
	struct csv_mount *m = arg;

	if (res.type == CSV_RES_INODE)
		csv_views_doubt(m->views, res.id);
	return csv_data_before_release(m->data, fs, res);
}

static enum csv_err open_leases(struct csv_mount *m)
{
	struct csv_leases_cfg cfg = {
		.fs = &m->fs, .locks = m->locks, .data = m->data, .nodeid = m->nodeid, .luns = &csv_lun_real
	};

	memcpy(cfg.node, m->opts.node, sizeof(cfg.node));
	if (m->kind->leases)
		m->kind->leases(m, &cfg);
	csv_locks_on_flush(m->locks, csv_times_before_flush, m->data);
	csv_locks_on_release(m->locks, before_release, m);
	csv_locks_on_demote(m->locks, csv_data_demoted, m->data);
	return csv_leases_new(&cfg, &m->leases);
}

/* Step 3, in parts that each undo nothing: close_core() copes with whatever is there. */
static enum csv_err open_core(struct csv_mount *m, struct csv_why *why)
{
	struct csv_ranges_cfg ranges = { .nodeid = m->nodeid, .env = m->env, .log = "byte ranges" };
	enum csv_err err = csv_fs_open(&m->fs, m->dev, m->env, m->opts.readonly, m->slot, m->incarnation, why);

	if (err != CSV_OK)
		return err;
	m->fs_open = true;
	m->fs.no_discard = m->opts.no_discard;
	m->fs.stale = !m->opts.readonly; /* until the cache has volume.0 */
	csv_journal_use_witnesses(&m->fs, m->witnesses, m->crashed);
	err = csv_discard_pace(&m->fs);
	if (err == CSV_OK)
		err = csv_workq_new(WORKERS, &m->workq);
	if (err == CSV_OK) {
		struct csv_engine *engine = m->engine;

		m->engine = NULL; /* the cache's from now on, also if it fails */
		err = csv_locks_new(&m->fs, m->workq, engine, NULL, &m->locks);
	}
	if (err == CSV_OK) {
		m->fs.locks = csv_locks_ctx(m->locks);
		csv_locks_on_quiesce(m->locks, csv_mount_give_volume, m);
		m->fs.on_withdraw_arg = m;
		m->fs.on_withdraw = on_withdraw;
		csv_bdev_on_full(m->dev, &m->full, on_full, m);
		err = csv_data_new(&m->fs, m->workq, &m->data);
	}
	if (err == CSV_OK)
		err = csv_workq_new_growing(&m->jobs);
	if (err == CSV_OK)
		err = csv_views_new(&m->views);
	if (err == CSV_OK)
		err = open_leases(m);
	if (err == CSV_OK)
		err = csv_handles_new(&m->handles);
	if (err == CSV_OK)
		err = csv_vms_new(&m->vms);
	ranges.workq = m->workq;
	if (m->kind->ranges)
		m->kind->ranges(m, &ranges);
	if (err == CSV_OK)
		err = csv_ranges_new(&ranges, &m->ranges);
	if (err == CSV_OK)
		err = csv_mount_handoffs_open(m);
	return err == CSV_OK ? err : csv_fail(why, err, "", "no memory for the mount");
}

static void flush_at_unmount(struct csv_mount *m)
{
	enum csv_err err = csv_bdev_flush_patient(m->dev);

	if (err != CSV_OK)
		csv_fs_withdraw(&m->fs, err, "written data cannot be flushed: %s", csv_err_text(err));
}

static enum csv_err close_core(struct csv_mount *m)
{
	enum csv_err err = CSV_OK;

	csv_mount_handoffs_close(m);
	if (m->locks)
		csv_locks_keep_all(m->locks);
	csv_vms_free(m->vms);
	csv_handles_free(m->handles);
	csv_leases_free(m->leases);
	if (m->fs_open) {
		/* Once the slot is clean the blocks are everybody's, and nothing may be left to send again (J4). */
		if (m->data && !m->opts.readonly && csv_fs_state(&m->fs) == CSV_OK)
			flush_at_unmount(m);
		err = csv_fs_state(&m->fs);
		if (csv_fs_close(&m->fs) != CSV_OK && err == CSV_OK)
			err = CSV_IO;
		m->fs_open = false;
	}
	csv_data_free(m->data);
	csv_locks_free(m->locks);
	if (m->jobs)
		csv_workq_free(m->jobs);
	csv_views_free(m->views);
	if (m->workq)
		csv_workq_free(m->workq);
	if (m->engine)
		m->engine->ops->close(m->engine);
	m->views = NULL;
	m->vms = NULL;
	m->handles = NULL;
	m->leases = NULL;
	m->data = NULL;
	m->locks = NULL;
	m->jobs = NULL;
	m->workq = NULL;
	m->engine = NULL;
	return err;
}

/* What is there from the first step on. */
static void done(struct csv_mount *m)
{
	csv_volops_free(m->volops);
	m->volops = NULL;
	csv_stats_destroy(&m->stats);
	pthread_cond_destroy(&m->refilled);
	pthread_mutex_destroy(&m->lock);
}

/*
 * To leave is to write: a frozen volume is left when it is thawed.  Where it is out there is nothing to wait for, nor
 * where csvlockd is lost and the lock is here: nobody takes it from us.
 */
static void wait_for_volume(struct csv_mount *m)
{
	if (!m->locks || m->opts.readonly)
		return;
	if (!csv_hold_keep(m->locks, CSV_VOLUME_RES) && csv_volume_pin(m->locks, UINT64_MAX) == CSV_OK)
		csv_debug("volume %s: it is ours to leave", m->sb.name);
	csv_mount_refilled(m);
}

enum csv_err csv_mount_close(struct csv_mount *m)
{
	enum csv_err err;

	csv_volops_stop(m->volops);
	wait_for_volume(m);
	csv_bdev_full_at_most(m->dev, CSV_FULL_LEAVE_MS);
	if (m->kind->leaving)
		m->kind->leaving(m);
	err = close_core(m);
	if (m->kind->left)
		m->kind->left(m, err == CSV_OK);
	if (err == CSV_OK && m->unclean)
		err = CSV_IO;
	csv_ranges_free(m->ranges); /* nobody answers, nobody withdraws any more */
	m->ranges = NULL;
	close_device(m);
	done(m);
	return err;
}

/* Orphans are freed before anybody else gets the volume for himself. */
static enum csv_err settle_in(struct csv_mount *m, struct csv_why *why)
{
	enum csv_err err;

	if (m->opts.readonly)
		return CSV_OK;
	err = csv_volume_pin(m->locks, UINT64_MAX);
	if (err != CSV_OK)
		return csv_fail(why, err, "", "the volume's lock: %s", csv_err_text(err));
	err = csv_reap_own_orphans(m, why);
	csv_volume_unpin(m->locks);
	if (err == CSV_OK)
		csv_mount_spread(m);
	return err;
}

static enum csv_err init(struct csv_mount *m, const struct csv_mount_opts *opts, const struct csv_keeper_ops *keeper)
{
	memset(m, 0, sizeof(*m));
	m->opts = *opts;
	m->flags = opts->flags;
	m->env = csv_env_system();
	m->keeper = keeper;
	m->view_ops = &csv_view_ops;
	m->slot = CSV_SLOT_NONE;
	m->host_lock = -1;
	atomic_store(&m->ag_hint, UINT32_MAX);
	pthread_mutex_init(&m->lock, NULL);
	pthread_cond_init(&m->refilled, NULL);
	csv_health_init(m);
	csv_stats_init(&m->stats);
	return csv_volops_new(m, &m->volops);
}

enum csv_err csv_mount_resume(struct csv_mount *m, const struct csv_mount_opts *opts,
			      const struct csv_keeper_ops *keeper, int host_lock,
			      enum csv_err (*rejoin)(struct csv_mount *m, void *arg, struct csv_why *why), void *arg,
			      struct csv_why *why)
{
	enum csv_err err = init(m, opts, keeper);

	m->resumed = true;
	m->host_lock = host_lock;
	if (err == CSV_OK)
		err = open_device(m, why);
	if (err == CSV_OK)
		err = rejoin(m, arg, why);
	return err == CSV_OK ? open_core(m, why) : err;
}

enum csv_err csv_mount_open(struct csv_mount *m, const struct csv_mount_opts *opts, const struct csv_keeper_ops *keeper,
			    struct csv_why *why)
{
	enum csv_err err = init(m, opts, keeper);

	if (err == CSV_OK)
		err = open_device_for_kind(m, why);
	if (err != CSV_OK)
		goto out;
	if (!m->opts.path_timeout_ms)
		m->opts.path_timeout_ms = CSV_PATH_MS;
	err = m->kind->join(m, why);
	if (err != CSV_OK) {
		close_device(m);
		goto out;
	}
	err = open_core(m, why);
	if (err == CSV_OK && m->kind->opened)
		err = m->kind->opened(m, why);
	if (err == CSV_OK)
		err = settle_in(m, why);
	if (err == CSV_OK)
		err = csv_fs_state(&m->fs); /* what was not there yet when it was withdrawn was not told */
	if (err == CSV_OK)
		return CSV_OK;
	csv_mount_close(m);
	return csv_fail(why, err, "", "volume cannot be mounted: %s", csv_err_text(err));
out:
	done(m);
	return csv_fail(why, err, "", "%s", csv_err_text(err));
}
