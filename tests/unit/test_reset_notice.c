/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: F10 */
/* A node tells its neighbours on kernel disks before it ends their commands. */
#include "tests/unit/disk_rig.h"

#define DATA 10u

static struct node a, b, victim;

static struct {
	bool wanted;
	unsigned sent, early_aborts;
	uint64_t first_ms;
	_Atomic uint64_t written_ms;
	atomic_int written;
	char data[FAKE_BLOCK];
	struct iovec vec;
	struct csv_io write;
} seen;

static void write_done(struct csv_io *io, enum csv_err err)
{
	seen.written_ms = csv_mono_ms();
	seen.written = err == CSV_OK ? 1 : 2;
}

/* b hears it, and its guest then writes. */
static bool notice(void *arg, bool send)
{
	if (!send || seen.sent++)
		return seen.wanted;
	seen.first_ms = csv_mono_ms();
	seen.early_aborts = lun.host[0].aborts + lun.host[0].resets;
	b.dev->ops->hear_notice(b.dev);
	seen.vec = (struct iovec){ seen.data, FAKE_BLOCK };
	seen.write = (struct csv_io){ .op = CSV_IO_WRITE,
				      .off = DATA * FAKE_BLOCK,
				      .len = FAKE_BLOCK,
				      .iov = &seen.vec,
				      .niov = 1,
				      .done = write_done };
	csv_bdev_submit(b.dev, &seen.write);
	return true;
}

static int open_nodes(void **state)
{
	setup(state);
	memset(&seen, 0, sizeof(seen));
	seen.wanted = true;
	node_open(&a, 0, 1, WAIT_MS);
	node_open(&b, 1, 1, WAIT_MS);
	node_open(&victim, 2, 1, WAIT_MS);
	a.notice = notice;
	node_guard(&a, WAIT_MS);
	return 0;
}

static int close_nodes(void **state)
{
	node_close(&victim);
	node_close(&b);
	node_close(&a);
	return 0;
}

static void fence(void)
{
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, victim.key, TYPE, NULL), CSV_OK);
	assert_int_equal(fake_key(&lun, 2, 0), 0);
	assert_int_equal(lun.host[0].resets, 1);
}

static void test_neighbour_holds_its_write_during_a_fence(void **state)
{
	fence();
	assert_true(seen.sent > 0);
	assert_int_equal(seen.early_aborts, 0);
	assert_true(csv_mono_ms() - seen.first_ms >= CSV_NOTICE_LEAD_MS);
	assert_true(reached(&seen.written, 1));
	assert_int_equal(seen.written, 1);
	assert_true(seen.written_ms - seen.first_ms >= CSV_NOTICE_HOLD_MS);
	assert_int_equal(b.paused + lun.host[1].resets, 0);
}

static void test_node_waits_for_the_reset_of_another(void **state)
{
	uint64_t heard = csv_mono_ms();

	a.dev->ops->hear_notice(a.dev);
	fence();
	assert_true(seen.first_ms - heard >= CSV_NOTICE_HOLD_MS);
	assert_true(seen.sent > 0 && reached(&seen.written, 1));
}

static void test_no_notice_with_tas(void **state)
{
	lun.tas = true;
	fence();
	assert_int_equal(seen.sent, 0);
}

static void test_no_notice_if_nobody_wants_one(void **state)
{
	seen.wanted = false;
	fence();
	assert_int_equal(seen.sent, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_neighbour_holds_its_write_during_a_fence, open_nodes, close_nodes),
		cmocka_unit_test_setup_teardown(test_node_waits_for_the_reset_of_another, open_nodes, close_nodes),
		cmocka_unit_test_setup_teardown(test_no_notice_with_tas, open_nodes, close_nodes),
		cmocka_unit_test_setup_teardown(test_no_notice_if_nobody_wants_one, open_nodes, close_nodes),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
