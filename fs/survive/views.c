/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Brings the views to rest for a reload.  As in a handoff, the old program flushes their tables. */
#include <stdlib.h>

#include "fs/survive/parts.h"
#include "fs/view/view_int.h"
#include "lib/base/bug.h"

static struct csv_view *view_at(struct csv_list *pos)
{
	return csv_list_entry(pos, struct csv_view, link);
}

bool reload_views_are_changing(struct csv_mount *m)
{
	struct csv_list *pos;
	bool changing = false;

	pthread_mutex_lock(&m->views->lock);
	csv_list_for_each(pos, &m->views->views)
		changing |= view_at(pos)->changing;
	pthread_mutex_unlock(&m->views->lock);
	return changing;
}

/* No request is left, so only handles have views, and the list does not change. */
enum csv_err reload_views_quiet(struct csv_mount *m, uint64_t until_ns)
{
	struct csv_iref *owned = calloc(csv_handle_count(m->handles) + 1, sizeof(*owned));
	struct csv_list *pos;
	enum csv_err err;
	unsigned n = 0;

	if (!owned)
		return CSV_NOMEM;
	csv_list_for_each(pos, &m->views->views)
		if (view_at(pos)->owned && !CSV_BUG(R1_VIEWS_NOT_FLUSHED))
			owned[n++] = view_at(pos)->ref;
	err = csv_views_quiet(m, owned, n, until_ns);
	free(owned);
	return err;
}
