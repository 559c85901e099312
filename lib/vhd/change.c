/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Changes to the size and to the parent.  Each starts from a settled file and ends by dropping the head, so that the
 * next call reads what the file really holds, whether the change succeeded or not.
 */
#include "lib/vhd/vhd1.h"

static enum csv_err start(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why)
{
	TRY(vhd_settle(d, why));
	return vhd_begin(d, id, why);
}

static enum csv_err finish(struct csv_vhd *d, enum csv_err err, struct csv_why *why)
{
	if (!err)
		err = vhd_settle(d, why);
	/* Half a change must never be committed.  The next scan finds the space that it took. */
	vhd_cache_forget(d);
	d->verified = d->verified && !err;
	d->loaded = d->writing = false;
	return err;
}

/* The last block may hold old data beyond the end of the disk. */
static enum csv_err zero_last_block(struct csv_vhd *d, struct csv_why *why)
{
	uint64_t within = d->h.block_size ? d->h.size % d->h.block_size : 0;
	struct vhd_block b;

	if (!within)
		return CSV_OK;
	TRY(vhd_block_get(d, d->h.size / d->h.block_size, &b, why));
	if (b.state != VHD_FULL && b.state != VHD_PARTIAL)
		return CSV_OK;
	return vhd_zero(d, b.data + within, d->h.block_size - within, d->h.type != CSV_VHD_FIXED, why);
}

enum csv_err vhd_check_grow(const struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	TRY(vhd_check_writable(d, why));
	if (size < d->h.size)
		return vhd_fail(d, why, CSV_INVAL, "", "the disk has %" PRIu64 " bytes and cannot shrink", d->h.size);
	if (size == d->h.size)
		return CSV_OK;
	TRY(vhd_check_size(d->format, size, d->h.block_size, d->h.sector_size, why));
	TRY(vhd_check_name(d, size, why));
	if (d->parent && d->parent->h.size > d->h.size)
		return vhd_fail(d, why, CSV_INVAL, "copy it with csvadm vhd convert",
				"the disk is smaller than its parent, so growing would uncover old data");
	return CSV_OK;
}

enum csv_err vhd_grow(struct csv_vhd *d, uint64_t size, const struct csv_vhd_id *id, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_check_grow(d, size, why));
	if (size == d->h.size)
		return CSV_OK;
	TRY(start(d, id, why));
	err = zero_last_block(d, why);
	if (!err)
		err = d->driver ? d->driver->grow(d, size, why) : vhd_set_size(d, size, why);
	return finish(d, err, why);
}

enum csv_err csv_vhd_grow(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, true, why));
	if (size > d->h.size && vhd_is_mirrored(d))
		vhd_merge_spoil(d, CSV_BUSY, "the disk was resized");
	err = vhd_grow(d, size, NULL, why);
	vhd_leave(d);
	return err;
}

static enum csv_err tidy(struct csv_vhd *d, struct csv_why *why)
{
	bool accepts;

	TRY(vhd1_xen_accepts(d, &accepts, why));
	if (accepts)
		return CSV_OK;
	TRY(start(d, NULL, why));
	return finish(d, vhd1_xen_reorder(d, why), why);
}

enum csv_err csv_vhd_tidy(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	if (!vhd1_is_xen(d))
		return CSV_OK;
	TRY(vhd_enter(d, true, why));
	err = tidy(d, why);
	vhd_leave(d);
	return err;
}

/* The disk keeps its identity, so its own children stay valid. */
enum csv_err vhd_set_link(struct csv_vhd *d, const struct csv_vhd_link *link, struct csv_why *why)
{
	TRY(start(d, &d->h.id, why));
	return finish(d, d->driver->set_link(d, link, why), why);
}

static enum csv_err set_parent(struct csv_vhd *d, const struct csv_vhd_info *parent, const struct csv_vhd_link *link,
			       bool force, struct csv_why *why)
{
	char has[CSV_VHD_ID_TEXT], wanted[CSV_VHD_ID_TEXT];

	if (d->h.type != CSV_VHD_DIFFERENCING)
		return csv_fail(why, CSV_INVAL, "", "only a differencing disk has a parent");
	if (d->parent)
		return csv_fail(why, CSV_INVAL, "", "the old parent is still open");
	if (parent->format != d->format || parent->sector_size != d->h.sector_size)
		return csv_fail(why, CSV_INVAL, "", "the parent has another format or sector size than the child");
	if (!force && !vhd_link_accepts(&d->h.link, &parent->id))
		return csv_fail(why, CSV_IDENTITY, "", "the new parent has the ID %s, but the child needs %s",
				csv_vhd_id_text(&parent->id, has), csv_vhd_id_text(&d->h.link.id, wanted));
	return vhd_set_link(d, link, why);
}

enum csv_err csv_vhd_set_parent(struct csv_vhd *d, struct csv_vhd *parent, const char *relative, const char *absolute,
				bool force, struct csv_why *why)
{
	struct csv_vhd_info info;
	struct csv_vhd_link link = { 0 };
	enum csv_err err;

	if (vhd_chain_has(parent, d->file))
		return csv_fail(why, CSV_INVAL, "",
				"the new parent is this disk or depends on it, which would be a loop");
	if (csv_vhd_depth(parent) >= CSV_VHD_DEPTH_MAX)
		return csv_fail(why, CSV_INVAL, "", "a chain has at most %u disks", CSV_VHD_DEPTH_MAX);
	TRY(vhd_link_paths(&link, relative, absolute, why));
	TRY(csv_vhd_settle(parent, why));
	TRY(csv_vhd_info(parent, 0, &info, why));
	link.id = info.id;
	TRY(vhd_enter(d, true, why));
	if (vhd1_is_xen(d)) /* vhd-util check needs each path to lead to the parent, also on another host. */
		*link.absolute = '\0';
	err = set_parent(d, &info, &link, force, why);
	vhd_leave(d);
	return err ? err : csv_vhd_tidy(d, why);
}
