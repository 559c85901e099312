/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm cluster peer: the far end of a session of peers.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/setup/dlm.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/node.h"
#include "tools/csvadm/setup/open_iscsi.h"
#include "tools/csvadm/setup/services.h"
#include "tools/csvadm/setup/spread.h"

/* A foreign cluster's corosync.conf and authkey are never sent. */
static json_t *describe(struct csv_call *c, struct csv_setup *s)
{
	bool managed = s->kind == CSV_SETUP_MANAGED;
	const struct csv_coro_node *self = managed ? csv_setup_self(&s->file) : NULL;
	json_t *state = json_object(), *volumes;
	struct csv_votes votes;

	if (s->kind == CSV_SETUP_NONE)
		return state;
	csv_out_str(state, "cluster", managed ? s->file.cluster : s->live.conf.cluster);
	csv_out_u64(state, "id", self ? self->id : 0);
	csv_out_str(state, "conf", managed ? s->text : NULL);
	csv_out_str(state, "corosync_key", s->keys.corosync);
	csv_out_str(state, "tls_key", s->keys.tls);
	csv_out_str(state, "tls", s->migration.tls);
	csv_out_str(state, "migration_address", s->migration.address);
	csv_out_u64(state, "running_version", s->live.conf.version);
	if (s->live.conf.has_witness && csv_corosync_votes(&votes))
		json_object_set_new(state, "witness_votes", json_boolean(votes.witness == CSV_WITNESS_VOTING));
	if (csv_dlm_is_set_up())
		csv_out_str(state, "lock", "dlm");
	volumes = csv_spread_volumes(c);
	if (volumes)
		json_object_set_new(state, "volumes", volumes);
	return state;
}

static enum csv_err write_conf(struct csv_setup *s, const char *text, struct csv_why *why)
{
	struct csv_coroconf conf;
	enum csv_err err = csv_setup_load(s, why);

	if (err)
		return err;
	if (s->kind != CSV_SETUP_MANAGED || !text || !csv_coroconf_parse(text, &conf) || !conf.managed ||
	    strcmp(conf.cluster, s->file.cluster) != 0 || conf.version < s->file.version)
		return csv_fail(why, CSV_PROTO, "run the command again",
				"the new corosync.conf does not fit this node");
	return csv_etc_write(CSV_COROSYNC_CONF, text, strlen(text), CSV_ETC_KEEP_MODE, why);
}

static enum csv_err perform(struct csv_call *c, const json_t *message, struct csv_setup *s, int *lock)
{
	struct csv_why *why = &c->why;
	const char *verb = csv_json_string(message, "request");

	if (verb && !strcmp(verb, "state"))
		return CSV_OK;
	if (verb && !strcmp(verb, "lock"))
		return *lock < 0 ? csv_etc_lock(lock, why) : CSV_OK;
	if (verb && *lock >= 0 && !strcmp(verb, "write"))
		return write_conf(s, csv_json_string(message, "conf"), why);
	if (verb && *lock >= 0 && !strcmp(verb, "reload"))
		return csv_corosync_reload(why);
	if (verb && !strcmp(verb, "check-witness"))
		return csv_service_check_qdevice(why);
	if (verb && *lock >= 0 && !strcmp(verb, "start-witness"))
		return csv_service_start(c, CSV_QDEVICE, false);
	if (verb && *lock >= 0 && !strcmp(verb, "stop-witness"))
		return csv_service_check_qdevice(NULL) ? CSV_OK : csv_service_stop(c, CSV_QDEVICE);
	if (verb && !strcmp(verb, "check-volume"))
		return csv_open_iscsi_check(csv_json_text(message, "url"), why);
	if (verb && *lock < 0 && !strcmp(verb, "add-volume"))
		return csv_volume_receive(c, json_object_get(message, "volume"));
	return csv_fail(why, CSV_PROTO, "install the same version of csvfs on all nodes",
			"the request is not understood");
}

enum csv_err csv_cmd_cluster_peer(struct csv_call *c)
{
	struct csv_setup s = { 0 };
	char *line = NULL;
	size_t size = 0;
	int lock = -1;

	if (c->argc != 1 || isatty(STDIN_FILENO))
		return csv_usage(c, "this command is only for other nodes, which call it through ssh");
	while (getline(&line, &size, stdin) > 0) {
		json_t *message = json_loads(line, 0, NULL), *answer;
		enum csv_err err;

		csv_why_init(&c->why);
		err = perform(c, message, &s, &lock);
		if (!err)
			err = csv_setup_load(&s, &c->why);
		if (!err && s.kind == CSV_SETUP_MANAGED)
			err = csv_setup_check_utf8(s.text, &c->why);
		answer = err ? json_pack("{si ss}", "code", (int)err, "hint", c->why.hint) : describe(c, &s);
		if (err)
			csv_out_message(answer, "error", c->why.text);
		putchar('\n'); /* ends a line that a login script has left open */
		json_dumpf(answer, stdout, JSON_COMPACT);
		putchar('\n');
		fflush(stdout);
		json_decref(answer);
		json_decref(message);
	}
	if (lock >= 0)
		close(lock);
	free(line);
	free(s.text);
	return CSV_OK;
}
