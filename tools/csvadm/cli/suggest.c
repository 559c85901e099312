/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/suggest.h"

#include <stdio.h>
#include <string.h>

#include "lib/text/nearest.h"
#include "tools/csvadm/cli/ask.h"

#define ANSWER_MS 2000 /* a suggestion is not worth a longer wait */

json_t *csv_known_names(const struct csv_call *c, enum csv_name_kind kind)
{
	static const struct {
		enum csv_msg_type request, record;
	} kinds[] = {
		[CSV_NAMES_VOLUME] = { CSV_MSG_STATUS, CSV_MSG_STATUS_VOLUME },
		[CSV_NAMES_NODE] = { CSV_MSG_NODE_LIST, CSV_MSG_STATUS_NODE },
		[CSV_NAMES_VM] = { CSV_MSG_HANDLE_LIST, CSV_MSG_HANDLE },
	};
	struct csv_call quiet = { .run_dir = c->run_dir, .timeout_ms = ANSWER_MS };
	json_t *names = json_object();
	CSV_ANSWER(a);

	csv_ask(&quiet, &a, CSV_REQUEST(kinds[kind].request), NULL);
	csv_answer_each(&a, kinds[kind].record, m) {
		const char *name = kind == CSV_NAMES_VOLUME ? m->volume.name
				   : kind == CSV_NAMES_NODE ? m->node.name
							    : m->handle.vm;

		if (*name && (kind != CSV_NAMES_VM || memchr(name, 0, sizeof(m->handle.vm))))
			json_object_set_new(names, name, json_true());
	}
	return names;
}

void csv_suggest_among(struct csv_call *c, json_t *names, const char *typed)
{
	struct csv_nearest near = { .word = typed };
	const char *name;
	json_t *v;

	if (json_object_get(names, typed))
		return;
	json_object_foreach(names, name, v)
	{
		csv_nearest_offer(&near, name);
	}
	if (near.best)
		snprintf(c->why.hint, sizeof(c->why.hint), "did you mean %s?", near.best);
}

void csv_suggest(struct csv_call *c, enum csv_name_kind kind, const char *typed)
{
	json_t *names = csv_known_names(c, kind);

	csv_suggest_among(c, names, typed);
	json_decref(names);
}
