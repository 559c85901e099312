/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tests/unit/iscsi_rig.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/base/env.h"

bool rig_possible;

uint64_t now_ms(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

static enum csv_slot_verdict judge(void *arg, const void *block)
{
	struct node *n = arg;

	n->judged++;
	return *(const char *)block == FENCED ? CSV_VERDICT_FENCED : CSV_VERDICT_ALIVE;
}

static void on_state(void *arg, enum csv_path_state state, const char *reason)
{
	struct node *n = arg;

	n->state_ms = now_ms();
	if (state == CSV_PATH_PAUSED)
		n->paused++;
	if (state == CSV_PATH_ONLINE)
		n->online++;
	if (state == CSV_PATH_REDIRECTED)
		n->redirected++;
	if (state == CSV_PATH_FAILED)
		n->failed++;
	if (state == CSV_PATH_FENCED)
		n->fenced++;
	if (getenv("VERBOSE"))
		print_message("node %d: state %d: %s\n", (int)n->key, (int)state, reason);
}

static unsigned offer_relay(void *arg, unsigned index, struct csv_relay *relay)
{
	const struct node *n = arg;

	if (relay)
		*relay = *n->relay;
	return 1;
}

struct csv_bdev *open_lun(const char *lun)
{
	struct csv_bdev *dev;
	struct csv_why why;

	csv_why_init(&why);
	if (csv_bdev_open(lun, CSV_BDEV_EXCLUSIVE, &dev, &why) != CSV_OK)
		fail_msg("open: %s", why.text);
	return dev;
}

void mark_slot(struct csv_bdev *dev, uint64_t slot, char c)
{
	static char buf[BLOCK] __attribute__((aligned(4096)));

	memset(buf, c, BLOCK);
	assert_int_equal(csv_bdev_write(dev, (uint32_t)slot * BLOCK, buf, BLOCK, CSV_IO_FUA), CSV_OK);
}

static void register_at(struct node *n, const char *lun, uint64_t key)
{
	memset(n, 0, sizeof(*n));
	n->key = key;
	n->dev = open_lun(lun);
	assert_int_equal(n->dev->ops->pr_register(n->dev, key), CSV_OK);
	assert_int_equal(n->dev->ops->pr_reserve(n->dev, key, CSV_PR_WRITE_EXCLUSIVE_ALL_REG), CSV_OK);
	mark_slot(n->dev, key, ALIVE);
}

void node_register(struct node *n, uint64_t key)
{
	register_at(n, TGT_LUN, key);
}

void node_guard(struct node *n, unsigned path_timeout_ms)
{
	struct csv_bdev_guard guard = {
		.slot_block = (uint32_t)n->key,
		.pr_key = n->key,
		.judge = judge,
		.state = on_state,
		.arg = n,
		.path_timeout_ms = path_timeout_ms,
		.outage_ms = n->outage_ms,
		.relay = n->relay ? offer_relay : NULL,
	};

	n->dev->ops->set_guard(n->dev, &guard);
}

void node_open_at(struct node *n, const char *lun, uint64_t key, unsigned path_timeout_ms)
{
	register_at(n, lun, key);
	node_guard(n, path_timeout_ms);
}

void node_open(struct node *n, uint64_t key, unsigned path_timeout_ms)
{
	node_open_at(n, TGT_LUN, key, path_timeout_ms);
}

void node_close(struct node *n)
{
	n->dev->ops->set_guard(n->dev, NULL);
	n->dev->ops->pr_register(n->dev, 0);
	csv_bdev_close(n->dev);
}

void wait_until(atomic_int *what, int value, unsigned ms)
{
	uint64_t end = now_ms() + ms;

	while (atomic_load(what) < value && now_ms() < end)
		usleep(5000);
	assert_true(atomic_load(what) >= value);
}

int rig_setup(void **state)
{
	if (rig_possible)
		tgt_start();
	return 0;
}

int rig_teardown(void **state)
{
	tgt_kill();
	return 0;
}

void fill(void *buf, size_t len, uint64_t seed)
{
	uint64_t *p = buf;

	for (size_t i = 0; i < len / 8; i++)
		p[i] = csv_rng_next(&seed);
}

bool has_key(const struct csv_pr_status *st, uint64_t key)
{
	for (unsigned i = 0; i < st->nkeys; i++)
		if (st->keys[i] == key)
			return true;
	return false;
}
