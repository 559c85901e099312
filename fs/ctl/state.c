/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What `csvadm status` tells of a mount.  Several things may be wrong at once, and each of them is told here when it
 * comes and when it goes; the state is the worst of those that hold.  So a view that comes in does not hide a lost
 * path.
 */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "csv/proto.h"
#include "csv/version.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/lock/cache.h"
#include "fs/meta/alloc.h"
#include "fs/mount.h"
#include "lib/base/log.h"

const char *csv_volume_state_name(enum csv_volume_state state)
{
	static const char *const names[] = { "online",	   "redirected", "frozen", "no quorum",
					     "recovering", "paused",	 "fenced", "failed" };

	return (unsigned)state < sizeof(names) / sizeof(names[0]) ? names[state] : "?";
}

#define TELL_MIN_S 4u
#define TELL_MAX_S 64u

static enum csv_volume_state judge(const struct csv_health *h)
{
	if (h->out)
		return h->out == CSV_FENCED ? CSV_VOL_FENCED : CSV_VOL_FAILED;
	if (h->path_waits || h->full || h->lockd_lost)
		return CSV_VOL_PAUSED;
	if (h->no_quorum) /* no recovery starts without it, so waiting does not help */
		return CSV_VOL_NOQUORUM;
	if (h->frozen)
		return CSV_VOL_RECOVERING;
	if (h->quiet || h->frozen_here[0])
		return CSV_VOL_FROZEN;
	return h->redirected ? CSV_VOL_REDIRECTED : CSV_VOL_ONLINE;
}

static void find_reason(struct csv_health *h)
{
	switch (h->state) {
	case CSV_VOL_FENCED:
	case CSV_VOL_FAILED:
		memcpy(h->reason, h->out_reason, sizeof(h->reason));
		break;
	case CSV_VOL_PAUSED:
		if (h->path_waits)
			memcpy(h->reason, h->path_reason, sizeof(h->reason));
		else if (h->full)
			snprintf(h->reason, sizeof(h->reason), "%s", csv_err_text(CSV_LUNFULL));
		else
			snprintf(h->reason, sizeof(h->reason), "csvlockd does not run");
		break;
	case CSV_VOL_RECOVERING:
		snprintf(h->reason, sizeof(h->reason), "%s for %s",
			 h->partly_open ? "some locks wait" : "no new locks; waits", h->waits_for);
		break;
	case CSV_VOL_NOQUORUM:
		snprintf(h->reason, sizeof(h->reason), "no new locks; too few nodes are there");
		break;
	case CSV_VOL_FROZEN:
		if (h->frozen_here[0])
			snprintf(h->reason, sizeof(h->reason), "writes wait: %s", h->frozen_here);
		else
			snprintf(h->reason, sizeof(h->reason), "writes wait: node %s has the volume for itself",
				 h->wanted_by[0] ? h->wanted_by : "(unknown)");
		break;
	case CSV_VOL_REDIRECTED:
		memcpy(h->reason, h->path_reason, sizeof(h->reason));
		break;
	case CSV_VOL_ONLINE:
		h->reason[0] = 0;
		break;
	}
}

static void begin(struct csv_mount *m)
{
	struct csv_health *h = &m->health;
	uint32_t nsec;

	m->env->wall(m->env, &h->since, &nsec);
	h->began_ns = m->env->mono_ns(m->env);
	h->tell_s = TELL_MIN_S;
}

/* lock held; releases it. */
static void follow(struct csv_mount *m)
{
	struct csv_health *h = &m->health;
	enum csv_volume_state now = judge(h);
	bool change = now != h->state;
	char reason[sizeof(h->reason)];

	h->state = now;
	find_reason(h);
	if (change)
		begin(m);
	memcpy(reason, h->reason, sizeof(reason));
	pthread_mutex_unlock(&m->lock);
	if (change)
		csv_info("volume %s: state %s%s%s", m->sb.name, csv_volume_state_name(now), *reason ? ": " : "",
			 reason);
}

void csv_health_init(struct csv_mount *m)
{
	begin(m);
}

unsigned csv_health_tick(struct csv_mount *m)
{
	struct csv_health *h = &m->health, now;
	unsigned lasts;
	bool waits;

	pthread_mutex_lock(&m->lock);
	lasts = (unsigned)((m->env->mono_ns(m->env) - h->began_ns) / 1000000000u);
	waits = h->state == CSV_VOL_FROZEN || h->state == CSV_VOL_NOQUORUM || h->state == CSV_VOL_RECOVERING ||
		h->state == CSV_VOL_PAUSED;
	if (waits && lasts >= h->tell_s)
		h->tell_s = lasts + (lasts < TELL_MAX_S ? lasts : TELL_MAX_S);
	else
		waits = false;
	now = *h;
	pthread_mutex_unlock(&m->lock);
	if (!waits)
		return 0;
	csv_warn("volume %s: %s for %u s: %s", m->sb.name, csv_volume_state_name(now.state), lasts, now.reason);
	return lasts;
}

void csv_health_out(struct csv_mount *m, enum csv_err err, const char *reason)
{
	struct csv_health *h = &m->health;

	pthread_mutex_lock(&m->lock);
	if (!h->out) {
		h->out = err ? err : CSV_WITHDRAWN;
		snprintf(h->out_reason, sizeof(h->out_reason), "%s", reason);
		h->out_without_path = h->path_waits;
		if (err == CSV_FENCED) /* until the LUN says more */
			h->fence = (struct csv_fence_record){ .slot = m->slot, .incarnation = m->incarnation };
	}
	follow(m);
}

void csv_health_fence_reason(struct csv_mount *m, const char *reason)
{
	struct csv_health *h = &m->health;

	pthread_mutex_lock(&m->lock);
	if (h->out == CSV_FENCED && !*h->fence.reason)
		snprintf(h->fence.reason, sizeof(h->fence.reason), "%s", reason);
	pthread_mutex_unlock(&m->lock);
}

static void describe_fence(const struct csv_fence_record *f, char *text, size_t size)
{
	char when[32] = "an unknown time";
	time_t sec = (time_t)f->sec;
	struct tm tm;

	if (!*f->by) {
		snprintf(text, size, "by a node of release 0.3.0 or older, which does not record when and why");
		return;
	}
	if (gmtime_r(&sec, &tm))
		strftime(when, sizeof(when), "%Y-%m-%dT%H:%M:%SZ", &tm);
	snprintf(text, size, "by node %s at %s: %s", f->by, when, *f->reason ? f->reason : "the reason is not known");
}

void csv_health_fenced(struct csv_mount *m, const struct csv_fence_record *f)
{
	struct csv_health *h = &m->health;
	char text[256];

	describe_fence(f, text, sizeof(text));
	csv_warn("volume %s: this node was fenced %s", m->sb.name, text);
	pthread_mutex_lock(&m->lock);
	if (*f->by || h->fence.incarnation != f->incarnation) /* an empty record must not replace csvlockd's reason */
		h->fence = *f;
	if (h->out == CSV_FENCED)
		snprintf(h->out_reason, sizeof(h->out_reason), "%.*s", (int)sizeof(h->out_reason) - 1, text);
	follow(m);
}

void csv_health_earlier_fence(struct csv_mount *m, const struct csv_fence_record *f)
{
	struct csv_health *h = &m->health;

	if (!f->incarnation || (*f->node && strcmp(f->node, m->opts.node)))
		return;
	pthread_mutex_lock(&m->lock);
	if (!h->out && f->sec >= h->fence.sec)
		h->fence = *f;
	pthread_mutex_unlock(&m->lock);
}

void csv_health_remount(struct csv_mount *m, const struct csv_remount_wait *w)
{
	bool change;

	pthread_mutex_lock(&m->lock);
	change = strcmp(m->health.remount.text, w->text) != 0;
	m->health.remount = *w;
	pthread_mutex_unlock(&m->lock);
	if (change)
		csv_info("volume %s: remount: %s", m->sb.name, w->text);
}

void csv_health_path(struct csv_mount *m, bool waits, const char *reason)
{
	struct csv_health *h = &m->health;

	pthread_mutex_lock(&m->lock);
	h->path_waits = waits;
	h->redirected = false;
	snprintf(h->path_reason, sizeof(h->path_reason), "%s", reason);
	follow(m);
}

void csv_health_through(struct csv_mount *m, const char *node)
{
	pthread_mutex_lock(&m->lock);
	snprintf(m->health.through, sizeof(m->health.through), "%s", node);
	pthread_mutex_unlock(&m->lock);
}

void csv_health_redirected(struct csv_mount *m, const char *reason)
{
	struct csv_health *h = &m->health;

	pthread_mutex_lock(&m->lock);
	h->path_waits = false;
	h->redirected = true;
	snprintf(h->path_reason, sizeof(h->path_reason), "%s", reason);
	follow(m);
}

void csv_health_full(struct csv_mount *m, bool waits)
{
	pthread_mutex_lock(&m->lock);
	m->health.full = waits;
	follow(m);
}

void csv_health_lockd(struct csv_mount *m, bool lost)
{
	pthread_mutex_lock(&m->lock);
	m->health.lockd_lost = lost;
	follow(m);
}

static uint64_t own_bit(const struct csv_mount *m)
{
	return m->slot < CSV_SLOTS_MAX ? 1ull << m->slot : 0;
}

void csv_health_view(struct csv_mount *m, const struct csv_msg_view *v)
{
	struct csv_health *h = &m->health;

	pthread_mutex_lock(&m->lock);
	h->frozen = v->frozen;
	h->partly_open = v->partly_open;
	h->no_quorum = !v->quorate;
	memcpy(h->waits_for, v->waits_for, sizeof(h->waits_for));
	h->waits_for[sizeof(h->waits_for) - 1] = 0;
	follow(m);
	/*
	 * Fence and replay write to the LUN, whoever has the volume for himself.  Some of those who are out may still
	 * come back; that is not told here.  If it is us, we either come back, and nothing has happened, or are fenced.
	 */
	if (m->volops && v->out & ~own_bit(m))
		csv_volops_broken(m->volops, "a node has been lost, and may have been recovered");
}

void csv_health_quiet(struct csv_mount *m, bool quiet)
{
	pthread_mutex_lock(&m->lock);
	m->health.quiet = quiet;
	follow(m);
}

void csv_health_wanted(struct csv_mount *m, const char *node)
{
	pthread_mutex_lock(&m->lock);
	snprintf(m->health.wanted_by, sizeof(m->health.wanted_by), "%s", node);
	pthread_mutex_unlock(&m->lock);
}

void csv_health_frozen(struct csv_mount *m, const char *text)
{
	pthread_mutex_lock(&m->lock);
	snprintf(m->health.frozen_here, sizeof(m->health.frozen_here), "%s", text ? text : "");
	follow(m);
}

void csv_health_named(struct csv_mount *m)
{
	char name[CSV_VOLNAME_MAX + 1];
	bool other;

	csv_fs_lock_shared(&m->fs);
	memcpy(name, m->fs.sb.name, sizeof(name));
	csv_fs_unlock(&m->fs);
	pthread_mutex_lock(&m->lock);
	other = strcmp(m->sb.name, name) != 0;
	if (other) /* log lines read the name without the lock */
		memcpy(m->sb.name, name, sizeof(m->sb.name));
	pthread_mutex_unlock(&m->lock);
	if (other)
		csv_mount_refresh(m);
	if (other && m->kind->named)
		m->kind->named(m);
}

void csv_mount_status_brief(struct csv_mount *m, struct csv_msg_volume *v)
{
	memset(v, 0, sizeof(*v));
	memcpy(v->uuid, m->sb.volume_uuid, sizeof(v->uuid));
	snprintf(v->mount, sizeof(v->mount), "%.*s", (int)sizeof(v->mount) - 1, m->opts.dir);
	snprintf(v->lun, sizeof(v->lun), "%.*s", (int)sizeof(v->lun) - 1, m->opts.lun);
	pthread_mutex_lock(&m->lock);
	snprintf(v->name, sizeof(v->name), "%s", m->sb.name);
	snprintf(v->state, sizeof(v->state), "%s", csv_volume_state_name(m->health.state));
	memcpy(v->reason, m->health.reason, sizeof(v->reason));
	v->since_sec = m->health.since;
	if (m->health.redirected && !m->health.out)
		memcpy(v->through, m->health.through, sizeof(v->through));
	pthread_mutex_unlock(&m->lock);
	v->slot = m->slot;
	v->incarnation = m->incarnation;
	v->restarts = m->restarts;
	snprintf(v->version, sizeof(v->version), "%s", CSV_VERSION);
}

void csv_mount_status_fence(struct csv_mount *m, struct csv_msg_out *out)
{
	memset(out, 0, sizeof(*out));
	snprintf(out->mount, sizeof(out->mount), "%.*s", (int)sizeof(out->mount) - 1, m->opts.dir);
	pthread_mutex_lock(&m->lock);
	snprintf(out->volume, sizeof(out->volume), "%s", m->sb.name);
	out->fence = m->health.fence;
	out->wait = m->health.remount;
	if (m->health.out && !*out->wait.text)
		snprintf(out->wait.text, sizeof(out->wait.text), "checks whether it can mount again");
	pthread_mutex_unlock(&m->lock);
}

void csv_mount_status(struct csv_mount *m, struct csv_msg_volume *v)
{
	struct csv_locks_stats ls;
	struct csv_data_stats ds;

	csv_mount_status_brief(m, v);
	csv_locks_stats(m->locks, &ls);
	csv_data_stats(m->data, &ds);
	v->lock_requests = ls.requests;
	v->reads = ds.reads;
	v->writes = ds.writes;
	v->blocks_written = m->dev->stats.bytes_written / CSV_BLOCK_SIZE;
	v->flushes = m->dev->stats.flushes;
	v->size = m->fs.sb.blocks * CSV_BLOCK_SIZE;
	v->free = csv_alloc_free_known(&m->fs) * CSV_BLOCK_SIZE;
}
