/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/request/cue.h"

#include <stdlib.h>

#include "fs/request/job.h"
#include "lib/base/thread.h"

/* A job looks for a signal this often.  CSV_CUE_AWAIT returns this soon, because its job may have failed already. */
#define POLL_NS (100 * CSV_NS_PER_MS)

struct cue_call {
	bool answered;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static pthread_cond_t changed;
static struct csv_list waiting = CSV_LIST_INIT(waiting); /* the jobs whose cue has not come */

static void init_condition(void)
{
	csv_cond_init_mono(&changed);
}

static void take_lock(void)
{
	pthread_once(&once, init_condition);
	pthread_mutex_lock(&lock);
}

/* ---- the job ---- */

/* Why the job stops waiting, or OK. */
static enum csv_err check_job(const struct csv_freq *r, uint64_t until_ns)
{
	TRY(csv_fs_state(&r->m->fs));
	return freq_is_interrupted(r) ? CSV_INTR : csv_mono_ns() >= until_ns ? CSV_TIMEOUT : CSV_OK;
}

enum csv_err cue_wait(struct cue *c, const struct csv_freq *r, uint64_t inode, uint64_t until_ns)
{
	enum csv_err err = check_job(r, until_ns);

	CSV_ASSERT(inode && !c->inode && !c->given);
	TRY(err);
	take_lock();
	c->inode = inode;
	csv_list_push_back(&waiting, &c->link);
	pthread_cond_broadcast(&changed);
	while (!c->given && !err) {
		struct timespec until = csv_mono_after(POLL_NS);

		pthread_cond_timedwait(&changed, &lock, &until);
		err = check_job(r, until_ns);
	}
	if (c->given)
		err = CSV_OK;
	else
		csv_list_del(&c->link);
	pthread_mutex_unlock(&lock);
	return err;
}

void cue_end(struct cue *c)
{
	take_lock();
	if (c->given) {
		c->given->answered = true;
		c->given = NULL;
		pthread_cond_broadcast(&changed);
	}
	pthread_mutex_unlock(&lock);
}

/* ---- the caller ---- */

static struct cue *find_waiting(uint64_t inode)
{
	csv_list_each(struct cue, c, &waiting, link)
		if (c->inode == inode)
			return c;
	return NULL;
}

static void give(struct cue *c)
{
	struct cue_call call = { 0 };

	CSV_ASSERT(!c->given);
	c->given = &call;
	csv_list_del(&c->link);
	pthread_cond_broadcast(&changed);
	while (!call.answered)
		pthread_cond_wait(&changed, &lock);
}

static enum csv_err cue_job(struct csv_freq *r)
{
	struct csv_ioctl_cue *io = r->mem;
	struct timespec until = csv_mono_after(POLL_NS);
	struct cue *c;

	take_lock();
	for (int late = io->op == CSV_CUE_GIVE; !(c = find_waiting(io->inode)) && !late;)
		late = pthread_cond_timedwait(&changed, &lock, &until);
	io->found = c != NULL;
	if (c && io->op == CSV_CUE_GIVE)
		give(c);
	pthread_mutex_unlock(&lock);
	return CSV_OK;
}

static enum csv_err cue_body(struct csv_freq *r)
{
	return job_offload(r, cue_job);
}

void cue_start(struct csv_freq *r, const struct csv_ioctl_cue *ask)
{
	struct csv_ioctl_cue *io = r->mem = malloc(sizeof(*io));

	CSV_ASSERT(ask->op <= CSV_CUE_GIVE);
	if (!io) {
		freq_end(r, CSV_NOMEM);
		return;
	}
	*io = *ask;
	r->mem_len = sizeof(*io);
	r->body = cue_body;
	freq_start(r);
}
