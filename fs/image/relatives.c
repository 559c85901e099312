/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/image/relatives.h"

#include <string.h>

#include "csv/history.h"
#include "csv/relation.h"
#include "fs/meta/xattr.h"

static bool note_name(void *arg, const char *name, size_t len)
{
	struct relation_summary *s = arg;

	s->placed |= !strcmp(name, CSV_RELATION_PLACE);
	s->is_child |= !strcmp(name, CSV_RELATION_PARENT);
	s->is_parent |= !strncmp(name, CSV_RELATION_CHILD, strlen(CSV_RELATION_CHILD));
	s->has_history |= !strcmp(name, CSV_XATTR_HISTORY);
	return true;
}

enum csv_err relation_summarize(struct csv_freq *r, struct csv_iref file, struct relation_summary *s)
{
	*s = (struct relation_summary){ 0 };
	return csv_xattr_list(&r->ctx, file, note_name, s);
}
