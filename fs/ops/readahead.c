/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ops/readahead.h"

#include <dirent.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "fs/lock/ahead.h"
#include "fs/lock/cache.h"

#define SCANS 8u       /* listings that are followed at once */
#define RUN_MIN 2u     /* files looked up in order, before anything is fetched */
#define GROWTH 4u      /* each of them allows so many fetches */
#define WINDOW_MAX 64u /* inodes ahead of one caller */
#define FETCHES_MAX (2 * WINDOW_MAX)

struct entry {
	struct csv_iref ref;
	bool directory, image;
};

/* One thread's way through one directory. */
struct scan {
	pthread_mutex_t lock; /* covers the rest. It is only tried, because its holder may wait for the LUN */
	_Atomic uint64_t dir; /* 0: unused. This and `thread` are also read without the lock */
	_Atomic uint32_t thread;
	uint64_t cookie; /* of the last entry that was read */
	bool read_all;
	struct entry next[WINDOW_MAX]; /* the entries that the caller has not looked up yet */
	unsigned n, fetched;	       /* of `next` */
	unsigned run;		       /* files that it has looked up in order */
};

struct csv_readahead {
	struct scan scan[SCANS];
	_Atomic unsigned listings, fetches;
};

/* ---- fetching one inode ---- */

struct fetch {
	struct csv_op op;
	struct csv_mount *m;
	struct csv_iref ref;
	bool image;
};

static void fetch_end(struct csv_op *op, enum csv_err err)
{
	struct fetch *f = csv_list_entry(op, struct fetch, op);

	csv_op_done(op);
	f->m->readahead->fetches--;
	free(f);
}

/* The lock of an image is fetched only if no other node has it in EX, so that its writer is not disturbed. */
static enum csv_err fetch_hold(struct fetch *f)
{
	return (f->image ? csv_hold_noqueue : csv_hold)(&f->op, csv_res(CSV_RES_INODE, f->ref.ino), CSV_PR);
}

/* An error is left for the caller's own LOOKUP to report. */
static void fetch_run(struct csv_op *op)
{
	struct fetch *f = csv_list_entry(op, struct fetch, op);
	struct csv_ctx ctx = { .fs = &f->m->fs };
	enum csv_err err = fetch_hold(f);
	struct csv_attr attr;

	if (err == CSV_WAIT) {
		csv_op_park(op);
		return;
	}
	if (err == CSV_OK)
		err = csv_fs_refresh(ctx.fs);
	if (err == CSV_OK)
		err = csv_getattr(&ctx, f->ref, &attr);
	fetch_end(op, err);
}

static void fetch_start(struct csv_mount *m, const struct entry *e)
{
	struct fetch *f = malloc(sizeof(*f));

	if (!f)
		return;
	m->readahead->fetches++;
	f->m = m;
	f->ref = e->ref;
	f->image = e->image;
	csv_op_init(&f->op, m->locks, fetch_run, fetch_end);
	fetch_hold(f);
	csv_op_park(&f->op); /* also if it has the lock: the block is read in a worker */
}

/* ---- following a listing ---- */

static void fetch_up_to(struct csv_mount *m, struct scan *s, unsigned end)
{
	const struct entry *missing[WINDOW_MAX];
	uint64_t inodes[WINDOW_MAX] = { 0 };
	unsigned n = 0, queued = 0;

	for (; s->fetched < end && m->readahead->fetches + n < FETCHES_MAX; s->fetched++) {
		const struct entry *e = &s->next[s->fetched];

		if (csv_locks_mode(m->locks, csv_res(CSV_RES_INODE, e->ref.ino)) != CSV_NL)
			continue;
		missing[n++] = e;
		if (!e->image)
			inodes[queued++] = e->ref.ino;
	}
	csv_locks_ahead(m->locks, inodes, queued, CSV_PR);
	for (unsigned i = 0; i < n; i++)
		fetch_start(m, missing[i]);
}

static bool add_entry(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct scan *s = arg;

	if (s->n == WINDOW_MAX)
		return false;
	if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0)
		s->next[s->n++] = (struct entry){ ref, type == DT_DIR, csv_name_is_image(name) };
	s->cookie = cookie;
	return true;
}

static void refill(struct csv_freq *r, struct scan *s)
{
	if (!s->read_all && s->n <= WINDOW_MAX / 2)
		s->read_all = csv_readdir(&r->ctx, r->ref, s->cookie, add_entry, s) != CSV_OK || s->n < WINDOW_MAX;
}

/* Directories do not count for the run, because `find` looks them up and leaves the files alone. */
static bool advance(struct scan *s, uint64_t ino)
{
	unsigned at = 0;

	while (at < s->n && s->next[at].ref.ino != ino)
		at++;
	if (at == s->n)
		return false;
	s->run = (at ? 0 : s->run) + !s->next[at].directory;
	at++;
	s->n -= at;
	s->fetched -= s->fetched < at ? s->fetched : at;
	memmove(s->next, s->next + at, s->n * sizeof(*s->next));
	return true;
}

/* It fetches when half of the window is used up, so that messages and flushes are shared by many inodes. */
static void follow(struct csv_freq *r, struct scan *s, uint64_t ino)
{
	unsigned window;

	refill(r, s);
	if (!advance(s, ino))
		return;
	refill(r, s);
	window = s->run < WINDOW_MAX / GROWTH ? s->run * GROWTH : WINDOW_MAX;
	if (s->run >= RUN_MIN && s->fetched <= window / 2)
		fetch_up_to(r->m, s, window < s->n ? window : s->n);
	if (s->n == 0)
		s->dir = 0;
}

static bool is_callers(const struct scan *s, const struct csv_freq *r)
{
	return s->dir == r->ref.ino && s->thread == r->pid;
}

static struct scan *find_scan(const struct csv_freq *r)
{
	for (unsigned i = 0; i < SCANS; i++)
		if (is_callers(&r->m->readahead->scan[i], r))
			return &r->m->readahead->scan[i];
	return NULL;
}

void readahead_lookup(struct csv_freq *r, uint64_t ino)
{
	struct scan *s = r->m->readahead ? find_scan(r) : NULL;

	if (!s || pthread_mutex_trylock(&s->lock))
		return;
	if (is_callers(s, r))
		follow(r, s, ino);
	pthread_mutex_unlock(&s->lock);
}

void readahead_listing(struct csv_freq *r)
{
	struct csv_readahead *a = r->m->readahead;
	struct scan *s;

	if (!a)
		return;
	s = find_scan(r);
	if (!s)
		s = &a->scan[a->listings++ % SCANS];
	if (pthread_mutex_trylock(&s->lock))
		return;
	s->dir = r->ref.ino;
	s->thread = r->pid;
	s->cookie = 0;
	s->read_all = false;
	s->n = s->fetched = s->run = 0;
	pthread_mutex_unlock(&s->lock);
}

/* Without memory nothing is read ahead. */
void readahead_start(struct csv_mount *m)
{
	m->readahead = calloc(1, sizeof(*m->readahead));
	for (unsigned i = 0; m->readahead && i < SCANS; i++)
		pthread_mutex_init(&m->readahead->scan[i].lock, NULL);
}

static bool is_fetch(struct csv_op *op)
{
	return op->run == fetch_run;
}

void readahead_stop(struct csv_mount *m)
{
	if (!m->readahead)
		return;
	for (; m->readahead->fetches; poll(NULL, 0, 1))
		csv_ops_cancel(m->locks, is_fetch, CSV_INTR);
	for (unsigned i = 0; i < SCANS; i++)
		pthread_mutex_destroy(&m->readahead->scan[i].lock);
	free(m->readahead);
	m->readahead = NULL;
}
