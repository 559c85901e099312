/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Choosing allocation groups without waiting for other nodes. */
#include "fs/lock/groups.h"

#include <stdlib.h>
#include <string.h>

#include "fs/lock/cache.h"
#include "fs/meta/alloc.h"
#include "lib/base/log.h"

#define TURN_MS 250u		     /* an allocation waits this long for one node before it also asks the next */
#define BUSY_MEMORY_NS 1000000000ull /* a busy group is not probed again for this time */
#define CHOSEN_MAX 96u		     /* also the number of groups that look full and are tried all the same */
#define RELEASES_PER_TICK 64u

static struct csv_res res_of(uint32_t ag)
{
	return csv_res(CSV_RES_AG, ag);
}

static uint64_t now_ns(struct csv_fs *fs)
{
	return fs->env->mono_ns(fs->env);
}

static void remove_group(struct csv_agset *set, uint32_t ag)
{
	unsigned kept = 0;

	for (unsigned i = 0; i < set->n; i++)
		if (set->ag[i] != ag)
			set->ag[kept++] = set->ag[i];
	set->n = kept;
}

static bool was_tried(const struct csv_groups *g, uint32_t ag)
{
	return ag < g->tried_size && g->tried[ag];
}

/* Without memory for the table there is no more choosing. */
static void mark_tried(struct csv_groups *g, struct csv_fs *fs, uint32_t ag)
{
	uint32_t n = fs->sb.ag_count;

	if (g->tried_size < n) {
		bool *tried = realloc(g->tried, n * sizeof(*tried));

		if (!tried) {
			g->last_attempt = true;
			return;
		}
		memset(tried + g->tried_size, 0, (n - g->tried_size) * sizeof(*tried));
		g->tried = tried;
		g->tried_size = n;
	}
	if (ag < n && !g->tried[ag]) {
		g->tried[ag] = true;
		g->ntried++;
	}
}

/* Drops the oldest chosen groups until `more` further ones fit. False: they do not fit even so. */
static bool make_room(struct csv_groups *g, unsigned more)
{
	while (g->chosen.n && (g->chosen.n + more > CHOSEN_MAX || g->required.n + g->chosen.n + more > CSV_AGSET_MAX))
		remove_group(&g->chosen, g->chosen.ag[0]);
	return g->required.n + more <= CSV_AGSET_MAX;
}

/* ---- choosing a group ---------------------------------------------------------- */

/* How a group is asked for, from the cheapest way to the dearest. */
enum way {
	CACHED, /* this node has the lock already */
	PROBE,	/* no node has it: one round trip */
	ASK,	/* another node has it, and has not yet left a request of ours unanswered */
	WAIT,	/* its holder does not answer */
};

/* Counts of free blocks may be out of date, so groups that look full come before nodes that do not answer. */
static const struct pass {
	enum way way;
	bool looks_full;
} passes[] = {
	{ CACHED, false }, { PROBE, false }, { ASK, false },  { CACHED, true },
	{ PROBE, true },   { ASK, true },    { WAIT, false }, { WAIT, true },
};

/* The operation queues for the group that it asked for in every run: two nodes that share a last group both get on. */
static enum csv_err hold_one(const struct csv_groups *g, struct csv_op *op, uint32_t ag)
{
	return g->asked == 1 + ag ? csv_hold_within(op, res_of(ag), TURN_MS) : csv_hold_if_free(op, res_of(ag));
}

/* CSV_BUSY: not to be had in this way. */
static enum csv_err ask(struct csv_groups *g, struct csv_op *op, struct csv_fs *fs, uint32_t ag, enum way way)
{
	struct csv_res res = res_of(ag);
	enum csv_err err;

	if ((way == CACHED && csv_locks_mode(op->locks, res) != CSV_EX) ||
	    (way == PROBE && csv_alloc_busy_ns(fs, ag) > g->since_ns) ||
	    (way == ASK && csv_locks_pending_ms(op->locks, res) >= TURN_MS))
		return CSV_BUSY;
	g->asked = way == ASK || way == WAIT ? 1 + ag : 0;
	err = hold_one(g, op, ag);
	if (err == CSV_BUSY)
		csv_alloc_note_busy(fs, ag);
	else if (err == CSV_OK || err == CSV_WAIT)
		csv_agset_add(&g->chosen, ag);
	if (way == WAIT)
		g->since_ns = 0; /* the next run probes again */
	return err;
}

/* Adds one untried group to the chosen ones. CSV_BUSY: all have been tried. */
static enum csv_err choose(struct csv_groups *g, struct csv_op *op, struct csv_fs *fs, uint32_t home)
{
	uint32_t n = fs->sb.ag_count, first = csv_alloc_region(fs);
	enum csv_err err = CSV_BUSY;

	if (home < n && !was_tried(g, home))
		err = ask(g, op, fs, home, CACHED);
	if (err != CSV_BUSY)
		return err;
	if (!g->since_ns)
		g->since_ns = now_ns(fs) > BUSY_MEMORY_NS ? now_ns(fs) - BUSY_MEMORY_NS : 1;
	g->moved = true;
	for (size_t p = 0; err == CSV_BUSY && p < sizeof(passes) / sizeof(passes[0]); p++) {
		for (uint32_t k = 0; err == CSV_BUSY && k < n; k++) {
			uint32_t ag = (first + k) % n;

			if (!was_tried(g, ag) && (csv_alloc_hint(fs, ag) == 0) == passes[p].looks_full)
				err = ask(g, op, fs, ag, passes[p].way);
		}
	}
	return err;
}

/* Requires the groups that the operation has tried and no longer has: their holders may have freed blocks since. */
static bool begin_last_attempt(struct csv_groups *g, struct csv_ctx *ctx)
{
	bool more = false;

	for (unsigned i = 0; i < g->chosen.n; i++)
		csv_agset_add(&g->required, g->chosen.ag[i]);
	g->chosen.n = 0;
	for (uint32_t ag = 0; ag < g->tried_size; ag++)
		if (g->tried[ag] && !csv_agset_has(&g->required, ag))
			more |= csv_agset_add(&g->required, ag);
	g->last_attempt = true;
	ctx->keep_blocks = false;
	return more;
}

/* ---- naming the locks ---------------------------------------------------------- */

enum csv_err csv_hold_impatient(struct csv_op *op, struct csv_res res)
{
	uint64_t waited = csv_locks_pending_ms(op->locks, res);

	return csv_hold_within(op, res,
			       waited < CSV_GROUPS_PATIENCE_MS ? CSV_GROUPS_PATIENCE_MS - (unsigned)waited : 0);
}

static bool failed(enum csv_err err)
{
	return err != CSV_OK && err != CSV_WAIT && err != CSV_BUSY;
}

static enum csv_err hold_required(struct csv_groups *g, struct csv_op *op, struct csv_ctx *ctx)
{
	for (unsigned i = g->required.n; i-- > 0;) {
		uint32_t ag = g->required.ag[i];
		enum csv_err err = g->impatient && !g->last_attempt ? csv_hold_impatient(op, res_of(ag))
								    : csv_hold(op, res_of(ag), CSV_EX);

		if (failed(err))
			return err;
		if (err == CSV_BUSY) {
			remove_group(&g->required, ag);
			ctx->keep_blocks = true;
		}
	}
	return CSV_OK;
}

/* Gives up those that another node has or wants by now. */
static enum csv_err hold_chosen(struct csv_groups *g, struct csv_op *op, struct csv_fs *fs)
{
	for (unsigned i = g->chosen.n; i-- > 0;) {
		uint32_t ag = g->chosen.ag[i];
		enum csv_err err = hold_one(g, op, ag);

		if (failed(err))
			return err;
		if (err == CSV_BUSY) {
			remove_group(&g->chosen, ag);
			csv_alloc_note_busy(fs, ag);
		}
	}
	return CSV_OK;
}

static bool has_untried(const struct csv_groups *g, const struct csv_agset *set)
{
	for (unsigned i = 0; i < set->n; i++)
		if (!was_tried(g, set->ag[i]))
			return true;
	return false;
}

enum csv_err csv_groups_hold(struct csv_groups *g, struct csv_op *op, struct csv_ctx *ctx, uint32_t home)
{
	enum csv_err err = hold_required(g, op, ctx);

	/* An operation that waits for something else keeps no group from others that it could do without. */
	if (err || csv_op_waits(op))
		return err;
	err = hold_chosen(g, op, ctx->fs);
	if (!err && !g->last_attempt && !has_untried(g, &g->chosen) && !has_untried(g, &g->required)) {
		err = make_room(g, 1) ? choose(g, op, ctx->fs, home) : CSV_BUSY;
		if (err == CSV_BUSY) {
			begin_last_attempt(g, ctx);
			err = hold_required(g, op, ctx);
		}
	}
	ctx->ags = g->chosen;
	for (unsigned i = 0; i < g->required.n; i++)
		csv_agset_add(&ctx->ags, g->required.ag[i]);
	return failed(err) ? err : CSV_OK;
}

/* ---- after a run ---------------------------------------------------------------- */

/* What WAIT asks for is enough to get on, so the earlier groups may go if there are too many. */
static bool require(struct csv_groups *g, const struct csv_ctx *ctx)
{
	bool more = false;

	if (g->required.n + ctx->need.n > CSV_AGSET_MAX)
		g->required.n = 0;
	for (unsigned i = 0; i < ctx->need.n; i++) {
		more |= !csv_agset_has(&ctx->ags, ctx->need.ag[i]);
		remove_group(&g->chosen, ctx->need.ag[i]);
		csv_agset_add(&g->required, ctx->need.ag[i]);
	}
	make_room(g, 0);
	return more;
}

static bool untried_has_room(const struct csv_groups *g, struct csv_fs *fs)
{
	for (uint32_t ag = 0; ag < fs->sb.ag_count; ag++)
		if (!was_tried(g, ag) && csv_alloc_hint(fs, ag) > 0)
			return true;
	return false;
}

static bool worth_choosing(struct csv_groups *g, struct csv_fs *fs)
{
	uint64_t unused;

	if (!g->rescanned && !untried_has_room(g, fs)) {
		g->rescanned = true;
		csv_alloc_doubt_counts(fs);
		csv_alloc_free_blocks(fs, &unused);
	}
	return untried_has_room(g, fs) || (g->ntried < fs->sb.ag_count && g->ntried < CHOSEN_MAX);
}

static bool look_for_room(struct csv_groups *g, struct csv_ctx *ctx)
{
	if (g->last_attempt || ctx->need.n == 0)
		return false;
	for (unsigned i = 0; i < ctx->ags.n; i++)
		mark_tried(g, ctx->fs, ctx->ags.ag[i]);
	if (!worth_choosing(g, ctx->fs))
		return begin_last_attempt(g, ctx);
	/* The allocator suggests as many groups as the request would fill. */
	for (unsigned i = 0; i < ctx->need.n; i++)
		if (!was_tried(g, ctx->need.ag[i]) && csv_alloc_hint(ctx->fs, ctx->need.ag[i]) > 0 && make_room(g, 1))
			csv_agset_add(&g->chosen, ctx->need.ag[i]);
	g->moved = true;
	return true;
}

bool csv_groups_retry(struct csv_groups *g, struct csv_ctx *ctx, enum csv_err err)
{
	bool again = err == CSV_NOSPC ? look_for_room(g, ctx) : require(g, ctx);

	ctx->need.n = 0;
	return again;
}

void csv_groups_avoid(struct csv_groups *g, struct csv_fs *fs, uint32_t ag)
{
	remove_group(&g->chosen, ag);
	mark_tried(g, fs, ag);
}

void csv_groups_succeeded(const struct csv_groups *g, _Atomic uint32_t *home)
{
	if (g->moved && g->chosen.n)
		atomic_store(home, g->chosen.ag[g->chosen.n - 1]);
}

void csv_groups_reset(struct csv_groups *g)
{
	free(g->tried);
	*g = (struct csv_groups){ 0 };
}

void csv_groups_tick(struct csv_locks *locks, struct csv_fs *fs, uint32_t home)
{
	unsigned released = 0;

	for (uint32_t ag = 0; ag < fs->sb.ag_count; ag++) {
		if (csv_locks_pending_ms(locks, res_of(ag)) / 1000 == CSV_GROUPS_PATIENCE_MS / 1000)
			csv_warn("allocation group %u has not been granted for %u s: until it is, discards and "
				 "truncations of images free no space in it",
				 ag, CSV_GROUPS_PATIENCE_MS / 1000);
		/* A group with freed blocks that are still pending would keep a worker waiting for their discard. */
		if (ag != home && released < RELEASES_PER_TICK && !csv_alloc_has_pending(fs, ag))
			released += csv_locks_release_unused(locks, res_of(ag));
	}
}
