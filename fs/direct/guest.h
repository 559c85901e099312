/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A guest's memory, mapped into csvfs, and the log of the pages that a migration has to copy again. */
#ifndef CSV_DIRECT_GUEST_H
#define CSV_DIRECT_GUEST_H

#include <stddef.h>

#include "csv/direct.h"
#include "csv/err.h"

#define GUEST_LOG_PAGE 4096u

struct guest_region {
	uint64_t address, size;
	unsigned char *at;
	struct mapping *mapping;
};

/* Zero is a guest without memory. */
struct guest {
	struct guest_region *region, log;
	unsigned count;
	bool has_huge_pages;
};

/* `fd` is ours, and may be closed afterwards.  INVAL: a process could shrink the file, or it is too small. */
enum csv_err guest_add(struct guest *g, const struct csv_queue_region *region, int fd);
/* The same, after all regions.  The log has to cover them. */
enum csv_err guest_add_log(struct guest *g, const struct csv_queue_region *log, int fd);
void guest_free(struct guest *g);
/* Whether csvfs may have read or written other memory than the guest's (mapping_is_spoiled()). */
bool guest_is_spoiled(const struct guest *g);

/* NULL: the guest has no memory there.  *len is reduced to what lies in one region. */
void *guest_find(const struct guest *g, uint64_t address, uint64_t *len);
/* NULL unless one region has all of it, at this alignment. */
void *guest_find_whole(const struct guest *g, uint64_t address, uint64_t len, size_t alignment);
/* Call this after each write, with memory that guest_find() has returned. */
void guest_wrote(const struct guest *g, const void *at, size_t len);

#endif
