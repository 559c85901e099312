/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Crashes of the process instead of power cuts (C1, C2).  While a scenario runs, the shared memory is copied before
 * requests to the device and, in the test build, between its stores.  A successor is started on each such copy, over a
 * device that still has the unflushed writes in its cache.  Then
 *
 *   - every operation that had ended is there with its data, and the next one is there if its receipt is signed;
 *   - the same holds if the successor crashes too;
 *   - a power cut during the successor's work leaves what any other power cut may leave;
 *   - so does one during a peer's replay, if no successor comes.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/journal/journal_priv.h"
#include "lib/base/bug.h"
#include "lib/shm/shm.h"
#include "tests/support/bdev_mem.h"
#include "tests/unit/core.h"
#include "crash.h"

#define KILLS_MAX 256u
#define RECEIPTS (1u << 16)

/* The instant of a crash. */
struct kill {
	int memory; /* -1: none */
	size_t cut; /* the last entry of the record */
	uint32_t ended;
};

static struct {
	struct crash *c;
	struct watch_dev watch;
	struct csv_receipt *receipts;
	pthread_mutex_t lock;
	struct csv_bdev *record; /* of the process that is being watched; NULL: none */
	struct csv_journal *journal;
	struct kill *sample; /* chosen evenly from all points */
	unsigned room, points;
	uint64_t rng;
} run = { .lock = PTHREAD_MUTEX_INITIALIZER };

static int copy_memory(int from)
{
	int to = memfd_create("crashed", MFD_CLOEXEC);
	struct stat st;

	assert_true(to >= 0 && !fstat(from, &st) && !ftruncate(to, st.st_size));
	for (off_t at = 0, end; (at = lseek(from, at, SEEK_DATA)) >= 0;)
		for (end = lseek(from, at, SEEK_HOLE); at < end;)
			assert_true(copy_file_range(from, &at, to, &(off_t){ at }, (size_t)(end - at), 0) > 0);
	return to;
}

/* No other thread changes the shadow meanwhile. */
static void point(void)
{
	uint64_t i;

	pthread_mutex_lock(&run.lock);
	i = run.points < run.room ? run.points : csv_rng_next(&run.rng) % (run.points + 1);
	if (run.record && csv_record_count(run.record)) {
		run.points++;
		if (i < run.room) {
			if (run.sample[i].memory >= 0)
				close(run.sample[i].memory);
			run.sample[i].ended = run.c->ended;
			run.sample[i].cut = csv_record_count(run.record) - 1;
			run.sample[i].memory = copy_memory(csv_shm_fd());
		}
	}
	pthread_mutex_unlock(&run.lock);
}

static enum csv_err before_request(void *arg, const struct csv_io *io)
{
	struct csv_journal *j = run.journal;

	if (io->op == CSV_IO_READ)
		return CSV_OK;
	if (j)
		pthread_mutex_lock(&j->mutex);
	point();
	if (j)
		pthread_mutex_unlock(&j->mutex);
	return CSV_OK;
}

static void watch(struct csv_bdev *record, struct csv_journal *journal, struct kill *sample, unsigned room)
{
	pthread_mutex_lock(&run.lock);
	for (unsigned i = 0; i < room; i++)
		sample[i].memory = -1;
	run.record = record;
	run.journal = journal;
	run.sample = sample;
	run.room = room;
	run.points = 0;
	pthread_mutex_unlock(&run.lock);
}

static struct csv_bdev *watched(struct csv_bdev *record)
{
	watch_dev_init(&run.watch, record);
	run.watch.watch = before_request;
	return &run.watch.dev;
}

static struct csv_receipt *map_receipts(void)
{
	return csv_shm_map("receipts", RECEIPTS * sizeof(struct csv_receipt), NULL);
}

static void unmap_receipts(struct csv_receipt *receipts)
{
	csv_shm_unmap(receipts, RECEIPTS * sizeof(struct csv_receipt));
}

static bool has_receipt(enum crash_kind kind)
{
	return (kind >= CRASH_K_CREATE && kind <= CRASH_K_ACL && kind != CRASH_K_DESTROY) || kind == CRASH_K_APPEND ||
	       (kind >= CRASH_K_TRUNCATE && kind <= CRASH_K_ZERO_RANGE);
}

struct csv_receipt *crash_receipt(struct crash *c, enum crash_kind kind)
{
	return run.receipts && has_receipt(kind) && c->op < RECEIPTS ? &run.receipts[c->op] : NULL;
}

/* ---- the successor ---- */

/* Records over what is durable at the cut, with all other writes in the cache. */
static struct csv_bdev *device_after(struct csv_bdev *record, size_t cut)
{
	struct csv_bdev *durable, *seen, *next;

	assert_ok(csv_record_crash(record, cut, 0, &seen));
	assert_ok(csv_record_crash(record, cut, 1, &durable));
	assert_ok(csv_record_open(durable, &next));
	csv_record_mark(next, 0);
	for (size_t i = 0; i < csv_record_count(record); i++) {
		const struct csv_record_entry *e = csv_record_entry(record, i);
		const char *now = (char *)csv_bdev_mem_map(seen) + e->off;

		if (e->kind == CSV_RECORD_WRITE && memcmp(now, (char *)csv_bdev_mem_map(durable) + e->off, e->len) != 0)
			assert_ok(csv_bdev_write(next, e->off, now, e->len, 0));
	}
	csv_bdev_close(seen);
	return next;
}

static bool judge(struct crash *c, struct csv_bdev *record, size_t cut, uint64_t seed, const struct crash_bounds *b)
{
	struct csv_bdev *image;
	bool good;

	assert_ok(csv_shm_create()); /* for the mount of live_on() */
	assert_ok(csv_record_crash(record, cut, seed, &image));
	good = crash_judge(c, &image, b, seed, c->images++ % 16 ? 0 : 3);
	csv_bdev_close(image);
	return good;
}

/* Only a truncation or an fallocate may have done a part of its work without signing. */
static void apply_receipt(struct crash *c, struct csv_fs *fs, struct crash_bounds *b)
{
	enum crash_kind kind = c->state[b->begun].kind;
	struct csv_receipt *receipts = map_receipts();

	if (b->meta < b->begun && has_receipt(kind)) {
		if (csv_receipt_is_signed(fs, &receipts[b->begun]))
			b->meta = b->written = b->begun;
		else if (kind < CRASH_K_TRUNCATE)
			b->begun--;
	}
	unmap_receipts(receipts);
}

/* Cuts the power twice, somewhere behind entry `first`. */
static bool cut_power(struct crash *c, struct csv_bdev *record, size_t first, const struct crash_bounds *power)
{
	size_t n = csv_record_count(record) - 1 - first;
	bool good = true;

	for (unsigned i = 0; good && i < 2 && n; i++)
		good = judge(c, record, first + 1 + csv_rng_next(&c->rng) % n, csv_rng_next(&c->rng) | 2, power);
	return good;
}

static bool replay_instead(struct crash *c, const struct kill *k)
{
	struct csv_bdev *dev = device_after(c->dev, k->cut);
	size_t first = csv_record_count(dev) - 1;
	bool good = crash_recover_slot(c, dev, 0) && cut_power(c, dev, first, &c->bounds[k->cut]);

	csv_bdev_close(dev);
	return good;
}

/* `power`: what a power cut must keep.  `again`: how many successors are yet to crash. */
static bool succeed(struct crash *c, struct csv_bdev *record, const struct kill *k, const struct crash_bounds *power,
		    unsigned again)
{
	struct crash_bounds all = { .meta = k->ended, .written = k->ended, .begun = power->begun };
	struct csv_bdev *dev = device_after(record, k->cut);
	size_t first = csv_record_count(dev) - 1;
	struct csv_why why;
	struct kill next;
	struct csv_fs fs;
	bool good;

	csv_why_init(&why);
	assert_ok(csv_shm_inherit(dup(k->memory)));
	watch(dev, NULL, &next, 1);
	good = csv_fs_open(&fs, watched(dev), &c->env, false, 0, c->me->incarnation, &why) == CSV_OK ||
	       crash_failed(c, "the successor fails: %s", why.text);
	watch(NULL, NULL, NULL, 0);
	if (good) {
		apply_receipt(c, &fs, &all);
		assert_ok(csv_fs_close(&fs));
	}
	good = good && judge(c, dev, csv_record_count(dev) - 1, 0, &all) && cut_power(c, dev, first, power);
	next.ended = k->ended;
	if (good && again && next.memory >= 0)
		good = succeed(c, dev, &next, power, again - 1);
	if (next.memory >= 0)
		close(next.memory);
	csv_bdev_close(dev);
	return good;
}

/* ---- a run ---- */

static struct kill kills[KILLS_MAX];

struct csv_bdev *crash_kills_prepare(struct crash *c)
{
	assert_ok(csv_shm_create());
	run.c = c;
	run.rng = c->seed;
	run.receipts = map_receipts();
#ifdef CSV_BUGS
	csv_crash_hook = point;
#endif
	return watched(c->dev);
}

void crash_kills_begin(struct crash *c, unsigned count)
{
	watch(c->dev, c->me->fs.journal, kills, count < KILLS_MAX ? count : KILLS_MAX);
}

/* After the checkpoint no thread of the journal writes. */
void crash_kills_end(struct crash *c)
{
	csv_journal_checkpoint(&c->me->fs);
	c->cuts = run.points < run.room ? run.points : run.room;
	watch(NULL, NULL, NULL, 0);
}

bool crash_kills_judge(struct crash *c)
{
	bool good = crash_good(c) && (c->cuts || crash_failed(c, "nothing was written"));

	unmap_receipts(run.receipts);
	run.receipts = NULL;
	crash_bounds_note(c);
	for (unsigned i = 0; i < c->cuts; i++) {
		good = good && succeed(c, c->dev, &kills[i], &c->bounds[kills[i].cut], i % 3) &&
		       replay_instead(c, &kills[i]);
		close(kills[i].memory);
	}
#ifdef CSV_BUGS
	csv_crash_hook = NULL;
#endif
	return good;
}
