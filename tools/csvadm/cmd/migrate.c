/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm migrate: live migration of a VM on plain QEMU; csvadm migrate history. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/try.h"
#include "lib/client/reload.h"
#include "lib/text/json.h"
#include "lib/text/size.h"
#include "migrate/source/driver.h"
#include "migrate/source/history.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/node/facts.h"
#include "tools/csvadm/node/ping.h"
#include "tools/csvadm/node/preflight.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/target.h"
#include "tools/csvadm/vm/waiting.h"
#include "tools/csvadm/volume/claims.h"

#define DECIDE_MS 120000
#define SETTLE_MS 3000
#define SETTLE_STEP_US 100000
#define BLACKOUT_MAX_MS 2000000 /* QEMU takes no higher downtime-limit */
#define SEE_CHECK "see csvadm migrate VM --to NODE --check"

struct wish {
	struct csv_migrate_opts o;
	bool check;	      /* and nothing else */
	bool dry;	      /* and what else can be tried */
	const char *override; /* names of checks, with commas between them */
};

static enum csv_err check_override(struct csv_call *c, const char *names)
{
	char name[64], hint[96] = "csvadm migrate --check lists the checks";
	const char *meant;

	for (size_t n; *names; names += n + (names[n] == ',')) {
		n = strcspn(names, ",");
		if (csv_preflight_is_check(names, n))
			continue;
		snprintf(name, sizeof(name), "%.*s", (int)n, names);
		meant = csv_preflight_nearest_check(name);
		if (meant)
			snprintf(hint, sizeof(hint), "did you mean %s?", meant);
		return csv_fail(&c->why, CSV_USAGE, hint, "--override: there is no check named '%s'", name);
	}
	return CSV_OK;
}

static enum csv_err parse(struct csv_call *c, struct wish *w)
{
	struct csv_migrate_opts *o = &w->o;
	uint64_t ms = 0;

	csv_given_each(c, g) {
		if (g->option->key == 'b')
			TRY(csv_given_number(c, g, 1, BLACKOUT_MAX_MS, &ms));
		else if (g->option->key == 'w' && !csv_bandwidth_parse(g->value, &o->bandwidth))
			return csv_usage(c, "--bandwidth %.40s: " CSV_BANDWIDTH_RULE, g->value);
	}
	w->check = csv_flag(c, "--check");
	w->dry = csv_flag(c, "--dry-run");
	w->override = csv_value(c, "--override");
	o->to = csv_value(c, "--to");
	o->uri = csv_value(c, "--uri");
	o->definition = csv_value(c, "--definition");
	o->vm = c->argv[1];
	o->max_blackout_ms = (uint32_t)ms;
	if (!o->to)
		return csv_missing(c, "--to");
	if (o->uri && (strncmp(o->uri, "tcp:", 4) != 0 || !o->uri[4]))
		return csv_usage(c, "--uri %.80s: not of the form tcp:IP", o->uri);
	if (csv_check_name(c, "VM", o->vm, CSV_VMNAME_MAX) || csv_check_name(c, "node", o->to, CSV_NODENAME_MAX))
		return CSV_USAGE;
	return w->override ? check_override(c, w->override) : CSV_OK;
}

/* ---- before it begins ------------------------------------------------------------------------ */

/* Another command's result; NULL: it has none. The caller's to drop. */
static json_t *result_of(const struct csv_call *c, const char *const words[])
{
	struct csv_call sub;

	csv_run(c, &sub, words);
	return sub.result;
}

/* Replaces the error for a VM whose definition is not recorded by one that says what is the matter with that VM. */
static void explain_unknown_vm(struct csv_call *c, const char *vm)
{
	json_t *names = csv_known_names(c, CSV_NAMES_VM);

	csv_why_init(&c->why);
	if (json_object_get(names, vm))
		csv_fail(&c->why, CSV_NOENT, "use virsh migrate for a libvirt domain, or give --definition FILE",
			 "the definition of this VM is not known, because csvfs did not start it");
	else
		csv_fail(&c->why, CSV_NOENT,
			 "run the command on the node that csvadm vm list shows, or give --definition FILE",
			 "no VM with this name runs on this node");
	csv_suggest_among(c, names, vm);
	json_decref(names);
}

/* A definition stays recorded here after its VM has left. */
static bool runs_elsewhere(const struct csv_call *c, const char *name, struct csv_vm_target *vm)
{
	struct csv_call quiet = *c;

	snprintf(vm->name, sizeof(vm->name), "%s", name);
	return csv_vm_locate(&quiet, vm) == CSV_OK && *vm->node && !vm->here;
}

/* NULL: nobody told them. */
static json_t *facts_of(struct csv_client *cl, const struct csv_call *c, const json_t *node)
{
	return node ? csv_facts_of(cl, (uint32_t)csv_json_int(node, "id"), c->timeout_ms) : NULL;
}

/* The answers from which a preflight borrows the state of the cluster. */
struct cluster_state {
	json_t *status, *nodes, *handles, *there;
};

static struct cluster_state read_state(struct csv_call *c, struct csv_client *cl, struct csv_preflight *p)
{
	struct cluster_state s = { 0 };

	s.status = result_of(c, CSV_WORDS("status"));
	s.nodes = result_of(c, CSV_WORDS("node", "list"));
	s.handles = result_of(c, CSV_WORDS("handle", "list", "--vm", p->vm));
	p->node = json_object_get(s.status, "node");
	p->volumes = json_object_get(s.status, "volumes");
	p->nodes = json_object_get(s.nodes, "nodes");
	p->handles = json_object_get(s.handles, "handles");
	p->there = s.there = facts_of(cl, c, csv_json_find(p->nodes, "name", p->to));
	return s;
}

static void free_state(struct cluster_state *s)
{
	json_decref(s->status);
	json_decref(s->nodes);
	json_decref(s->handles);
	json_decref(s->there);
}

/* A mount pauses for a moment whenever it checks its LUN, as after another node's reload. */
static struct cluster_state await_volumes(struct csv_call *c, struct csv_client *cl, const struct wish *w,
					  struct csv_preflight *p)
{
	bool waits = !w->check && !(w->override && csv_has_word(w->override, "volumes"));
	struct cluster_state s = read_state(c, cl, p);
	uint64_t until = csv_mono_ms() + SETTLE_MS;

	while (waits && csv_preflight_refuses_volumes(p)) {
		free_state(&s);
		usleep(SETTLE_STEP_US);
		waits = csv_mono_ms() < until;
		s = read_state(c, cl, p);
	}
	return s;
}

/* All checks; *list is the caller's to drop. An error: the VM's definition cannot be read. */
static enum csv_err look(struct csv_call *c, struct csv_client *cl, const struct wish *w, json_t **list)
{
	struct csv_preflight p = { .vm = w->o.vm, .to = w->o.to, .uri = w->o.uri, .ping = csv_ping };
	json_t *luns, *here, *jobs;
	struct cluster_state state;
	struct csv_vm_target located = { 0 };
	struct csv_why mismatch;
	char definition[4096];
	enum csv_err err = csv_migrate_definition(&w->o, definition, &c->why);

	if (err == CSV_NOENT)
		explain_unknown_vm(c, w->o.vm);
	if (!err)
		err = csv_vm_check_volume(c, definition, &c->why) ?: csv_vm_needs(definition, &p.needs, &c->why);
	if (err)
		goto out;
	csv_vm_find_untouched(c->run_dir, w->o.vm, &p.needs);
	csv_vm_find_change(c->run_dir, w->o.vm, definition, w->check, &p.needs);
	state = await_volumes(c, cl, w, &p);
	p.luns = luns = csv_claims_luns(p.handles, p.volumes);
	p.here = here = facts_of(cl, c, p.node);
	p.jobs = jobs = csv_migrate_jobs(&w->o);
	csv_why_init(&mismatch);
	if (csv_migrate_check_disks(&w->o, &mismatch) == CSV_INVAL)
		p.mismatch = &mismatch;
	if (p.handles && !json_array_size(p.handles) && runs_elsewhere(c, w->o.vm, &located))
		p.elsewhere = located.node;
	*list = csv_preflight_judge(&p);
	json_decref(jobs);
	json_decref(luns);
	json_decref(here);
	free_state(&state);
out:
	json_decref(p.needs.bridges);
	return err;
}

/* The first check that says no stops it, unless it was overridden. */
static enum csv_err judge(struct csv_call *c, const struct wish *w, const json_t *list)
{
	const json_t *o;
	size_t i;

	json_array_foreach(list, i, o)
	{
		const char *name = csv_json_string(o, "check");
		const char *text = csv_json_string(o, "text");

		if (!json_is_false(json_object_get(o, "ok")))
			continue;
		if (!w->override || !csv_has_word(w->override, name)) {
			char hint[sizeof(c->why.hint)] = SEE_CHECK;

			if (strcmp(name, "disks") != 0 && strcmp(name, "members") != 0)
				snprintf(hint, sizeof(hint), SEE_CHECK ", or use --override %s to skip this check",
					 name);
			return csv_fail(&c->why, CSV_INVAL, hint, "%s: %s", name, text);
		}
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
	if (err)
		csv_suggest(c, CSV_NAMES_NODE, w->o.to);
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
		csv_warning(c, "the migration could not be added to the history: %s", csv_err_text(kept));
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
	const struct csv_migrate_opts *o = arg;
	char sent_text[CSV_SIZE_TEXT_MAX], left_text[CSV_SIZE_TEXT_MAX];

	csv_progress_line("%s: migrating to %s, %s of memory sent, %s left", o->vm, o->to,
			  csv_size_text(sent, sent_text), csv_size_text(left, left_text));
}

static void show_warning(void *arg, const char *text)
{
	csv_warning(arg, "%s", text);
}

static enum csv_err migrate(struct csv_call *c, struct csv_client *cl, struct wish *w)
{
	struct csv_migrate_report r;
	time_t began = time(NULL);
	enum csv_err err;
	bool managed, stalled;
	int hold;

	if (stop) /* of several, in a drain, this one has not begun */
		return csv_fail(&c->why, CSV_INTR, "", "the migration was interrupted");
	err = csv_ha_prepare(c, w->o.vm, w->o.to, "", &managed);
	if (err)
		return err == CSV_BUSY ? (c->why.err = CSV_INVAL) : err; /* as for any other check */
	hold = csv_ha_hold(c, w->o.vm);
	w->o.stop = csv_mind_signals();
	w->o.progress = isatty(STDERR_FILENO) ? show_progress : NULL;
	w->o.progress_arg = &w->o;
	w->o.warn = show_warning;
	w->o.warn_arg = c;
	csv_progress_line("%s: starting the incoming VM on %s", w->o.vm, w->o.to);
	stalled = csv_stalls_pause_guest(c->run_dir, w->o.vm);
	err = csv_migrate(cl, &w->o, &r, &c->why);
	if (!err && stalled)
		csv_warning(c,
			    "%s was paused because a direct disk waits, and stays paused on %s; "
			    "when its volume has space, run csvadm vm resume there",
			    w->o.vm, w->o.to);
	if (r.handoff.have) {
		c->result = csv_migrate_json(&w->o, &r);
		remember(c, began, err);
	}
	if (managed && r.handoff.have && r.outcome == CSV_HO_MOVED)
		csv_ha_running(c, w->o.vm, w->o.to);
	csv_ha_release(hold);
	json_decref(r.handoff.json);
	return err;
}

static enum csv_err check_and_migrate(struct csv_call *c, struct wish *w)
{
	struct csv_client *cl;
	enum csv_err err = csv_lockd(c, &cl, NULL);

	if (err)
		return err;
	csv_progress_line("%s: checking node %s", w->o.vm, w->o.to);
	err = before(c, cl, w);
	if (!err && w->dry && !w->check)
		err = rehearse(c, cl, w);
	else if (!err && !w->check)
		err = migrate(c, cl, w);
	csv_progress_clear();
	csv_client_close(cl);
	return err;
}

static enum csv_err wait_for_reload(struct csv_call *c, int *lock)
{
	uint64_t deadline = csv_reload_deadline(c->timeout_ms);

	while (!csv_reload_exclude(c->run_dir, CSV_RELOAD_MIGRATES, lock)) {
		if (!csv_reload_pause(deadline))
			return csv_fail(&c->why, CSV_BUSY, "run the command again when that has ended",
					"this node is being reloaded");
	}
	return CSV_OK;
}

enum csv_err csv_cmd_migrate(struct csv_call *c)
{
	struct wish w = { .o = { .run_dir = c->run_dir,
				 .timeout_ms = c->timeout_ms > DECIDE_MS ? c->timeout_ms : DECIDE_MS } };
	enum csv_err err = parse(c, &w);
	int lock;

	if (err)
		return err;
	c->what = w.o.vm;
	err = wait_for_reload(c, &lock);
	if (!err)
		err = check_and_migrate(c, &w);
	if (lock >= 0)
		close(lock);
	return err;
}

enum csv_err csv_cmd_migrate_history(struct csv_call *c)
{
	json_t *list;
	enum csv_err err;

	csv_given_each(c, g)
		TRY(csv_check_vm_name(c, g->value));
	list = json_array();
	err = csv_history_read(list, csv_value(c, "--vm"));
	for (size_t i = 0; i < json_array_size(list) && !c->json; i++) {
		json_object_del(json_array_get(list, i), "steps"); /* no table is wide enough */
		json_object_del(json_array_get(list, i), "id");
	}
	c->result = json_object();
	json_object_set_new(c->result, "migrations", list);
	return err;
}
