/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handoffs that the destination wants.  A hypervisor that migrates by itself starts the incoming VM first, and that is
 * when the disks must be prepared; the node they are on hears nothing of it before the guest stops.  So the destination
 * sends a WANT, and the node with the disks does what a hook there would have asked for:
 *
 *	PREPARE of a VM, by name   csv-handoff fetch, as libvirt's hook calls it.  The record bears the id that was
 *	                           named; whoever waits there is told a refusal
 *	PREPARE of a disk          a csvfs has a QEMU that waits for a migration (fs/handoff/pull.c): all that the
 *	                           process has which writes that disk here.  Nobody is told: the open that waits for it
 *	                           fails
 *
 * The commit is commit.c's, which also gets all other WANTs.
 *
 * Each is sent again until it is so: a csvlockd may die with what it has been asked.  What was done already is not done
 * again.  Who asked and is gone leaves a prepared handoff behind: the VM goes on, and its next PREPARE by name ends it.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/base/clock.h"
#include "lib/vm/vmfile.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/helper.h"
#include "lockd/vm/handoff.h"

/* A PREPARE of a VM, until it is refused or has a record. */
struct wish {
	struct csv_list link;
	struct csv_ho_msg *m; /* as it came: whose it is, and his token */
	uint64_t token;	      /* of our PREPARE; 0: it has not been sent */
	struct csv_daemon *d;
	struct csv_helper allocator; /* csv_monitored_allocate_tpm() */
	bool allocated;
	char complaint[CSV_HO_WHY_MAX];
};

static struct csv_list wishes = CSV_LIST_INIT(wishes);
static const struct csv_ho_plan no_files; /* not some files: all that the VM has */
static uint64_t since_ns;		  /* when this csvlockd first had a cluster to look at; 0: it has none */

static void forget(struct wish *w)
{
	csv_helper_kill(&w->allocator);
	csv_list_del(&w->link);
	free(w->m);
	free(w);
}

static void refuse(struct csv_daemon *d, struct wish *w, enum csv_err err, const char *why)
{
	w->m->err = err;
	snprintf(w->m->why, sizeof(w->m->why), "%.199s", why);
	csv_driver_handoff(d, w->m);
	forget(w);
}

static bool before_commit(const struct csv_handoff *h)
{
	return !h->plan.launch && (h->state == CSV_HO_PREPARING || h->state == CSV_HO_PREPARED);
}

/* ---- source: whose disks are meant ---- */

struct holder {
	struct csv_daemon *d;
	const struct csv_ho_msg *m;
	uint32_t pid; /* 0: nobody here */
};

static void look_at_handle(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	struct holder *o = arg;
	const struct csv_ho_file *f = &o->m->plan.file[0];
	const struct csv_peer *fs = csv_peer_find(o->d, peer);

	if (fs && h->writable && h->state == CSV_HANDLE_LEASED && h->ino == f->ino && h->gen == f->gen &&
	    !memcmp(fs->hello.uuid, o->m->uuid, sizeof(o->m->uuid)))
		o->pid = h->pid;
}

static void set_route(char uri[CSV_HO_URI_MAX], enum csv_ho_route route)
{
	CSV_ASSERT(route != CSV_HO_ROUTE_PREPARED && route < CSV_HO_ROUTES);
	snprintf(uri, CSV_HO_URI_MAX, "%s", csv_ho_routes[route].word);
}

/*
 * That the guest stands still is then said by its own QEMU, which gives its locks up before it lets the other one run.
 * One that has none says so on its monitor.  Without either, its disks are not prepared.
 */
static enum csv_err plan_by_disk(struct csv_daemon *d, const struct csv_ho_msg *m, struct csv_msg_ho *want,
				 struct csv_ho_plan *plan, struct csv_why *why)
{
	struct holder o = { .d = d, .m = m };
	enum csv_err err;

	csv_registry_each(d, false, look_at_handle, &o);
	if (!o.pid || getrandom(plan->id, CSV_HO_ID, 0) != CSV_HO_ID)
		return CSV_NOENT;
	want->pid = o.pid;
	set_route(want->uri, CSV_HO_ROUTE_IMPLICIT);
	err = csv_handoff_plan(d, want, &no_files, plan, why);
	if (err || csv_machine_writes_on(d->machine, plan, plan->src.nodeid))
		return err;
	set_route(plan->uri, CSV_HO_ROUTE_IMPLICIT_MONITORED);
	return csv_monitored_is_possible(d, plan) ? CSV_OK : CSV_NOTSUP;
}

static enum csv_err plan_by_name(struct csv_daemon *d, const struct csv_ho_msg *m, struct csv_msg_ho *want,
				 struct csv_ho_plan *plan, struct csv_why *why)
{
	char inactive[CSV_VM_PATH_MAX];
	enum csv_err err;

	/* QEMU 7.2 aborts when a migration inactivates its images a second time, and the guest is lost. */
	if (csv_vm_path(d->conf.run_dir, m->plan.vm, CSV_VM_INACTIVE, inactive) && !access(inactive, F_OK))
		return csv_fail(why, CSV_BUSY, "",
				"VM %s arrived here suspended and cannot migrate before it has run; resume it first",
				m->plan.vm);
	memcpy(plan->id, m->id, CSV_HO_ID);
	memcpy(want->vm, m->plan.vm, sizeof(want->vm));
	err = csv_handoff_plan(d, want, &no_files, plan, why);
	if (err)
		return err;
	set_route(plan->uri, csv_machine_writes_on(d->machine, plan, plan->src.nodeid) ? CSV_HO_ROUTE_FETCHED
			     : csv_monitored_is_possible(d, plan)		       ? CSV_HO_ROUTE_FETCHED_MONITORED
										       : CSV_HO_ROUTE_FETCHED_LOCKLESS);
	return CSV_OK;
}

/* What is open here is told by csvfs, which has yet to come back to a csvlockd that was started anew. */
static bool may_be_unknown(void)
{
	return csv_mono_ns() < since_ns + CSV_REATTACH_MS * CSV_NS_PER_MS;
}

/* ---- source: prepare ---- */

/* A VM migrates once at a time, and this is its migration now. */
static void end_older(struct csv_daemon *d, const char *vm)
{
	const struct csv_ho_table *t = csv_machine_handoffs(d->machine);

	for (unsigned i = 0; i < t->n; i++) {
		const struct csv_handoff *h = t->rec[i];

		if (before_commit(h) && h->plan.src.nodeid == d->conf.machine.nodeid && !strcmp(h->plan.vm, vm))
			csv_handoff_request(d, h->plan.id, CSV_HO_REQ_ABORT, "the VM is migrated anew");
	}
}

static bool is_known(const struct csv_daemon *d, const struct csv_ho_msg *m)
{
	csv_list_each(struct wish, wish, &wishes, link) {
		if (!memcmp(wish->m->id, m->id, CSV_HO_ID))
			return true;
	}
	return csv_ho_find(csv_machine_handoffs(d->machine), m->id) != NULL;
}

/* Also names the destination in `want`.  If that node has been removed meanwhile, the plan fails. */
static struct csv_ho_msg *new_prepare(const struct csv_daemon *d, const struct csv_ho_msg *m, struct csv_msg_ho *want)
{
	const struct csv_machine_node *dst = csv_node_by_id(d, m->plan.dst.nodeid);
	struct csv_ho_msg *prepare = calloc(1, sizeof(*prepare));

	CSV_ASSERT(prepare);
	prepare->kind = CSV_HO_MSG_PREPARE;
	snprintf(want->dst_node, sizeof(want->dst_node), "%s", dst ? dst->name : "");
	return prepare;
}

static void prepare_disk(struct csv_daemon *d, const struct csv_ho_msg *m)
{
	struct csv_msg_ho want = { 0 };
	struct csv_ho_msg *prepare = new_prepare(d, m, &want);
	struct csv_why why;

	csv_why_init(&why);
	if (!plan_by_disk(d, m, &want, &prepare->plan, &why)) {
		csv_history_expect(d, prepare->plan.id);
		csv_driver_handoff(d, prepare);
	}
	free(prepare);
}

/* It runs a second time if the allocator had to run first. */
static void prepare_vm(struct csv_daemon *d, struct wish *w)
{
	struct csv_msg_ho want = { 0 };
	struct csv_ho_msg *prepare = new_prepare(d, w->m, &want);
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = plan_by_name(d, w->m, &want, &prepare->plan, &why);
	if (err == CSV_NOENT && may_be_unknown()) {
		forget(w); /* it will be asked for again */
	} else if (err) {
		refuse(d, w, err, why.text);
	} else if (w->allocated || (err = csv_monitored_allocate_tpm(d, &prepare->plan, &w->allocator)) == CSV_NOENT) {
		end_older(d, w->m->plan.vm);
		csv_history_expect(d, prepare->plan.id);
		w->token = prepare->token = csv_handoff_token();
		csv_driver_handoff(d, prepare);
	} else if (err) {
		refuse(d, w, err, "cannot start csv-handoff to prepare the TPM's state");
	}
	free(prepare);
}

static void on_allocated(void *arg, int status)
{
	struct wish *w = arg;

	w->complaint[strcspn(w->complaint, "\n")] = 0;
	w->allocated = !status;
	if (w->allocated)
		prepare_vm(w->d, w);
	else
		refuse(w->d, w, CSV_IO, *w->complaint ? w->complaint : "the TPM's state could not be written in time");
}

static struct wish *new_wish(struct csv_daemon *d, const struct csv_ho_msg *m)
{
	struct wish *w = calloc(1, sizeof(*w));

	CSV_ASSERT(w);
	w->d = d;
	w->m = malloc(sizeof(*m));
	CSV_ASSERT(w->m);
	*w->m = *m;
	w->allocator = (struct csv_helper){
		.loop = d->loop, .ended = on_allocated, .arg = w, .text = w->complaint, .size = sizeof(w->complaint)
	};
	csv_list_push_back(&wishes, &w->link);
	return w;
}

static void prepare(struct csv_daemon *d, const struct csv_ho_msg *m)
{
	const struct csv_machine_node *dst = csv_node_by_id(d, m->plan.dst.nodeid);

	if (!dst || dst == csv_node_self(d) || is_known(d, m))
		return;
	if (*m->plan.vm)
		prepare_vm(d, new_wish(d, m));
	else
		prepare_disk(d, m);
}

static void look(struct csv_daemon *d, struct wish *w)
{
	struct csv_handoff_reply r;

	if (w->token && csv_machine_handoff_reply(d->machine, w->token, &r) && r.err)
		refuse(d, w, r.err, r.why);
	else if (csv_ho_find(csv_machine_handoffs(d->machine), w->m->id))
		forget(w);
}

void csv_wanted_poll(struct csv_daemon *d)
{
	struct csv_ho_msg *m;

	if (!since_ns)
		since_ns = csv_mono_ns();
	while ((m = csv_machine_handoff_wanted(d->machine))) {
		if (m->req == CSV_HO_REQ_PREPARE)
			prepare(d, m);
		else if (m->req == CSV_HO_WANT_GUEST)
			csv_guest_receive(d, m);
		else
			csv_commit_receive(d, m);
		free(m);
	}
	csv_list_each_safe(struct wish, wish, &wishes, link)
		look(d, wish);
}

void csv_wanted_close(void)
{
	since_ns = 0;
	csv_commit_close();
	csv_guest_close();
	while (!csv_list_empty(&wishes))
		forget(csv_list_entry(wishes.next, struct wish, link));
}

/* ---- destination: the VM that waits for the guest is watched (incoming.c) ---- */

void csv_wanted_process(struct csv_daemon *d, const struct csv_msg_vm *vm)
{
	const struct csv_ho_table *t = d->machine ? csv_machine_handoffs(d->machine) : NULL;

	for (unsigned i = 0; t && i < t->n; i++) {
		const struct csv_handoff *h = t->rec[i];

		if (!h->plan.launch && h->state != CSV_HO_DONE && h->plan.dst.nodeid == d->conf.machine.nodeid &&
		    !strcmp(h->plan.vm, vm->name))
			csv_incoming_note(d, h->plan.id, (pid_t)vm->pid);
	}
}
