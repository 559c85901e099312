/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Saves and restores the mount itself: its options, its slot and key, the link to csvlockd, and the FUSE session. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "fs/ctl/kinds.h"
#include "fs/ctl/link.h"
#include "fs/ctl/restart.h"
#include "fs/ctl/slot.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volops.h"
#include "fs/disk/witness.h"
#include "fs/fuse/session.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/sync.h"
#include "fs/fuse/wire.h"
#include "fs/mount_open.h"
#include "fs/opts.h"
#include "fs/survive/parts.h"
#include "lib/base/bug.h"

#define ROW struct reload_head
CSV_TABLE(head, CSV_COLUMN(fd), CSV_COLUMN(lun), CSV_COLUMN(run_dir), CSV_COLUMN(log), CSV_COLUMN(device),
	  CSV_COLUMN(uuid), CSV_COLUMN(isid), CSV_COLUMN(paused_ns), CSV_COLUMN(opts.dir), CSV_COLUMN(opts.node),
	  CSV_COLUMN(opts.lock), CSV_COLUMN(opts.flags), CSV_COLUMN(opts.readonly), CSV_COLUMN(opts.foreground),
	  CSV_COLUMN(opts.node_given), CSV_COLUMN(opts.no_discard), CSV_COLUMN(opts.takeover),
	  CSV_COLUMN(opts.path_timeout_ms), CSV_COLUMN(opts.given));
CSV_OPTIONAL_TABLE(identity, CSV_COLUMN(lun_id), CSV_COLUMN(initiator));
#undef ROW

#define ROW struct csv_mount
CSV_TABLE(mount, CSV_COLUMN(slot), CSV_COLUMN(incarnation), CSV_COLUMN(nodeid), CSV_COLUMN(flags), CSV_COLUMN(ag_hint),
	  CSV_COLUMN(health.since));
CSV_OPTIONAL_TABLE(restarts, CSV_COLUMN(restarts));
#undef ROW

#define ROW struct csv_witness
CSV_OPTIONAL_TABLE(witness, CSV_COLUMN(kind), CSV_COLUMN(slot), CSV_COLUMN(block), CSV_COLUMN(version),
		   CSV_COLUMN(seq));
#undef ROW

#define ROW struct csv_freeze
CSV_TABLE(freeze, CSV_COLUMN(ended));
#undef ROW

#define ROW struct csv_local_claim
CSV_TABLE(local, CSV_COLUMN(key), CSV_COLUMN(slot0));
#undef ROW

#define ROW struct csv_link
CSV_TABLE(link, CSV_COLUMN(welcome), CSV_COLUMN(view), CSV_COLUMN(viewed), CSV_COLUMN(seq), CSV_COLUMN(has_slot_lock),
	  CSV_COLUMN(key), CSV_COLUMN(sent), CSV_COLUMN(recovered), CSV_COLUMN(reap), CSV_COLUMN(fence_ms),
	  CSV_COLUMN(replay_ms), CSV_COLUMN(recovery_sec), CSV_COLUMN(recovery_slot), CSV_COLUMN(recovery_incarnation));
#undef ROW

#define ROW struct taken_back
CSV_TABLE(taken_back, CSV_COLUMN(res.type), CSV_COLUMN(res.id), CSV_COLUMN(seq));
#undef ROW

#define ROW struct wire_request
CSV_TABLE(fuse_init, CSV_COLUMN(size), CSV_COLUMN(bytes));
CSV_TABLE(range_waiter, CSV_COLUMN(size), CSV_COLUMN(bytes));
#undef ROW

/* ---- the head ---- */

void reload_head_save(const struct reload_head *head, struct csv_state *s)
{
	csv_state_put(s, &head_table, head);
	csv_state_put(s, &identity_table, head);
}

enum csv_err reload_head_restore(struct reload_head *head, struct csv_state *s)
{
	enum csv_err err = csv_state_get(s, &head_table, head);

	if (err == CSV_OK)
		err = csv_state_get(s, &identity_table, head);
	csv_initiator_keep(head->initiator);
	head->opts.lun = head->lun;
	head->opts.run_dir = *head->run_dir ? head->run_dir : NULL;
	head->opts.log = *head->log ? head->log : NULL;
	csv_opts_restore_unsaved(&head->opts);
	return err;
}

static enum csv_err check_volume(const struct reload_head *head, const struct csv_super *sb, struct csv_why *why)
{
	if (memcmp(sb->volume_uuid, head->uuid, sizeof(head->uuid)) != 0)
		return csv_fail(why, CSV_IDENTITY, "", "%.150s holds another volume now", head->lun);
	return head->opts.readonly ? CSV_OK : csv_super_writable(sb, why);
}

enum csv_err reload_probe(const struct reload_head *head, struct csv_why *why)
{
	struct csv_bdev *dev;
	struct csv_super sb;
	enum csv_err err;

	csv_bdev_inherit((struct csv_bdev_access){ .lun_id = head->lun_id });
	TRY(csv_bdev_open(head->lun, CSV_BDEV_RDONLY, &dev, why));
	err = csv_super_read(dev, &sb, why);
	csv_bdev_close(dev);
	TRY(err);
	csv_why_init(why);
	return check_volume(head, &sb, why);
}

/* ---- the mount ---- */

/* L11: the answer to a request that was taken back may still wait in the socket. */
static void save_link(struct csv_link *l, struct csv_state *s)
{
	struct csv_list *pos;

	csv_state_put(s, &link_table, l);
	csv_list_for_each(pos, &l->taken_back)
		csv_state_put(s, &taken_back_table, csv_list_entry(pos, struct taken_back, link));
}

void reload_mount_describe(struct csv_mount *m, struct csv_state *s)
{
	struct csv_local_claim claim;

	pthread_mutex_lock(&m->lock);
	csv_state_put(s, &mount_table, m);
	csv_state_put(s, &restarts_table, m);
	pthread_mutex_unlock(&m->lock);
	if (m->kind == &csv_mount_local) {
		csv_local_claim(m, &claim);
		csv_state_put(s, &local_table, &claim);
	}
	csv_state_put(s, &fuse_init_table, wire_init_request());
}

static void save_witness(void *s, const struct csv_witness *seen)
{
	csv_state_put(s, &witness_table, seen);
}

static enum csv_err restore_witness(void *witnesses, void *row)
{
	csv_witness_note(witnesses, row);
	return CSV_OK;
}

void reload_mount_save(struct csv_mount *m, struct csv_state *s)
{
	reload_mount_describe(m, s);
	csv_witnesses_each(m->witnesses, save_witness, s);
	csv_state_put(s, &freeze_table, &m->volops->freeze);
	if (m->kind == &csv_mount_cluster)
		save_link(m->kind_data, s);
}

/* The passed descriptors stay as they are, for the old program. */
static int copy_of(const struct reload_head *head, enum reload_fd which)
{
	int fd = head->fd[which] ? fcntl(head->fd[which], F_DUPFD_CLOEXEC, 3) : -1;

	CSV_ASSERT(fd >= 0 || !head->fd[which]);
	return fd;
}

struct joining {
	const struct reload_head *head;
	struct csv_state *state;
};

static enum csv_err restore_taken_back(void *arg, void *row)
{
	struct csv_link *l = arg;
	struct taken_back *t = malloc(sizeof(*t));

	if (!t)
		return CSV_NOMEM;
	*t = *(const struct taken_back *)row;
	csv_list_push_back(&l->taken_back, &t->link);
	return CSV_OK;
}

static enum csv_err restore_link(struct csv_mount *m, const struct joining *j)
{
	struct csv_link *l;

	TRY(csv_link_new(m, &l));
	TRY(csv_client_adopt(copy_of(j->head, RELOAD_FD_LOCKD), &l->client));
	TRY(csv_state_get(j->state, &link_table, l));
	TRY(csv_state_each(j->state, &taken_back_table, restore_taken_back, l));
	m->kind_data = l;
	m->engine = &l->engine;
	csv_health_view(m, &l->view);
	return CSV_OK;
}

static enum csv_err rejoin_cluster(struct csv_mount *m, const struct joining *j, struct csv_why *why)
{
	TRY(m->crashed ? csv_link_take_over(m, copy_of(j->head, RELOAD_FD_LOCKD), why) : restore_link(m, j));
	return csv_mount_resume_key(m, csv_slot_pr_key(m->slot, m->incarnation), why);
}

/* If this node is out of the cluster, the others must not take its silence meanwhile for its death. */
static enum csv_err take_lun_over(struct csv_mount *m)
{
	if (m->kind != &csv_mount_cluster)
		return csv_bdev_take_over(m->dev);
	csv_heartbeat_restarts(m, true);
	TRY(csv_bdev_take_over(m->dev));
	csv_heartbeat_restarts(m, false);
	return CSV_OK;
}

static enum csv_err rejoin(struct csv_mount *m, void *arg, struct csv_why *why)
{
	const struct joining *j = arg;
	struct csv_local_claim claim = { 0 };

	CSV_STOP("RESTART", "opened");
	csv_restart_opens_lun(false);
	m->crashed = j->head->crashed;
	TRY(check_volume(j->head, &m->sb, why));
	TRY(csv_state_get(j->state, &mount_table, m));
	TRY(csv_state_get(j->state, &restarts_table, m));
	TRY(csv_state_get(j->state, &freeze_table, &m->volops->freeze));
	TRY(csv_state_get(j->state, &local_table, &claim));
	TRY(csv_state_each(j->state, &witness_table, restore_witness, m->witnesses));
	/* A disk whose paths are all down looks like one without reservations. */
	if ((m->kind == &csv_mount_cluster || claim.key) && !m->dev->ops->pr_register)
		return csv_fail(why, CSV_UNREACH, "", "no path of %.150s answers", j->head->lun);
	TRY(m->kind == &csv_mount_cluster ? rejoin_cluster(m, j, why) : csv_local_resume(m, &claim, why));
	return m->crashed ? take_lun_over(m) : CSV_OK;
}

static enum csv_err restore_session(struct csv_mount *m, const struct reload_head *head, struct csv_state *s)
{
	struct wire_request init = { 0 };

	TRY(csv_state_get(s, &fuse_init_table, &init));
	TRY(csv_session_adopt(m, copy_of(head, RELOAD_FD_FUSE), s->why));
	if (head->fd[RELOAD_FD_SYNC_FUSE])
		TRY(sync_listener_adopt(m, copy_of(head, RELOAD_FD_SYNC_FUSE), copy_of(head, RELOAD_FD_SYNC_MOUNT)));
	if (init.size)
		wire_decode(m->se, wire_message(&init));
	return CSV_OK;
}

enum csv_err reload_mount_restore(struct csv_mount *m, const struct reload_head *head, struct csv_state *s)
{
	const struct csv_bdev_access access = {
		.fd = head->fd[RELOAD_FD_LUN], .isid = head->isid, .crashed = head->crashed, .lun_id = head->lun_id
	};
	enum csv_err err;

	if (head->crashed) {
		TRY(csv_state_get(s, &mount_table, m));
		crash_announce(head, m);
	}
	csv_restart_opens_lun(true);
	csv_bdev_inherit(access);
	err = csv_mount_resume(m, &head->opts, &csv_keeper_ops, copy_of(head, RELOAD_FD_HOST_LOCK), rejoin,
			       &(struct joining){ head, s }, s->why);
	csv_bdev_inherit((struct csv_bdev_access){ 0 });
	return err ? err : restore_session(m, head, s);
}

/* ---- requests that wait for a byte-range lock, or serve a queue ---- */

static void save_waiter(void *arg, const struct fuse_in_header *request)
{
	struct wire_request row = { 0 };

	wire_copy(&row, request);
	csv_state_put(arg, &range_waiter_table, &row);
}

void reload_waiters_save(struct csv_state *s)
{
	locks_each_suspended(save_waiter, s);
	queues_each_suspended(save_waiter, s);
}

/* repeats_find() finds it in its slot. */
static enum csv_err restore_waiter(void *arg, void *row)
{
	return slot_with(wire_message(row)) ? CSV_OK : CSV_NOMEM;
}

enum csv_err reload_waiters_restore(struct csv_state *s)
{
	return csv_state_each(s, &range_waiter_table, restore_waiter, NULL);
}
