/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: F3, F6, F9 */
/* A kernel disk whose paths fail, come and go, or lead to another LUN, while the kernel reports no error. */
#include <sys/sysmacros.h>

#include "lib/bdev/bdev_keep.h"
#include "tests/unit/disk_rig.h"

#define DATA 10u
#define FENCE_WAIT_MS 300u

static struct node a;
static struct fake_host *const host = &lun.host[0];

struct write {
	struct csv_io io;
	struct iovec vec;
	char data[FAKE_BLOCK];
	atomic_int done;
	uint64_t done_ms;
};

static void write_done(struct csv_io *io, enum csv_err err)
{
	struct write *w = io->arg;

	w->done_ms = csv_mono_ms();
	w->done = err == CSV_OK ? 1 : 2;
}

static void begin_with(struct write *w, enum csv_io_op op, unsigned flags)
{
	*w = (struct write){ .vec = { w->data, FAKE_BLOCK } };
	w->io = (struct csv_io){
		.op = op, .off = DATA * FAKE_BLOCK, .len = FAKE_BLOCK, .iov = &w->vec, .niov = 1, .arg = w
	};
	w->io.done = write_done;
	w->io.flags = flags;
	memset(w->data, 'w', FAKE_BLOCK);
	csv_bdev_submit(a.dev, &w->io);
}

static void begin(struct write *w, enum csv_io_op op)
{
	begin_with(w, op, 0);
}

static void begin_write(struct write *w)
{
	begin(w, CSV_IO_WRITE);
}

#define LOCKED(statement)                                                                                              \
	({                                                                                                             \
		pthread_mutex_lock(&lun.lock);                                                                         \
		__auto_type result_ = (statement);                                                                     \
		pthread_mutex_unlock(&lun.lock);                                                                       \
		result_;                                                                                               \
	})

#define AWAIT(condition)                                                                                               \
	do {                                                                                                           \
		for (int waited_ = 0; !LOCKED(condition); waited_++) {                                                 \
			assert_true(waited_ < WAIT_MS);                                                                \
			usleep(1000);                                                                                  \
		}                                                                                                      \
	} while (0)

static void open_with(unsigned npaths, bool iscsi)
{
	lun.surveyed = true;
	lun.iscsi = iscsi;
	lun.serial = 'A';
	node_open(&a, 0, npaths, WAIT_MS);
	a.fence_wait_ms = FENCE_WAIT_MS;
	node_guard(&a, WAIT_MS);
}

/* The kernel holds a write, loses a path, and then reports success.  Returns how long the acknowledgement took. */
static uint64_t lose_path_under_a_write(unsigned lost, unsigned carried, bool connection_ends)
{
	struct write w;
	uint64_t ended;

	fake_park(&lun, 0);
	begin_write(&w);
	AWAIT(host->nwaiting == 1);
	pthread_mutex_lock(&lun.lock);
	host->path[carried].writes++;
	host->path[lost].dead = true;
	host->path[lost].failures++;
	if (connection_ends)
		host->path[lost].connection = 0;
	pthread_mutex_unlock(&lun.lock);
	ended = csv_mono_ms();
	fake_let_go(&lun, 0);
	assert_true(reached(&w.done, 1));
	assert_int_equal(w.done, 1);
	return w.done_ms - ended;
}

static void test_repeated_write_waits_for_its_first_copy(void **state)
{
	open_with(2, true);
	assert_true(lose_path_under_a_write(0, 0, true) >= FENCE_WAIT_MS);
	assert_int_equal(host->resets, 1);
	assert_int_equal(fake_key(&lun, 0, 0), 0); /* what its connection delivers later is refused */
	assert_int_equal(fake_key(&lun, 0, 1), a.key);
	node_close(&a);
}

static void test_other_transports_wait_without_a_reset(void **state)
{
	open_with(2, false);
	assert_true(lose_path_under_a_write(0, 0, false) >= FENCE_WAIT_MS);
	assert_int_equal(host->resets, 0);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
	node_close(&a);
}

static void test_loss_of_an_unused_path_delays_nothing(void **state)
{
	open_with(2, true);
	lose_path_under_a_write(1, 0, true);
	assert_int_equal(a.judged + a.paused + host->resets, 0);
	node_close(&a);
}

/* As after a timeout that another host's reset has caused. */
static void test_failure_in_a_standing_connection_delays_nothing(void **state)
{
	open_with(2, true);
	lose_path_under_a_write(0, 0, false);
	assert_int_equal(a.judged + a.paused + host->resets, 0);
	node_close(&a);
}

static void test_single_path_that_logs_in_again(void **state)
{
	struct write w;

	open_with(1, true);
	fake_park(&lun, 0);
	begin_write(&w);
	AWAIT(host->nwaiting == 1);
	LOCKED(host->path[0].connection++);
	usleep(600 * 1000); /* the login */
	LOCKED(host->path[0].writes++);
	fake_let_go(&lun, 0);
	assert_true(reached(&w.done, 1));
	assert_int_equal(host->resets, 1);
	node_close(&a);
}

static void test_paths_are_registered_and_removed(void **state)
{
	open_with(2, true);
	LOCKED(host->npaths = 1);
	AWAIT(host->path[1].key == 0);
	LOCKED(host->npaths = 2);
	AWAIT(host->path[1].key == a.key);
	assert_int_equal(put(&a, DATA, 'x', 0), CSV_OK);

	/* The kernel uses a path before the watch has seen it. */
	fake_forget_path(&lun, 0, 0);
	assert_int_equal(put(&a, DATA, 'y', CSV_IO_FUA), CSV_OK);
	assert_int_equal(on_media(DATA), 'y');
	assert_int_equal(host->resets, 0);

	fake_set_dead(&lun, 0, 1, true);
	a.dev->ops->set_guard(a.dev, NULL);
	assert_int_equal(a.dev->ops->pr_register(a.dev, 0), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0) | fake_key(&lun, 0, 1), 0);
	node_close(&a);
}

/* *part of the identity is 'A', and differs meanwhile. */
static void write_after_swap(unsigned idle_ms, char *part)
{
	struct write w;
	unsigned writes;

	open_with(1, true);
	writes = LOCKED(lun.writes);
	LOCKED(*part = 'B');
	usleep(idle_ms * 1000);
	begin_write(&w);
	assert_true(reached(&a.paused, 1));
	assert_int_equal(LOCKED(lun.writes), writes);
	assert_int_equal(w.done + a.judged, 0);
	LOCKED(*part = 'A');
	assert_true(reached(&w.done, 1));
	assert_int_equal(w.done, 1);
	assert_int_equal(LOCKED(lun.writes), writes + 1);
	node_close(&a);
}

static void test_first_write_after_idleness_waits_for_the_right_lun(void **state)
{
	lun.name = 'A';
	write_after_swap(CSV_GUARD_IDLE_MS + 50, &lun.serial);
	setup(state);
	lun.name = 'A';
	write_after_swap(CSV_GUARD_GAP_MS, &lun.name);
	setup(state);
	write_after_swap(CSV_GUARD_GAP_MS, &lun.serial);
}

/* The kernel takes the unit attention and repeats the request, which only its count of errors shows. */
static void test_request_that_another_lun_has_answered_is_sent_again(void **state)
{
	for (int reads = 0; reads < 2; reads++) {
		struct write w;

		setup(state);
		open_with(2, true);
		fake_park(&lun, 0);
		begin(&w, reads ? CSV_IO_READ : CSV_IO_WRITE);
		AWAIT(host->nwaiting == 1);
		LOCKED(lun.serial = 'B');
		LOCKED(host->path[1].errors++);
		fake_let_go(&lun, 0);
		assert_int_equal(w.done, 0);
		assert_true(reached(&a.paused, 1));
		LOCKED(lun.cache[DATA][0] = 'r');
		LOCKED(lun.serial = 'A');
		assert_true(reached(&w.done, 1));
		assert_int_equal(w.done, 1);
		assert_int_equal(w.data[0], reads ? 'r' : 'w');
		assert_int_equal(LOCKED(lun.cache[DATA][0]), reads ? 'r' : 'w');
		assert_int_equal(host->resets, 0);
		node_close(&a);
	}
}

/* The check passes, the request is delayed on its way, and the target reports nothing. */
static void test_late_answer_counts_only_from_the_right_lun(void **state)
{
	for (int swapped = 0; swapped < 2; swapped++) {
		struct write w;
		unsigned writes;

		setup(state);
		open_with(1, true);
		writes = LOCKED(lun.writes);
		fake_park(&lun, 0);
		begin_write(&w);
		AWAIT(host->nwaiting == 1);
		LOCKED(lun.serial = swapped ? 'B' : 'A');
		usleep(CSV_GUARD_IDLE_MS * 1000);
		fake_let_go(&lun, 0);
		if (swapped) {
			assert_int_equal(w.done, 0);
			assert_true(reached(&a.paused, 1));
			assert_int_equal(w.done, 0);
			LOCKED(lun.serial = 'A');
		}
		assert_true(reached(&w.done, 1));
		assert_int_equal(w.done, 1);
		assert_int_equal(LOCKED(lun.writes), writes + 1 + swapped);
		node_close(&a);
	}
}

/* A mount whose first check has taken so long that no prompt answer after it is late. */
static void open_kept(void)
{
	struct write w;

	lun.name = 'A';
	open_with(1, true);
	a.dev->geo.fua = true;
	assert_int_equal(csv_bdev_keep(a.dev, CSV_KEEP_TOOL_BYTES, &a.dev), CSV_OK);
	fake_hang_commands(&lun, true);
	usleep(CSV_GUARD_GAP_MS * 1000);
	begin(&w, CSV_IO_DISCARD);
	usleep(20 * 1000);
	fake_hang_commands(&lun, false);
	assert_true(reached(&w.done, 1));
}

/*
 * The LUN is swapped between a check and its request, and back after the answer.  The other one has the same key.  No
 * request follows NEVER_FLUSHED before the swap back.
 */
static void test_swap_without_a_pause_loses_no_write(void **state)
{
	enum { FLUSHED, FUA, WRITE_THROUGH, NEVER_FLUSHED };

	for (int kind = FLUSHED; kind <= NEVER_FLUSHED; kind++) {
		bool has_copy = kind == FLUSHED || kind == NEVER_FLUSHED;
		struct write w;

		setup(state);
		lun.write_through = kind == WRITE_THROUGH;
		open_kept();
		fake_park(&lun, 0);
		begin_with(&w, CSV_IO_WRITE, kind == FUA ? CSV_IO_FUA : 0);
		AWAIT(host->nwaiting == 1);
		LOCKED(lun.name = 'B');
		fake_let_go(&lun, 0);
		if (kind == FLUSHED && w.done)
			begin(&w, CSV_IO_FLUSH);
		assert_true(reached(&a.paused, 1));
		assert_true(kind == NEVER_FLUSHED || !w.done);
		LOCKED(lun.cache[DATA][0] = lun.media[DATA][0] = 0);
		LOCKED(lun.name = 'A');
		assert_true(reached(&w.done, 1));
		assert_int_equal(w.done, 1);
		if (has_copy)
			assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
		assert_int_equal(LOCKED(lun.cache[DATA][0]), 'w');
		node_close(&a);
	}
}

/* Returns when the LUN has been swapped under a read whose answer was not late, and so has been passed on. */
static void read_from_another_lun(bool reported)
{
	for (;;) {
		struct write w;

		setup(NULL);
		open_kept();
		fake_park(&lun, 0);
		begin(&w, CSV_IO_READ);
		AWAIT(host->nwaiting == 1);
		fake_hang_commands(&lun, true);
		fake_let_go(&lun, 0);
		LOCKED(lun.name = w.done ? 'B' : 'A');
		LOCKED(host->path[0].errors += reported);
		if (w.done)
			break;
		fake_hang_commands(&lun, false);
		assert_true(reached(&w.done, 1));
		node_close(&a);
	}
	fake_hang_commands(&lun, false);
}

/* Whoever has got another LUN's data may write what follows from it, so the mount cannot go on. */
static void test_read_before_a_silent_swap_fails_the_mount(void **state)
{
	unsigned writes;

	read_from_another_lun(false);
	assert_true(reached(&a.failed, 1));
	writes = LOCKED(lun.writes);
	LOCKED(lun.name = 'A');
	assert_int_not_equal(put(&a, DATA, 'x', CSV_IO_FUA), CSV_OK);
	assert_int_equal(LOCKED(lun.writes), writes);
	node_close(&a);

	/* The read would have got the report if it had come after the swap. */
	read_from_another_lun(true);
	assert_true(reached(&a.paused, 1));
	LOCKED(lun.name = 'A');
	assert_int_equal(put(&a, DATA, 'x', CSV_IO_FUA), CSV_OK);
	node_close(&a);
}

/* As on a LUN that reports a recovered error for each command. */
static void test_errors_that_go_on_hold_no_request_for_ever(void **state)
{
	struct write w;

	open_with(1, true);
	fake_park(&lun, 0);
	begin_write(&w);
	for (int sent = 0; sent <= DISK_IO_TRIES; sent++) {
		AWAIT(host->nwaiting == 1);
		LOCKED(host->path[0].errors++);
		fake_let_one_go(&lun, 0);
	}
	assert_true(reached(&w.done, 1));
	assert_int_equal(w.done, 1);
	assert_int_equal(a.paused, 0);
	fake_let_go(&lun, 0);
	node_close(&a);
}

static void test_status_of_dm_multipath(void **state)
{
	struct disk_path_facts p[DISK_PATHS];

	assert_int_equal(csv_multipath_parse("2 0 0 0 2 1 A 0 1 2 8:16 F 3 0 1 E 0 1 2 65:160 A 0 0 1 ", p), 2);
	assert_true(p[0].rdev == makedev(8, 16) && !p[0].active && p[0].failures == 3);
	assert_true(p[1].rdev == makedev(65, 160) && p[1].active && p[1].failures == 0);
	assert_int_equal(csv_multipath_parse("2 0 0 0 0 0 ", p), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_repeated_write_waits_for_its_first_copy, setup),
		cmocka_unit_test_setup(test_other_transports_wait_without_a_reset, setup),
		cmocka_unit_test_setup(test_loss_of_an_unused_path_delays_nothing, setup),
		cmocka_unit_test_setup(test_failure_in_a_standing_connection_delays_nothing, setup),
		cmocka_unit_test_setup(test_single_path_that_logs_in_again, setup),
		cmocka_unit_test_setup(test_paths_are_registered_and_removed, setup),
		cmocka_unit_test_setup(test_first_write_after_idleness_waits_for_the_right_lun, setup),
		cmocka_unit_test(test_request_that_another_lun_has_answered_is_sent_again),
		cmocka_unit_test(test_late_answer_counts_only_from_the_right_lun),
		cmocka_unit_test(test_swap_without_a_pause_loses_no_write),
		cmocka_unit_test(test_read_before_a_silent_swap_fails_the_mount),
		cmocka_unit_test_setup(test_errors_that_go_on_hold_no_request_for_ever, setup),
		cmocka_unit_test(test_status_of_dm_multipath),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
