/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which units of a file's map have been copied, and who waits for which.  The file's lock covers all of it. */
#include "fs/data/snapshot.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "fs/data/data_int.h"
#include "lib/base/clock.h"

/* A write or a discard can change all of the MiB in which it lies (thin.c). */
#define UNIT_SHIFT_MIN 8u
#define UNITS_MAX (1u << 18)

struct csv_snapshot {
	struct csv_file *file;
	struct csv_list waiters;
	bool *copied; /* by unit; NULL until the start */
	uint64_t blocks, units;
	unsigned shift;
	uint64_t cursor; /* all blocks before it have been copied */
	uint64_t urgent; /* a block within a unit that is being copied for a waiter; 0: none */
	uint64_t longest_ns;
};

/*
 * The first unit that a change of these bytes has to wait for, or s->units.  A change beyond the end needs the last
 * unit, because it clears the rest of the last block.
 */
static uint64_t first_missing(const struct csv_snapshot *s, uint64_t off, uint64_t len)
{
	uint64_t last = len > UINT64_MAX - off ? UINT64_MAX : off + len - 1;

	if (!s->units)
		return 0;
	last = MIN(blk_floor(last) >> s->shift, s->units - 1);
	for (uint64_t unit = MIN(blk_floor(off) >> s->shift, last); unit <= last; unit++)
		if (!s->copied[unit])
			return unit;
	return s->units;
}

static bool admits(const struct csv_snapshot *s, uint64_t off, uint64_t len)
{
	return !s || (s->copied && first_missing(s, off, len) == s->units);
}

bool csv_snapshot_admits(struct csv_file *f, uint64_t off, uint64_t len)
{
	bool admitted;

	if (!f->snapshot)
		return true;
	pthread_mutex_lock(&f->lock);
	admitted = admits(f->snapshot, off, len);
	pthread_mutex_unlock(&f->lock);
	return admitted;
}

void csv_snapshot_wait(struct csv_file *f, struct csv_snapshot_wait *w)
{
	bool admitted;

	w->since_ns = csv_mono_ns();
	pthread_mutex_lock(&f->lock);
	admitted = admits(f->snapshot, w->off, w->len);
	if (!admitted)
		csv_list_push_back(&f->snapshot->waiters, &w->link);
	pthread_mutex_unlock(&f->lock);
	if (admitted)
		w->admitted(w);
}

/* The caller has the file's lock, which this gives up. */
static void wake_and_unlock(struct csv_snapshot *s)
{
	struct csv_list woken = CSV_LIST_INIT(woken);

	csv_list_each_safe(struct csv_snapshot_wait, w, &s->waiters, link) {
		if (!admits(s->file->snapshot, w->off, w->len))
			continue;
		s->longest_ns = MAX(s->longest_ns, csv_mono_ns() - w->since_ns);
		csv_list_del(&w->link);
		csv_list_push_back(&woken, &w->link);
	}
	pthread_mutex_unlock(&s->file->lock);
	csv_list_drain(struct csv_snapshot_wait, w, &woken, link) {
		csv_list_del(&w->link);
		w->admitted(w);
	}
}

struct csv_snapshot *csv_snapshot_new(struct csv_file *f)
{
	struct csv_snapshot *s = calloc(1, sizeof(*s));

	if (!s)
		return NULL;
	s->file = f;
	csv_list_init(&s->waiters);
	pthread_mutex_lock(&f->lock);
	CSV_ASSERT(!f->snapshot);
	f->snapshot = s;
	pthread_mutex_unlock(&f->lock);
	return s;
}

enum csv_err csv_snapshot_start(struct csv_snapshot *s, uint64_t size)
{
	bool *copied;

	s->blocks = blk_ceil(size);
	for (s->shift = UNIT_SHIFT_MIN; s->blocks >> s->shift >= UNITS_MAX; s->shift++)
		;
	s->units = s->blocks ? ((s->blocks - 1) >> s->shift) + 1 : 0;
	copied = calloc(s->units + 1, sizeof(*copied));
	if (!copied)
		return CSV_NOMEM;
	pthread_mutex_lock(&s->file->lock);
	s->copied = copied;
	wake_and_unlock(s);
	return CSV_OK;
}

bool csv_snapshot_next(struct csv_snapshot *s, uint64_t *first, uint64_t *count)
{
	uint64_t unit, end;

	pthread_mutex_lock(&s->file->lock);
	while (s->cursor < s->blocks && s->copied[s->cursor >> s->shift])
		s->cursor = ((s->cursor >> s->shift) + 1) << s->shift;
	if (csv_list_empty(&s->waiters)) {
		const bool *next;

		*first = MIN(s->cursor, s->blocks);
		unit = *first >> s->shift;
		next = memchr(s->copied + unit, true, s->units - unit);
		end = next ? (uint64_t)(next - s->copied) : s->units;
	} else {
		const struct csv_snapshot_wait *w = csv_list_entry(s->waiters.next, struct csv_snapshot_wait, link);

		unit = first_missing(s, w->off, w->len);
		*first = MAX(MAX(unit << s->shift, s->cursor), s->urgent >> s->shift == unit ? s->urgent : 0);
		for (end = unit + 1; end < s->units && !s->copied[end]; end++)
			if (end << s->shift << CSV_BLOCK_SHIFT >= w->off + MIN(w->len, UINT64_MAX - w->off))
				break;
	}
	pthread_mutex_unlock(&s->file->lock);
	end = MIN(end << s->shift, s->blocks);
	*count = end > *first ? end - *first : 0;
	return *count > 0;
}

/* Each range that csv_snapshot_next() gives begins a unit, or continues one. */
void csv_snapshot_done(struct csv_snapshot *s, uint64_t first, uint64_t end)
{
	uint64_t whole = end >= s->blocks ? s->units : end >> s->shift;

	pthread_mutex_lock(&s->file->lock);
	for (uint64_t unit = first >> s->shift; unit < whole; unit++)
		s->copied[unit] = true;
	if (first == s->cursor)
		s->cursor = end;
	else
		s->urgent = end;
	wake_and_unlock(s);
}

bool csv_snapshot_is_awaited(struct csv_snapshot *s)
{
	bool awaited;

	pthread_mutex_lock(&s->file->lock);
	awaited = !csv_list_empty(&s->waiters);
	pthread_mutex_unlock(&s->file->lock);
	return awaited;
}

uint64_t csv_snapshot_free(struct csv_snapshot *s)
{
	uint64_t longest_ns;

	if (!s)
		return 0;
	pthread_mutex_lock(&s->file->lock);
	s->file->snapshot = NULL;
	wake_and_unlock(s);
	longest_ns = s->longest_ns;
	free(s->copied);
	free(s);
	return longest_ns;
}
