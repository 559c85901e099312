/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/older.h"

#include <stdio.h>
#include <string.h>

#include "lib/text/json.h"

void csv_find_older_node(struct csv_call *c, bool or_absent, char name[CSV_NODENAME_MAX + 1])
{
	struct csv_call status;
	const json_t *node;
	size_t i;

	*name = 0;
	csv_run(c, &status, CSV_WORDS("status"));
	json_array_foreach(json_object_get(status.result, "nodes"), i, node)
	{
		if ((or_absent || csv_json_is(node, "state", "member")) &&
		    strverscmp(csv_json_text(node, "version"), "0.3") < 0)
			snprintf(name, CSV_NODENAME_MAX + 1, "%s", csv_json_text(node, "name"));
	}
	json_decref(status.result);
}
