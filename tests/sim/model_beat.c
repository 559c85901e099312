/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The heartbeat of a csvfs, as in fs/ctl/heartbeat.c.  When it beats and what it concludes is the product's own code.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/sim.h"

static const struct csv_liveness_limits limits = {
	.silence_ms = 2 * SIM_BEAT_MS, .period_ms = 150, .first_ms = 1300, .later_ms = 1500, .proven_ms = 1700
};

/* A clock that does not start at 0. */
static uint64_t now_ms(const struct sim *s)
{
	return 1000 + s->now / SIM_MS;
}

static bool is_cut_off(const struct sim_fs *fs)
{
	return !fs->conn || !fs->view.quorate;
}

/* In a run of maintenance the LUN is healthy. */
static uint64_t lun_delay(struct sim *s)
{
	return !s->calm && !s->maintenance && sim_chance(s, 4) ? sim_rand(s, 3000) * SIM_MS : 50 + sim_rand(s, 20000);
}

void sim_beat_ping(struct sim *s, unsigned n, const struct csv_msg *msg)
{
	struct sim_fs *fs = &s->node[n].fs;
	struct csv_msg pong = *msg;

	if (fs->state == FS_RESTARTING)
		return;
	csv_liveness_ping(&fs->watch, &msg->ping, now_ms(s));
	pong.ping.watching = !s->node[n].old_csvfs;
	sim_fs_tell(s, n, &pong);
}

static void written(struct sim *s, uint64_t n, uint64_t ok, void *data)
{
	s->node[n].fs.beating = false;
	if (!ok)
		sim_fs_die(s, (unsigned)n, "heartbeat refused");
}

struct write {
	uint64_t key, life;
	uint32_t slot;
	struct csv_beat beat;
};

static void land(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	const struct write *w = data;
	bool ok = sim_key_registered(s, w->key);

	if (ok) {
		s->disk.beat[w->slot] = w->beat;
		s->disk.beaten[w->slot] = s->now;
	}
	if (s->node[n].fs.life == w->life)
		sim_at(s, 50, (int)n, &s->node[n].fs.life, written, n, ok, NULL);
}

static void list(struct sim *s, struct sim_fs *fs, struct csv_filter *filter)
{
	const struct sim_range *r = &fs->range;

	for (uint32_t i = 1; i <= SIM_INODES; i++) {
		struct sim_lock *l = &fs->lock[i];

		if (fs->state == FS_CUT && !l->dirty && !l->writing && sim_chance(s, 5))
			l->held = CSV_NL; /* it yields */
		if (l->held != CSV_NL || l->want != CSV_NL)
			csv_filter_add_lock(filter, csv_res(CSV_RES_INODE, i), csv_mode_join(l->held, l->want));
	}
	if (r->held || r->asked || r->alone || r->alone_seq) {
		bool reads = r->held && !r->write && !r->asked && !r->alone && !r->alone_seq;

		csv_filter_add_range(filter, &(struct csv_brl){ .ino = 7, .type = reads ? F_RDLCK : F_WRLCK });
	}
}

static void tell(struct sim *s, unsigned n, uint32_t slot)
{
	struct sim_fs *fs = &s->node[n].fs;
	const struct csv_beat *beat = &s->disk.beat[slot];
	struct csv_msg msg = { .type = CSV_MSG_HEARTBEAT };
	struct csv_msg_heartbeat *out = &msg.heartbeat;

	out->slot = slot;
	out->incarnation = fs->view.incarnation[slot];
	out->still = csv_liveness_still(&fs->watch, &limits, slot, out->incarnation, now_ms(s));
	out->view = beat->heard[fs->slot];
	if (out->still) {
		sim_fs_tell(s, n, &msg);
		return;
	}
	for (; beat->incarnation == out->incarnation && out->view && out->part < CSV_FILTER_PARTS; out->part++) {
		memcpy(out->bits, beat->filter.part[out->part], sizeof(out->bits));
		sim_fs_tell(s, n, &msg);
	}
}

static bool has_cache(const struct sim_fs *fs)
{
	return fs->state >= FS_RUN && fs->state <= FS_WAIT_REATTACH;
}

static void read_all(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	struct sim_fs *fs = &s->node[n].fs;
	struct write *w = calloc(1, sizeof(*w));

	CSV_ASSERT(w);
	csv_liveness_round(&fs->watch, &limits, now_ms(s));
	for (uint32_t i = 0; i < s->nslots; i++) {
		csv_liveness_note(&fs->watch, &limits, i, &s->disk.beat[i]);
		if (i != fs->slot && !is_cut_off(fs) && (fs->watch.ping.lost & fs->view.out) >> i & 1)
			tell(s, (unsigned)n, i);
		if (has_cache(fs) && !sim_fs_busy(fs))
			w->beat.heard[i] = s->disk.beat[i].view;
	}
	w->key = fs->key;
	w->life = fs->life;
	w->slot = fs->slot;
	w->beat.incarnation = fs->incarnation;
	w->beat.count = s->disk.beat[fs->slot].count + 1;
	w->beat.view = is_cut_off(fs) ? 0 : fs->watch.ping.view;
	list(s, fs, &w->beat.filter);
	sim_at(s, lun_delay(s), -1, NULL, land, n, 0, w);
}

void sim_beat_tick(struct sim *s, unsigned n)
{
	struct sim_fs *fs = &s->node[n].fs;

	if (s->dlm.used || s->node[n].old_csvfs || !(has_cache(fs) || fs->state == FS_WAIT_RECOVERY))
		return;
	if (!csv_liveness_beats(&fs->watch, &limits, is_cut_off(fs), now_ms(s)) || fs->beating || s->now < fs->beat_due)
		return;
	fs->beating = true;
	fs->beat_due = s->now + limits.period_ms * SIM_MS;
	sim_at(s, lun_delay(s), (int)n, &fs->life, read_all, n, 0, NULL);
}

bool sim_beat_awaited(const struct sim *s, unsigned n)
{
	const struct sim_fs *fs = &s->node[n].fs;

	if (fs->view.live || s->now >= fs->state_since + s->isolation_ms * SIM_MS)
		return false;
	for (uint32_t i = 0; i < s->nslots; i++) {
		const struct sim_dslot *d = &s->disk.slot[i];

		if (d->state == SIM_LIVE && d->node != n + 1 && s->disk.beat[i].incarnation == d->incarnation &&
		    s->now < s->disk.beaten[i] + limits.first_ms * SIM_MS)
			return true;
	}
	return false;
}
