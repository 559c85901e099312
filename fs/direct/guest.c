/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/guest.h"

#include <stdlib.h>
#include <sys/param.h>

#include "fs/direct/mapping.h"
#include "lib/base/log.h"
#include "lib/base/try.h"

static enum csv_err map(struct guest_region *to, const struct csv_queue_region *from, int fd)
{
	struct mapping *mapping;
	unsigned char *at;

	if (!from->size || from->zero || MAX(from->address, from->offset) > UINT64_MAX - from->size)
		return CSV_INVAL;
	TRY(mapping_get(fd, from->offset + from->size, &mapping, &at));
	*to = (struct guest_region){ from->address, from->size, at + from->offset, mapping };
	return CSV_OK;
}

enum csv_err guest_add(struct guest *g, const struct csv_queue_region *region, int fd)
{
	struct guest_region *grown = reallocarray(g->region, g->count + 1, sizeof(*grown));

	CSV_ASSERT(!g->log.at);
	if (!grown)
		return CSV_NOMEM;
	g->region = grown;
	TRY(map(&g->region[g->count], region, fd));
	g->has_huge_pages |= mapping_has_huge_pages(g->region[g->count++].mapping);
	return CSV_OK;
}

enum csv_err guest_add_log(struct guest *g, const struct csv_queue_region *log, int fd)
{
	for (const struct guest_region *r = g->region; r < g->region + g->count; r++)
		if ((r->address + r->size - 1) / GUEST_LOG_PAGE / 8 >= log->size)
			return CSV_INVAL;
	return map(&g->log, log, fd);
}

void guest_free(struct guest *g)
{
	while (g->count)
		mapping_put(g->region[--g->count].mapping);
	if (g->log.at)
		mapping_put(g->log.mapping);
	free(g->region);
	*g = (struct guest){ 0 };
}

bool guest_is_spoiled(const struct guest *g)
{
	if (!mapping_any_is_spoiled())
		return false;
	for (const struct guest_region *r = g->region; r < g->region + g->count; r++)
		if (mapping_is_spoiled(r->mapping))
			return true;
	return g->log.at && mapping_is_spoiled(g->log.mapping);
}

void *guest_find(const struct guest *g, uint64_t address, uint64_t *len)
{
	for (const struct guest_region *r = g->region; r < g->region + g->count; r++) {
		uint64_t offset = address - r->address;

		if (offset < r->size) {
			*len = MIN(*len, r->size - offset);
			return r->at + offset;
		}
	}
	return NULL;
}

void *guest_find_whole(const struct guest *g, uint64_t address, uint64_t len, size_t alignment)
{
	uint64_t found = len;
	void *at = guest_find(g, address, &found);

	return found == len && (uintptr_t)at % alignment == 0 ? at : NULL;
}

void guest_wrote(const struct guest *g, const void *at, size_t len)
{
	const struct guest_region *r = g->region;
	uint64_t address;

	if (!g->log.at || !len)
		return;
	/* Two regions can share memory.  QEMU takes the log of either, but it covers only what lies in a region. */
	while (len > r->size || (uintptr_t)at - (uintptr_t)r->at > r->size - len) {
		r++;
		CSV_ASSERT(r < g->region + g->count);
	}
	address = r->address + ((uintptr_t)at - (uintptr_t)r->at);
	for (uint64_t page = address / GUEST_LOG_PAGE; page <= (address + len - 1) / GUEST_LOG_PAGE; page++)
		__atomic_fetch_or(&g->log.at[page / 8], (unsigned char)(1u << page % 8), __ATOMIC_SEQ_CST);
}
