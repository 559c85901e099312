/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/direct/memory.h"

#include <endian.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "lib/base/descriptor.h"
#include "lib/base/files.h"
#include "vm/direct/trouble.h"

bool mapping_parse(const char *line, struct qemu_mapping *m)
{
	char *at;

	m->start = strtoull(line, &at, 16);
	if (*at != '-')
		return false;
	m->end = strtoull(at + 1, &at, 16);
	if (strlen(at) < sizeof(" rw-s"))
		return false;
	m->is_shared = at[4] == 's';
	m->offset = strtoull(at + 5, &at, 16);
	m->name = strchrnul(at, '/');
	return true;
}

void descriptor_replace(int *place, int fd)
{
	if (*place >= 0)
		close(*place);
	*place = fd;
}

int sealed_file(const void *bytes, size_t size)
{
	int fd = must(memfd_create("table", MFD_ALLOW_SEALING | MFD_CLOEXEC), "make a memory file");

	must(write(fd, bytes, size), "write a memory file");
	must(fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK), "seal a memory file");
	return fd;
}

/* QEMU before 8.2 also passes the file of memory that it maps privately.  That file lacks the guest's data. */
static bool is_private(pid_t qemu, uint64_t at)
{
	struct qemu_mapping m;

	csv_line_each(l, "/proc/%d/maps", (int)qemu)
		if (mapping_parse(l.text, &m) && at < m.end)
			return at >= m.start && !m.is_shared;
	return false;
}

void memory_add(struct memory *m, const struct qemu_region *is, int fd, pid_t qemu, uint32_t knows)
{
	struct statfs fs;
	bool is_memory = csv_descriptor_is(fd, CSV_DESCRIPTOR_MEMFD) && fstatfs(fd, &fs) == 0;
	struct region new = { *is, fd, is_memory && fs.f_bsize != getpagesize(), !is_memory };

	memory_remove(m, is->address);
	if (m->count == CSV_QUEUE_TABLE_MAX)
		give_up("the guest has too many memory slots");
	if (!is_memory || (new.has_huge_pages && !(knows & CSV_QUEUE_HUGE)) || is_private(qemu, is->mapped_at))
		descriptor_replace(&new.fd, -1);
	m->region = reallocarray(m->region, m->count + 1, sizeof(new));
	if (!m->region)
		give_up("the host has no memory");
	m->region[m->count++] = new;
}

void memory_remove(struct memory *m, uint64_t address)
{
	for (unsigned i = 0; i < m->count; i++)
		if (m->region[i].is.address == address) {
			descriptor_replace(&m->region[i].fd, -1);
			m->region[i] = m->region[--m->count];
			return;
		}
}

void memory_clear(struct memory *m)
{
	while (m->count)
		descriptor_replace(&m->region[--m->count].fd, -1);
}

/* From 8.2 on, QEMU does not mention private memory, so only its mappings show it. */
bool memory_has_private(const struct memory *m, pid_t qemu)
{
	static const char memfd[] = "/memfd:";
	struct qemu_mapping mapping;

	for (unsigned i = 0; i < m->count; i++)
		if (m->region[i].fd < 0 && !m->region[i].is_file)
			return true;
	csv_line_each(l, "/proc/%d/maps", (int)qemu)
		if (mapping_parse(l.text, &mapping) && !mapping.is_shared &&
		    !strncmp(mapping.name, memfd, strlen(memfd)))
			return true;
	return false;
}

bool memory_has_file(const struct memory *m)
{
	for (unsigned i = 0; i < m->count; i++)
		if (m->region[i].is_file)
			return true;
	return false;
}

static const struct region *find_region(const struct memory *m, uint64_t at)
{
	for (unsigned i = 0; i < m->count; i++)
		if (m->region[i].fd >= 0 && at - m->region[i].is.mapped_at < m->region[i].is.size)
			return &m->region[i];
	return NULL;
}

bool memory_reaches(const struct memory *m, uint64_t ring)
{
	return find_region(m, ring);
}

static const struct region *region_of(const struct memory *m, uint64_t at)
{
	const struct region *r = find_region(m, at);

	if (!r)
		give_up("a ring lies outside the guest's shared memory");
	return r;
}

uint64_t memory_guest_address(const struct memory *m, uint64_t ring)
{
	const struct region *r = region_of(m, ring);

	return ring - r->is.mapped_at + r->is.address;
}

uint16_t memory_ring_index(const struct memory *m, uint64_t ring)
{
	const struct region *r = region_of(m, ring);
	uint16_t index = 0;

	must(pread(r->fd, &index, sizeof(index), (off_t)(r->is.offset + ring - r->is.mapped_at + 2)), "read a ring");
	return le16toh(index);
}

struct csv_queue_region region_for_csvfs(const struct region *r)
{
	return (struct csv_queue_region){ r->is.address, r->is.size, r->is.offset, r->fd };
}

int memory_describe(const struct memory *m, struct csv_ioctl_queue *ask)
{
	struct csv_queue_region table[CSV_QUEUE_TABLE_MAX];
	size_t size;

	ask->nregions = 0;
	for (unsigned i = 0; i < m->count; i++)
		if (m->region[i].fd >= 0) {
			table[ask->nregions++] = region_for_csvfs(&m->region[i]);
			ask->flags |= m->region[i].has_huge_pages ? CSV_QUEUE_HUGE : 0;
		}
	size = ask->nregions * sizeof(*table);
	if (ask->nregions <= CSV_QUEUE_REGIONS_MAX) {
		memcpy(ask->region, table, size);
		return -1;
	}
	ask->flags |= CSV_QUEUE_TABLE;
	ask->region[0] = (struct csv_queue_region){ .size = size, .fd = sealed_file(table, size) };
	return ask->region[0].fd;
}
