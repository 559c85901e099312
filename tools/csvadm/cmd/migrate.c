/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm migrate: live migration of a VM on plain QEMU; csvadm migrate history. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/number.h"
#include "migrate/source/driver.h"
#include "migrate/source/history.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/claims.h"
#include "tools/csvadm/ping.h"
#include "tools/csvadm/preflight.h"

#define DECIDE_MS 120000
#define BLACKOUT_MAX_MS 2000000 /* QEMU takes no higher downtime-limit */
#define SEE_CHECK "see csvadm migrate VM --to NODE --check"
#define HINT SEE_CHECK "; --override goes on all the same"

struct wish {
	struct csv_migrate_opts o;
	bool check;	      /* and nothing else */
	bool dry;	      /* and what else can be tried */
	const char *override; /* names of checks, with commas between them */
};

static bool are_checks(const char *names)
{
	for (size_t n; *names; names += n + (names[n] == ',')) {
		n = strcspn(names, ",");
		if (!csv_preflight_is_check(names, n))
			return false;
	}
	return true;
}

static bool parse(struct csv_call *c, struct wish *w)
{
	static const struct option longs[] = {
		{ "to", required_argument, NULL, 't' },		  { "uri", required_argument, NULL, 'u' },
		{ "definition", required_argument, NULL, 'd' },	  { "check", no_argument, NULL, 'c' },
		{ "override", required_argument, NULL, 'o' },	  { "dry-run", no_argument, NULL, 'n' },
		{ "max-blackout", required_argument, NULL, 'b' }, { 0 },
	};
	struct csv_migrate_opts *o = &w->o;
	uint64_t ms;
	int opt;

	while ((opt = getopt_long(c->argc, c->argv, "", longs, NULL)) >= 0) {
		if (opt == 't' && csv_name_ok(optarg, CSV_NODENAME_MAX))
			o->to = optarg;
		else if (opt == 'u' && !strncmp(optarg, "tcp:", 4) && optarg[4])
			o->uri = optarg;
		else if (opt == 'd')
			o->definition = optarg;
		else if (opt == 'c')
			w->check = true;
		else if (opt == 'b' && csv_number(optarg, 1, BLACKOUT_MAX_MS, &ms))
			o->max_blackout_ms = (uint32_t)ms;
		else if (opt == 'n')
			w->dry = true;
		else if (opt == 'o' && are_checks(optarg))
			w->override = optarg;
		else
			return false;
	}
	if (c->argc - optind != 1 || !csv_name_ok(c->argv[optind], CSV_VMNAME_MAX))
		return false;
	o->vm = c->argv[optind];
	return o->to != NULL;
}

/* ---- before it begins ------------------------------------------------------------------------ */

/* Another command's result; NULL: it has none. The caller's to drop. */
static json_t *result_of(const struct csv_call *c, enum csv_err (*command)(struct csv_call *c), int argc, char **argv)
{
	struct csv_call sub = { .run_dir = c->run_dir, .timeout_ms = c->timeout_ms, .argc = argc, .argv = argv };

	csv_why_init(&sub.why);
	sub.what = c->what;
	optind = 0;
	command(&sub);
	return sub.result;
}

static void on_fact(void *arg, const struct csv_msg *msg)
{
	if (msg->type == CSV_MSG_FACT && memchr(msg->text, 0, sizeof(msg->text)))
		csv_facts_add(arg, msg->text);
}

/* NULL: nobody told them. */
static json_t *facts_of(struct csv_client *cl, const struct csv_call *c, const json_t *node)
{
	struct csv_msg req = { .type = CSV_MSG_NODE_FACTS };
	json_t *facts;

	if (!node)
		return NULL;
	facts = json_object();
	req.node.nodeid = (uint32_t)json_integer_value(json_object_get(node, "id"));
	if (csv_client_call(cl, &req, c->timeout_ms, on_fact, facts, NULL)) {
		json_decref(facts);
		return NULL;
	}
	return facts;
}

/* All checks; *list is the caller's to drop. An error: the VM's definition cannot be read. */
static enum csv_err look(struct csv_call *c, struct csv_client *cl, const struct wish *w, json_t **list)
{
	char name[] = "migrate", option[] = "--vm", vm[CSV_VMNAME_MAX + 1];
	char *alone[] = { name, NULL }, *of_vm[] = { name, option, vm, NULL };
	struct csv_preflight p = { .vm = w->o.vm, .to = w->o.to, .uri = w->o.uri, .ping = csv_ping };
	json_t *status, *nodes, *handles, *luns, *here, *there, *jobs;
	struct csv_why mismatch;
	char definition[4096];
	enum csv_err err = csv_migrate_definition(&w->o, definition, &c->why);

	if (!err)
		err = csv_vm_needs(definition, &p.needs, &c->why);
	if (err)
		goto out;
	snprintf(vm, sizeof(vm), "%s", w->o.vm);
	status = result_of(c, csv_cmd_status, 1, alone);
	nodes = result_of(c, csv_cmd_node_list, 1, alone);
	handles = result_of(c, csv_cmd_handle_list, 3, of_vm);
	p.node = json_object_get(status, "node");
	p.volumes = json_object_get(status, "volumes");
	p.nodes = json_object_get(nodes, "nodes");
	p.handles = json_object_get(handles, "handles");
	p.luns = luns = csv_claims_luns(p.handles, p.volumes);
	p.here = here = facts_of(cl, c, p.node);
	p.there = there = facts_of(cl, c, csv_named(p.nodes, w->o.to));
	p.jobs = jobs = csv_migrate_jobs(&w->o);
	csv_why_init(&mismatch);
	if (csv_migrate_check_disks(&w->o, &mismatch) == CSV_INVAL)
		p.mismatch = &mismatch;
	*list = csv_preflight_judge(&p);
	json_decref(jobs);
	json_decref(status);
	json_decref(nodes);
	json_decref(handles);
	json_decref(luns);
	json_decref(here);
	json_decref(there);
out:
	json_decref(p.needs.bridges);
	return err;
}

static bool overridden(const struct wish *w, const char *check)
{
	size_t len = strlen(check);

	for (const char *at = w->override; at && *at; at += strcspn(at, ",") + (at[strcspn(at, ",")] == ','))
		if (strcspn(at, ",") == len && !strncmp(at, check, len))
			return true;
	return false;
}

/* The first check that says no stops it, unless it was overridden. */
static enum csv_err judge(struct csv_call *c, const struct wish *w, const json_t *list)
{
	const json_t *o;
	size_t i;

	json_array_foreach(list, i, o)
	{
		const char *name = json_string_value(json_object_get(o, "check"));
		const char *text = json_string_value(json_object_get(o, "text"));

		if (!json_is_false(json_object_get(o, "ok")))
			continue;
		if (!overridden(w, name))
			return csv_fail(&c->why, CSV_INVAL, strcmp(name, "disks") ? HINT : SEE_CHECK, "%s: %s", name,
					text);
		if (!w->check)
			csv_warning(c, "%s: %s", name, text);
	}
	return CSV_OK;
}

static enum csv_err before(struct csv_call *c, struct csv_client *cl, const struct wish *w)
{
	json_t *list = NULL;
	enum csv_err err = look(c, cl, w, &list);

	if (err)
		return err;
	err = judge(c, w, list);
	if (!w->check && !w->dry) {
		json_decref(list);
		return err;
	}
	c->result = json_object();
	csv_out_str(c->result, "vm", w->o.vm);
	csv_out_str(c->result, "to", w->o.to);
	json_object_set_new(c->result, "ready", json_boolean(!err));
	json_object_set_new(c->result, "checks", list);
	return err;
}

/* Until something would begin to move. */
static enum csv_err rehearse(struct csv_call *c, struct csv_client *cl, const struct wish *w)
{
	json_t *steps = NULL;
	enum csv_err err = csv_migrate_try(cl, &w->o, &steps, &c->why);

	json_object_set_new(c->result, "ready", json_boolean(!err));
	json_object_set_new(c->result, "steps", steps ? steps : json_array());
	return err;
}

/* ---- and afterwards --------------------------------------------------------------------------- */

static void remember(struct csv_call *c, time_t began, enum csv_err err)
{
	enum csv_err kept = csv_history_migration(c->result, began, err ? c->why.text : NULL);

	if (kept)
		csv_warning(c, "it is not in `migrate history`: %s", csv_err_text(kept));
}

static volatile sig_atomic_t stop;

static void on_signal(int sig)
{
	stop = 1;
}

/* Whoever ends it before the commit has the guest go on here; a csvadm that just died would leave it paused. */
const volatile sig_atomic_t *csv_mind_signals(void)
{
	static const int ending[] = { SIGINT, SIGTERM, SIGHUP };
	const struct sigaction sa = { .sa_handler = on_signal, .sa_flags = SA_RESTART };

	for (unsigned i = 0; i < sizeof(ending) / sizeof(ending[0]); i++)
		sigaction(ending[i], &sa, NULL);
	return &stop;
}

static void show_progress(void *arg, uint64_t sent, uint64_t left)
{
	fprintf(stderr, "\r%s: %llu MiB of memory sent, %llu left \033[K", (const char *)arg,
		(unsigned long long)sent >> 20, (unsigned long long)left >> 20);
}

static enum csv_err migrate(struct csv_call *c, struct csv_client *cl, struct wish *w)
{
	bool terminal = isatty(STDERR_FILENO);
	struct csv_migrate_report r;
	time_t began = time(NULL);
	enum csv_err err;

	if (stop) /* of several, in a drain, this one has not begun */
		return csv_fail(&c->why, CSV_INTR, "", "it was interrupted");
	w->o.stop = csv_mind_signals();
	w->o.progress = terminal ? show_progress : NULL;
	w->o.progress_arg = (char *)(uintptr_t)w->o.vm;
	err = csv_migrate(cl, &w->o, &r, &c->why);
	if (terminal)
		fputs("\r\033[K", stderr);
	if (r.handoff.have) {
		c->result = csv_migrate_json(&w->o, &r);
		remember(c, began, err);
	}
	json_decref(r.handoff.json);
	return err;
}

enum csv_err csv_cmd_migrate(struct csv_call *c)
{
	struct wish w = { .o = { .run_dir = c->run_dir,
				 .timeout_ms = c->timeout_ms > DECIDE_MS ? c->timeout_ms : DECIDE_MS } };
	struct csv_client *cl;
	enum csv_err err;

	if (!parse(c, &w))
		return csv_usage(c, "a VM and a node are needed");
	c->what = w.o.vm;
	err = csv_lockd(c, &cl, NULL);
	if (err)
		return err;
	err = before(c, cl, &w);
	if (!err && w.dry && !w.check)
		err = rehearse(c, cl, &w);
	else if (!err && !w.check)
		err = migrate(c, cl, &w);
	csv_client_close(cl);
	return err;
}

enum csv_err csv_cmd_migrate_history(struct csv_call *c)
{
	static const struct option longs[] = { { "vm", required_argument, NULL, 'v' }, { 0 } };
	const char *vm = NULL;
	json_t *list;
	enum csv_err err;
	int opt;

	while ((opt = getopt_long(c->argc, c->argv, "", longs, NULL)) >= 0) {
		if (opt != 'v' || !csv_name_ok(optarg, CSV_VMNAME_MAX))
			return csv_usage(c, "unknown option, or no name of a VM");
		vm = optarg;
	}
	if (c->argc != optind)
		return csv_usage(c, "takes no argument");
	list = json_array();
	err = csv_history_read(list, vm);
	for (size_t i = 0; i < json_array_size(list) && !c->json; i++) {
		json_object_del(json_array_get(list, i), "steps"); /* no table is wide enough */
		json_object_del(json_array_get(list, i), "id");
	}
	c->result = json_object();
	json_object_set_new(c->result, "migrations", list);
	return err;
}
