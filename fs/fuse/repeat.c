/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A process cannot send an answer and note that in one step, so the kernel is asked which requests it still waits for.
 * That also leaves out a message that the kernel could copy only in part.
 *
 * A fault counts against the request that the crashing thread was working on.  Some threads work on none, so after a
 * fault the requests are served one at a time, and it then counts against the one that was alone.  A request fails when
 * two faults have counted against it after the first restart.
 */
#include "fs/fuse/repeat.h"

#include <errno.h>
#include <fuse_lowlevel.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "fs/fuse/rx.h"
#include "fs/fuse/wire.h"
#include "fs/stats.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"

#define CRASHES_MAX 2u
#define ALONE_NS 500000000u /* a request that takes longer waits for something, perhaps for a later request */
#define ALL_ALONE_NS 1500000000u
#define LOOK_US 100

struct repeats {
	struct fuse_session *se;
	int fuse;
	bool after_fault;
	struct fuse_slot **slot;
	size_t count;
};

static void find(void *arg, struct fuse_slot *slot)
{
	const struct fuse_in_header *in = slot_message(slot);
	struct repeats *f = arg;

	if (in->opcode == FUSE_INTERRUPT || (!wire_is_awaited(f->fuse, in->unique) && !CSV_BUG(K2_ANSWERED_REPEATED))) {
		slot_put(slot);
		return;
	}
	f->slot = reallocarray(f->slot, f->count + 1, sizeof(struct fuse_slot *));
	CSV_ASSERT(f->slot);
	f->slot[f->count++] = slot;
}

static int by_unique(const void *a, const void *b)
{
	uint64_t x = slot_message(*(struct fuse_slot *const *)a)->unique;
	uint64_t y = slot_message(*(struct fuse_slot *const *)b)->unique;

	return (x > y) - (x < y);
}

/* A message that was just being moved to another slot is there twice. */
static void sort(struct repeats *f)
{
	size_t kept = 0;

	if (f->count)
		qsort(f->slot, f->count, sizeof(struct fuse_slot *), by_unique);
	for (size_t i = 0; i < f->count; i++) {
		if (kept && !by_unique(&f->slot[kept - 1], &f->slot[i]))
			slot_put(f->slot[i]);
		else
			f->slot[kept++] = f->slot[i];
	}
	f->count = kept;
}

static void fail(int fuse, struct fuse_slot *slot)
{
	const struct fuse_in_header *in = slot_message(slot);

	csv_error("a request of process %u has crashed csvfs %u times, and fails with EIO (FUSE opcode %u, node %llu); "
		  "report this as a bug",
		  in->pid, CRASHES_MAX + 1, in->opcode, (unsigned long long)in->nodeid);
	wire_fail(fuse, in->unique, EIO);
	slot_put(slot);
}

static void count_fault(struct repeats *f, uint64_t culprit)
{
	bool all_had_turns = true;

	for (size_t i = 0; i < f->count; i++) {
		struct slot_history *h = slot_history(f->slot[i]);

		h->crashes += h->repeated && (culprit ? slot_message(f->slot[i])->unique == culprit : h->alone);
		h->had_turn &= !h->alone;
		all_had_turns &= h->had_turn || !h->repeated;
	}
	for (size_t i = 0; i < f->count && all_had_turns; i++)
		slot_history(f->slot[i])->had_turn = false;
}

struct repeats *repeats_find(struct fuse_session *se, bool after_fault, uint64_t culprit)
{
	struct repeats *f = malloc(sizeof(*f));

	CSV_ASSERT(f);
	*f = (struct repeats){ .se = se, .fuse = fuse_session_fd(se), .after_fault = after_fault };
	slots_each(find, f);
	sort(f);
	if (after_fault && !CSV_BUG(K5_NOBODY_BLAMED))
		count_fault(f, culprit);
	for (size_t i = 0; i < f->count; i++) {
		slot_history(f->slot[i])->alone = false;
		slot_history(f->slot[i])->repeated = true;
	}
	return f;
}

static bool must_fail(struct fuse_slot *slot)
{
	return slot_history(slot)->crashes >= CRASHES_MAX;
}

void repeats_each_failing_close(const struct repeats *f, void (*fn)(void *arg, uint64_t handle), void *arg)
{
	for (size_t i = 0; i < f->count; i++) {
		const struct fuse_in_header *in = slot_message(f->slot[i]);

		if (in->opcode == FUSE_RELEASE && must_fail(f->slot[i]))
			fn(arg, ((const struct fuse_release_in *)(in + 1))->fh);
	}
}

/*
 * The slot may be free when the wait ends, but no new request can have taken it.  So the turn is noted first, and a
 * crash that cuts it short shows in `alone`.
 */
static void serve_alone(struct fuse_session *se, struct fuse_slot *slot, uint64_t until_ns)
{
	const struct fuse_in_header in = *slot_message(slot);

	slot_history(slot)->alone = true;
	slot_history(slot)->had_turn = true;
	rx_serve(se, slot);
	while (in.opcode != FUSE_SETLKW && wire_is_awaited(fuse_session_fd(se), in.unique) && csv_mono_ns() < until_ns)
		usleep(LOOK_US);
	slot_history(slot)->alone = false;
}

unsigned repeats_serve(struct repeats *f)
{
	uint64_t until_ns = f->after_fault ? csv_mono_ns() + ALL_ALONE_NS : 0;
	unsigned failed = 0;

	for (size_t i = 0; i < f->count; i++) {
		uint64_t now_ns = csv_mono_ns();

		wire_repeat_interrupt(f->fuse, slot_message(f->slot[i])->unique);
		if (must_fail(f->slot[i])) {
			fail(f->fuse, f->slot[i]);
			failed++;
		} else if (now_ns < until_ns && !slot_history(f->slot[i])->had_turn) {
			serve_alone(f->se, f->slot[i], MIN(now_ns + ALONE_NS, until_ns));
		} else {
			rx_serve(f->se, f->slot[i]);
		}
	}
	free(f->slot);
	free(f);
	return failed;
}
