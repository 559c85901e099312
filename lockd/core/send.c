/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Own messages.  An operation counts in one view only.  It stays in the fifo from submission until it is delivered in
 * a view that it names; each new view sends what is left again, in order.  So an operation is applied exactly once in
 * a line of views: all members of a view either apply a message or drop it, by its header alone, and its sender sees
 * which.
 *
 * A BUNDLE only carries operations, each with its own header, and is delivered as if they had come one after the other.
 * It is not kept: after a change of view its operations are sent again singly, so that any version can read them.
 */
#include <endian.h>
#include <stdlib.h>
#include <string.h>

#include "lockd/core/core.h"

void csv_msg_begin(struct csv_wbuf *w, enum csv_group_kind kind, uint64_t vid, uint64_t seq)
{
	*w = (struct csv_wbuf){ 0 };
	csv_put32(w, CSV_GROUP_MAGIC);
	csv_put8(w, CSV_GROUP_VERSION_MIN);
	csv_put8(w, (uint8_t)kind);
	csv_put64(w, vid);
	csv_put64(w, seq);
	csv_put64(w, 0);
	CSV_ASSERT(w->len == CSV_GROUP_HEADER);
}

bool csv_msg_header(struct csv_rbuf *r, struct csv_group_hdr *h)
{
	uint32_t magic = csv_get32(r);

	h->version = csv_get8(r);
	h->kind = (enum csv_group_kind)csv_get8(r);
	h->vid = csv_get64(r);
	h->seq = csv_get64(r);
	h->upto = csv_get64(r);
	return !r->bad && magic == CSV_GROUP_MAGIC;
}

struct csv_wbuf csv_send_begin(struct csv_machine *m, enum csv_group_kind kind, const uint8_t *uuid)
{
	struct csv_wbuf w;

	csv_msg_begin(&w, kind, 0, ++m->op_seq);
	if (uuid)
		csv_put(&w, uuid, 16);
	return w;
}

void csv_kept_add(struct csv_list *list, uint32_t sender, const void *data, size_t len)
{
	struct csv_kept *k = malloc(sizeof(*k) + len);

	CSV_ASSERT(k);
	k->sender = sender;
	k->len = len;
	memcpy(k->data, data, len);
	csv_list_push_back(list, &k->link);
}

void csv_kept_clear(struct csv_list *list)
{
	csv_list_drain(struct csv_kept, k, list, link) {
		csv_list_del(&k->link);
		free(k);
	}
}

static void send_kept(struct csv_machine *m, struct csv_kept *k)
{
	uint64_t vid = htole64(m->state.vid), upto = htole64(m->applied);

	k->data[CSV_GROUP_VERSION_OFF] = (uint8_t)m->version;
	memcpy(k->data + CSV_GROUP_VID_OFF, &vid, sizeof(vid));
	memcpy(k->data + CSV_GROUP_UPTO_OFF, &upto, sizeof(upto));
	m->synced = m->applied + 1;
	if (!m->bundle.len) {
		csv_act_send(m, k->data, k->len);
		return;
	}
	csv_put32(&m->bundle, (uint32_t)k->len);
	csv_put(&m->bundle, k->data, k->len);
}

void csv_bundle_begin(struct csv_machine *m)
{
	if (m->phase != CSV_PHASE_FORMED || m->version < CSV_GROUP_VERSION_BUNDLE)
		return;
	csv_msg_begin(&m->bundle, CSV_G_BUNDLE, m->state.vid, 0);
	m->bundle.data[CSV_GROUP_VERSION_OFF] = (uint8_t)m->version;
}

void csv_bundle_end(struct csv_machine *m)
{
	if (m->bundle.len > CSV_GROUP_HEADER)
		csv_act_send(m, m->bundle.data, m->bundle.len);
	csv_wbuf_free(&m->bundle);
	m->bundle = (struct csv_wbuf){ 0 };
}

void csv_send_submit(struct csv_machine *m, struct csv_wbuf *w)
{
	csv_kept_add(&m->fifo, m->cfg.nodeid, w->data, w->len);
	csv_wbuf_free(w);
	if (m->phase == CSV_PHASE_FORMED)
		send_kept(m, csv_list_entry(m->fifo.prev, struct csv_kept, link));
}

/* GIVEN_BACK and a report about a heartbeat hold only in their view, and the next view may be too old to know it. */
void csv_fifo_resend(struct csv_machine *m)
{
	csv_list_each_safe(struct csv_kept, kept, &m->fifo, link) {
		uint8_t kind = kept->data[CSV_GROUP_KIND_OFF];

		if (kind != CSV_G_GIVE_UP && kind != CSV_G_FILTER && kind != CSV_G_GIVEN_BACK) {
			send_kept(m, kept);
			continue;
		}
		csv_list_del(&kept->link);
		free(kept);
	}
}

static uint64_t first_seq(const struct csv_machine *m)
{
	const struct csv_kept *k = csv_list_entry(m->fifo.next, const struct csv_kept, link);
	struct csv_rbuf r = { .data = k->data, .len = k->len };
	struct csv_group_hdr h;

	CSV_ASSERT(csv_msg_header(&r, &h));
	return h.seq;
}

void csv_fifo_delivered(struct csv_machine *m, uint64_t seq)
{
	struct csv_kept *k;

	CSV_ASSERT(!csv_list_empty(&m->fifo) && first_seq(m) == seq);
	k = csv_list_entry(m->fifo.next, struct csv_kept, link);
	csv_list_del(&k->link);
	free(k);
}

bool csv_fifo_has(const struct csv_machine *m, uint64_t seq)
{
	return !csv_list_empty(&m->fifo) && first_seq(m) <= seq;
}

void csv_fifo_clear(struct csv_machine *m)
{
	csv_kept_clear(&m->fifo);
}
