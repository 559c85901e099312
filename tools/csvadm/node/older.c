/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/older.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/version.h"
#include "tools/csvadm/cli/ask.h"

void csv_find_older_node(struct csv_call *c, bool or_absent, char name[CSV_NODENAME_MAX + 1])
{
	CSV_ANSWER(a);

	*name = 0;
	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_NODE_LIST), NULL);
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m)
		if ((or_absent || !strcmp(m->node.state, "member")) &&
		    strverscmp(csv_version_reported(m->node.version) ?: "", "0.3") < 0)
			snprintf(name, CSV_NODENAME_MAX + 1, "%s", m->node.name);
}
