/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Leases of images: taken, shared, refused, stale, given back; two mounts of one volume joined by a cluster of engines.
 */
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core.h"
#include "fs/data/data_int.h"
#include "fs/lock/cache.h"
#include "fs/handoff/handoff_int.h"
#include "fs/lease/lease.h"
#include "fs/lease/lease_move.h"
#include "lease_rig.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/bdev_keep.h"

/* ---- tests ----------------------------------------------------------------------------- */

static void test_open_close(void **state)
{
	struct csv_res res = csv_res(CSV_RES_LEASE, lr.image.ref.ino);
	struct csv_lease_ref *a, *b;
	struct csv_lease l;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_true(csv_hold_pinned(lr.nodes[0].locks, res));
	assert_int_equal(csv_lease_epoch(a), 1);
	assert_int_equal(lr.taken, 1);
	assert_int_equal(open_lease(0, "vm1", &b, NULL), CSV_OK); /* the same VM: a share */
	assert_int_equal(lr.taken, 1);
	assert_true(csv_lease_held(lr.nodes[0].ls, lr.image.ref, &l));
	assert_int_equal(l.mode, CSV_LEASE_EXCLUSIVE);
	assert_string_equal(l.vm, "vm1");
	assert_string_equal(l.node, "n1");
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_true(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));
	assert_int_equal(close_lease(0, b), CSV_OK);
	assert_false(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));
	assert_int_equal(lr.given_back, 1);
	/* The lock is not kept: others ask for it without queueing. */
	EVENTUALLY(fake_lockd_mode(lr.lockd, 0, res) == CSV_NL);
	l = peek();
	assert_int_equal(l.mode, CSV_LEASE_NONE);
	assert_int_equal(l.epoch, 1);
	assert_int_equal(open_lease(0, "vm2", &a, NULL), CSV_OK);
	assert_int_equal(csv_lease_epoch(a), 2);
	assert_int_equal(close_lease(0, a), CSV_OK);
}

/* When the open is answered, a crash does not undo it. */
static void test_durable_before_answer(void **state)
{
	struct csv_lease_ref *a;
	uint64_t tid = csv_journal_last_tid(&lr.v.fs);

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_true(csv_journal_is_durable(&lr.v.fs, tid));
	assert_int_equal(close_lease(0, a), CSV_OK);
}

/* H2: a slot is not a VM. */
/* Safety rules: H2 */
static void test_second_vm_same_node(void **state)
{
	struct csv_lease_ref *a, *b;
	struct csv_why why;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(open_lease(0, "vm2", &b, &why), CSV_LEASED);
	assert_non_null(strstr(why.text, "leased by VM vm1 on node n1 since 20"));
	assert_null(b);
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(open_lease(0, "vm2", &b, NULL), CSV_OK);
	assert_int_equal(close_lease(0, b), CSV_OK);
}

static void test_other_node(void **state)
{
	struct csv_lease_ref *a, *b;
	struct csv_why why;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(csv_journal_checkpoint(&lr.v.fs), CSV_OK);
	assert_int_equal(open_lease(1, "vm1", &b, &why), CSV_LEASED); /* the same name does not help */
	assert_non_null(strstr(why.text, "leased by VM vm1 on node n1"));
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(open_lease(1, "vm1", &b, NULL), CSV_OK); /* at once, whatever is still on its way */
	assert_int_equal(csv_lease_epoch(b), 2);
	assert_int_equal(close_lease(1, b), CSV_OK);
}

/* The holder has died: while its lock is not free, the open waits; then the stale lease is taken. */
static void test_stale(void **state)
{
	static const uint8_t nobody[16];
	struct csv_lease_ref *a, *b;
	struct lease_job j;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(csv_journal_checkpoint(&lr.v.fs), CSV_OK);
	lr.alive = 2;
	job_start(&j, 1, "vm1", NULL);
	usleep(200000);
	assert_int_not_equal(sem_trywait(&j.done), 0); /* neither refused nor granted */
	csv_lease_gone(lr.nodes[0].ls, lr.image.ref,
		       nobody); /* as if recovered: the lock is free, the block as it was */
	assert_int_equal(job_wait(&j), CSV_OK);
	b = j.ref;
	assert_int_equal(csv_lease_epoch(b), 2);
	assert_int_equal(csv_journal_checkpoint(lr.nodes[1].fs), CSV_OK);
	assert_int_equal(peek().slot, 1);
	assert_int_equal(close_lease(0, a), CSV_OK); /* without meaning: nothing is written */
	assert_int_equal(csv_journal_checkpoint(&lr.v.fs), CSV_OK);
	assert_int_equal(peek().slot, 1);
	assert_int_equal(peek().mode, CSV_LEASE_EXCLUSIVE);
	assert_int_equal(close_lease(1, b), CSV_OK);
}

/* Many opens and closes at once: one lease, no one left waiting. */
static void test_crowd(void **state)
{
	static struct lease_job open[12], close[12];
	unsigned ok = 0;

	for (unsigned round = 0; round < 5; round++) {
		for (unsigned i = 0; i < 12; i++)
			job_start(&open[i], i % 2, i % 3 ? "vm1" : "vm2", NULL);
		for (unsigned i = 0; i < 12; i++) {
			enum csv_err err = job_wait(&open[i]);

			assert_true(err == CSV_OK || err == CSV_LEASED || err == CSV_BUSY);
			ok += err == CSV_OK;
		}
		for (unsigned i = 0; i < 12; i++)
			if (open[i].ref)
				job_start(&close[i], i % 2, NULL, open[i].ref);
		for (unsigned i = 0; i < 12; i++)
			if (open[i].ref)
				assert_int_equal(job_wait(&close[i]), CSV_OK);
	}
	assert_true(ok >= 5);
	assert_int_equal(lr.taken, lr.given_back);
}

/* ---- times -------------------------------------------------------------------------------- */

static struct csv_attr inode_attr(unsigned n, struct csv_iref ref)
{
	struct csv_fs *fs = lr.nodes[n].fs;
	struct csv_lockctx *locks = fs->locks;
	struct csv_buf *buf;
	struct csv_attr attr;

	fs->locks = NULL; /* a look from outside */
	csv_fs_lock_shared(fs);
	assert_int_equal(csv_inode_get(fs, ref, &buf), CSV_OK);
	csv_inode_attr(buf, &attr);
	csv_buf_put(fs, buf);
	csv_fs_unlock(fs);
	fs->locks = locks;
	return attr;
}

static struct timespec inode_mtime(unsigned n)
{
	return inode_attr(n, lr.image.ref).mtime;
}

static void test_times_go_to_block_then_inode(void **state)
{
	struct timespec before = inode_mtime(0), t = { before.tv_sec + 100, 5 };
	struct csv_lease_ref *a;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	csv_lease_note_times(lr.nodes[0].ls, lr.image.ref, t);
	assert_int_equal(inode_mtime(0).tv_sec, before.tv_sec);
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(inode_mtime(0).tv_sec, t.tv_sec);
	assert_int_equal(inode_mtime(0).tv_nsec, t.tv_nsec);
}

static void test_times_set_by_hand_stay(void **state)
{
	struct timespec before = inode_mtime(0);
	struct csv_lease_ref *a;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	csv_lease_note_times(lr.nodes[0].ls, lr.image.ref, (struct timespec){ before.tv_sec + 100, 5 });
	csv_lease_forget_times(lr.nodes[0].ls, lr.image.ref);
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(inode_mtime(0).tv_sec, before.tv_sec);
}

static void test_sync_times_without_lease(void **state)
{
	struct csv_file *f;
	uint64_t tid;

	assert_int_equal(csv_file_get(lr.nodes[0].data, lr.image.ref, &f), CSV_OK);
	assert_int_equal(csv_lease_sync_times(lr.nodes[0].ls, f, &tid), CSV_NOENT);
	csv_file_put(lr.nodes[0].data, f);
}

struct holding {
	struct csv_op op;
	struct csv_res res;
	enum csv_mode mode;
	sem_t done;
};

static void holding_run(struct csv_op *op)
{
	struct holding *h = csv_list_entry(op, struct holding, op);

	csv_hold(op, h->res, h->mode);
	if (csv_op_waits(op))
		csv_op_park(op);
	else
		sem_post(&h->done);
}

/* Node n gets the plain file's lock and keeps it in its cache. */
static void use_plain(unsigned n, enum csv_mode mode)
{
	struct holding h = { .res = csv_res(CSV_RES_INODE, lr.plain.ref.ino), .mode = mode };

	sem_init(&h.done, 0, 0);
	csv_op_init(&h.op, lr.nodes[n].locks, holding_run, NULL);
	holding_run(&h.op);
	sem_wait(&h.done);
	csv_op_done(&h.op);
	sem_destroy(&h.done);
}

/* The time of an overwrite goes into the inode before another node looks at it, and the other times stay. */
static void test_times_of_a_file_without_lease(void **state)
{
	struct timespec base = lr.plain.mtime, t = { base.tv_sec - 100, 5 }, seen;
	struct csv_attr attr;
	struct csv_file *f;

	assert_int_equal(csv_file_get(lr.nodes[0].data, lr.plain.ref, &f), CSV_OK);
	use_plain(0, CSV_EX);
	file_wrote(lr.nodes[0].data, f, 0, &t);
	use_plain(1, CSV_PR);
	attr = inode_attr(1, lr.plain.ref);
	assert_int_equal(attr.mtime.tv_sec, base.tv_sec); /* something has set it since */
	assert_int_equal(attr.ctime.tv_sec, lr.plain.ctime.tv_sec);
	assert_false(csv_file_times_pending(f, &seen));
	use_plain(0, CSV_EX);
	t.tv_sec = base.tv_sec + 100;
	file_wrote(lr.nodes[0].data, f, 0, &t);
	use_plain(1, CSV_PR);
	attr = inode_attr(1, lr.plain.ref);
	assert_int_equal(attr.mtime.tv_sec, t.tv_sec);
	assert_int_equal(attr.ctime.tv_sec, t.tv_sec);
	assert_false(csv_file_times_pending(f, &seen));
	/* In the future: the next write takes it back. */
	use_plain(0, CSV_EX);
	t.tv_sec = base.tv_sec + 1;
	file_wrote(lr.nodes[0].data, f, 0, &t);
	use_plain(1, CSV_PR);
	assert_int_equal(inode_attr(1, lr.plain.ref).mtime.tv_sec, t.tv_sec);
	/* From PR too, with the file in use. */
	use_plain(0, CSV_PR);
	use_plain(1, CSV_EX);
	file_flushed(lr.nodes[0].data, UINT64_MAX);
	csv_file_put(lr.nodes[0].data, f);
}

/* ---- the volume goes out -------------------------------------------------------------------- */

static void test_out_while_taking(void **state)
{
	struct csv_lease_ref *a;
	struct lease_job j;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(csv_journal_checkpoint(&lr.v.fs), CSV_OK);
	lr.alive = 2;
	job_start(&j, 1, "vm1", NULL); /* waits for the recovery that will not come */
	usleep(100000);
	csv_fs_withdraw(lr.nodes[1].fs, CSV_FENCED, "test");
	csv_locks_out(lr.nodes[1].locks, CSV_FENCED);
	assert_int_equal(job_wait(&j), CSV_FENCED);
	lr.alive = 3;
	assert_int_equal(close_lease(0, a), CSV_OK);
}

static void test_close_when_out(void **state)
{
	struct csv_lease_ref *a;

	assert_int_equal(open_lease(1, "vm1", &a, NULL), CSV_OK);
	csv_fs_withdraw(lr.nodes[1].fs, CSV_FENCED, "test");
	csv_locks_out(lr.nodes[1].locks, CSV_FENCED);
	assert_int_equal(close_lease(1, a), CSV_FENCED);
	assert_false(csv_lease_held(lr.nodes[1].ls, lr.image.ref, NULL));
}

#define T(name) cmocka_unit_test_setup_teardown(name, lease_rig_up, lease_rig_down)
/* ---- a handoff's commit --------------------------------------------------------------- */

struct io_wait {
	struct csv_data_req req;
	enum csv_err err;
	sem_t done;
};

static void io_done(struct csv_data_req *req, enum csv_err err)
{
	struct io_wait *w = csv_list_entry(req, struct io_wait, req);

	w->err = err;
	sem_post(&w->done);
}

/* One block of the image is written; buf NULL: fsync. */
static enum csv_err image_io(struct csv_file *file, void *buf)
{
	struct io_wait w = { .req = { .ctx = lr.v.ctx, .file = file, .done = io_done } };

	csv_data_set_buffer(&w.req, buf, CSV_BLOCK_SIZE);
	sem_init(&w.done, 0, 0);
	lr.v.fs.locks = NULL; /* all are held */
	if (buf)
		csv_data_write(lr.nodes[0].data, &w.req);
	else
		csv_data_sync(lr.nodes[0].data, &w.req, true);
	sem_wait(&w.done);
	sem_destroy(&w.done);
	lr.v.fs.locks = csv_locks_ctx(lr.nodes[0].locks);
	return w.err;
}

static enum csv_err refuse_writes(void *full, const struct csv_io *io)
{
	return io->op == CSV_IO_WRITE && __atomic_load_n((bool *)full, __ATOMIC_SEQ_CST) ? CSV_LUNFULL : CSV_OK;
}

/* J4, H5: an image moves only with all its writes, and the source keeps nothing that it could send again. */
static void test_handoff_of_lost_writes(void **state)
{
	struct ho_bundle b = { .id = "handoff", .nfiles = 1, .until_ns = UINT64_MAX };
	void *buf = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	struct watch_dev lun;
	struct csv_bdev *kept;
	bool full = false;
	struct csv_handoffs *hs;
	struct csv_lease_ref *a;
	struct csv_file *file;

	memset(buf, 'x', CSV_BLOCK_SIZE);
	b.src = (struct csv_ho_life){ .nodeid = 1, .slot = 0, .incarnation = lr.v.fs.incarnation, .node = "n1" };
	b.dst = (struct csv_ho_life){ .nodeid = 2, .slot = 1, .incarnation = 7, .node = "n2" };
	b.file[0] = (struct ho_file){ .ref = lr.image.ref, .block = lr.image.lease };
	hs = handoffs_new(0);
	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(csv_file_get(lr.nodes[0].data, lr.image.ref, &file), CSV_OK);
	vol_hold_all(&lr.v);
	assert_int_equal(image_io(file, buf), CSV_OK);
	assert_int_equal(image_io(file, NULL), CSV_OK);
	watch_dev_init(&lun, lr.v.dev);
	lun.watch = refuse_writes;
	lun.arg = &full;
	assert_int_equal(csv_bdev_keep(&lun.dev, CSV_KEEP_TOOL_BYTES, &kept), CSV_OK);
	lr.v.fs.dev = kept;

	assert_int_equal(image_io(file, buf), CSV_OK);
	__atomic_store_n(&full, true, __ATOMIC_SEQ_CST);
	csv_bdev_generation_bump(&lun.dev); /* the write is lost, and cannot be sent again */
	for (int i = 0; i < 2; i++) {
		assert_int_equal(csv_ho_job(hs, &b, CSV_HO_COMMIT), CSV_HO_JOB_NO);
		assert_int_equal(b.err, CSV_LUNFULL);
		assert_int_equal(image_io(file, NULL), CSV_LUNFULL);
	}
	assert_int_equal(peek().slot, 0);
	assert_true(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));

	__atomic_store_n(&full, false, __ATOMIC_SEQ_CST);
	assert_int_equal(csv_ho_job(hs, &b, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	assert_int_equal(csv_bdev_keep_status(kept).resent, CSV_BLOCK_SIZE);
	assert_int_equal(csv_bdev_keep_status(kept).kept, 0);
	lr.v.fs.dev = lr.v.dev;
	csv_bdev_close(kept);
	csv_ho_committed(hs, &b);
	assert_int_equal(peek().slot, 1);
	assert_int_equal(image_io(file, NULL), CSV_OK);
	csv_file_put(lr.nodes[0].data, file);
	assert_int_equal(close_lease(0, a), CSV_OK);
	csv_handoffs_free(hs);
	free(buf);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_open_close),
		T(test_durable_before_answer),
		T(test_second_vm_same_node),
		T(test_other_node),
		T(test_stale),
		T(test_crowd),
		T(test_times_go_to_block_then_inode),
		T(test_times_set_by_hand_stay),
		T(test_sync_times_without_lease),
		T(test_times_of_a_file_without_lease),
		T(test_out_while_taking),
		T(test_close_when_out),
		T(test_handoff_of_lost_writes),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
