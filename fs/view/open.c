/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The size of a view, opening it, and what happens when a writer closes it. */
#include <errno.h>

#include "csv/ioctl.h"
#include "fs/handoff/handles.h"
#include "fs/lease/lease.h"
#include "fs/meta/xattr.h"
#include "fs/view/view_int.h"
#include "lib/base/bug.h"

/* ---- size ---- */

static enum csv_err pin_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	csv_hold_pin(&r->op, csv_res(CSV_RES_INODE, r->ref.ino));
	return CSV_OK;
}

/* Closes f. */
static enum csv_err read_headers(struct chain_file *f, const char *name, uint64_t *size, bool *flat)
{
	struct csv_vhd_options o = { .named = csv_vhd_format_of_name(name), .path = name };
	struct csv_vhd_info info;
	struct csv_vhd *disk;
	enum csv_err err;

	TRY(csv_vhd_open(&f->base, &o, &disk, NULL));
	err = csv_vhd_info(disk, 0, &info, NULL);
	if (err == CSV_OK)
		*size = info.size;
	if (flat)
		*flat = err == CSV_OK && info.format == CSV_VHD_VHD && info.type == CSV_VHD_FIXED &&
			csv_vhd_may_write(disk, NULL) == CSV_OK;
	csv_vhd_close(disk, NULL);
	return err;
}

/*
 * *flat, unless it is NULL: the disk is simply the start of its container.
 *
 * A guest that allocates on another node would take the inode's lock back between any two reads, so it is pinned.  The
 * reads need no other lock.
 */
static enum csv_err read_size(struct csv_freq *r, const char *name, uint64_t *size, bool *flat)
{
	struct chain_file *f;
	enum csv_err err;

	TRY(chain_file_open(r->m, r->attr.ref, false, &f));
	err = job_run(r->m, r->attr.ref, pin_body, NULL);
	if (err != CSV_OK) {
		f->base.ops->close(&f->base);
		return err;
	}
	err = read_headers(f, name, size, flat);
	csv_hold_unpin(r->m->locks, csv_res(CSV_RES_INODE, r->attr.ref.ino));
	return err;
}

/* The view of a damaged container exists and is empty, so that an open fails with the cause and creates no file. */
static enum csv_err stat_job(struct csv_freq *r)
{
	char name[CSV_NAME_MAX + 1] = "";
	struct csv_iref folder;
	enum csv_err err;
	unsigned tries = 0;

	if (r->view.node)
		TRY(view_node_place(r->m, r->view.node, &folder, name));
	else
		memcpy(name, r->name, csv_view_stem(r->name));
	r->attr.size = r->view.held ? r->view.held->size : 0;
	do
		err = read_size(r, name, &r->attr.size, NULL);
	while (chain_may_be_torn(err) && ++tries < VIEW_READ_TRIES);
	return chain_may_be_torn(err) || err == CSV_FOREIGN || err == CSV_FEATURE ? CSV_OK : err;
}

enum csv_err view_stat(struct csv_freq *r)
{
	struct csv_view *v = r->view.held = view_get(r->m, r->attr.ref, false);

	if (!v || !view_knows_size(v))
		return job_offload(r, stat_job);
	r->attr.size = v->size;
	return CSV_OK;
}

/* ---- opening ---- */

/* During a handoff the guest stands still, and the source has checked the container. */
static enum csv_err check_container(struct csv_freq *r, struct csv_view *v, struct csv_why *why)
{
	bool moving = view_is_moving(r->m, v->ref);
	enum csv_err err;

	if (v->owned || (moving && view_knows_size(v)))
		return CSV_OK;
	TRY(view_refresh(v, why));
	if (!r->handle->writable || moving)
		return CSV_OK;
	pthread_mutex_lock(&v->loading);
	err = v->owned ? CSV_OK : csv_vhd_may_write(v->disk, why);
	pthread_mutex_unlock(&v->loading);
	return err;
}

/* *arg is the name by which the container is opened. */
static enum csv_err not_deleting_body(struct csv_freq *r)
{
	char name[CSV_NAME_MAX + 1] = "";
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	if (csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_DELETING, name, CSV_NAME_MAX, &len) != CSV_OK)
		return CSV_OK;
	return strcmp(name, r->job.arg) != 0 ? CSV_OK : CSV_BUSY;
}

static enum csv_err attach(struct csv_freq *r, struct csv_view *v, struct csv_why *why)
{
	char name[CSV_NAME_MAX + 1];
	struct csv_iref folder;
	enum csv_err err;
	bool first;

	TRY(view_node_place(r->m, r->view.node, &folder, name));
	err = job_run(r->m, r->handle->ref, not_deleting_body, name);
	if (err == CSV_BUSY)
		csv_fail(why, err, "finish that with csvadm vm checkpoint delete", "its checkpoint is being deleted");
	TRY(err);
	pthread_mutex_lock(&v->loading);
	first = !v->disk;
	err = first ? parents_open_chain(r, v->ref, folder, name, &v->top, &v->disk, why)
		    : parents_check_access(r, v->ref, v->disk, why);
	if (err == CSV_OK && first)
		err = view_note_size(v, why);
	if (first && v->disk)
		view_remember(v);
	pthread_mutex_unlock(&v->loading);
	if (err == CSV_OK && (first || r->handle->writable) && !view_is_moving(r->m, v->ref))
		view_record_chain(v, folder, name, r->handle->writable ? RELATION_USED : RELATION_ARRIVED);
	return err == CSV_OK ? check_container(r, v, why) : err;
}

/* V8: a checkpoint moves the nodes and then the handles, so an open that it has missed finds its node changed. */
static void give_view(struct csv_view *v, uint64_t node, struct csv_handle *h)
{
	bool current;

	pthread_mutex_lock(&v->m->views->lock);
	current = chain_same_file(v->ref, h->ref);
	pthread_mutex_unlock(&v->m->views->lock);
	if (!current || !chain_same_file(view_node_ref(v->m, node), h->ref))
		return;
	h->view = v;
	csv_mount_handle_tell(v->m, h);
}

static enum csv_err attach_job(struct csv_freq *r)
{
	struct csv_view *v;
	struct csv_why why;
	enum csv_err err;
	unsigned tries = 0;

	CSV_STOP("VIEW", "attaching");
	v = view_get(r->m, r->handle->ref, true);
	do {
		csv_why_init(&why);
		err = v ? attach(r, v, &why) : CSV_NOMEM;
	} while (chain_may_be_torn(err) && ++tries < VIEW_READ_TRIES);
	/* What is wrong with a file that a checkpoint has replaced does not matter: the kernel opens the new one. */
	if (!chain_same_file(view_node_ref(r->m, r->view.node), r->handle->ref)) {
		err = CSV_OK;
	} else if (view_report(r->handle->ref, "open", err, &why) == CSV_OK) {
		csv_handle_with(r->handle, r->m->handles)
			give_view(v, r->view.node, r->handle);
		if (r->handle->view)
			return CSV_OK;
	}
	view_put(v);
	handle_abandon(r->m, r->handle);
	/* With ENOENT the container would seem to be missing, and with ESTALE the kernel would try again. */
	r->noent = ENOLINK;
	return err == CSV_OK ? CSV_STALE : err == CSV_STALE ? CSV_BUSY : err;
}

/* H11: a shared handle needs no engine.  It reads and writes the container, up to the footer. */
static enum csv_err attach_shared_job(struct csv_freq *r)
{
	char name[CSV_NAME_MAX + 1];
	struct csv_iref folder;
	struct csv_why why;
	bool flat = false;
	uint64_t size = 0;
	enum csv_err err = view_node_place(r->m, r->view.node, &folder, name);

	csv_why_init(&why);
	if (err == CSV_OK)
		err = read_size(r, name, &size, &flat);
	csv_handle_with(r->handle, r->m->handles)
		r->handle->shared_size = size;
	if (err == CSV_OK && !flat)
		err = csv_fail(&why, CSV_INVAL, "run csvadm vhd unshare on it", "it is shared, but is no fixed VHD");
	if (view_report(r->handle->ref, "open", err, &why) != CSV_OK)
		handle_abandon(r->m, r->handle);
	return err;
}

enum csv_err view_attach(struct csv_freq *r)
{
	enum csv_err err = job_offload(r, r->handle->shared ? attach_shared_job : attach_job);

	if (err != FREQ_LATER)
		handle_abandon(r->m, r->handle);
	return err;
}

/* ---- closing ---- */

static bool may_write(const struct csv_handle *h)
{
	return h->writable && h->lease && !h->revoked;
}

/* That writer will flush the view when it closes.  It may be a VM that has come back to this node. */
static bool has_other_writer(struct csv_mount *m, const struct csv_handle *h)
{
	csv_handle_each(other, m->handles)
		if (other != h && other->view == h->view && may_write(other) && !other->closing)
			return true;
	return false;
}

/*
 * A settled container has no log, so any program can open it.  During a handoff that would only lengthen the guest's
 * pause.  The last writer settles it instead, even if it has written nothing.
 */
static enum csv_err stop(struct csv_view *v, const struct csv_handle *h)
{
	bool others = h && has_other_writer(v->m, h), last = !others && (!h || h->closing), settle;
	struct csv_why why;
	enum csv_err err;

	if (others && !may_write(h))
		return CSV_OK;
	csv_why_init(&why);
	view_pause(v);
	settle = !view_is_moving(v->m, v->ref);
	if (settle && h && may_write(h) && csv_lease_held(v->m->leases, v->ref, NULL))
		(void)view_own(v, NULL);
	/* The close of one of several descriptors must not end a merge. */
	err = !last && v->changing && v->owned ? csv_vhd_flush(v->disk, &why) : view_disown(v, settle, last, &why);
	view_report(v->ref, "flush", err, &why);
	view_resume(v);
	return err;
}

static enum csv_err stop_job(struct csv_freq *r)
{
	r->view.err = stop(r->view.held, r->handle);
	view_put(r->view.held);
	r->view.held = NULL;
	r->view.stopped = true;
	freq_again(r);
	return FREQ_LATER;
}

enum csv_err view_stop_writing(struct csv_freq *r, struct csv_view *v)
{
	if (!r->view.held)
		view_hold(v);
	r->view.held = v;
	/* The lease must not go before this is done, so a lack of threads only delays it. */
	return job_offload(r, stop_job) == FREQ_LATER ? FREQ_LATER : freq_pause(r);
}
