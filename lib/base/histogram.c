/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/histogram.h"

const uint32_t csv_histogram_bounds_us[CSV_HISTOGRAM_BOUNDS] = {
	100,	250,	500,	1000,	 2500,	  5000,	   10000,    25000,    50000,
	100000, 250000, 500000, 1000000, 2500000, 5000000, 10000000, 30000000, 60000000,
};

void csv_histogram_add(struct csv_histogram *h, uint64_t ns)
{
	unsigned i = 0;

	while (i < CSV_HISTOGRAM_BOUNDS && ns > csv_histogram_bounds_us[i] * 1000ull)
		i++;
	csv_counter_add(&h->sum_us, (ns + 500) / 1000);
	csv_counter_add(&h->bucket[i], 1);
}

void csv_histogram_add_ms(struct csv_histogram *h, double ms)
{
	csv_histogram_add(h, ms > 0 ? (uint64_t)(ms * 1e6) : 0);
}

void csv_histogram_merge(struct csv_histogram *to, const struct csv_histogram *from)
{
	for (unsigned i = 0; i <= CSV_HISTOGRAM_BOUNDS; i++)
		to->bucket[i] += csv_counter_get(&from->bucket[i]);
	to->sum_us += csv_counter_get(&from->sum_us);
}

uint64_t csv_histogram_count(const struct csv_histogram *h)
{
	uint64_t count = 0;

	for (unsigned i = 0; i <= CSV_HISTOGRAM_BOUNDS; i++)
		count += csv_counter_get(&h->bucket[i]);
	return count;
}
