/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Scenarios of space that comes and goes under a file, and of writes that share a block or the end of file. */
#include <fcntl.h>

#include "scenarios.h"

#define KIB 1024u
#define FILES 3u

/* Mostly durable at once, so that power goes in the middle of this operation and not of the next ones. */
static void beside(struct crash *c, struct csv_iref ref)
{
	switch (crash_pick(c, 8)) {
	case 0:
		crash_checkpoint(c);
		break;
	case 1:
	case 2:
		crash_sync(c, ref);
		break;
	case 3:
	case 4:
		break;
	default:
		crash_commit(c);
		break;
	}
}

static bool make_files(struct crash *c, struct csv_iref *ref)
{
	char name[32];

	for (unsigned i = 0; i < FILES; i++) {
		snprintf(name, sizeof(name), i % 2 ? "file %u" : "disk %u.img", i);
		if (!crash_expect(c, crash_create(c, crash_root(c), name, S_IFREG | 0644, &ref[i]), "create"))
			return false;
	}
	crash_commit(c);
	return true;
}

static void expect(struct crash *c, enum csv_err err, const char *what)
{
	if (err != CSV_NOSPC)
		crash_expect(c, err, what);
}

static void write_at(struct crash *c, struct csv_iref ref, uint64_t first, uint64_t n, unsigned parts)
{
	expect(c, crash_write(c, ref, first * CRASH_SECTOR, n * CRASH_SECTOR, parts), "write");
}

/* Every mode of fallocate, in and beyond what is there, between writes that give it something to lose. */
void crash_run_falloc(struct crash *c)
{
	static const int mode[] = { 0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
				    FALLOC_FL_ZERO_RANGE, FALLOC_FL_ZERO_RANGE | FALLOC_FL_KEEP_SIZE };
	struct csv_iref ref[FILES];

	if (!make_files(c, ref))
		return;
	for (unsigned i = 0; i < 110 && crash_good(c); i++) {
		struct csv_iref f = ref[crash_pick(c, FILES)];
		uint64_t first = crash_pick(c, 400), n = 1 + crash_pick(c, 80);

		if (crash_pick(c, 4) == 0)
			write_at(c, f, first, n, 1);
		else
			expect(c, crash_fallocate(c, f, mode[crash_pick(c, 5)], first * CRASH_SECTOR, n * CRASH_SECTOR),
			       "fallocate");
		beside(c, f);
	}
}

/* O_APPEND: each write finds its place when it is made, truncations and preallocation before it or not. */
void crash_run_o_append(struct crash *c)
{
	struct csv_iref ref[FILES];

	if (!make_files(c, ref))
		return;
	for (unsigned i = 0; i < 80 && crash_good(c); i++) {
		struct csv_iref f = ref[crash_pick(c, FILES)];

		if (crash_pick(c, 8) == 0)
			expect(c, crash_truncate(c, f, (uint64_t)crash_pick(c, 200) * CRASH_SECTOR), "truncate");
		else if (crash_pick(c, 8) == 0)
			expect(c, crash_fallocate(c, f, FALLOC_FL_KEEP_SIZE, 0, 128 * KIB), "fallocate");
		else
			expect(c, crash_append(c, f, (1 + crash_pick(c, 20)) * (uint64_t)CRASH_SECTOR), "append");
		beside(c, f);
	}
}

/* J7: up to eight writers, a sector each, in blocks that are holes, preallocated, beyond the end or written. */
void crash_run_neighbours(struct crash *c)
{
	struct csv_iref ref[FILES];

	if (!make_files(c, ref))
		return;
	expect(c, crash_fallocate(c, ref[0], 0, 0, 96 * KIB), "fallocate");
	expect(c, crash_fallocate(c, ref[1], FALLOC_FL_KEEP_SIZE, 0, 96 * KIB), "fallocate");
	for (unsigned i = 0; i < 90 && crash_good(c); i++) {
		struct csv_iref f = ref[crash_pick(c, FILES)];

		write_at(c, f, crash_pick(c, 192), 2 + crash_pick(c, 7), 2 + crash_pick(c, 7));
		beside(c, f);
	}
}

/* J3: each fdatasync follows a first write or an overwrite, and shares its flush with a commit if it may. */
void crash_run_synced_writes(struct crash *c)
{
	struct csv_iref ref[FILES];

	if (!make_files(c, ref))
		return;
	expect(c, crash_truncate(c, ref[0], 256 * KIB), "truncate");
	expect(c, crash_fallocate(c, ref[1], 0, 0, 256 * KIB), "fallocate");
	write_at(c, ref[2], 0, 512, 1);
	for (unsigned i = 0; i < 50 && crash_good(c); i++) {
		struct csv_iref f = ref[crash_pick(c, 2)];

		write_at(c, f, crash_pick(c, 64) * 8, 8, 1);
		if (crash_pick(c, 4) == 0)
			crash_commit_later(c);
		if (crash_pick(c, 3) == 0) {
			f = ref[2];
			write_at(c, f, crash_pick(c, 64) * 8, 8, 1);
		}
		crash_sync(c, f);
	}
}
