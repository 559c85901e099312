/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The copies of unflushed writes. */
#include "lib/bdev/keep_store.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "lib/bdev/iov.h"
#include "lib/shm/shm.h"

#define SECTOR 512u
#define ALIGNMENT 65536u		    /* the largest page size */
#define WORD_BYTES ((size_t)64 * KEEP_PAGE) /* the pages of one word of `taken` */
#define RELEASE_WORDS 128u		    /* for each tick, because writes wait meanwhile */
#define SHARE_PROBES 16u
#define SEND_BYTES (1u << 20) /* size of the buffer in which neighbouring copies are joined for sending */

/* A successor uses only `number`, `seq` and `valid`. */
struct keep_page {
	struct csv_list link;	/* by_age, or the list of a staged write */
	struct keep_page *next; /* in its hash chain */
	uint64_t number;	/* offset on the LUN / KEEP_PAGE */
	uint64_t seq;		/* of the last write to it */
	_Atomic unsigned valid; /* one bit for each sector that it holds; 0 while it is unused */
	unsigned share;		/* index of the entry that counts it while it is in use */
};

/* ---- pages ---------------------------------------------------------------------------------- */

static unsigned char *data_of(const struct keep_store *s, const struct keep_page *p)
{
	return s->data + (size_t)(p - s->pages) * KEEP_PAGE;
}

static struct keep_page **chain_of(const struct keep_store *s, uint64_t number)
{
	return &s->hash[(number * 0x9e3779b97f4a7c15ull >> 32) * s->room >> 32];
}

/* keep_store_may_have() reads the first link of a chain without the lock. */
static void set_link(struct keep_page **link, struct keep_page *p)
{
	__atomic_store_n(link, p, __ATOMIC_RELEASE);
}

/* The link that points to this page, or the end of its chain. */
static struct keep_page **link_to(const struct keep_store *s, uint64_t number)
{
	struct keep_page **at = chain_of(s, number);

	while (*at && (*at)->number != number)
		at = &(*at)->next;
	return at;
}

static void set_valid(struct keep_page *p, unsigned valid)
{
	CSV_CRASH_POINT();
	atomic_store_explicit(&p->valid, valid, memory_order_release);
	atomic_signal_fence(memory_order_seq_cst); /* before the page's next use */
	CSV_CRASH_POINT();
}

static struct keep_page *take_page(struct keep_store *s, size_t index)
{
	CSV_ASSERT(index <= s->room);
	s->taken[index / 64] |= 1ull << index % 64;
	s->ticks_left[index / 64] = KEEP_UNUSED_TICKS;
	if (s->notes->words <= index / 64)
		s->notes->words = index / 64 + 1; /* C3: before the page is valid */
	return &s->pages[index];
}

/* The lowest one.  So a large write gets neighbours, in whatever order small ones have freed them. */
static struct keep_page *unused_page(struct keep_store *s)
{
	while (s->full_words < s->room / 64 && s->taken[s->full_words] == UINT64_MAX)
		s->full_words++;
	CSV_ASSERT(s->taken[s->full_words] != UINT64_MAX);
	return take_page(s, s->full_words * 64 + (size_t)__builtin_ctzll(~s->taken[s->full_words]));
}

static void free_page(struct keep_store *s, const struct keep_page *p)
{
	size_t index = (size_t)(p - s->pages);

	s->taken[index / 64] &= ~(1ull << index % 64);
	s->full_words = MIN(s->full_words, index / 64);
}

static void drop_page(struct keep_store *s, struct keep_page *p)
{
	set_valid(p, 0);
	set_link(link_to(s, p->number), p->next);
	csv_list_del(&p->link);
	free_page(s, p);
	CSV_ASSERT(s->shares[p->share].used > 0);
	s->shares[p->share].used--;
	s->used--;
}

/* It drops an older page of the same place.  Their chain is never empty meanwhile. */
static void add_page(struct keep_store *s, struct keep_page *p, unsigned share)
{
	struct keep_page **link = link_to(s, p->number), *old = *link;

	p->next = old ? old->next : NULL;
	set_link(old ? &old->next : link, p);
	if (old)
		drop_page(s, old);
	CSV_ASSERT(s->used < s->room);
	csv_list_push_back(&s->by_age, &p->link);
	p->share = share;
	s->shares[share].used++;
	s->used++;
}

/* The sectors of a page that lie in [off, off + len), as bits. */
static unsigned sectors_in(uint64_t number, uint64_t off, uint64_t len)
{
	uint64_t start = number * KEEP_PAGE, end = start + KEEP_PAGE;
	uint64_t from = off > start ? off : start, to = off + len < end ? off + len : end;

	return from < to ? ((1u << (to - from) / SECTOR) - 1) << (from - start) / SECTOR : 0;
}

/* Takes the first run of sectors out of *bits, which is not 0.  Returns its length; *at: its offset in the page. */
static size_t next_run(unsigned *bits, size_t *at)
{
	unsigned first = (unsigned)__builtin_ctz(*bits), n = (unsigned)__builtin_ctz(~(*bits >> first));

	*bits &= ~(((1u << n) - 1) << first);
	*at = (size_t)first * SECTOR;
	return (size_t)n * SECTOR;
}

/* ---- the store ------------------------------------------------------------------------------ */

static size_t aligned(size_t size)
{
	return (size + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
}

/* The pool has one page more than `room`, for put_page(). */
static size_t pool_words(const struct keep_store *s)
{
	return s->room / 64 + 1;
}

static size_t index_size(const struct keep_store *s)
{
	return aligned(pool_words(s) * 64 * sizeof(struct keep_page));
}

static size_t region_size(const struct keep_store *s)
{
	return index_size(s) + pool_words(s) * WORD_BYTES;
}

/* A crash in put_page() can leave two pages for one place. */
static void inherit_pages(struct keep_store *s)
{
	size_t words = s->notes->words;

	CSV_ASSERT(words <= pool_words(s));
	memset(s->ticks_left, KEEP_UNUSED_TICKS, words);
	for (size_t i = 0; i < words * 64; i++) {
		struct keep_page *p = &s->pages[i];
		struct keep_page *twin = p->valid ? *link_to(s, p->number) : NULL;

		if (twin && twin->seq >= p->seq)
			set_valid(p, 0);
		if (p->valid)
			add_page(s, take_page(s, i), 0);
	}
	csv_list_each(struct keep_page, page, &s->by_age, link)
		page->seq = 1;
}

enum csv_err keep_store_init(struct keep_store *s, size_t bytes, bool inherit)
{
	*s = (struct keep_store){ .notes = csv_shm_map("kept-notes", sizeof(*s->notes), NULL) };
	if (!s->notes)
		return CSV_NOMEM;
	if (!s->notes->room)
		s->notes->room = bytes / KEEP_PAGE;
	s->room = s->notes->room;
	csv_list_init(&s->by_age);
	s->pages = csv_shm_map("kept", region_size(s), NULL);
	s->hash = calloc(s->room, sizeof(struct keep_page *));
	s->taken = calloc(pool_words(s), sizeof(*s->taken));
	s->ticks_left = calloc(pool_words(s), sizeof(*s->ticks_left));
	s->shares = calloc(KEEP_SHARES, sizeof(*s->shares));
	if (!s->pages || !s->hash || !s->taken || !s->ticks_left || !s->shares) {
		keep_store_destroy(s);
		return CSV_NOMEM;
	}
	s->data = (unsigned char *)s->pages + index_size(s);
	if (inherit) {
		inherit_pages(s);
		return CSV_OK;
	}
	csv_shm_clear(s->pages, region_size(s));
	s->notes->words = 0;
	s->notes->unconfirmed = s->notes->lost = false;
	return CSV_OK;
}

void keep_store_destroy(struct keep_store *s)
{
	csv_shm_unmap(s->pages, region_size(s));
	csv_shm_unmap(s->notes, sizeof(*s->notes));
	free(s->hash);
	free(s->taken);
	free(s->ticks_left);
	free(s->shares);
}

/* Writes take the lowest free pages, so the memory that a burst has needed falls out of use even on a busy mount. */
void keep_store_tick(struct keep_store *s)
{
	size_t before = s->notes->words, words = 0, released = 0, index_used;

	for (size_t i = 0; i < before; i++) {
		if (!s->taken[i] && s->ticks_left[i] > 1) {
			s->ticks_left[i]--;
		} else if (!s->taken[i] && s->ticks_left[i] && released++ < RELEASE_WORDS) {
			csv_shm_clear(s->data + i * WORD_BYTES, WORD_BYTES);
			s->ticks_left[i] = 0;
		}
		CSV_ASSERT(s->ticks_left[i] || !s->taken[i]);
		if (s->ticks_left[i])
			words = i + 1;
	}
	index_used = aligned(words * 64 * sizeof(struct keep_page));
	if (words < before && index_used < index_size(s))
		csv_shm_clear((char *)s->pages + index_used, index_size(s) - index_used);
	s->notes->words = words;
}

struct keep_share *keep_store_share(struct keep_store *s, uint64_t owner)
{
	size_t first = 1 + (owner * 0x9e3779b97f4a7c15ull >> 32) % (KEEP_SHARES - SHARE_PROBES);
	struct keep_share *vacant = NULL;

	if (!owner)
		return s->shares;
	for (struct keep_share *share = s->shares + first; share < s->shares + first + SHARE_PROBES; share++) {
		if (share->owner == owner)
			return share;
		if (!vacant && !share->used && !share->reserved)
			vacant = share;
	}
	if (!vacant)
		return &s->shares[first];
	vacant->owner = owner;
	return vacant;
}

/* ---- requests ------------------------------------------------------------------------------- */

static size_t pages_in(uint64_t off, uint64_t len)
{
	return len ? (size_t)((off + len - 1) / KEEP_PAGE - off / KEEP_PAGE + 1) : 0;
}

size_t keep_store_need(const struct csv_io *write)
{
	return pages_in(write->off, write->len);
}

/* Where the page holds its part of the write. */
static struct iovec part_in(const struct keep_store *s, const struct keep_page *p, const struct csv_io *write)
{
	unsigned bits = sectors_in(p->number, write->off, write->len);
	size_t at, len = next_run(&bits, &at);

	return (struct iovec){ data_of(s, p) + at, len };
}

static void fill_page(const struct keep_store *s, const struct keep_page *p, const struct csv_io *write)
{
	struct iovec part = part_in(s, p, write);

	csv_iov_gather(write->iov, write->niov, MAX(p->number * KEEP_PAGE, write->off) - write->off, part.iov_base,
		       part.iov_len);
}

void keep_store_stage(struct keep_store *s, const struct csv_io *write, struct csv_list *staged)
{
	for (size_t i = 0; i < pages_in(write->off, write->len); i++, s->staged++) {
		struct keep_page *p = unused_page(s);

		p->number = write->off / KEEP_PAGE + i;
		csv_list_push_back(staged, &p->link);
	}
}

int keep_store_fill(const struct keep_store *s, const struct csv_io *write, struct csv_list *staged, struct iovec *copy)
{
	const struct iovec *from = write->iov;
	int nfrom = write->niov, n = 0;
	uint64_t off = 0;

	csv_list_each(struct keep_page, p, staged, link) {
		struct iovec part = part_in(s, p, write);

		__builtin_prefetch(chain_of(s, p->number), 1); /* for the put, which holds the lock */
		if (n && (char *)copy[n - 1].iov_base + copy[n - 1].iov_len == part.iov_base)
			copy[n - 1].iov_len += part.iov_len;
		else
			copy[n++] = part;
	}
	for (int i = 0; i < n; off += copy[i++].iov_len) {
		csv_iov_skip(&from, &nfrom, &off);
		csv_iov_gather(from, nfrom, off, copy[i].iov_base, copy[i].iov_len);
	}
	return n;
}

static struct keep_page *next_staged(struct keep_store *s, struct csv_list *staged)
{
	struct keep_page *p;

	if (!staged || csv_list_empty(staged))
		return NULL;
	p = csv_list_entry(staged->next, struct keep_page, link);
	csv_list_del(&p->link);
	s->staged--;
	return p;
}

void keep_store_unstage(struct keep_store *s, struct csv_list *staged)
{
	for (struct keep_page *p; (p = next_staged(s, staged));)
		free_page(s, p);
}

/* C3: a sector's copy is never overwritten.  Another page takes its page's place when it is complete. */
static void put_page(struct keep_store *s, uint64_t number, const struct csv_io *write, uint64_t seq, unsigned share,
		     struct keep_page *filled)
{
	struct keep_page *old = *link_to(s, number), *p = filled;
	unsigned had = old ? old->valid : 0, bits = sectors_in(number, write->off, write->len);

	if (!filled) {
		p = old && (!(had & bits) || CSV_BUG(C3_COPY_IN_PLACE)) ? old : unused_page(s);
		p->number = number;
		fill_page(s, p, write);
	}
	CSV_ASSERT(p->number == number);
	for (unsigned others = p == old ? 0 : had & ~bits; others;) {
		size_t at, len = next_run(&others, &at);

		memcpy(data_of(s, p) + at, data_of(s, old) + at, len);
	}
	p->seq = seq;
	set_valid(p, had | bits);
	if (p == old) {
		csv_list_del(&p->link);
		csv_list_push_back(&s->by_age, &p->link);
		return;
	}
	add_page(s, p, share);
}

void keep_store_put(struct keep_store *s, const struct csv_io *write, uint64_t seq, struct csv_list *staged)
{
	unsigned share = (unsigned)(keep_store_share(s, write->owner) - s->shares);

	for (size_t i = 0; i < pages_in(write->off, write->len); i++)
		put_page(s, write->off / KEEP_PAGE + i, write, seq, share, next_staged(s, staged));
}

bool keep_store_may_have(const struct keep_store *s, const struct csv_io *read)
{
	for (size_t i = 0; i < pages_in(read->off, read->len); i++)
		if (__atomic_load_n(chain_of(s, read->off / KEEP_PAGE + i), __ATOMIC_ACQUIRE))
			return true;
	return false;
}

void keep_store_overlay(const struct keep_store *s, const struct csv_io *read)
{
	for (size_t i = 0; s->used && i < pages_in(read->off, read->len); i++) {
		const struct keep_page *p = *link_to(s, read->off / KEEP_PAGE + i);
		unsigned bits = p ? p->valid & sectors_in(p->number, read->off, read->len) : 0;

		while (bits) {
			size_t at, len = next_run(&bits, &at);

			csv_iov_scatter(read->iov, read->niov, p->number * KEEP_PAGE + at - read->off,
					data_of(s, p) + at, len);
		}
	}
}

static void drop_sectors(struct keep_store *s, struct keep_page *p, uint64_t off, uint64_t len)
{
	set_valid(p, p->valid & ~sectors_in(p->number, off, len));
	if (!p->valid)
		drop_page(s, p);
}

void keep_store_drop_range(struct keep_store *s, uint64_t off, uint64_t len)
{
	/* A discard can span terabytes, so walk whichever is shorter. */
	if (pages_in(off, len) > s->used) {
		csv_list_each_safe(struct keep_page, page, &s->by_age, link)
			drop_sectors(s, page, off, len);
		return;
	}
	for (size_t i = 0; i < pages_in(off, len); i++) {
		struct keep_page *p = *link_to(s, off / KEEP_PAGE + i);

		if (p)
			drop_sectors(s, p, off, len);
	}
}

void keep_store_drop_until(struct keep_store *s, uint64_t seq)
{
	csv_list_drain(struct keep_page, p, &s->by_age, link) {
		if (p->seq > seq)
			break;
		drop_page(s, p);
	}
}

/* ---- sending again -------------------------------------------------------------------------- */

/* Sends as many pages from *pos on as fit into `buf`, all at once: no two of them overlap. */
static enum csv_err send_some(const struct keep_store *s, struct csv_bdev *dev, const struct csv_list **pos,
			      unsigned char *buf, size_t *filled)
{
	struct csv_bdev_batch *batch;
	enum csv_err err = csv_bdev_batch_begin(dev, &batch);
	size_t pending = 0; /* bytes at the end of buf that form one write, which ends at `end` on the LUN */
	uint64_t end = 0;

	*filled = 0;
	if (err != CSV_OK)
		return err;
	for (; *pos != &s->by_age && *filled + KEEP_PAGE <= SEND_BYTES; *pos = (*pos)->next) {
		const struct keep_page *p = csv_list_entry((uintptr_t)*pos, struct keep_page, link);

		for (unsigned bits = p->valid; bits;) {
			size_t at, len = next_run(&bits, &at);

			if (pending && p->number * KEEP_PAGE + at != end) {
				csv_bdev_batch_write(batch, end - pending, buf + *filled - pending, pending, 0);
				pending = 0;
			}
			memcpy(buf + *filled, data_of(s, p) + at, len);
			*filled += len;
			pending += len;
			end = p->number * KEEP_PAGE + at + len;
		}
	}
	csv_bdev_batch_write(batch, end - pending, buf + *filled - pending, pending, 0);
	return csv_bdev_batch_wait(batch);
}

enum csv_err keep_store_send(const struct keep_store *s, struct csv_bdev *dev, const struct csv_bdev *owner,
			     uint64_t *bytes)
{
	const struct csv_list *pos = s->by_age.next;
	unsigned char *buf = aligned_alloc(KEEP_PAGE, SEND_BYTES);
	enum csv_err err = buf ? CSV_OK : CSV_NOMEM;

	*bytes = 0;
	while (err == CSV_OK && pos != &s->by_age) {
		size_t filled = 0;

		err = csv_bdev_stopped(owner) ? CSV_WITHDRAWN : send_some(s, dev, &pos, buf, &filled);
		*bytes += err == CSV_OK ? filled : 0;
	}
	free(buf);
	return err;
}
