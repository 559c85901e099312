/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The budget for the copies of unflushed writes. */
#include "lib/bdev/keep_budget.h"

#include <sys/param.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/bdev/bdev_keep.h"

#define MOUNT_LEAST ((size_t)96 << 20)
#define MOUNT_MOST ((size_t)1 << 30)
#define PART_OF_HOST 32u
#define FLUSHES_WORTH 6u

struct csv_keep_config csv_keep_mount_config(unsigned most_mib, bool nonvolatile)
{
	uint64_t host = (uint64_t)MAX(sysconf(_SC_PHYS_PAGES), 0) * (uint64_t)sysconf(_SC_PAGESIZE);
	size_t most = most_mib ? (size_t)most_mib << 20 : MIN(MAX(host / PART_OF_HOST, MOUNT_LEAST), MOUNT_MOST);

	return (struct csv_keep_config){ .least = MIN(most, MOUNT_LEAST), .most = most, .nonvolatile = nonvolatile };
}

/* A limit that fell to what is held would make every owner wait. */
static void set_goal(struct keep_budget *b, size_t goal, size_t held)
{
	b->goal = MIN(MAX(goal, b->least), b->most);
	b->limit = MAX(b->goal, MIN(b->limit, 2 * held));
	CSV_ASSERT(held <= b->limit && b->limit <= b->most);
}

void keep_budget_init(struct keep_budget *b, size_t least, size_t most, size_t held)
{
	*b = (struct keep_budget){ .least = MIN(least, most), .most = most, .limit = most };
	set_goal(b, least, held);
}

void keep_budget_flushed(struct keep_budget *b, uint64_t ns, uint64_t written, size_t held)
{
	size_t needed = MIN(FLUSHES_WORTH * written, b->most), goal = b->goal;

	b->needed = MAX(b->needed, needed);
	if (ns > KEEP_VERY_SLOW_FLUSH_NS)
		goal /= 2;
	else if (ns <= KEEP_SLOW_FLUSH_NS)
		goal = MAX(goal, MIN(needed, 2 * goal));
	set_goal(b, goal, held);
}

void keep_budget_tick(struct keep_budget *b, size_t held)
{
	bool review = ++b->ticks % KEEP_REVIEW_TICKS == 0;

	set_goal(b, review ? MIN(b->goal, b->needed) : b->goal, held);
	if (review)
		b->needed = 0;
}
