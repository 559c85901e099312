/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reading a hole of shared memory allocates a page, and both QEMUs of a migration read every page.  To punch such a
 * page out again would race with a write of the guest.  But the kernel knows that nobody has written to it, so
 * MADV_PAGEOUT frees it, with or without swap.  That call never loses data, and a wrong choice of pages only costs
 * time.
 */
#include "vm/direct/zeros.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/thread.h"
#include "vm/direct/memory.h"

#define PAGE 4096u /* on a host with larger pages, nothing is given back */
#define STEP_PAGES 512u
#define GROWTH_MIN (16u << 20) /* less is not worth a pass */
#define PERIOD_US 20000
#define FILES_MAX 512u

/* A file of the guest's memory.  Only the process that has locked it works on it, because a VM has one for each disk.
 */
struct guest_file {
	int fd;
	uint64_t in_qemu;
	size_t pages;
	unsigned char *at;   /* our mapping, which is only for mincore() */
	unsigned char *seen; /* a bit for each page that was resident and has stayed */
	blkcnt_t blocks;     /* at the start of the last pass, less those that it has dropped */
};

struct work {
	int process;
	unsigned count;
	struct guest_file file[FILES_MAX];
	unsigned char data[STEP_PAGES][PAGE];
};

static struct {
	pthread_mutex_t lock; /* covers the rest */
	pid_t qemu;
	enum migration migration;
	bool has_thread;
} state = { .lock = PTHREAD_MUTEX_INITIALIZER };

static void close_file(struct guest_file *f)
{
	if (f->at != MAP_FAILED)
		munmap(f->at, f->pages * PAGE);
	free(f->seen);
	descriptor_replace(&f->fd, -1);
}

static bool open_file(struct guest_file *f, pid_t qemu, const struct qemu_mapping *m)
{
	struct statfs fs;
	char path[80];

	snprintf(path, sizeof(path), "/proc/%d/map_files/%" PRIx64 "-%" PRIx64, (int)qemu, m->start, m->end);
	*f = (struct guest_file){ open(path, O_RDONLY | O_CLOEXEC), m->start, (m->end - m->start) / PAGE, MAP_FAILED };
	if (f->fd >= 0 && fstatfs(f->fd, &fs) == 0 && fs.f_bsize == PAGE && flock(f->fd, LOCK_EX | LOCK_NB) == 0) {
		f->at = mmap(NULL, f->pages * PAGE, PROT_NONE, MAP_SHARED, f->fd, 0);
		f->seen = calloc(howmany(f->pages, NBBY), 1);
	}
	if (f->at != MAP_FAILED && f->seen)
		return true;
	close_file(f);
	return false;
}

static void open_files(struct work *w, pid_t qemu)
{
	static const char name[] = "/memfd:memory-backend-memfd";
	struct qemu_mapping m;

	csv_line_each(l, "/proc/%d/maps", (int)qemu)
		if (w->count < FILES_MAX && mapping_parse(l.text, &m) && m.is_shared && !m.offset &&
		    strncmp(m.name, name, strlen(name)) == 0)
			w->count += open_file(&w->file[w->count], qemu, &m);
}

static bool is_zero(const unsigned char page[static PAGE])
{
	return !*page && memcmp(page, page + 1, PAGE - 1) == 0;
}

/* A page that the guest has used is left alone, because the guest would have to wait for it again. */
static void drop_new_zeros(struct work *w, const struct guest_file *f, size_t first, size_t count,
			   const unsigned char *resident)
{
	struct iovec runs[STEP_PAGES / 2 + 1];
	size_t nruns = 0, last = SIZE_MAX - 1;
	bool has_data = false;

	for (size_t i = 0; i < count; i++) {
		if (!(resident[i] & 1) || isset(f->seen, first + i))
			continue;
		if (!has_data && pread(f->fd, w->data, count * PAGE, (off_t)(first * PAGE)) != (ssize_t)(count * PAGE))
			return;
		has_data = true;
		if (!is_zero(w->data[i]))
			continue;
		if (i != last + 1)
			runs[nruns++] = (struct iovec){ (void *)(uintptr_t)(f->in_qemu + (first + i) * PAGE), 0 };
		runs[nruns - 1].iov_len += PAGE;
		last = i;
	}
	if (nruns)
		process_madvise(w->process, runs, nruns, MADV_PAGEOUT, 0);
}

/* Without `drops`, it only notes which pages are resident. */
static void pass(struct work *w, struct guest_file *f, bool drops)
{
	unsigned char before[STEP_PAGES], after[STEP_PAGES];
	off_t data;

	for (size_t first = 0; (data = lseek(f->fd, (off_t)(first * PAGE), SEEK_DATA)) >= 0; first += STEP_PAGES) {
		size_t count;

		first = (size_t)data / PAGE / STEP_PAGES * STEP_PAGES;
		count = first < f->pages ? MIN(STEP_PAGES, f->pages - first) : 0;
		if (!count || mincore(f->at + first * PAGE, count * PAGE, before))
			return;
		if (drops)
			drop_new_zeros(w, f, first, count, before);
		if (mincore(f->at + first * PAGE, count * PAGE, after))
			return;
		for (size_t i = 0; i < count; i++)
			if (before[i] & after[i] & 1)
				setbit(f->seen, first + i);
			else if (before[i] & 1)
				f->blocks -= PAGE / DEV_BSIZE;
	}
}

/* What is allocated during a pass counts as growth for the next one.  st_blocks includes the pages in swap. */
static void pass_if_grown(struct work *w, struct guest_file *f, bool drops)
{
	struct stat st;

	if (fstat(f->fd, &st) || (drops && st.st_blocks < f->blocks + GROWTH_MIN / DEV_BSIZE))
		return;
	f->blocks = st.st_blocks;
	pass(w, f, drops);
}

static enum migration migration_now(bool may_end)
{
	enum migration migration;

	pthread_mutex_lock(&state.lock);
	migration = state.migration;
	state.has_thread = migration || !may_end;
	pthread_mutex_unlock(&state.lock);
	return migration;
}

static void follow(struct work *w, pid_t qemu)
{
	bool drops = migration_now(false) != MIGRATION_LEAVES, goes_on;

	w->process = pidfd_open(qemu, 0);
	open_files(w, qemu);
	do {
		goes_on = migration_now(false);
		for (unsigned i = 0; i < w->count; i++)
			pass_if_grown(w, &w->file[i], drops);
		drops = true;
		usleep(w->count ? PERIOD_US : 10 * PERIOD_US);
	} while (goes_on);
	while (w->count)
		close_file(&w->file[--w->count]);
	descriptor_replace(&w->process, -1);
}

static void *run(void *unused)
{
	do {
		struct work *w = mmap(NULL, sizeof(*w), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

		if (w == MAP_FAILED) {
			sleep(1);
			continue;
		}
		follow(w, state.qemu);
		munmap(w, sizeof(*w));
	} while (migration_now(true));
	return NULL;
}

/* If no thread can be started, the next call tries again. */
void zeros_follow(pid_t qemu, enum migration migration)
{
	pthread_t thread;

	pthread_mutex_lock(&state.lock);
	state.migration = migration;
	if (migration && !state.has_thread && getpagesize() == PAGE) {
		state.qemu = qemu;
		state.has_thread = csv_thread_start(&thread, run, NULL) == 0;
		if (state.has_thread)
			pthread_detach(thread);
	}
	pthread_mutex_unlock(&state.lock);
}
