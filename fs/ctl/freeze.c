/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A volume that nobody writes to, for a snapshot of the LUN by the array.  It is worth something only if it has lasted
 * until the thaw, which is what the thaw tells: a freeze ends by itself when its time is over, and when some node must
 * write all the same, because another one has died and is recovered.
 */
#include <stdio.h>

#include "fs/ctl/state.h"
#include "fs/ctl/volops.h"
#include "lib/base/log.h"

#define AGAIN "the snapshot is not to be trusted: freeze again and take another one"

static uint64_t now_ns(const struct csv_volops *v)
{
	return v->m->env->mono_ns(v->m->env);
}

/* What `status` says on the node that froze it. */
static void show(struct csv_volops *v, uint32_t seconds)
{
	char text[100];

	snprintf(text, sizeof(text), "frozen by this node, for %u s at most; csvadm volume thaw", seconds);
	csv_health_frozen(v->m, text);
}

/* While it was being reached. */
static bool already_broken(struct csv_volops *v, struct csv_why *why)
{
	bool yes;

	pthread_mutex_lock(&v->lock);
	yes = v->broken[0];
	if (yes)
		csv_fail(why, CSV_BUSY, "try again when `csvadm status` says online", "%s", v->broken);
	pthread_mutex_unlock(&v->lock);
	return yes;
}

enum csv_err csv_freeze_begin(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why)
{
	struct csv_freeze *f = &v->freeze;
	uint32_t nsec;
	enum csv_err err;

	if (io->seconds < 1 || io->seconds > CSV_FREEZE_MAX_S)
		return csv_fail(why, CSV_USAGE, "", "a freeze lasts 1 to %u s", CSV_FREEZE_MAX_S);
	if (f->frozen)
		return csv_fail(why, CSV_BUSY, "thaw it first", "this node has frozen the volume already");
	pthread_mutex_lock(&v->lock);
	v->broken[0] = 0;
	pthread_mutex_unlock(&v->lock);
	f->ended[0] = 0;
	err = csv_sole_take(v->m, &f->sole, why);
	if (err != CSV_OK)
		return err;
	if (already_broken(v, why)) {
		csv_sole_give(v->m, &f->sole);
		return CSV_BUSY;
	}
	v->m->env->wall(v->m->env, &f->since_sec, &nsec);
	f->began_ns = now_ns(v);
	f->until_ns = f->began_ns + io->seconds * 1000000000ull;
	f->bytes_written = v->m->dev->stats.bytes_written;
	*v->unthawed = true;
	f->frozen = true;
	io->since = (uint64_t)f->since_sec;
	show(v, io->seconds);
	csv_info("volume %s: frozen for %u s at most", v->m->fs.sb.name, io->seconds);
	return CSV_OK;
}

/* True if nothing of ours went to the LUN meanwhile, which must not have been. */
static bool kept_still(const struct csv_volops *v)
{
	return v->m->dev->stats.bytes_written == v->freeze.bytes_written;
}

static void let_go(struct csv_volops *v)
{
	v->freeze.frozen = false;
	csv_health_frozen(v->m, NULL);
	csv_sole_give(v->m, &v->freeze.sole);
}

void csv_freeze_end(struct csv_volops *v, const char *why)
{
	struct csv_freeze *f = &v->freeze;

	snprintf(f->ended, sizeof(f->ended), "%s, after %llu s", why,
		 (unsigned long long)((now_ns(v) - f->began_ns) / 1000000000u));
	let_go(v);
	csv_warn("volume %s: the freeze has ended by itself: %s", v->m->fs.sb.name, f->ended);
}

/* A successor cannot know whether another node was recovered while it started, which writes to the LUN. */
void csv_volops_crashed(struct csv_volops *v)
{
	if (!*v->unthawed)
		return;
	snprintf(v->freeze.ended, sizeof(v->freeze.ended), "csvfs has crashed on this node");
	csv_warn("volume %s: the freeze has ended by itself: %s", v->m->fs.sb.name, v->freeze.ended);
}

enum csv_err csv_freeze_thaw(struct csv_volops *v, struct csv_volume_ask *ask, struct csv_why *why)
{
	struct csv_volume_note *note = ask->note;
	struct csv_freeze *f = &v->freeze;

	if (note->thaw == CSV_THAW_BROKEN) {
		csv_fail(why, CSV_TIMEOUT, AGAIN, "the freeze has not lasted, and csvfs has crashed during the thaw");
	} else if (note->thaw == CSV_THAW_INTACT) {
		csv_info("volume %s: the freeze has lasted until its thaw, before the crash", v->m->fs.sb.name);
	} else if (f->ended[0]) {
		csv_fail(why, CSV_TIMEOUT, AGAIN, "the freeze has ended by itself: %s", f->ended);
	} else if (!f->frozen) {
		return csv_fail(why, CSV_NOENT, "thaw on the node that has frozen it; `csvadm status` tells which",
				"this node has not frozen the volume");
	} else {
		note->since = (uint64_t)f->since_sec;
		note->frozen_ms = (now_ns(v) - f->began_ns) / 1000000u;
		if (!kept_still(v))
			csv_fail(why, CSV_INTERNAL, AGAIN, "this node has written to the LUN while it was frozen");
	}
	note->thaw = why->err ? CSV_THAW_BROKEN : CSV_THAW_INTACT;
	ask->io.since = note->since;
	ask->io.frozen_ms = note->frozen_ms;
	*v->unthawed = false;
	f->ended[0] = 0;
	if (f->frozen) {
		let_go(v);
		csv_info("volume %s: thawed after %llu ms", v->m->fs.sb.name, (unsigned long long)note->frozen_ms);
	}
	return why->err;
}
