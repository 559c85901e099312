/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The file starts with a directory of its regions.  It is sparse, and grows with each new region. */
#include "lib/shm/shm.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/log.h"

#define MAGIC 0x6d68737366767363ull
#define REGIONS_MAX 1024u
#define ALIGNMENT 65536u /* the largest page size */

struct region {
	char name[32];
	uint64_t offset, size;
};

struct directory {
	uint64_t magic;
	_Atomic uint32_t count;
	struct region region[REGIONS_MAX];
};
static_assert(sizeof(struct directory) <= ALIGNMENT, "the first region follows the directory");

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct directory *directory;
static int file = -1;

/* A core dump would fill every hole of a region. */
static void *map(int fd, uint64_t offset, size_t size)
{
	int flags = MAP_NORESERVE | (fd < 0 ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED);
	void *at = mmap(NULL, size, PROT_READ | PROT_WRITE, flags, fd, (off_t)offset);

	if (at == MAP_FAILED)
		return NULL;
	madvise(at, size, MADV_DONTDUMP);
	madvise(at, size, MADV_NOHUGEPAGE);
	return at;
}

static void use(int fd, struct directory *d)
{
	pthread_mutex_lock(&lock);
	csv_shm_unmap(directory, sizeof(*directory));
	if (file >= 0 && file != fd)
		close(file);
	directory = d;
	file = fd;
	pthread_mutex_unlock(&lock);
}

enum csv_err csv_shm_create(void)
{
	int fd = memfd_create("csvfs-shared", MFD_CLOEXEC);
	struct directory *d;

	if (fd < 0)
		return csv_err_from_errno(errno);
	d = ftruncate(fd, ALIGNMENT) ? NULL : map(fd, 0, sizeof(*d));
	if (!d) {
		close(fd);
		return CSV_NOMEM;
	}
	d->magic = MAGIC;
	use(fd, d);
	return CSV_OK;
}

static bool is_sound(const struct directory *d, uint64_t file_size)
{
	if (d->magic != MAGIC || d->count > REGIONS_MAX)
		return false;
	for (const struct region *r = d->region; r < d->region + d->count; r++)
		if (r->name[sizeof(r->name) - 1] || r->offset > file_size || r->size > file_size - r->offset)
			return false;
	return true;
}

enum csv_err csv_shm_inherit(int fd)
{
	struct directory *d;
	struct stat st;

	if (fstat(fd, &st) || st.st_size < ALIGNMENT)
		return CSV_DAMAGED;
	d = map(fd, 0, sizeof(*d));
	if (!d)
		return CSV_NOMEM;
	if (!is_sound(d, (uint64_t)st.st_size)) {
		csv_shm_unmap(d, sizeof(*d));
		return CSV_DAMAGED;
	}
	use(fd, d);
	return CSV_OK;
}

int csv_shm_fd(void)
{
	return file;
}

static struct region *find(const char *name)
{
	for (struct region *r = directory->region; r < directory->region + directory->count; r++)
		if (!strcmp(r->name, name))
			return r;
	return NULL;
}

static struct region *add(const char *name, size_t size)
{
	uint32_t count = directory->count;
	struct region *r = &directory->region[count];
	uint64_t end = count ? r[-1].offset + r[-1].size : ALIGNMENT;

	if (count == REGIONS_MAX)
		return NULL;
	*r = (struct region){ .offset = (end + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT, .size = size };
	memcpy(r->name, name, strlen(name));
	if (ftruncate(file, (off_t)(r->offset + size)))
		return NULL;
	atomic_store(&directory->count, count + 1);
	return r;
}

void *csv_shm_map(const char *name, size_t size, bool *inherited)
{
	struct region *r;
	void *at;

	CSV_ASSERT(strlen(name) < sizeof(r->name));
	pthread_mutex_lock(&lock);
	r = directory ? find(name) : NULL;
	if (inherited)
		*inherited = r;
	if (directory && !r)
		r = add(name, size);
	CSV_ASSERT(!r || r->size == size);
	at = !directory ? map(-1, 0, size) : r ? map(file, r->offset, size) : NULL;
	pthread_mutex_unlock(&lock);
	return at;
}

void csv_shm_unmap(void *region, size_t size)
{
	if (region)
		munmap(region, size);
}

/* MADV_REMOVE refuses private memory, and MADV_DONTNEED keeps the content of shared memory. */
void csv_shm_clear(void *pages, size_t size)
{
	if (madvise(pages, size, MADV_REMOVE) && (errno != EINVAL || madvise(pages, size, MADV_DONTNEED)))
		memset(pages, 0, size);
}
