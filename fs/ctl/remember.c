/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The file by which csvlockd finds that a mount lost its csvfs, and how to mount it again (lib/host/mountfile.h).  Only
 * for mounts of a cluster, where there is a csvlockd, that were sent to the background: what runs in the foreground is
 * somebody else's to start.
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/ctl/kinds.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/state.h"
#include "fs/opts.h"
#include "lib/base/log.h"
#include "lib/host/mountfile.h"
#include "lib/host/process.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* or a refresh could undo a forget */

static bool is_remembered(const struct csv_mount *m)
{
	return m->kind == &csv_mount_cluster && !m->opts.foreground;
}

/* The next csvfs starts in another directory. */
static bool name_lun(const char *lun, char *out, size_t size)
{
	char real[PATH_MAX];

	return snprintf(out, size, "%s", strstr(lun, "://") || !realpath(lun, real) ? lun : real) < (int)size;
}

static void name_processes(const struct csv_keeper_ops *keeper, struct csv_mountfile *f)
{
	f->pid = getpid();
	f->start = csv_process_start(f->pid);
	f->keeper = keeper->pid();
	f->keeper_start = csv_process_start(f->keeper);
}

/* What can change while the volume is mounted. */
static void note_state(struct csv_mount *m, struct csv_mountfile *f)
{
	pthread_mutex_lock(&m->lock);
	snprintf(f->volume, sizeof(f->volume), "%s", m->sb.name);
	memcpy(f->lun_id, m->dev->lun_id, sizeof(f->lun_id));
	if (m->health.fence.incarnation)
		f->fence = m->health.fence;
	pthread_mutex_unlock(&m->lock);
}

/* The file of the mount that csvlockd replaces knows its fence even if an older release has rewritten the slot since.
 */
static void inherit(struct csv_mount *m, struct csv_mountfile *f)
{
	struct csv_mountfile *old = malloc(sizeof(*old));

	if (old && csv_mountfile_read(m->opts.run_dir, m->opts.dir, old) == CSV_OK &&
	    !memcmp(old->uuid, m->sb.volume_uuid, sizeof(old->uuid))) {
		csv_health_earlier_fence(m, &old->fence);
		f->mends = old->mending ? old->mends : 0;
	}
	free(old);
}

static void write_file(struct csv_mount *m)
{
	struct csv_mountfile *f = calloc(1, sizeof(*f));
	enum csv_err err = f ? CSV_OK : CSV_NOMEM;

	if (!err && is_remembered(m)) {
		if (!name_lun(m->opts.lun, f->lun, sizeof(f->lun)) ||
		    snprintf(f->opts, sizeof(f->opts), "%s", m->opts.given) >= (int)sizeof(f->opts))
			err = CSV_NAMETOOLONG;
		if (m->flags != m->opts.flags) /* it has been remounted */
			csv_opts_append_flags(m->flags, f->opts, sizeof(f->opts));
		snprintf(f->dir, sizeof(f->dir), "%s", m->opts.dir);
		memcpy(f->uuid, m->sb.volume_uuid, sizeof(f->uuid));
		f->slot = m->slot;
		f->incarnation = m->incarnation;
		name_processes(m->keeper, f);
		inherit(m, f);
		note_state(m, f);
		if (!err)
			err = csv_mountfile_write(m->opts.run_dir, f);
	}
	if (err)
		csv_warn("this mount will not come back if csvfs dies: its file cannot be written: %s",
			 csv_err_text(err));
	free(f);
}

void csv_mount_remember(struct csv_mount *m)
{
	pthread_mutex_lock(&lock);
	write_file(m);
	pthread_mutex_unlock(&lock);
}

/* A later mount on the same directory has written its own. */
bool csv_mount_read_file(const struct csv_mount *m, struct csv_mountfile *f)
{
	return is_remembered(m) && csv_mountfile_read(m->opts.run_dir, m->opts.dir, f) == CSV_OK &&
	       !memcmp(f->uuid, m->sb.volume_uuid, sizeof(f->uuid)) && f->slot == m->slot &&
	       f->incarnation == m->incarnation;
}

static bool has_file(const struct csv_mount *m)
{
	struct csv_mountfile *f = malloc(sizeof(*f));
	bool ours = f && csv_mount_read_file(m, f);

	free(f);
	return ours;
}

/*
 * The rest of the file stays, because a relative path of the LUN cannot be resolved after the mount.
 * `m` is NULL if the caller has not made sure that the file is this mount's.
 */
static void update(const struct csv_mount_opts *opts, const struct csv_keeper_ops *keeper, struct csv_mount *m,
		   bool rolled_back)
{
	struct csv_mountfile *f = malloc(sizeof(*f));
	enum csv_err err = CSV_OK;

	if (f && csv_mountfile_read(opts->run_dir, opts->dir, f) == CSV_OK && (m || f->pid == getpid())) {
		name_processes(keeper, f);
		if (m)
			note_state(m, f);
		f->rolled_back |= rolled_back;
		err = csv_mountfile_write(opts->run_dir, f);
	}
	if (err)
		csv_warn("the file of the mount on %s cannot be updated: %s", opts->dir, csv_err_text(err));
	free(f);
}

void csv_mount_refresh(struct csv_mount *m)
{
	pthread_mutex_lock(&lock);
	if (has_file(m))
		update(&m->opts, m->keeper, m, false);
	pthread_mutex_unlock(&lock);
}

void csv_mount_succeed(const struct csv_mount_opts *opts, const struct csv_keeper_ops *keeper)
{
	pthread_mutex_lock(&lock);
	update(opts, keeper, NULL, false);
	pthread_mutex_unlock(&lock);
}

void csv_mount_note_rollback(const struct csv_mount *m)
{
	pthread_mutex_lock(&lock);
	update(&m->opts, m->keeper, NULL, true);
	pthread_mutex_unlock(&lock);
}

/* A full /run must not keep the volume out, so a failed write is only logged. */
bool csv_mount_note_mend(struct csv_mount *m, unsigned mends)
{
	struct csv_mountfile *f = malloc(sizeof(*f));
	bool ours;

	pthread_mutex_lock(&lock);
	ours = f && csv_mount_read_file(m, f);
	if (ours) {
		f->mending = true;
		f->mends = mends;
		if (csv_mountfile_write(m->opts.run_dir, f))
			csv_warn("the file of the mount on %s cannot be updated", m->opts.dir);
	}
	pthread_mutex_unlock(&lock);
	free(f);
	return ours;
}

void csv_mount_forget(struct csv_mount *m)
{
	pthread_mutex_lock(&lock);
	if (has_file(m))
		csv_mountfile_remove(m->opts.run_dir, m->opts.dir);
	pthread_mutex_unlock(&lock);
}

bool csv_mount_is_down(const struct csv_mount *m)
{
	struct csv_mountfile *f = malloc(sizeof(*f));
	bool down = f && csv_mountfile_read(m->opts.run_dir, m->opts.dir, f) == CSV_OK && !csv_mountfile_served(f);

	free(f);
	return down;
}
