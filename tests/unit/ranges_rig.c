/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "ranges_rig.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

struct ranges_rig rr;
static pthread_mutex_t sent_lock = PTHREAD_MUTEX_INITIALIZER;

static enum csv_err send_msg(void *arg, const struct csv_msg *msg)
{
	pthread_mutex_lock(&sent_lock);
	if (rr.nsent < 64)
		rr.sent[rr.nsent++] = *msg;
	pthread_mutex_unlock(&sent_lock);
	return CSV_OK;
}

static bool is_quorate(void *arg)
{
	return !rr.no_quorum;
}

static uint64_t read_clock(struct csv_env *env)
{
	return rr.now_ns;
}

int ranges_up_local(void **state)
{
	struct csv_ranges_cfg cfg = { .nodeid = 1 };

	rr.nsent = 0;
	return csv_ranges_new(&cfg, &rr.ranges) ? -1 : 0;
}

int ranges_up(void **state)
{
	static struct csv_env env = { .mono_ns = read_clock };
	struct csv_ranges_cfg cfg = { .nodeid = 1, .send = send_msg, .quorate = is_quorate, .env = &env };

	rr.nsent = 0;
	rr.no_quorum = false;
	return csv_ranges_new(&cfg, &rr.ranges) ? -1 : 0;
}

int ranges_down(void **state)
{
	csv_ranges_free(rr.ranges);
	return 0;
}

static void done(struct csv_range_req *q, enum csv_err err)
{
	csv_list_entry(q, struct range_ask, q)->err = (int)err;
}

void range_prepare(struct range_ask *x, uint64_t handle, uint32_t type, uint64_t start, uint64_t end, bool wait)
{
	memset(x, 0, sizeof(*x));
	x->err = -1;
	x->q.done = done;
	x->q.wait = wait;
	x->q.brl = (struct csv_brl){
		.ino = 5, .gen = 1, .handle = handle, .owner = handle, .start = start, .end = end, .type = type
	};
}

void range_ask(struct range_ask *x, uint64_t handle, uint32_t type, uint64_t start, uint64_t end, bool wait)
{
	range_prepare(x, handle, type, start, end, wait);
	csv_range_set(rr.ranges, &x->q);
}

void range_answer(unsigned i, enum csv_err err)
{
	struct csv_msg msg;

	pthread_mutex_lock(&sent_lock);
	assert_true(i < rr.nsent);
	msg = rr.sent[i];
	pthread_mutex_unlock(&sent_lock);
	msg.type = CSV_MSG_BRL_RESULT;
	msg.err = err;
	msg.brl.nodeid = 2;
	csv_ranges_result(rr.ranges, &msg);
}
