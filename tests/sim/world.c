/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Clock, queue of events, the daemons, and the run of one seed. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/env.h"
#include "tests/sim/cover_machine.h"
#include "tests/sim/seeds.h"

uint64_t sim_rand(struct sim *s, uint64_t below)
{
	return below ? csv_rng_next(&s->rng) % below : 0;
}

bool sim_chance(struct sim *s, unsigned percent)
{
	return sim_rand(s, 100) < percent;
}

void sim_trace(struct sim *s, const char *fmt, ...)
{
	va_list ap;

	if (!s->trace)
		return;
	fprintf(s->trace, "%9.3f ", (double)s->now / 1000.0);
	va_start(ap, fmt);
	vfprintf(s->trace, fmt, ap);
	va_end(ap);
	fputc('\n', s->trace);
}

void sim_fail(struct sim *s, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(s->why, sizeof(s->why), fmt, ap);
	va_end(ap);
	sim_trace_all(s);
	sim_trace(s, "FAILED: %s", s->why);
	longjmp(s->fail, 1);
}

/* ---- queue: a binary heap by (time, seq) ---- */

static bool before(const struct sim_event *a, const struct sim_event *b)
{
	return a->time != b->time ? a->time < b->time : a->seq < b->seq;
}

static void push(struct sim *s, struct sim_event e)
{
	size_t i = s->nheap++;

	if (s->nheap > s->capheap) {
		s->capheap = s->capheap * 2 + 256;
		s->heap = realloc(s->heap, s->capheap * sizeof(*s->heap));
		CSV_ASSERT(s->heap);
	}
	for (; i && before(&e, &s->heap[(i - 1) / 2]); i = (i - 1) / 2)
		s->heap[i] = s->heap[(i - 1) / 2];
	s->heap[i] = e;
}

static struct sim_event pop(struct sim *s)
{
	struct sim_event top = s->heap[0], last = s->heap[--s->nheap];
	size_t i = 0, c;

	while ((c = 2 * i + 1) < s->nheap) {
		if (c + 1 < s->nheap && before(&s->heap[c + 1], &s->heap[c]))
			c++;
		if (!before(&s->heap[c], &last))
			break;
		s->heap[i] = s->heap[c];
		i = c;
	}
	s->heap[i] = last;
	return top;
}

void sim_at(struct sim *s, uint64_t delay, int node, const uint64_t *life, sim_fn fn, uint64_t a, uint64_t b,
	    void *data)
{
	push(s, (struct sim_event){ .time = s->now + delay,
				    .seq = s->next_seq++,
				    .fn = fn,
				    .node = node,
				    .life = life ? *life : 0,
				    .life_of = life,
				    .a = a,
				    .b = b,
				    .data = data });
}

static void defer(struct sim_node *nd, struct sim_event e)
{
	if (nd->ndeferred == nd->capdeferred) {
		nd->capdeferred = nd->capdeferred * 2 + 64;
		nd->deferred = realloc(nd->deferred, nd->capdeferred * sizeof(*nd->deferred));
		CSV_ASSERT(nd->deferred);
	}
	nd->deferred[nd->ndeferred++] = e;
}

void sim_drop_deferred(struct sim_node *nd)
{
	for (size_t i = 0; i < nd->ndeferred; i++)
		free(nd->deferred[i].data);
	nd->ndeferred = 0;
}

void sim_resume_deferred(struct sim *s, struct sim_node *nd)
{
	for (size_t i = 0; i < nd->ndeferred; i++) {
		nd->deferred[i].time = s->now + i;
		nd->deferred[i].seq = s->next_seq++;
		push(s, nd->deferred[i]);
	}
	nd->ndeferred = 0;
}

static void run_event(struct sim *s, struct sim_event e)
{
	if (e.node >= 0 && s->node[e.node].frozen) {
		defer(&s->node[e.node], e);
		return;
	}
	if (!e.life_of || *e.life_of == e.life)
		e.fn(s, e.a, e.b, e.data);
	free(e.data);
}

/* ---- the machine and its daemon ---- */

static void to_fs(struct sim *s, uint64_t n, uint64_t conn, void *data)
{
	sim_fs_record(s, (unsigned)n, conn, data);
}

static void close_fs(struct sim *s, uint64_t n, uint64_t conn, void *data)
{
	sim_fs_closed(s, (unsigned)n, conn);
}

static void fire_timer(struct sim *s, uint64_t n, uint64_t timer, void *data)
{
	struct csv_event ev = { .type = CSV_EV_TIMER, .timer = timer };

	sim_step(s, (unsigned)n, &ev);
}

static void send_to_fs(struct sim *s, unsigned n, const struct csv_action *a)
{
	struct sim_fs *fs = &s->node[n].fs;
	struct csv_msg *copy = malloc(sizeof(*copy));
	uint64_t at = s->now + 10 + sim_rand(s, 100);

	CSV_ASSERT(copy);
	*copy = a->msg;
	if (at <= fs->to_fs_last)
		at = fs->to_fs_last + 1;
	fs->to_fs_last = at;
	sim_at(s, at - s->now, (int)n, &fs->life, to_fs, n, a->client, copy);
}

static void rejoin_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	sim_daemon_kill(s, (unsigned)n); /* the same, for all others */
}

static void count_forming(struct sim *s, const struct csv_action *a)
{
	uint8_t kind = ((const uint8_t *)a->data)[5];

	if (kind != CSV_G_START && kind != CSV_G_QUORUM && kind != CSV_G_HELLO && kind != CSV_G_SNAPSHOT)
		return;
	s->form_msgs++;
	s->form_bytes += a->len;
}

static void note_view(struct sim *s, unsigned n)
{
	const struct csv_machine *m = s->node[n].m;
	bool news = true;

	if (m->phase != CSV_PHASE_FORMED || m->state.vid == s->node[n].vid)
		return;
	s->node[n].vid = m->state.vid;
	sim_check_view(s, n);
	s->joins++;
	for (unsigned i = 0; i < s->nnodes; i++)
		news &= i == n || s->node[i].vid != m->state.vid;
	s->views += news;
}

/* Own operations that were on their way when the machine made this action; those sent behind it came later. */
static size_t own_ops(struct sim *s, unsigned n, const struct csv_action *a)
{
	const struct csv_list *fifo = &s->node[n].m->fifo;
	size_t all = 0, later = 0;

	for (const struct csv_list *pos = fifo->next; pos != fifo; pos = pos->next)
		all++;
	for (a++; a < s->actions.list + s->actions.n; a++)
		later += a->type == CSV_ACT_SEND && ((const uint8_t *)a->data)[5] >= CSV_G_JOIN;
	return all > later ? all - later : 0;
}

static void carry_out(struct sim *s, unsigned n, const struct csv_action *a)
{
	struct sim_node *nd = &s->node[n];

	switch (a->type) {
	case CSV_ACT_SEND:
		count_forming(s, a);
		sim_cpg_send(s, n, SIM_MSG, a->data, a->len);
		break;
	case CSV_ACT_CLIENT:
		sim_quorum_told(s, n, &a->msg);
		sim_check_told(s, n, &a->msg, own_ops(s, n, a));
		send_to_fs(s, n, a);
		break;
	case CSV_ACT_CLOSE:
		sim_at(s, 500, (int)n, &nd->fs.life, close_fs, n, a->client, NULL);
		break;
	case CSV_ACT_REJOIN:
		s->evictions++;
		sim_check_evicted(s, n);
		sim_trace(s, "n%u finds itself evicted", n + 1);
		sim_at(s, 1, (int)n, &nd->daemon_life, rejoin_event, n, 0, NULL);
		break;
	case CSV_ACT_KILL:
		sim_trace(s, "n%u ends corosync on n%u", n + 1, a->nodeid);
		if (nd->ring->members >> (a->nodeid - 1) & 1) /* it is a message of corosync */
			sim_crash_later(s, a->nodeid - 1, 100 * SIM_MS);
		break;
	case CSV_ACT_DLM:
		sim_dlm_order(s, n, &a->dlm);
		break;
	case CSV_ACT_TIMER:
		sim_at(s, a->ms * SIM_MS, (int)n, &nd->daemon_life, fire_timer, n, a->timer, NULL);
		break;
	case CSV_ACT_LOG:
		if (a->level <= CSV_LOG_ERROR && strstr(a->text, "malformed"))
			sim_fail(s, "node %u: %s", n + 1, a->text);
		sim_trace(s, "n%u log: %s", n + 1, a->text);
		break;
	}
}

void sim_carry_out(struct sim *s, unsigned n)
{
	for (size_t i = 0; i < s->actions.n; i++)
		carry_out(s, n, &s->actions.list[i]);
	csv_actions_clear(&s->actions);
}

struct sim_host {
	struct sim *sim;
	unsigned node;
};

static bool has_volume(void *arg, const uint8_t *uuid)
{
	const struct sim_host *h = arg;

	return h->sim->node[h->node].fs.state != FS_DEAD;
}

static void look_for_ended(struct sim *s, unsigned n)
{
	struct sim_host host = { s, n };
	struct sim_node *nd = &s->node[n];

	if (csv_machine_news(nd->m) == nd->news)
		return;
	nd->news = csv_machine_news(nd->m);
	csv_machine_ended(nd->m, has_volume, &host, &s->actions);
	sim_carry_out(s, n);
}

void sim_step(struct sim *s, unsigned n, const struct csv_event *ev)
{
	unsigned members, voters;
	uint64_t stray;

	if (sim_hang_keeps(s, n, ev))
		return;
	s->steps++;
	sim_cover(s, n, ev);
	sim_quorum_before(s, n, ev);
	members = s->node[n].m->nconf;
	voters = sim_check_voters(s->node[n].m, ev);
	stray = sim_stray_before(s, n, ev);
	csv_machine_step(s->node[n].m, ev, &s->actions);
	sim_stray_after(s, n, stray);
	sim_carry_out(s, n);
	look_for_ended(s, n);
	note_view(s, n);
	sim_check_point(s, n);
	sim_check_evict(s, n, ev, members, voters);
}

static void stray_event(struct sim *s, uint64_t a, uint64_t b, void *data)
{
	if (s->calm)
		return;
	sim_stray(s, (unsigned)sim_rand(s, s->nnodes));
	sim_at(s, sim_rand(s, 200) * SIM_MS, -1, NULL, stray_event, 0, 0, NULL);
}

void sim_daemon_start(struct sim *s, unsigned n)
{
	struct sim_node *nd = &s->node[n];
	struct csv_machine_cfg cfg = { .nodeid = n + 1, .cluster = "c" };

	sim_quorum_nodes(s, &cfg);
	cfg.reattach_ms = SIM_REATTACH_MS;
	cfg.isolation_ms = s->isolation_ms;
	cfg.restart_ms = SIM_RESTART_MS;
	cfg.beat_ms = SIM_BEAT_MS;
	cfg.evict_ms = SIM_EVICT_MS;
	cfg.boot = csv_rng_next(&s->rng);
	/* Some are a version ahead or behind, as while a cluster is being upgraded. */
	cfg.version_min = CSV_GROUP_VERSION_MIN;
	cfg.version_max = (uint8_t)(CSV_GROUP_VERSION + (cfg.boot >> 32 & 1));
	if (s->quorum.mixed && cfg.boot >> 33 & 1)
		cfg.version_max = CSV_GROUP_VERSION_MIN;
	else if (nd->old_csvfs && cfg.boot >> 33 & 1)
		cfg.version_max = CSV_GROUP_VERSION_HEARTBEATS - 1;
	CSV_ASSERT(csv_machine_new(&cfg, &nd->m) == CSV_OK);
	csv_machine_remember(nd->m, nd->memory, nd->nmemory);
	nd->news = 0;
	nd->daemon = true;
	nd->joined = false;
	sim_trace(s, "n%u csvlockd starts, version %u", n + 1, cfg.version_max);
	sim_quorum_daemon(s, n);
	sim_cpg_send(s, n, SIM_JOIN, NULL, nd->daemon_life);
}

void sim_daemon_stop(struct sim *s, unsigned n)
{
	struct sim_node *nd = &s->node[n];

	if (s->stray_sender == n + 1)
		s->stray_seq = 0; /* the next csvlockd uses that number again */
	if (!nd->daemon)
		return;
	sim_trace(s, "n%u csvlockd ends", n + 1);
	nd->daemon = nd->joined = false;
	sim_hang_end(nd);
	nd->daemon_life++;
	nd->nmemory = csv_machine_memory(nd->m, nd->memory);
	csv_machine_free(nd->m);
	nd->m = NULL;
	sim_dlm_daemon_ended(s, n);
	sim_cpg_send(s, n, SIM_LEAVE, NULL, 0);
}

/*
 * When all has been well for a while the run is over: what would follow is more of the same.  One run of eight goes on
 * to SIM_END all the same.
 */
static void look_event(struct sim *s, uint64_t a, uint64_t b, void *data)
{
	if (!sim_check_rest(s))
		s->rest_since = 0;
	else if (!s->rest_since)
		s->rest_since = s->now;
	s->over = s->rest_since && s->now - s->rest_since >= SIM_REST && sim_check_answered(s);
	sim_at(s, 100 * SIM_MS, -1, NULL, look_event, 0, 0, NULL);
}

static void calm_event(struct sim *s, uint64_t a, uint64_t b, void *data)
{
	sim_trace(s, "no more faults");
	s->calm = true;
	sim_heal(s);
	if (s->nnodes > 2 && !s->maintenance && sim_chance(s, 30))
		sim_hang_for_good(s, (unsigned)sim_rand(s, s->nnodes));
	if (s->seed % 8)
		look_event(s, 0, 0, NULL);
}

/* ---- run ---- */

static void shape_few(struct sim *s)
{
	unsigned shape = (unsigned)sim_rand(s, 10);

	s->nnodes = shape < 2 ? 2 : shape < 7 ? 3 : shape < 9 ? 4 : 5;
	s->nslots = 8;
	s->hangs = sim_chance(s, 10);
	s->detect_ms = sim_chance(s, 25) ? 1000 + (unsigned)sim_rand(s, 2 * SIM_REATTACH_MS) : 1000;
	s->isolation_ms = sim_chance(s, 20) ? 0 : 500 + (unsigned)sim_rand(s, 3000);
	s->node[0].old_csvfs = sim_chance(s, 15);
	s->faults_end = 12000 * SIM_MS;
	s->pace = 1;
}

static void shape_many(struct sim *s)
{
	s->nnodes = s->nslots = 64;
	s->detect_ms = s->isolation_ms = 1000;
	s->faults_end = 8000 * SIM_MS;
	s->pace = 16;
}

static void shape_split(struct sim *s)
{
	shape_few(s);
	s->hangs = false;
	s->splits = true;
}

static void shape_batches(struct sim *s)
{
	shape_few(s);
	s->batches = true;
}

static void shape_restarts(struct sim *s)
{
	shape_few(s);
	s->restarts = true;
}

/* No absence lasts as long as the wait for it, and a dead node must be recovered long before that ends. */
static void shape_maintenance(struct sim *s)
{
	shape_few(s);
	s->hangs = s->node[0].old_csvfs = false;
	s->maintenance = true;
	s->isolation_ms = 60000;
}

static void run(struct sim *s)
{
	s->lost = -1;
	s->dlm.used = !s->splits && !s->maintenance && sim_chance(s, 40);
	sim_quorum_shape(s);
	s->quorum.mixed &= !s->maintenance;
	sim_quorum_tick(s, 0, 0, NULL);
	sim_dlm_init(s, sim_volume);
	for (unsigned i = 0; i < s->nnodes; i++)
		sim_at(s, sim_rand(s, 1500) * SIM_MS, -1, NULL, sim_boot_event, i, 0, NULL);
	sim_at(s, (1500 + sim_rand(s, 3000)) * SIM_MS, -1, NULL, sim_fault_event, 0, 0, NULL);
	sim_at(s, 1000 * SIM_MS, -1, NULL, stray_event, 0, 0, NULL);
	if (s->restarts)
		sim_at(s, 2000 * SIM_MS, -1, NULL, sim_restart_event, 0, 0, NULL);
	sim_at(s, s->faults_end, -1, NULL, calm_event, 0, 0, NULL);
	while (!s->over && s->nheap && s->heap[0].time <= SIM_END) {
		struct sim_event e = pop(s);

		s->now = e.time;
		run_event(s, e);
	}
	if (!s->over)
		s->now = SIM_END;
	sim_check_end(s);
	sim_trace_all(s);
}

static void clean_up(struct sim *s)
{
	csv_actions_free(&s->actions);
	for (unsigned i = 0; i < s->nnodes; i++) {
		csv_machine_free(s->node[i].m);
		sim_drop_deferred(&s->node[i]);
		free(s->node[i].deferred);
		sim_hang_end(&s->node[i]);
		free(s->node[i].late);
	}
	sim_dlm_free(s);
	sim_cpg_free(s);
	while (s->nheap)
		free(s->heap[--s->nheap].data);
	free(s->heap);
	for (unsigned i = 0; i < SIM_SLOTS; i++)
		free(s->disk.slot[i].journal);
	free(s->points);
}

static void count_up(const struct sim *s, uint64_t *tally)
{
	tally[SIM_T_STEPS] += s->steps;
	tally[SIM_T_GRANTS] += s->grants;
	tally[SIM_T_GRANTS_BESIDE] += s->grants_beside;
	tally[SIM_T_RECOVERIES] += s->recoveries;
	tally[SIM_T_EVICTIONS] += s->evictions;
	tally[SIM_T_RESTARTS] += s->restarted;
	tally[SIM_T_REFUSED] += s->disk.refused;
	tally[SIM_T_VIEWS] += s->views;
	tally[SIM_T_JOINS] += s->joins;
	tally[SIM_T_FORM_MSGS] += s->form_msgs;
	tally[SIM_T_FORM_BYTES] += s->form_bytes;
}

static char *run_seed(uint64_t seed, void (*shape)(struct sim *s), FILE *trace, uint64_t *tally,
		      struct sim_count *count)
{
	struct sim *s = calloc(1, sizeof(*s));
	char *why;

	CSV_ASSERT(s);
	s->seed = s->rng = seed;
	s->points = calloc(16384, sizeof(*s->points));
	csv_list_init(&s->rings);
	s->trace = trace;
	s->tally = tally;
	shape(s);
	if (!setjmp(s->fail))
		run(s);
	why = *s->why ? strdup(s->why) : NULL;
	if (tally)
		count_up(s, tally);
	*count = (struct sim_count){ (uint32_t)s->steps, (uint32_t)s->faults };
	clean_up(s);
	free(s);
	return why;
}

char *sim_run(uint64_t seed, FILE *trace, uint64_t *tally, struct sim_count *count)
{
	return run_seed(seed, shape_few, trace, tally, count);
}

char *sim_run_many(uint64_t seed, FILE *trace, uint64_t *tally, struct sim_count *count)
{
	return run_seed(seed, shape_many, trace, tally, count);
}

char *sim_run_split(uint64_t seed, FILE *trace, uint64_t *tally, struct sim_count *count)
{
	return run_seed(seed, shape_split, trace, tally, count);
}

char *sim_run_batches(uint64_t seed, FILE *trace, uint64_t *tally, struct sim_count *count)
{
	return run_seed(seed, shape_batches, trace, tally, count);
}

char *sim_run_restarts(uint64_t seed, FILE *trace, uint64_t *tally, struct sim_count *count)
{
	return run_seed(seed, shape_restarts, trace, tally, count);
}

char *sim_run_maintenance(uint64_t seed, FILE *trace, uint64_t *tally, struct sim_count *count)
{
	return run_seed(seed, shape_maintenance, trace, tally, count);
}
