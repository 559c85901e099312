/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/fuse/front.h"

#include <errno.h>
#include <stdlib.h>

#include "fs/fuse/rx.h"

static_assert(offsetof(struct fuse_request, r) == 0, "a pointer to the request is one to the whole");
static_assert(sizeof(struct fuse_request) <= SLOT_STATE_MAX, "a request fits into its slot");

static void complete(struct csv_freq *r, enum csv_err err)
{
	if (err == CSV_OK && r->reply)
		r->reply(r);
	else
		fuse_reply_err(freq_req(r), err == CSV_NOENT && r->noent ? r->noent : csv_err_errno(err));
}

static void release(struct csv_freq *r)
{
	struct fuse_slot *slot = freq_slot(r);

	if (r != slot_state(slot))
		free(r);
	slot_put(slot);
}

static bool interrupted(const struct csv_freq *r)
{
	return fuse_req_interrupted(freq_req(r));
}

static int groups(const struct csv_freq *r, int room, gid_t *list)
{
	return fuse_req_getgroups(freq_req(r), room, list);
}

static const struct freq_front front = {
	.complete = complete,
	.release = release,
	.interrupted = interrupted,
	.groups = groups,
};

static struct csv_freq *init(struct fuse_request *q, fuse_req_t req, struct fuse_slot *slot)
{
	const struct fuse_ctx *c = fuse_req_ctx(req);
	struct slot_history *history = slot_history(slot);
	struct csv_freq *r = &q->r;

	static_assert(sizeof(*r->receipt) <= sizeof(history->receipt), "a slot has room for it");
	freq_init(r, freq_mount(req), &front);
	q->req = req;
	q->slot = slot;
	r->number = slot_message(slot)->unique;
	r->receipt = (void *)history->receipt;
	r->repeated = history->repeated;
	r->ctx.uid = c->uid;
	r->ctx.gid = c->gid;
	r->pid = (uint32_t)c->pid;
	return r;
}

struct csv_freq *freq_new(fuse_req_t req, freq_body body)
{
	struct fuse_request *q = malloc(sizeof(*q));

	if (!q) {
		fuse_reply_err(req, ENOMEM);
		return NULL;
	}
	init(q, req, rx_keep_slot())->body = body;
	return &q->r;
}

struct csv_freq *freq_new_in_slot(fuse_req_t req)
{
	struct fuse_slot *slot = rx_keep_slot();

	return init(slot_state(slot), req, slot);
}
