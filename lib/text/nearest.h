/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the known word that a mistyped one is closest to, for "did you mean". */
#ifndef CSV_LIB_NEAREST_H
#define CSV_LIB_NEAREST_H

/* Set `word`, zero the rest, and offer each known word. */
struct csv_nearest {
	const char *word;  /* what was typed */
	const char *best;  /* the closest word offered (not copied), or NULL if none is close */
	unsigned distance; /* of best */
};

/*
 * A word is close if about a third of its letters or fewer are wrong, missing, extra or swapped, or if what was typed
 * is its beginning. Letter case is ignored. The first of several equally close words wins.
 */
void csv_nearest_offer(struct csv_nearest *n, const char *known);

#endif
