/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Spare metadata blocks: their I/O is done without fs->meta, and leaves none for the transactions. */
#include "core.h"

#define WANT 100u

static struct core c;
static unsigned ios, under_meta;

static enum csv_err count(void *arg, const struct csv_io *io)
{
	ios++;
	if (pthread_rwlock_trywrlock(&c.fs.meta) == 0)
		csv_fs_unlock(&c.fs);
	else
		under_meta++;
	return CSV_OK;
}

static void watch(enum csv_err (*fn)(void *arg, const struct csv_io *io))
{
	ios = under_meta = 0;
	c.watch.watch = fn;
}

/* The group's header and bitmap are in the cache. */
static int setup(void **state)
{
	struct csv_txn *txn;
	uint64_t start, len;

	core_make(&c, 262144, 1024);
	core_open(&c);
	c.ags.n = 1;
	core_block_new(&c);
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	assert_ok(csv_alloc_data(txn, &c.ags, 0, 1, &start, &len));
	csv_txn_end(txn);
	return 0;
}

static int teardown(void **state)
{
	watch(NULL);
	core_close(&c);
	core_free(&c);
	return 0;
}

static void test_transactions_do_no_io(void **state)
{
	uint64_t blocks[WANT];

	watch(count);
	csv_spares_grow(&c.fs, 0, WANT);
	csv_spares_read(&c.fs, 0, WANT);
	assert_in_range(ios, 3, WANT / 4);
	assert_int_equal(under_meta, 0);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
	assert_int_equal(csv_spares_list(&c.fs, 0, blocks, WANT), WANT);
	watch(count);
	for (unsigned i = 0; i < WANT; i++)
		assert_int_equal(core_block_new(&c), blocks[i]);
	assert_int_equal(ios, 0);
	watch(NULL);
	core_block_set(&c, blocks[WANT - 1], 5);
	assert_ok(csv_journal_commit(&c.fs, 0));
	core_restart(&c);
	assert_int_equal(core_block_get(&c, blocks[WANT - 1]), 5);
}

static uint64_t free_blocks(void)
{
	struct csv_buf *buf;
	uint64_t count;

	csv_fs_lock_shared(&c.fs);
	assert_ok(csv_buf_get(&c.fs, c.sb.ag_start, CSV_MAGIC_AG, 0, csv_res(CSV_RES_AG, 0), &buf));
	count = csv_le64_get(((const struct csv_disk_ag *)buf->data)->free_total);
	csv_buf_put(&c.fs, buf);
	csv_fs_unlock(&c.fs);
	return count;
}

static void test_nearly_full_group_grows_when_it_must(void **state)
{
	uint64_t blocks[WANT], start, len, leave = 4 * c.sb.mchunk_blocks, excess;
	struct csv_txn *txn;

	while ((excess = free_blocks() - leave) > 0) {
		assert_ok(csv_txn_begin(&c.fs, 0, &txn));
		assert_ok(csv_alloc_data(txn, &c.ags, 0, excess, &start, &len));
		csv_txn_end(txn);
	}
	while (csv_spares_list(&c.fs, 0, blocks, 1)) {
		csv_spares_grow(&c.fs, 0, WANT);
		core_block_new(&c);
	}
	assert_int_equal(free_blocks(), leave);
	watch(count);
	csv_spares_grow(&c.fs, 0, WANT);
	core_block_new(&c);
	assert_int_equal(under_meta, 0);
	assert_int_equal(free_blocks(), leave - c.sb.mchunk_blocks);
}

static uint64_t data_start, data_len, laid_out;

/* While the headers are written, a guest allocates data. */
static enum csv_err allocate(void *arg, const struct csv_io *io)
{
	struct csv_txn *txn;

	if (io->op != CSV_IO_WRITE || laid_out)
		return CSV_OK;
	laid_out = io->off / CSV_BLOCK_SIZE;
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	assert_ok(csv_alloc_data(txn, &c.ags, laid_out, 8, &data_start, &data_len));
	csv_txn_end(txn);
	return CSV_OK;
}

static void test_data_keeps_out_of_a_new_chunk(void **state)
{
	watch(allocate);
	csv_spares_grow(&c.fs, 0, c.sb.mchunk_blocks);
	assert_int_not_equal(laid_out, 0);
	assert_true(data_start >= laid_out + c.sb.mchunk_blocks || data_start + data_len <= laid_out);
}

static enum csv_err fail_flush(void *arg, const struct csv_io *io)
{
	return io->op == CSV_IO_FLUSH ? CSV_IO : CSV_OK;
}

/* J1 */
static void test_no_chunk_without_the_flush(void **state)
{
	uint64_t blocks[WANT];
	unsigned before = csv_spares_list(&c.fs, 0, blocks, WANT);

	watch(fail_flush);
	csv_spares_grow(&c.fs, 0, WANT);
	assert_in_range(before, 1, WANT - 1);
	assert_int_equal(csv_spares_list(&c.fs, 0, blocks, WANT), before);
	assert_int_equal(csv_alloc_pending(&c.fs), 0);
}

static void test_inode_gets_the_block_that_it_wishes(void **state)
{
	uint64_t blocks[5];
	struct csv_txn *txn;
	struct csv_buf *buf;

	assert_int_equal(csv_spares_list(&c.fs, 0, blocks, 5), 5);
	assert_ok(csv_txn_begin(&c.fs, 0, &txn));
	for (unsigned taken = 0; taken < 2; taken++) {
		assert_ok(csv_alloc_meta_block(txn, &c.ags, blocks[4], 0, &buf));
		assert_int_equal(buf->block, blocks[taken ? 0 : 4]);
		csv_buf_put(&c.fs, buf);
	}
	csv_txn_abort(txn);
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_transactions_do_no_io),
		TEST(test_nearly_full_group_grows_when_it_must),
		TEST(test_data_keeps_out_of_a_new_chunk),
		TEST(test_no_chunk_without_the_flush),
		TEST(test_inode_gets_the_block_that_it_wishes),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
