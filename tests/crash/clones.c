/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Scenarios with shared blocks.  They need a volume with the feature. */
#include <fcntl.h>
#include <stdio.h>

#include "fs/data/share.h"
#include "scenarios.h"

#define FILES 4u
#define BLOCKS 72u /* of each file: some copy units, and half of one */
#define SECTORS (CSV_BLOCK_SIZE / CRASH_SECTOR)

/* What a sector holds now, as an event of one sector. */
static struct crash_event content_of(const struct crash *c, struct csv_iref ref, uint64_t sector)
{
	for (unsigned i = c->nevents; i--;) {
		const struct crash_event *e = &c->event[i];
		struct crash_origin origin = e->origin.op ? e->origin : (struct crash_origin){ ref, e->first, e->op };

		if (e->ref.ino != ref.ino || e->ref.gen != ref.gen || sector < e->first || sector >= e->first + e->n)
			continue;
		origin.first += sector - e->first;
		return (struct crash_event){ .zero = e->zero,
					     .origin = e->zero ? (struct crash_origin){ .op = 0 } : origin };
	}
	return (struct crash_event){ .zero = true };
}

static void note_shared(struct crash *c, const struct csv_share *s, uint64_t sectors)
{
	struct crash_event run = { .n = 0 };

	for (uint64_t i = 0; i < sectors; i++) {
		struct crash_event e = content_of(c, s->from, s->from_block * SECTORS + i);

		if (run.n && run.zero == e.zero && run.origin.op == e.origin.op &&
		    (e.zero || run.origin.first + run.n == e.origin.first)) {
			run.n++;
			continue;
		}
		if (run.n)
			crash_add_event(c, &run);
		run = (struct crash_event){ s->to,	 s->to_block * SECTORS + i, 1, c->op, e.zero,
					    .txn = true, .origin = e.origin };
	}
	crash_add_event(c, &run);
}

/* Each step is an operation, as each is a transaction. */
static void share(struct crash *c, struct csv_iref from, uint64_t first, struct csv_iref to, uint64_t at,
		  uint64_t blocks)
{
	struct csv_share s = { from, to, first, at, blocks, (at + blocks) * CSV_BLOCK_SIZE };

	while (s.blocks && crash_good(c)) {
		struct csv_share before = s;

		crash_begin_op(c, CRASH_K_CLONE, true, "share %llu blocks of %llu with %llu",
			       (unsigned long long)s.blocks, (unsigned long long)from.ino, (unsigned long long)to.ino);
		if (crash_expect(c, CRASH_RUN(c->me, csv_share_step(&c->me->ctx, &s)), "share"))
			note_shared(c, &before, (before.blocks - s.blocks) * SECTORS);
		crash_end_op(c);
	}
}

static void settle(struct crash *c, struct csv_iref ref)
{
	bool more = true;

	crash_begin_op(c, CRASH_K_SETTLE, true, "settle %llu", (unsigned long long)ref.ino);
	while (more && crash_expect(c, CRASH_RUN(c->me, csv_share_reap(&c->me->ctx, ref, &more)), "reap"))
		continue;
	for (uint64_t lblk = 0; lblk < CSV_MAP_BLOCKS_MAX && crash_good(c);)
		crash_expect(c, CRASH_RUN(c->me, csv_share_own(&c->me->ctx, ref, &lblk)), "own");
	crash_end_op(c);
}

static void write_some(struct crash *c, struct csv_iref ref)
{
	uint64_t first = crash_pick(c, BLOCKS * SECTORS), most = BLOCKS * SECTORS - first;
	uint64_t sectors = 1 + crash_pick(c, crash_pick(c, 3) ? 12 : 200);

	crash_expect(c, crash_write(c, ref, first * CRASH_SECTOR, (sectors < most ? sectors : most) * CRASH_SECTOR, 1),
		     "write");
}

static struct csv_iref new_file(struct crash *c, const char *name)
{
	struct csv_iref ref = { 0 };

	crash_expect(c, crash_create(c, crash_root(c), name, S_IFREG | 0644, &ref), "create");
	return ref;
}

/* A guest's discard retires shared extents.  Other requests may hold the counts, and lower them at once. */
static void discard_some(struct crash *c, struct csv_iref ref)
{
	uint64_t first = crash_pick(c, BLOCKS * SECTORS - 1),
		 sectors = 1 + crash_pick(c, (uint32_t)(BLOCKS * SECTORS - first) / 2 + 1);
	uint32_t how = crash_pick(c, 5);

	c->me->ctx.counts = crash_pick(c, 2);
	if (how)
		crash_expect(c,
			     crash_fallocate(
				 c, ref, FALLOC_FL_KEEP_SIZE | (how > 1 ? FALLOC_FL_PUNCH_HOLE : FALLOC_FL_ZERO_RANGE),
				 first * CRASH_SECTOR, sectors * CRASH_SECTOR),
			     "discard");
	else if (crash_expect(c, crash_truncate(c, ref, first * CRASH_SECTOR), "truncate"))
		crash_expect(c, crash_truncate(c, ref, (uint64_t)BLOCKS * CSV_BLOCK_SIZE), "truncate");
	c->me->ctx.counts = true;
}

void crash_run_clones(struct crash *c)
{
	static const char *const names[FILES] = { "a", "b", "c", "d" };
	struct csv_iref file[FILES];

	for (unsigned i = 0; i < FILES; i++) {
		file[i] = new_file(c, names[i]);
		if (i)
			share(c, file[0], 0, file[i], 0, BLOCKS);
		else
			crash_expect(c, crash_write(c, file[0], 0, (uint64_t)BLOCKS * CSV_BLOCK_SIZE, 1), "write");
	}
	for (unsigned n = 0; n < 90 && crash_good(c); n++) {
		uint32_t i = crash_pick(c, FILES), other = (i + 1 + crash_pick(c, FILES - 1)) % FILES,
			 what = crash_pick(c, 16);
		uint32_t blocks = 1 + crash_pick(c, BLOCKS / 2);

		if (what < 6) {
			write_some(c, file[i]);
		} else if (what < 9) {
			write_some(c, file[other]);
			share(c, file[other], crash_pick(c, BLOCKS - blocks), file[i], crash_pick(c, BLOCKS - blocks),
			      blocks);
		} else if (what < 11) {
			discard_some(c, file[i]);
		} else if (what < 14) {
			settle(c, file[i]);
		} else if (what == 14) {
			crash_expect(c, crash_remove(c, crash_root(c), names[i]), "remove");
			file[i] = new_file(c, names[i]);
			share(c, file[other], 0, file[i], 0, BLOCKS);
		} else {
			crash_sync(c, file[i]);
		}
		if (!crash_pick(c, 2))
			crash_commit(c);
	}
}

void crash_run_last_owner(struct crash *c)
{
	struct csv_iref disk = new_file(c, "disk");

	for (unsigned n = 0; n < 12 && crash_good(c); n++) {
		struct csv_iref clone = new_file(c, "clone");

		crash_expect(c, crash_write(c, disk, 0, (uint64_t)BLOCKS * CSV_BLOCK_SIZE, 1), "write");
		share(c, disk, 0, clone, 0, BLOCKS);
		crash_commit(c);
		crash_expect(c, crash_unlink_open(c, crash_root(c), "clone"), "unlink");
		crash_destroy(c, clone);
		settle(c, disk);
		write_some(c, disk);
	}
}
