/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/bdev/progress.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "csv/limits.h"
#include "lib/base/thread.h"

#define LATENCY_MAX_MS 60000u /* a longer wait was for a lost path */

static _Atomic unsigned awaited, latency_ms;
static _Atomic uint64_t answered_ms;

void csv_bdev_note_request(void)
{
	awaited++;
}

void csv_bdev_note_answer(enum csv_err err)
{
	if (err == CSV_OK)
		answered_ms = csv_mono_ms();
	awaited--;
}

/* A race between two threads loses one sample. */
void csv_bdev_note_latency(uint64_t ms)
{
	latency_ms = (3 * latency_ms + (ms < LATENCY_MAX_MS ? (unsigned)ms : LATENCY_MAX_MS)) / 4;
}

bool csv_bdev_is_awaited(void)
{
	return awaited > 0;
}

uint64_t csv_bdev_answered_ms(void)
{
	return answered_ms;
}

unsigned csv_bdev_latency_ms(void)
{
	return latency_ms;
}

/* ---- a test of the speed ---- */

/* The caller and the device each have a reference. */
struct probe {
	alignas(CSV_BLOCK_SIZE) uint8_t block[CSV_BLOCK_SIZE];
	struct iovec vec;
	struct csv_io io;
	struct csv_flag done;
	_Atomic unsigned refs;
};

static void put_probe(struct probe *p)
{
	if (--p->refs)
		return;
	csv_flag_destroy(&p->done);
	free(p);
}

static void probe_done(struct csv_io *io, enum csv_err err)
{
	struct probe *p = io->arg;

	csv_flag_raise(&p->done);
	put_probe(p);
}

/* An error says nothing about the speed. */
static bool read_is_late(struct csv_bdev *dev, unsigned ms)
{
	struct probe *p = aligned_alloc(CSV_BLOCK_SIZE, sizeof(*p));
	bool late;

	if (!p)
		return false;
	p->vec = (struct iovec){ p->block, sizeof(p->block) };
	p->io = (struct csv_io){
		.op = CSV_IO_READ, .len = sizeof(p->block), .iov = &p->vec, .niov = 1, .done = probe_done, .arg = p
	};
	atomic_init(&p->refs, 2);
	csv_flag_init(&p->done);
	csv_bdev_submit(dev, &p->io);
	late = !csv_flag_wait(&p->done, csv_mono_ns() + ms * CSV_NS_PER_MS);
	put_probe(p);
	return late;
}

bool csv_bdev_is_slow(struct csv_bdev *dev, unsigned ms, unsigned tries)
{
	while (tries > 0 && read_is_late(dev, ms))
		tries--;
	return tries == 0;
}
