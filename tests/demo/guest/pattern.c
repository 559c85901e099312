// SPDX-License-Identifier: GPL-2.0-or-later
#include "pattern.h"

#include <stdio.h>
#include <string.h>

#define FLUSH_PERIOD 256u /* at most this many rounds lie between two flushes */
#define ZEROS 0u	  /* in place of a round: the sector was never written, or has been zeroed */

enum choice { CHOICE_WRITE, CHOICE_EARLIER = PATTERN_WRITES, CHOICE_FLUSH, CHOICE_PERIOD };

/* A written sector begins with this, so an error message can say where a wrong sector belongs. */
struct header {
	uint32_t seed, disk, zone, sector, round, padding;
};

/* splitmix64 */
static uint64_t mix(uint64_t z)
{
	z += 0x9e3779b97f4a7c15ull;
	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
	z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
	return z ^ (z >> 31);
}

static uint64_t choose(uint32_t seed, uint32_t disk, uint32_t round, unsigned choice)
{
	return mix(mix((uint64_t)seed << 32 | round) + (uint64_t)disk * 16 + choice);
}

/* Takes a number below @limit out of @bits. */
static uint32_t take(uint64_t *bits, uint32_t limit)
{
	uint32_t value = (uint32_t)(*bits % limit);

	*bits /= limit;
	return value;
}

uint32_t pattern_newest_zone(uint32_t round)
{
	return round / PATTERN_ZONE_ROUNDS + PATTERN_LIVE_ZONES - 1;
}

struct span pattern_write(const struct pattern *p, uint32_t round, unsigned which)
{
	uint64_t bits = choose(p->seed, p->disk, round, CHOICE_WRITE + which);
	struct span span = { .zone = pattern_newest_zone(round) };
	uint32_t shape = take(&bits, 8);

	if (which)
		span.zone -= 1 + take(&bits, PATTERN_LIVE_ZONES - 1);
	if (shape < 4) { /* one aligned block */
		span.count = 8;
		span.first = 8 * take(&bits, PATTERN_ZONE_SECTORS / 8);
	} else if (shape < 6) { /* a place that is soon overwritten, which exposes a write that runs late or twice */
		span.count = 8;
	} else { /* any sectors */
		span.count = 1 + take(&bits, shape == 6 ? 8 : 160);
		span.first = take(&bits, PATTERN_ZONE_SECTORS - span.count + 1);
	}
	return span;
}

struct span pattern_earlier_write(const struct pattern *p, uint32_t round)
{
	uint64_t bits = choose(p->seed, p->disk, round, CHOICE_EARLIER);
	uint32_t back = take(&bits, round < FLUSH_PERIOD ? round : FLUSH_PERIOD);

	return pattern_write(p, round - back, take(&bits, PATTERN_WRITES));
}

bool pattern_zeroes(uint32_t round, struct span *span)
{
	*span = (struct span){ .zone = round / PATTERN_ZONE_ROUNDS - 1, .count = PATTERN_ZONE_SECTORS };
	return round % PATTERN_ZONE_ROUNDS == 0;
}

/* Most periods leave writes unflushed for seconds. The others flush so often that faults also hit flushes. */
bool pattern_flushes(uint32_t seed, uint32_t round)
{
	bool often = choose(seed, 0, round / FLUSH_PERIOD, CHOICE_PERIOD) % 4 == 0;

	return round % FLUSH_PERIOD == 0 || choose(seed, 0, round, CHOICE_FLUSH) % (often ? 4 : 128) == 0;
}

off_t pattern_offset(const struct pattern *p, struct span span)
{
	return ((off_t)(span.zone % p->zones) * PATTERN_ZONE_SECTORS + span.first) * PATTERN_SECTOR;
}

static void fill_sector(const struct pattern *p, uint32_t zone, uint32_t sector, uint32_t round, uint8_t *buf)
{
	const struct header header = { p->seed, p->disk, zone, sector, round, 0 };
	uint64_t word = choose(p->seed, p->disk, round, CHOICE_WRITE) + ((uint64_t)zone << 32 | sector);

	if (round == ZEROS) {
		memset(buf, 0, PATTERN_SECTOR);
		return;
	}
	memcpy(buf, &header, sizeof(header));
	for (size_t at = sizeof(header); at < PATTERN_SECTOR; at += sizeof(word)) {
		word = mix(word);
		memcpy(buf + at, &word, sizeof(word));
	}
}

void pattern_fill(const struct pattern *p, struct span span, uint32_t round, uint8_t *buf)
{
	for (uint32_t i = 0; i < span.count; i++)
		fill_sector(p, span.zone, span.first + i, round, buf + (size_t)i * PATTERN_SECTOR);
}

/* ---- checking ---- */

static uint32_t zeroed_in(uint32_t zone)
{
	return (zone + 1) * PATTERN_ZONE_ROUNDS;
}

/* For each sector of @zone, the round whose data it holds after @round. */
static void find_writers(const struct pattern *p, uint32_t zone, uint32_t round, uint32_t *writers)
{
	uint32_t begin = zone < PATTERN_LIVE_ZONES ? 1 : zeroed_in(zone - PATTERN_LIVE_ZONES);

	memset(writers, ZEROS, PATTERN_ZONE_SECTORS * sizeof(*writers));
	if (round >= zeroed_in(zone))
		return;
	for (uint32_t r = begin; r <= round; r++)
		for (unsigned which = 0; which < PATTERN_WRITES; which++) {
			struct span span = pattern_write(p, r, which);

			for (uint32_t i = 0; span.zone == zone && i < span.count; i++)
				writers[span.first + i] = r;
		}
}

/* Whether @buf is what some round wrote to this sector, or zeros. Sets *@round. */
static bool identify(const struct pattern *p, uint32_t zone, uint32_t sector, const uint8_t *buf, uint32_t *round)
{
	uint8_t wanted[PATTERN_SECTOR];
	struct header header;

	memcpy(&header, buf, sizeof(header));
	*round = header.round;
	fill_sector(p, zone, sector, *round, wanted);
	return !memcmp(buf, wanted, PATTERN_SECTOR);
}

static void describe(const uint8_t *buf, bool intact, char *text, size_t size)
{
	struct header h;

	memcpy(&h, buf, sizeof(h));
	if (!intact)
		snprintf(text, size, "other data, which begins like seed %u disk %u zone %u sector %u round %u", h.seed,
			 h.disk, h.zone, h.sector, h.round);
	else if (h.round == ZEROS)
		snprintf(text, size, "zeros");
	else
		snprintf(text, size, "round %u", h.round);
}

bool pattern_check(const struct pattern *p, struct span span, uint32_t sure, uint32_t begun, const uint8_t *buf,
		   char *why, size_t why_size)
{
	uint32_t writers[PATTERN_ZONE_SECTORS];

	find_writers(p, span.zone, sure, writers);
	for (uint32_t sector = span.first; sector < span.first + span.count; sector++, buf += PATTERN_SECTOR) {
		uint32_t wanted = writers[sector], found;
		bool intact = identify(p, span.zone, sector, buf, &found);
		bool unflushed = found == ZEROS ? begun >= zeroed_in(span.zone) : found > sure && found <= begun;
		char holds[128];

		if (intact && (found == wanted || unflushed))
			continue;
		describe(buf, intact, holds, sizeof(holds));
		snprintf(why, why_size, "%s record on disk %u at byte %lld: wanted %s %u, found %s",
			 intact && found <= sure ? "lost" : "wrong", p->disk,
			 (long long)pattern_offset(p, (struct span){ span.zone, sector, 1 }),
			 wanted == ZEROS ? "zeros after round" : "round", wanted == ZEROS ? sure : wanted, holds);
		return false;
	}
	return true;
}
