/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The commit of a handoff, for every route: csvadm migrate, csv-handoff, libvirt and plain QEMU.
 *
 * request_commit() is the only place that asks for a commit.  It first checks that the disks which move are the disks
 * which the VM uses (files.c), and aborts the handoff if they are not.
 *
 * A hook may call it at any time.  Otherwise csvlockd calls it when the source's QEMU has inactivated its images, which
 * shows as the release of its write locks.  The guest's stop is too early: QEMU then still drains requests, flushes
 * qcow2 tables and stores bitmaps.  is_due() derives that moment from the record and the table of byte-range locks.
 * Both are replicated, so a restarted csvlockd reaches the same decision.  struct tracked only holds what is sent
 * again.  For a QEMU without locks, its end or its monitor tells that moment (monitored.c).
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "csv/ioctl.h"
#include "lib/base/clock.h"
#include "lib/client/hello.h"
#include "lib/vm/vmfile.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/helper.h"
#include "lockd/vm/handoff.h"
#include "lockd/vm/timing.h"

/* After a csvfs has re-attached: time for it to list its handles, and for the destination to repeat its report. */
#define SETTLE_NS (3 * CSV_WATCHDOG_BEAT_MS * CSV_NS_PER_MS)
/* A destination that sends the same report this often has finished opening its disks. */
#define REPEATS_MAX 6u
/* libvirt gives the destination the source's own XML, so a missing disk more likely means that QEMU starts slowly. */
#define FETCHED_REPEATS_MAX 24u
/*
 * libvirt ends the source's QEMU of a suspended guest without waiting for the commit.  A commit that gave up then would
 * strand the only copy of the guest, so it outlasts the longest freeze of the volume.
 */
#define FETCHED_LIMIT_NS ((CSV_FREEZE_MAX_S * 1000ull + CSV_HANDOFF_MS) * CSV_NS_PER_MS)

/* An unfinished handoff from or to this node. */
struct tracked {
	struct csv_list link;
	uint8_t id[CSV_HO_ID];
	uint64_t ready_ns;	       /* locks and handles of this node are not known before this time */
	enum csv_ho_request sent;      /* our last request, which is not sent twice; 0: none */
	struct csv_ho_plan *report;    /* the destination's open files: as last sent there, as last received here */
	unsigned repeats;	       /* source: how often the same report has come again */
	bool compare;		       /* source: the report has not been compared in full yet */
	uint64_t until_ns;	       /* source: time limit of the commit; 0: the default */
	bool wanted;		       /* source: the destination has received the guest, or its TPM */
	bool locked[CSV_HO_FILES_MAX]; /* destination: the source had this file's write lock at the last step */
	struct csv_helper settler;     /* source: asks the monitor of a QEMU without locks */
	pid_t qemu;		       /* source: that QEMU, when it was last looked for */
	bool incoming_ended;	       /* destination: the process that waited for the guest has ended */
};

static struct csv_list all = CSV_LIST_INIT(all);

static const struct csv_handoff *record(const struct csv_daemon *d, const uint8_t *id)
{
	return d->machine ? csv_ho_find(csv_machine_handoffs(d->machine), id) : NULL;
}

static bool is_source(const struct csv_daemon *d, const struct csv_handoff *h)
{
	return h->plan.src.nodeid == d->conf.machine.nodeid;
}

static bool is_uncommitted(const struct csv_handoff *h)
{
	return h->state == CSV_HO_PREPARING || h->state == CSV_HO_PREPARED;
}

static struct tracked *track(const uint8_t *id)
{
	struct tracked *t;

	csv_list_each(struct tracked, old, &all, link) {
		if (!memcmp(old->id, id, CSV_HO_ID))
			return old;
	}
	t = calloc(1, sizeof(*t));
	CSV_ASSERT(t);
	memcpy(t->id, id, CSV_HO_ID);
	csv_list_push_back(&all, &t->link);
	return t;
}

static void forget(struct tracked *t)
{
	csv_helper_kill(&t->settler);
	csv_list_del(&t->link);
	free(t->report);
	free(t);
}

static bool is_ready(const struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t)
{
	if (!csv_machine_is_attached(d->machine, &h->plan))
		t->ready_ns = csv_mono_ns() + SETTLE_NS;
	return csv_machine_quorate(d->machine) && csv_mono_ns() >= t->ready_ns;
}

/* ---- messages ---- */

static struct csv_ho_msg *new_message(enum csv_ho_msg_kind kind, enum csv_ho_request req, const uint8_t *id)
{
	struct csv_ho_msg *m = calloc(1, sizeof(*m));

	CSV_ASSERT(m);
	m->kind = kind;
	m->req = req;
	memcpy(m->id, id, CSV_HO_ID);
	return m;
}

void csv_handoff_request(struct csv_daemon *d, const uint8_t id[CSV_HO_ID], enum csv_ho_request req, const char *why)
{
	struct csv_ho_msg *m = new_message(CSV_HO_MSG_REQUEST, req, id);

	m->token = csv_handoff_token();
	snprintf(m->why, sizeof(m->why), "%s", why);
	csv_driver_handoff(d, m);
	free(m);
}

static void request_once(struct csv_daemon *d, struct tracked *t, enum csv_ho_request req, const char *why)
{
	if (t->sent != req)
		csv_handoff_request(d, t->id, req, why);
	t->sent = req;
}

/* A WANT for the handoff's other node.  plan: the files of a report, or NULL. */
static void send_to_peer(struct csv_daemon *d, const struct csv_handoff *h, enum csv_ho_request req,
			 const struct csv_ho_plan *plan)
{
	struct csv_ho_msg *m = new_message(CSV_HO_MSG_WANT, req, h->plan.id);

	if (plan)
		m->plan = *plan;
	m->plan.src.nodeid = is_source(d, h) ? h->plan.dst.nodeid : h->plan.src.nodeid;
	csv_driver_handoff(d, m);
	free(m);
}

/* ---- source ---- */

static bool is_implicit(const struct csv_handoff *h)
{
	return csv_ho_route(h->plan.uri) == CSV_HO_ROUTE_IMPLICIT;
}

static pid_t find_qemu(struct csv_daemon *d, const struct csv_handoff *h)
{
	struct tracked *t = track(h->plan.id);

	t->qemu = csv_monitored_qemu(d, &h->plan, t->qemu);
	return t->qemu;
}

/* A QEMU that has finished may be closing its files. */
static bool is_active(struct csv_daemon *d, const struct csv_handoff *h)
{
	return csv_ho_is_monitored(h->plan.uri) ? find_qemu(d, h) != 0
						: csv_machine_writes_on(d->machine, &h->plan, h->plan.src.nodeid);
}

/* csvlockd is the only one that can stop a plain QEMU which has opened the wrong files. */
static void refuse(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t, const char *why)
{
	request_once(d, t, CSV_HO_REQ_ABORT, why);
	if ((is_implicit(h) || csv_ho_is_monitored(h->plan.uri)) && is_active(d, h))
		send_to_peer(d, h, CSV_HO_WANT_END, NULL);
}

/*
 * qemu_waits: a QEMU must be waiting at the destination.  Other programs may open the disks after the commit.  csvadm
 * migrate has compared the definition with the devices, so it may leave out a file that no device uses.
 */
static bool lacks_files(struct csv_daemon *d, const struct csv_handoff *h, const struct tracked *t, bool qemu_waits,
			char *why)
{
	return t->report && (qemu_waits || t->report->whole) && !h->plan.launch &&
	       csv_files_missing(d, &h->plan, t->report, why);
}

/* A destination sends its first report before it is armed, unless it has release 644b06f. */
static bool views_differ(struct csv_daemon *d, const struct csv_handoff *h, const struct tracked *t, char *why)
{
	return h->plan.whole && h->state == CSV_HO_PREPARED && csv_files_views_differ(d, &h->plan, t->report, why);
}

/* Sends m, a request to commit.  If the files do not match, it is sent as a request to abort. */
static void request_commit(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t, struct csv_ho_msg *m)
{
	if (csv_files_plugged(d, &h->plan, m->why) || lacks_files(d, h, t, false, m->why) ||
	    views_differ(d, h, t, m->why))
		m->req = CSV_HO_REQ_ABORT;
	if (t->sent != CSV_HO_REQ_COMMIT)
		csv_timing_begin(m->id);
	if (!m->until_ns)
		m->until_ns = t->until_ns;
	if (!m->until_ns && csv_ho_is_fetched(h->plan.uri))
		m->until_ns = csv_mono_ns() + FETCHED_LIMIT_NS;
	t->sent = m->req;
	csv_driver_handoff(d, m);
}

static bool is_stopped(const struct csv_daemon *d, const char *vm)
{
	char path[CSV_VM_PATH_MAX];

	return csv_vm_path(d->conf.run_dir, vm, CSV_VM_STOPPED, path) && !access(path, F_OK);
}

static bool is_due(struct csv_daemon *d, const struct csv_handoff *h, const struct tracked *t)
{
	const struct csv_ho_plan *p = &h->plan;

	if (h->state != CSV_HO_PREPARED || csv_machine_writes_on(d->machine, p, p->src.nodeid))
		return false;
	/* libvirt's destination opens the images for writing only after the commit. */
	if (t->wanted || csv_ho_route(p->uri) == CSV_HO_ROUTE_FETCHED)
		return true;
	if (csv_ho_is_monitored(p->uri))
		return !find_qemu(d, h);
	/* Without locks, a suspended guest's QEMU is finished when it ends.  An older destination never asks. */
	if (csv_ho_route(p->uri) == CSV_HO_ROUTE_FETCHED_LOCKLESS)
		return is_stopped(d, p->vm) && (!t->report || !csv_files_opener_lives(d, p));
	/* The destination's QEMU locks the images when it has loaded the guest.  Until then the source can resume. */
	return (p->launch || is_implicit(h) || (t->report && t->report->whole)) &&
	       csv_machine_writes_on(d->machine, p, p->dst.nodeid);
}

/* True: the handoff is refused.  A report that came while vm-launch ran is compared again when that has ended. */
static bool refuse_foreign_files(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t)
{
	bool starting = h->plan.launch && h->state == CSV_HO_PREPARING, due = t->compare;
	char why[CSV_HO_WHY_MAX];

	t->compare &= starting;
	if (!due || !t->report->whole || !is_active(d, h) || !csv_files_foreign(d, &h->plan, t->report, starting, why))
		return false;
	refuse(d, h, t, why);
	return true;
}

static void follow_as_source(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t)
{
	bool monitored = csv_ho_is_monitored(h->plan.uri), due;
	bool unattended = csv_ho_route(h->plan.uri) != CSV_HO_ROUTE_PREPARED;
	char why[CSV_HO_WHY_MAX];
	struct csv_ho_msg *m;

	/* Nothing is left here that could take the disks back. */
	if (monitored && h->state == CSV_HO_ACTIVE && csv_files_vm_has_ended(d, &h->plan))
		request_once(d, t, CSV_HO_REQ_FINISH, "");
	if (!is_uncommitted(h) || t->sent || refuse_foreign_files(d, h, t))
		return;
	/* A QEMU that inactivates its images may reopen them read-only, so a new disk has to be noticed before. */
	if (((unattended || h->plan.launch) && csv_files_plugged(d, &h->plan, why)) || views_differ(d, h, t, why)) {
		refuse(d, h, t, why);
		return;
	}
	due = is_due(d, h, t);
	if ((due || unattended) && lacks_files(d, h, t, due, why)) {
		if (t->repeats >= (!due && csv_ho_is_fetched(h->plan.uri) ? FETCHED_REPEATS_MAX : REPEATS_MAX) ||
		    (t->report->whole && csv_machine_writes_on(d->machine, &h->plan, h->plan.dst.nodeid)))
			refuse(d, h, t, why);
		return;
	}
	if (!due)
		return;
	m = new_message(CSV_HO_MSG_REQUEST, CSV_HO_REQ_COMMIT, t->id);
	m->token = csv_handoff_token();
	request_commit(d, h, t, m);
	free(m);
}

/* True: the report differs from the last one. */
static bool store_report(struct tracked *t, const struct csv_ho_plan *report)
{
	if (t->report && csv_files_equal(t->report, report))
		return false;
	if (!t->report)
		t->report = malloc(sizeof(*t->report));
	CSV_ASSERT(t->report);
	*t->report = *report;
	return true;
}

static void on_report(struct csv_daemon *d, const struct csv_handoff *h, const struct csv_ho_plan *report)
{
	struct tracked *t = track(h->plan.id);

	if (!csv_machine_is_attached(d->machine, &h->plan) || t->sent)
		return;
	if (csv_mono_ns() + CSV_WATCHDOG_BEAT_MS * 2 * CSV_NS_PER_MS < t->ready_ns)
		return; /* our own list of handles may be incomplete */
	t->repeats = store_report(t, report) ? 0 : t->repeats + 1;
	t->compare |= !t->repeats;
	refuse_foreign_files(d, h, t);
}

static void on_wanted(struct csv_daemon *d, const struct csv_handoff *h)
{
	struct tracked *t = track(h->plan.id);

	if (h->state != CSV_HO_PREPARED)
		return;
	if (csv_ho_is_monitored(h->plan.uri) && is_ready(d, h, t) && !t->sent && find_qemu(d, h))
		csv_monitored_ask(d, h, t->qemu, &t->settler);
	/* The destination's swtpm waits.  QEMU sends the TPM's state before it inactivates its images. */
	t->wanted |= h->plan.launch;
	if (!(is_implicit(h) || csv_ho_is_fetched(h->plan.uri)) || !is_ready(d, h, t))
		return;
	if (!csv_machine_writes_on(d->machine, &h->plan, h->plan.src.nodeid))
		t->wanted = true;
	else if (is_implicit(h) && !t->sent)
		request_once(d, t, CSV_HO_REQ_ABORT,
			     "its QEMU here has not given up its locks: the guest may be running");
}

/* ---- destination ---- */

static void send_report(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t, bool again)
{
	static struct csv_ho_plan report; /* too large for the stack */

	csv_files_incoming(d, &h->plan, &report);
	if (store_report(t, &report))
		csv_files_name(d, &h->plan, t->report);
	else if (!again)
		return;
	send_to_peer(d, h, CSV_HO_WANT_REPORT, t->report);
}

/* A csvfs of release 644b06f would take this hint for the start of the commit. */
static void send_released(struct csv_daemon *d, const struct csv_handoff *h, unsigned vol, uint64_t ino)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_ORDER, .ho = { .verb = CSV_HO_EXPECT, .released = ino } };

	memcpy(msg.ho.id, h->plan.id, CSV_HO_ID);
	csv_list_each(struct csv_peer, p, &d->peers, link) {
		if (p->role == CSV_ROLE_FS && p->hello.watched & CSV_HELLO_WAITS &&
		    !memcmp(p->hello.uuid, csv_ho_uuid(&h->plan, vol), sizeof(p->hello.uuid)))
			csv_peer_send(p, &msg);
	}
}

/* Tells our csvfs when it can fetch the locks that the incoming QEMU will need (fs/handoff/handoff_ahead.c). */
static void report_releases(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t)
{
	const struct csv_ho_plan *p = &h->plan;
	bool any_released = false, any_locked = false;

	for (unsigned i = 0; i < p->nfiles; i++) {
		bool locked = csv_machine_writes_file_on(d->machine, p, i, p->src.nodeid);

		if (t->locked[i] && !locked) {
			send_released(d, h, p->file[i].vol, p->file[i].ino);
			any_released = true;
		}
		t->locked[i] = locked;
		any_locked |= locked;
	}
	for (unsigned vol = 0; any_released && !any_locked && vol <= p->nparts; vol++)
		send_released(d, h, vol, CSV_HO_RELEASED_ALL);
}

static void follow_as_destination(struct csv_daemon *d, const struct csv_handoff *h, struct tracked *t,
				  enum csv_commit_cause cause)
{
	static const char ended[] = "the incoming VM has ended";

	if (h->state == CSV_HO_PREPARED)
		report_releases(d, h, t);
	if (t->incoming_ended && is_uncommitted(h))
		request_once(d, t, CSV_HO_REQ_ABORT, ended);
	/* The source's QEMU reopens its images when the destination fails to load the guest, and waits for them. */
	else if (t->incoming_ended && h->state == CSV_HO_ACTIVE && csv_ho_is_fetched(h->plan.uri))
		request_once(d, t, CSV_HO_REQ_TAKEBACK, ended);
	else if (is_uncommitted(h) && h->plan.whole && (cause != CSV_COMMIT_STEP || !t->report))
		send_report(d, h, t, cause == CSV_COMMIT_BEAT);
}

/* ---- for the rest of csvlockd ---- */

void csv_commit_poll(struct csv_daemon *d, enum csv_commit_cause cause)
{
	const struct csv_ho_table *table = d->machine ? csv_machine_handoffs(d->machine) : NULL;

	csv_list_each_safe(struct tracked, t, &all, link) {
		const struct csv_handoff *h = record(d, t->id);

		if (!h || h->state == CSV_HO_DONE)
			forget(t);
	}
	for (unsigned i = 0; table && i < table->n; i++) {
		const struct csv_handoff *h = table->rec[i];
		struct tracked *t;

		if (h->state == CSV_HO_DONE || (!is_source(d, h) && h->plan.dst.nodeid != d->conf.machine.nodeid))
			continue;
		t = track(h->plan.id);
		if (!is_ready(d, h, t))
			continue;
		if (is_source(d, h))
			follow_as_source(d, h, t);
		else
			follow_as_destination(d, h, t, cause);
	}
}

bool csv_commit_submit(struct csv_daemon *d, struct csv_ho_msg *m)
{
	const struct csv_handoff *h = record(d, m->id);

	if (h && is_source(d, h) && h->state == CSV_HO_PREPARED) {
		struct tracked *t = track(m->id);

		if (!is_ready(d, h, t))
			return false;
		if (m->req == CSV_HO_REQ_COMMIT) {
			request_commit(d, h, t, m);
			return true;
		}
		/* libvirt's hook aborts when the domain has ended here.  A commit that is due goes first. */
		follow_as_source(d, h, t);
	}
	if (h && is_source(d, h) && h->outcome == CSV_HO_KEPT && m->req == CSV_HO_REQ_TAKEBACK &&
	    csv_files_any_open(d, &h->plan))
		send_to_peer(d, h, CSV_HO_WANT_END, NULL);
	csv_driver_handoff(d, m);
	return true;
}

bool csv_commit_expect(struct csv_daemon *d, const struct csv_handoff *h, uint64_t until_ns, char why[CSV_HO_WHY_MAX])
{
	struct tracked *t;

	*why = 0;
	if (!is_source(d, h) || h->state != CSV_HO_PREPARED)
		return true;
	t = track(h->plan.id);
	if (!is_ready(d, h, t))
		return false;
	t->until_ns = until_ns;
	if (csv_files_plugged(d, &h->plan, why) || lacks_files(d, h, t, true, why) || views_differ(d, h, t, why))
		refuse(d, h, t, why);
	return true;
}

void csv_commit_ask_source(struct csv_daemon *d, const struct csv_handoff *h)
{
	if (h->state == CSV_HO_PREPARED)
		send_to_peer(d, h, CSV_HO_REQ_COMMIT, NULL);
}

void csv_commit_receive(struct csv_daemon *d, const struct csv_ho_msg *m)
{
	const struct csv_handoff *h = record(d, m->id);
	uint32_t sender = m->plan.dst.nodeid;

	if (!h)
		return;
	if (m->req == CSV_HO_WANT_END && sender == h->plan.src.nodeid && h->outcome == CSV_HO_KEPT)
		csv_incoming_end(d, h);
	if (!is_source(d, h) || sender != h->plan.dst.nodeid || !is_uncommitted(h))
		return;
	if (m->req == CSV_HO_WANT_REPORT)
		on_report(d, h, &m->plan);
	else if (m->req == CSV_HO_REQ_COMMIT)
		on_wanted(d, h);
}

void csv_commit_incoming_ended(struct csv_daemon *d, const uint8_t id[CSV_HO_ID])
{
	const struct csv_handoff *h = record(d, id);

	/* While vm-launch runs, its own failure says more. */
	if (!h || (h->plan.launch && h->state == CSV_HO_PREPARING))
		return;
	track(id)->incoming_ended = true;
	csv_commit_poll(d, CSV_COMMIT_STEP);
}

bool csv_commit_incoming_is_gone(struct csv_daemon *d, const struct csv_handoff *h)
{
	struct tracked *t = track(h->plan.id);

	return t->incoming_ended || (is_ready(d, h, t) && !csv_files_any_open(d, &h->plan));
}

uint32_t csv_commit_item_bits(struct csv_daemon *d, const struct csv_handoff *h)
{
	const struct csv_ho_plan *p = &h->plan;
	const struct csv_ho_plan *report = h->state != CSV_HO_DONE && is_source(d, h) ? track(p->id)->report : NULL;
	uint32_t bits = CSV_HO_ITEM_EXPECTS;

	if (h->state == CSV_HO_PREPARED && csv_machine_writes_on(d->machine, p, p->src.nodeid))
		bits |= CSV_HO_ITEM_LOCKED;
	if (h->outcome == CSV_HO_MOVED && csv_machine_writes_on(d->machine, p, p->dst.nodeid))
		bits |= CSV_HO_ITEM_ARRIVED;
	if (report)
		bits |= CSV_HO_ITEM_REPORTED | (report->launch ? CSV_HO_ITEM_WAITS : 0);
	return bits;
}

void csv_commit_close(void)
{
	csv_list_each_safe(struct tracked, tracked, &all, link)
		forget(tracked);
}
