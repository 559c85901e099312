/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What this version does when a later one enables a disk feature or sends a new record (COMPATIBILITY.md). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <semaphore.h>
#include <string.h>
#include <cmocka.h>

#include "fs/ctl/link.h"
#include "fs/disk/super.h"
#include "lib/client/client.h"
#include "tests/unit/core.h"
#include "tests/unit/sock_lockd.h"

#define UNKNOWN_BIT (1ull << 40)
#define UNKNOWN_TYPE 9999u

static struct core core;
static struct csv_mount mount;
static struct csv_msg refusal;
static sem_t refused;

static int open_volume(void **state)
{
	core_make(&core, 16384, 256);
	core_open(&core);
	return 0;
}

static int close_volume(void **state)
{
	csv_fs_close(&core.fs);
	core_free(&core);
	return 0;
}

/* Another node sets these bits while this one does not hold volume.0. */
static void enable(uint64_t compat, uint64_t rocompat, uint64_t incompat)
{
	struct csv_super sb = core.fs.sb;

	sb.features_compat |= compat;
	sb.features_rocompat |= rocompat;
	sb.features_incompat |= incompat;
	assert_int_equal(csv_super_write(core.dev, &sb), CSV_OK);
	core.fs.stale = true;
}

/* What a csvfs finds when it is told to replay another node's journal. */
static enum csv_err may_replay(void)
{
	struct csv_mount m = { .dev = core.dev, .sb = core.fs.sb, .lock = PTHREAD_MUTEX_INITIALIZER };
	struct csv_super sb;

	return csv_link_super(&m, &sb);
}

static void assert_stops_writing(const char *feature)
{
	assert_int_equal(may_replay(), CSV_FEATURE);
	assert_int_equal(csv_fs_refresh(&core.fs), CSV_FEATURE);
	assert_int_equal(csv_fs_state(&core.fs), CSV_WITHDRAWN);
	assert_non_null(strstr(core.fs.withdraw_reason, feature));
}

static void test_unknown_rocompat_feature(void **state)
{
	enable(0, UNKNOWN_BIT, 0);
	assert_stops_writing("rocompat-40");
}

static void test_unknown_incompat_feature(void **state)
{
	enable(0, 0, UNKNOWN_BIT);
	assert_stops_writing("incompat-40");
}

/* `volume label` and `volume grow` write the superblock from fs.sb, and must not clear the bit. */
static void test_unknown_compat_feature_is_kept(void **state)
{
	enable(UNKNOWN_BIT, 0, 0);
	assert_int_equal(may_replay(), CSV_OK);
	assert_int_equal(csv_fs_refresh(&core.fs), CSV_OK);
	assert_int_equal(csv_fs_state(&core.fs), CSV_OK);
	assert_int_equal(core.fs.sb.features_compat, UNKNOWN_BIT);
}

/* Answers a request with an unknown record of the same number, and then as usual. */
static bool later_lockd(struct csv_msg *msg)
{
	if (msg->type == CSV_MSG_DONE) {
		refusal = *msg;
		sem_post(&refused);
	} else if (msg->type == CSV_MSG_DIRTY || msg->type == CSV_MSG_NODE_LIST) {
		sock_lockd_send(&(struct csv_msg){ .type = UNKNOWN_TYPE, .seq = msg->seq });
		if (msg->type == CSV_MSG_NODE_LIST)
			sock_lockd_send(&(struct csv_msg){ .type = CSV_MSG_STATUS_NODE, .seq = msg->seq });
		sock_lockd_send(&(struct csv_msg){ .type = CSV_MSG_DONE, .seq = msg->seq });
	}
	return true;
}

static void test_csvfs_refuses_unknown_request(void **state)
{
	struct csv_msg msg = { .type = CSV_MSG_DIRTY };
	struct csv_link *l;
	struct csv_why why;

	csv_why_init(&why);
	sem_init(&refused, 0, 0);
	pthread_mutex_init(&mount.lock, NULL);
	mount.env = csv_env_system();
	mount.opts.run_dir = sock_lockd_start(later_lockd, NULL);
	assert_int_equal(csv_link_open(&mount, &l, &why), CSV_OK);
	assert_int_equal(csv_link_call(l, &msg, 60000), CSV_OK);
	assert_int_equal(msg.type, CSV_MSG_DONE);
	sem_wait(&refused);
	assert_int_equal(refusal.err, CSV_PROTO);
	assert_int_equal(refusal.seq, msg.seq);
	csv_link_close(l);
	sock_lockd_stop();
}

static void count_node(void *arg, const struct csv_msg *msg)
{
	assert_int_equal(msg->type, CSV_MSG_STATUS_NODE);
	++*(unsigned *)arg;
}

static void test_tool_skips_unknown_item(void **state)
{
	struct csv_msg_hello hello = { .role = CSV_ROLE_ADMIN };
	struct csv_msg msg = { .type = CSV_MSG_NODE_LIST };
	struct csv_client *c;
	unsigned nodes = 0;

	assert_int_equal(csv_client_open(sock_lockd_start(later_lockd, NULL), &hello, 60000, &c, NULL, NULL), CSV_OK);
	assert_int_equal(csv_client_call(c, &msg, 60000, count_node, &nodes, NULL), CSV_OK);
	assert_int_equal(nodes, 1);
	csv_client_close(c);
	sock_lockd_stop();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_unknown_rocompat_feature, open_volume, close_volume),
		cmocka_unit_test_setup_teardown(test_unknown_incompat_feature, open_volume, close_volume),
		cmocka_unit_test_setup_teardown(test_unknown_compat_feature_is_kept, open_volume, close_volume),
		cmocka_unit_test(test_csvfs_refuses_unknown_request),
		cmocka_unit_test(test_tool_skips_unknown_item),
	};

	return cmocka_run_group_tests_name("later_version", tests, NULL, NULL);
}
