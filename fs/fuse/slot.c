/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * There are far more slots than requests, because waiting requests must not keep out the one that would release them
 * (U2).  The free slots are stacks, so that few of them take memory.
 *
 * The kernel cannot fault a page in for a process that has been killed, and then fails the request that it was copying
 * with EIO (fuse_copy_fill() in Linux).  So requests are read into `whole` slots, of which every page is mapped.  A
 * short message then moves to a `sparse` slot, which takes only the pages that it has touched.  A long READ stays, or
 * both kinds of slots would grow to the depth of the queue.
 */
#include "fs/fuse/slot.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>

#include "lib/shm/shm.h"

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(address, size) ((void)0)
#define ASAN_UNPOISON_MEMORY_REGION(address, size) ((void)0)
#endif

#define PAGE 4096u
#define HEADERS (sizeof(struct fuse_in_header) + sizeof(struct fuse_write_in))
static_assert(sizeof(struct fuse_read_in) == sizeof(struct fuse_write_in), "READ and WRITE have equal headers");

#define SLOTS_MAX 65536u
#define STRIDE (SLOT_DATA_MAX + 65536u) /* a multiple of every page size */
#define SHORT_MAX (HEADERS + 32768u)
#define WHOLE_MAX 64u /* with more of them in use, long messages move too */

struct fuse_slot {
	char state[SLOT_STATE_MAX];
	struct slot_history history;
	char padding[PAGE - (SLOT_STATE_MAX + sizeof(struct slot_history) + HEADERS) % PAGE];
	struct fuse_in_header message; /* its length is 0 in a free slot */
	char rest[sizeof(struct fuse_write_in) + SLOT_DATA_MAX + PAGE];
};
static_assert((offsetof(struct fuse_slot, message) + HEADERS) % PAGE == 0, "O_DIRECT can use the data in place");
static_assert(sizeof(struct fuse_slot) <= STRIDE, "slots do not overlap");

struct stack {
	unsigned count;
	unsigned unused; /* the lowest count since the last trim */
	uint16_t number[SLOTS_MAX];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct stack whole, sparse, empty;
static bool is_whole[SLOTS_MAX];
static _Atomic unsigned whole_in_use;
static char *region;
static uint32_t *ever_used; /* shared: the number of slots that have had a request */

static struct fuse_slot *slot_at(unsigned number)
{
	return (struct fuse_slot *)(void *)(region + (size_t)number * STRIDE);
}

static unsigned number_of(const struct fuse_slot *slot)
{
	return (unsigned)(((const char *)slot - region) / STRIDE);
}

static void push(struct stack *s, struct fuse_slot *slot)
{
	pthread_mutex_lock(&lock);
	s->number[s->count++] = (uint16_t)number_of(slot);
	pthread_mutex_unlock(&lock);
}

static struct fuse_slot *pop(struct stack *s)
{
	struct fuse_slot *slot = NULL;

	pthread_mutex_lock(&lock);
	if (s->count)
		slot = slot_at(s->number[--s->count]);
	else if (s == &empty && *ever_used < SLOTS_MAX)
		slot = slot_at((*ever_used)++);
	if (s->count < s->unused)
		s->unused = s->count;
	pthread_mutex_unlock(&lock);
	if (slot)
		ASAN_UNPOISON_MEMORY_REGION(slot->state, sizeof(slot->state));
	return slot;
}

static void make_empty(struct fuse_slot *slot)
{
	is_whole[number_of(slot)] = false;
	csv_shm_clear(slot, STRIDE);
	push(&empty, slot);
}

enum csv_err slots_open(void)
{
	ever_used = csv_shm_map("request count", sizeof(*ever_used), NULL);
	region = csv_shm_map("requests", (size_t)SLOTS_MAX * STRIDE, NULL);
	if (!ever_used || !region)
		return CSV_NOMEM;
	if (*ever_used > SLOTS_MAX)
		return CSV_DAMAGED;
	for (unsigned number = *ever_used; number-- > 0;)
		if (!slot_at(number)->message.len)
			make_empty(slot_at(number));
	return CSV_OK;
}

void slots_each(void (*fn)(void *arg, struct fuse_slot *slot), void *arg)
{
	bool is_empty[SLOTS_MAX] = { 0 }; /* reading one of these would give it a page */
	unsigned count;

	pthread_mutex_lock(&lock);
	count = *ever_used;
	for (unsigned i = 0; i < empty.count; i++)
		is_empty[empty.number[i]] = true;
	pthread_mutex_unlock(&lock);
	for (unsigned number = 0; number < count; number++)
		if (!is_empty[number] && slot_at(number)->message.len)
			fn(arg, slot_at(number));
}

/* The slot that has been unused for longest, if it has been since the last trim.  One stays for the next request. */
static struct fuse_slot *take_unused(struct stack *s)
{
	struct fuse_slot *slot = NULL;

	pthread_mutex_lock(&lock);
	if (s->unused && s->count > 1) {
		slot = slot_at(s->number[--s->unused]);
		s->count--;
		memmove(&s->number[s->unused], &s->number[s->unused + 1],
			(s->count - s->unused) * sizeof(s->number[0]));
	} else {
		s->unused = s->count;
	}
	pthread_mutex_unlock(&lock);
	return slot;
}

void slots_trim(void)
{
	for (struct fuse_slot *slot; (slot = take_unused(&whole));)
		make_empty(slot);
	for (struct fuse_slot *slot; (slot = take_unused(&sparse));)
		make_empty(slot);
}

struct fuse_slot *slot_get(void)
{
	struct fuse_slot *slot = pop(&whole);

	if (!slot && (slot = pop(&empty))) {
		madvise(slot, sizeof(*slot), MADV_POPULATE_WRITE);
		is_whole[number_of(slot)] = true;
	}
	whole_in_use += slot != NULL;
	return slot;
}

/* The length comes last, because it says that the message is there. */
struct fuse_slot *slot_with(const struct fuse_in_header *message)
{
	const size_t skip = sizeof(message->len);
	struct fuse_slot *slot = pop(&sparse);

	if (!slot && !(slot = pop(&empty)))
		return NULL;
	memcpy((char *)slot + offsetof(struct fuse_slot, message) + skip, (const char *)message + skip,
	       message->len - skip);
	atomic_signal_fence(memory_order_release);
	slot->message.len = message->len;
	atomic_signal_fence(memory_order_seq_cst);
	return slot;
}

struct fuse_slot *slot_received(struct fuse_slot *slot)
{
	const struct fuse_read_in *in = (const void *)slot->rest;
	size_t needed = slot->message.opcode == FUSE_READ ? HEADERS + in->size : slot->message.len;
	bool moves = needed <= SHORT_MAX || whole_in_use > WHOLE_MAX;
	struct fuse_slot *copy = moves ? slot_with(&slot->message) : NULL;

	if (!copy)
		return slot;
	slot_put(slot);
	return copy;
}

void slot_put(struct fuse_slot *slot)
{
	if (!slot)
		return;
	slot->message.len = 0;
	atomic_signal_fence(memory_order_seq_cst);
	memset(&slot->history, 0, offsetof(struct slot_history, alone));
	atomic_store_explicit(&slot->history.alone, false, memory_order_relaxed);
	ASAN_POISON_MEMORY_REGION(slot->state, sizeof(slot->state));
	whole_in_use -= is_whole[number_of(slot)];
	push(is_whole[number_of(slot)] ? &whole : &sparse, slot);
}

void *slot_state(struct fuse_slot *slot)
{
	return slot->state;
}

struct slot_history *slot_history(struct fuse_slot *slot)
{
	return &slot->history;
}

struct fuse_in_header *slot_message(struct fuse_slot *slot)
{
	return &slot->message;
}

void *slot_data(struct fuse_slot *slot)
{
	return slot->rest + sizeof(struct fuse_write_in);
}
