/* SPDX-License-Identifier: GPL-2.0-or-later */
/* ioctl CSV_IOC_VOLUME (include/csv/ioctl.h): decoded here, done by the thread of fs/ctl/volume.c, which may wait. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/ctl/volume.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/rx.h"

struct request {
	struct csv_volume_ask ask;
	struct csv_mount *m;
	fuse_req_t req;
	struct fuse_slot *slot;
};

/* Whatever came of it stands in the answer; the ioctl itself has succeeded. */
static void reply(struct csv_volume_ask *ask)
{
	struct request *r = csv_list_entry(ask, struct request, ask);
	struct csv_mount *m = r->m;

	fuse_reply_ioctl(r->req, 0, &ask->io, sizeof(ask->io));
	slot_put(r->slot);
	free(r);
	atomic_fetch_sub(&m->ops, 1);
}

void op_ioctl_volume(fuse_req_t req, const void *in, size_t in_size, size_t out_size)
{
	const struct csv_ioctl_volume *io = in;
	struct request *r;

	if (fuse_req_ctx(req)->uid != 0) {
		fuse_reply_err(req, EPERM);
		return;
	}
	if (in_size != sizeof(*io) || out_size != sizeof(*io) || io->op > CSV_VOLUME_LAST ||
	    !memchr(io->volume, 0, sizeof(io->volume))) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	r = calloc(1, sizeof(*r));
	if (!r) {
		fuse_reply_err(req, ENOMEM);
		return;
	}
	r->m = freq_mount(req);
	r->req = req;
	r->slot = rx_keep_slot();
	r->ask.repeated = slot_history(r->slot)->repeated;
	static_assert(sizeof(*r->ask.note) <= sizeof(slot_history(r->slot)->receipt), "a slot has room for it");
	r->ask.note = (void *)slot_history(r->slot)->receipt;
	r->ask.done = reply;
	r->ask.io.op = io->op;
	r->ask.io.seconds = io->seconds;
	memcpy(r->ask.io.volume, io->volume, sizeof(io->volume));
	atomic_fetch_add(&r->m->ops, 1);
	csv_volops_ask(r->m->volops, &r->ask);
}
