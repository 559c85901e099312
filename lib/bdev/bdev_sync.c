/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Waiting for block I/O: single requests, and batches of them. */
#include <pthread.h>
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/base/list.h"
#include "lib/base/loop.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/iov.h"
#include "lib/bdev/progress.h"

#define READER_TRIES 3 /* Each of two other hosts may remove the readers' key during one read. */

struct csv_bdev_batch {
	struct csv_bdev *dev;
	bool paced;
	pthread_mutex_t lock; /* covers the next five */
	pthread_cond_t idle;
	unsigned inflight;
	uint64_t bytes;	      /* in flight */
	enum csv_err err;     /* the first, but for those of patient requests that met LUNFULL */
	bool full;	      /* there are such */
	bool lost;	      /* a request has failed that is not sent again */
	struct batch_io *ios; /* all, for the end; the caller's thread only */
};

struct batch_io {
	struct batch_io *next;
	struct csv_io io;
	struct iovec iov;
	bool again; /* patient, and the LUN was full; or a read that has met a conflict */
};

static void batch_init(struct csv_bdev_batch *batch, struct csv_bdev *dev)
{
	csv_loop_leave();
	*batch = (struct csv_bdev_batch){ .dev = dev, .err = CSV_OK };
	pthread_mutex_init(&batch->lock, NULL);
	pthread_cond_init(&batch->idle, NULL);
}

static void batch_done(struct csv_io *io, enum csv_err err)
{
	struct batch_io *b = csv_list_entry(io, struct batch_io, io);
	struct csv_bdev_batch *batch = io->arg;
	bool full = err == CSV_LUNFULL && (io->flags & CSV_IO_PATIENT);

	csv_bdev_note_answer(err);
	pthread_mutex_lock(&batch->lock);
	b->again = full || (err == CSV_CONFLICT && io->op == CSV_IO_READ);
	batch->lost |= err != CSV_OK && !b->again;
	if (full)
		batch->full = true;
	else if (batch->err == CSV_OK)
		batch->err = err;
	batch->bytes -= io->len;
	/* Signal under the lock: the waiter frees the batch as soon as it has it. */
	if (--batch->inflight == 0 || batch->paced)
		pthread_cond_signal(&batch->idle);
	pthread_mutex_unlock(&batch->lock);
}

static bool is_crowded(const struct csv_bdev_batch *batch, uint64_t len)
{
	return batch->inflight >= CSV_PACE_REQUESTS || (batch->inflight && batch->bytes + len > CSV_PACE_BYTES);
}

static void batch_submit(struct csv_bdev_batch *batch, struct batch_io *b)
{
	b->io.done = batch_done;
	b->io.arg = batch;
	pthread_mutex_lock(&batch->lock);
	while (batch->paced && is_crowded(batch, b->io.len))
		pthread_cond_wait(&batch->idle, &batch->lock);
	batch->inflight++;
	batch->bytes += b->io.len;
	pthread_mutex_unlock(&batch->lock);
	csv_bdev_note_request();
	csv_bdev_submit(batch->dev, &b->io);
}

static enum csv_err batch_drain(struct csv_bdev_batch *batch)
{
	enum csv_err err;

	pthread_mutex_lock(&batch->lock);
	while (batch->inflight > 0)
		pthread_cond_wait(&batch->idle, &batch->lock);
	err = batch->err;
	if (err == CSV_OK && batch->full)
		err = CSV_LUNFULL;
	batch->full = false;
	pthread_mutex_unlock(&batch->lock);
	return err;
}

/* Waits for all.  It sends requests again when the LUN has space for them, or the device has the readers' key again. */
static enum csv_err batch_end(struct csv_bdev_batch *batch)
{
	struct csv_space_wait wait = { 0 };
	struct csv_bdev *dev = batch->dev;
	unsigned tries = 1;
	enum csv_err err;

	for (;;) {
		err = batch_drain(batch);
		if (err == CSV_CONFLICT && !batch->lost && tries++ < READER_TRIES && dev->ops->admit_reader &&
		    dev->ops->admit_reader(dev))
			batch->err = CSV_OK;
		else if (!csv_bdev_wait_space(dev, &wait, batch->err == CSV_OK ? err : CSV_OK))
			break;
		for (struct batch_io *b = batch->ios; b; b = b->next)
			if (b->again)
				batch_submit(batch, b);
	}
	pthread_cond_destroy(&batch->idle);
	pthread_mutex_destroy(&batch->lock);
	return err;
}

static enum csv_err sync_one(struct csv_bdev *dev, enum csv_io_op op, uint64_t off, void *buf, size_t len,
			     unsigned flags)
{
	struct csv_bdev_batch batch;
	struct batch_io b = { .iov = { buf, len } };
	uint64_t began = csv_mono_ms();
	enum csv_err err;

	b.io = (struct csv_io){ .op = op, .flags = flags, .off = off, .len = len, .iov = &b.iov, .niov = 1 };
	batch_init(&batch, dev);
	batch.ios = &b;
	batch_submit(&batch, &b);
	err = batch_end(&batch);
	if (op != CSV_IO_FLUSH)
		csv_bdev_note_latency(csv_mono_ms() - began);
	return err;
}

enum csv_err csv_bdev_read(struct csv_bdev *dev, uint64_t off, void *buf, size_t len)
{
	return sync_one(dev, CSV_IO_READ, off, buf, len, 0);
}

enum csv_err csv_bdev_write(struct csv_bdev *dev, uint64_t off, const void *buf, size_t len, unsigned flags)
{
	return sync_one(dev, CSV_IO_WRITE, off, (void *)(uintptr_t)buf, len, flags);
}

enum csv_err csv_bdev_flush(struct csv_bdev *dev)
{
	return sync_one(dev, CSV_IO_FLUSH, 0, NULL, 0, 0);
}

enum csv_err csv_bdev_flush_patient(struct csv_bdev *dev)
{
	return sync_one(dev, CSV_IO_FLUSH, 0, NULL, 0, CSV_IO_PATIENT);
}

enum csv_err csv_bdev_batch_begin(struct csv_bdev *dev, struct csv_bdev_batch **batch)
{
	*batch = malloc(sizeof(**batch));
	if (!*batch)
		return CSV_NOMEM;
	batch_init(*batch, dev);
	return CSV_OK;
}

enum csv_err csv_bdev_batch_begin_paced(struct csv_bdev *dev, struct csv_bdev_batch **batch)
{
	enum csv_err err = csv_bdev_batch_begin(dev, batch);

	if (err == CSV_OK)
		(*batch)->paced = true;
	return err;
}

/* A vector of one element is copied. */
static enum csv_err batch_add(struct csv_bdev_batch *batch, enum csv_io_op op, uint64_t off, const struct iovec *iov,
			      int niov, unsigned flags)
{
	struct batch_io *b = malloc(sizeof(*b));

	if (!b) {
		/* The wait must not report success for a batch that lacks a part. */
		pthread_mutex_lock(&batch->lock);
		if (batch->err == CSV_OK)
			batch->err = CSV_NOMEM;
		batch->lost = true;
		pthread_mutex_unlock(&batch->lock);
		return CSV_NOMEM;
	}
	b->next = batch->ios;
	batch->ios = b;
	b->iov = iov[0];
	b->io = (struct csv_io){ .op = op, .flags = flags, .off = off, .len = csv_iov_len(iov, niov), .niov = niov };
	b->io.iov = niov == 1 ? &b->iov : iov;
	b->again = false;
	batch_submit(batch, b);
	return CSV_OK;
}

enum csv_err csv_bdev_batch_write(struct csv_bdev_batch *batch, uint64_t off, const void *buf, size_t len,
				  unsigned flags)
{
	return batch_add(batch, CSV_IO_WRITE, off, &(struct iovec){ (void *)(uintptr_t)buf, len }, 1, flags);
}

enum csv_err csv_bdev_batch_writev(struct csv_bdev_batch *batch, uint64_t off, const struct iovec *iov, int niov,
				   unsigned flags)
{
	return batch_add(batch, CSV_IO_WRITE, off, iov, niov, flags);
}

enum csv_err csv_bdev_batch_read(struct csv_bdev_batch *batch, uint64_t off, void *buf, size_t len)
{
	return batch_add(batch, CSV_IO_READ, off, &(struct iovec){ buf, len }, 1, 0);
}

enum csv_err csv_bdev_batch_wait(struct csv_bdev_batch *batch)
{
	enum csv_err err = batch_end(batch);

	for (struct batch_io *b = batch->ios, *next; b; b = next) {
		next = b->next;
		free(b);
	}
	free(batch);
	return err;
}
