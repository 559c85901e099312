/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Between the handoffs of a mount (fs/handoff/handoff.h), its handles (fs/handle.h) and csvlockd: what state a write
 * handle of an image is in, and telling the registry.
 */
#include <stdio.h>
#include <string.h>

#include "fs/handle.h"
#include "fs/lock/brl.h"
#include "fs/handoff/handoff.h"
#include "fs/lease/lease_move.h"
#include "fs/handoff/handles.h"
#include "fs/request/view_ops.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"

/* ---- the registry of open handles ---- */

static bool in_cluster(const struct csv_mount *m)
{
	return m->handoffs != NULL;
}

static void tell(struct csv_mount *m, const struct csv_handle *h, enum csv_handle_state state, uint64_t epoch)
{
	struct csv_msg msg = { .type = CSV_MSG_HANDLE };

	if (h->view_node && !h->view)
		return; /* it is told when its disk is open */
	msg.handle.view = h->view && m->view_ops->translates(h->view);
	msg.handle.view_node = h->view_node;
	msg.handle.stranger = h->stranger;
	msg.handle.id = h->id;
	msg.handle.ino = h->ref.ino;
	msg.handle.gen = h->ref.gen;
	msg.handle.pid = h->pid;
	msg.handle.writable = h->writable && !h->idle && !h->shared;
	msg.handle.state = state;
	msg.handle.epoch = epoch;
	/* Not from /proc: the opener may be gone, or in an exec whose closes wait for the table's lock. */
	memcpy(msg.handle.vm, h->vm, sizeof(h->vm));
	m->kind->send(m, &msg); /* lost: all are told again after the re-attachment */
}

static enum csv_handle_state state_of(struct csv_mount *m, const struct csv_handle *h, uint64_t *epoch)
{
	struct csv_lease l;

	*epoch = 0;
	if (h->shared)
		return CSV_HANDLE_SHARED;
	if (!h->writable || h->idle)
		return CSV_HANDLE_OPEN;
	if (h->revoked)
		return CSV_HANDLE_REVOKED;
	if (!csv_lease_held(m->leases, h->ref, &l))
		return CSV_HANDLE_ARMED;
	*epoch = l.epoch;
	return CSV_HANDLE_LEASED;
}

void csv_mount_handle_tell(struct csv_mount *m, const struct csv_handle *h)
{
	enum csv_handle_state state;
	uint64_t epoch;

	CSV_ASSERT(csv_handles_are_locked(m->handles));
	if (!in_cluster(m) || !h->image)
		return;
	state = state_of(m, h, &epoch);
	CSV_STOP("HANDLE", "telling");
	tell(m, h, state, epoch);
}

void csv_mount_handle_gone(struct csv_mount *m, const struct csv_handle *h)
{
	struct csv_msg msg = { .type = CSV_MSG_HANDLE_GONE };

	if (!in_cluster(m) || !h->image)
		return;
	msg.handle.id = h->id;
	m->kind->send(m, &msg);
}

void csv_mount_handles_tell(struct csv_mount *m)
{
	if (in_cluster(m))
		csv_handle_each(h, m->handles)
			csv_mount_handle_tell(m, h);
}

/* ---- what a handoff does to handles ---- */

static bool is_of(const struct csv_handle *h, struct csv_iref image)
{
	return h->ref.ino == image.ino && h->ref.gen == image.gen;
}

static bool meant(const struct csv_handle *h, struct csv_iref image)
{
	return h->writable && h->image && !h->shared && is_of(h, image);
}

static void revoke(void *arg, struct csv_iref image, const uint8_t *id, bool on)
{
	struct csv_mount *m = arg;

	csv_handle_each_of_inode(h, m->handles, image.ino) {
		if (!meant(h, image) || h->revoked == on ||
		    (!on && memcmp(h->revoked_by, id, sizeof(h->revoked_by)) != 0))
			continue;
		if (on)
			memcpy(h->revoked_by, id, sizeof(h->revoked_by));
		h->revoked = on;
		if (on)
			csv_info("image %llu: last I/O before the handoff at %llu ns", (unsigned long long)h->ref.ino,
				 (unsigned long long)(h->last_io_ns ? csv_handle_wall_ns(h->last_io_ns) : 0));
	}
}

static void ranges(void *arg, struct csv_iref image, bool gone)
{
	struct csv_mount *m = arg;

	csv_handle_each_of_inode(h, m->handles, image.ino) {
		if (!meant(h, image) || h->revoked)
			continue;
		h->apart = gone;
		if (gone)
			csv_range_set_apart(m->ranges, h->id);
		else
			csv_range_rejoin(m->ranges, h->id);
	}
}

static void claim(void *arg, struct csv_iref image)
{
	struct csv_mount *m = arg;

	csv_handle_each(h, m->handles)
		if (is_of(h, image) && !h->revoked && !h->closing)
			csv_ranges_claim(m->ranges, h->ref.ino, h->ref.gen, h->id);
}

bool csv_mount_brought(struct csv_mount *m, struct csv_iref image, const char *vm)
{
	static const uint8_t none[16];
	struct csv_lease l;

	return in_cluster(m) && csv_lease_held(m->leases, image, &l) && memcmp(l.handoff, none, sizeof(none)) != 0 &&
	       !strcmp(vm, l.vm);
}

bool csv_mount_is_writer(struct csv_mount *m, struct csv_iref image, uint32_t pid)
{
	csv_handle_each_of_inode(h, m->handles, image.ino)
		if (meant(h, image) && h->pid == pid)
			return true;
	return false;
}

static void adopt(void *arg, struct csv_iref image, const uint8_t *id, uint64_t ordered_ns)
{
	struct csv_mount *m = arg;

	csv_handle_each_of_inode(h, m->handles, image.ino) {
		bool reads = !h->writable && h->image && is_of(h, image) && csv_mount_brought(m, image, h->vm);

		if ((!meant(h, image) && !reads) || h->lease || h->revoked || h->closing ||
		    csv_lease_share(m->leases, image, h->vm, &h->lease) != CSV_OK || reads)
			continue;
		memcpy(h->handoff, id, sizeof(h->handoff));
		h->handoff_ns = ordered_ns;
		h->trace_first = true;
	}
}

static void trace_first(struct csv_mount *m, struct csv_handle *h)
{
	h->handoff_ns = csv_handoffs_brought(m->handoffs, h->ref.ino, h->handoff);
	h->trace_first = h->handoff_ns != 0;
}

void csv_mount_handle_join(struct csv_mount *m, struct csv_handle *h)
{
	bool leased = false;

	if (!in_cluster(m) || !h->image || !h->writable || h->shared)
		return;
	csv_handle_with(h, m->handles) {
		if (!h->lease)
			(void)csv_lease_share(m->leases, h->ref, h->vm, &h->lease);
		else if (csv_lease_has_left(h->lease, h->revoked_by))
			h->revoked = true;
		leased = h->lease && !h->revoked;
	}
	if (leased)
		trace_first(m, h);
}

void csv_mount_handle_closes(struct csv_mount *m, struct csv_handle *h)
{
	if (!h->image)
		return;
	csv_handle_with(h, m->handles)
		h->closing = true;
	if (in_cluster(m) && h->last_io_ns)
		csv_handoffs_closed(m->handoffs, h->ref.ino, h->last_io_ns);
}

static uint64_t last_io(void *arg, struct csv_iref image)
{
	struct csv_mount *m = arg;
	uint64_t ns = 0;

	csv_handle_each_of_inode(h, m->handles, image.ino)
		if (meant(h, image) && h->last_io_ns > ns)
			ns = h->last_io_ns;
	return ns;
}

static unsigned opened(void *arg, struct csv_iref image, const char *vm)
{
	struct csv_mount *m = arg;
	unsigned count = 0;

	csv_handle_each_of_inode(h, m->handles, image.ino)
		if (h->image && is_of(h, image) && !h->revoked)
			count += vm ? !strcmp(h->vm, vm) : h->writable;
	return count;
}

void csv_mount_first_io(struct csv_mount *m, const struct csv_handle *h)
{
	if (in_cluster(m))
		csv_handoffs_first_io(m->handoffs, h->handoff, h->handoff_ns);
}

static void state(void *arg, struct csv_iref image, enum csv_handle_state s, uint64_t epoch)
{
	struct csv_mount *m = arg;

	csv_handle_each_of_inode(h, m->handles, image.ino)
		if (meant(h, image) && (!h->revoked || s == CSV_HANDLE_REVOKED))
			tell(m, h, s, epoch);
}

static void load_view(void *arg, struct csv_iref image)
{
	struct csv_mount *m = arg;

	m->view_ops->load_ahead(m, image);
}

static enum csv_err quiet(void *arg, const struct csv_iref *images, unsigned n, uint64_t until_ns)
{
	struct csv_mount *m = arg;

	return m->view_ops->quiet(m, images, n, until_ns);
}

static enum csv_err send(void *arg, const struct csv_msg *msg)
{
	struct csv_mount *m = arg;

	return m->kind->send(m, msg);
}

enum csv_err csv_mount_handoffs_open(struct csv_mount *m)
{
	struct csv_handoffs_cfg cfg = { .fs = &m->fs,
					.locks = m->locks,
					.data = m->data,
					.leases = m->leases,
					.luns = &csv_lun_real,
					.nodeid = m->nodeid,
					.send = send,
					.revoke = revoke,
					.adopt = adopt,
					.state = state,
					.ranges = ranges,
					.claim = claim,
					.last_io = last_io,
					.opened = opened,
					.load_view = load_view,
					.quiet = quiet,
					.arg = m };
	enum csv_err err;

	if (!m->kind->handoffs || m->opts.readonly)
		return CSV_OK;
	snprintf(cfg.node, sizeof(cfg.node), "%s", m->opts.node);
	err = csv_handoffs_new(&cfg, &m->handoffs);
	if (err == CSV_OK)
		m->kind->handoffs(m, m->handoffs);
	return err;
}

void csv_mount_handoffs_close(struct csv_mount *m)
{
	if (!m->handoffs)
		return;
	m->kind->handoffs(m, NULL);
	csv_handoffs_free(m->handoffs);
	m->handoffs = NULL;
}
