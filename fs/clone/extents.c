/* SPDX-License-Identifier: GPL-2.0-or-later */
/* CSV_IOC_EXTENTS, from which csvadm computes differences and the use of space. */
#include <stdlib.h>

#include "fs/clone/clone.h"
#include "fs/data/share.h"

static bool add(void *arg, const struct csv_map *m, uint32_t refs)
{
	struct csv_ioctl_extents *io = arg;
	uint32_t flags = m->kind == CSV_MAP_SHARED	? CSV_EXTENT_SHARED
			 : m->kind == CSV_MAP_UNWRITTEN ? CSV_EXTENT_UNWRITTEN
							: 0;

	if (io->count == CSV_EXTENTS_MAX)
		return false;
	io->extent[io->count++] = (struct csv_ioctl_extent){ m->lblk, m->phys, m->len, flags, refs };
	return true;
}

static enum csv_err extents_body(struct csv_freq *r)
{
	struct csv_ioctl_extents *io = r->mem;
	bool counted = io->flags & CSV_EXTENTS_COUNTED;

	TRY(freq_hold_attr(r, CSV_PR));
	if (io->flags & CSV_EXTENTS_SPACE) {
		enum csv_space space;

		TRY(csv_share_space(&r->ctx, &r->attr, &space));
		io->count = space;
		return CSV_OK;
	}
	if (counted && csv_super_has_clones(&r->m->fs.sb)) {
		TRY(freq_hold(r, CSV_RES_INODE, CSV_COUNTS_BLOCK, CSV_PR));
		TRY(freq_missing(r));
	}
	return csv_share_list(&r->m->fs, r->ref, counted, &io->next, add, io);
}

void clone_extents_start(struct csv_freq *r, struct csv_handle *h, const struct csv_ioctl_extents *ask)
{
	struct csv_ioctl_extents *io = r->mem = calloc(1, sizeof(*io));

	CSV_ASSERT(!h->view_node); /* only a view's handle moves to another inode, so h->ref needs no lock */
	if (!io) {
		freq_end(r, CSV_NOMEM);
		return;
	}
	io->next = ask->next;
	io->flags = ask->flags;
	r->mem_len = sizeof(*io);
	r->ref = h->ref;
	r->body = extents_body;
	r->slow = true;
	freq_start(r);
}
