/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/vm/versions.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "csv/version.h"
#include "lib/base/version.h"
#include "lib/host/statedir.h"
#include "lockd/vm/facts.h"

struct announced {
	struct csv_list link;
	uint32_t nodeid;
	char version[CSV_VERSION_SIZE];
	uint8_t flags;
};

static struct csv_list known = CSV_LIST_INIT(known);
static bool unsent;
static uint8_t own_flags;

static struct announced *find(uint32_t nodeid)
{
	csv_list_each(struct announced, a, &known, link) {
		if (a->nodeid == nodeid)
			return a;
	}
	return NULL;
}

/* The body is the version, padded with NULs, and a byte of CSV_NODE_ flags.  A later version may append to it. */
void csv_versions_send(void)
{
	char body[CSV_VERSION_SIZE + 1] = CSV_VERSION, path[CSV_STATE_PATH_MAX];
	uint8_t flags = access(csv_state_path(CSV_STATE_DRAINED, path), F_OK) ? CSV_NODE_UNDRAINED : CSV_NODE_DRAINED;

	unsent |= flags != own_flags;
	body[CSV_VERSION_SIZE] = (char)(own_flags = flags);
	if (unsent)
		unsent = !csv_facts_announce(CSV_FACTS_VERSION, body, sizeof(body));
}

void csv_versions_repeat(void)
{
	unsent = true;
	csv_versions_send();
}

void csv_versions_take(uint32_t nodeid, const char *body, size_t len)
{
	struct announced *a;

	csv_versions_left(nodeid);
	if (len < CSV_VERSION_SIZE || !csv_version_reported(body))
		return;
	a = calloc(1, sizeof(*a));
	CSV_ASSERT(a);
	a->nodeid = nodeid;
	memcpy(a->version, body, sizeof(a->version));
	a->flags =
	    len > CSV_VERSION_SIZE ? (uint8_t)body[CSV_VERSION_SIZE] & (CSV_NODE_DRAINED | CSV_NODE_UNDRAINED) : 0;
	csv_list_push_back(&known, &a->link);
}

void csv_versions_left(uint32_t nodeid)
{
	struct announced *a = find(nodeid);

	if (a)
		csv_list_del(&a->link);
	free(a);
}

void csv_versions_forget(void)
{
	csv_list_each_safe(struct announced, announced, &known, link)
		free(announced);
	csv_list_init(&known);
}

void csv_versions_describe(struct csv_msg_node *node)
{
	const struct announced *a = find(node->nodeid);

	snprintf(node->version, sizeof(node->version), "%s", node->self ? CSV_VERSION : a ? a->version : "");
	node->flags |= node->self ? own_flags : a ? a->flags : 0;
}
