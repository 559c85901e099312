/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/attrs.h"

#include <poll.h>

#include "fs/lock/cache_int.h"
#include "lib/base/loop.h"

/* How long a thread may take to apply the reply to its LOOKUP. */
#define REPLY_NS 100000000u

void csv_attrs_on_invalidate(struct csv_locks *c, csv_attrs_invalidate_fn fn, void *arg)
{
	csv_locks_lock(c);
	c->invalidate = fn;
	c->invalidate_arg = arg;
	while (c->invalidating)
		pthread_cond_wait(&c->idle, &c->mutex);
	csv_locks_unlock(c);
}

static bool is_granted(const struct csv_lock *l)
{
	return l->attrs.grants != l->attrs.revoked;
}

static bool change_is_near(const struct csv_lock *l)
{
	return l->holds[LOCK_EX] || l->bast != CSV_NL || !csv_list_empty(&l->waiters);
}

/*
 * Nothing is granted until a thread has asked twice under this lock, which shows that the kernel has applied a reply:
 *
 *  - When the kernel discards a reply, it checks permissions with the attributes that it had before.  They must not be
 *    older than the lock, so no invalidation may overtake the first reply.
 *  - A LOOKUP may create the kernel's inode, and an invalidation that comes earlier finds nothing.  So the second
 *    request must be one that names the inode.
 */
static bool grant(struct csv_lock *l, uint64_t node, enum csv_attrs_request request, uint32_t thread)
{
	struct csv_lock_attrs *a = &l->attrs;

	if (a->node != node) {
		if (is_granted(l))
			return false; /* the operation that freed the block's last inode has not ended yet */
		a->node = node;
		a->asked = a->applied = false;
	}
	a->applied |= request != CSV_ATTRS_LOOKUP && a->asked && a->thread == thread;
	a->asked = true;
	a->thread = thread;
	if (request != CSV_ATTRS_ACL && (!a->applied || change_is_near(l)))
		return false;
	if (request == CSV_ATTRS_LOOKUP)
		a->lookup_ns = csv_locks_now_ns(l->c);
	a->grants++;
	if (request == CSV_ATTRS_ACL && !a->acl) {
		a->acl = true;
		csv_kernel_row_update(l);
	}
	return true;
}

bool csv_attrs_grant(struct csv_locks *c, uint64_t ino, uint64_t node, enum csv_attrs_request request, uint32_t thread)
{
	struct csv_lock *l;
	bool granted;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_INODE, ino));
	CSV_ASSERT(l && lock_held(l));
	granted = c->invalidate && !c->out && grant(l, node, request, thread);
	csv_locks_unlock(c);
	return granted;
}

void csv_attrs_evicted(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_INODE, ino));
	if (l)
		l->attrs.asked = l->attrs.applied = false;
	csv_locks_unlock(c);
}

/*
 * Without the mutex.  The grants count as revoked only afterwards, so nobody relies on an invalidation that is still on
 * its way.  If the inode was evicted just after a granted LOOKUP, that reply may be about to create it again.
 */
static void revoke_grants(struct csv_lock *l)
{
	struct csv_locks *c = l->c;
	csv_attrs_invalidate_fn invalidate;
	uint64_t node, grants, until_ns;
	void *arg;

	if (!is_granted(l))
		return;
	csv_locks_lock(c);
	invalidate = c->invalidate;
	arg = c->invalidate_arg;
	node = l->attrs.node;
	grants = l->attrs.grants;
	until_ns = l->attrs.lookup_ns ? l->attrs.lookup_ns + REPLY_NS : 0;
	c->invalidating++;
	csv_locks_unlock(c);
	while (invalidate && !invalidate(arg, node) && csv_locks_now_ns(c) < until_ns) {
		csv_loop_leave();
		poll(NULL, 0, 1);
	}
	csv_locks_lock(c);
	if (grants > l->attrs.revoked)
		l->attrs.revoked = grants;
	if (!is_granted(l)) {
		l->attrs.lookup_ns = 0;
		l->attrs.acl = false;
		csv_kernel_row_update(l);
	}
	if (--c->invalidating == 0)
		pthread_cond_broadcast(&c->idle);
	csv_locks_unlock(c);
}

void csv_attrs_after_change(const struct csv_op *op)
{
	for (unsigned i = 0; i < op->nholds; i++)
		if (op->hold[i].have && op->hold[i].mode >= CSV_PW)
			revoke_grants(op->hold[i].lock);
}

void csv_attrs_drop(struct csv_lock *l)
{
	if (l->res.type != CSV_RES_INODE)
		return;
	revoke_grants(l);
	csv_attrs_evicted(l->c, l->res.id);
}

void csv_attrs_out(void *arg, struct csv_lock *l)
{
	if (l->c->invalidate && is_granted(l))
		l->c->invalidate(l->c->invalidate_arg, l->attrs.node);
}
