/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the exerciser writes, and what each sector must hold afterwards. Everything is a function of the seed and the
 * round, so a guest that has just booted, or the host, can check a disk without any saved state.
 *
 * A disk is a ring of zones. Rounds count from 1, and zones count on without wrapping. Each round writes into the
 * newest zone and into one of the few before it. Every PATTERN_ZONE_ROUNDS rounds a new zone begins and the oldest is
 * zeroed, so a thin disk keeps allocating and freeing space.
 */
#ifndef CSV_DEMO_PATTERN_H
#define CSV_DEMO_PATTERN_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define PATTERN_SECTOR 512u
#define PATTERN_ZONE_SECTORS 2048u
#define PATTERN_ZONE_BYTES ((size_t)PATTERN_ZONE_SECTORS * PATTERN_SECTOR)
#define PATTERN_ZONE_ROUNDS 64u
#define PATTERN_LIVE_ZONES 4u
#define PATTERN_MIN_ZONES 16u /* more than the live zones and those that begin between two flushes */
#define PATTERN_WRITES 2u     /* for each disk and round; they never overlap */

struct pattern {
	uint32_t seed, disk;
	uint32_t zones; /* the size of the disk */
};

/* Sectors within one zone. */
struct span {
	uint32_t zone, first, count;
};

struct span pattern_write(const struct pattern *p, uint32_t round, unsigned which);
/* A write of the last few hundred rounds before @round, to read back. */
struct span pattern_earlier_write(const struct pattern *p, uint32_t round);
/* Whether @round zeroes a zone before its writes, and which. */
bool pattern_zeroes(uint32_t round, struct span *span);
/* Whether all disks are flushed at the end of @round. */
bool pattern_flushes(uint32_t seed, uint32_t round);
uint32_t pattern_newest_zone(uint32_t round);
off_t pattern_offset(const struct pattern *p, struct span span);

/* Fills @buf with what @round writes to @span. */
void pattern_fill(const struct pattern *p, struct span span, uint32_t round, uint8_t *buf);

/*
 * Checks @buf, which was read from @span. Each sector must hold what it held after one of the rounds @sure to @begun.
 * These differ only after a power cut. Returns false for a bad sector, and describes it in @why.
 */
bool pattern_check(const struct pattern *p, struct span span, uint32_t sure, uint32_t begun, const uint8_t *buf,
		   char *why, size_t why_size);

#endif
