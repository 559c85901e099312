/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The way back after the target was killed, frozen, reset or gone, with and without somebody else's fence. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "tests/unit/iscsi_rig.h"
#include "tests/unit/other_port.h"
#include "tests/unit/slow_link.h"

#define WRITERS 16
/* Values of the mount option path_timeout. A session ends after two thirds of it in silence. */
#define PATH_MS 12000	   /* leaves 4 s to reconnect */
#define SHORT_PATH_MS 6000 /* for tests that must not lose the session */
#define BEYOND_SILENCE_MS (SHORT_PATH_MS / 3 * 2 + 500)

struct load {
	struct node *n;
	pthread_t thread[WRITERS];
	atomic_bool stop;
	atomic_int errors, acked;
	uint64_t last[WRITERS]; /* last number acknowledged to this writer */
	int ids;
};

/* Writer i counts upwards in block 1000 + i, waiting for each write. */
static void *writer(void *arg)
{
	struct load *l = arg;
	int i = __atomic_fetch_add(&l->ids, 1, __ATOMIC_RELAXED);
	uint64_t *buf = aligned_alloc(4096, BLOCK);

	for (uint64_t k = 1; !l->stop; k++) {
		memset(buf, 0, BLOCK);
		for (unsigned w = 0; w < BLOCK / 8; w += 64)
			buf[w] = k; /* in each sector */
		if (csv_bdev_write(l->n->dev, (1000 + (uint64_t)i) * BLOCK, buf, BLOCK, 0) != CSV_OK) {
			l->errors++;
			break;
		}
		l->last[i] = k;
		l->acked++;
	}
	free(buf);
	return NULL;
}

static void load_start(struct load *l, struct node *n)
{
	memset(l, 0, sizeof(*l));
	l->n = n;
	for (int i = 0; i < WRITERS; i++)
		assert_int_equal(pthread_create(&l->thread[i], NULL, writer, l), 0);
}

static void load_stop(struct load *l)
{
	l->stop = true;
	for (int i = 0; i < WRITERS; i++)
		pthread_join(l->thread[i], NULL);
}

/* What was acknowledged last is what lies in the image, in every sector. */
static void load_verify(struct load *l)
{
	int fd = tgt_image();
	uint64_t buf[BLOCK / 8];

	for (int i = 0; i < WRITERS; i++) {
		assert_int_equal(pread(fd, buf, BLOCK, (1000 + i) * (off_t)BLOCK), BLOCK);
		for (unsigned w = 0; w < BLOCK / 8; w += 64)
			assert_int_equal(buf[w], l->last[i]);
	}
	close(fd);
}

/* Safety rules: F2 */
static void test_target_restart(void **state)
{
	struct csv_pr_status st;
	struct node a;
	struct load l;
	int before;

	NEEDS_TGT();
	node_open(&a, 0xa, 20000);
	load_start(&l, &a);
	for (int round = 1; round <= 2; round++) {
		usleep(300000);
		tgt_kill();
		wait_until(&a.paused, round, LONG_MS);
		usleep(300000);
		before = l.acked;
		tgt_start();
		wait_until(&a.online, round, LONG_MS);
		wait_until(&l.acked, before + WRITERS + 1, LONG_MS);
		assert_int_equal(csv_bdev_generation(a.dev), (uint64_t)round);
	}
	load_stop(&l);
	assert_int_equal(l.errors, 0);
	assert_int_equal(a.failed, 0);
	assert_int_equal(a.judged, 4); /* before and after the registration, each time */
	assert_int_equal(a.dev->stats.sessions, 3);
	/* The target had forgotten key and reservation. */
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_true(st.nkeys == 1 && has_key(&st, 0xa));
	assert_int_equal(st.type, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	load_verify(&l);
	print_message("%d writes acknowledged\n", (int)l.acked);
	node_close(&a);
}

/* The target hangs with writes queued, the session is given up, the target goes on: nothing old may land late. */
static void test_frozen_target(void **state)
{
	struct node a;
	struct load l;

	NEEDS_TGT();
	node_open(&a, 0xa, PATH_MS);
	load_start(&l, &a);
	for (int round = 1; round <= 3; round++) {
		usleep(200000);
		tgt_freeze();
		wait_until(&a.paused, round, 2 * PATH_MS);
		usleep(500000);
		tgt_thaw();
		wait_until(&a.online, round, LONG_MS);
	}
	usleep(300000);
	load_stop(&l);
	assert_int_equal(l.errors, 0);
	assert_int_equal(csv_bdev_generation(a.dev), 3);
	load_verify(&l);
	node_close(&a);
}

/* Frozen as above, and fenced meanwhile by another node: it comes back to find out, and writes nothing. */
/* Safety rules: F2 */
static void test_frozen_and_fenced(void **state)
{
	struct node a, b;
	struct load l;
	char slot[BLOCK];
	bool aborted;
	int fd;

	NEEDS_TGT();
	node_open(&a, 0xa, PATH_MS);
	load_start(&l, &a);
	usleep(200000);
	tgt_freeze();
	wait_until(&a.paused, 1, 2 * PATH_MS);
	/* The mark goes in past the target, which is what a survivor with another path would do. */
	fd = tgt_image();
	memset(slot, FENCED, BLOCK);
	assert_int_equal(pwrite(fd, slot, BLOCK, 0xa * BLOCK), BLOCK);
	fsync(fd);
	close(fd);
	tgt_thaw();
	wait_until(&a.fenced, 1, LONG_MS);
	load_stop(&l);
	assert_int_equal(l.errors, WRITERS);
	assert_int_equal(a.online, 0);
	assert_int_equal(csv_bdev_write(a.dev, 0, slot, BLOCK, 0), CSV_FENCED);
	/* Its key is gone, so a survivor's PREEMPT finds nothing and says so. */
	node_open(&b, 0xb, LONG_MS);
	assert_int_equal(b.dev->ops->pr_preempt(b.dev, 0xb, 0xa, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted), CSV_OK);
	node_close(&b);
	node_close(&a);
}

/* Safety rules: H10 */
static void test_path_timeout(void **state)
{
	uint64_t t0;
	struct node a;
	struct load l;

	NEEDS_TGT();
	node_open(&a, 0xa, 1500);
	load_start(&l, &a);
	usleep(200000);
	t0 = now_ms();
	tgt_kill();
	wait_until(&a.failed, 1, LONG_MS);
	assert_true(a.state_ms - t0 >= 1400);
	load_stop(&l);
	assert_int_equal(l.errors, WRITERS);
	/* For good: the owner has acted on it. */
	tgt_start();
	usleep(300000);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_UNREACH);
	assert_int_equal(a.online, 0);
	node_close(&a);
}

/*
 * A target that says nothing more: the path time-out is all that goes by, the silence that it takes to notice included,
 * and some of it is left for a new session.  A busy machine may be late, but not by as much as the silence of a long
 * one.
 */
static void test_silence_within_path_timeout(void **state)
{
	uint64_t t0, paused;
	struct node a;
	struct load l;

	NEEDS_TGT();
	node_open(&a, 0xa, 7500);
	load_start(&l, &a);
	usleep(200000);
	t0 = now_ms();
	tgt_freeze();
	wait_until(&a.paused, 1, LONG_MS);
	paused = a.state_ms - t0;
	wait_until(&a.failed, 1, LONG_MS);
	print_message("silence: paused after %u ms, failed after %u\n", (unsigned)paused, (unsigned)(a.state_ms - t0));
	assert_in_range(paused, 4500, 14500);
	assert_in_range(a.state_ms - t0, 7000, 14500);
	load_stop(&l);
	assert_int_equal(l.errors, WRITERS);
	tgt_thaw();
	node_close(&a);
}

/* Stops this process for so long. */
static void stand_still(unsigned ms)
{
	pid_t me = getpid(), child = fork();

	assert_true(child >= 0);
	if (child == 0) {
		kill(me, SIGSTOP);
		usleep(ms * 1000);
		kill(me, SIGCONT);
		_exit(0);
	}
	assert_int_equal(waitpid(child, NULL, 0), child);
}

/* Who stood still himself has no right to call the target silent: neither with nor without something under way. */
static void test_stood_still(void **state)
{
	char buf[BLOCK] = { 0 };
	struct node a;
	struct load l;

	NEEDS_TGT();
	node_open(&a, 0xa, SHORT_PATH_MS);
	stand_still(BEYOND_SILENCE_MS);
	assert_int_equal(csv_bdev_write(a.dev, 5 * BLOCK, buf, BLOCK, 0), CSV_OK);
	load_start(&l, &a);
	stand_still(BEYOND_SILENCE_MS);
	load_stop(&l);
	assert_int_equal(l.errors, 0);
	assert_int_equal(a.paused, 0);
	assert_int_equal(a.dev->stats.sessions, 1);
	node_close(&a);
}

/* An answer takes longer than a target may be silent, and a ping's would wait behind it: but bytes come. */
static void test_slow_answer(void **state)
{
	char *buf = malloc(MIB);
	struct node a;

	NEEDS_TGT();
	slow_link_start(MIB * 1000ull / BEYOND_SILENCE_MS);
	node_open_at(&a, SLOW_LUN, 0xa, SHORT_PATH_MS);
	assert_int_equal(csv_bdev_read(a.dev, 0, buf, MIB), CSV_OK);
	assert_int_equal(a.dev->stats.sessions, 1);
	node_close(&a);
	slow_link_stop();
	free(buf);
}

/* After the guard is taken away nothing held may be sent on a new session. */
static void test_no_return_after_guard(void **state)
{
	char buf[BLOCK] = { 0 };
	struct node a;

	NEEDS_TGT();
	node_open(&a, 0xa, LONG_MS);
	a.dev->ops->set_guard(a.dev, NULL);
	assert_int_equal(csv_bdev_write(a.dev, 0, buf, BLOCK, 0), CSV_OK);
	tgt_kill();
	tgt_start();
	assert_int_equal(csv_bdev_write(a.dev, 0, buf, BLOCK, 0), CSV_UNREACH);
	csv_bdev_close(a.dev);
}

/* The guard goes in the middle of the way back: it says "alive" once, and then there is nobody to ask. */
static enum csv_slot_verdict judge_and_go(void *arg, const void *block)
{
	struct node *n = arg;

	n->judged++;
	n->dev->ops->set_guard(n->dev, NULL);
	return CSV_VERDICT_ALIVE;
}

static void test_guard_goes_on_the_way(void **state)
{
	struct csv_bdev_guard guard = {
		.slot_block = 0xa, .pr_key = 0xa, .judge = judge_and_go, .path_timeout_ms = LONG_MS
	};
	char buf[BLOCK] = { 0 };
	struct node a;

	NEEDS_TGT();
	node_open(&a, 0xa, LONG_MS);
	guard.arg = &a;
	a.dev->ops->set_guard(a.dev, &guard);
	tgt_kill();
	tgt_start();
	assert_int_equal(csv_bdev_write(a.dev, 0, buf, BLOCK, 0), CSV_UNREACH);
	assert_int_equal(a.judged, 1);
	csv_bdev_close(a.dev);
}

/* A mounter that has registered and has no guard yet: nothing held may be sent without its key. */
static void test_no_return_before_guard(void **state)
{
	char buf[BLOCK] = { 0 };
	struct csv_bdev *dev;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	assert_int_equal(dev->ops->pr_register(dev, 0xa), CSV_OK);
	tgt_kill();
	tgt_start();
	assert_int_equal(csv_bdev_write(dev, 0, buf, BLOCK, 0), CSV_UNREACH);
	csv_bdev_close(dev);
}

/* A tool without a guard just goes on. */
static void test_tool_restart(void **state)
{
	char buf[BLOCK] = { 0 };
	struct csv_bdev *dev;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	tgt_kill();
	tgt_start();
	assert_int_equal(csv_bdev_write(dev, 0, buf, BLOCK, 0), CSV_OK);
	assert_int_equal(csv_bdev_generation(dev), 1);
	csv_bdev_close(dev);
}

/* Another host resets the LUN under our load: all is retried.  Only the host that sent the reset knows that it was one.
 */
static void test_reset_under_load(void **state)
{
	struct node a, b;
	struct load l;
	bool aborted;

	NEEDS_TGT();
	node_open(&a, 0xa, 20000);
	node_open(&b, 0xb, 20000);
	load_start(&l, &a);
	for (int i = 0; i < 5; i++) {
		usleep(100000);
		assert_int_equal(b.dev->ops->pr_preempt(b.dev, 0xb, 0xdead, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted),
				 CSV_OK);
	}
	usleep(200000);
	load_stop(&l);
	assert_int_equal(l.errors, 0);
	assert_true(csv_bdev_generation(a.dev) > 0);
	assert_int_equal(csv_bdev_generation(b.dev), 0);
	load_verify(&l);
	node_close(&b);
	node_close(&a);
}

/* ---- a target with two ports, each a portal group of its own -------------------------------------- */

#define OLD_WRITES 4

struct old_write {
	struct csv_bdev *dev;
	pthread_t thread;
	uint64_t block;
	enum csv_err err;
};

static enum csv_err write_letter(struct csv_bdev *dev, uint64_t block, char c)
{
	char buf[BLOCK];

	memset(buf, c, BLOCK);
	return csv_bdev_write(dev, block * BLOCK, buf, BLOCK, 0);
}

static void *write_old(void *arg)
{
	struct old_write *w = arg;

	w->err = write_letter(w->dev, w->block, 'o');
	return NULL;
}

/*
 * One port hangs with writes that it has read; they are sent again at the other one, and overwritten.  When the first
 * port goes on, its session and what it has read are as they were: nothing of that may reach the LUN.
 */
/* Safety rules: F3 */
static void test_other_port_wakes(void **state)
{
	struct old_write w[OLD_WRITES];
	char buf[BLOCK];
	struct node a, b;
	int fd;

	NEEDS_TGT();
	other_port_open();
	node_open(&b, 0xb, 20000);
	node_open_at(&a, BOTH_PORTS_LUN, 0xa, 20000);
	other_port_hang();
	for (uint64_t i = 0; i < OLD_WRITES; i++) {
		w[i] = (struct old_write){ .dev = a.dev, .block = 500 + i };
		assert_int_equal(pthread_create(&w[i].thread, NULL, write_old, &w[i]), 0);
	}
	for (int i = 0; i < OLD_WRITES; i++) {
		pthread_join(w[i].thread, NULL);
		assert_int_equal(w[i].err, CSV_OK);
		assert_int_equal(write_letter(a.dev, w[i].block, 'n'), CSV_OK);
	}
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_in_range(other_port_waiting(), OLD_WRITES, 2 * OLD_WRITES);
	other_port_wake();
	fd = tgt_image();
	for (int i = 0; i < OLD_WRITES; i++) {
		assert_int_equal(pread(fd, buf, BLOCK, (off_t)w[i].block * BLOCK), BLOCK);
		assert_int_equal(buf[0], 'n');
	}
	close(fd);
	/* Neither this node nor the others have lost their right to write. */
	assert_int_equal(write_letter(a.dev, 500, 'a'), CSV_OK);
	assert_int_equal(write_letter(b.dev, 501, 'b'), CSV_OK);
	assert_int_equal(a.online, 1);
	assert_int_equal(a.failed + a.fenced + b.failed + b.fenced, 0);
	node_close(&a);
	node_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH_TGT(test_target_restart),	      WITH_TGT(test_frozen_target),
		WITH_TGT(test_frozen_and_fenced),     WITH_TGT(test_path_timeout),
		WITH_TGT(test_no_return_after_guard), WITH_TGT(test_tool_restart),
		WITH_TGT(test_reset_under_load),      WITH_TGT(test_no_return_before_guard),
		WITH_TGT(test_stood_still),	      WITH_TGT(test_silence_within_path_timeout),
		WITH_TGT(test_slow_answer),	      WITH_TGT(test_other_port_wakes),
		WITH_TGT(test_guard_goes_on_the_way),
	};

	return RIG_RUN(tests);
}
