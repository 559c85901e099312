/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tells crash images apart: a digest of all sectors that the record writes anywhere. */
#include <stdlib.h>
#include <string.h>

#include "crash.h"
#include "lib/bdev/bdev_impl.h"
#include "tests/support/bdev_mem.h"

/* Open addressing; 0 is no member. */
struct set {
	uint64_t *slot;
	size_t n, room;
};

struct range {
	uint64_t off, len; /* bytes */
};

struct crash_digests {
	struct range *range;
	size_t nranges;
	struct set content, judged;
};

#define PRIME 0x9e3779b97f4a7c15ull

static uint64_t mix(uint64_t h)
{
	h = (h ^ h >> 31) * 0xbf58476d1ce4e5b9ull;
	return h ^ h >> 29;
}

static bool set_put(struct set *s, uint64_t v)
{
	size_t i = v & (s->room - 1);

	while (s->slot[i] && s->slot[i] != v)
		i = (i + 1) & (s->room - 1);
	if (s->slot[i] == v)
		return false;
	s->slot[i] = v;
	s->n++;
	return true;
}

/* True if it was not there. */
static bool set_add(struct set *s, uint64_t v)
{
	struct set old = *s;

	if (2 * s->n >= s->room) {
		*s = (struct set){ .room = old.room ? 2 * old.room : 1024 };
		s->slot = calloc(s->room, sizeof(*s->slot));
		if (!s->slot)
			abort();
		for (size_t i = 0; i < old.room; i++)
			if (old.slot[i])
				set_put(s, old.slot[i]);
		free(old.slot);
	}
	return set_put(s, v ? v : 1);
}

/* One bit for each sector that is written. */
static uint8_t *touched(struct csv_bdev *record)
{
	uint8_t *map = calloc(record->geo.size / CRASH_SECTOR, 1);

	if (!map)
		abort();
	for (size_t i = 0; i < csv_record_count(record); i++) {
		const struct csv_record_entry *e = csv_record_entry(record, i);

		if (e->kind == CSV_RECORD_WRITE)
			memset(map + e->off / CRASH_SECTOR, 1, e->len / CRASH_SECTOR);
	}
	return map;
}

struct crash_digests *crash_digests_new(struct csv_bdev *record)
{
	size_t n = record->geo.size / CRASH_SECTOR, from;
	struct crash_digests *d = calloc(1, sizeof(*d));
	uint8_t *map = touched(record);

	if (d)
		d->range = malloc((n / 2 + 1) * sizeof(*d->range));
	if (!d || !d->range)
		abort();
	for (size_t i = 0; i < n; i++) {
		for (from = i; i < n && map[i];)
			i++;
		if (i > from)
			d->range[d->nranges++] = (struct range){ from * CRASH_SECTOR, (i - from) * CRASH_SECTOR };
	}
	free(map);
	return d;
}

void crash_digests_free(struct crash_digests *d)
{
	if (!d)
		return;
	free(d->range);
	free(d->content.slot);
	free(d->judged.slot);
	free(d);
}

/* Four at a time: the processor multiplies them beside each other. */
static uint64_t digest_of(const struct crash_digests *d, const uint8_t *image)
{
	uint64_t h[4] = { 1, 2, 3, 4 };

	for (size_t r = 0; r < d->nranges; r++) {
		const uint64_t *p = (const void *)(image + d->range[r].off), *end = p + d->range[r].len / 8;

		for (; p < end; p += 4)
			for (unsigned k = 0; k < 4; k++)
				h[k] = (h[k] << 29 | h[k] >> 35) ^ p[k] * PRIME;
		for (unsigned k = 0; k < 4; k++)
			h[k] = mix(h[k] + r);
	}
	return mix(mix(mix(h[0] ^ PRIME) ^ h[1]) ^ h[2]) ^ h[3];
}

bool crash_digests_add(struct crash_digests *d, struct csv_bdev *image, const struct crash_bounds *b, bool *fresh)
{
	uint64_t h = digest_of(d, csv_bdev_mem_map(image));

	*fresh = set_add(&d->content, h);
	h = mix(mix(mix(h ^ b->meta) * PRIME ^ b->begun) * PRIME ^ b->syncs);
	return set_add(&d->judged, h);
}
