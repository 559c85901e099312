/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Paths on which a login succeeds and requests do not: the device must leave them, or pause and time out. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "lib/bdev/iscsi_impl.h"
#include "tests/unit/iscsi_rig.h"
#include "tests/unit/proxy.h"

#define OWN_PORT 3262 /* the node's direct path; the relay uses another portal */
#define OWN_LUN "iscsi://127.0.0.1:3262/" TGT_IQN "/1"
#define WAIT_MS 100000
#define SHORT_PATH_MS 6000
#define DATA (500 * BLOCK)

/* Frames with one block pass, so that the slot can be read. */
#define DROP_WRITES "tcp dport 3262 meta length > 6000 drop"
#define DROP_READS "tcp sport 3262 meta length > 6000 drop"
#define RESET_WRITES "tcp dport 3262 meta length > 6000 reject with tcp reset"

static struct csv_relay_server *server;
static struct csv_relay relay = { .node = "relay" };

static unsigned portals(void *arg, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	csv_tcp_address("127.0.0.1", 3260, list[0]);
	return 1;
}

static void report(void *arg, const char *client, const char *portal)
{
}

/* The test has a network namespace of its own (tgt.h). */
static void set_fault(const char *rule)
{
	char command[256];

	snprintf(command, sizeof(command),
		 "nft 'flush ruleset; table ip t { chain c { type filter hook input priority 0; %s; }; }'", rule);
	assert_int_equal(system(command), 0);
}

static void mend(void)
{
	set_fault("accept");
}

static int setup(void **state)
{
	const struct csv_relay_owner owner = { .portals = portals, .report = report };
	unsigned port = 0;

	assert_true(rig_possible);
	rig_setup(state);
	mend();
	tgt_portal(OWN_PORT, true);
	assert_int_equal(csv_relay_start("127.0.0.1", &port, &owner, &server), 0);
	csv_relay_new_secret(server, relay.secret);
	csv_tcp_address("127.0.0.1", port, relay.address);
	return 0;
}

static int teardown(void **state)
{
	proxy_stop();
	csv_relay_stop(server);
	return rig_teardown(state);
}

static enum csv_err write_and_read(struct node *n, uint64_t seed)
{
	static uint64_t written[4096], read[4096];
	enum csv_err err;

	fill(written, sizeof(written), seed);
	err = csv_bdev_write(n->dev, DATA, written, sizeof(written), 0);
	if (err == CSV_OK)
		err = csv_bdev_read(n->dev, DATA, read, sizeof(read));
	if (err == CSV_OK)
		assert_memory_equal(read, written, sizeof(read));
	return err;
}

static void redirects_until_mended(const char *fault)
{
	struct node a;
	int pauses, returns;

	node_open_at(&a, OWN_LUN, 0xa, CSV_PATH_MS);
	a.relay = &relay;
	node_guard(&a, CSV_PATH_MS);
	set_fault(fault);
	assert_int_equal(write_and_read(&a, 1), CSV_OK);
	wait_until(&a.redirected, 1, WAIT_MS);
	pauses = a.paused;
	usleep(3 * CSV_GUARD_HOLD_MIN_MS * 1000); /* time for a return that must not happen */
	assert_int_equal(a.paused, pauses);
	returns = a.online;
	mend();
	wait_until(&a.online, returns + 1, WAIT_MS);
	assert_int_equal(write_and_read(&a, 2), CSV_OK);
	assert_int_equal(a.redirected, 1);
	node_close(&a);
}

static void test_large_writes_are_dropped(void **state)
{
	redirects_until_mended(DROP_WRITES);
}

static void test_large_reads_are_dropped(void **state)
{
	redirects_until_mended(DROP_READS);
}

static void test_large_writes_end_the_connection(void **state)
{
	redirects_until_mended(RESET_WRITES);
}

/* Returns how often the device was online again. */
static int times_out(const char *fault)
{
	struct node a;

	node_open_at(&a, OWN_LUN, 0xa, SHORT_PATH_MS);
	set_fault(fault);
	assert_int_equal(write_and_read(&a, 1), CSV_UNREACH);
	assert_int_equal(a.failed, 1);
	node_close(&a);
	return a.online;
}

static void test_dropped_frames_time_out(void **state)
{
	assert_int_equal(times_out(DROP_WRITES), 0);
}

/* The first lost connection looks like any other. */
static void test_lost_connections_time_out(void **state)
{
	assert_true(times_out(RESET_WRITES) <= 1);
}

/* The portal answers everything but writes. */
static void test_ignored_write_takes_the_next_portal(void **state)
{
	struct node a;

	proxy_start();
	node_open_at(&a, PROXY_LUN, 0xa, CSV_PATH_MS);
	proxy("hold %d ops=0x8a", PROXY_A);
	assert_int_equal(write_and_read(&a, 1), CSV_OK);
	assert_int_equal(proxy("hits %d", PROXY_A), 1);
	wait_until(&a.online, 1, WAIT_MS);
	node_close(&a);
}

/* Another host's reset ends a write without an answer, and the next command gets the unit attention. */
/* Safety rules: F10 */
static void test_cleared_write_is_sent_again_in_its_session(void **state)
{
	static char block[BLOCK], other[BLOCK];
	struct csv_bdev_batch *batch;
	struct node a;

	proxy_start();
	node_open_at(&a, PROXY_A_LUN, 0xa, CSV_PATH_MS);
	proxy("hold %d ops=0x8a count=1", PROXY_A);
	proxy("answer %d ops=0x88 count=1 status=2 sense=7206290300000000", PROXY_A);
	fill(block, BLOCK, 1);
	assert_int_equal(csv_bdev_batch_begin(a.dev, &batch), CSV_OK);
	csv_bdev_batch_write(batch, DATA, block, BLOCK, 0);
	csv_bdev_batch_read(batch, DATA + BLOCK, other, BLOCK);
	assert_int_equal(csv_bdev_batch_wait(batch), CSV_OK);
	assert_int_equal(proxy("hits %d", PROXY_A), 2);
	assert_int_equal(a.dev->stats.sessions, 1);
	assert_int_equal(csv_bdev_read(a.dev, DATA, other, BLOCK), CSV_OK);
	assert_memory_equal(other, block, BLOCK);
	node_close(&a);
}

/* A slow LUN has all the commands that it accepts, so no ping can be sent.  The proxy stands for its storage. */
static void test_full_queue_is_no_silence(void **state)
{
	static char block[BLOCK];
	struct csv_bdev_batch *batch;
	struct node a;

	tgt_window(4);
	proxy_start();
	node_open_at(&a, PROXY_A_LUN, 0xa, SHORT_PATH_MS);
	proxy("hold %d ops=0x8a", PROXY_A);
	assert_int_equal(csv_bdev_batch_begin(a.dev, &batch), CSV_OK);
	for (unsigned i = 0; i < 16; i++)
		csv_bdev_batch_write(batch, DATA + i * BLOCK, block, BLOCK, 0);
	usleep(2 * ISCSI_SILENCE_MIN_MS * 1000); /* time for a loss that must not happen */
	assert_int_equal(a.paused, 0);
	assert_in_range(proxy("hits %d", PROXY_A), 1, 15);
	node_guard(&a, CSV_PATH_MS);
	proxy("clear %d", PROXY_A);
	proxy("event %d code=2", PROXY_A);
	assert_int_equal(csv_bdev_batch_wait(batch), CSV_OK);
	node_close(&a);
}

#define WITH_RELAY(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH_RELAY(test_full_queue_is_no_silence),
		WITH_RELAY(test_cleared_write_is_sent_again_in_its_session),
		WITH_RELAY(test_large_writes_are_dropped),
		WITH_RELAY(test_large_reads_are_dropped),
		WITH_RELAY(test_large_writes_end_the_connection),
		WITH_RELAY(test_dropped_frames_time_out),
		WITH_RELAY(test_lost_connections_time_out),
		WITH_RELAY(test_ignored_write_takes_the_next_portal),
	};

	return RIG_RUN(tests);
}
