/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reservations at a real tgtd: fences, duels, and that nobody else writes meanwhile. */
#include <stdlib.h>
#include <string.h>

#include "lib/scsi/lun.h"
#include "tests/unit/iscsi_rig.h"

static void test_reservations(void **state)
{
	struct csv_pr_status st;
	struct node a, b;
	bool aborted = true;
	char buf[BLOCK], before[BLOCK];

	NEEDS_TGT();
	node_open(&a, 0xa, LONG_MS);
	node_open(&b, 0xb, LONG_MS);
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_int_equal(st.nkeys, 2);
	assert_true(has_key(&st, 0xa) && has_key(&st, 0xb));
	assert_int_equal(st.type, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);

	/* Mark, preempt: b's writes are refused, its judge is asked and says so. */
	mark_slot(a.dev, 0xb, FENCED);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, 0xa, 0xb, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	assert_false(aborted); /* tgtd refuses PREEMPT AND ABORT: the reset did it */
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_int_equal(st.nkeys, 1);
	assert_true(has_key(&st, 0xa));
	assert_int_equal(st.type, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	/* Our own reset is no reason to distrust our cache. */
	assert_int_equal(csv_bdev_generation(a.dev), 0);

	assert_int_equal(csv_bdev_read(a.dev, 100 * BLOCK, before, BLOCK), CSV_OK);
	fill(buf, BLOCK, 9);
	assert_int_equal(csv_bdev_write(b.dev, 100 * BLOCK, buf, BLOCK, 0), CSV_FENCED);
	assert_int_equal(csv_bdev_read(b.dev, 100 * BLOCK, buf, BLOCK), CSV_FENCED);
	assert_int_equal(b.fenced, 1);
	assert_true(b.judged >= 1);
	assert_int_equal(a.fenced, 0);
	/* And it has left no key behind. */
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_int_equal(st.nkeys, 1);
	assert_int_equal(csv_bdev_read(a.dev, 100 * BLOCK, buf, BLOCK), CSV_OK);
	assert_memory_equal(buf, before, BLOCK);
	assert_int_equal(csv_bdev_write(a.dev, 100 * BLOCK, buf, BLOCK, 0), CSV_OK);

	/* Again: the key is absent, which PREEMPT answers with a conflict. */
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, 0xa, 0xb, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	/* Without a key of our own it is we who are out.  A guard would register it again. */
	a.dev->ops->set_guard(a.dev, NULL);
	assert_int_equal(a.dev->ops->pr_register(a.dev, 0), CSV_OK);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, 0xa, 0xb, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted),
			 CSV_CONFLICT);
	node_close(&b);
	node_close(&a);
}

struct outsider {
	struct csv_bdev *dev;
	atomic_bool stop;
	atomic_int tried, passed;
};

static void *outsider_writes(void *arg)
{
	struct outsider *o = arg;
	char *buf = aligned_alloc(4096, BLOCK);

	memset(buf, 'x', BLOCK);
	while (!o->stop) {
		if (csv_bdev_write(o->dev, 200 * BLOCK, buf, BLOCK, 0) == CSV_OK)
			o->passed++;
		o->tried++;
	}
	free(buf);
	return NULL;
}

static void outsider_start(struct outsider *o, pthread_t *thread)
{
	o->dev = open_lun(TGT_LUN);
	assert_int_equal(pthread_create(thread, NULL, outsider_writes, o), 0);
}

static void outsider_stop(struct outsider *o, pthread_t thread)
{
	o->stop = true;
	pthread_join(thread, NULL);
	print_message("%d writes of the outsider refused\n", (int)o->tried);
	assert_true(o->tried > 100);
	assert_int_equal(o->passed, 0);
	csv_bdev_close(o->dev);
}

/*
 * However often one fences, whoever made the reservation: at no moment may a host that is not registered write, and
 * those that are may always (F1).
 */
/* Safety rules: F1 */
static void test_fences_leave_no_gap(void **state)
{
	struct outsider o = { 0 };
	struct csv_pr_status st;
	struct node a, b, c;
	pthread_t thread;
	bool aborted;
	char buf[BLOCK];

	NEEDS_TGT();
	node_open(&b, 0xb, LONG_MS); /* makes the reservation */
	node_open(&a, 0xa, LONG_MS);
	node_open(&c, 0xc, LONG_MS);
	outsider_start(&o, &thread);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, 0xa, 0xb, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	for (int i = 0; i < 100; i++) {
		struct node *fencer = i % 2 ? &a : &c, *other = i % 2 ? &c : &a;

		fill(buf, BLOCK, (uint64_t)i);
		assert_int_equal(fencer->dev->ops->pr_preempt(fencer->dev, fencer->key, 0xdead,
							      CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted),
				 CSV_OK);
		assert_int_equal(csv_bdev_write(other->dev, 50 * BLOCK, buf, BLOCK, 0), CSV_OK);
		assert_int_equal(fencer->dev->ops->pr_status(fencer->dev, &st), CSV_OK);
		assert_int_equal(st.type, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
		assert_true(has_key(&st, 0xa) && has_key(&st, 0xc) && !has_key(&st, 0xb));
	}
	outsider_stop(&o, thread);
	node_close(&a);
	node_close(&c);
	b.dev->ops->set_guard(b.dev, NULL);
	csv_bdev_close(b.dev);
}

/* ---- two nodes fence each other (F5) ---- */

#define DUELS 50

struct duellist {
	struct node n;
	uint64_t victim;
	pthread_barrier_t *start;
	enum csv_err err;
};

static void *fences(void *arg)
{
	struct duellist *d = arg;
	bool aborted;

	pthread_barrier_wait(d->start);
	d->err = d->n.dev->ops->pr_preempt(d->n.dev, d->n.key, d->victim, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted);
	return NULL;
}

static void fight(struct duellist *a, struct duellist *b)
{
	pthread_barrier_t start;
	pthread_t thread;

	pthread_barrier_init(&start, NULL, 2);
	a->start = b->start = &start;
	assert_int_equal(pthread_create(&thread, NULL, fences, a), 0);
	fences(b);
	pthread_join(thread, NULL);
	pthread_barrier_destroy(&start);
}

/*
 * The winner marks the loser's slot, as a fence ends; then the one can write, the other cannot.  No guard before: a
 * loser that is not marked yet would register again.
 */
static void check_duel(struct duellist *winner, struct duellist *loser)
{
	struct csv_pr_status st;
	char buf[BLOCK];

	assert_int_equal(winner->err, CSV_OK);
	assert_int_equal(loser->err, CSV_CONFLICT);
	assert_int_equal(winner->n.dev->ops->pr_status(winner->n.dev, &st), CSV_OK);
	assert_true(has_key(&st, winner->n.key) && !has_key(&st, loser->n.key));
	assert_int_equal(st.type, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	mark_slot(winner->n.dev, loser->n.key, FENCED);
	node_guard(&winner->n, 20000);
	node_guard(&loser->n, 20000);
	fill(buf, BLOCK, winner->n.key);
	assert_int_equal(csv_bdev_write(winner->n.dev, 50 * BLOCK, buf, BLOCK, 0), CSV_OK);
	assert_int_equal(csv_bdev_write(loser->n.dev, 50 * BLOCK, buf, BLOCK, 0), CSV_FENCED);
}

static void test_duel(void **state)
{
	struct duellist a = { .victim = 0xb }, b = { .victim = 0xa };
	struct outsider o = { 0 };
	pthread_t thread;
	int wins = 0;

	NEEDS_TGT();
	node_register(&a.n, 0xa);
	node_register(&b.n, 0xb);
	outsider_start(&o, &thread);
	for (int i = 0; i < DUELS; i++) {
		struct duellist *loser, *winner;

		fight(&a, &b);
		loser = a.err ? &a : &b;
		wins += loser == &b;
		check_duel(a.err ? &b : &a, loser);
		/* Anew, one after the other: with nobody registered the outsider may write. */
		node_close(&loser->n);
		node_register(&loser->n, loser->n.key);
		winner = loser == &a ? &b : &a;
		node_close(&winner->n);
		node_register(&winner->n, winner->n.key);
	}
	print_message("the first won %d of %d\n", wins, DUELS);
	outsider_stop(&o, thread);
	node_close(&a.n);
	node_close(&b.n);
}

/* Nobody has made the reservation, as after a restart of the target: the fence does, before it removes the key (F1). */
static void test_fence_reserves(void **state)
{
	struct csv_pr_status st;
	struct csv_bdev *a, *b;
	char buf[BLOCK] = { 0 };
	bool aborted;

	NEEDS_TGT();
	tgt_disguise();
	a = open_lun(TGT_LUN);
	b = open_lun(TGT_LUN);
	assert_int_equal(a->ops->pr_register(a, 0xa), CSV_OK);
	assert_int_equal(b->ops->pr_register(b, 0xb), CSV_OK);
	assert_int_equal(b->ops->pr_preempt(b, 0xb, 0xa, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	assert_int_equal(b->ops->pr_status(b, &st), CSV_OK);
	assert_int_equal(st.type, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	assert_true(st.nkeys == 1 && has_key(&st, 0xb));
	assert_int_equal(csv_bdev_write(b, 0, buf, BLOCK, 0), CSV_OK);
	csv_bdev_close(b);
	csv_bdev_close(a);
}

/* A conflict that is no fence: the key was removed, but the slot says alive. The node comes back by itself. */
static void test_conflict_but_alive(void **state)
{
	struct node a, b;
	char buf[BLOCK];
	bool aborted;

	NEEDS_TGT();
	node_open(&a, 0xa, LONG_MS);
	node_open(&b, 0xb, LONG_MS);
	fill(buf, BLOCK, 2);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, 0xa, 0xb, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	assert_int_equal(csv_bdev_write(b.dev, 50 * BLOCK, buf, BLOCK, 0), CSV_OK);
	assert_true(csv_bdev_generation(b.dev) > 0);
	assert_true(b.paused >= 1 && b.online == b.paused && b.judged >= 2);
	node_close(&b);
	node_close(&a);
}

static struct node *fencer;

/* The slot was read as alive.  Before the node registers again, it is fenced and begins to unmount. */
static enum csv_slot_verdict judge_then_fence_and_unmount(void *arg, const void *block)
{
	struct node *n = arg;

	n->judged++;
	mark_slot(fencer->dev, n->key, FENCED);
	n->dev->ops->set_guard(n->dev, NULL);
	return CSV_VERDICT_ALIVE;
}

/* F2: without the second look at the slot, the new registration must neither let a write pass nor stay behind. */
/* Safety rules: F2 */
static void test_unmount_during_the_check(void **state)
{
	struct node a, b;
	struct csv_bdev_guard guard = {
		.slot_block = 0xb, .pr_key = 0xb, .judge = judge_then_fence_and_unmount, .arg = &b
	};
	char buf[BLOCK], before[BLOCK], after[BLOCK];
	struct csv_pr_status keys;
	bool aborted;

	NEEDS_TGT();
	node_open(&a, 0xa, LONG_MS);
	node_register(&b, 0xb);
	fencer = &a;
	fill(before, BLOCK, 1);
	fill(buf, BLOCK, 2);
	assert_int_equal(csv_bdev_write(a.dev, 50 * BLOCK, before, BLOCK, 0), CSV_OK);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, 0xa, 0xb, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	b.dev->ops->set_guard(b.dev, &guard);
	assert_int_equal(csv_bdev_write(b.dev, 50 * BLOCK, buf, BLOCK, 0), CSV_UNREACH);
	assert_int_equal(b.judged, 1);
	assert_int_equal(csv_bdev_read(a.dev, 50 * BLOCK, after, BLOCK), CSV_OK);
	assert_memory_equal(after, before, BLOCK);
	assert_int_equal(a.dev->ops->pr_status(a.dev, &keys), CSV_OK);
	assert_int_equal(keys.nkeys, 1);
	csv_bdev_close(b.dev);
	node_close(&a);
}

/* A conflict that is over says nothing about one that comes later than the path time-out. */
static void test_conflict_long_ago(void **state)
{
	struct node a, b;
	char buf[BLOCK];
	bool aborted;

	NEEDS_TGT();
	node_open(&a, 0xa, 5000);
	node_open(&b, 0xb, LONG_MS);
	fill(buf, BLOCK, 2);
	/* The flush meets the conflict, and no write comes after it. */
	assert_int_equal(a.dev->ops->pr_register(a.dev, 0), CSV_OK);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	wait_until(&a.online, 1, LONG_MS);
	usleep(5100000); /* the path time-out */
	assert_int_equal(b.dev->ops->pr_preempt(b.dev, 0xb, 0xa, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	assert_int_equal(csv_bdev_write(a.dev, 50 * BLOCK, buf, BLOCK, 0), CSV_OK);
	assert_int_equal(a.failed + a.fenced, 0);
	node_close(&b);
	node_close(&a);
}

/* The slot is alive and the key is registered, but somebody has reserved the LUN for himself: that must end. */
static void test_refused_for_good(void **state)
{
	struct csv_bdev *b;
	struct node a = { .key = 0xa };
	char buf[BLOCK];

	NEEDS_TGT();
	fill(buf, BLOCK, 2);
	b = open_lun(TGT_LUN);
	mark_slot(b, a.key, ALIVE);
	assert_int_equal(b->ops->pr_register(b, 0xb), CSV_OK);
	assert_int_equal(b->ops->pr_reserve(b, 0xb, CSV_PR_WRITE_EXCLUSIVE), CSV_OK);
	a.dev = open_lun(TGT_LUN);
	assert_int_equal(a.dev->ops->pr_register(a.dev, a.key), CSV_OK);
	node_guard(&a, 1000);
	assert_int_equal(csv_bdev_write(a.dev, 50 * BLOCK, buf, BLOCK, 0), CSV_UNREACH);
	assert_int_equal(a.failed, 1);
	node_close(&a);
	csv_bdev_close(b);
}

/* ---- a LUN with one path for each node (lib/scsi/lun.h): a reservation of type 1 ----------------------- */

static bool writes(struct csv_bdev *dev)
{
	char buf[BLOCK];

	fill(buf, BLOCK, 3);
	return csv_bdev_write(dev, 300 * BLOCK, buf, BLOCK, 0) == CSV_OK;
}

static void test_one_writes(void **state)
{
	uint64_t first = csv_lun_key(7, 1, true), second = csv_lun_key(7, 2, true);
	struct csv_bdev *a, *b, *late, *again;
	struct csv_why why;
	bool renewed;

	NEEDS_TGT();
	csv_why_init(&why);
	a = open_lun(TGT_LUN);
	b = open_lun(TGT_LUN);
	late = open_lun(TGT_LUN);
	assert_int_equal(csv_lun_take(a, first, &why), CSV_OK);
	assert_true(writes(a));
	assert_int_equal(csv_lun_renew(a, first, &renewed, &why), CSV_OK);
	assert_false(renewed);
	assert_int_equal(csv_lun_take(b, second, &why), CSV_OK);
	assert_true(writes(b));
	assert_false(writes(a));
	/* To be registered is no right to write, and nothing that an earlier taker sends gives him that. */
	assert_int_equal(late->ops->pr_register(late, first), CSV_OK);
	assert_int_equal(late->ops->pr_reserve(late, first, CSV_PR_WRITE_EXCLUSIVE), CSV_CONFLICT);
	assert_int_equal(late->ops->pr_preempt(late, first, first, CSV_PR_WRITE_EXCLUSIVE, NULL), CSV_OK);
	assert_int_equal(late->ops->pr_reserve(late, first, CSV_PR_WRITE_EXCLUSIVE), CSV_CONFLICT);
	assert_int_equal(csv_lun_renew(late, first, &renewed, &why), CSV_STALE);
	assert_true(writes(b));
	/* The kernel logs in anew, and the target has the reservation with the session that was lost. */
	again = open_lun(TGT_LUN);
	assert_false(writes(again));
	csv_bdev_close(again);
	again = open_lun(TGT_LUN);
	csv_why_init(&why);
	assert_int_equal(csv_lun_renew(again, second, &renewed, &why), CSV_OK);
	assert_true(renewed);
	assert_true(writes(again));
	assert_false(writes(b));
	csv_bdev_close(again);
	csv_bdev_close(late);
	csv_bdev_close(b);
	csv_bdev_close(a);
	/* Nothing is remembered behind a restart. */
	tgt_kill();
	tgt_start();
	again = open_lun(TGT_LUN);
	assert_int_equal(csv_lun_renew(again, second, &renewed, &why), CSV_OK);
	assert_true(renewed);
	assert_true(writes(again));
	csv_bdev_close(again);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH_TGT(test_reservations),
		WITH_TGT(test_conflict_but_alive),
		WITH_TGT(test_fences_leave_no_gap),
		WITH_TGT(test_duel),
		WITH_TGT(test_fence_reserves),
		WITH_TGT(test_one_writes),
		WITH_TGT(test_conflict_long_ago),
		WITH_TGT(test_refused_for_good),
		WITH_TGT(test_unmount_during_the_check),
	};

	return RIG_RUN(tests);
}
