/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: J9 */
/* J9: what proves that a LUN was rolled back, and what does not. */
#include <poll.h>

#include "core.h"
#include "fs/disk/witness.h"
#include "fs/journal/journal_priv.h"
#include "tests/support/bdev_mem.h"

#define BLOCKS 4096u
#define BYTES ((size_t)BLOCKS * CSV_BLOCK_SIZE)

static struct core c;
static struct csv_witnesses *w;
static uint64_t block; /* at home in the snapshot */
static void *snapshot;
static uint64_t failing_block;
static unsigned failures, reads; /* failures: how many more reads of failing_block fail */
static bool path_is_down;

static uint8_t *on_lun(uint64_t number)
{
	return (uint8_t *)csv_bdev_mem_map(c.mem) + number * CSV_BLOCK_SIZE;
}

static void take_snapshot(void)
{
	memcpy(snapshot, on_lun(0), BYTES);
}

static void roll_back(void)
{
	memcpy(on_lun(0), snapshot, BYTES);
}

static enum csv_err read_block(struct csv_bdev *dev, uint64_t number, void *buf)
{
	reads++;
	if (number == failing_block && failures > 0) {
		failures--;
		return CSV_UNREACH;
	}
	return path_is_down ? CSV_UNREACH : csv_witness_read(dev, number, buf);
}

static enum csv_err check(void)
{
	return csv_witnesses_check(w, 0, read_block, c.mem);
}

/* The volume counts as stale, so the home thread writes no stamp of its own. */
static int setup(void **state)
{
	failures = reads = 0;
	path_is_down = false;
	snapshot = malloc(BYTES);
	core_make(&c, BLOCKS, 128);
	core_open(&c);
	block = core_block_new(&c);
	assert_ok(csv_journal_checkpoint(&c.fs));
	assert_ok(csv_witnesses_new(&c.sb, &w));
	c.fs.stale = true;
	csv_journal_use_witnesses(&c.fs, w, false);
	take_snapshot();
	return 0;
}

static int teardown(void **state)
{
	core_crash(&c);
	core_free(&c);
	csv_witnesses_free(w);
	free(snapshot);
	return 0;
}

static void commit(uint64_t value)
{
	assert_ok(csv_journal_commit(&c.fs, core_block_set(&c, block, value)));
}

static void test_lost_commit(void **state)
{
	commit(1);
	assert_ok(check());
	roll_back();
	assert_int_equal(check(), CSV_STALE);
}

/* The ring has wrapped, so the commit's place holds a part of an older record. */
static void test_lost_commit_in_a_used_ring(void **state)
{
	for (uint64_t value = 0; value < 100; value++) {
		commit(value);
		assert_ok(check());
	}
	assert_ok(csv_journal_checkpoint(&c.fs));
	take_snapshot();
	commit(100);
	roll_back();
	assert_int_equal(check(), CSV_STALE);
}

/* The mount would move its tail over a transaction that is not home any more. */
static void test_lost_home_write(void **state)
{
	commit(1);
	take_snapshot();
	assert_ok(csv_journal_sync_res(&c.fs, core_res()));
	assert_ok(check());
	roll_back();
	assert_int_equal(check(), CSV_STALE);
}

static void change_as_slot_1(uint64_t number, uint64_t seq)
{
	struct csv_block_hdr *h = (void *)on_lun(number);

	h->version = csv_le64_of(csv_le64_get(h->version) + 1);
	h->slot = csv_le16_of(1);
	h->seq = csv_le64_of(seq);
	csv_block_seal(h, number);
}

static void read_change_of_slot_1(uint64_t seq)
{
	csv_cache_drop(&c.fs, core_res());
	change_as_slot_1(block, seq);
	core_block_get(&c, block);
}

static void note_new_block(uint64_t number, uint64_t seq)
{
	csv_block_init(on_lun(number), c.sb.uuid, CSV_MAGIC_INODE, number, number, 1);
	change_as_slot_1(number, seq);
	assert_true(csv_witness_note_block(w, CSV_WITNESS_READ, on_lun(number)));
}

/* Neither many older blocks nor newer ones in a new chunk hide the change, and a healthy LUN needs few reads. */
static void test_reader(void **state)
{
	read_change_of_slot_1(1000);
	for (unsigned i = 0; i < 3 * CSV_WITNESSES_PER_SLOT; i++)
		note_new_block(BLOCKS / 2 + i, i < 50 ? 1001 + i : i);
	assert_ok(check());
	assert_in_range(reads, 1, 7);
	roll_back();
	assert_int_equal(check(), CSV_STALE);
}

static void test_no_false_alarm(void **state)
{
	uint8_t durable[CSV_BLOCK_SIZE];

	read_change_of_slot_1(10);
	memcpy(durable, on_lun(block), sizeof(durable));
	change_as_slot_1(block, 11); /* another node writes it, and the target then loses its cache */
	assert_ok(check());
	memcpy(on_lun(block), durable, sizeof(durable));
	assert_ok(check());

	roll_back();
	on_lun(block)[CSV_BLOCK_SIZE - 1] ^= 1; /* torn, with the older header */
	assert_ok(check());
	memset(on_lun(block), 0, CSV_BLOCK_SIZE);
	assert_ok(check());
}

static void test_damaged_journal_proves_nothing(void **state)
{
	commit(1);
	for (unsigned i = 0; i < 128; i++)
		on_lun(c.fs.journal->start + i)[CSV_BLOCK_SIZE - 1] ^= 1;
	assert_ok(check());
}

/* Between two replays, an old image may stand in for a torn block (J6). */
static void test_pending_replay_proves_nothing(void **state)
{
	struct csv_slot s;

	read_change_of_slot_1(10);
	roll_back();
	assert_ok(csv_slot_read(c.mem, &c.sb, 1, &s, NULL));
	s.state = CSV_SLOT_FENCED;
	assert_ok(csv_slot_write(c.mem, &c.sb, &s));
	assert_ok(check());
}

static void test_read_errors(void **state)
{
	read_change_of_slot_1(10);
	roll_back();
	failing_block = block;
	failures = 1;
	assert_int_equal(check(), CSV_STALE);
	failures = 2; /* a bad block */
	assert_ok(check());
	path_is_down = true;
	assert_int_equal(check(), CSV_UNREACH);
}

static uint64_t head_version(void)
{
	return core_home_version(&c, c.fs.journal->start);
}

/* The watched device counts nothing by itself. */
static void count_flushed_write(void)
{
	c.fs.dev->stats.writes += 2;
	c.fs.dev->stats.flushes++;
}

static void tick_a_second_later(void)
{
	pthread_mutex_lock(&c.fs.journal->home_lock);
	c.fs.journal->stamp.ns -= 1000000000u;
	pthread_mutex_unlock(&c.fs.journal->home_lock);
	csv_stamp_tick(c.fs.journal);
}

static void test_stamp(void **state)
{
	uint64_t version = head_version();

	c.fs.stale = false;
	tick_a_second_later();
	assert_int_equal(head_version(), version);

	assert_ok(csv_journal_quiesce(&c.fs));
	count_flushed_write();
	tick_a_second_later();
	assert_int_equal(head_version(), version);

	csv_journal_resume(&c.fs);
	for (unsigned waited_ms = 0; head_version() == version && waited_ms < 60000; waited_ms += 10)
		poll(NULL, 0, 10);
	pthread_mutex_lock(&c.fs.journal->home_lock); /* the home thread has noted its stamp */
	pthread_mutex_unlock(&c.fs.journal->home_lock);
	assert_true(head_version() > version);
	assert_ok(check());
	roll_back();
	assert_int_equal(check(), CSV_STALE);
}

static void test_stamp_keeps_the_tail(void **state)
{
	uint64_t version = head_version();

	commit(7);
	c.fs.stale = false;
	count_flushed_write();
	csv_journal_stamp(&c.fs);
	assert_true(head_version() > version);
	core_restart(&c);
	assert_int_equal(core_block_get(&c, block), 7);
}

/* As on a kernel disk, where no reconnect need come first. */
static void test_stamp_does_not_hide_a_rollback(void **state)
{
	commit(1);
	assert_ok(csv_journal_checkpoint(&c.fs));
	roll_back();
	c.fs.stale = false;
	count_flushed_write();
	csv_journal_stamp(&c.fs);
	assert_int_equal(csv_fs_state(&c.fs), CSV_WITHDRAWN);
	assert_string_equal(c.fs.withdraw_reason, CSV_ROLLED_BACK);
	assert_memory_equal(on_lun(0), snapshot, BYTES);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* Safety rules: F9 */
static void test_foreign_head_is_noticed(void **state)
{
	struct csv_block_hdr *head = (void *)on_lun(c.fs.journal->start);

	head->uuid[0] ^= 1;
	assert_ok(check()); /* damage */
	csv_block_seal(head, c.fs.journal->start);
	assert_int_equal(check(), CSV_IDENTITY);
	memset(head, 0, CSV_BLOCK_SIZE);
	assert_int_equal(check(), CSV_IDENTITY);
	c.fs.stale = false;
	core_block_new(&c);
	assert_int_not_equal(csv_journal_checkpoint(&c.fs), CSV_OK);
	assert_int_equal(csv_le32_get(head->magic), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_lost_commit),
		TEST(test_lost_commit_in_a_used_ring),
		TEST(test_lost_home_write),
		TEST(test_reader),
		TEST(test_no_false_alarm),
		TEST(test_damaged_journal_proves_nothing),
		TEST(test_pending_replay_proves_nothing),
		TEST(test_read_errors),
		TEST(test_stamp),
		TEST(test_stamp_keeps_the_tail),
		TEST(test_stamp_does_not_hide_a_rollback),
		TEST(test_foreign_head_is_noticed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
