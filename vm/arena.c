/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/arena.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/log.h"

struct csv_arena_block {
	struct csv_arena_block *next;
	int fd; /* or -1 */
	max_align_t data[];
};

void *csv_arena_alloc(struct csv_arena *arena, size_t size)
{
	struct csv_arena_block *block = calloc(1, sizeof(*block) + size);

	CSV_ASSERT(block);
	block->next = arena->blocks;
	block->fd = -1;
	arena->blocks = block;
	return block->data;
}

char *csv_arena_printf(struct csv_arena *arena, const char *format, ...)
{
	va_list ap;
	char *text;
	int length;

	va_start(ap, format);
	length = vsnprintf(NULL, 0, format, ap);
	va_end(ap);
	CSV_ASSERT(length >= 0);
	text = csv_arena_alloc(arena, (size_t)length + 1);
	va_start(ap, format);
	vsnprintf(text, (size_t)length + 1, format, ap);
	va_end(ap);
	return text;
}

void csv_arena_keep(struct csv_arena *arena, int fd)
{
	csv_arena_alloc(arena, 0);
	arena->blocks->fd = fd;
}

void csv_arena_free(struct csv_arena *arena)
{
	for (struct csv_arena_block *block; (block = arena->blocks);) {
		arena->blocks = block->next;
		if (block->fd >= 0)
			close(block->fd);
		free(block);
	}
}
