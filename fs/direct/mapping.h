/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvfs maps each file of a guest's memory once, for all of its queues and disks.  To unmap memory that has been used
 * takes about 50 ms for each GiB, so no queue waits for that.
 */
#ifndef CSV_DIRECT_MAPPING_H
#define CSV_DIRECT_MAPPING_H

#include <stdint.h>

#include "csv/err.h"

struct mapping;

/* The size of a memory file that nobody can shrink, or else 0. */
uint64_t mapping_safe_size(int fd);
/* `fd` may be closed afterwards.  INVAL: the file is not safe, or has fewer than `size` bytes. */
enum csv_err mapping_get(int fd, uint64_t size, struct mapping **mapping, unsigned char **at);
void mapping_put(struct mapping *mapping);

bool mapping_has_huge_pages(const struct mapping *mapping);
/*
 * A mapping is spoiled when the host cannot supply one of its pages.  Private zeros then take that page's place, so
 * nothing that was read or written before this call counts.  mapping_get() never returns a spoiled mapping.
 */
bool mapping_is_spoiled(const struct mapping *mapping);
bool mapping_any_is_spoiled(void);

#endif
