/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A large commit or checkpoint leaves room for guests in the device's queue. */
#include <pthread.h>
#include <unistd.h>

#include "core.h"
#include "lib/bdev/bdev_impl.h"

#define BLOCKS 600u
#define SERVICE_US 200

/* A device that takes some time for each request, so that they pile up. */
static struct {
	struct csv_bdev dev;
	struct csv_io *queue[2 * BLOCKS];
	unsigned count, most_requests, writes;
	uint64_t bytes, most_bytes;
	bool stop;
} slow;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t wake = PTHREAD_COND_INITIALIZER;
static pthread_t server;
static struct core c;
static uint64_t block[BLOCKS];

static void submit(struct csv_bdev *dev, struct csv_io *io)
{
	pthread_mutex_lock(&lock);
	slow.queue[slow.count++] = io;
	slow.bytes += io->len;
	slow.writes += io->op == CSV_IO_WRITE;
	if (slow.most_requests < slow.count)
		slow.most_requests = slow.count;
	if (slow.most_bytes < slow.bytes)
		slow.most_bytes = slow.bytes;
	pthread_cond_signal(&wake);
	pthread_mutex_unlock(&lock);
}

static void *serve(void *arg)
{
	for (;; usleep(SERVICE_US)) {
		struct csv_io *io;

		pthread_mutex_lock(&lock);
		while (!slow.count && !slow.stop)
			pthread_cond_wait(&wake, &lock);
		io = slow.count ? slow.queue[--slow.count] : NULL;
		slow.bytes -= io ? io->len : 0;
		pthread_mutex_unlock(&lock);
		if (!io)
			return NULL;
		csv_bdev_submit(c.mem, io);
	}
}

static int setup(void **state)
{
	static const struct csv_bdev_ops ops = { .name = "slow", .submit = submit };

	core_make(&c, 65536, 4096);
	core_open(&c);
	for (unsigned i = 0; i < BLOCKS; i++)
		block[i] = core_block_new(&c);
	assert_ok(csv_journal_checkpoint(&c.fs));
	memset(&slow, 0, sizeof(slow));
	slow.dev.ops = &ops;
	slow.dev.geo = c.mem->geo;
	c.watch.below = &slow.dev;
	return pthread_create(&server, NULL, serve, NULL);
}

static int teardown(void **state)
{
	core_close(&c);
	pthread_mutex_lock(&lock);
	slow.stop = true;
	pthread_cond_signal(&wake);
	pthread_mutex_unlock(&lock);
	pthread_join(server, NULL);
	core_free(&c);
	return 0;
}

static void write_home(unsigned stride)
{
	for (unsigned i = 0; i < BLOCKS; i += stride)
		core_block_set(&c, block[i], i + 1);
	assert_ok(csv_journal_checkpoint(&c.fs));
	assert_in_range(slow.most_requests, 1, CSV_PACE_REQUESTS);
	assert_in_range(slow.most_bytes, 1, CSV_PACE_BYTES);
	for (unsigned i = 0; i < BLOCKS; i++)
		assert_int_equal(core_home_value(&c, block[i]), i % stride ? 0 : i + 1);
}

static void test_scattered_blocks(void **state)
{
	write_home(2);
}

static void test_neighbours_share_a_request(void **state)
{
	write_home(1);
	assert_in_range(slow.writes, 1, BLOCKS / 8);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_scattered_blocks, setup, teardown),
		cmocka_unit_test_setup_teardown(test_neighbours_share_a_request, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
