/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/domains.h"

#include <string.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/node/facts.h"
#include "tools/csvadm/node/query.h"
#include "tools/csvadm/vm/helper.h"
#include "tools/csvadm/vm/users.h"
#include "vm/running.h"

#define OFFLINE_MAX 32
#define ONLY_RECORDS "only the earlier records of its libvirt domains protect their files"

/* Sets *answer to {files, unrecorded}, or leaves it if no domain is defined here. */
static enum csv_err record_here(struct csv_call *c, const struct csv_inventory *inv, json_t **answer)
{
	const char *words[OFFLINE_MAX + 3] = { "", "--record-domains" };

	for (size_t i = 0; i < json_array_size(inv->offline) && i < OFFLINE_MAX; i++)
		words[2 + i] = csv_json_text(json_array_get(inv->offline, i), "dir");
	return csv_domains_defined() ? csv_vm_ask_helper(c, words, answer) : CSV_OK;
}

enum csv_err csv_domains_answer(struct csv_call *c)
{
	json_auto_t *answer = NULL;
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read_volumes(c, &inv);

	if (!err)
		err = record_here(c, &inv, &answer);
	if (!err)
		c->result = json_pack("{so}", "unrecorded",
				      json_incref(json_object_get(answer, "unrecorded")) ?: json_object());
	csv_inventory_free(&inv);
	return err;
}

/* Sets *answer to {unrecorded}, or leaves it if the node has no domain or cannot tell. */
static enum csv_err record_there(struct csv_call *c, const char *node, const json_t *member, json_t **answer)
{
	const json_t *facts = json_object_get(member, "facts");
	enum csv_err err = CSV_OK;
	struct csv_why why;

	csv_why_init(&why);
	if (!facts)
		err = csv_fail(&why, CSV_TIMEOUT, "", "its csvlockd does not answer");
	else if (!*csv_fact(facts, "queries"))
		csv_warning(c, "%s runs a release before 0.4.0, so " ONLY_RECORDS, node);
	else if (*csv_fact(facts, "domains"))
		err = csv_query_node(c, (uint32_t)csv_json_int(member, "id"), "domains", c->timeout_ms, answer, &why);
	if (err == CSV_PROTO)
		return csv_fail(&c->why, CSV_NOTSUP, "run csvadm node reload",
				"this node's csvlockd is too old to ask %s which files its libvirt domains use", node);
	if (err)
		return csv_fail(&c->why, err, "see csvadm status on that node, and run the command again",
				"cannot ask %s which files its libvirt domains use: %.150s", node, why.text);
	return CSV_OK;
}

/* If a volume is full, or not mounted on a domain's node, the name counts as this node resolves it. */
static void add_paths(const struct csv_inventory *inv, json_t *paths, json_t *users)
{
	const char *path;
	json_t *domain;

	json_object_foreach(paths, path, domain)
	{
		if (!csv_inventory_find_offline(inv, path))
			csv_vm_add_chain(users, path, domain);
	}
}

enum csv_err csv_domains_record(struct csv_call *c, const struct csv_inventory *inv, json_t *users)
{
	json_auto_t *own = NULL;
	const char *node;
	json_t *each;

	TRY(record_here(c, inv, &own));
	add_paths(inv, json_object_get(own, "files"), users);
	json_object_foreach(inv->members, node, each)
	{
		json_auto_t *answer = NULL;

		if (strcmp(node, inv->self) != 0)
			TRY(record_there(c, node, each, &answer));
		add_paths(inv, json_object_get(answer, "unrecorded"), users);
	}
	json_object_foreach(inv->absent, node, each)
	{
		csv_warning(c, "the state of %s is \"%s\", so " ONLY_RECORDS, node, json_string_value(each));
	}
	if (inv->cut_off)
		return csv_fail(
		    &c->why, CSV_NOCLUSTER, "start it",
		    "cannot ask the other nodes about their libvirt domains, because csvlockd does not run");
	return CSV_OK;
}
