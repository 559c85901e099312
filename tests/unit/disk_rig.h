/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Mounted nodes on the LUN in memory, for the tests of the kernel's disks. */
#ifndef CSV_TEST_DISK_RIG_H
#define CSV_TEST_DISK_RIG_H

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/scsi/pr.h"
#include "tests/unit/fake_lun.h"

#define TYPE CSV_PR_WRITE_EXCLUSIVE_ALL_REG
#define SLOT 1u /* + number of the host */
#define ALIVE 'A'
#define FENCED 'F'
#define WAIT_MS 25000

static struct fake_lun lun;

struct node {
	unsigned n;
	uint64_t key;
	struct csv_bdev *dev;
	unsigned fence_wait_ms;
	bool (*notice)(void *arg, bool send);
	atomic_int judged, paused, online, failed, fenced;
};

static inline enum csv_slot_verdict judge(void *arg, const void *block)
{
	struct node *n = arg;

	n->judged++;
	return *(const char *)block == FENCED ? CSV_VERDICT_FENCED : CSV_VERDICT_ALIVE;
}

static inline void on_state(void *arg, enum csv_path_state state, const char *reason)
{
	struct node *n = arg;

	n->paused += state == CSV_PATH_PAUSED;
	n->online += state == CSV_PATH_ONLINE;
	n->failed += state == CSV_PATH_FAILED;
	n->fenced += state == CSV_PATH_FENCED;
}

/* True once `got` is at least `want`. */
static inline bool reached(const atomic_int *got, int want)
{
	for (int i = 0; i < WAIT_MS && *got < want; i++)
		usleep(1000);
	return *got >= want;
}

static inline void mark(unsigned n, char c)
{
	pthread_mutex_lock(&lun.lock);
	memset(lun.cache[SLOT + n], c, FAKE_BLOCK);
	memset(lun.media[SLOT + n], c, FAKE_BLOCK);
	pthread_mutex_unlock(&lun.lock);
}

static inline void node_guard(struct node *n, unsigned timeout_ms)
{
	struct csv_bdev_guard guard = {
		.slot_block = SLOT + n->n,
		.pr_key = n->key,
		.judge = judge,
		.state = on_state,
		.arg = n,
		.path_timeout_ms = timeout_ms,
		.fence_wait_ms = n->fence_wait_ms,
		.notice = n->notice,
	};

	n->dev->ops->set_guard(n->dev, &guard);
}

static inline void node_open_as(struct node *n, unsigned number, unsigned npaths, unsigned timeout_ms, bool cached)
{
	memset(n, 0, sizeof(*n));
	n->n = number;
	n->key = 0xa0 + number;
	n->dev = fake_open(&lun, number, npaths, cached);
	assert_non_null(n->dev);
	mark(number, ALIVE);
	assert_int_equal(n->dev->ops->pr_register(n->dev, n->key), CSV_OK);
	assert_int_equal(n->dev->ops->pr_reserve(n->dev, n->key, TYPE), CSV_OK);
	node_guard(n, timeout_ms);
}

static inline void node_open(struct node *n, unsigned number, unsigned npaths, unsigned timeout_ms)
{
	node_open_as(n, number, npaths, timeout_ms, true);
}

static inline void node_close(struct node *n)
{
	n->dev->ops->set_guard(n->dev, NULL);
	csv_bdev_close(n->dev);
}

static inline enum csv_err put(struct node *n, unsigned block, char c, unsigned flags)
{
	char buf[FAKE_BLOCK];

	memset(buf, c, sizeof(buf));
	return csv_bdev_write(n->dev, block * FAKE_BLOCK, buf, sizeof(buf), flags);
}

static inline char on_media(unsigned block)
{
	return (char)lun.media[block][0];
}

static inline int setup(void **state)
{
	fake_init(&lun);
	return 0;
}

#endif
