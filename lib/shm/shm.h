/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Memory that survives a crash of csvfs: named regions of one memory file, which the keeper holds open
 * (docs/internals/SURVIVE.md).  The successor runs the same program, so a region needs no version.  It is mapped at another
 * address there, so it must hold no pointers.
 *
 * A process can die between any two instructions.  Write new content first, and then publish it with one atomic store
 * with release order.
 *
 * A process that has called neither csv_shm_create() nor csv_shm_inherit() gets private memory from each call.
 */
#ifndef CSV_LIB_SHM_H
#define CSV_LIB_SHM_H

#include <stddef.h>

#include "csv/err.h"

/* Starts with an empty memory file.  Regions of an earlier one stay mapped. */
enum csv_err csv_shm_create(void);
/* Continues with the memory file of a dead process, and takes the descriptor.  DAMAGED: it is not such a file. */
enum csv_err csv_shm_inherit(int fd);
/* The memory file, or -1 if memory is private. */
int csv_shm_fd(void);

/*
 * Maps a region, which is page-aligned and starts as zeros.  Only pages that are touched take memory, so `size` can be the
 * most that will ever be needed.  It must be the same in each call with that name, which has at most 31 characters.
 * *inherited (may be NULL) says whether the region existed before.  NULL: no memory.  Any thread.
 */
void *csv_shm_map(const char *name, size_t size, bool *inherited);
/* The content of a shared region stays.  NULL is allowed. */
void csv_shm_unmap(void *region, size_t size);
/* Sets whole pages of a region to zero, and gives their memory back. */
void csv_shm_clear(void *pages, size_t size);

#endif
