/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/mapping.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "fs/direct/teardown.h"
#include "lib/base/list.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

#define IDLE_MS 1000u	       /* each message of QEMU stops the queues for a moment */
#define DROP_BYTES (32u << 20) /* mmap() and a new thread wait for one such step */

struct mapping {
	struct csv_list link;
	int fd;
	size_t size, page_size;
	unsigned char *at;
	_Atomic bool spoiled;
	unsigned users;
	uint64_t idle_ms; /* since when it has no user */
};

static struct {
	pthread_mutex_t lock; /* covers the rest, and `users` and `idle_ms` of each */
	struct csv_list list;
	bool has_cleaner, catches_faults;
	struct sigaction other_faults;
} all = { .lock = PTHREAD_MUTEX_INITIALIZER, .list = CSV_LIST_INIT(all.list) };

static _Atomic unsigned spoiled_mappings;

uint64_t mapping_safe_size(int fd)
{
	int seals = fcntl(fd, F_GET_SEALS);
	struct statfs fs;
	struct stat st;

	if (seals < 0 || !(seals & F_SEAL_SHRINK) || fstatfs(fd, &fs) || fstat(fd, &st))
		return 0;
	return fs.f_type == TMPFS_MAGIC || fs.f_type == HUGETLBFS_MAGIC ? (uint64_t)st.st_size : 0;
}

/* ---- pages that the host cannot supply ---- */

static bool spoil(uintptr_t address)
{
	bool replaced = false;

	pthread_mutex_lock(&all.lock); /* no thread touches a guest's memory while it has this lock */
	csv_list_each(struct mapping, m, &all.list, link) {
		size_t offset = address - (uintptr_t)m->at;

		if (offset >= m->size)
			continue;
		spoiled_mappings += !m->spoiled;
		m->spoiled = true;
		replaced = mmap(m->at + offset - offset % m->page_size, m->page_size, PROT_READ | PROT_WRITE,
				MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0) != MAP_FAILED;
	}
	pthread_mutex_unlock(&all.lock);
	return replaced;
}

/* A guest can give a huge page back with its balloon, and name it in a request when the host has none left. */
static void on_bus_error(int signal, siginfo_t *info, void *context)
{
	int saved = errno;

	if (info->si_code <= 0 || !spoil((uintptr_t)info->si_addr)) {
		sigaction(signal, &all.other_faults, NULL);
		raise(signal);
	}
	errno = saved;
}

static void catch_faults(void)
{
	const struct sigaction ours = { .sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO | SA_ONSTACK };

	if (!all.catches_faults)
		sigaction(SIGBUS, &ours, &all.other_faults);
	all.catches_faults = true;
}

bool mapping_has_huge_pages(const struct mapping *mapping)
{
	return mapping->page_size > (size_t)getpagesize();
}

bool mapping_is_spoiled(const struct mapping *mapping)
{
	return mapping->spoiled;
}

bool mapping_any_is_spoiled(void)
{
	atomic_signal_fence(memory_order_seq_cst); /* the caller's own access may raise the signal */
	return spoiled_mappings;
}

/* ---- mapping and unmapping ---- */

/* Two memory files can have the same inode number.  On a kernel without kcmp(2), each queue has its own mapping. */
static struct mapping *find(int fd, uint64_t size)
{
	pid_t self = getpid();

	csv_list_each(struct mapping, m, &all.list, link)
		if (m->size >= size && !m->spoiled && syscall(SYS_kcmp, self, self, KCMP_FILE, m->fd, fd) == 0)
			return m;
	return NULL;
}

static struct mapping *add(int fd, size_t size)
{
	struct statfs fs;
	struct mapping *m = fstatfs(fd, &fs) ? NULL : calloc(1, sizeof(*m));

	if (!m)
		return NULL;
	m->size = size;
	m->page_size = (size_t)fs.f_bsize;
	m->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	m->at = m->fd < 0 ? MAP_FAILED : mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, fd, 0);
	if (m->at == MAP_FAILED) {
		if (m->fd >= 0)
			close(m->fd);
		free(m);
		return NULL;
	}
	madvise(m->at, size, MADV_DONTDUMP);
	catch_faults();
	teardown_defer();
	csv_list_push_back(&all.list, &m->link);
	return m;
}

enum csv_err mapping_get(int fd, uint64_t size, struct mapping **mapping, unsigned char **at)
{
	uint64_t whole = mapping_safe_size(fd);
	struct mapping *m;

	if (!whole || size > whole)
		return CSV_INVAL;
	pthread_mutex_lock(&all.lock);
	m = find(fd, size) ?: add(fd, whole);
	if (m) {
		m->users++;
		*mapping = m;
		*at = m->at;
	}
	pthread_mutex_unlock(&all.lock);
	return m ? CSV_OK : CSV_NOMEM;
}

/* MADV_DONTNEED drops only the page tables of a shared mapping, and not its data. */
static void unmap(struct mapping *m)
{
	spoiled_mappings -= m->spoiled;
	for (size_t done = 0; done < m->size; done += DROP_BYTES)
		madvise(m->at + done, MIN(DROP_BYTES, m->size - done), MADV_DONTNEED);
	munmap(m->at, m->size);
	close(m->fd);
	free(m);
}

static void *clean(void *unused)
{
	for (;;) {
		struct mapping *oldest = NULL;
		uint64_t idle_for = 0;

		pthread_mutex_lock(&all.lock);
		csv_list_each(struct mapping, m, &all.list, link)
			if (!m->users && (!oldest || m->idle_ms < oldest->idle_ms))
				oldest = m;
		if (oldest)
			idle_for = csv_mono_ms() - oldest->idle_ms;
		if (idle_for >= IDLE_MS)
			csv_list_del(&oldest->link);
		all.has_cleaner = oldest != NULL;
		pthread_mutex_unlock(&all.lock);
		if (!oldest)
			return NULL;
		if (idle_for >= IDLE_MS)
			unmap(oldest);
		else
			usleep((useconds_t)(IDLE_MS - idle_for) * 1000);
	}
}

/* If no thread can be started, the next call tries again. */
void mapping_put(struct mapping *mapping)
{
	pthread_t thread;

	pthread_mutex_lock(&all.lock);
	CSV_ASSERT(mapping->users);
	mapping->idle_ms = csv_mono_ms();
	if (!--mapping->users && !all.has_cleaner && csv_thread_start(&thread, clean, NULL) == 0) {
		pthread_detach(thread);
		all.has_cleaner = true;
	}
	pthread_mutex_unlock(&all.lock);
}
