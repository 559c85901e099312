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

	if (!in_cluster(m) || !h->image)
		return;
	state = state_of(m, h, &epoch);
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

static void tell_one(void *arg, struct csv_handle *h)
{
	csv_mount_handle_tell(arg, h);
}

void csv_mount_handles_tell(struct csv_mount *m)
{
	if (in_cluster(m))
		csv_handle_each(m->handles, tell_one, m);
}

/* ---- what a handoff does to handles ---- */

struct each {
	struct csv_mount *m;
	struct csv_iref image;
	const uint8_t *id;
	const char *vm;
	uint32_t pid;
	uint64_t ns;
	bool on;
	enum csv_handle_state state;
	uint64_t epoch;
};

static bool meant(const struct each *e, const struct csv_handle *h)
{
	return h->writable && h->image && !h->shared && h->ref.ino == e->image.ino && h->ref.gen == e->image.gen;
}

static void revoke_one(void *arg, struct csv_handle *h)
{
	const struct each *e = arg;

	if (!meant(e, h) || h->revoked == e->on || (!e->on && memcmp(h->revoked_by, e->id, sizeof(h->revoked_by)) != 0))
		return;
	if (e->on)
		memcpy(h->revoked_by, e->id, sizeof(h->revoked_by));
	h->revoked = e->on;
	if (e->on)
		csv_info("image %llu: last I/O before the handoff at %llu ns", (unsigned long long)h->ref.ino,
			 (unsigned long long)(h->last_io_ns ? csv_handle_wall_ns(h->last_io_ns) : 0));
}

static void revoke(void *arg, struct csv_iref image, const uint8_t *id, bool on)
{
	struct csv_mount *m = arg;
	struct each e = { .m = m, .image = image, .id = id, .on = on };

	csv_handle_each_of_inode(m->handles, image.ino, revoke_one, &e);
}

static void ranges_one(void *arg, struct csv_handle *h)
{
	const struct each *e = arg;

	if (!meant(e, h) || h->revoked)
		return;
	h->apart = e->on;
	if (e->on)
		csv_range_set_apart(e->m->ranges, h->id);
	else
		csv_range_rejoin(e->m->ranges, h->id);
}

static void ranges(void *arg, struct csv_iref image, bool gone)
{
	struct csv_mount *m = arg;
	struct each e = { .m = m, .image = image, .on = gone };

	csv_handle_each_of_inode(m->handles, image.ino, ranges_one, &e);
}

static void claim_one(void *arg, struct csv_handle *h)
{
	const struct each *e = arg;

	if (h->ref.ino == e->image.ino && h->ref.gen == e->image.gen && !h->revoked && !h->closing)
		csv_ranges_claim(e->m->ranges, h->ref.ino, h->ref.gen, h->id);
}

static void claim(void *arg, struct csv_iref image)
{
	struct csv_mount *m = arg;

	csv_handle_each(m->handles, claim_one, &(struct each){ .m = m, .image = image });
}

bool csv_mount_brought(struct csv_mount *m, struct csv_iref image, const char *vm)
{
	static const uint8_t none[16];
	struct csv_lease l;

	return in_cluster(m) && csv_lease_held(m->leases, image, &l) && memcmp(l.handoff, none, sizeof(none)) != 0 &&
	       !strcmp(vm, l.vm);
}

static void writer_one(void *arg, struct csv_handle *h)
{
	struct each *e = arg;

	e->on |= meant(e, h) && h->pid == e->pid;
}

bool csv_mount_is_writer(struct csv_mount *m, struct csv_iref image, uint32_t pid)
{
	struct each e = { .m = m, .image = image, .pid = pid };

	csv_handle_each_of_inode(m->handles, image.ino, writer_one, &e);
	return e.on;
}

static bool reads_for_vm(const struct each *e, const struct csv_handle *h)
{
	return !h->writable && h->image && h->ref.ino == e->image.ino && h->ref.gen == e->image.gen &&
	       csv_mount_brought(e->m, e->image, h->vm);
}

static void adopt_one(void *arg, struct csv_handle *h)
{
	const struct each *e = arg;
	bool reads = reads_for_vm(e, h);

	if ((!meant(e, h) && !reads) || h->lease || h->revoked || h->closing ||
	    csv_lease_share(e->m->leases, e->image, h->vm, &h->lease) != CSV_OK || reads)
		return;
	memcpy(h->handoff, e->id, sizeof(h->handoff));
	h->handoff_ns = e->ns;
	h->trace_first = true;
}

static void adopt(void *arg, struct csv_iref image, const uint8_t *id, uint64_t ordered_ns)
{
	struct csv_mount *m = arg;
	struct each e = { .m = m, .image = image, .id = id, .ns = ordered_ns };

	csv_handle_each_of_inode(m->handles, image.ino, adopt_one, &e);
}

static void join_one(void *arg, struct csv_handle *h)
{
	struct each *e = arg;

	if (!h->lease)
		(void)csv_lease_share(e->m->leases, h->ref, h->vm, &h->lease);
	else if (csv_lease_has_left(h->lease, h->revoked_by))
		h->revoked = true;
	e->on = h->lease && !h->revoked;
}

static void trace_first(struct csv_mount *m, struct csv_handle *h)
{
	h->handoff_ns = csv_handoffs_brought(m->handoffs, h->ref.ino, h->handoff);
	h->trace_first = h->handoff_ns != 0;
}

void csv_mount_handle_join(struct csv_mount *m, struct csv_handle *h)
{
	struct each e = { .m = m };

	if (!in_cluster(m) || !h->image || !h->writable || h->shared)
		return;
	csv_handle_with(m->handles, h, join_one, &e);
	if (e.on)
		trace_first(m, h);
}

static void close_one(void *arg, struct csv_handle *h)
{
	h->closing = true;
}

void csv_mount_handle_closes(struct csv_mount *m, struct csv_handle *h)
{
	if (!h->image)
		return;
	csv_handle_with(m->handles, h, close_one, NULL);
	if (in_cluster(m) && h->last_io_ns)
		csv_handoffs_closed(m->handoffs, h->ref.ino, h->last_io_ns);
}

static void last_io_one(void *arg, struct csv_handle *h)
{
	struct each *e = arg;

	if (meant(e, h) && h->last_io_ns > e->ns)
		e->ns = h->last_io_ns;
}

static uint64_t last_io(void *arg, struct csv_iref image)
{
	struct csv_mount *m = arg;
	struct each e = { .m = m, .image = image };

	csv_handle_each_of_inode(m->handles, image.ino, last_io_one, &e);
	return e.ns;
}

static void count_one(void *arg, struct csv_handle *h)
{
	struct each *e = arg;

	if (h->image && h->ref.ino == e->image.ino && h->ref.gen == e->image.gen && !h->revoked)
		e->epoch += e->vm ? !strcmp(h->vm, e->vm) : h->writable;
}

static unsigned opened(void *arg, struct csv_iref image, const char *vm)
{
	struct csv_mount *m = arg;
	struct each e = { .m = m, .image = image, .vm = vm };

	csv_handle_each_of_inode(m->handles, image.ino, count_one, &e);
	return (unsigned)e.epoch;
}

void csv_mount_first_io(struct csv_mount *m, const struct csv_handle *h)
{
	if (in_cluster(m))
		csv_handoffs_first_io(m->handoffs, h->handoff, h->handoff_ns);
}

static void state_one(void *arg, struct csv_handle *h)
{
	const struct each *e = arg;

	if (meant(e, h) && (!h->revoked || e->state == CSV_HANDLE_REVOKED))
		tell(e->m, h, e->state, e->epoch);
}

static void state(void *arg, struct csv_iref image, enum csv_handle_state s, uint64_t epoch)
{
	struct csv_mount *m = arg;
	struct each e = { .m = m, .image = image, .state = s, .epoch = epoch };

	csv_handle_each_of_inode(m->handles, image.ino, state_one, &e);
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
