/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Rule V8 across a crash of csvfs.  One row in shared memory describes the switch of all disks before any part of it
 * happens.  A successor that finds the row completes every part.  Each step can be repeated, and no request is served
 * before the last one.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/ioctl.h"
#include "fs/journal/journal.h"
#include "fs/lock/brl.h"
#include "fs/view/checkpoint.h"
#include "lib/base/log.h"

struct row {
	uint32_t n;
	struct view_switch disk[CSV_CHECKPOINT_DISKS_MAX];
};

enum csv_err view_switches_open(struct csv_views *views)
{
	return csv_rows_open("view switches", sizeof(struct row), VIEWS_MAX, &views->switch_rows);
}

uint32_t view_switch_begin(struct csv_views *views, const struct view_switch *disks, unsigned n)
{
	struct row row = { .n = n };
	uint32_t number = 0;

	memcpy(row.disk, disks, n * sizeof(*disks));
	pthread_mutex_lock(&views->lock);
	csv_rows_put(views->switch_rows, &number, &row, sizeof(row));
	pthread_mutex_unlock(&views->lock);
	return number;
}

void view_switch_end(struct csv_views *views, uint32_t number)
{
	pthread_mutex_lock(&views->lock);
	csv_rows_del(views->switch_rows, &number);
	pthread_mutex_unlock(&views->lock);
}

/* ---- the successor ---- */

static enum csv_err move_nodes(void *views, const void *saved, uint32_t number)
{
	const struct row *row = saved;

	for (const struct view_switch *s = row->disk; s < row->disk + row->n; s++)
		view_nodes_move(views, s->from, s->to, s->other);
	return CSV_OK;
}

void view_switches_inherit(struct csv_views *views)
{
	(void)csv_rows_each(views->switch_rows, move_nodes, views);
}

/* Finds the switch of the chain found->row, or else that of the container found->from.  EXIST: *found is filled. */
static enum csv_err find(void *arg, const void *saved, uint32_t number)
{
	const struct row *row = saved;
	struct view_switch *found = arg;

	for (const struct view_switch *s = row->disk; s < row->disk + row->n; s++) {
		if (found->row ? s->row == found->row : chain_same_file(s->from, found->from)) {
			*found = *s;
			return CSV_EXIST;
		}
	}
	return CSV_OK;
}

bool view_switch_of_chain(struct csv_views *views, uint32_t row, struct view_switch *found)
{
	found->row = row;
	return csv_rows_each(views->switch_rows, find, found) == CSV_EXIST;
}

/* A handle that was opened by the checkpoint's own name stays with the old file, and so does a revoked one. */
void view_switch_redirect(struct csv_mount *m, struct csv_handle *h)
{
	struct view_switch s = { .from = h->ref };

	if (h->view_node && !h->revoked && !h->abandoned &&
	    csv_rows_each(m->views->switch_rows, find, &s) == CSV_EXIST &&
	    chain_same_file(view_node_ref(m, h->view_node), s.to))
		h->ref = s.to;
}

static enum csv_err exchange_body(struct csv_freq *r)
{
	const struct row *row = r->job.arg;
	struct csv_rename names[CSV_CHECKPOINT_DISKS_MAX];
	struct csv_iref named;

	for (unsigned i = 0; i < row->n; i++) {
		const struct view_switch *s = &row->disk[i];

		names[i] = (struct csv_rename){ .from_dir = s->folder,
						.to_dir = s->folder,
						.from = s->name,
						.to = s->other,
						.moved = s->from,
						.replaced = s->to,
						.flags = RENAME_EXCHANGE };
		TRY(freq_hold(r, CSV_RES_INODE, s->folder.ino, CSV_EX));
		TRY(freq_hold(r, CSV_RES_INODE, s->from.ino, CSV_EX));
		TRY(freq_hold(r, CSV_RES_INODE, s->to.ino, CSV_EX));
	}
	TRY(freq_missing(r));
	TRY(csv_lookup(&r->ctx, names->from_dir, names->from, &named));
	return named.ino == names->replaced.ino ? CSV_OK : csv_exchange_all(&r->ctx, names, row->n, &r->tid);
}

static enum csv_err finish(void *arg, const void *saved, uint32_t number)
{
	struct csv_mount *m = arg;
	struct row row = *(const struct row *)saved;
	enum csv_err err = job_run(m, row.disk->from, exchange_body, &row);

	if (err == CSV_OK)
		err = csv_journal_commit(&m->fs, 0);
	for (const struct view_switch *s = row.disk; s < row.disk + row.n; s++) {
		struct csv_view *v = view_get(m, s->to, false);

		if (v && err == CSV_OK) {
			csv_handle_each(h, m->handles)
				if (h->view == v && !h->revoked)
					csv_range_move(m->ranges, h->id, h->ref.ino, h->ref.gen, h->lease != NULL);
			ckpt_record_names(m, v, s->folder, s->name, s->other);
		} else if (v) { /* K4: the guest would write a file that does not have the disk's name. */
			csv_error("inode %llu: its raw view fails, because its checkpoint cannot be completed: %s",
				  (unsigned long long)s->from.ino, csv_err_text(err));
			view_pause(v);
			view_lose(v, true);
			view_resume(v);
		}
		view_put(v);
	}
	view_switch_end(m->views, number);
	return CSV_OK;
}

void view_switches_finish(struct csv_mount *m)
{
	(void)csv_rows_each(m->views->switch_rows, finish, m);
}
