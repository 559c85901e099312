/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What is freed goes back to the LUN, after its commit and before anybody takes it (J2); trims of what is free. */
#include <string.h>

#include "core.h"
#include "fs/disk/geometry.h"
#include "fs/journal/shadow.h"
#include "fs/meta/alloc_priv.h"
#include "fs/meta/discard.h"
#include "lib/base/thread.h"
#include "lib/shm/shm.h"

#define RUN CSV_DISCARD_MIN

/* ---- a device that answers discards when it is told to, or with an error ---- */

static struct {
	struct csv_bdev dev;
	struct csv_bdev_ops ops;
	struct csv_bdev *below;
	pthread_mutex_t lock;
	struct csv_io *held[512];
	_Atomic unsigned nheld;
	unsigned seen;
	uint64_t blocks; /* discarded */
	bool hold;
	enum csv_err error;
} held;

static void held_submit(struct csv_bdev *dev, struct csv_io *io)
{
	bool keep;

	if (io->op != CSV_IO_DISCARD) {
		held.below->ops->submit(held.below, io);
		return;
	}
	assert_int_equal(io->off % CSV_BLOCK_SIZE, 0);
	assert_true(io->len && io->len % CSV_BLOCK_SIZE == 0);
	pthread_mutex_lock(&held.lock);
	keep = held.hold;
	held.seen++;
	held.blocks += held.error ? 0 : io->len / CSV_BLOCK_SIZE;
	if (keep)
		held.held[held.nheld++] = io;
	pthread_mutex_unlock(&held.lock);
	if (!keep)
		io->done(io, held.error);
}

/* Answers all that is held now and comes meanwhile. */
static void let_go(void)
{
	for (;;) {
		struct csv_io *io;

		pthread_mutex_lock(&held.lock);
		held.hold = false;
		io = held.nheld ? held.held[--held.nheld] : NULL;
		pthread_mutex_unlock(&held.lock);
		if (!io)
			return;
		io->done(io, held.error);
	}
}

static void setup(struct core *c)
{
	core_make(c, 65536, 1024);
	memset(&held, 0, sizeof(held));
	pthread_mutex_init(&held.lock, NULL);
	held.below = c->dev;
	held.dev = *c->dev;
	held.ops = *c->dev->ops;
	held.ops.submit = held_submit;
	held.dev.ops = &held.ops;
	c->dev = &held.dev;
	core_open(c);
}

static void teardown(struct core *c)
{
	core_close(c);
	c->dev = held.below;
	core_free(c);
}

static uint64_t take(struct core *c, uint64_t want)
{
	uint64_t start, n;
	struct csv_txn *txn;

	assert_ok(csv_txn_begin(&c->fs, 0, &txn));
	assert_ok(csv_alloc_data(txn, &c->ags, 0, want, &start, &n));
	csv_txn_end(txn);
	assert_int_equal(n, want);
	return start;
}

static void give(struct core *c, uint64_t start, uint64_t len)
{
	struct csv_txn *txn;

	assert_ok(csv_txn_begin(&c->fs, 0, &txn));
	assert_ok(csv_free_data(txn, start, len));
	csv_txn_end(txn);
}

/* Everything in the groups that can be taken; nothing of it may lie in [from, from + len). */
static void take_all_but(struct core *c, uint64_t from, uint64_t len)
{
	for (;;) {
		uint64_t start, n;
		struct csv_txn *txn;
		enum csv_err err;

		assert_ok(csv_txn_begin(&c->fs, 0, &txn));
		err = csv_alloc_data(txn, &c->ags, 0, 4096, &start, &n);
		if (err == CSV_NOSPC) {
			csv_txn_abort(txn);
			return;
		}
		assert_ok(err);
		csv_txn_end(txn);
		assert_true(start + n <= from || start >= from + len);
	}
}

/* ---- tests ---- */

/* Safety rules: J2 */
static void test_after_the_commit(void **state)
{
	struct core c;
	uint64_t a;

	setup(&c);
	a = take(&c, 4 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	give(&c, a, 4 * RUN);
	assert_int_equal(held.seen, 0);
	assert_int_equal(csv_alloc_pending(&c.fs), 4 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.blocks, 4 * RUN);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

/* Two of an operation's runs, one of them in pieces; what is short stays. */
static void test_long_runs(void **state)
{
	struct csv_txn *txn;
	struct core c;
	uint64_t a;

	setup(&c);
	a = take(&c, 8 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	assert_ok(csv_free_data(txn, a, RUN / 2));
	assert_ok(csv_free_data(txn, a + RUN / 2, RUN / 2));
	assert_ok(csv_free_data(txn, a + 2 * RUN, RUN - 1));
	assert_ok(csv_free_data(txn, a + 4 * RUN, 2 * RUN));
	csv_txn_end(txn);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.seen, 2);
	assert_int_equal(held.blocks, 3 * RUN);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

/* An operation that comes to nothing gives nothing back. */
static void test_abort(void **state)
{
	struct csv_txn *txn;
	struct core c;
	uint64_t a;

	setup(&c);
	a = take(&c, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	assert_ok(csv_free_data(txn, a, 2 * RUN));
	csv_txn_abort(txn);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.seen, 0);
	teardown(&c);
}

static void woken(struct csv_discard_wait *w)
{
	w->upto = UINT64_MAX;
}

/* Nobody takes what is being discarded, not even when nothing else is left. */
static void test_not_taken_before(void **state)
{
	struct csv_discard_wait w = { .fn = woken };
	struct core c;
	uint64_t a;

	setup(&c);
	a = take(&c, 4 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	held.hold = true;
	give(&c, a, 4 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.nheld, 1);
	take_all_but(&c, a, 4 * RUN);
	assert_int_equal(csv_alloc_pending(&c.fs), 4 * RUN);
	csv_discard_wait_async(&c.fs, &w);
	assert_true(w.upto != UINT64_MAX);
	let_go();
	assert_true(w.upto == UINT64_MAX);
	assert_int_equal(take(&c, 4 * RUN), a);
	w.upto = 0;
	csv_discard_wait_async(&c.fs, &w); /* nothing under way: at once */
	assert_true(w.upto == UINT64_MAX);
	teardown(&c);
}

/* Answers the one discard that is held, and returns the block at which it ended. */
static uint64_t answer_one(void)
{
	struct csv_io *io;
	uint64_t end;

	while (!held.nheld)
		sched_yield();
	pthread_mutex_lock(&held.lock);
	assert_int_equal(held.nheld, 1);
	io = held.held[--held.nheld];
	pthread_mutex_unlock(&held.lock);
	end = (io->off + io->len) / CSV_BLOCK_SIZE;
	io->done(io, CSV_OK);
	return end;
}

/* Frees a run on a paced volume whose discards are held.  Returns its first block. */
static uint64_t give_paced(struct core *c, uint64_t unit, uint64_t len)
{
	uint64_t a;

	setup(c);
	assert_ok(csv_discard_pace(&c->fs));
	held.dev.geo.discard_unit = unit * CSV_BLOCK_SIZE;
	a = take(c, len);
	assert_ok(csv_journal_commit(&c->fs, 0));
	held.hold = true;
	give(c, a, len);
	assert_ok(csv_journal_commit(&c->fs, 0));
	return a;
}

/* A long run goes in pieces that end at the LUN's units, and stays reserved until the last one is answered. */
static void test_pieces(void **state)
{
	const uint64_t unit = 96, len = 1000;
	struct core c;
	uint64_t a = give_paced(&c, unit, len), end = answer_one();

	assert_true(end > a && end <= a + 3 * unit);
	while (end < a + len) {
		assert_int_equal(end % unit, 0);
		assert_int_equal(csv_alloc_pending(&c.fs), len);
		end = answer_one();
	}
	csv_discard_settle(&c.fs);
	assert_int_equal(held.blocks, len);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

/* When somebody waits for the space, the remainder of the run goes at once. */
static void test_waiter_ends_the_pacing(void **state)
{
	struct csv_discard_wait w = { .fn = woken };
	const uint64_t len = 1000;
	struct core c;
	uint64_t a = give_paced(&c, 0, len);

	csv_discard_wait_async(&c.fs, &w);
	assert_true(answer_one() <= a + 256);
	assert_int_equal(answer_one(), a + len);
	assert_int_equal(held.blocks, len);
	teardown(&c);
	assert_true(w.upto == UINT64_MAX);
}

struct sync {
	struct core *c;
	uint32_t ag;
	_Atomic bool over;
};

static void *run_sync(void *arg)
{
	struct sync *s = arg;

	assert_ok(csv_alloc_sync(&s->c->fs, csv_res(CSV_RES_AG, s->ag)));
	s->over = true;
	return NULL;
}

/* The group's lock is not given away before: another node would take them. */
/* Safety rules: J2 */
static void test_lock_waits(void **state)
{
	struct core c;
	struct sync s = { .c = &c };
	pthread_t thread;
	uint64_t a;

	setup(&c);
	a = take(&c, 2 * RUN);
	s.ag = csv_fs_ag_of(&c.fs, a);
	assert_ok(csv_journal_commit(&c.fs, 0));
	held.hold = true;
	give(&c, a, 2 * RUN);
	assert_int_equal(pthread_create(&thread, NULL, run_sync, &s), 0);
	while (!held.nheld)
		sched_yield();
	assert_false(s.over);
	let_go();
	pthread_join(thread, NULL);
	assert_true(s.over);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

static void *run_settle(void *arg)
{
	struct sync *s = arg;

	csv_discard_settle(&s->c->fs);
	s->over = true;
	return NULL;
}

/* Before a volume is frozen: all that is under way, of whichever group. */
static void test_all_settles(void **state)
{
	struct core c;
	struct sync s = { .c = &c };
	pthread_t thread;
	uint64_t a;

	setup(&c);
	csv_discard_settle(&c.fs); /* nothing under way */
	a = take(&c, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	held.hold = true;
	give(&c, a, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.nheld, 1);
	assert_int_equal(pthread_create(&thread, NULL, run_settle, &s), 0);
	sched_yield();
	assert_false(s.over);
	let_go();
	pthread_join(thread, NULL);
	assert_true(s.over);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

/* A freeze or a reload stops all I/O, so it must not wait for the discards of a large delete. */
static void test_settling_drops_a_backlog(void **state)
{
	const uint64_t len = 1000;
	struct core c;
	struct sync s = { .c = &c };
	uint64_t a = give_paced(&c, 0, len);
	struct csv_discard *d = csv_list_entry(held.held[0], struct csv_discard, io);
	pthread_t thread;

	assert_int_equal(pthread_create(&thread, NULL, run_settle, &s), 0);
	for (bool dropped = false; !dropped; sched_yield()) {
		pthread_mutex_lock(&c.fs.alloc->mutex);
		dropped = d->dropped;
		pthread_mutex_unlock(&c.fs.alloc->mutex);
	}
	assert_false(s.over); /* the piece that is under way could still erase new data */
	assert_true(answer_one() < a + len);
	pthread_join(thread, NULL);
	assert_int_equal(held.seen, 1);
	assert_int_equal(take(&c, len), a);
	teardown(&c);
}

struct slow_hook {
	struct csv_txn_hook hook;
	struct sync sync;
	pthread_t thread;
	bool over_too_early;
};

/* Delays the commit thread before it reaches the discard's hook. Meanwhile another node asks for the group. */
static void ask_for_the_group(struct csv_txn_hook *hook, enum csv_err err)
{
	struct slow_hook *h = csv_list_entry(hook, struct slow_hook, hook);

	CSV_ASSERT(!pthread_create(&h->thread, NULL, run_sync, &h->sync));
	for (unsigned ms = 0; ms < 200 && !h->sync.over; ms++)
		nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
	h->over_too_early = h->sync.over;
}

/* Safety rules: J2 */
static void test_lock_waits_for_a_discard_that_has_not_begun(void **state)
{
	struct core c;
	struct slow_hook h = { .hook.fn = ask_for_the_group, .sync.c = &c };
	struct csv_txn *txn;
	uint64_t a;

	setup(&c);
	a = take(&c, 2 * RUN);
	h.sync.ag = csv_fs_ag_of(&c.fs, a);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	csv_txn_on_durable(txn, &h.hook);
	assert_ok(csv_free_data(txn, a, 2 * RUN));
	csv_txn_end(txn);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(pthread_join(h.thread, NULL), 0);
	assert_int_equal(held.blocks, 2 * RUN);
	teardown(&c);
	assert_false(h.over_too_early);
}

struct probe {
	struct csv_txn_hook hook;
	const struct csv_shadow_state *state;
	uint64_t seen_tid;
};

static void read_shadow(struct csv_txn_hook *hook, enum csv_err err)
{
	struct probe *p = csv_list_entry(hook, struct probe, hook);

	p->seen_tid = p->state->end[p->state->current].tid;
}

/* Else a successor would write over the record, and a power cut could undo the free after its discard. */
/* Safety rules: J2 */
static void test_successor_knows_the_commit_before_its_discard(void **state)
{
	struct probe p = { .hook.fn = read_shadow };
	struct csv_txn *txn;
	struct core c;
	uint64_t a, tid;

	assert_ok(csv_shm_create());
	setup(&c);
	p.state = c.fs.journal->shadow->state;
	a = take(&c, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	csv_txn_on_durable(txn, &p.hook);
	assert_ok(csv_free_data(txn, a, 2 * RUN));
	tid = csv_txn_end(txn);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.blocks, 2 * RUN);
	teardown(&c);
	assert_int_equal(p.seen_tid, tid);
}

/* A hint: what the LUN does not take is free all the same, and it is not asked again. */
static void test_error(void **state)
{
	struct core c;
	uint64_t a;

	setup(&c);
	a = take(&c, 8 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	held.error = CSV_IO;
	give(&c, a, 2 * RUN);
	give(&c, a + 4 * RUN, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	assert_int_equal(held.seen, 1);
	assert_ok(csv_fs_state(&c.fs));
	teardown(&c);
}

/* Of many batches a few are under way, and their order is nobody's concern; the end waits for all. */
static void test_many(void **state)
{
	struct core c;
	uint64_t a;

	setup(&c);
	a = take(&c, 60 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	held.hold = true;
	for (unsigned i = 0; i < 30; i++)
		give(&c, a + 2 * i * RUN, RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_true(held.nheld > 0 && held.nheld < 10);
	let_go();
	assert_int_equal(held.blocks, 30 * RUN);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	held.hold = true;
	give(&c, a + RUN, RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	held.hold = false;
	assert_int_equal(held.nheld, 1);
	let_go();
	teardown(&c);
	assert_int_equal(held.blocks, 31 * RUN);
}

static void test_not_wanted(void **state)
{
	struct core c;
	uint64_t a;

	setup(&c);
	c.fs.no_discard = true;
	a = take(&c, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	give(&c, a, 2 * RUN);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(held.seen, 0);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

/* ---- trim ---- */

struct trim {
	struct csv_trim t;
	uint64_t blocks;
	bool done;
};

static void trimmed(struct csv_trim *t, uint64_t blocks)
{
	struct trim *x = (struct trim *)t;

	x->blocks += blocks;
	x->done = true;
}

/* Blocks of a whole group that a trim gives back, in as many rounds as it takes. */
static uint64_t trim(struct core *c, uint32_t ag, uint64_t from, uint64_t to, uint64_t min, unsigned *rounds)
{
	struct trim x = { .t.done = trimmed };
	uint64_t next = from;

	*rounds = 0;
	do {
		x.done = false;
		assert_ok(csv_trim_start(&c->fs, &x.t, ag, next, to, min, &next));
		assert_true(x.done);
		++*rounds;
	} while (next);
	return x.blocks;
}

static uint64_t group_free(struct core *c, uint32_t ag)
{
	struct csv_buf *buf;
	uint64_t n;

	csv_fs_lock_shared(&c->fs);
	assert_ok(csv_buf_get(&c->fs, csv_ag_first(&c->sb, ag), CSV_MAGIC_AG, ag, csv_res(CSV_RES_AG, ag), &buf));
	n = csv_le64_get(((struct csv_disk_ag *)buf->data)->free_total);
	csv_buf_put(&c->fs, buf);
	csv_fs_unlock(&c->fs);
	return n;
}

/* All that is free, but what is not durably so; many runs take many rounds. */
static void test_trim(void **state)
{
	struct csv_txn *txn;
	unsigned rounds;
	struct core c;
	uint64_t a, n;
	uint32_t ag;

	setup(&c);
	c.fs.no_discard = true; /* of what is freed here */
	a = take(&c, 1000);
	ag = csv_fs_ag_of(&c.fs, a);
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	for (unsigned i = 0; i < 500; i++)
		assert_ok(csv_free_data(txn, a + 2 * i, 1));
	csv_txn_end(txn);
	assert_ok(csv_journal_commit(&c.fs, 0));
	give(&c, a + 1, 1);
	c.fs.no_discard = false;
	n = group_free(&c, ag);
	assert_int_equal(trim(&c, ag, 0, UINT64_MAX, 1, &rounds), n - 1);
	assert_true(rounds > 1);
	assert_int_equal(held.blocks, n - 1);
	assert_int_equal(csv_alloc_pending(&c.fs), 1);
	/* The long ones, and a part of the group. */
	assert_int_equal(trim(&c, ag, 0, UINT64_MAX, 2, &rounds), n - 501);
	assert_int_equal(trim(&c, ag, a - csv_ag_first(&c.sb, ag), a - csv_ag_first(&c.sb, ag) + 100, 1, &rounds), 50);
	assert_ok(csv_journal_commit(&c.fs, 0));
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	teardown(&c);
}

static void test_trim_holds_its_blocks(void **state)
{
	struct trim x = { .t.done = trimmed };
	struct core c;
	uint64_t next, n;

	setup(&c);
	n = group_free(&c, c.ags.ag[0]);
	held.hold = true;
	assert_ok(csv_trim_start(&c.fs, &x.t, c.ags.ag[0], 0, UINT64_MAX, 1, &next));
	assert_int_equal(csv_alloc_pending(&c.fs), n);
	take_all_but(&c, csv_ag_first(&c.sb, c.ags.ag[0]), csv_ag_len(&c.sb, c.ags.ag[0]));
	assert_false(x.done);
	let_go();
	assert_true(x.done);
	assert_int_equal(x.blocks, n);
	c.fs.no_discard = true;
	assert_int_equal(csv_trim_start(&c.fs, &x.t, 0, 0, 1, 1, &next), CSV_NOTSUP);
	teardown(&c);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_after_the_commit),
		cmocka_unit_test(test_long_runs),
		cmocka_unit_test(test_abort),
		cmocka_unit_test(test_not_taken_before),
		cmocka_unit_test(test_pieces),
		cmocka_unit_test(test_waiter_ends_the_pacing),
		cmocka_unit_test(test_all_settles),
		cmocka_unit_test(test_settling_drops_a_backlog),
		cmocka_unit_test(test_lock_waits),
		cmocka_unit_test(test_lock_waits_for_a_discard_that_has_not_begun),
		cmocka_unit_test(test_error),
		cmocka_unit_test(test_many),
		cmocka_unit_test(test_not_wanted),
		cmocka_unit_test(test_trim),
		cmocka_unit_test(test_trim_holds_its_blocks),
		cmocka_unit_test(test_successor_knows_the_commit_before_its_discard), /* last: it makes memory shared */
	};

	return cmocka_run_group_tests_name("discard", tests, NULL, NULL);
}
