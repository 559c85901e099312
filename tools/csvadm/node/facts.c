/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/facts.h"

#include <string.h>

#include "tools/csvadm/node/preflight.h"

static void on_fact(void *facts, const struct csv_msg *msg)
{
	if (msg->type == CSV_MSG_FACT && memchr(msg->text, 0, sizeof(msg->text)))
		csv_facts_add(facts, msg->text);
}

json_t *csv_facts_of(struct csv_client *cl, uint32_t nodeid, int timeout_ms)
{
	struct csv_msg request = { .type = CSV_MSG_NODE_FACTS, .node.nodeid = nodeid };
	json_t *facts = json_object();

	if (!csv_client_call(cl, &request, timeout_ms, on_fact, facts, NULL))
		return facts;
	json_decref(facts);
	return NULL;
}

const char *csv_fact(const json_t *facts, const char *key)
{
	return json_string_value(json_array_get(json_object_get(facts, key), 0)) ?: "";
}
