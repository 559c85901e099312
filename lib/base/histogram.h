/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Histograms of durations. Any thread may add to one or read it, without a lock. */
#ifndef CSV_LIB_HISTOGRAM_H
#define CSV_LIB_HISTOGRAM_H

#include <stdint.h>

#define CSV_HISTOGRAM_BOUNDS 18u

/* Ascending upper bounds, inclusive. Programs of different versions exchange histograms, so these never change. */
extern const uint32_t csv_histogram_bounds_us[CSV_HISTOGRAM_BOUNDS];

/* Zero is the empty histogram. Every field only grows. */
struct csv_histogram {
	uint64_t bucket[CSV_HISTOGRAM_BOUNDS + 1]; /* not cumulative; the last one has no upper bound */
	uint64_t sum_us;                           /* nanoseconds could overflow within a year under deep queues */
};

void csv_histogram_add(struct csv_histogram *h, uint64_t ns);
void csv_histogram_add_ms(struct csv_histogram *h, double ms);
/* Adds the current values of `from` to `to`, which only the caller uses. */
void csv_histogram_merge(struct csv_histogram *to, const struct csv_histogram *from);
uint64_t csv_histogram_count(const struct csv_histogram *h);

/* The same relaxed operations for a single counter. */
static inline void csv_counter_add(uint64_t *counter, uint64_t n)
{
	__atomic_fetch_add(counter, n, __ATOMIC_RELAXED);
}

static inline uint64_t csv_counter_get(const uint64_t *counter)
{
	return __atomic_load_n(counter, __ATOMIC_RELAXED);
}

#endif
