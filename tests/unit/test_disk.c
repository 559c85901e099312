/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The back end of the kernel's disks on a LUN in memory: reservations, the way back, flushes that count. */
#include "tests/unit/disk_rig.h"

/* A write that another thread waits for. */
struct writer {
	struct node *n;
	unsigned block, flags;
	pthread_t thread;
	atomic_int done;
	enum csv_err err;
};

static void *write_later(void *arg)
{
	struct writer *w = arg;

	w->err = put(w->n, w->block, 'w', w->flags);
	w->done = 1;
	return NULL;
}

static void writer_start_at(struct writer *w, struct node *n, unsigned block, unsigned flags)
{
	*w = (struct writer){ .n = n, .block = block, .flags = flags };
	assert_int_equal(pthread_create(&w->thread, NULL, write_later, w), 0);
}

static void writer_start(struct writer *w, struct node *n)
{
	writer_start_at(w, n, 20, 0);
}

static enum csv_err writer_end(struct writer *w)
{
	pthread_join(w->thread, NULL);
	return w->err;
}

static void test_conflict_alive(void **state)
{
	struct node a, b;
	uint64_t generation;

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	generation = csv_bdev_generation(a.dev);
	fake_preempt(&lun, 0); /* the session has ended, say */
	assert_int_equal(put(&a, 10, 'y', CSV_IO_FUA), CSV_OK);
	assert_int_equal(on_media(10), 'y');
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_true(a.judged >= 2 && a.paused == 1 && reached(&a.online, 1));
	assert_true(csv_bdev_generation(a.dev) > generation);
	node_close(&a);
	node_close(&b);
}

/* Safety rules: F2 */
static void test_conflict_fenced(void **state)
{
	struct csv_pr_status st;
	struct node a, b;

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	mark(0, FENCED);
	fake_preempt(&lun, 0);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_FENCED);
	assert_int_equal(a.fenced, 1);
	assert_int_equal(lun.writes, 0);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_int_equal(a.dev->ops->pr_register(a.dev, a.key), CSV_FENCED);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_FENCED);
	node_close(&a);
	node_close(&b);
}

/* A conflict that is over says nothing about one that comes later than the path time-out. */
static void test_conflict_long_ago(void **state)
{
	struct node a, b;

	node_open(&a, 0, 1, 3000);
	node_open(&b, 1, 1, WAIT_MS);
	/* The flush meets the conflict, and no write comes after it. */
	fake_forget_path(&lun, 0, 0);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	usleep(3100000); /* the path time-out */
	fake_preempt(&lun, 0);
	lun.host[0].path[0].attention = 0x2a05; /* as the target tells it; asks for a second look */
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	assert_int_equal(a.failed + a.fenced, 0);
	node_close(&a);
	node_close(&b);
}

/* The slot is alive and the key is registered, but somebody has reserved the LUN for himself: that must end. */
static void test_refused_for_good(void **state)
{
	struct node a, b;

	node_open(&a, 0, 1, 1000);
	node_open(&b, 1, 1, WAIT_MS);
	lun.type = CSV_PR_WRITE_EXCLUSIVE;
	lun.holder = &lun.host[1].path[0];
	assert_int_equal(put(&a, 10, 'x', 0), CSV_UNREACH);
	assert_int_equal(a.failed, 1);
	node_close(&a);
	node_close(&b);
}

/* Marked between the two looks: the registration must be given back. */
static enum csv_slot_verdict judge_once(void *arg, const void *block)
{
	struct node *n = arg;

	return n->judged++ ? CSV_VERDICT_FENCED : CSV_VERDICT_ALIVE;
}

/* Safety rules: F2 */
static void test_marked_between(void **state)
{
	struct node a, b;
	struct csv_bdev_guard guard = { .slot_block = SLOT, .judge = judge_once, .arg = &a, .path_timeout_ms = 25000 };

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	guard.pr_key = a.key;
	a.dev->ops->set_guard(a.dev, &guard);
	fake_preempt(&lun, 0);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_FENCED);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
	assert_int_equal(lun.writes, 0);
	node_close(&a);
	node_close(&b);
}

static void dropped(struct csv_io *io, enum csv_err err)
{
	*(atomic_int *)io->arg = 1 + (int)err;
}

/* F2: neither a look nor a registration while a command of ours is under way. */
static void test_waits_for_commands(void **state)
{
	static char buf[FAKE_BLOCK];
	struct iovec iov = { buf, sizeof(buf) };
	atomic_int slow = 0;
	struct csv_io io = {
		.op = CSV_IO_WRITE,
		.off = 30 * FAKE_BLOCK,
		.len = sizeof(buf),
		.iov = &iov,
		.niov = 1,
		.done = dropped,
		.arg = &slow,
	};
	struct writer w;
	struct node a, b;

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	fake_park(&lun, 0);
	csv_bdev_submit(a.dev, &io);
	while (!fake_waiting(&lun, 0))
		usleep(1000);
	/* The first stays in the kernel, the second comes through to a conflict. */
	pthread_mutex_lock(&lun.lock);
	lun.host[0].parked = false;
	pthread_mutex_unlock(&lun.lock);
	fake_preempt(&lun, 0);
	writer_start(&w, &a);
	assert_true(reached(&a.paused, 1));
	usleep(300000); /* time to do it wrongly */
	assert_int_equal(w.done, 0);
	assert_int_equal(a.judged, 0);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
	fake_let_go(&lun, 0);
	assert_int_equal(writer_end(&w), CSV_OK);
	assert_true(reached(&slow, 1) && slow == 1 + CSV_OK);
	assert_int_equal(lun.host[0].registered_while_busy, 0);
	assert_int_equal(lun.host[0].read_while_busy, 0);
	node_close(&a);
	node_close(&b);
}

/* J4: write, the target forgets it, flush. No conflict tells of it, for the reservation is forgotten too. */
static void forgetful_target(bool aptpl)
{
	uint64_t generation;
	struct node a;

	lun.refuse_aptpl = !aptpl;
	node_open(&a, 0, 1, WAIT_MS);
	generation = csv_bdev_generation(a.dev);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_int_equal(csv_bdev_generation(a.dev), generation);
	assert_int_equal(put(&a, 11, 'x', 0), CSV_OK);
	fake_power_cut(&lun);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_true(csv_bdev_generation(a.dev) > generation);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_int_equal(lun.type, TYPE); /* made again (F1) */
	generation = csv_bdev_generation(a.dev);
	assert_int_equal(put(&a, 11, 'x', 0), CSV_OK);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_int_equal(csv_bdev_generation(a.dev), generation);
	assert_int_equal(on_media(11), 'x');
	node_close(&a);
}

static void test_power_cut(void **state)
{
	forgetful_target(false);
}

static void test_power_cut_aptpl(void **state)
{
	forgetful_target(true);
}

/*
 * The power goes between the kernel's write and its flush, and another request asks for the way back first: that
 * registers again, and the key then says nothing about the write.
 */
static void power_cut_in_fua(bool aptpl)
{
	struct writer durable, bad;
	struct node a;

	lun.refuse_aptpl = !aptpl;
	node_open(&a, 0, 1, WAIT_MS);
	fake_park(&lun, 0);
	writer_start_at(&durable, &a, 10, CSV_IO_FUA);
	while (fake_waiting(&lun, 0) < 1)
		usleep(1000);
	writer_start_at(&bad, &a, 12, 0);
	while (fake_waiting(&lun, 0) < 2)
		usleep(1000);
	lun.bad_block = 12;
	lun.cut_in_fua = true;
	fake_let_go(&lun, 0); /* the last comes back first */
	assert_int_equal(writer_end(&durable), CSV_OK);
	assert_int_equal(on_media(10), 'w');
	assert_int_equal(writer_end(&bad), CSV_IO);
	assert_false(lun.cut_in_fua);
	node_close(&a);
}

static void test_power_cut_in_fua(void **state)
{
	power_cut_in_fua(false);
}

static void test_power_cut_in_fua_aptpl(void **state)
{
	power_cut_in_fua(true);
}

/* An I/O error of one block is no matter of the path. */
static void test_bad_block(void **state)
{
	struct node a;

	node_open(&a, 0, 1, WAIT_MS);
	lun.bad_block = 12;
	assert_int_equal(put(&a, 12, 'x', 0), CSV_IO);
	assert_int_equal(put(&a, 13, 'x', CSV_IO_FUA), CSV_OK);
	assert_int_equal(a.failed + a.fenced + a.paused, 0);
	node_close(&a);
}

static void test_path_back(void **state)
{
	struct writer w;
	struct node a;

	node_open(&a, 0, 1, WAIT_MS);
	fake_set_dead(&lun, 0, 0, true);
	writer_start(&w, &a);
	assert_true(reached(&a.paused, 1));
	assert_int_equal(w.done, 0);
	fake_set_dead(&lun, 0, 0, false);
	assert_int_equal(writer_end(&w), CSV_OK);
	assert_true(reached(&a.online, 1));
	assert_int_equal(lun.cache[20][0], 'w');
	node_close(&a);
}

/* The kernel tells of some lost paths by EIO only. */
static void test_path_error_is_eio(void **state)
{
	struct writer w;
	struct node a;

	node_open(&a, 0, 1, WAIT_MS);
	lun.path_error = CSV_IO;
	fake_set_dead(&lun, 0, 0, true);
	writer_start(&w, &a);
	assert_true(reached(&a.paused, 1));
	fake_set_dead(&lun, 0, 0, false);
	assert_int_equal(writer_end(&w), CSV_OK);
	assert_int_equal(lun.cache[20][0], 'w');
	node_close(&a);
}

static void test_path_failed(void **state)
{
	struct csv_pr_status st;
	struct node a;

	node_open(&a, 0, 1, 1500);
	fake_set_dead(&lun, 0, 0, true);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_UNREACH);
	assert_int_equal(a.failed, 1);
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_UNREACH);
	fake_set_dead(&lun, 0, 0, false);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_UNREACH); /* for good */
	assert_int_equal(lun.writes, 0);
	node_close(&a);
}

/* Each check of the path succeeds, and the write fails again. */
static void test_only_writes_lose_the_path(void **state)
{
	struct node a;

	node_open(&a, 0, 1, 1500);
	lun.writes_lose_path = true;
	assert_int_equal(put(&a, 10, 'x', 0), CSV_UNREACH);
	assert_int_equal(a.failed, 1);
	assert_true(a.online <= 1);
	node_close(&a);
}

/* The last request waits for longer than the path timeout, but the LUN answers all the time. */
static void test_slow_queue_is_no_lost_path(void **state)
{
	struct writer w[40];
	const unsigned count = sizeof(w) / sizeof(w[0]);
	struct node a;

	node_open(&a, 0, 1, 4000);
	fake_park(&lun, 0);
	for (unsigned i = 0; i < count; i++) {
		writer_start_at(&w[i], &a, 20 + i, 0);
		while (fake_waiting(&lun, 0) <= i)
			usleep(1000);
	}
	for (unsigned i = 0; i < count; i++) {
		usleep(150000);
		fake_let_one_go(&lun, 0);
		assert_int_equal(writer_end(&w[i]), CSV_OK);
	}
	assert_int_equal(a.paused + a.failed, 0);
	node_close(&a);
}

static void *flush_later(void *arg)
{
	struct node *a = arg;

	return (void *)(uintptr_t)csv_bdev_flush(a->dev);
}

static void *ask_status(void *arg)
{
	struct node *a = arg;
	struct csv_pr_status st;

	return (void *)(uintptr_t)a->dev->ops->pr_status(a->dev, &st);
}

/* The kernel keeps a write for as long as it likes, and somebody else has found out that the path is gone. */
static void test_path_failed_while_kernel_waits(void **state)
{
	struct writer w;
	struct node a;
	pthread_t asker;
	void *res;

	node_open(&a, 0, 1, 1500);
	fake_park(&lun, 0);
	writer_start(&w, &a);
	while (!fake_waiting(&lun, 0))
		usleep(1000);
	fake_set_dead(&lun, 0, 0, true);
	assert_int_equal(pthread_create(&asker, NULL, ask_status, &a), 0);
	assert_true(reached(&a.failed, 1));
	pthread_join(asker, &res);
	assert_int_equal((uintptr_t)res, CSV_UNREACH);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_UNREACH);
	/* What comes back late changes nothing. */
	assert_int_equal(w.done, 0);
	fake_let_go(&lun, 0);
	assert_int_equal(writer_end(&w), CSV_UNREACH);
	assert_int_equal(a.online, 0);
	node_close(&a);
}

/* The command that asks for the key after a flush does not come back: neither does the device's thread. */
static void test_path_failed_while_command_hangs(void **state)
{
	struct node a;
	pthread_t flusher;

	node_open(&a, 0, 1, 1500);
	fake_hang_commands(&lun, true);
	assert_int_equal(pthread_create(&flusher, NULL, flush_later, &a), 0);
	assert_true(reached(&a.failed, 1));
	fake_hang_commands(&lun, false);
	pthread_join(flusher, NULL);
	assert_int_equal(a.online, 0);
	node_close(&a);
}

/* What a clean unmount, or a mount that is not through, still has must not be sent later. */
static void test_no_return_without_guard(void **state)
{
	struct writer w;
	struct node a;

	node_open(&a, 0, 1, WAIT_MS);
	a.dev->ops->set_guard(a.dev, NULL);
	fake_set_dead(&lun, 0, 0, true);
	writer_start(&w, &a);
	for (int ms = 0; ms < 3000 && !w.done; ms++) /* time to wait for the path */
		usleep(1000);
	fake_set_dead(&lun, 0, 0, false);
	assert_int_equal(writer_end(&w), CSV_UNREACH);
	assert_int_equal(lun.writes, 0);
	node_close(&a);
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
	struct csv_bdev_guard guard = { .slot_block = SLOT, .judge = judge_and_go, .path_timeout_ms = WAIT_MS };
	struct node a, b;

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	guard.arg = &a;
	guard.pr_key = a.key;
	a.dev->ops->set_guard(a.dev, &guard);
	fake_preempt(&lun, 0);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_UNREACH);
	assert_int_equal(a.judged, 1);
	assert_int_equal(lun.writes, 0);
	node_close(&a);
	node_close(&b);
}

/* Safety rules: F6 */
static void test_every_path(void **state)
{
	struct node a, b;

	node_open(&b, 1, 1, WAIT_MS);
	node_open(&a, 0, 2, WAIT_MS);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_int_equal(fake_key(&lun, 0, 1), a.key);
	/* One path dies: nothing is noticed. */
	fake_set_dead(&lun, 0, 0, true);
	assert_int_equal(put(&a, 10, 'x', CSV_IO_FUA), CSV_OK);
	assert_int_equal(a.paused, 0);
	/* It comes back without its registration (tgtd): a conflict on it is no fence. */
	fake_forget_path(&lun, 0, 0);
	fake_set_dead(&lun, 0, 0, false);
	assert_int_equal(put(&a, 10, 'y', CSV_IO_FUA), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	/* The fence covers both. */
	mark(0, FENCED);
	assert_int_equal(b.dev->ops->pr_preempt(b.dev, b.key, a.key, TYPE, NULL), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0) | fake_key(&lun, 0, 1), 0);
	assert_int_equal(put(&a, 10, 'z', 0), CSV_FENCED);
	assert_int_equal(lun.cache[10][0], 'y');
	node_close(&a);
	node_close(&b);
}

static void set_not_ready(unsigned n, unsigned path, int asc)
{
	pthread_mutex_lock(&lun.lock);
	lun.host[n].path[path].not_ready = asc;
	pthread_mutex_unlock(&lun.lock);
}

/* The first path is ALUA standby, unavailable or in transition: a mount and a fence use the second. */
static void test_one_path_not_ready(void **state)
{
	static const int codes[] = { 0x040b, 0x040c, 0x040a };
	struct node a = { .key = 0xa0 }, b;
	bool aborted;

	for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
		node_open(&b, 1, 1, WAIT_MS);
		a.dev = fake_open(&lun, 0, 2, true);
		set_not_ready(0, 0, codes[i]);
		assert_int_equal(a.dev->ops->pr_register(a.dev, a.key), CSV_OK);
		assert_int_equal(a.dev->ops->pr_reserve(a.dev, a.key, TYPE), CSV_OK);
		assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, b.key, TYPE, &aborted), CSV_OK);
		assert_int_equal(fake_key(&lun, 1, 0), 0);
		assert_int_equal(put(&a, 10, (char)('a' + i), CSV_IO_FUA), CSV_OK);
		assert_int_equal(on_media(10), 'a' + i);
		node_close(&a);
		node_close(&b);
	}
}

/* The path that commands take has come back without the key: the fence goes through the one that has it. */
static void test_fence_on_registered_path(void **state)
{
	struct node a, b;
	bool aborted;

	node_open(&b, 1, 1, WAIT_MS);
	node_open(&a, 0, 2, WAIT_MS);
	fake_forget_path(&lun, 0, 0);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, b.key, TYPE, &aborted), CSV_OK);
	assert_int_equal(fake_key(&lun, 1, 0), 0);
	node_close(&a);
	node_close(&b);
}

/* A registration that is left tells that the target has forgotten nothing: no fsync need fail (J4). */
/* Safety rules: F6 */
static void test_one_path_forgotten(void **state)
{
	struct node a, b;
	uint64_t generation;

	node_open(&b, 1, 1, WAIT_MS);
	node_open(&a, 0, 2, WAIT_MS);
	generation = csv_bdev_generation(a.dev);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	fake_forget_path(&lun, 0, 0);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK); /* the conflict is the flush's */
	assert_int_equal(on_media(10), 'x');
	fake_forget_path(&lun, 0, 0);
	assert_int_equal(put(&a, 10, 'y', CSV_IO_FUA), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_int_equal(lun.conflicts, 2);
	assert_int_equal(csv_bdev_generation(a.dev), generation);
	/* Neither path has it: the target may have lost its memory, or both have lost their sessions. */
	fake_forget_path(&lun, 0, 0);
	fake_forget_path(&lun, 0, 1);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_true(csv_bdev_generation(a.dev) > generation);
	node_close(&a);
	node_close(&b);
}

/* Safety rules: F3 */
static void test_fence(void **state)
{
	struct csv_pr_status st;
	struct node a, b;
	bool aborted;

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, b.key, TYPE, &aborted), CSV_OK);
	assert_true(aborted);
	assert_int_equal(lun.host[0].resets, 1); /* that answer proves nothing */
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_int_equal(st.nkeys, 1);
	assert_int_equal(st.keys[0], a.key);
	assert_int_equal(st.type, TYPE);
	/* Its key is gone already: its commands may live. */
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, b.key, TYPE, &aborted), CSV_OK);
	assert_int_equal(lun.host[0].resets, 2);
	/* We have lost the duel. */
	fake_preempt(&lun, 0);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, b.key, TYPE, &aborted), CSV_CONFLICT);
	node_close(&a);
	node_close(&b);
}

/* The target has forgotten all keys, and no request has shown it.  Only the slot says who is fenced. */
/* Safety rules: F2 */
static void test_reservation_after_unnoticed_restart(void **state)
{
	struct node a, b;

	lun.refuse_aptpl = true;
	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	mark(1, FENCED);
	fake_power_cut(&lun);
	assert_int_equal(a.dev->ops->pr_reserve(a.dev, a.key, TYPE), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_int_equal(lun.type, TYPE);
	assert_int_equal(b.dev->ops->pr_reserve(b.dev, b.key, TYPE), CSV_FENCED);
	assert_int_equal(fake_key(&lun, 1, 0), 0);
	node_close(&a);
	node_close(&b);
}

/* A session of ours was lost with commands, and the target still has it at another port (lib/scsi/pr.h). */
static void test_end_lost_session(void **state)
{
	struct csv_scsi_port *port = &lun.host[0].path[0].port;
	struct node a;

	node_open(&a, 0, 1, WAIT_MS);
	fake_new_session(&lun, 0, 0);
	assert_int_equal(fake_key(&lun, 2, FAKE_PATHS - 1), a.key);
	lun.refuse_own_key = true;
	assert_int_equal(csv_pr_remove_lost_sessions(port, a.key, TYPE), CSV_OK);
	assert_int_equal(fake_key(&lun, 2, FAKE_PATHS - 1), 0);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_int_equal(lun.host[0].aborts, 1);
	/* Where PREEMPT AND ABORT is refused, PREEMPT removes it. */
	lun.refuse_abort = true;
	fake_new_session(&lun, 0, 0);
	assert_int_equal(csv_pr_remove_lost_sessions(port, a.key, TYPE), CSV_OK);
	assert_int_equal(fake_key(&lun, 2, FAKE_PATHS - 1), 0);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_true(lun.host[0].aborts == 1 && lun.type == TYPE);
	node_close(&a);
}

static void *fence_b(void *arg)
{
	struct node *a = arg;
	bool aborted;

	return (void *)(uintptr_t)a->dev->ops->pr_preempt(a->dev, a->key, 0xa1, TYPE, &aborted);
}

/* The reset would abort our own commands too: it waits for them, and new ones for it. */
/* Safety rules: F3 */
static void test_fence_by_reset(void **state)
{
	struct writer w;
	struct node a, b;
	pthread_t fence;
	void *res;

	lun.refuse_abort = true;
	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	fake_park(&lun, 0);
	writer_start(&w, &a);
	while (!fake_waiting(&lun, 0))
		usleep(1000);
	assert_int_equal(pthread_create(&fence, NULL, fence_b, &a), 0);
	while (fake_key(&lun, 1, 0))
		usleep(1000);
	usleep(100000); /* time to do it wrongly */
	pthread_mutex_lock(&lun.lock);
	assert_int_equal(lun.host[0].resets, 0);
	pthread_mutex_unlock(&lun.lock);
	fake_let_go(&lun, 0);
	pthread_join(fence, &res);
	assert_int_equal((uintptr_t)res, CSV_OK);
	assert_int_equal(lun.host[0].resets, 1);
	assert_int_equal(writer_end(&w), CSV_OK);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	node_close(&a);
	node_close(&b);
}

/* Reservations and the path to them come back together. */
static void test_reservation_waits_for_path(void **state)
{
	struct writer w;
	struct node a, b;
	pthread_t fence;
	void *res;

	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	fake_set_dead(&lun, 0, 0, true);
	assert_int_equal(pthread_create(&fence, NULL, fence_b, &a), 0);
	writer_start(&w, &a);
	assert_true(reached(&a.paused, 1));
	fake_set_dead(&lun, 0, 0, false);
	pthread_join(fence, &res);
	assert_int_equal((uintptr_t)res, CSV_OK);
	assert_int_equal(writer_end(&w), CSV_OK);
	assert_int_equal(fake_key(&lun, 1, 0), 0);
	node_close(&a);
	node_close(&b);
}

static void test_attentions(void **state)
{
	struct csv_pr_status st;
	uint64_t generation;
	struct node a;

	node_open(&a, 0, 1, WAIT_MS);
	generation = csv_bdev_generation(a.dev);
	lun.host[0].path[0].attention = 0x2a03;
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_true(reached(&a.judged, 2));
	assert_int_equal(csv_bdev_generation(a.dev), generation); /* the key is there */
	lun.host[0].path[0].attention = 0x2901;
	assert_int_equal(a.dev->ops->pr_status(a.dev, &st), CSV_OK);
	assert_true(csv_bdev_generation(a.dev) > generation);
	assert_true(reached(&a.judged, 4));
	node_close(&a);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_conflict_alive, setup),
		cmocka_unit_test_setup(test_conflict_fenced, setup),
		cmocka_unit_test_setup(test_conflict_long_ago, setup),
		cmocka_unit_test_setup(test_refused_for_good, setup),
		cmocka_unit_test_setup(test_marked_between, setup),
		cmocka_unit_test_setup(test_waits_for_commands, setup),
		cmocka_unit_test_setup(test_power_cut, setup),
		cmocka_unit_test_setup(test_power_cut_aptpl, setup),
		cmocka_unit_test_setup(test_power_cut_in_fua, setup),
		cmocka_unit_test_setup(test_power_cut_in_fua_aptpl, setup),
		cmocka_unit_test_setup(test_bad_block, setup),
		cmocka_unit_test_setup(test_path_back, setup),
		cmocka_unit_test_setup(test_path_error_is_eio, setup),
		cmocka_unit_test_setup(test_path_failed, setup),
		cmocka_unit_test_setup(test_only_writes_lose_the_path, setup),
		cmocka_unit_test_setup(test_slow_queue_is_no_lost_path, setup),
		cmocka_unit_test_setup(test_path_failed_while_kernel_waits, setup),
		cmocka_unit_test_setup(test_path_failed_while_command_hangs, setup),
		cmocka_unit_test_setup(test_no_return_without_guard, setup),
		cmocka_unit_test_setup(test_guard_goes_on_the_way, setup),
		cmocka_unit_test_setup(test_every_path, setup),
		cmocka_unit_test_setup(test_one_path_forgotten, setup),
		cmocka_unit_test_setup(test_one_path_not_ready, setup),
		cmocka_unit_test_setup(test_fence_on_registered_path, setup),
		cmocka_unit_test_setup(test_fence, setup),
		cmocka_unit_test_setup(test_reservation_after_unnoticed_restart, setup),
		cmocka_unit_test_setup(test_end_lost_session, setup),
		cmocka_unit_test_setup(test_fence_by_reset, setup),
		cmocka_unit_test_setup(test_reservation_waits_for_path, setup),
		cmocka_unit_test_setup(test_attentions, setup),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
