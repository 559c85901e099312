/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: the checks that need the facts of the nodes' csvlockds (lockd/vm/facts.h). */
#include <stdio.h>
#include <string.h>

#include "lib/host/config.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/node/facts.h"

#define ADDRESS_FIX "set [migration] address in csvfs.conf on every node, and restart csvlockd there"

/* NULL if the node does not answer. */
static json_t *facts_of(struct csv_doctor *d, struct csv_client *cl, unsigned index)
{
	return csv_facts_of(cl, d->setup.live.conf.node[index].id, d->call->timeout_ms);
}

static void check_unrecovered(struct csv_doctor *d, const json_t *own)
{
	const json_t *lines = json_object_get(own, "unrecovered");

	for (size_t i = 0; i < json_array_size(lines); i++) {
		const char *line = json_string_value(json_array_get(lines, i));
		char volume[64], node[64];

		if (sscanf(line, "%63s %63s", volume, node) == 2)
			csv_finding(d, CSV_WARNING, "unrecovered", "mount the volume once on any node",
				    "volume %s is mounted nowhere and has an unrecovered slot of %s. Until it is "
				    "recovered, no fence of %s succeeds, and Pacemaker restarts none of its VMs",
				    volume, node, node);
	}
}

/* True only if some other member has answered, and every one has. */
static bool others_lack_address(struct csv_doctor *d, struct csv_client *cl)
{
	const struct csv_corosync *live = &d->setup.live;
	bool lacks = false;

	for (unsigned i = 0; i < live->conf.count; i++) {
		json_t *facts;

		if (i == live->self || !live->member[i])
			continue;
		facts = facts_of(d, cl, i);
		lacks = facts && !json_object_get(facts, "migration_address");
		json_decref(facts);
		if (!lacks)
			return false;
	}
	return lacks;
}

static void check_redirect(struct csv_doctor *d, struct csv_client *cl, const json_t *own)
{
	struct csv_config config;

	if (d->setup.live.conf.count < 2 || csv_config_read(NULL, &config, NULL, NULL, NULL) || !config.redirect)
		return;
	if (!json_object_get(own, "migration_address"))
		csv_finding(d, CSV_WARNING, "redirect", ADDRESS_FIX,
			    "redirected I/O is off, because this node has no migration address");
	else if (others_lack_address(d, cl))
		csv_finding(d, CSV_WARNING, "redirect", ADDRESS_FIX,
			    "redirected I/O is off, because no other node that is online has a migration address");
}

/* RFC 7143 4.2.7.2: case does not count. */
static const char *shared_initiator(const json_t *own, const json_t *other)
{
	const json_t *a = json_object_get(own, "initiator"), *b = json_object_get(other, "initiator");

	for (size_t i = 0; i < json_array_size(a); i++)
		for (size_t k = 0; k < json_array_size(b); k++)
			if (!strcasecmp(json_string_value(json_array_get(a, i)),
					json_string_value(json_array_get(b, k))))
				return json_string_value(json_array_get(a, i));
	return NULL;
}

static void check_initiators(struct csv_doctor *d, struct csv_client *cl, const json_t *own)
{
	const struct csv_corosync *live = &d->setup.live;

	for (unsigned i = 0; i < live->conf.count; i++) {
		json_t *facts = i != live->self && live->member[i] ? facts_of(d, cl, i) : NULL;
		const char *name = shared_initiator(own, facts);

		if (name)
			csv_finding(
			    d, CSV_WARNING, "initiator-shared",
			    "give each node its own in /etc/csvfs/initiatorname or /etc/iscsi/initiatorname.iscsi",
			    "node %s has the same iSCSI initiator name, %s, so a target may confuse the two",
			    live->conf.node[i].name, name);
		json_decref(facts);
	}
}

void csv_doctor_facts(struct csv_doctor *d)
{
	struct csv_call quiet = *d->call;
	struct csv_client *cl;
	json_t *own;

	if (!d->status || d->setup.live.self == d->setup.live.conf.count || csv_lockd(&quiet, &cl, NULL))
		return;
	own = facts_of(d, cl, d->setup.live.self);
	if (own) {
		check_unrecovered(d, own);
		check_redirect(d, cl, own);
		check_initiators(d, cl, own);
	}
	json_decref(own);
	csv_client_close(cl);
}
