/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/ask.h"

#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/base/try.h"

#define TERMINATE(field) ((field)[sizeof(field) - 1] = 0)

void csv_answer_add(void *answer, const struct csv_msg *msg)
{
	struct csv_answer *a = answer;
	struct csv_msg *m;

	a->records = reallocarray(a->records, a->count + 1, sizeof(*msg));
	CSV_ASSERT(a->records);
	m = &a->records[a->count++];
	*m = *msg;
	if (m->type == CSV_MSG_STATUS_VOLUME) {
		TERMINATE(m->volume.name);
		TERMINATE(m->volume.mount);
		TERMINATE(m->volume.lun);
		TERMINATE(m->volume.state);
		TERMINATE(m->volume.reason);
	} else if (m->type == CSV_MSG_STATUS_NODE) {
		TERMINATE(m->node.name);
		TERMINATE(m->node.state);
	}
}

enum csv_err csv_ask(const struct csv_call *c, struct csv_answer *a, struct csv_msg *request, struct csv_why *why)
{
	CSV_ASSERT(request->type != CSV_MSG_LOCK_LIST && request->type != CSV_MSG_BRL_LIST);
	if (!a->client)
		TRY(csv_client_admin(c->run_dir, c->timeout_ms, &a->client, &a->welcome, why));
	return csv_client_call(a->client, request, c->timeout_ms, csv_answer_add, a, why);
}

const struct csv_msg *csv_answer_next(const struct csv_answer *a, enum csv_msg_type type, const struct csv_msg *after)
{
	size_t i = after ? (size_t)(after - a->records) + 1 : 0;

	CSV_ASSERT(i <= a->count);
	while (i < a->count && a->records[i].type != type)
		i++;
	return i < a->count ? &a->records[i] : NULL;
}

void csv_answer_free(struct csv_answer *a)
{
	csv_client_close(a->client);
	free(a->records);
}
