/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A real tgtd has freed the maker of its reservation, and the memory has been overwritten (lib/scsi/pr_freed.c). */
#include <stdio.h>
#include <stdlib.h>

#include "lib/scsi/pr.h"
#include "tests/unit/iscsi_rig.h"

#define TYPE CSV_PR_WRITE_EXCLUSIVE_ALL_REG
#define KEY(n) (0xC5F5000000000000ull | (n))
#define FOREIGN_KEY 0x66
#define DATA 500      /* a block */
#define SHORT_MS 2000 /* a path timeout */

static struct node maker, a, b;
static struct csv_bdev *outsider; /* It begins without a key. */

/* tgtd's C library fills freed memory with this byte, which becomes the reservation's type. */
static int setup(void **state)
{
	char tunables[80];

	assert_true(rig_possible);
	snprintf(tunables, sizeof(tunables), "glibc.malloc.tcache_count=0:glibc.malloc.perturb=%s", (char *)*state);
	setenv("GLIBC_TUNABLES", tunables, 1);
	rig_setup(state);
	node_open(&maker, KEY(1), LONG_MS);
	node_open(&a, KEY(2), LONG_MS);
	node_open(&b, KEY(3), LONG_MS);
	outsider = open_lun(TGT_LUN);
	return 0;
}

static int teardown(void **state)
{
	csv_bdev_close(outsider);
	node_close(&maker);
	node_close(&a);
	node_close(&b);
	return rig_teardown(state);
}

static enum csv_err write_block(struct csv_bdev *dev)
{
	char buf[BLOCK] = { 0 };

	return csv_bdev_write(dev, DATA * BLOCK, buf, BLOCK, 0);
}

/* A node would hear of changes through this command, and its guard would then reserve again. */
static struct csv_pr_status status(void)
{
	struct csv_pr_status st;

	assert_int_equal(outsider->ops->pr_status(outsider, &st), CSV_OK);
	return st;
}

static void free_maker(void)
{
	struct csv_lent_port lent;

	mark_slot(a.dev, maker.key, FENCED);
	csv_iscsi_lend_port(a.dev, &lent);
	assert_int_equal(csv_pr_out(&lent.port, CSV_PR_PREEMPT, TYPE, a.key, maker.key, false), CSV_SCSI_GOOD);
	assert_true(status().maker_freed);
}

static void expect_repaired(void)
{
	struct csv_pr_status st = status();

	assert_false(st.maker_freed);
	assert_int_equal(st.type, TYPE);
	assert_true(st.nkeys == 2 && has_key(&st, a.key) && has_key(&st, b.key));
}

/* Safety rules: F1 */
static void test_nodes_write_and_fence(void **state)
{
	free_maker();
	assert_int_equal(a.dev->ops->pr_reserve(a.dev, a.key, TYPE), CSV_OK);
	assert_int_equal(maker.dev->ops->pr_reserve(maker.dev, maker.key, TYPE), CSV_CONFLICT);
	assert_int_equal(write_block(b.dev), CSV_OK);
	mark_slot(a.dev, b.key, FENCED);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, b.key, TYPE, NULL), CSV_OK);
	assert_int_equal(write_block(outsider), CSV_CONFLICT);
	assert_int_equal(write_block(b.dev), CSV_FENCED);
	assert_int_equal(write_block(maker.dev), CSV_FENCED);
	assert_int_equal(write_block(a.dev), CSV_OK);
	assert_int_equal(status().nkeys, 1);
}

static void test_new_session_repairs(void **state)
{
	struct csv_bdev *dev;
	char buf[BLOCK];

	free_maker();
	dev = open_lun(TGT_LUN);
	assert_int_equal(csv_bdev_read(dev, DATA * BLOCK, buf, BLOCK), CSV_OK);
	csv_bdev_close(dev);
	expect_repaired();
	assert_int_equal(write_block(a.dev), CSV_OK);
	assert_int_equal(write_block(maker.dev), CSV_FENCED);
}

/* The fenced node cannot read its slot without a key.  The reservation must outlast that key. */
static void test_fenced_node_comes_first(void **state)
{
	free_maker();
	assert_int_equal(write_block(maker.dev), CSV_FENCED);
	expect_repaired();
}

/* Its key could be that of other software, so only a mount removes it, as it removes every stranger's. */
static void test_host_dies_in_its_repair(void **state)
{
	struct csv_bdev *dead = open_lun(TGT_LUN);
	uint64_t reported;

	assert_int_equal(dead->ops->pr_register(dead, KEY(4)), CSV_OK);
	free_maker();
	reported = status().holder;
	assert_int_equal(dead->ops->pr_register(dead, reported), CSV_OK);
	assert_int_equal(a.dev->ops->pr_reserve(a.dev, a.key, TYPE), CSV_OK);
	assert_int_equal(write_block(a.dev), CSV_OK);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, reported, TYPE, NULL), CSV_OK);
	expect_repaired();
	csv_bdev_close(dead);
}

static enum csv_err (*real_command)(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd);

static enum csv_err drop_preempt(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	return cmd->out && cmd->cdb[1] == CSV_PR_PREEMPT ? CSV_UNREACH : real_command(port, cmd);
}

/* The outsider gets a new registration, which is the maker and has no type. */
static void make_untyped_maker(uint64_t key)
{
	struct csv_lent_port lent;

	csv_iscsi_lend_port(outsider, &lent);
	real_command = lent.port.command;
	lent.port.command = drop_preempt;
	assert_int_equal(csv_pr_register(&lent.port, 0), CSV_OK);
	assert_int_equal(csv_pr_register(&lent.port, key), CSV_OK);
	assert_int_equal(csv_pr_become_holder(&lent.port, TYPE, key), CSV_SCSI_LOST);
	assert_int_equal(status().holder, key);
}

static enum csv_err lose_type_after_preempt(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	enum csv_err err = real_command(port, cmd);

	if (cmd->out && cmd->cdb[1] == CSV_PR_PREEMPT) {
		port->command = real_command;
		make_untyped_maker(KEY(4));
	}
	return err;
}

/* That happens if another host's late repair frees the new maker, and its next registration gets that memory. */
static void test_new_maker_loses_its_type(void **state)
{
	struct csv_lent_port lent;

	csv_iscsi_lend_port(outsider, &lent);
	assert_int_equal(csv_pr_register(&lent.port, KEY(4)), CSV_OK);
	free_maker();
	assert_int_equal(csv_pr_reserve(&lent.port, KEY(4), TYPE), CSV_OK);
	real_command = lent.port.command;
	lent.port.command = lose_type_after_preempt;
	assert_int_equal(csv_pr_tgtd_repair(&lent.port, KEY(4)), CSV_OK);
	assert_true(lent.port.command == real_command);
	assert_int_equal(csv_pr_register(&lent.port, 0), CSV_OK);
	assert_int_equal(write_block(outsider), CSV_CONFLICT);
}

/* Safety rules: F1 */
static void test_untyped_maker_unregisters(void **state)
{
	make_untyped_maker(KEY(4));
	assert_int_equal(outsider->ops->pr_register(outsider, 0), CSV_OK);
	assert_int_equal(write_block(outsider), CSV_CONFLICT);
	assert_int_equal(status().type, TYPE);
	assert_int_equal(status().nkeys, 3);
}

static void test_untyped_reader_leaves(void **state)
{
	struct csv_lent_port lent;

	make_untyped_maker(CSV_PR_READER_KEY);
	csv_iscsi_lend_port(outsider, &lent);
	csv_pr_remove_reader(&lent.port);
	assert_int_equal(write_block(outsider), CSV_CONFLICT);
	assert_int_equal(status().nkeys, 3);
}

/* A fence or another host's mount removes the readers' key.  A device that has had its own key does not take it. */
static void test_reader_takes_its_key_again(void **state)
{
	struct csv_bdev_batch *batch;
	struct csv_bdev *dev;
	char buf[BLOCK], second[BLOCK];

	make_untyped_maker(KEY(4));
	dev = open_lun(TGT_LUN);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, CSV_PR_READER_KEY, TYPE, NULL), CSV_OK);
	assert_int_equal(status().nkeys, 4);
	assert_int_equal(csv_bdev_read(dev, DATA * BLOCK, buf, BLOCK), CSV_OK);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, CSV_PR_READER_KEY, TYPE, NULL), CSV_OK);
	assert_int_equal(status().nkeys, 4);
	assert_int_equal(csv_bdev_batch_begin(dev, &batch), CSV_OK);
	csv_bdev_batch_read(batch, DATA * BLOCK, buf, BLOCK);
	csv_bdev_batch_read(batch, DATA * BLOCK, second, BLOCK);
	assert_int_equal(csv_bdev_batch_wait(batch), CSV_OK);
	assert_memory_equal(buf, second, BLOCK);
	assert_int_equal(dev->ops->pr_register(dev, KEY(5)), CSV_OK);
	assert_int_equal(a.dev->ops->pr_preempt(a.dev, a.key, KEY(5), TYPE, NULL), CSV_OK);
	assert_int_equal(csv_bdev_read(dev, DATA * BLOCK, buf, BLOCK), CSV_CONFLICT);
	assert_int_equal(write_block(dev), CSV_CONFLICT);
	csv_bdev_close(dev);
}

static void test_key_stays_if_the_type_cannot_be_set(void **state)
{
	struct csv_lent_port lent;

	make_untyped_maker(KEY(4));
	csv_iscsi_lend_port(outsider, &lent);
	lent.port.command = drop_preempt;
	assert_int_equal(csv_pr_register(&lent.port, 0), CSV_UNREACH);
	assert_int_equal(status().holder, KEY(4));
}

static void test_foreign_maker_keeps_its_key(void **state)
{
	make_untyped_maker(FOREIGN_KEY);
	csv_bdev_close(open_lun(TGT_LUN));
	a.dev->ops->set_guard(a.dev, NULL); /* it would register the key again */
	assert_int_equal(a.dev->ops->pr_register(a.dev, 0), CSV_OK);
	assert_int_equal(status().holder, FOREIGN_KEY);
	assert_int_equal(status().nkeys, 3);
}

static void *write_in_thread(void *dev)
{
	return (void *)(intptr_t)write_block(dev);
}

static void test_nodes_repair_at_once(void **state)
{
	pthread_t thread;
	void *err;

	free_maker();
	assert_int_equal(pthread_create(&thread, NULL, write_in_thread, b.dev), 0);
	assert_int_equal(write_block(a.dev), CSV_OK);
	pthread_join(thread, &err);
	assert_int_equal((intptr_t)err, CSV_OK);
	assert_int_equal(write_block(outsider), CSV_CONFLICT);
}

static void test_foreign_reservation_is_left_alone(void **state)
{
	struct csv_bdev *foreign = open_lun(TGT_LUN);
	uint32_t generation;

	assert_int_equal(foreign->ops->pr_register(foreign, FOREIGN_KEY), CSV_OK);
	free_maker();
	generation = status().generation;
	csv_bdev_close(open_lun(TGT_LUN));
	assert_int_equal(status().generation, generation);
	csv_bdev_close(foreign);
}

static void free_maker_beyond_repair(unsigned outage_ms)
{
	assert_int_equal(outsider->ops->pr_register(outsider, FOREIGN_KEY), CSV_OK);
	a.outage_ms = outage_ms;
	node_guard(&a, SHORT_MS);
	free_maker();
}

/* Safety rules: H10 */
static void test_writes_wait_for_a_restart(void **state)
{
	pthread_t thread;
	void *err;

	free_maker_beyond_repair(LONG_MS);
	assert_int_equal(pthread_create(&thread, NULL, write_in_thread, a.dev), 0);
	wait_until(&a.paused, 1, LONG_MS);
	usleep(4 * SHORT_MS * 1000);
	node_guard(&a, LONG_MS);
	tgt_kill();
	tgt_start();
	pthread_join(thread, &err);
	assert_int_equal((intptr_t)err, CSV_OK);
	assert_int_equal(write_block(maker.dev), CSV_FENCED);
}

static void test_the_wait_has_a_limit(void **state)
{
	free_maker_beyond_repair(SHORT_MS + 500);
	assert_int_equal(write_block(a.dev), CSV_UNREACH);
}

/* tgtd reports 17 as type 1, but admits registered hosts. */
static void test_a_reported_type_alone_pauses_nobody(void **state)
{
	struct csv_lent_port lent;

	free_maker_beyond_repair(0);
	csv_iscsi_lend_port(outsider, &lent);
	assert_int_equal(status().type, CSV_PR_WRITE_EXCLUSIVE);
	assert_false(csv_pr_tgtd_is_blocked(&lent.port));
}

#define WITH_BYTE(f, byte) ((struct CMUnitTest){ #f "_" #byte, f, setup, teardown, (char[]){ #byte } })

/* Types 1 and 3 refuse registered hosts.  tgtd reports 16 as no type, and 23 as type 7. */
#define WITH_EACH_BYTE(f)                                                                                              \
	WITH_BYTE(f, 1), WITH_BYTE(f, 3), WITH_BYTE(f, 5), WITH_BYTE(f, 7), WITH_BYTE(f, 8), WITH_BYTE(f, 16),         \
	    WITH_BYTE(f, 23)

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH_EACH_BYTE(test_nodes_write_and_fence),
		WITH_EACH_BYTE(test_new_session_repairs),
		WITH_BYTE(test_fenced_node_comes_first, 3),
		WITH_BYTE(test_fenced_node_comes_first, 16),
		WITH_BYTE(test_host_dies_in_its_repair, 16),
		WITH_BYTE(test_new_maker_loses_its_type, 16),
		WITH_BYTE(test_untyped_maker_unregisters, 16),
		WITH_BYTE(test_untyped_reader_leaves, 16),
		WITH_BYTE(test_reader_takes_its_key_again, 16),
		WITH_BYTE(test_key_stays_if_the_type_cannot_be_set, 16),
		WITH_BYTE(test_foreign_maker_keeps_its_key, 16),
		WITH_BYTE(test_nodes_repair_at_once, 3),
		WITH_BYTE(test_foreign_reservation_is_left_alone, 16),
		WITH_BYTE(test_writes_wait_for_a_restart, 1),
		WITH_BYTE(test_writes_wait_for_a_restart, 3),
		WITH_BYTE(test_the_wait_has_a_limit, 1),
		WITH_BYTE(test_a_reported_type_alone_pauses_nobody, 17),
	};

	return RIG_RUN(tests);
}
