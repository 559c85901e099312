/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm node answer: what csvlockd runs for another node's csv_query_node(). Later releases ask it too. */
#include <string.h>

#include "lib/base/try.h"
#include "tools/csvadm/vm/domains.h"
#include "tools/csvadm/vm/guests.h"
#include "tools/csvadm/vm/roster.h"
#include "tools/csvadm/vm/target.h"

enum csv_err csv_cmd_node_answer(struct csv_call *c)
{
	static const struct topic {
		const char *name;
		enum csv_err (*answer)(struct csv_call *c);
	} topics[] = {
		{ "domains", csv_domains_answer },
		{ "guests", csv_guests_answer },
		{ "vms", csv_roster_answer },
	};

	for (const struct topic *t = topics; t < topics + sizeof(topics) / sizeof(topics[0]); t++) {
		if (strcmp(c->argv[1], t->name) != 0)
			continue;
		TRY(csv_vm_need_root(c));
		return t->answer(c);
	}
	return csv_usage(c, "'%.40s' is not a topic", c->argv[1]);
}
