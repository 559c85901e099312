/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/text/nearest.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

#define WORD_MAX 80u
#define DISTANCE_MAX 3u
#define PREFIX_MIN 3u

static bool same(char a, char b)
{
	return tolower((unsigned char)a) == tolower((unsigned char)b);
}

/* The optimal string alignment distance: insertions, deletions, substitutions and swaps of neighbours. */
static unsigned distance(const char *a, unsigned na, const char *b, unsigned nb)
{
	unsigned char d[WORD_MAX + 1][WORD_MAX + 1];

	for (unsigned i = 0; i <= na; i++) {
		for (unsigned k = 0; k <= nb; k++) {
			unsigned cost = i + k;

			if (i && k)
				cost =
				    MIN(MIN(d[i - 1][k], d[i][k - 1]) + 1, d[i - 1][k - 1] + !same(a[i - 1], b[k - 1]));
			if (i > 1 && k > 1 && same(a[i - 1], b[k - 2]) && same(a[i - 2], b[k - 1]))
				cost = MIN(cost, d[i - 2][k - 2] + 1u);
			d[i][k] = (unsigned char)cost;
		}
	}
	return d[na][nb];
}

void csv_nearest_offer(struct csv_nearest *n, const char *known)
{
	size_t typed = strlen(n->word), length = strlen(known);
	unsigned limit, found;

	if (!typed || typed > WORD_MAX || length > WORD_MAX)
		return;
	limit = MIN(DISTANCE_MAX, (unsigned)(MAX(typed, length) + 1) / 3);
	found = distance(n->word, (unsigned)typed, known, (unsigned)length);
	if (found > limit && (typed < PREFIX_MIN || strncasecmp(n->word, known, typed) != 0))
		return;
	if (!n->best || found < n->distance) {
		n->best = known;
		n->distance = found;
	}
}
