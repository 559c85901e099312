/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/query.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/text/json.h"

static void on_piece(void *out, const struct csv_msg *msg)
{
	if (msg->type == CSV_MSG_FACT)
		fwrite(msg->text, 1, strnlen(msg->text, sizeof(msg->text)), out);
}

static enum csv_err parse(const char *text, json_t **answer, struct csv_why *why)
{
	json_auto_t *printed = json_loads(text, 0, NULL);
	const json_t *error = json_object_get(printed, "error");

	if (!json_is_object(printed))
		return csv_fail(why, CSV_IO, "", "its answer cannot be read");
	if (error)
		return csv_fail(why, CSV_IO, "", "%s", csv_json_text(error, "message"));
	*answer = json_incref(printed);
	return CSV_OK;
}

enum csv_err csv_query_node(const struct csv_call *c, uint32_t nodeid, const char *topic, int timeout_ms,
			    json_t **answer, struct csv_why *why)
{
	struct csv_msg request = { .type = CSV_MSG_NODE_QUERY, .node.nodeid = nodeid };
	struct csv_call own = *c;
	char *text = NULL;
	size_t size;
	FILE *out = open_memstream(&text, &size);
	enum csv_err err;

	CSV_ASSERT(out);
	*answer = NULL;
	own.timeout_ms = timeout_ms;
	csv_why_init(&own.why);
	snprintf(request.node.name, sizeof(request.node.name), "%s", topic);
	err = csv_lockd_ask(&own, &request, on_piece, out);
	fclose(out);
	if (err == CSV_TIMEOUT)
		csv_fail(why, err, "", "it has not answered in time");
	else if (err)
		csv_fail(why, err, "", "%s", own.why.text);
	else
		err = parse(text, answer, why);
	free(text);
	return err;
}
