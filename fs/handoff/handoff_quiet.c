/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Quiet: nothing of the bundle in flight, what was answered is on the LUN.  That takes as long as the LUN takes, and
 * the guest stands still meanwhile: so a commit gives up here when its time is over, while it still can.
 */
#include <stdatomic.h>
#include <stdlib.h>

#include "fs/handoff/handoff_int.h"
#include "lib/base/thread.h"

/* A flush. It ends by itself, whether somebody waits for it or not; csv_handoffs_free() waits for all. */
struct sync_wait {
	struct csv_data_req req;
	struct csv_handoffs *hs;
	struct csv_flag over;
	enum csv_err err;
	_Atomic unsigned refs; /* the waiter and the flush */
};

static void put(struct sync_wait *w)
{
	struct csv_handoffs *hs = w->hs;

	if (atomic_fetch_sub(&w->refs, 1) > 1)
		return;
	csv_file_put(hs->cfg.data, w->req.file);
	csv_flag_destroy(&w->over);
	free(w);
	pthread_mutex_lock(&hs->mutex);
	hs->syncs--;
	pthread_cond_broadcast(&hs->wake);
	pthread_mutex_unlock(&hs->mutex);
}

static void sync_done(struct csv_data_req *req, enum csv_err err)
{
	struct sync_wait *w = csv_list_entry(req, struct sync_wait, req);

	w->err = err;
	csv_flag_raise(&w->over);
	put(w);
}

static enum csv_err sync_file(struct csv_handoffs *hs, struct csv_file *f, uint64_t until_ns)
{
	struct sync_wait *w = calloc(1, sizeof(*w));
	enum csv_err err = CSV_TIMEOUT;

	if (!w)
		return CSV_NOMEM;
	w->req = (struct csv_data_req){ .ctx = { .fs = hs->cfg.fs }, .file = f, .done = sync_done };
	w->hs = hs;
	w->refs = 2;
	csv_flag_init(&w->over);
	csv_file_hold(hs->cfg.data, f);
	pthread_mutex_lock(&hs->mutex);
	hs->syncs++;
	pthread_mutex_unlock(&hs->mutex);
	csv_data_sync(hs->cfg.data, &w->req, true);
	if (csv_flag_wait(&w->over, until_ns))
		err = w->err;
	put(w);
	return err;
}

/* All are drained before the first flush: it covers them all, and the others have none to wait for. */
enum csv_err csv_ho_quiet(struct csv_handoffs *hs, struct ho_bundle *b, uint64_t until_ns, struct timespec *mtime)
{
	struct csv_data *d = hs->cfg.data;
	struct csv_file *f[CSV_HO_FILES_MAX];
	struct csv_iref images[CSV_HO_FILES_MAX];
	enum csv_err err = CSV_OK;
	unsigned n = 0;

	for (; n < b->nfiles && err == CSV_OK; n += err == CSV_OK)
		err = csv_file_get(d, b->file[n].ref, &f[n]);
	for (unsigned i = 0; i < n; i++)
		images[i] = b->file[i].ref;
	if (err == CSV_OK && hs->cfg.quiet)
		err = hs->cfg.quiet(hs->cfg.arg, images, n, until_ns);
	for (unsigned i = 0; i < n && err == CSV_OK; i++)
		err = csv_data_drain(d, f[i], until_ns);
	for (unsigned i = 0; i < n; i++) {
		if (err == CSV_OK && !csv_file_is_synced(d, f[i]))
			err = sync_file(hs, f[i], until_ns);
		if (!csv_file_times_pending(f[i], &mtime[i]))
			mtime[i] = (struct timespec){ 0 };
		csv_file_put(d, f[i]);
	}
	return err;
}
