/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Merges a layer, the child, into its parent.  The parent gets only what the chain reads there already, so the chain
 * reads the same at every moment (rule V5).  Each change to a head holds the state lock of layer 0 exclusively.
 *
 * If the child is layer 0, a guest may write it meanwhile.  Each such write goes to the parent too, so one pass over
 * the disk is enough.  Writes and the copy lock their ranges, so both layers get overlapping changes in the same order.
 */
#include <stdio.h>
#include <stdlib.h>

#include "lib/vhd/impl.h"
#include "lib/vhd/vhdx.h"

#define PIECE MIB		/* a guest's write may have to wait for the copy of one piece */
#define SCATTERED 4u		/* extents of a piece from which one read of each layer costs less */
#define SAVE_BYTES (1024 * MIB) /* copied between two reports of a durable position */
#define SHORT_EXTENT (64 * KIB) /* reading it costs no more than looking for its holes */

struct vhd_merge {
	struct csv_vhd *child, *parent; /* child is NULL once it has left the chain */
	uint64_t size;
	bool online; /* the lower layers are writable only for this merge */
	pthread_mutex_t mutex;
	pthread_cond_t unlocked;
	struct csv_list ranges; /* that are locked */
	struct csv_why failure; /* the first reason why the parent may lack a write */
};

/* ---- writes during the merge of layer 0 ---- */

bool vhd_is_mirrored(const struct csv_vhd *d)
{
	return d->merge && d->merge->child == d;
}

static bool overlaps_locked(struct vhd_merge *m, const struct vhd_range *range)
{
	csv_list_each(const struct vhd_range, other, &m->ranges, link) {
		if (other == range)
			break;
		if (other->start < range->end && range->start < other->end)
			return true;
	}
	return false;
}

/* A range waits only for those that came before it, so a busy guest cannot starve the copy. */
static void lock_range(struct vhd_merge *m, struct vhd_range *range, uint64_t off, uint64_t len)
{
	*range = (struct vhd_range){ .start = off - off % VHD_PAGE, .end = align_up(off + len, VHD_PAGE) };
	pthread_mutex_lock(&m->mutex);
	csv_list_push_back(&m->ranges, &range->link);
	while (overlaps_locked(m, range))
		pthread_cond_wait(&m->unlocked, &m->mutex);
	pthread_mutex_unlock(&m->mutex);
}

static void unlock_range(struct vhd_merge *m, struct vhd_range *range)
{
	pthread_mutex_lock(&m->mutex);
	csv_list_del(&range->link);
	pthread_cond_broadcast(&m->unlocked);
	pthread_mutex_unlock(&m->mutex);
}

static enum csv_err check_unspoiled(struct vhd_merge *m, struct csv_why *why)
{
	enum csv_err err;

	pthread_mutex_lock(&m->mutex);
	err = m->failure.err;
	if (err)
		csv_fail(why, err, "", "%s", m->failure.text);
	pthread_mutex_unlock(&m->mutex);
	return err;
}

void vhd_merge_spoil(struct csv_vhd *d, enum csv_err err, const char *cause)
{
	if (!d->merge)
		return;
	pthread_mutex_lock(&d->merge->mutex);
	csv_fail(&d->merge->failure, err, "", "%s", cause);
	pthread_mutex_unlock(&d->merge->mutex);
}

void vhd_mirror_begin(struct csv_vhd *d, struct vhd_range *range, uint64_t off, uint64_t len)
{
	lock_range(d->merge, range, off, len);
}

void vhd_mirror_end(struct csv_vhd *d, struct vhd_range *range, enum csv_err result, enum vhd_change change,
		    const void *buf, uint64_t len, uint64_t off)
{
	struct csv_why why;

	csv_why_init(&why);
	if (!result && !check_unspoiled(d->merge, NULL))
		result = change == VHD_DATA ? csv_vhd_write(d->parent, buf, len, off, &why)
					    : vhd_copy_zeros(d->parent, off, len, &why);
	if (result)
		vhd_merge_spoil(d, result, *why.text ? why.text : csv_err_text(result));
	unlock_range(d->merge, range);
}

/* ---- beginning ---- */

/* Rule V5: the child of a VHDX accepts both identities of its parent before the parent changes between them. */
static enum csv_err begin_parent(struct csv_vhd *d, struct csv_vhd_id id, struct csv_why *why)
{
	TRY(vhd_settle(d->parent, why));
	if (d->format == CSV_VHD_VHDX) {
		struct csv_vhd_link link = d->h.link;

		link.id = d->parent->h.id;
		link.id2 = id;
		/* The identity that we have read may come from a killed merge, and not be durable yet. */
		TRY(vhd_sync(d->parent, why));
		TRY(vhd_set_link(d, &link, why));
	}
	return vhd_begin(d->parent, &id, why);
}

static enum csv_err verify(struct csv_vhd *l, struct csv_why *why)
{
	uint64_t used_end;

	return l->verified || !l->h.block_size ? CSV_OK : vhd_verify(l, &used_end, why);
}

static enum csv_err check_sizes(const struct csv_vhd *d, struct csv_why *why)
{
	if (d->h.size >= d->parent->h.size)
		return CSV_OK;
	return csv_fail(why, CSV_INVAL, "copy it with csvadm vhd convert", "the disk is smaller than its parent");
}

static enum csv_err start(struct csv_vhd *d, struct csv_why *why)
{
	struct csv_vhd *parent = d->parent;
	struct csv_vhd_id id = vhd_id_random();
	uint64_t size = d->h.size;

	TRY(vhd_check_writable(parent, why));
	TRY(check_sizes(d, why));
	TRY(vhd_check_grow(parent, size, why));
	TRY(vhd_settle(d, why));
	/* Damage in either file must stop the merge before anything changes. */
	TRY(verify(d, why));
	TRY(verify(parent, why));
	/* The parent may only take over what the child holds durably. */
	TRY(vhd_sync(d, why));
	TRY(begin_parent(d, id, why));
	if (d->format == CSV_VHD_VHDX)
		TRY(vhdx_meta_inherit(parent, d, why));
	if (size == parent->h.size)
		return CSV_OK;
	TRY(vhd_grow(parent, size, &id, why));
	TRY(vhd_load(parent, why));
	return vhd_begin(parent, &id, why);
}

/* Under the exclusive state lock. */
static enum csv_err begin_locked(struct csv_vhd *d, struct csv_vhd *child, bool online, struct csv_why *why)
{
	struct vhd_merge *m = calloc(1, sizeof(*m));
	enum csv_err err;

	if (!m)
		return vhd_no_memory(why);
	*m = (struct vhd_merge){ .child = child, .parent = child->parent, .size = child->h.size, .online = online };
	pthread_mutex_init(&m->mutex, NULL);
	pthread_cond_init(&m->unlocked, NULL);
	csv_list_init(&m->ranges);
	csv_why_init(&m->failure);
	d->merge = m;
	if (online)
		child->writable = child->parent->writable = true;
	err = start(child, why);
	if (err)
		vhd_merge_spoil(d, err, "the merge could not begin");
	return err;
}

static enum csv_err find_child(struct csv_vhd *d, unsigned layer, struct csv_vhd **child, struct csv_why *why)
{
	TRY(vhd_layer_at(d, layer, child, why));
	if (!(*child)->parent)
		return csv_fail(why, CSV_INVAL, "", "only a differencing disk can be merged into its parent");
	return CSV_OK;
}

/* Nobody writes the lower layers, so their tables can be scanned beside the guest's I/O. */
enum csv_err csv_vhd_merge_check(struct csv_vhd *d, unsigned layer, struct csv_why *why)
{
	struct csv_vhd *child;
	enum csv_err err = CSV_OK;

	TRY(find_child(d, layer, &child, why));
	TRY(vhd_enter(d, false, why));
	for (struct csv_vhd *l = layer ? child : child->parent; !err && l != child->parent->parent; l = l->parent) {
		err = verify(l, why);
		l->verified = !err;
	}
	if (!err)
		err = check_sizes(child, why);
	vhd_leave(d);
	return err;
}

static enum csv_err begin(struct csv_vhd *d, unsigned layer, bool online, struct csv_why *why)
{
	struct csv_vhd *child;
	enum csv_err err;

	TRY(find_child(d, layer, &child, why));
	TRY(vhd_enter(d, true, why));
	err = online ? vhd_check_writable(d, why) : CSV_OK;
	if (!err && d->merge)
		err = csv_fail(why, CSV_BUSY, "", "a merge is running");
	if (!err)
		err = begin_locked(d, child, online, why);
	vhd_leave(d);
	return err;
}

enum csv_err csv_vhd_merge_begin(struct csv_vhd *d, unsigned layer, struct csv_why *why)
{
	return begin(d, layer, true, why);
}

/* ---- copying ---- */

/* Copies the start of the extent, which is the child's and locked.  A guest may have written it since it was mapped. */
static enum csv_err copy_locked(struct vhd_merge *m, struct csv_vhd_extent *e, uint64_t off, uint8_t *buf,
				struct csv_why *why)
{
	if (!e->data) {
		TRY(vhd_resolve(m->child, off, e->len, VHD_LOAD, e, why));
		vhd_find_holes(m->child, e);
	}
	if (!e->data)
		return vhd_copy_zeros(m->parent, off, e->len, why);
	e->len = MIN(e->len, PIECE);
	TRY(vhd_read(m->child, buf, e->len, off, why));
	return vhd_copy_data(m->parent, buf, e->len, off, why);
}

/* Whether the child has many extents in the piece. */
static bool is_scattered(struct csv_vhd *child, uint64_t off, uint64_t len)
{
	struct vhd_run run;
	unsigned extents = 0;

	for (; len && extents < SCATTERED && !vhd_lookup(child, off, len, VHD_LOAD, &run, NULL);
	     off += run.len, len -= run.len)
		extents += run.state == VHD_FULL;
	return extents == SCATTERED;
}

/* One large write costs less than two small ones, but it should take little space that the parent does not have yet. */
static bool is_worth_bridging(struct vhd_merge *m, const uint8_t *buf, uint64_t off, uint64_t len)
{
	struct csv_vhd_extent e;

	if (len <= SHORT_EXTENT && !all_zero(buf, len))
		return true;
	if (vhd_resolve(m->parent, off, len, VHD_LOAD, &e, NULL) || e.layer)
		return false;
	vhd_find_holes(m->parent, &e);
	return e.data && e.len == len;
}

/* Copies a locked piece.  Between the child's extents, the parent may get again what it reads already. */
static enum csv_err copy_scattered(struct vhd_merge *m, uint64_t off, size_t len, uint8_t *buf, struct csv_why *why)
{
	size_t start = 0, end = 0; /* of what is still to be written */
	struct vhd_run run;

	TRY(vhd_read_scattered(m->child, buf, buf + PIECE, len, off, why));
	for (size_t at = 0; at < len; at += run.len) {
		TRY(vhd_lookup(m->child, off + at, len - at, VHD_LOAD, &run, why));
		if (run.state == VHD_ABSENT)
			continue;
		if (at > end && (start == end || !is_worth_bridging(m, buf + end, off + end, at - end))) {
			TRY(vhd_copy_data(m->parent, buf + start, end - start, off + start, why));
			start = at;
		}
		end = at + run.len;
	}
	return vhd_copy_data(m->parent, buf + start, end - start, off + start, why);
}

/* Advances *off.  *rest is what is left of the extent there, so that a long extent is mapped only once. */
static enum csv_err copy_next(struct vhd_merge *m, struct csv_vhd_extent *rest, uint64_t *off, uint8_t *buf,
			      struct csv_why *why)
{
	struct csv_vhd_extent piece;
	uint64_t window = MIN(PIECE - *off % PIECE, m->size - *off);
	struct vhd_range range;
	enum csv_err err = CSV_OK;

	TRY(check_unspoiled(m, why));
	if (!rest->len) {
		TRY(vhd_resolve(m->child, *off, m->size - *off, VHD_LOAD, rest, why));
		if (!rest->layer && rest->len > SHORT_EXTENT)
			vhd_find_holes(m->child, rest);
	}
	piece = *rest;
	if (!piece.layer && piece.len < PIECE / 2 && is_scattered(m->child, *off, window)) {
		lock_range(m, &range, *off, window);
		err = copy_scattered(m, *off, window, buf, why);
		unlock_range(m, &range);
		piece.len = rest->len = window;
	} else if (!piece.layer) {
		piece.len = piece.data ? MIN(piece.len, PIECE) : piece.len;
		lock_range(m, &range, *off, piece.len);
		err = copy_locked(m, &piece, *off, buf, why);
		unlock_range(m, &range);
	}
	*off += piece.len;
	rest->len -= piece.len;
	return err;
}

/* Makes the parent durable below `off`, and tells the caller. */
static enum csv_err save(struct vhd_merge *m, const struct csv_vhd_progress *p, uint64_t off, struct csv_why *why)
{
	TRY(csv_vhd_flush(m->parent, why));
	if (p && p->reached && off < m->size)
		p->reached(p->arg, off - off % VHD_PAGE);
	return CSV_OK;
}

static enum csv_err copy_all(struct csv_vhd *d, uint8_t *buf, const struct csv_vhd_progress *p, struct csv_why *why)
{
	struct vhd_merge *m = d->merge;
	struct csv_vhd_extent rest = { 0 };
	uint64_t off = p && p->from < m->size ? p->from - p->from % VHD_PAGE : 0, unsaved = 0;
	enum csv_err err = CSV_OK;

	while (!err && off < m->size) {
		uint64_t before = off;

		err = vhd_report_progress(p, off, m->size, why);
		if (!err)
			err = vhd_enter(d, false, why);
		if (err)
			break;
		err = copy_next(m, &rest, &off, buf, why);
		vhd_leave(d);
		unsaved += MIN(off - before, PIECE);
		if (err) {
			off = before;
		} else if (unsaved >= SAVE_BYTES) {
			TRY(save(m, p, off, why));
			unsaved = 0;
		}
	}
	if (err == CSV_INTR || err == CSV_NOSPC)
		(void)save(m, p, off, NULL);
	TRY(err);
	TRY(save(m, p, off, why));
	return vhd_report_progress(p, m->size, m->size, why);
}

enum csv_err csv_vhd_merge_copy(struct csv_vhd *d, const struct csv_vhd_progress *p, struct csv_why *why)
{
	uint8_t *buf = aligned_alloc(VHD_PAGE, 2 * PIECE);
	enum csv_err err = buf ? copy_all(d, buf, p, why) : vhd_no_memory(why);

	free(buf);
	return err;
}

/* ---- finishing ---- */

/* The parent now reads as the child does, so a VHDX may carry the child's identity. */
static enum csv_err succeed_child(struct csv_vhd *child, struct csv_why *why)
{
	if (child->format == CSV_VHD_VHDX)
		TRY(begin_parent(child, child->h.id, why));
	return vhd_settle(child->parent, why);
}

/*
 * A VHD keeps its ID, so the layer above must record the parent's.  Its relative path still names the child, whose name
 * the parent is about to get.  Until then the parent is found by its present name, which becomes the absolute path.
 */
static enum csv_err relink(struct csv_vhd *above, const struct csv_vhd *parent, struct csv_why *why)
{
	struct csv_vhd_link link = above->h.link;
	bool writable = above->writable;
	enum csv_err err;

	link.id = parent->h.id;
	snprintf(link.absolute, sizeof(link.absolute), "\\%s", vhd_base_name(parent->path));
	above->writable = true;
	err = vhd_set_link(above, &link, why);
	above->writable = writable;
	return err;
}

static enum csv_err finish_lower(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_merge *m = d->merge;
	struct csv_vhd *above = d;
	enum csv_err err;

	while (above->parent != m->child)
		above = above->parent;
	TRY(succeed_child(m->child, why));
	err = d->format == CSV_VHD_VHD ? relink(above, m->parent, why) : CSV_OK;
	/* After an error the file has either link, and the chain in memory must match it. */
	if (!err || (!above->loaded && !vhd_load(above, NULL) && same_id(&above->h.link.id, &m->parent->h.id))) {
		vhd_layer_remove(d, m->child);
		m->child = NULL;
	}
	return err;
}

static enum csv_err finish_locked(struct csv_vhd *d, struct csv_why *why)
{
	TRY(check_unspoiled(d->merge, why));
	if (!d->merge->online)
		return succeed_child(d, why);
	return vhd_is_mirrored(d) ? vhd_commit(d->parent, why) : finish_lower(d, why);
}

enum csv_err csv_vhd_merge_finish(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, true, why));
	err = finish_locked(d, why);
	vhd_leave(d);
	return err;
}

/* Both chains read the same (V5), but only the one that the files name can be loaded. */
enum csv_err csv_vhd_merge_recover(struct csv_vhd *d, unsigned layer, struct csv_why *why)
{
	struct csv_vhd *child, *above;
	enum csv_err err;

	TRY(find_child(d, layer, &child, why));
	TRY(vhd_layer_at(d, layer - 1, &above, why));
	pthread_rwlock_wrlock(&d->state);
	err = vhd_reload(child, why);
	if (!err)
		err = vhd_load(above, why);
	if (!err && !vhd_link_accepts(&above->h.link, &child->h.id) &&
	    vhd_link_accepts(&above->h.link, &child->parent->h.id))
		vhd_layer_remove(d, child);
	above->loaded = false; /* the next use checks its link */
	vhd_leave(d);
	return err;
}

static void forget_merge(struct csv_vhd *d)
{
	pthread_cond_destroy(&d->merge->unlocked);
	pthread_mutex_destroy(&d->merge->mutex);
	free(d->merge);
	d->merge = NULL;
}

struct csv_vhd *csv_vhd_pop(struct csv_vhd *d)
{
	forget_merge(d);
	return vhd_layer_remove(d, d);
}

/* What a failure left of the layer's changes is dropped, so that the merge can be run again. */
static void make_read_only(struct csv_vhd *l, bool failed)
{
	if (failed || l->failure)
		csv_vhd_forget(l, false);
	l->writable = false;
}

enum csv_err csv_vhd_merge_end(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_merge *m;
	enum csv_err err = CSV_OK;

	pthread_rwlock_wrlock(&d->state);
	m = d->merge;
	if (m) {
		err = vhd_settle(m->parent, why);
		if (m->online)
			make_read_only(m->parent, err);
		if (m->online && m->child && m->child != d)
			make_read_only(m->child, false);
		forget_merge(d);
	}
	vhd_leave(d);
	return err;
}

enum csv_err csv_vhd_merge(struct csv_vhd *d, const struct csv_vhd_progress *p, struct csv_why *why)
{
	enum csv_err err = begin(d, 0, false, why), ended;

	if (!err)
		err = csv_vhd_merge_copy(d, p, why);
	if (!err)
		err = csv_vhd_merge_finish(d, why);
	ended = csv_vhd_merge_end(d, err ? NULL : why);
	TRY(err ? err : ended);
	return csv_vhd_tidy(d->parent, why);
}
