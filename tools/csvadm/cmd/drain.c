/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm node drain, undrain: a node that is to be worked on.  First no new VM may come, then those that are there
 * leave, each for the node with most memory that can have it.  The mark stays until undrain, also over a restart.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/cli/ask.h"
#include "vm/running.h"
#include "lib/host/statedir.h"
#include "migrate/source/foreign.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/node/facts.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/node/vms.h"

#define EXIT_MS 5000 /* for the QEMU of a VM that has moved to end */
#define RETRY_MS 100

struct node {
	char name[64];
	uint32_t id;
	uint64_t memory;      /* available, bytes */
	enum csv_route route; /* the worst of its volumes */
};

struct drain {
	struct csv_call *c;
	struct csv_client *cl;
	char self[64];
	uint32_t self_id;
	struct node to[CSV_SLOTS_MAX];
	unsigned nto;
};

/* ---- the mark ---------------------------------------------------------------------------- */

static enum csv_err mark(bool drained, struct csv_why *why)
{
	char path[CSV_STATE_PATH_MAX];
	int fd;

	csv_state_path(CSV_STATE_DRAINED, path);
	if (!drained)
		return !unlink(path) || errno == ENOENT
			   ? CSV_OK
			   : csv_fail(why, csv_err_from_errno(errno), "", "%s: %s", path, strerror(errno));
	fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
	if (fd < 0 || fsync(fd)) {
		int no = errno;

		if (fd >= 0)
			close(fd);
		return csv_fail(why, csv_err_from_errno(no), "", "%s: %s", path, strerror(no));
	}
	close(fd);
	return CSV_OK;
}

/* ---- who is there, and where to ---------------------------------------------------------- */

static void add_node(struct drain *d, const struct csv_msg_node *node)
{
	struct node *n = &d->to[d->nto];

	if (node->self) {
		snprintf(d->self, sizeof(d->self), "%.63s", node->name);
		d->self_id = node->nodeid;
	} else if (!strcmp(node->state, "member") && d->nto < CSV_SLOTS_MAX) {
		snprintf(n->name, sizeof(n->name), "%.63s", node->name);
		n->id = node->nodeid;
		d->nto++;
	}
}

/* Nodes with their own paths come first, then redirected ones, and those without a path last. */
static int by_route_and_memory(const void *a, const void *b)
{
	const struct node *x = a, *y = b;

	if (x->route != y->route)
		return x->route < y->route ? -1 : 1;
	return (x->memory < y->memory) - (x->memory > y->memory);
}

/* Again for each VM: the last one has taken some. */
static void sort_nodes(struct drain *d)
{
	for (unsigned i = 0; i < d->nto; i++) {
		json_t *facts = csv_facts_of(d->cl, d->to[i].id, d->c->timeout_ms);

		d->to[i].memory = strtoull(csv_fact(facts, "memory_available"), NULL, 10);
		d->to[i].route = *csv_fact(facts, "path_lost")	  ? CSV_ROUTE_LOST
				 : *csv_fact(facts, "redirected") ? CSV_ROUTE_REDIRECTED
								  : CSV_ROUTE_DIRECT;
		json_decref(facts);
	}
	qsort(d->to, d->nto, sizeof(d->to[0]), by_route_and_memory);
}

/* ---- away with them ----------------------------------------------------------------------- */

/* As `csvadm migrate VM --to NODE` does.  *outcome NONE: nobody knows where the disks are. */
static enum csv_err migrate(const struct drain *d, const char *vm, const char *to, enum csv_ho_outcome *outcome,
			    struct csv_why *why)
{
	struct csv_call sub;
	enum csv_err err = csv_run(d->c, &sub, CSV_WORDS("migrate", "--to", to, "--", vm));
	const char *said;

	*why = sub.why;
	said = csv_json_string(sub.result, "outcome");
	if (said && !strcmp(said, "moved"))
		*outcome = CSV_HO_MOVED;
	else
		*outcome = err == CSV_UNREACH && sub.result ? CSV_HO_NONE : CSV_HO_KEPT;
	json_decref(sub.result);
	return err;
}

static json_t *entry(const char *vm, const char *to, const char *error)
{
	json_t *o = json_object();

	csv_out_str(o, "vm", vm);
	csv_out_str(o, "to", to);
	csv_out_message(o, "error", error);
	return o;
}

/*
 * One after the other until it has gone. Where the disks are must be known before anything else is tried, and a guest
 * that moved without going on there is not here any more.
 */
static json_t *send_away(struct drain *d, const char *vm, enum csv_vm_presence presence)
{
	bool foreign = !csv_vm_is_launched(d->c->run_dir, vm);
	struct csv_foreign_move m = { .vm = vm, .from = d->self, .stop = csv_mind_signals(), .outcome = CSV_HO_KEPT };
	struct csv_why why;
	enum csv_err err = CSV_NOENT;

	if (presence == CSV_VM_ARRIVING)
		return entry(vm, NULL, "it is being migrated to this node; wait for that to end, or cancel it");
	m.reads_only = presence == CSV_VM_READS;
	csv_why_init(&why);
	csv_fail(&why, err, "", "%s",
		 d->nto ? "the drain was interrupted" : "there is no other node"); /* if none is tried */
	sort_nodes(d);
	for (unsigned i = 0; i < d->nto && m.outcome == CSV_HO_KEPT && !*m.stop; i++) {
		m.to = d->to[i].name;
		csv_progress_line("%s: migrating to %s", vm, m.to);
		csv_why_init(&why);
		err = foreign ? csv_migrate_foreign(d->cl, &m, &why) : migrate(d, vm, m.to, &m.outcome, &why);
	}
	return entry(vm, m.outcome != CSV_HO_MOVED ? NULL : foreign ? m.arrived : m.to, err ? why.text : NULL);
}

static bool has_moved(const json_t *entry)
{
	return json_is_string(json_object_get(entry, "to"));
}

/* Lists the VMs.  A VM in `tried` that has moved gets some time for its QEMU to end. */
static enum csv_err find_remaining(struct drain *d, json_t *tried, json_t **vms)
{
	for (int waited_ms = 0;; waited_ms += RETRY_MS) {
		enum csv_err err = csv_vms_find(d->c, d->cl, d->self, vms);
		bool ending = false;
		const char *vm;
		json_t *o;

		json_object_foreach(tried, vm, o)
		{
			ending |= has_moved(o) && csv_vm_presence(*vms, vm);
		}
		if (err || !ending || waited_ms >= EXIT_MS)
			return err;
		json_decref(*vms);
		poll(NULL, 0, RETRY_MS);
	}
}

/* A VM that has not been tried yet; NULL: there is none. */
static const char *next_vm(json_t *vms, const json_t *tried)
{
	const char *vm;
	json_t *o;

	json_object_foreach(vms, vm, o)
	{
		if (!json_object_get(tried, vm))
			return vm;
	}
	return NULL;
}

/* One line that stays on the terminal for each VM that has been tried. */
static void show_progress(const char *vm, const json_t *entry, const json_t *tried, json_t *vms)
{
	size_t done = json_object_size(tried), total = done;
	const char *other;
	json_t *o;

	json_object_foreach(vms, other, o)
	{
		total += !json_object_get(tried, other);
	}
	csv_progress_line("[%zu/%zu] %s: %s%s", done, total, vm, has_moved(entry) ? "moved to " : "not moved",
			  has_moved(entry) ? csv_json_string(entry, "to") : "");
	csv_progress_keep();
}

/* The node is examined again after each VM, so a VM that arrives meanwhile or does not leave is noticed. */
static enum csv_err drain(struct drain *d)
{
	json_t *tried = json_object(), *list = json_array(), *vms, *o;
	struct csv_call *c = d->c;
	unsigned left = 0;
	const char *vm;
	enum csv_err err;

	while (!(err = find_remaining(d, tried, &vms)) && (vm = next_vm(vms, tried))) {
		o = send_away(d, vm, csv_vm_presence(vms, vm));
		json_object_set_new_nocheck(tried, vm, o);
		show_progress(vm, o, tried, vms);
		json_decref(vms);
	}
	json_object_foreach(tried, vm, o)
	{
		if (has_moved(o) && csv_vm_presence(vms, vm))
			o = entry(vm, NULL, "it has migrated, but it still has files open here");
		else
			json_incref(o);
		left += !has_moved(o);
		json_array_append_new(list, o);
	}
	if (!err && left)
		err = csv_fail(&c->why, CSV_BUSY, "migrate or stop them, then run the command again",
			       "%u VM%s still here, and new VMs are blocked", left, left == 1 ? " is" : "s are");
	c->result = json_object();
	csv_out_str(c->result, "name", d->self);
	json_object_set_new(c->result, "drained", json_boolean(!err));
	json_object_set_new(c->result, "migrations", list);
	json_decref(vms);
	json_decref(tried);
	return err;
}

/* The one argument, if any, is this node: VMs can only be sent away from where they are. */
static enum csv_err open_node(struct drain *d)
{
	struct csv_call *c = d->c;
	const char *name = c->argv[1];
	CSV_ANSWER(a);

	if (name)
		TRY(csv_check_name(c, "node", name, CSV_NODENAME_MAX));
	TRY(csv_lockd(c, &d->cl, NULL));
	TRY(csv_client_call(d->cl, CSV_REQUEST(CSV_MSG_NODE_LIST), c->timeout_ms, csv_answer_add, &a, &c->why));
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m)
		add_node(d, &m->node);
	if (!name || !strcmp(name, d->self))
		return CSV_OK;
	csv_fail(&c->why, CSV_USAGE, "run the command on that node", "this node is %s, not %s", d->self, name);
	csv_suggest(c, CSV_NAMES_NODE, name);
	return CSV_USAGE;
}

/* A drained node is stopped next. The VMs of a node that needs its relay would then lose their disks. */
static enum csv_err check_not_last_relay(struct drain *d)
{
	json_t *facts = csv_facts_of(d->cl, d->self_id, d->c->timeout_ms);
	char volume[64], node[64];
	bool last = sscanf(csv_fact(facts, "last_relay"), "%63s %63s", volume, node) == 2;

	json_decref(facts);
	if (!last)
		return CSV_OK;
	return csv_fail(&d->c->why, CSV_BUSY, "first restore its path, or drain it and unmount the volume there",
			"node %s reaches volume %s only through this node", node, volume);
}

enum csv_err csv_cmd_node_drain(struct csv_call *c)
{
	struct drain d = { .c = c };
	enum csv_err err = open_node(&d);

	if (!err)
		err = check_not_last_relay(&d);
	if (!err)
		err = mark(true, &c->why);
	if (!err) {
		csv_ha_publish(c);
		err = drain(&d);
	}
	csv_client_close(d.cl);
	return err;
}

enum csv_err csv_cmd_node_undrain(struct csv_call *c)
{
	struct drain d = { .c = c };
	enum csv_err err = open_node(&d);

	if (!err)
		err = mark(false, &c->why);
	if (!err) /* This makes csvlockd tell the other nodes. */
		csv_client_call(d.cl, CSV_REQUEST(CSV_MSG_NODE_LIST), c->timeout_ms, NULL, NULL, NULL);
	csv_client_close(d.cl);
	if (err)
		return err;
	csv_ha_publish(c);
	c->result = json_object();
	csv_out_str(c->result, "name", d.self);
	json_object_set_new(c->result, "drained", json_false());
	return CSV_OK;
}
