/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/lock/filter.h"

#include <fcntl.h>

#include "lib/base/env.h"

#define PART_BITS (CSV_FILTER_PART_SIZE * 8u)
#define PROBES 4u
/* The type of the keys that stand for all byte ranges of a file. */
#define RANGES 255u

struct bits {
	unsigned part, n, bit[PROBES];
};

/* Every holder sets the key with `writer` false, and one that may write also sets the other. */
static struct bits bits_of(unsigned type, uint64_t id, bool writer)
{
	struct bits b = { .n = 1, .bit = { (unsigned)(id % PART_BITS) } };
	uint64_t state = id ^ (uint64_t)type << 56 ^ (uint64_t)writer << 55;

	if (type == CSV_RES_AG)
		return b;
	b.part = 1 + (unsigned)(csv_rng_next(&state) % (CSV_FILTER_PARTS - 1));
	for (b.n = 0; b.n < PROBES; b.n++)
		b.bit[b.n] = (unsigned)(csv_rng_next(&state) % PART_BITS);
	return b;
}

static void set(struct csv_filter *f, struct bits b)
{
	for (unsigned i = 0; i < b.n; i++)
		f->part[b.part][b.bit[i] / 8] |= (uint8_t)(1u << b.bit[i] % 8);
}

static void add(struct csv_filter *f, unsigned type, uint64_t id, bool writer)
{
	set(f, bits_of(type, id, false));
	if (writer)
		set(f, bits_of(type, id, true));
}

/* A writer conflicts with every holder, and a reader only with a writer. */
static bool blocks(const struct csv_filter *f, unsigned type, uint64_t id, bool writer)
{
	struct bits b = bits_of(type, id, !writer);

	for (unsigned i = 0; i < b.n; i++) {
		if (!(f->part[b.part][b.bit[i] / 8] >> b.bit[i] % 8 & 1))
			return false;
	}
	return true;
}

static bool lock_writes(enum csv_mode mode)
{
	return !csv_mode_compatible(mode, CSV_PR);
}

static bool range_writes(const struct csv_brl *range)
{
	return range->type == F_WRLCK || range->space == CSV_BRL_DELEGATION;
}

void csv_filter_add_lock(struct csv_filter *f, struct csv_res res, enum csv_mode mode)
{
	add(f, res.type, res.id, lock_writes(mode));
}

void csv_filter_add_range(struct csv_filter *f, const struct csv_brl *range)
{
	add(f, RANGES, range->ino, range_writes(range));
}

bool csv_filter_blocks_lock(const struct csv_filter *f, struct csv_res res, enum csv_mode mode)
{
	return blocks(f, res.type, res.id, lock_writes(mode));
}

bool csv_filter_blocks_range(const struct csv_filter *f, const struct csv_brl *range)
{
	return blocks(f, RANGES, range->ino, range_writes(range));
}
