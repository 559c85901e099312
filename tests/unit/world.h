/* SPDX-License-Identifier: GPL-2.0-or-later */
/* All that can be reached on a volume, by path: what a repair must not change. */
#ifndef CSV_TESTS_WORLD_H
#define CSV_TESTS_WORLD_H

#include "lib/bdev/bdev.h"

struct world_file {
	char path[320];
	uint64_t digest; /* attributes, extended attributes, content block by block; of directories without times and links */
};
struct world {
	struct world_file *file;
	size_t n, room;
};

/* Gives each mapped block of each file a content of its own. */
void world_fill(struct csv_bdev *dev);
/* The volume must be one that can be opened. */
void world_take(struct csv_bdev *dev, struct world *w);
void world_free(struct world *w);
/*
 * Fails the test, with `what` in its message, unless everything of `before` is there as it was, and nothing more but in
 * /lost+found.  `touched`: paths, with blanks between them, of what may be other, gone or new.
 */
void world_expect(const struct world *before, const struct world *after, const char *touched, const char *what);

#endif
