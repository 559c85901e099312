/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The system's clocks.  Code whose tests must control time reads it from a struct csv_env instead (lib/base/env.h).
 *
 * "mono" is CLOCK_MONOTONIC, which all processes of a host share.  Use it for every timeout and duration.
 */
#ifndef CSV_LIB_CLOCK_H
#define CSV_LIB_CLOCK_H

#include <stdint.h>
#include <time.h>

#define CSV_NS_PER_MS 1000000ull
#define CSV_NS_PER_S 1000000000ull

static inline uint64_t csv_clock_ns(clockid_t clock)
{
	struct timespec ts;

	clock_gettime(clock, &ts);
	return (uint64_t)ts.tv_sec * CSV_NS_PER_S + (uint64_t)ts.tv_nsec;
}

static inline uint64_t csv_mono_ns(void)
{
	return csv_clock_ns(CLOCK_MONOTONIC);
}

static inline uint64_t csv_mono_ms(void)
{
	return csv_mono_ns() / CSV_NS_PER_MS;
}

/* With the fraction, for durations that are reported. */
static inline double csv_mono_ms_exact(void)
{
	return (double)csv_mono_ns() / (double)CSV_NS_PER_MS;
}

static inline struct timespec csv_mono_timespec(uint64_t ns)
{
	return (struct timespec){ .tv_sec = (time_t)(ns / CSV_NS_PER_S), .tv_nsec = (long)(ns % CSV_NS_PER_S) };
}

/* The time `ns` from now, for a timed wait on a condition from csv_cond_init_mono(). */
static inline struct timespec csv_mono_after(uint64_t ns)
{
	return csv_mono_timespec(csv_mono_ns() + ns);
}

#endif
