/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/suggest.h"

#include <stdio.h>
#include <string.h>

#include "lib/text/nearest.h"

#define ANSWER_MS 2000 /* a suggestion is not worth a longer wait */

struct names {
	enum csv_name_kind kind;
	json_t *set;
};

static void add(struct names *n, const char *name, size_t size)
{
	if (*name && memchr(name, 0, size))
		json_object_set_new(n->set, name, json_true());
}

static void on_answer(void *arg, const struct csv_msg *msg)
{
	struct names *n = arg;

	if (n->kind == CSV_NAMES_VOLUME && msg->type == CSV_MSG_STATUS_VOLUME)
		add(n, msg->volume.name, sizeof(msg->volume.name));
	else if (n->kind == CSV_NAMES_NODE && msg->type == CSV_MSG_STATUS_NODE)
		add(n, msg->node.name, sizeof(msg->node.name));
	else if (n->kind == CSV_NAMES_VM && msg->type == CSV_MSG_HANDLE)
		add(n, msg->handle.vm, sizeof(msg->handle.vm));
}

json_t *csv_known_names(const struct csv_call *c, enum csv_name_kind kind)
{
	static const enum csv_msg_type requests[] = {
		[CSV_NAMES_VOLUME] = CSV_MSG_STATUS,
		[CSV_NAMES_NODE] = CSV_MSG_NODE_LIST,
		[CSV_NAMES_VM] = CSV_MSG_HANDLE_LIST,
	};
	struct csv_call quiet = { .run_dir = c->run_dir, .timeout_ms = ANSWER_MS };
	struct names n = { .kind = kind, .set = json_object() };
	struct csv_msg req = { .type = requests[kind] };

	csv_lockd_ask(&quiet, &req, on_answer, &n);
	return n.set;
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
