/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/repair/gate.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/limits.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/iov.h"

struct gate {
	struct csv_bdev dev;
	struct csv_bdev *below;
	bool shuts;
	pthread_mutex_t lock; /* covers all below */
	enum csv_err err;     /* of the first request that failed */
	enum csv_io_op op;
	uint64_t block;
	uint64_t lost[CSV_GATE_LOST_MAX]; /* sorted */
	size_t nlost;
};

/* A request on its way. A read that meets lost blocks is made once more, block by block. */
struct passage {
	struct csv_io io;
	struct csv_io *orig;
	struct gate *g;
	uint64_t pos; /* bytes of the read that are there */
	uint8_t *buf; /* NULL until needed */
	struct iovec iov;
};

/* ---- blocks that are lost; with the lock held ---------------------------------------------- */

/* The first that is not before `block`. */
static size_t place_of(const struct gate *g, uint64_t block)
{
	size_t lo = 0, hi = g->nlost;

	while (lo < hi) {
		size_t mid = lo + (hi - lo) / 2;

		if (g->lost[mid] < block)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo;
}

static void forget(struct gate *g, uint64_t from, uint64_t to)
{
	size_t a = place_of(g, from), b = place_of(g, to);

	memmove(&g->lost[a], &g->lost[b], (g->nlost - b) * sizeof(g->lost[0]));
	g->nlost -= b - a;
}

static void shut(struct gate *g, const struct csv_io *io, enum csv_err err)
{
	if (g->err != CSV_OK || !g->shuts)
		return;
	g->err = err;
	g->op = io->op;
	g->block = io->off / CSV_BLOCK_SIZE;
}

/* False: there are too many. */
static bool note(struct gate *g, uint64_t block)
{
	size_t at = place_of(g, block);

	if (at < g->nlost && g->lost[at] == block)
		return true;
	if (g->nlost == CSV_GATE_LOST_MAX)
		return false;
	memmove(&g->lost[at + 1], &g->lost[at], (g->nlost - at) * sizeof(g->lost[0]));
	g->lost[at] = block;
	g->nlost++;
	return true;
}

/* It was read after all: then it was no lost block, and what was concluded from zeros there is wrong. */
static bool is_back(const struct gate *g, const struct csv_io *io)
{
	size_t at = place_of(g, io->off / CSV_BLOCK_SIZE);

	return at < g->nlost && g->lost[at] * CSV_BLOCK_SIZE < io->off + io->len;
}

/* ---- requests ------------------------------------------------------------------------------- */

static void finish(struct passage *p, enum csv_err err)
{
	struct csv_io *orig = p->orig;
	struct gate *g = p->g;

	pthread_mutex_lock(&g->lock);
	if (err != CSV_OK)
		shut(g, &p->io, err);
	else if (orig->op == CSV_IO_WRITE && g->nlost)
		forget(g, orig->off / CSV_BLOCK_SIZE, (orig->off + orig->len) / CSV_BLOCK_SIZE);
	pthread_mutex_unlock(&g->lock);
	free(p->buf);
	free(p);
	orig->done(orig, err);
}

static void block_done(struct csv_io *io, enum csv_err err);

/* The part of the read that lies in the next block. */
static void next_block(struct passage *p)
{
	uint64_t off = p->orig->off + p->pos, left = p->orig->len - p->pos, len = CSV_BLOCK_SIZE - off % CSV_BLOCK_SIZE;

	if (!left) {
		finish(p, CSV_OK);
		return;
	}
	p->iov = (struct iovec){ p->buf, len < left ? len : left };
	p->io = (struct csv_io){ .op = CSV_IO_READ, .off = off, .len = p->iov.iov_len, .iov = &p->iov, .niov = 1 };
	p->io.done = block_done;
	p->io.arg = p;
	csv_bdev_submit(p->g->below, &p->io);
}

static void block_done(struct csv_io *io, enum csv_err err)
{
	struct passage *p = io->arg;

	pthread_mutex_lock(&p->g->lock);
	if (err == CSV_OK && is_back(p->g, io)) {
		err = CSV_IO;
	} else if (err == CSV_MEDIUM && note(p->g, io->off / CSV_BLOCK_SIZE)) {
		memset(p->buf, 0, io->len);
		err = CSV_OK;
	}
	pthread_mutex_unlock(&p->g->lock);
	if (err != CSV_OK) {
		finish(p, err);
		return;
	}
	csv_iov_scatter(p->orig->iov, p->orig->niov, p->pos, p->buf, io->len);
	p->pos += io->len;
	next_block(p);
}

static void passed(struct csv_io *io, enum csv_err err)
{
	struct passage *p = io->arg;

	if (err == CSV_OK && io->op == CSV_IO_READ) {
		pthread_mutex_lock(&p->g->lock);
		err = is_back(p->g, io) ? CSV_IO : CSV_OK;
		pthread_mutex_unlock(&p->g->lock);
	}
	if (err != CSV_MEDIUM || io->op != CSV_IO_READ) {
		finish(p, err);
		return;
	}
	p->buf = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	if (p->buf)
		next_block(p);
	else
		finish(p, CSV_NOMEM);
}

static void gate_submit(struct csv_bdev *dev, struct csv_io *io)
{
	struct gate *g = (struct gate *)dev;
	enum csv_err err = csv_bdev_check(dev, io, false);
	struct passage *p;

	/* A damaged pointer may lead anywhere: that is no error of the LUN. Behind the first that is one, none is told
	 * again: somebody might take it for an answer about this block. */
	if (err == CSV_OK && csv_gate_shut(dev, NULL) != CSV_OK)
		err = CSV_WITHDRAWN;
	if (err != CSV_OK) {
		io->done(io, err);
		return;
	}
	p = calloc(1, sizeof(*p));
	if (!p) {
		pthread_mutex_lock(&g->lock);
		shut(g, io, CSV_NOMEM);
		pthread_mutex_unlock(&g->lock);
		io->done(io, CSV_NOMEM);
		return;
	}
	*p = (struct passage){ .io = *io, .orig = io, .g = g };
	p->io.done = passed;
	p->io.arg = p;
	csv_bdev_submit(g->below, &p->io);
}

static void gate_close(struct csv_bdev *dev)
{
	pthread_mutex_destroy(&((struct gate *)dev)->lock);
	free(dev);
}

static const struct csv_bdev_ops gate_ops = { .name = "gate", .submit = gate_submit, .close = gate_close };

enum csv_err csv_gate_open(struct csv_bdev *below, bool shuts, struct csv_bdev **dev)
{
	struct gate *g = calloc(1, sizeof(*g));

	*dev = NULL;
	if (!g)
		return CSV_NOMEM;
	g->dev.ops = &gate_ops;
	g->dev.geo = below->geo;
	g->below = below;
	g->shuts = shuts;
	pthread_mutex_init(&g->lock, NULL);
	*dev = &g->dev;
	return CSV_OK;
}

/* ---- what has become of it ---------------------------------------------------------------------- */

enum csv_err csv_gate_shut(struct csv_bdev *dev, struct csv_why *why)
{
	struct gate *g = (struct gate *)dev;
	enum csv_err err;

	pthread_mutex_lock(&g->lock);
	err = g->err;
	if (err == CSV_NOMEM)
		csv_fail(why, err, "", "%s", csv_err_text(err));
	else if (err == CSV_MEDIUM)
		csv_fail(why, err, "", "more than %u blocks cannot be read", CSV_GATE_LOST_MAX);
	else if (err != CSV_OK && g->op == CSV_IO_FLUSH)
		csv_fail(why, err, "", "the LUN's cache cannot be flushed: %s", csv_err_text(err));
	else if (err != CSV_OK)
		csv_fail(why, err, "", "block %" PRIu64 " cannot be %s: %s", g->block,
			 g->op == CSV_IO_READ ? "read" : "written", csv_err_text(err));
	pthread_mutex_unlock(&g->lock);
	return err;
}

size_t csv_gate_lost(struct csv_bdev *dev, uint64_t from, uint64_t to, uint64_t *blocks, size_t max)
{
	struct gate *g = (struct gate *)dev;
	size_t n = 0;

	pthread_mutex_lock(&g->lock);
	for (size_t i = place_of(g, from); i < g->nlost && g->lost[i] < to && n < max; i++)
		blocks[n++] = g->lost[i];
	pthread_mutex_unlock(&g->lock);
	return n;
}

void csv_gate_forget(struct csv_bdev *dev, uint64_t from, uint64_t to)
{
	struct gate *g = (struct gate *)dev;

	pthread_mutex_lock(&g->lock);
	forget(g, from, to);
	pthread_mutex_unlock(&g->lock);
}

void csv_gate_report(struct csv_bdev *dev, void (*finding)(void *arg, const struct csv_finding *f), void *arg,
		     struct csv_check_summary *sum)
{
	struct csv_finding f = { .id = CSV_CHECK_BLOCK_IO };
	uint64_t block[CSV_GATE_LOST_MAX];
	size_t n = csv_gate_lost(dev, 0, UINT64_MAX, block, CSV_GATE_LOST_MAX);

	f.code = csv_check_code_name(f.id);
	snprintf(f.text, sizeof(f.text), "%s: it counts as zeros", csv_err_text(CSV_MEDIUM));
	for (size_t i = 0; i < n; i++) {
		f.block = block[i];
		sum->findings++;
		sum->per_code[f.id]++;
		if (finding)
			finding(arg, &f);
	}
}
