/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: L3 */
/* What a mounter concludes from the heartbeats on the LUN, and what a mount concludes from csvlockd's pings. */
#include "core.h"
#include "fs/ctl/link.h"

#define OTHER_SLOT 1u

static struct core core;
static struct csv_mount mount;
static struct csv_link *lockd;
static struct csv_beat beat;
static uint64_t unreadable;
static unsigned quorate_beats;

/* The other node beats between any two readings. */
static enum csv_err watch(void *arg, const struct csv_io *io)
{
	if (io->off == (uint64_t)CSV_BEAT_BLOCK(0) << CSV_BLOCK_SHIFT) {
		beat.view = beat.count++ < quorate_beats;
		assert_ok(csv_beat_write(core.mem, &core.sb, OTHER_SLOT, &beat));
	}
	return io->off == unreadable << CSV_BLOCK_SHIFT ? CSV_MEDIUM : CSV_OK;
}

static void ping(struct csv_msg_ping what)
{
	csv_heartbeat_ping(lockd, &(struct csv_msg){ .type = CSV_MSG_PING, .ping = what });
}

static int setup(void **state)
{
	struct csv_slot slot;

	core_make(&core, 16384, 128);
	assert_ok(csv_slot_read(core.dev, &core.sb, OTHER_SLOT, &slot, NULL));
	slot.state = CSV_SLOT_LIVE;
	slot.incarnation = 1;
	slot.nodeid = 2;
	strcpy(slot.node, "n2");
	assert_ok(csv_slot_write(core.dev, &core.sb, &slot));
	beat = (struct csv_beat){ .incarnation = 1 };
	unreadable = UINT32_MAX;
	quorate_beats = 0;
	core.watch.watch = watch;
	mount = (struct csv_mount){ .dev = core.dev, .sb = core.sb, .nodeid = 1 };
	assert_ok(csv_link_new(&mount, &lockd));
	ping((struct csv_msg_ping){ .of_group = 1, .isolation_ms = 400 });
	return 0;
}

static int teardown(void **state)
{
	csv_link_close(lockd);
	core_free(&core);
	return 0;
}

static void test_failed_read_is_no_sign_of_death(void **state)
{
	const uint64_t blocks[] = { CSV_BEAT_BLOCK(0), CSV_SLOT_BLOCK(OTHER_SLOT) };

	for (unsigned i = 0; i < 2; i++) {
		unreadable = blocks[i];
		assert_int_equal(csv_heartbeat_await(lockd, CSV_AWAIT_ALL, NULL), CSV_MEDIUM);
	}
}

static void test_mount_without_quorum_is_no_rival(void **state)
{
	assert_ok(csv_heartbeat_await(lockd, CSV_AWAIT_RIVALS, NULL));
	assert_int_equal(beat.count, 1);
	assert_ok(csv_heartbeat_await(lockd, CSV_AWAIT_ALL, NULL));
	assert_true(beat.count > 2);
}

static void test_rival_stays_one_while_its_csvlockd_restarts(void **state)
{
	quorate_beats = 1;
	assert_int_equal(csv_heartbeat_await(lockd, CSV_AWAIT_RIVALS, NULL), CSV_BUSY);
}

static void test_older_csvlockd_ends_the_heartbeat(void **state)
{
	struct csv_liveness_limits limits = csv_liveness_limits(0, 0);
	uint64_t later = csv_mono_ms() + 60000;

	ping((struct csv_msg_ping){ .watching = 1 });
	assert_true(csv_liveness_beats(&lockd->heartbeat.watch, &limits, false, later));
	ping((struct csv_msg_ping){ 0 });
	assert_false(csv_liveness_beats(&lockd->heartbeat.watch, &limits, false, later));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_failed_read_is_no_sign_of_death),
		TEST(test_mount_without_quorum_is_no_rival),
		TEST(test_rival_stays_one_while_its_csvlockd_restarts),
		TEST(test_older_csvlockd_ends_the_heartbeat),
	};

	return cmocka_run_group_tests_name("heartbeat", tests, NULL, NULL);
}
