/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The size of a view, opening it, and what happens when a writer closes it. */
#include <errno.h>

#include "fs/lease/lease.h"
#include "fs/view/view_int.h"

/* ---- size ---- */

static enum csv_err read_size(struct csv_freq *r, const char *name, uint64_t *size)
{
	struct csv_vhd_options o = { .named = csv_vhd_format_of_name(name), .path = name };
	struct csv_vhd_info info;
	struct csv_vhd *disk;
	struct view_file *f;
	enum csv_err err;

	TRY(view_file_open(r->m, r->attr.ref, false, &f));
	TRY(csv_vhd_open(&f->base, &o, &disk, NULL));
	err = csv_vhd_info(disk, 0, &info, NULL);
	if (err == CSV_OK)
		*size = info.size;
	csv_vhd_close(disk, NULL);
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
		err = read_size(r, name, &r->attr.size);
	while (view_may_be_torn(err) && ++tries < VIEW_READ_TRIES);
	return view_may_be_torn(err) || err == CSV_FOREIGN || err == CSV_FEATURE ? CSV_OK : err;
}

enum csv_err view_stat(struct csv_freq *r)
{
	struct csv_view *v = r->view.held = view_get(r->m, r->attr.ref, false);

	if (!v || !(view_is_valid(v) || (v->size_fixed && view_is_moving(r->m, r->attr.ref))))
		return view_offload(r, stat_job);
	r->attr.size = v->size;
	return CSV_OK;
}

/* ---- opening ---- */

/* During a handoff the guest stands still, and the source has checked the container. */
static enum csv_err check_container(struct csv_freq *r, struct csv_view *v, struct csv_why *why)
{
	enum csv_err err;

	if (v->owned || view_is_moving(r->m, v->ref))
		return CSV_OK;
	TRY(view_refresh(v, why));
	if (!r->handle->writable)
		return CSV_OK;
	pthread_mutex_lock(&v->loading);
	err = v->owned ? CSV_OK : csv_vhd_may_write(v->disk, why);
	pthread_mutex_unlock(&v->loading);
	return err;
}

static enum csv_err attach(struct csv_freq *r, struct csv_view *v, struct csv_why *why)
{
	char name[CSV_NAME_MAX + 1];
	struct csv_iref folder;
	enum csv_err err;
	bool first;

	TRY(view_node_place(r->m, r->view.node, &folder, name));
	pthread_mutex_lock(&v->loading);
	first = !v->disk;
	err = first ? view_open_chain(r, v, folder, name, why) : view_check_parents(r, v, why);
	if (err == CSV_OK && first)
		err = view_note_size(v, why);
	pthread_mutex_unlock(&v->loading);
	return err == CSV_OK ? check_container(r, v, why) : err;
}

static void give_view(void *arg, struct csv_handle *h)
{
	h->view = arg;
}

static enum csv_err attach_job(struct csv_freq *r)
{
	struct csv_view *v = view_get(r->m, r->handle->ref, true);
	struct csv_why why;
	enum csv_err err;
	unsigned tries = 0;

	do {
		csv_why_init(&why);
		err = v ? attach(r, v, &why) : CSV_NOMEM;
	} while (view_may_be_torn(err) && ++tries < VIEW_READ_TRIES);
	if (view_report(r->handle->ref, "open", err, &why) == CSV_OK) {
		csv_handle_with(r->m->handles, r->handle, give_view, v);
		return CSV_OK;
	}
	view_put(v);
	handle_abandon(r->m, r->handle);
	/* With ENOENT the container would seem to be missing, and with ESTALE the kernel would try again. */
	r->noent = ENOLINK;
	return err == CSV_STALE ? CSV_BUSY : err;
}

enum csv_err view_attach(struct csv_freq *r)
{
	enum csv_err err = view_offload(r, attach_job);

	if (err != FREQ_LATER)
		handle_abandon(r->m, r->handle);
	return err;
}

/* ---- closing ---- */

/*
 * A settled container has no log, so any program can open it.  During a handoff that would only lengthen the guest's
 * pause.  The last writer settles it instead, even if it has written nothing.
 */
static enum csv_err stop_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.held;
	const struct csv_handle *h = r->handle;
	bool keeps_share = h && !h->closing;
	struct csv_why why;
	bool settle;

	csv_why_init(&why);
	view_pause(v);
	settle = !view_is_moving(r->m, v->ref);
	if (settle && h && !h->idle && !h->revoked && csv_lease_held(r->m->leases, v->ref, NULL))
		(void)view_own(v, NULL);
	r->view.err = view_report(v->ref, "flush", view_disown(v, settle, !keeps_share, &why), &why);
	view_resume(v);
	view_put(v);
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
	return view_offload(r, stop_job) == FREQ_LATER ? FREQ_LATER : freq_pause(r);
}
