/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Slots never run out, because waiting requests must not keep out the one that would release them (U2).  A slot takes
 * only the pages that its largest request has touched.  The free slots are a stack, so that few of them are in use.
 */
#include "fs/fuse/slot.h"

#include <assert.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <stddef.h>
#include <sys/mman.h>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(address, size) ((void)0)
#define ASAN_UNPOISON_MEMORY_REGION(address, size) ((void)0)
#endif

#define PAGE 4096u
#define HEADERS (sizeof(struct fuse_in_header) + sizeof(struct fuse_write_in))
static_assert(sizeof(struct fuse_read_in) == sizeof(struct fuse_write_in), "READ and WRITE have equal headers");

struct fuse_slot {
	char state[SLOT_STATE_MAX];
	struct fuse_slot *next;
	char padding[PAGE - (SLOT_STATE_MAX + sizeof(struct fuse_slot *) + HEADERS) % PAGE];
	char message[HEADERS + SLOT_DATA_MAX + PAGE];
};
static_assert((offsetof(struct fuse_slot, message) + HEADERS) % PAGE == 0, "O_DIRECT can use the data in place");

static struct {
	pthread_mutex_t lock;
	struct fuse_slot *top;
	unsigned count;
	unsigned unused; /* the lowest count since the last trim */
} spare = { .lock = PTHREAD_MUTEX_INITIALIZER };

struct fuse_slot *slot_get(void)
{
	struct fuse_slot *slot;

	pthread_mutex_lock(&spare.lock);
	slot = spare.top;
	if (slot) {
		spare.top = slot->next;
		if (--spare.count < spare.unused)
			spare.unused = spare.count;
	}
	pthread_mutex_unlock(&spare.lock);
	if (slot) {
		ASAN_UNPOISON_MEMORY_REGION(slot->state, sizeof(slot->state));
		return slot;
	}
	slot = mmap(NULL, sizeof(*slot), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (slot == MAP_FAILED)
		return NULL;
	madvise(slot, sizeof(*slot), MADV_NOHUGEPAGE); /* or a 4 KiB request would take a megabyte */
	return slot;
}

void slot_put(struct fuse_slot *slot)
{
	if (!slot)
		return;
	ASAN_POISON_MEMORY_REGION(slot->state, sizeof(slot->state));
	pthread_mutex_lock(&spare.lock);
	slot->next = spare.top;
	spare.top = slot;
	spare.count++;
	pthread_mutex_unlock(&spare.lock);
}

void slots_trim(void)
{
	struct fuse_slot **cut = &spare.top, *slot;
	unsigned keep;

	pthread_mutex_lock(&spare.lock);
	keep = spare.count - spare.unused;
	if (keep == 0 && spare.count > 0)
		keep = 1; /* for the next request */
	spare.count = spare.unused = keep;
	while (keep-- > 0)
		cut = &(*cut)->next;
	slot = *cut;
	*cut = NULL;
	pthread_mutex_unlock(&spare.lock);
	while (slot) {
		struct fuse_slot *next = slot->next;

		ASAN_UNPOISON_MEMORY_REGION(slot->state, sizeof(slot->state));
		munmap(slot, sizeof(*slot));
		slot = next;
	}
}

void *slot_state(struct fuse_slot *slot)
{
	return slot->state;
}

void *slot_message(struct fuse_slot *slot)
{
	return slot->message;
}

void *slot_data(struct fuse_slot *slot)
{
	return slot->message + HEADERS;
}
