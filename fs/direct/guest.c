/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/guest.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/try.h"

/* Touching a page beyond the end of a file, or a huge page that the host cannot supply, would end csvfs by SIGBUS. */
static bool is_safe_to_map(int fd, uint64_t offset, uint64_t size)
{
	int seals = fcntl(fd, F_GET_SEALS);
	struct statfs fs;
	struct stat st;

	return seals >= 0 && seals & F_SEAL_SHRINK && !fstatfs(fd, &fs) && fs.f_type == TMPFS_MAGIC &&
	       !fstat(fd, &st) && size <= (uint64_t)st.st_size && offset <= (uint64_t)st.st_size - size;
}

static size_t into_page(uint64_t offset)
{
	return offset % (size_t)getpagesize();
}

static enum csv_err map(struct guest_region *to, const struct csv_queue_region *from, int fd)
{
	size_t before = into_page(from->offset);
	unsigned char *at;

	if (!from->size || from->zero || from->address > UINT64_MAX - from->size ||
	    !is_safe_to_map(fd, from->offset, from->size))
		return CSV_INVAL;
	at = mmap(NULL, before + from->size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, (off_t)(from->offset - before));
	if (at == MAP_FAILED)
		return CSV_NOMEM;
	madvise(at, before + from->size, MADV_DONTDUMP);
	*to = (struct guest_region){ .address = from->address, .size = from->size, .at = at + before };
	return CSV_OK;
}

static void unmap(const struct guest_region *region)
{
	size_t before = into_page((uintptr_t)region->at);

	if (region->at)
		munmap(region->at - before, before + region->size);
}

enum csv_err guest_add(struct guest *g, const struct csv_queue_region *region, int fd)
{
	CSV_ASSERT(g->count < CSV_QUEUE_REGIONS_MAX && !g->log.at);
	TRY(map(&g->region[g->count], region, fd));
	g->count++;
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
		unmap(&g->region[--g->count]);
	unmap(&g->log);
	g->log.at = NULL;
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
	while ((uintptr_t)at - (uintptr_t)r->at >= r->size) {
		r++;
		CSV_ASSERT(r < g->region + g->count);
	}
	address = r->address + ((uintptr_t)at - (uintptr_t)r->at);
	for (uint64_t page = address / GUEST_LOG_PAGE; page <= (address + len - 1) / GUEST_LOG_PAGE; page++)
		__atomic_fetch_or(&g->log.at[page / 8], (unsigned char)(1u << page % 8), __ATOMIC_SEQ_CST);
}
