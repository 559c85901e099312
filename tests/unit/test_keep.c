/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The device that keeps unflushed writes (J4), over a target that loses its cache. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/bdev_keep.h"
#include "lib/base/env.h"
#include "lib/bdev/iov.h"
#include "lib/scsi/scsi.h"
#include "lib/shm/shm.h"

#define PAGE 4096u
#define SIZE (512 * PAGE)
#define ROOM (32 * PAGE)
#define HELD_MAX 16

#define assert_ok(expr) assert_int_equal((expr), CSV_OK)
#define WAIT_FOR(cond)                                                                                                 \
	for (int ms_ = 0; !(cond); ms_++) {                                                                            \
		assert_true(ms_ < 60000);                                                                              \
		poll(NULL, 0, 1);                                                                                      \
	}

/* ---- the target ------------------------------------------------------------------------------ */

static struct target {
	struct csv_bdev dev;
	pthread_mutex_t lock;
	unsigned char medium[SIZE];
	unsigned char seen[SIZE]; /* the medium with the cache over it */
	bool unreported;	  /* it has lost its cache, and says so at the next flush, as a kernel's disk does */
	struct csv_io *held[HELD_MAX];
	atomic_uint nheld, flushes, lose_at_flush;
	atomic_int hold;	/* this kind of request is held until release(); -1: none */
	atomic_int write_error; /* of every write */
	atomic_bool write_through, unregistered;
} t;

static struct csv_bdev *dev; /* over it */

static void drop_cache(void)
{
	memcpy(t.seen, t.medium, SIZE);
}

static void lose(bool report)
{
	pthread_mutex_lock(&t.lock);
	drop_cache();
	if (report)
		csv_bdev_generation_bump(&t.dev);
	else
		t.unreported = true;
	pthread_mutex_unlock(&t.lock);
}

static void do_flush(void)
{
	if (t.lose_at_flush) {
		t.lose_at_flush--;
		drop_cache();
		t.unreported = true;
	}
	if (t.unreported)
		csv_bdev_generation_bump(&t.dev);
	t.unreported = false;
	memcpy(t.medium, t.seen, SIZE);
	t.flushes++;
}

static void execute(struct csv_io *io)
{
	enum csv_err err = io->op == CSV_IO_WRITE ? (enum csv_err)t.write_error : CSV_OK;

	pthread_mutex_lock(&t.lock);
	if (io->op == CSV_IO_FLUSH)
		do_flush();
	else if (io->op == CSV_IO_READ)
		csv_iov_scatter(io->iov, io->niov, 0, t.seen + io->off, io->len);
	else if (io->op == CSV_IO_DISCARD)
		memset(t.seen + io->off, 0, io->len);
	else if (err == CSV_OK)
		csv_iov_gather(io->iov, io->niov, 0, t.seen + io->off, io->len);
	if (io->op == CSV_IO_WRITE && err == CSV_OK && (t.write_through || io->flags & CSV_IO_FUA))
		memcpy(t.medium + io->off, t.seen + io->off, io->len);
	pthread_mutex_unlock(&t.lock);
	io->done(io, err);
}

static void target_submit(struct csv_bdev *unused, struct csv_io *io)
{
	if ((int)io->op != t.hold) {
		execute(io);
		return;
	}
	pthread_mutex_lock(&t.lock);
	t.held[t.nheld] = io;
	t.nheld++;
	pthread_mutex_unlock(&t.lock);
}

static void release(void)
{
	t.hold = -1;
	while (t.nheld)
		execute(t.held[--t.nheld]);
}

/* MODE SENSE (6), with a block descriptor although none was asked for. */
static enum csv_err target_scsi(struct csv_bdev *unused, struct csv_scsi_cmd *cmd)
{
	uint8_t answer[32] = { [0] = 31, [3] = 8, [12] = 0x88, [13] = 18, [14] = t.write_through ? 0 : 4 };

	memcpy(cmd->data, answer, sizeof(answer));
	cmd->moved = sizeof(answer);
	cmd->status = cmd->cdb[0] == 0x1a && cmd->cdb[2] == 8 && !t.unregistered ? CSV_SAM_GOOD : CSV_SAM_CONFLICT;
	return CSV_OK;
}

static void target_close(struct csv_bdev *unused)
{
	pthread_mutex_destroy(&t.lock);
}

static int start_as(bool write_through, struct csv_keep_config config)
{
	static const struct csv_bdev_ops ops = {
		.name = "target", .submit = target_submit, .scsi = target_scsi, .close = target_close
	};

	memset(&t, 0, sizeof(t));
	memset(t.medium, 'o', SIZE);
	drop_cache();
	t.dev.ops = &ops;
	t.dev.geo = (struct csv_bdev_geometry){ .size = SIZE, .block = 512, .discard = true };
	t.hold = -1;
	t.write_through = write_through;
	pthread_mutex_init(&t.lock, NULL);
	return csv_bdev_keep_as(&t.dev, config, &dev) != CSV_OK;
}

static int start(bool write_through)
{
	return start_as(write_through, (struct csv_keep_config){ ROOM, ROOM });
}

static int with_room_to_grow(void **state)
{
	return csv_shm_create() || start_as(false, (struct csv_keep_config){ ROOM, 4 * ROOM });
}

static int with_nonvolatile_cache(void **state)
{
	return start_as(false, (struct csv_keep_config){ ROOM, ROOM, .nonvolatile = true });
}

static int with_cache(void **state)
{
	return start(false);
}

static int without_cache(void **state)
{
	return start(true);
}

static int stop(void **state)
{
	release();
	csv_bdev_close(dev);
	return 0;
}

/* ---- requests -------------------------------------------------------------------------------- */

struct job {
	struct csv_io io;
	struct iovec iov;
	unsigned char data[PAGE];
	enum csv_err err;
	atomic_bool over;
};

static void job_done(struct csv_io *io, enum csv_err err)
{
	struct job *j = io->arg;

	j->err = err;
	j->over = true;
}

static void begin_as(struct job *j, uint64_t owner, enum csv_io_op op, uint64_t off, size_t len, int byte)
{
	memset(j->data, byte, PAGE);
	j->over = false;
	j->iov = (struct iovec){ j->data, len };
	j->io = (struct csv_io){ .op = op, .off = off, .len = len, .iov = &j->iov, .niov = 1, .done = job_done };
	j->io.arg = j;
	j->io.owner = owner;
	csv_bdev_submit(dev, &j->io);
}

static void begin(struct job *j, enum csv_io_op op, uint64_t off, size_t len, int byte)
{
	begin_as(j, 0, op, off, len, byte);
}

static enum csv_err finish(struct job *j)
{
	WAIT_FOR(j->over);
	return j->err;
}

static enum csv_err put(uint64_t off, size_t len, int byte, unsigned flags)
{
	static unsigned char buf[SIZE];

	memset(buf, byte, len);
	return csv_bdev_write(dev, off, buf, len, flags);
}

static bool all_are(const unsigned char *buf, size_t len, int byte)
{
	return buf[0] == byte && !memcmp(buf, buf + 1, len - 1);
}

static bool reads(uint64_t off, size_t len, int byte)
{
	static unsigned char buf[SIZE];

	return csv_bdev_read(dev, off, buf, len) == CSV_OK && all_are(buf, len, byte);
}

static bool has(const unsigned char *where, uint64_t off, size_t len, int byte)
{
	bool yes;

	pthread_mutex_lock(&t.lock);
	yes = all_are(where + off, len, byte);
	pthread_mutex_unlock(&t.lock);
	return yes;
}

static struct csv_keep_status status(void)
{
	return csv_bdev_keep_status(dev);
}

/* ---- a LUN with a cache ---------------------------------------------------------------------- */

/* Safety rules: J4 */
static void test_sent_again_unasked(void **state)
{
	assert_ok(put(PAGE, 3 * PAGE, 'a', 0));
	assert_ok(put(2 * PAGE - 512, 1024, 'b', 0));
	assert_int_equal(status().kept, 3 * PAGE);
	lose(true);
	WAIT_FOR(status().resent == 3 * PAGE);
	assert_ok(csv_bdev_flush(dev));
	assert_int_equal(status().kept, 0);
	assert_true(has(t.medium, 0, PAGE, 'o'));
	assert_true(has(t.medium, PAGE, PAGE - 512, 'a'));
	assert_true(has(t.medium, 2 * PAGE - 512, 1024, 'b'));
	assert_true(has(t.medium, 2 * PAGE + 512, 2 * PAGE - 512, 'a'));
	assert_int_equal(csv_bdev_generation(dev), 0);
}

static void test_loss_reported_late(void **state)
{
	assert_ok(put(512, 512, 'a', 0));
	lose(false);
	assert_true(reads(512, 512, 'a'));
	assert_true(reads(0, 512, 'o') && reads(1024, 512, 'o'));
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 512, 512, 'a'));
}

/* A read that meets the loss at the target is answered before anything can drop the copies. */
static void test_read_in_flight(void **state)
{
	struct job read, flush;

	assert_ok(put(0, PAGE, 'a', 0));
	t.hold = CSV_IO_READ;
	begin(&read, CSV_IO_READ, 0, PAGE, 0);
	lose(true);
	begin(&flush, CSV_IO_FLUSH, 0, 0, 0);
	assert_false(flush.over);
	release();
	assert_ok(finish(&read));
	assert_true(all_are(read.data, PAGE, 'a'));
	assert_ok(finish(&flush));
}

/* One newer write is in flight at the loss, and one comes while the copies are being sent. */
static void test_newer_writes_win(void **state)
{
	struct job before, during;

	assert_ok(put(0, 2 * PAGE, 'a', 0));
	t.hold = CSV_IO_WRITE;
	begin(&before, CSV_IO_WRITE, 0, PAGE, 'b');
	lose(true);
	t.nheld = 0;
	execute(t.held[0]);
	assert_ok(finish(&before));
	WAIT_FOR(t.nheld == 2); /* the copies, the older one first */
	assert_true(t.held[0]->off == PAGE && t.held[1]->off == 0);
	begin(&during, CSV_IO_WRITE, PAGE, PAGE, 'c');
	assert_int_equal(t.nheld, 2);
	release();
	assert_ok(finish(&during));
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, PAGE, 'b') && has(t.medium, PAGE, PAGE, 'c'));
}

static void test_overlapping_writes_take_turns(void **state)
{
	struct job first, second;

	t.hold = CSV_IO_WRITE;
	begin(&first, CSV_IO_WRITE, 0, PAGE, 'a');
	begin(&second, CSV_IO_WRITE, 512, 512, 'b');
	assert_int_equal(t.nheld, 1);
	release();
	assert_ok(finish(&first));
	assert_ok(finish(&second));
	assert_true(has(t.seen, 512, 512, 'b') && reads(512, 512, 'b'));
}

/* Otherwise a guest that writes one sector again and again would slow down all others. */
static void test_only_overlapping_writes_wait(void **state)
{
	struct job first, second, third, elsewhere;

	t.hold = CSV_IO_WRITE;
	begin(&first, CSV_IO_WRITE, 0, 512, 'a');
	begin(&second, CSV_IO_WRITE, 0, PAGE, 'b');
	begin(&third, CSV_IO_WRITE, 512, 512, 'c');
	begin(&elsewhere, CSV_IO_WRITE, PAGE, PAGE, 'd');
	assert_int_equal(t.nheld, 2);
	assert_int_equal(t.held[1]->off, PAGE);
	release();
	assert_ok(finish(&third));
	assert_ok(finish(&second));
	assert_true(reads(0, 512, 'b') && reads(512, 512, 'c') && reads(PAGE, PAGE, 'd'));
}

/* Safety rules: J4 */
static void test_memory_that_changes_in_flight(void **state)
{
	static unsigned char data[ROOM / 2 - 1024];
	const size_t lengths[] = { 1024, sizeof(data) };

	for (unsigned i = 0; i < 4; i++) {
		size_t len = lengths[i % 2];
		int byte = 'a' + (int)i;
		const struct iovec iov[] = { { memset(data, byte, len), 100 }, { data + 100, len - 100 } };
		struct job j = { .io = { CSV_IO_WRITE, CSV_IO_UNSTABLE | (i < 2 ? 0 : CSV_IO_FUA), 512, len, iov, 2,
					 job_done, &j } };

		t.hold = CSV_IO_WRITE;
		csv_bdev_submit(dev, &j.io);
		WAIT_FOR(t.nheld == 1);
		memset(data, 'x', len);
		release();
		assert_ok(finish(&j));
		assert_true(has(t.seen, 512, len, byte) && reads(512, len, byte) && reads(0, 512, 'o'));
	}
}

static void test_large_copy_is_one_piece_after_small_writes(void **state)
{
	static unsigned char data[8 * PAGE];
	struct job j = { .iov = { data, sizeof(data) } };

	j.io = (struct csv_io){ CSV_IO_WRITE, CSV_IO_UNSTABLE, 0, sizeof(data), &j.iov, 1, job_done, &j };
	for (uint64_t i = 0; i < 40; i++)
		assert_ok(put(i * i % 13 * PAGE, PAGE, 'a', 0));
	assert_ok(csv_bdev_flush(dev));
	t.hold = CSV_IO_WRITE;
	csv_bdev_submit(dev, &j.io);
	assert_int_equal(t.held[0]->niov, 1);
	release();
	assert_ok(finish(&j));
}

static void *rewrite(void *stop)
{
	static unsigned char sector[512];

	while (!*(atomic_bool *)stop && csv_bdev_write(dev, 512, sector, 512, 0) == CSV_OK)
		;
	return NULL;
}

/* A read looks for copies without the lock, while writes to another sector replace their page. */
static void test_read_finds_a_page_that_is_being_replaced(void **state)
{
	atomic_bool stop = false;
	pthread_t writer;
	unsigned wrong = 0;

	assert_ok(put(0, 512, 'a', 0));
	lose(false);
	assert_int_equal(pthread_create(&writer, NULL, rewrite, &stop), 0);
	for (unsigned i = 0; i < 50000; i++)
		wrong += !reads(0, 512, 'a');
	stop = true;
	pthread_join(writer, NULL);
	assert_int_equal(wrong, 0);
}

/* Its pages are filled while it is in flight.  They count only once it has succeeded, and keep their neighbours. */
static void test_large_write(void **state)
{
	static unsigned char data[ROOM / 2 - 1024];
	const uint64_t last = ROOM / 2 - 512;
	struct job j = { .iov = { memset(data, 'b', sizeof(data)), sizeof(data) } };

	j.io = (struct csv_io){ CSV_IO_WRITE, 0, 512, sizeof(data), &j.iov, 1, job_done, &j };
	assert_ok(put(0, PAGE, 'a', 0));
	assert_ok(put(last, 512, 'a', 0));
	t.write_error = CSV_IO;
	for (int i = 0; i < 3; i++) /* more than the pool has, if a failed write kept its pages */
		assert_int_equal(put(512, sizeof(data), 'x', 0), CSV_IO);
	t.write_error = CSV_OK;
	t.hold = CSV_IO_WRITE;
	csv_bdev_submit(dev, &j.io);
	assert_false(j.over);
	assert_true(reads(0, PAGE, 'a') && reads(PAGE, PAGE, 'o'));
	release();
	assert_ok(finish(&j));
	assert_int_equal(status().kept, ROOM / 2);
	memset(data, 'x', sizeof(data));
	lose(true);
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, 512, 'a') && has(t.medium, 512, sizeof(data), 'b') &&
		    has(t.medium, last, 512, 'a'));
}

/* A flush covers only the writes that were answered before it was sent. */
static void test_write_during_flush(void **state)
{
	struct job flush;

	assert_ok(put(0, PAGE, 'a', 0));
	t.hold = CSV_IO_FLUSH;
	begin(&flush, CSV_IO_FLUSH, 0, 0, 0);
	assert_ok(put(PAGE, PAGE, 'b', 0));
	release();
	assert_ok(finish(&flush));
	assert_int_equal(status().kept, PAGE);
}

/* Blocks that were flushed, discarded or written durably may be somebody else's by now. */
static void test_what_is_not_sent_again(void **state)
{
	struct job discard;

	assert_ok(put(0, PAGE, 'a', 0));
	assert_ok(csv_bdev_flush(dev));
	assert_ok(put(PAGE, 3 * PAGE, 'b', 0));
	assert_ok(put(PAGE, PAGE, 'c', CSV_IO_FUA));
	begin(&discard, CSV_IO_DISCARD, 2 * PAGE + 512, SIZE - 2 * PAGE - 512, 0);
	assert_ok(finish(&discard));
	lose(true);
	assert_ok(csv_bdev_flush(dev));
	assert_int_equal(status().resent, 512);
	assert_true(has(t.medium, PAGE, PAGE, 'c') && has(t.medium, 2 * PAGE, 512, 'b'));
}

static void test_stopped(void **state)
{
	assert_ok(put(0, PAGE, 'a', 0));
	csv_bdev_stop(dev);
	lose(true);
	assert_int_equal(csv_bdev_flush(dev), CSV_WITHDRAWN);
	assert_true(has(t.seen, 0, PAGE, 'o'));
}

/* Safety rules: J4 */
static void test_cannot_be_sent_again(void **state)
{
	assert_ok(put(0, PAGE, 'a', 0));
	t.write_error = CSV_IO;
	lose(true);
	for (int i = 0; i < 3; i++) {
		assert_int_equal(csv_bdev_flush(dev), CSV_IO);
		assert_true(reads(0, PAGE, 'a'));
	}
	assert_true(status().had_error);
	t.write_error = CSV_OK;
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, PAGE, 'a'));
}

static void test_loss_at_every_flush(void **state)
{
	assert_ok(put(0, PAGE, 'a', 0));
	t.lose_at_flush = 1000;
	assert_int_equal(csv_bdev_flush(dev), CSV_IO);
	t.lose_at_flush = 10;
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, PAGE, 'a'));
}

/* The flush starts at half; writes go on until memory is full, and then wait for it.  Reads do not. */
static void test_memory_fills(void **state)
{
	struct job write;

	t.hold = CSV_IO_FLUSH;
	assert_ok(put(0, ROOM / 2, 'a', 0));
	assert_ok(put(ROOM / 2, PAGE, 'a', 0));
	WAIT_FOR(t.nheld == 1);
	assert_ok(put(ROOM / 2 + PAGE, ROOM / 2 - PAGE, 'a', 0));
	begin(&write, CSV_IO_WRITE, ROOM, PAGE, 'b');
	assert_true(reads(0, ROOM, 'a'));
	assert_false(write.over);
	assert_int_equal(status().kept, ROOM);
	release();
	assert_ok(finish(&write));
	/* A write that is larger than the memory is durable at once. */
	assert_ok(put(0, SIZE, 'c', 0));
	assert_true(has(t.medium, 0, SIZE, 'c'));
	assert_int_equal(status().kept, 0);
}

static void test_memory_full_and_no_flush(void **state)
{
	enum csv_err err = CSV_OK;
	uint64_t off = 0;

	t.lose_at_flush = 1000000;
	for (; err == CSV_OK; off += PAGE)
		err = put(off, PAGE, 'a', 0);
	assert_int_equal(err, CSV_IO);
	assert_int_equal(off, ROOM + PAGE);
	t.lose_at_flush = 0;
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, ROOM, 'a'));
}

/* Writes page after page from `off` on, until one has to wait.  That one is *j.  Returns how many have not. */
static unsigned stream(struct job *j, uint64_t owner, uint64_t off)
{
	for (unsigned n = 0;; n++) {
		begin_as(j, owner, CSV_IO_WRITE, off + (uint64_t)n * PAGE, PAGE, 's');
		if (!j->over)
			return n;
		assert_ok(j->err);
	}
}

static void test_streams_leave_room_for_a_neighbour(void **state)
{
	struct job first, second, neighbour;

	t.hold = CSV_IO_FLUSH;
	assert_int_equal(stream(&first, 1, 0), ROOM / PAGE * 2 / 3 + 1);
	assert_int_equal(stream(&second, 2, ROOM), 7);
	for (uint64_t owner = 3; owner < 6; owner++) {
		begin_as(&neighbour, owner, CSV_IO_WRITE, owner * ROOM, PAGE, 'n');
		assert_true(neighbour.over);
	}
	WAIT_FOR(t.nheld == 1);
	assert_false(first.over || second.over);
	lose(true);
	release();
	assert_ok(finish(&first));
	assert_ok(finish(&second));
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, 23 * PAGE, 's') && has(t.medium, ROOM, 8 * PAGE, 's'));
	assert_true(has(t.medium, 3 * ROOM, PAGE, 'n'));
}

static void test_share_is_full_and_no_flush(void **state)
{
	struct job write;
	uint64_t off = 0;

	t.lose_at_flush = 1000000;
	do
		begin_as(&write, 1, CSV_IO_WRITE, off++ * PAGE, PAGE, 'a');
	while (finish(&write) == CSV_OK);
	assert_int_equal(write.err, CSV_IO);
	t.lose_at_flush = 0;
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, (off - 1) * PAGE, 'a'));
}

#define WRITERS 4
#define SHARE (SIZE / WRITERS / 4)

static enum csv_err write_as(uint64_t owner, uint64_t off, void *data, size_t len, unsigned flags)
{
	struct job j = { .iov = { data, len } };

	j.io = (struct csv_io){ CSV_IO_WRITE, flags, off, len, &j.iov, 1, job_done, &j, .owner = owner };
	csv_bdev_submit(dev, &j.io);
	while (!j.over)
		poll(NULL, 0, 1);
	return j.err;
}

/* Uses a part of the LUN that is its own, and compares it with a model.  Returns what went wrong. */
static void *random_user(void *arg)
{
	uint64_t base = (uintptr_t)arg * SHARE, rng = 1 + (uintptr_t)arg;
	unsigned char model[SHARE], buf[5 * PAGE];

	memset(model, 'o', SHARE);
	for (int i = 0; i < 1500; i++) {
		size_t len = (1 + csv_rng_next(&rng) % (sizeof(buf) / 512)) * 512;
		size_t off = csv_rng_next(&rng) % ((SHARE - len) / 512 + 1) * 512;
		unsigned what = (unsigned)(csv_rng_next(&rng) % 100);
		bool good = true;

		if (what < 55) {
			for (size_t k = 0; k < len; k += 512)
				memset(model + off + k, (int)(csv_rng_next(&rng) & 0xff), 512);
			good =
			    write_as((uintptr_t)arg, base + off, model + off, len, what < 5 ? CSV_IO_FUA : 0) == CSV_OK;
		} else if (what < 92) {
			good = csv_bdev_read(dev, base + off, buf, len) == CSV_OK && !memcmp(buf, model + off, len);
		} else if (what < 96) {
			good = csv_bdev_flush(dev) == CSV_OK;
			pthread_mutex_lock(&t.lock);
			good = good && !memcmp(t.medium + base, model, SHARE);
			pthread_mutex_unlock(&t.lock);
		} else {
			lose(what & 1);
		}
		if (!good)
			return (void *)(uintptr_t)(what + 1);
	}
	return NULL;
}

static void test_random(void **state)
{
	pthread_t thread[WRITERS];
	void *wrong[WRITERS];

	print_message("seeds 1 to %d\n", WRITERS);
	for (uintptr_t i = 0; i < WRITERS; i++)
		assert_int_equal(pthread_create(&thread[i], NULL, random_user, (void *)i), 0);
	for (int i = 0; i < WRITERS; i++)
		pthread_join(thread[i], &wrong[i]);
	for (int i = 0; i < WRITERS; i++)
		assert_null(wrong[i]);
	assert_true(status().resent > 0);
}

/* ---- a write-through LUN --------------------------------------------------------------------- */

static void test_write_through(void **state)
{
	for (uint64_t off = 0; off < SIZE; off += PAGE)
		assert_ok(put(off, PAGE, 'a', 0));
	assert_int_equal(status().kept, 0);
	assert_int_equal(t.flushes, 0);
	lose(true);
	assert_ok(csv_bdev_flush(dev));
	assert_true(status().write_through && reads(0, SIZE, 'a'));
}

static void begin_unstable(struct job *j, int byte)
{
	*j = (struct job){ .iov = { j->data, PAGE } };
	j->io = (struct csv_io){ CSV_IO_WRITE, CSV_IO_UNSTABLE, 0, PAGE, &j->iov, 1, job_done, j };
	memset(j->data, byte, PAGE);
	t.dev.takes_unstable = true;
	t.hold = CSV_IO_WRITE;
	csv_bdev_submit(dev, &j->io);
	assert_int_equal(t.nheld, 1);
}

/* Safety rules: F9 */
static void test_guests_write_is_not_copied(void **state)
{
	struct job j;

	begin_unstable(&j, 'a');
	assert_ptr_equal(t.held[0]->iov->iov_base, j.data);
	assert_true(t.held[0]->flags & CSV_IO_FINAL);
	release();
	assert_ok(finish(&j));
	assert_int_equal(status().kept, 0);
	assert_ok(csv_bdev_flush(dev));
	assert_int_equal(t.flushes, 1);
}

/* The LUN has got 'a', and the guest's memory says 'b' when the write turns out to need a copy. */
/* Safety rules: J4 */
static void test_guests_write_needs_a_copy_after_all(void **state)
{
	struct job j;

	begin_unstable(&j, 'a');
	t.write_through = false;
	lose(true);
	memset(t.seen, 'a', PAGE);
	memset(j.data, 'b', PAGE);
	t.nheld = 0;
	t.held[0]->done(t.held[0], CSV_OK);
	WAIT_FOR(t.nheld == 1);
	assert_false(j.over);
	memset(j.data, 'c', PAGE);
	release();
	assert_ok(finish(&j));
	assert_true(has(t.seen, 0, PAGE, 'b') && reads(0, PAGE, 'b'));
	lose(true);
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, PAGE, 'b'));
}

static void test_nonvolatile_cache_outlasts_an_outage(void **state)
{
	assert_ok(put(0, ROOM / 2, 'a', 0));
	assert_int_equal(status().kept, 0);
	csv_bdev_generation_bump(&t.dev);
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, ROOM / 2, 'a'));
	assert_int_equal(t.dev.cache_mode, CSV_CACHE_ON); /* a kernel disk still sends its own flushes */
}

static void test_cache_switched_on(void **state)
{
	t.write_through = false;
	assert_ok(put(0, PAGE, 'a', 0));
	WAIT_FOR(has(t.medium, 0, PAGE, 'a')); /* noticed, and flushed */
	assert_ok(csv_bdev_flush(dev));
	assert_ok(put(0, PAGE, 'b', 0));
	lose(true);
	assert_ok(csv_bdev_flush(dev));
	assert_true(has(t.medium, 0, PAGE, 'b'));
}

/* A kernel disk does not pass this flush on until csvfs knows of the cache. */
static void test_cache_switched_on_between_flushes(void **state)
{
	t.dev.drops_flushes = true;
	t.write_through = false;
	assert_ok(put(0, PAGE, 'a', 0));
	assert_ok(csv_bdev_flush(dev));
	WAIT_FOR(!status().write_through && t.flushes == 2);
}

/* The loss comes before csvfs knows of the cache.  It must not go unnoticed. */
static void lose_after_dropped(unsigned flags)
{
	t.dev.drops_flushes = true;
	t.unregistered = true; /* no answer confirms the write meanwhile */
	assert_ok(put(0, PAGE, 'a', flags));
	if (!flags)
		assert_ok(csv_bdev_flush(dev));
	t.write_through = false;
	lose(true);
	t.unregistered = false;
	WAIT_FOR(status().lost);
	assert_int_equal(csv_bdev_flush(dev), CSV_IO);
}

static void test_loss_after_a_dropped_flush(void **state)
{
	lose_after_dropped(0);
}

static void test_loss_after_a_dropped_fua(void **state)
{
	lose_after_dropped(CSV_IO_FUA);
}

/* Nothing is unconfirmed when the LUN comes back with a cache, so no harm is done. */
static void test_back_with_cache(void **state)
{
	assert_ok(put(0, PAGE, 'a', 0));
	assert_ok(csv_bdev_flush(dev));
	t.write_through = false;
	lose(true);
	assert_ok(put(0, PAGE, 'b', 0));
	assert_int_equal(status().kept, PAGE);
	assert_ok(csv_bdev_flush(dev));
	t.write_through = true;
	lose(true);
	assert_ok(put(0, PAGE, 'c', 0));
	assert_int_equal(status().kept, 0);
}

/* A LUN that others have reserved does not answer until this host has registered again.  That is no loss. */
static void test_no_answer_for_a_while(void **state)
{
	t.unregistered = true;
	assert_ok(put(0, PAGE, 'a', 0));
	lose(true);
	assert_ok(put(PAGE, PAGE, 'b', 0));
	assert_int_equal(status().kept, PAGE);
	t.unregistered = false;
	WAIT_FOR(csv_bdev_flush(dev) == CSV_OK && put(PAGE, PAGE, 'c', 0) == CSV_OK && status().kept == 0);
	assert_true(reads(0, PAGE, 'a'));
}

static void test_cache_switched_on_and_lost(void **state)
{
	t.hold = CSV_IO_FLUSH; /* even if the change is noticed first, its flush comes too late */
	t.write_through = false;
	assert_ok(put(0, PAGE, 'a', 0));
	WAIT_FOR(t.nheld == 1);
	lose(true);
	release();
	for (int i = 0; i < 3; i++)
		assert_int_equal(csv_bdev_flush(dev), CSV_IO);
	assert_false(reads(0, PAGE, 'o'));
	assert_true(status().lost);
}

/* ---- a crash of the process (C3) ------------------------------------------------------------- */

static void restart(void)
{
	csv_bdev_close(dev);
	pthread_mutex_init(&t.lock, NULL);
	csv_bdev_inherit((struct csv_bdev_access){ .crashed = true });
	assert_ok(csv_bdev_keep(&t.dev, ROOM, &dev));
	csv_bdev_inherit((struct csv_bdev_access){ 0 });
}

static int shared_with_cache(void **state)
{
	return csv_shm_create() || start(false);
}

static int shared_without_cache(void **state)
{
	return csv_shm_create() || start(true);
}

/* Nothing is sent before the successor has checked its slot, not even after a reported loss. */
/* Safety rules: C3 */
static void test_successor_sends_the_copies(void **state)
{
	assert_ok(put(0, 2 * PAGE, 'a', 0));
	assert_ok(put(512, 512, 'b', 0));
	restart();
	restart();
	lose(true);
	assert_true(reads(512, 512, 'b'));
	assert_true(has(t.seen, 0, 2 * PAGE, 'o'));
	assert_ok(csv_bdev_take_over(dev));
	assert_true(has(t.medium, 0, 512, 'a') && has(t.medium, 512, 512, 'b') && has(t.medium, 1024, PAGE, 'a'));
	restart();
	assert_int_equal(status().kept, 0);
}

/* The successor is given less memory, as after the host has lost some. */
/* Safety rules: C3 */
static void test_successor_inherits_a_grown_budget(void **state)
{
	struct job flush;

	while (status().budget < 4 * ROOM) {
		t.hold = CSV_IO_FLUSH;
		begin(&flush, CSV_IO_FLUSH, 0, 0, 0);
		for (int i = 0; i < 3; i++)
			assert_ok(put(0, ROOM / 4, 'x', 0));
		release();
		assert_ok(finish(&flush));
	}
	assert_ok(csv_bdev_flush(dev));
	for (uint64_t off = 0; off < 2 * ROOM; off += PAGE)
		assert_ok(put(off, PAGE, 'a', 0));
	restart();
	assert_int_equal(status().kept, 2 * ROOM);
	lose(true);
	assert_ok(csv_bdev_take_over(dev));
	assert_true(has(t.medium, 0, 2 * ROOM, 'a'));
	assert_int_equal(status().budget, ROOM);
}

/* A flush would drop the copies, which have not been sent. */
static void test_no_flush_before_the_take_over(void **state)
{
	assert_ok(put(0, PAGE, 'a', 0));
	restart();
	lose(true);
	assert_int_equal(csv_bdev_flush(dev), CSV_IO);
	assert_ok(csv_bdev_take_over(dev));
	assert_true(has(t.medium, 0, PAGE, 'a'));
}

static void test_successor_on_a_write_through_lun(void **state)
{
	assert_ok(put(0, PAGE, 'a', 0));
	restart();
	assert_ok(csv_bdev_take_over(dev));
	assert_true(reads(0, PAGE, 'a'));
}

/* The LUN is asked once a second, so the write comes after its last answer. */
/* Safety rules: C3 */
static void test_successor_finds_a_cache(void **state)
{
	t.unregistered = true;
	assert_ok(put(0, PAGE, 'a', 0));
	t.write_through = false;
	restart();
	t.unregistered = false;
	assert_int_equal(csv_bdev_take_over(dev), CSV_IO);
	assert_true(status().lost);
}

#define CACHED(test) cmocka_unit_test_setup_teardown(test, with_cache, stop)
#define UNCACHED(test) cmocka_unit_test_setup_teardown(test, without_cache, stop)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CACHED(test_sent_again_unasked),
		CACHED(test_loss_reported_late),
		CACHED(test_read_in_flight),
		CACHED(test_newer_writes_win),
		CACHED(test_overlapping_writes_take_turns),
		CACHED(test_only_overlapping_writes_wait),
		CACHED(test_memory_that_changes_in_flight),
		CACHED(test_read_finds_a_page_that_is_being_replaced),
		CACHED(test_large_write),
		CACHED(test_large_copy_is_one_piece_after_small_writes),
		CACHED(test_write_during_flush),
		CACHED(test_what_is_not_sent_again),
		CACHED(test_stopped),
		CACHED(test_cannot_be_sent_again),
		CACHED(test_loss_at_every_flush),
		CACHED(test_memory_fills),
		CACHED(test_memory_full_and_no_flush),
		CACHED(test_streams_leave_room_for_a_neighbour),
		CACHED(test_share_is_full_and_no_flush),
		CACHED(test_random),
		UNCACHED(test_write_through),
		UNCACHED(test_memory_that_changes_in_flight),
		UNCACHED(test_guests_write_is_not_copied),
		UNCACHED(test_guests_write_needs_a_copy_after_all),
		cmocka_unit_test_setup_teardown(test_guests_write_is_not_copied, with_nonvolatile_cache, stop),
		cmocka_unit_test_setup_teardown(test_nonvolatile_cache_outlasts_an_outage, with_nonvolatile_cache,
						stop),
		UNCACHED(test_cache_switched_on),
		UNCACHED(test_cache_switched_on_between_flushes),
		UNCACHED(test_loss_after_a_dropped_flush),
		UNCACHED(test_loss_after_a_dropped_fua),
		UNCACHED(test_back_with_cache),
		UNCACHED(test_no_answer_for_a_while),
		UNCACHED(test_cache_switched_on_and_lost),
		cmocka_unit_test_setup_teardown(test_successor_sends_the_copies, shared_with_cache, stop),
		cmocka_unit_test_setup_teardown(test_successor_inherits_a_grown_budget, with_room_to_grow, stop),
		cmocka_unit_test_setup_teardown(test_no_flush_before_the_take_over, shared_with_cache, stop),
		cmocka_unit_test_setup_teardown(test_successor_on_a_write_through_lun, shared_without_cache, stop),
		cmocka_unit_test_setup_teardown(test_successor_finds_a_cache, shared_without_cache, stop),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
