/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints the rate of the host's time stamp counter in kHz. QEMU passes that counter on to an emulated machine. On a
 * busy host the machine's kernel can measure it wrongly by a factor of three, and its clock then races.
 */
#include <stdio.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define MAX_SAMPLE_TICKS 100000

/* Reads both clocks, and repeats that if the process was interrupted in between. */
static void sample(double *ms, unsigned long long *ticks)
{
	struct timespec now;

	do {
		*ticks = __rdtsc();
		clock_gettime(CLOCK_MONOTONIC, &now);
	} while (__rdtsc() - *ticks > MAX_SAMPLE_TICKS);
	*ms = (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

int main(void)
{
	unsigned long long ticks[2];
	double ms[2];

	sample(&ms[0], &ticks[0]);
	usleep(200000);
	sample(&ms[1], &ticks[1]);
	printf("%.0f\n", (double)(ticks[1] - ticks[0]) / (ms[1] - ms[0]));
	return 0;
}
