/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/handle.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/lease/lease_rows.h"
#include "lib/base/clock.h"
#include "lib/base/invariant.h"
#include "lib/base/log.h"
#include "lib/shm/shm_rows.h"

#define BUCKETS 1024u
#define ROWS_MAX (1u << 24)

struct csv_handles {
	pthread_mutex_t reserved;
	pthread_mutex_t lock;  /* covers all below */
	struct csv_rows *rows; /* their counter is the last number that was given */
	unsigned count;
	struct csv_list bucket[BUCKETS], by_inode[BUCKETS], by_process[BUCKETS];
};

static thread_local const struct csv_handles *walked; /* by this thread */

/*
 * The table checks a handle when it is added or removed, and after each pass of a loop.  No rule names `lease`: a
 * close changes it without the table's lock, and a handoff may give a share to an idle handle.
 */
const char *csv_handle_violation(const struct csv_handle *h)
{
	bool writes_image = h->writable && h->image;

	if (!h->id || !h->file)
		return "an open handle has a number and a file";
	if (h->writable != ((h->flags & O_ACCMODE) != O_RDONLY))
		return "a handle is writable exactly if it was opened for writing";
	if (h->revoked && !writes_image)
		return "a handoff revokes only write handles of images (H5)";
	if (h->trace_first && !writes_image)
		return "only a write handle of an image reports the first write after a handoff";
	if (h->idle && !h->writable)
		return "only a write handle becomes idle";
	if (h->closing && !h->image)
		return "only the handle of an image is marked as closing";
	if (h->shared && (!writes_image || h->revoked || h->idle || h->view))
		return "a shared handle writes an image directly, and takes no part in handoffs (H11)";
	if (h->view && !h->view_node)
		return "only a handle that was opened as a view has one";
	return NULL;
}

/* Groups begin at round numbers, so the low bits of an inode's number are a poor hash. */
static struct csv_list *inode_chain(struct csv_handles *t, uint64_t ino)
{
	return &t->by_inode[(ino * 0x9e3779b97f4a7c15ull >> 32) % BUCKETS];
}

/* A close gives the lease up without the table's lock, and is repeated after a crash.  So it leaves the row as it is.
 */
static void remember(struct csv_handles *t, struct csv_handle *h)
{
	struct csv_handle_row row = { 0 };

	if (h->closing)
		return;
#define COPY_VALUE(member) row.h.member = h->member;
#define COPY_ARRAY(member) memcpy(row.h.member, h->member, sizeof(h->member));
	CSV_HANDLE_SURVIVORS(COPY_VALUE, COPY_ARRAY)
	row.lease = h->lease ? CSV_LEASE_UNNUMBERED : 0;
	csv_rows_put(t->rows, &h->row, &row, sizeof(row));
}

enum csv_err csv_handles_new(struct csv_handles **out)
{
	struct csv_handles *t = calloc(1, sizeof(*t));

	if (!t || csv_rows_open("handles", sizeof(struct csv_handle_row), ROWS_MAX, &t->rows)) {
		free(t);
		return CSV_NOMEM;
	}
	pthread_mutex_init(&t->reserved, NULL);
	pthread_mutex_init(&t->lock, NULL);
	for (unsigned i = 0; i < BUCKETS; i++) {
		csv_list_init(&t->bucket[i]);
		csv_list_init(&t->by_inode[i]);
		csv_list_init(&t->by_process[i]);
	}
	*out = t;
	return CSV_OK;
}

void csv_handles_free(struct csv_handles *t)
{
	if (!t)
		return;
	csv_rows_close(t->rows);
	pthread_mutex_destroy(&t->reserved);
	pthread_mutex_destroy(&t->lock);
	free(t);
}

void csv_handle_add(struct csv_handles *t, struct csv_handle *h)
{
	pthread_mutex_lock(&t->lock);
	if (!h->id)
		h->id = ++*csv_rows_counter(t->rows);
	CSV_ASSERT_NO(csv_handle_violation(h));
	remember(t, h);
	t->count++;
	csv_list_push_back(&t->bucket[h->id % BUCKETS], &h->link);
	csv_list_push_back(inode_chain(t, h->ref.ino), &h->by_inode);
	csv_list_push_back(&t->by_process[h->pid % BUCKETS], &h->by_process);
	pthread_mutex_unlock(&t->lock);
}

struct csv_rows *csv_handle_rows(struct csv_handles *t)
{
	return t->rows;
}

bool csv_handle_reserve(struct csv_handles *t, struct csv_iref image, bool of_view)
{
	bool rival = false;

	pthread_mutex_lock(&t->reserved);
	csv_handle_each_of_inode(h, t, image.ino)
		rival |= h->writable && !h->revoked && (h->view_node != 0) != of_view;
	if (rival)
		csv_handle_unreserve(t);
	return !rival;
}

void csv_handle_unreserve(struct csv_handles *t)
{
	pthread_mutex_unlock(&t->reserved);
}

static struct csv_handle *find_locked(struct csv_handles *t, uint64_t id)
{
	struct csv_list *head = &t->bucket[id % BUCKETS];

	csv_list_each(struct csv_handle, h, head, link) {
		if (h->id == id)
			return h;
	}
	return NULL;
}

struct csv_handle *csv_handle_find(struct csv_handles *t, uint64_t id)
{
	struct csv_handle *found;

	pthread_mutex_lock(&t->lock);
	found = find_locked(t, id);
	pthread_mutex_unlock(&t->lock);
	return found;
}

struct csv_iref csv_handle_ref(struct csv_handles *t, const struct csv_handle *h)
{
	struct csv_iref ref;

	if (!h->view_node)
		return h->ref;
	pthread_mutex_lock(&t->lock);
	ref = h->ref;
	pthread_mutex_unlock(&t->lock);
	return ref;
}

void csv_handle_del(struct csv_handles *t, struct csv_handle *h)
{
	pthread_mutex_lock(&t->lock);
	CSV_ASSERT_NO(csv_handle_violation(h));
	csv_rows_del(t->rows, &h->row);
	csv_list_del(&h->link);
	csv_list_del(&h->by_inode);
	csv_list_del(&h->by_process);
	t->count--;
	pthread_mutex_unlock(&t->lock);
}

unsigned csv_handle_count(struct csv_handles *t)
{
	unsigned n;

	pthread_mutex_lock(&t->lock);
	n = t->count;
	pthread_mutex_unlock(&t->lock);
	return n;
}

struct csv_handle_walk csv_handle_walk_begin(struct csv_handles *t, enum csv_handle_set set, uint64_t key)
{
	struct csv_handle_walk w = { .t = t, .set = set, .key = key };

	if (set == CSV_HANDLES_ALL)
		w.chain = t->bucket;
	else
		w.chain = set == CSV_HANDLES_OF_INODE ? inode_chain(t, key) : &t->by_process[key % BUCKETS];
	w.last_chain = set == CSV_HANDLES_ALL ? &t->bucket[BUCKETS - 1] : w.chain;
	pthread_mutex_lock(&t->lock);
	walked = t;
	w.next = w.chain->next;
	return w;
}

struct csv_handle_walk csv_handle_walk_one(struct csv_handles *t, struct csv_handle *h)
{
	pthread_mutex_lock(&t->lock);
	walked = t;
	return (struct csv_handle_walk){ .t = t, .current = h, .ino = h->ref.ino };
}

/* The body may have moved the handle to another inode, as a checkpoint does. */
static void leave_current(struct csv_handle_walk *w)
{
	struct csv_handle *h = w->current;

	if (!h)
		return;
	w->current = NULL;
	CSV_ASSERT_NO(csv_handle_violation(h));
	remember(w->t, h);
	if (h->ref.ino == w->ino)
		return;
	csv_list_del(&h->by_inode);
	csv_list_push_back(inode_chain(w->t, h->ref.ino), &h->by_inode);
}

/* NULL: the handle only shares its chain with those of the walk. */
static struct csv_handle *wanted(const struct csv_handle_walk *w, struct csv_list *link)
{
	struct csv_handle *h;

	if (w->set == CSV_HANDLES_ALL)
		return csv_list_entry(link, struct csv_handle, link);
	if (w->set == CSV_HANDLES_OF_INODE) {
		h = csv_list_entry(link, struct csv_handle, by_inode);
		return h->ref.ino == w->key ? h : NULL;
	}
	h = csv_list_entry(link, struct csv_handle, by_process);
	return h->pid == w->key ? h : NULL;
}

struct csv_handle *csv_handle_walk_next(struct csv_handle_walk *w)
{
	leave_current(w);
	while (!w->current) {
		if (w->next != w->chain)
			w->current = wanted(w, w->next);
		else if (w->chain != w->last_chain)
			w->next = ++w->chain;
		else
			return NULL;
		w->next = w->next->next;
	}
	w->ino = w->current->ref.ino;
	return w->current;
}

void csv_handle_walk_end(struct csv_handle_walk *w)
{
	leave_current(w);
	walked = NULL;
	pthread_mutex_unlock(&w->t->lock);
}

bool csv_handles_are_locked(const struct csv_handles *t)
{
	return walked == t;
}

uint64_t csv_handle_wall_ns(uint64_t mono_ns)
{
	return csv_clock_ns(CLOCK_REALTIME) - (csv_mono_ns() - mono_ns);
}

void csv_handle_note_flush(struct csv_handle *h)
{
	h->flushed_ns = csv_mono_ns();
}

bool csv_handle_may_be_closed(struct csv_handles *t, uint64_t id, unsigned ms)
{
	struct csv_handle *h;
	bool yes;

	pthread_mutex_lock(&t->lock);
	h = find_locked(t, id);
	yes = !h || (h->flushed_ns && csv_mono_ns() < h->flushed_ns + ms * 1000000ull);
	pthread_mutex_unlock(&t->lock);
	return yes;
}

bool csv_handle_note_io(struct csv_handle *h)
{
	uint64_t ns;

	if (!h->image || !h->writable)
		return false;
	ns = csv_mono_ns();
	atomic_store_explicit(&h->last_io_ns, ns, memory_order_relaxed);
	if (!atomic_load_explicit(&h->trace_first, memory_order_relaxed) || !atomic_exchange(&h->trace_first, false))
		return false;
	csv_info("image %llu: first I/O after the handoff at %llu ns", (unsigned long long)h->ref.ino,
		 (unsigned long long)csv_handle_wall_ns(ns));
	return true;
}
