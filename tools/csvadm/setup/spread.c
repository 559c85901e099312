/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/spread.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/text/json.h"
#include "tools/csvadm/setup/address.h"
#include "tools/csvadm/setup/open_iscsi.h"

json_t *csv_spread_volumes(struct csv_call *c)
{
	struct csv_ledger l;
	json_t *list = NULL;

	csv_ledger_open(c, &l);
	for (size_t i = 0; i < json_array_size(l.volumes); i++) {
		const json_t *volume = json_array_get(l.volumes, i);
		const char *url = csv_json_text(volume, "url"), *options = csv_json_string(volume, "options");
		char *chap;

		if (!options)
			continue;
		csv_open_iscsi_chap_text(url, &chap, NULL); /* the other node reports a file that it lacks too */
		list = list ?: json_array();
		json_array_append_new(list, json_pack("{ss ss ss so*}", "url", url, "dir", csv_json_text(volume, "dir"),
						      "options", options, "chap", chap ? json_string(chap) : NULL));
		free(chap);
	}
	csv_ledger_close(&l);
	return list;
}

enum csv_err csv_spread_check(struct csv_peers *p, const char *url)
{
	const struct csv_coroconf *conf = p->local.kind == CSV_SETUP_MANAGED ? &p->local.file : &p->local.live.conf;
	struct csv_why *why = &p->call->why;
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; !err && p->local.kind != CSV_SETUP_NONE && i < conf->count; i++) {
		struct csv_peer *peer;

		if (csv_address_is_local(conf->node[i].address[0], NULL))
			continue;
		err = csv_peers_connect(p, conf->node[i].address[0], &peer);
		if (!err && strcmp(csv_peer_text(peer, "cluster"), conf->cluster) != 0)
			err = csv_fail(why, CSV_OTHERCLUSTER, "run csvadm cluster join there",
				       "node %s is in the node list, but is not set up for this cluster",
				       conf->node[i].name);
		if (!err)
			err = csv_peer_send(peer, json_pack("{ss ss}", "request", "check-volume", "url", url), why);
	}
	if (err == CSV_UNREACH || err == CSV_PROTO)
		snprintf(why->hint + strlen(why->hint), sizeof(why->hint) - strlen(why->hint),
			 ", or add --local and run the command on each node");
	return err;
}

static enum csv_err add_on(struct csv_peer *peer, json_t *volume, bool yes, struct csv_why *why)
{
	json_object_set_new(volume, "yes", json_boolean(yes));
	return csv_peer_send(peer, json_pack("{ss sO}", "request", "add-volume", "volume", volume), why);
}

enum csv_err csv_spread_add(struct csv_peers *p, const char *dir, bool yes)
{
	json_t *volumes = csv_spread_volumes(p->call), *volume = csv_json_find(volumes, "dir", dir);
	struct csv_why *why = &p->call->why;
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; volume && !err && i < p->count; i++) {
		err = add_on(&p->peer[i], volume, yes, why);
		if (err && !strcmp(why->hint, CSV_LEDGER_NEEDS_YES) && csv_confirm("%s. Continue?", why->text)) {
			csv_why_init(why);
			err = add_on(&p->peer[i], volume, true, why);
		}
		if (err)
			csv_warning(p->call,
				    "the volume is mounted on %u of %u nodes; run the command again for the rest",
				    i + 1, p->count + 1);
	}
	json_decref(volumes);
	return err;
}
