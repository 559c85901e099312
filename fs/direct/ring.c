/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/ring.h"

#include <endian.h>
#include <linux/virtio_ring.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/bug.h"
#include "lib/base/log.h"

static uint16_t load(const uint16_t *at)
{
	return le16toh(__atomic_load_n(at, __ATOMIC_SEQ_CST));
}

static void store(const struct ring *r, uint16_t *at, uint16_t value)
{
	__atomic_store_n(at, htole16(value), __ATOMIC_SEQ_CST);
	guest_wrote(r->guest, at, sizeof(*at));
}

/* Each ring ends with the index at which its writer wants to hear from the other side. */
static size_t used_bytes(unsigned size)
{
	return sizeof(struct vring_used) + size * sizeof(struct vring_used_elem) + sizeof(uint16_t);
}

enum csv_err ring_init(struct ring *r, const struct guest *g, const struct csv_queue_ring *ask, uint32_t flags)
{
	size_t size = ask->size;

	if (!size || size > CSV_QUEUE_SIZE_MAX || size & (size - 1) || ask->abandoned > UINT16_MAX)
		return CSV_INVAL;
	*r = (struct ring){
		.guest = g,
		.descriptors = guest_find_whole(g, ask->descriptors, size * sizeof(struct vring_desc), 16),
		.available = guest_find_whole(g, ask->available, sizeof(struct vring_avail) + (size + 1) * 2, 2),
		.used = guest_find_whole(g, ask->used, used_bytes(ask->size), 4),
		.size = (uint16_t)size,
		.abandoned = (uint16_t)ask->abandoned,
		.event_index = flags & CSV_QUEUE_EVENT_INDEX,
		.is_partial = flags & CSV_QUEUE_PARTIAL,
	};
	return r->descriptors && r->available && r->used ? CSV_OK : CSV_INVAL;
}

/* ---- the record ---- */

void ring_clear_record(const struct ring *r, struct ring_record *record)
{
	memset(record, 0, sizeof(*record));
	record->used = load(&r->used->idx);
}

static int newest_first(const void *a, const void *b, void *arg)
{
	const struct ring_record *record = arg;
	uint64_t x = record->order[*(const uint16_t *)a], y = record->order[*(const uint16_t *)b];

	return (x < y) - (x > y);
}

static void list_in_flight(struct ring *r)
{
	unsigned count = 0;

	for (uint16_t head = 0; head < r->size; head++)
		if (r->record->order[head])
			r->again[count++] = head;
	qsort_r(r->again, count, sizeof(*r->again), newest_first, r->record);
	r->nagain = count;
}

void ring_start(struct ring *r, struct ring_record *record)
{
	r->record = record;
	if (load(&r->used->idx) != record->used) {
		record->order[record->completing % r->size] = 0;
		record->used++;
	}
	list_in_flight(r);
	r->order = r->nagain ? record->order[r->again[0]] : 0;
	r->next = (uint16_t)(record->used + r->abandoned + r->nagain);
	r->armed = true;
	guest_wrote(r->guest, r->used, used_bytes(r->size)); /* a predecessor may not have logged its last write */
}

/*
 * Requests complete in any order, but a migration carries only one index.  So those in flight move to the last places
 * that we have read, which the guest cannot have used again.
 */
void ring_stop(struct ring *r)
{
	list_in_flight(r);
	for (unsigned i = 0; i < r->nagain; i++)
		store(r, &r->available->ring[(uint16_t)(r->next - 1 - i) % r->size], r->again[i]);
	ring_arm(r);
}

/* ---- requests ---- */

static bool fail(struct ring *r, const char *what)
{
	r->broken = what;
	return false;
}

static struct vring_desc read_descriptor(const unsigned char *table, unsigned index)
{
	struct vring_desc d;

	memcpy(&d, table + index * sizeof(d), sizeof(d));
	__atomic_signal_fence(__ATOMIC_SEQ_CST); /* the compiler may not read the guest's copy again */
	return (struct vring_desc){ le64toh(d.addr), le32toh(d.len), le16toh(d.flags), le16toh(d.next) };
}

static bool add_buffer(struct ring *r, struct ring_chain *chain, const struct vring_desc *d)
{
	bool writes = d->flags & VRING_DESC_F_WRITE;

	if (!writes && chain->readable != chain->count)
		return fail(r, "a buffer for reading follows one for writing");
	for (uint64_t done = 0, len; done < d->len; done += len) {
		void *at;

		len = d->len - done;
		at = guest_find(r->guest, d->addr + done, &len);
		if (!at && r->is_partial && d->flags & VRING_DESC_F_NEXT) {
			chain->has_gaps = true;
			break;
		}
		if (!at)
			return fail(r, "a buffer lies outside the guest's memory");
		if (chain->count == RING_SEGMENTS_MAX)
			return fail(r, "a request has too many buffers");
		chain->iov[chain->count++] = (struct iovec){ at, len };
		chain->readable += !writes;
	}
	return true;
}

static bool follow(struct ring *r, uint16_t head, struct ring_chain *chain)
{
	const unsigned char *table = (const unsigned char *)r->descriptors;
	unsigned size = r->size, index = head;
	bool indirect = false;

	chain->readable = chain->count = 0;
	chain->has_gaps = false;
	for (unsigned steps = 0; steps <= RING_SEGMENTS_MAX; steps++) {
		struct vring_desc d;

		if (index >= size)
			return fail(r, "a descriptor lies outside its table");
		d = read_descriptor(table, index);
		if (d.flags & VRING_DESC_F_INDIRECT) {
			table = guest_find_whole(r->guest, d.addr, d.len, 1);
			if (indirect || !table || d.len % sizeof(d) || d.flags & VRING_DESC_F_NEXT)
				return fail(r, "an indirect table is not valid");
			indirect = true;
			size = d.len / (unsigned)sizeof(d);
			index = 0;
			continue;
		}
		if (!add_buffer(r, chain, &d))
			return false;
		if (!(d.flags & VRING_DESC_F_NEXT))
			return true;
		index = d.next;
	}
	return fail(r, "a chain of descriptors does not end");
}

bool ring_has_request(const struct ring *r)
{
	return r->nagain || load(&r->available->idx) != r->next;
}

bool ring_take(struct ring *r, uint16_t *head, struct ring_chain *chain)
{
	uint16_t waiting = (uint16_t)(load(&r->available->idx) - r->next);

	if (r->broken)
		return false;
	if (r->nagain) {
		*head = r->again[--r->nagain];
		return follow(r, *head, chain);
	}
	if (!waiting)
		return false;
	if (waiting > r->size)
		return fail(r, "the available index has jumped");
	*head = load(&r->available->ring[r->next % r->size]);
	if (*head >= r->size || r->record->order[*head])
		return fail(r, "a request is not in the table, or is in flight already");
	if (!follow(r, *head, chain))
		return false;
	r->record->order[*head] = ++r->order;
	r->next++;
	if (r->armed && !r->event_index)
		store(r, &r->used->flags, VRING_USED_F_NO_NOTIFY);
	r->armed = false;
	return true;
}

void ring_write_entry(const struct ring *r, uint16_t head, uint32_t written)
{
	struct vring_used_elem *element = &r->used->ring[r->record->used % r->size];

	*element = (struct vring_used_elem){ htole32(head), htole32(written) };
	guest_wrote(r->guest, element, sizeof(*element));
	(void)*(volatile uint16_t *)&r->used->idx;
}

bool ring_complete(struct ring *r, uint16_t head)
{
	struct ring_record *record = r->record;
	uint16_t place = record->used;

	CSV_ASSERT(head < r->size && record->order[head]);
	record->completing = head;
	CSV_STOP("QUEUE", "completing");
	store(r, &r->used->idx, (uint16_t)(place + 1));
	CSV_STOP("QUEUE", "published");
	record->order[head] = 0;
	CSV_STOP("QUEUE", "forgotten");
	record->used = (uint16_t)(place + 1);
	if (r->event_index)
		return load(&r->available->ring[r->size]) == place;
	return !(load(&r->available->flags) & VRING_AVAIL_F_NO_INTERRUPT);
}

void ring_arm(struct ring *r)
{
	if (r->event_index)
		store(r, (uint16_t *)(void *)&r->used->ring[r->size], r->next);
	else
		store(r, &r->used->flags, 0);
	r->armed = true;
}
