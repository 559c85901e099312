/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lease_rig.h"

#include <string.h>
#include <time.h>

#include "fs/meta/xattr.h"

static struct csv_env clock_env;
static const struct vol_shape shape = { .blocks = 8192, .ag_blocks = 2048, .journal_blocks = 512, .env = &clock_env };

struct lease_rig lr;

static uint64_t mono_ns(struct csv_env *env)
{
	return csv_env_system()->mono_ns(csv_env_system()) + lr.ahead_ns;
}

static bool is_alive(void *arg, uint32_t slot, uint32_t incarnation)
{
	return lr.alive >> slot & 1 && lr.nodes[slot].fs && lr.nodes[slot].fs->incarnation == incarnation;
}
static void on_taken(void *arg, struct csv_iref ref)
{
	lr.taken++;
}
static void on_given_back(void *arg, struct csv_iref ref)
{
	lr.given_back++;
}

static void node_up(unsigned n, struct csv_fs *fs)
{
	struct lease_node *node = &lr.nodes[n];
	struct csv_leases_cfg cfg = { .fs = fs,
				      .nodeid = n + 1,
				      .luns = lr.luns,
				      .alive = is_alive,
				      .taken = on_taken,
				      .given_back = on_given_back };

	snprintf(cfg.node, sizeof(cfg.node), "n%u", n + 1);
	node->fs = fs;
	assert_int_equal(csv_workq_new(2, &node->workq), CSV_OK);
	assert_int_equal(csv_locks_new(fs, node->workq, fake_lockd_engine(lr.lockd, n), NULL, &node->locks), CSV_OK);
	assert_int_equal(csv_data_new(fs, node->workq, &node->data), CSV_OK);
	fs->locks = csv_locks_ctx(node->locks);
	csv_locks_on_flush(node->locks, csv_times_before_flush, node->data);
	cfg.locks = node->locks;
	cfg.data = node->data;
	assert_int_equal(csv_leases_new(&cfg, &node->ls), CSV_OK);
	lr.alive |= 1ull << n;
}

static void node_down(unsigned n)
{
	struct lease_node *node = &lr.nodes[n];

	node->fs->locks = NULL;
	csv_leases_free(node->ls);
	csv_data_free(node->data);
	csv_locks_free(node->locks);
	csv_workq_free(node->workq);
}

int lease_rig_up(void **state)
{
	struct csv_new what = { .mode = S_IFREG | 0600 };
	struct vol *v = &lr.v;
	struct csv_why why;

	memset(lr.nodes, 0, sizeof(lr.nodes));
	lr.alive = 0;
	lr.taken = lr.given_back = lr.writers = 0;
	lr.ahead_ns = 0;
	for (unsigned i = 0; i < CSV_HO_EV_COUNT; i++)
		lr.answers[i] = 0;
	clock_env = *csv_env_system();
	clock_env.mono_ns = mono_ns;
	vol_make(v, shape);
	VOL_OK(v, csv_create(&v->ctx, vol_root(v), "vm.vhd", &what, &lr.image, NULL));
	VOL_OK(v, csv_create(&v->ctx, vol_root(v), "plain", &what, &lr.plain, NULL));
	if (lr.lun)
		VOL_OK(v, csv_xattr_set(&v->ctx, lr.image.ref, CSV_XATTR_LUN, lr.lun, strlen(lr.lun), 0, NULL));
	if (lr.removed)
		VOL_OK(v, csv_unlink(&v->ctx, vol_root(v), "vm.vhd", lr.image.ref, NULL, NULL));
	assert_int_equal(csv_journal_checkpoint(&v->fs), CSV_OK);
	lr.lockd = fake_lockd_new(2);
	csv_why_init(&why);
	assert_int_equal(csv_fs_open(&lr.nodes[1].own, v->dev, &clock_env, false, 1, 7, &why), CSV_OK);
	node_up(0, &v->fs);
	node_up(1, &lr.nodes[1].own);
	return 0;
}

int lease_rig_down(void **state)
{
	node_down(0);
	node_down(1);
	fake_lockd_free(lr.lockd);
	csv_fs_close(&lr.nodes[1].own);
	vol_free(&lr.v);
	return 0;
}

/* ---- operations that are waited for ------------------------------------------------- */

/* Which LUN it is stands in the inode.  A node that goes out would keep that lock: nobody recovers it here. */
static enum csv_err job_open(struct lease_job *j)
{
	enum csv_err err = lr.luns ? csv_hold(&j->op, csv_res(CSV_RES_INODE, lr.image.ref.ino), CSV_PR) : CSV_OK;

	if (err && err != CSV_WAIT)
		csv_lease_cancel(j->node->ls, &j->op);
	if (err)
		return err;
	return csv_lease_open(j->node->ls, &j->op, lr.image.ref, lr.image.lease, j->vm, &j->ref, &j->why);
}

static void job_run(struct csv_op *op)
{
	struct lease_job *j = csv_list_entry(op, struct lease_job, op);

	csv_why_init(&j->why);
	j->err = j->vm ? job_open(j) : csv_lease_close(j->node->ls, op, j->ref);
	if (j->err == CSV_WAIT) {
		csv_op_park(op);
		return;
	}
	csv_op_done(op);
	sem_post(&j->done);
}
static void job_fail(struct csv_op *op, enum csv_err err)
{
	struct lease_job *j = csv_list_entry(op, struct lease_job, op);

	if (j->vm)
		csv_lease_cancel(j->node->ls, op);
	else
		csv_lease_forget(j->node->ls, op, j->ref);
	j->err = err;
	sem_post(&j->done);
}

void job_start(struct lease_job *j, unsigned n, const char *vm, struct csv_lease_ref *ref)
{
	memset(j, 0, sizeof(*j));
	j->node = &lr.nodes[n];
	j->vm = vm;
	j->ref = ref;
	sem_init(&j->done, 0, 0);
	csv_op_init(&j->op, j->node->locks, job_run, job_fail);
	job_run(&j->op);
}

enum csv_err job_wait(struct lease_job *j)
{
	struct timespec ts;

	clock_gettime(CLOCK_REALTIME, &ts);
	ts.tv_sec += 20;
	assert_int_equal(sem_timedwait(&j->done, &ts), 0);
	sem_destroy(&j->done);
	return j->err;
}

enum csv_err open_lease(unsigned n, const char *vm, struct csv_lease_ref **ref, struct csv_why *why)
{
	struct lease_job j;
	enum csv_err err;

	job_start(&j, n, vm, NULL);
	err = job_wait(&j);
	*ref = j.ref;
	if (why)
		*why = j.why;
	return err;
}

enum csv_err close_lease(unsigned n, struct csv_lease_ref *ref)
{
	struct lease_job j;

	job_start(&j, n, NULL, ref);
	return job_wait(&j);
}

struct csv_lease peek(void)
{
	struct csv_lease l;

	assert_int_equal(csv_lease_peek(&lr.v.fs, lr.image.ref, lr.image.lease, &l), CSV_OK);
	return l;
}

/* ---- handoffs ---- */

static enum csv_err ho_send(void *arg, const struct csv_msg *msg)
{
	sem_t *answering = msg->type == CSV_MSG_HO_ANSWER ? atomic_exchange(&lr.answering, NULL) : NULL;

	if (answering) {
		sem_post(answering);
		sem_wait(lr.go_on);
	}
	if (msg->type == CSV_MSG_HO_ANSWER)
		lr.answers[msg->ho.event]++;
	return CSV_OK;
}
static void ho_revoke(void *arg, struct csv_iref ref, const uint8_t id[16], bool on)
{
}
static void ho_adopt(void *arg, struct csv_iref ref, const uint8_t id[16], uint64_t ordered_ns)
{
}
static void ho_state(void *arg, struct csv_iref ref, enum csv_handle_state state, uint64_t epoch)
{
}
static uint64_t ho_last_io(void *arg, struct csv_iref ref)
{
	return 0;
}
static unsigned ho_opened(void *arg, struct csv_iref ref, const char *vm)
{
	return lr.writers;
}
static void ho_ranges(void *arg, struct csv_iref ref, bool gone)
{
}

struct csv_handoffs *handoffs_new(unsigned n)
{
	struct lease_node *node = &lr.nodes[n];
	struct csv_handoffs_cfg cfg = { .fs = node->fs,
					.locks = node->locks,
					.data = node->data,
					.leases = node->ls,
					.luns = lr.luns,
					.nodeid = n + 1,
					.send = ho_send,
					.revoke = ho_revoke,
					.adopt = ho_adopt,
					.state = ho_state,
					.last_io = ho_last_io,
					.opened = ho_opened,
					.ranges = ho_ranges };
	struct csv_handoffs *hs;

	assert_int_equal(csv_handoffs_new(&cfg, &hs), CSV_OK);
	return hs;
}
