/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a VHD's list of the children that it has had, so that one which returns after a change is refused (V9). */
#include "csv/history.h"
#include "fs/meta/xattr.h"
#include "fs/relation/relation.h"

struct question {
	const struct csv_vhd_id *child;
	enum csv_history_state state;
};

static enum csv_err read_history(struct csv_freq *r, struct csv_iref file, struct csv_history *h)
{
	size_t len = 0;
	enum csv_err err = csv_xattr_get(&r->ctx, file, CSV_XATTR_HISTORY, &h->disk, sizeof(h->disk), &len);

	csv_history_load(h, err == CSV_OK ? len : 0);
	return err == CSV_NODATA || err == CSV_RANGE ? CSV_OK : err;
}

static enum csv_err ask_body(struct csv_freq *r)
{
	struct question *q = r->job.arg;
	struct csv_history h;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(read_history(r, r->ref, &h));
	q->state = csv_history_find(&h, q->child->bytes);
	return CSV_OK;
}

bool relation_is_outdated(struct csv_mount *m, struct csv_iref parent, const struct csv_vhd_id *child)
{
	struct question q = { child };

	return job_run(m, parent, ask_body, &q) == CSV_OK && q.state == CSV_HISTORY_OUTDATED;
}

/* Adds the child in r->job.arg, or without one declares all children outdated. */
static enum csv_err change_body(struct csv_freq *r)
{
	const struct csv_vhd_id *child = r->job.arg;
	struct csv_history h;

	TRY(freq_hold_ags(r));
	TRY(freq_hold_inode(r, CSV_EX));
	TRY(read_history(r, r->ref, &h));
	if (child ? csv_history_find(&h, child->bytes) != CSV_HISTORY_UNKNOWN : h.outdated == h.count)
		return CSV_OK;
	if (child)
		csv_history_add(&h, child->bytes);
	else
		h.outdated = h.count;
	return relation_put(r, r->ref, CSV_XATTR_HISTORY, &h.disk, csv_history_store(&h));
}

enum csv_err relation_remember(struct csv_mount *m, struct csv_iref parent, const struct csv_vhd_id *child)
{
	struct question q = { child };

	TRY(job_run(m, parent, ask_body, &q));
	return q.state == CSV_HISTORY_UNKNOWN ? job_run(m, parent, change_body, (void *)(uintptr_t)child) : CSV_OK;
}

bool relation_has_valid_children(struct csv_freq *r, struct csv_iref file)
{
	struct csv_history h;

	return read_history(r, file, &h) == CSV_OK && h.outdated < h.count;
}

enum csv_err relation_outdate(struct csv_mount *m, struct csv_iref parent)
{
	TRY(job_run(m, parent, change_body, NULL));
	return csv_journal_commit(&m->fs, 0);
}

enum csv_err relation_drop_history(struct csv_freq *r)
{
	size_t len;

	if (csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_HISTORY, NULL, 0, &len) != CSV_OK)
		return CSV_OK;
	return relation_put(r, r->ref, CSV_XATTR_HISTORY, NULL, 0);
}
