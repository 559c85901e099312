/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Memory and descriptors that are all released at once.  Running out of memory aborts the program. */
#ifndef CSV_VM_ARENA_H
#define CSV_VM_ARENA_H

#include <stddef.h>

/* All zeros is an empty arena. */
struct csv_arena {
	struct csv_arena_block *blocks;
};

/* The memory is zeroed. */
void *csv_arena_alloc(struct csv_arena *arena, size_t size);
char *csv_arena_printf(struct csv_arena *arena, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The arena closes `fd` when it is freed. */
void csv_arena_keep(struct csv_arena *arena, int fd);
void csv_arena_free(struct csv_arena *arena);

#endif
