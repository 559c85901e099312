/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <time.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/base/clock.h"
#include "lib/base/try.h"
#include "lib/host/rundir.h"
#include "lib/text/json.h"
#include "lib/vm/vmfile.h"
#include "migrate/source/driver_int.h"
#include "migrate/source/match.h"

#define MEMORY_MS 3600000
#define BLACKOUT_MS 1000 /* a guest that does no I/O for so long leaves it unknown */
/* How often somebody who waits is looked after. */
#define LOOK_MS 250
#define RESTART_MS 10000		 /* a csvlockd that has died is back, and has the records again */
#define OUTAGE_MS (2 * CSV_ISOLATION_MS) /* a node is back in a ring with quorum, or will be fenced */
#define RETRY_MS 50
#define EXIT_POLL_MS 5

double csv_drive_since(const struct drive *d)
{
	return csv_mono_ms_exact() - d->from;
}

static void begin(struct drive *d, enum csv_step_name s)
{
	d->r->start[s] = csv_drive_since(d);
}

static void end(struct drive *d, enum csv_step_name s)
{
	d->r->end[s] = csv_drive_since(d);
}

static bool is_stopped(const struct drive *d)
{
	return d->o->stop && *d->o->stop;
}

static enum csv_err interrupted(struct drive *d)
{
	return csv_fail(d->why, CSV_INTR, "", "the migration was interrupted");
}

const char *csv_drive_monitor(const struct drive *d, char path[4096])
{
	if (d->o->monitor)
		snprintf(path, 4096, "%s", d->o->monitor);
	else
		snprintf(path, 4096, "%s/vm/%s." CSV_VM_MONITOR, csv_run_dir(d->o->run_dir), d->o->vm);
	return path;
}

json_t *csv_drive_query(struct drive *d, const char *command)
{
	json_t *answer = NULL;

	if (d->q)
		csv_qmp_run(d->q, command, NULL, QMP_MS, &answer, NULL);
	return answer;
}

bool csv_drive_guest_runs(struct drive *d)
{
	json_auto_t *status = csv_drive_query(d, "query-status");

	return json_is_true(json_object_get(status, "running"));
}

bool csv_drive_guest_is(struct drive *d, const char *state)
{
	json_auto_t *status = csv_drive_query(d, "query-status");

	return csv_json_is(status, "status", state);
}

void csv_drive_close(struct drive *d)
{
	if (d->q)
		csv_qmp_close(d->q);
	if (d->reconnected)
		csv_client_close(d->cl);
	csv_layout_free(&d->layout);
	json_decref(d->old_parameters);
	json_decref(d->turned_on);
}

/* ---- 1: prepare ---- */

enum csv_err csv_drive_check_disks(struct drive *d, bool starts)
{
	enum csv_err err = csv_layout_read(d->q, &d->layout, d->why);

	if (!err && d->layout.passes_through && d->layout.writes_at_close)
		return csv_fail(d->why, CSV_INVAL, "remove them, or migrate with libvirt",
				"a VM with a pass-through disk cannot move with persistent bitmaps or lazy refcounts");
	if (err || d->attached)
		return err;
	err = csv_migrate_definition(d->o, d->definition, d->why);
	if (!err)
		err = csv_match_definition(&d->layout, d->o->vm, d->definition, starts, d->why);
	return err || !starts ? err : csv_match_note_ejected(&d->layout, d->definition, d->why);
}

enum csv_err csv_drive_disks_unchanged(struct drive *d)
{
	struct csv_layout now;
	enum csv_err err = csv_layout_read_again(d->q, &d->layout, &now, d->why);

	if (!err)
		err = csv_match_layouts(&d->layout, &now, d->why);
	csv_layout_free(&now);
	return err;
}

enum csv_err csv_migrate_definition(const struct csv_migrate_opts *o, char definition[4096], struct csv_why *why)
{
	char path[4096];
	size_t n;
	FILE *f;

	if (o->definition) {
		snprintf(definition, 4096, "%s", o->definition);
		return CSV_OK;
	}
	snprintf(path, sizeof(path), "%s/vm/%s.definition", csv_run_dir(o->run_dir), o->vm);
	f = fopen(path, "re");
	if (!f)
		return csv_fail(why, CSV_NOENT, "give --definition PATH", "the definition of VM %s is not known",
				o->vm);
	n = fread(definition, 1, 4095, f);
	fclose(f);
	definition[n] = 0;
	definition[strcspn(definition, "\n")] = 0;
	return CSV_OK;
}

enum csv_err csv_drive_prepare(struct drive *d)
{
	struct csv_prepare p = { .vm = d->o->vm, .to = d->o->to, .launch = true, .uri = d->o->uri };
	enum csv_err err = CSV_OK;

	p.definition = d->definition;
	if (!csv_drive_find_left(d))
		err = csv_request_prepare(d->cl, &p, d->o->timeout_ms, &d->r->handoff, d->why);
	d->prepared = !err;
	d->r->outcome = (enum csv_ho_outcome)d->r->handoff.ho.outcome;
	if (!err && !*d->r->handoff.ho.uri)
		return csv_fail(d->why, CSV_PROTO, "", "node %s does not say where the incoming VM listens", d->o->to);
	return err;
}

/* ---- 2: memory ---- */

static enum csv_err start_copy(struct drive *d)
{
	char uri[CSV_HO_URI_MAX];

	TRY(csv_drive_set_capabilities(d));
	TRY(csv_drive_set_tls(d, uri));
	d->migrating = true;
	return csv_qmp_run(d->q, "migrate", json_pack("{ss}", "uri", uri), QMP_MS, NULL, d->why);
}

static const char *status_of(const json_t *event)
{
	return csv_json_text(json_object_get(event, "data"), "status");
}

static void tell_progress(struct drive *d)
{
	json_auto_t *info = d->o->progress ? csv_drive_query(d, "query-migrate") : NULL;
	const json_t *ram = json_object_get(info, "ram");

	if (ram)
		d->o->progress(d->o->progress_arg, (uint64_t)csv_json_int(ram, "transferred"),
			       (uint64_t)csv_json_int(ram, "remaining"));
}

static void reconnect(struct drive *d, int timeout_ms)
{
	struct csv_client *cl;

	if (csv_client_admin(d->o->run_dir, timeout_ms, &cl, NULL, NULL))
		return;
	if (d->reconnected)
		csv_client_close(d->cl);
	d->cl = cl;
	d->reconnected = true;
}

/* QEMU waits for a destination that has lost power until TCP gives up, which can take a quarter of an hour. */
static bool is_given_up(struct drive *d, struct csv_why *why)
{
	struct csv_request_answer now = { 0 };

	if (!d->prepared)
		return false;
	if (csv_request_find(d->cl, d->r->handoff.ho.id, LOOK_MS, &now, NULL) == CSV_UNREACH)
		reconnect(d, LOOK_MS);
	json_decref(now.json);
	if (!now.have || now.ho.outcome != CSV_HO_KEPT)
		return false;
	csv_fail(why, CSV_KEPT, "", "QEMU's migration has failed: %s", now.ho.why);
	return true;
}

/* If the destination dies during the final copy, QEMU blocks with its guest stopped, and ignores migrate_cancel. */
static void unblock_if_given_up(void *arg)
{
	struct drive *d = arg;

	if (d->migrating && !d->moved && d->asked && is_given_up(d, NULL))
		csv_qmp_cut_migration(d->q);
}

enum csv_err csv_drive_connect(struct drive *d, struct csv_why *why)
{
	char path[4096];

	TRY(csv_qmp_open_for_migration(csv_drive_monitor(d, path), QMP_MS, &d->q, why));
	csv_qmp_on_silence(d->q, LOOK_MS, unblock_if_given_up, d);
	return CSV_OK;
}

/* Whoever waits is told how far it is, and may end it (INTR). */
static enum csv_err look(struct drive *d)
{
	enum csv_err err = is_stopped(d) ? CSV_INTR : is_given_up(d, d->why) ? CSV_KEPT : csv_drive_hopeless(d);

	if (!err)
		tell_progress(d);
	d->looked = csv_mono_ms_exact();
	return err;
}

/* The next event before the deadline.  Before the commit we look now and then, also if each pass of the copy is one. */
static enum csv_err next_event(struct drive *d, double deadline, json_t **ev)
{
	for (;;) {
		double left = deadline - csv_mono_ms_exact();
		bool whole = d->asked || left <= LOOK_MS;
		enum csv_err err = csv_qmp_event(d->q, NULL, left <= 0 ? 0 : whole ? (int)left : LOOK_MS, ev), seen;

		if (whole || (err && err != CSV_TIMEOUT) || (!err && csv_mono_ms_exact() - d->looked < LOOK_MS))
			return err;
		seen = look(d);
		if (seen && !err)
			json_decref(*ev);
		if (seen || !err)
			return seen;
	}
}

/* QEMU says when it was, by this node's clock; we may hear of it later. */
static double time_of(const struct drive *d, const json_t *event)
{
	const json_t *t = json_object_get(event, "timestamp");
	double at = (double)csv_json_int(t, "seconds") * 1000 + (double)csv_json_int(t, "microseconds") / 1000;
	double now = csv_drive_since(d), ago;

	ago = (double)csv_clock_ns(CLOCK_REALTIME) / 1e6 - at;
	return ago > 0 && ago < now ? now - ago : now;
}

enum csv_err csv_drive_wait_status(struct drive *d, const char *status, int timeout_ms)
{
	double deadline = csv_mono_ms_exact() + timeout_ms;
	enum csv_err err = CSV_OK;

	if (d->silent) {
		err = csv_drive_poll(d, status, deadline);
		if (!err)
			return CSV_OK;
	}
	while (!err) {
		const char *name;
		json_t *ev;
		bool there, bad;

		err = next_event(d, deadline, &ev);
		if (err)
			break;
		name = csv_json_string(ev, "event");
		if (!strcmp(name, "STOP"))
			d->stopped = time_of(d, ev);
		if (!strcmp(name, "MIGRATION") && !strcmp(status_of(ev), "setup"))
			csv_layout_note_addresses(d->q, &d->layout);
		if (d->attached && !strcmp(name, "MIGRATION") && !strcmp(status_of(ev), "active"))
			err = csv_drive_must_pause(d);
		there = !strcmp(name, "MIGRATION") && !strcmp(status_of(ev), status);
		bad = !strcmp(name, "MIGRATION") &&
		      (!strcmp(status_of(ev), "failed") || !strcmp(status_of(ev), "cancelled"));
		json_decref(ev);
		if (there)
			return CSV_OK;
		if (bad) {
			csv_drive_explain_tls_failure(d);
			return csv_fail(d->why, CSV_IO, "see QEMU's log on both nodes", "QEMU's migration has failed");
		}
	}
	if (err == CSV_INTR)
		return interrupted(d);
	if (err == CSV_TIMEOUT && !d->attached && !d->asked)
		return csv_fail(d->why, err, "check the migration network and the bandwidth limit",
				"the guest's memory has not been copied after %d s", timeout_ms / 1000);
	return csv_fail(d->why, err, "", "QEMU did not reach %s: %s", status, csv_qmp_text(err));
}

/* ---- requests about the handoff ---- */

static enum csv_err ask_once(struct drive *d, unsigned req, struct csv_request_answer *now, struct csv_why *why)
{
	const uint8_t *id = d->r->handoff.ho.id;
	int timeout_ms = d->o->timeout_ms;

	if (req == ASK_STATUS)
		return csv_request_find(d->cl, id, timeout_ms, now, why);
	if (req == ASK_EXPECT)
		return csv_request_expect(d->cl, id, d->within_ms, timeout_ms, now, why);
	if (req == ASK_GUEST)
		return csv_request_guest(d->cl, id, d->ran, timeout_ms, now, why);
	if (req == CSV_HO_REQ_COMMIT)
		return csv_request_commit(d->cl, id, d->within_ms, timeout_ms, now, why);
	return csv_request(d->cl, (enum csv_ho_request)req, id, timeout_ms, now, why);
}

/* A new csvlockd first has to join the cluster and get the records from the others. */
static bool may_be_restarting(enum csv_err err)
{
	return err == CSV_UNREACH || err == CSV_NOCLUSTER || err == CSV_NOQUORUM || err == CSV_NOENT;
}

enum csv_err csv_drive_ask(struct drive *d, unsigned req, struct csv_why *why)
{
	struct csv_request_answer *a = &d->r->handoff;
	struct csv_request_answer now = { 0 };
	double from = csv_mono_ms_exact(), lost, until;
	struct csv_why said;
	enum csv_err err;

	csv_why_init(&said);
	err = ask_once(d, req, &now, &said);
	lost = csv_mono_ms_exact();
	d->unreachable |= lost - from >= d->o->timeout_ms;
	until = lost + RESTART_MS;
	while (!now.have && may_be_restarting(err) && !d->unreachable) {
		/* Once the commit may have happened, only the cluster knows which QEMU is to go on. */
		if (d->asked && (err == CSV_NOQUORUM || err == CSV_NOCLUSTER) && csv_mono_ms_exact() < lost + OUTAGE_MS)
			until = csv_mono_ms_exact() + RESTART_MS;
		poll(NULL, 0, RETRY_MS);
		if (err == CSV_UNREACH)
			reconnect(d, QMP_MS);
		csv_why_init(&said);
		err = ask_once(d, req, &now, &said);
		d->unreachable = !now.have && csv_mono_ms_exact() > until;
	}
	if (!now.have && may_be_restarting(err))
		err = CSV_UNREACH;
	if (err)
		csv_fail(why, err, said.hint, "%s", said.text);
	d->r->outcome = CSV_HO_NONE;
	if (!now.have)
		return err;
	d->seen |= a->ho.launch | now.ho.launch;
	json_decref(a->json);
	*a = now;
	d->r->outcome = (enum csv_ho_outcome)now.ho.outcome;
	return err;
}

/* ---- the whole of it ---- */

/* Up to the moment at which the guest stands still and the disks are next. begun: QEMU copies already, or will by
 * itself. */
static enum csv_err copy(struct drive *d, bool begun)
{
	bool paused = false;
	enum csv_err err = begun ? csv_drive_join(d, &paused) : CSV_OK;

	if (!err && !d->attached)
		err = csv_drive_set_parameters(d);
	if (!err && !begun)
		err = start_copy(d);
	if (!err && !paused)
		err = csv_drive_wait_status(d, "pre-switchover", d->o->memory_ms ? d->o->memory_ms : MEMORY_MS);
	d->switchover = csv_drive_since(d);
	if (!err && is_stopped(d)) /* the last moment */
		err = interrupted(d);
	if (!d->stopped)
		d->stopped = d->switchover;
	return err;
}

static void count_bytes(struct drive *d)
{
	json_auto_t *info = csv_drive_query(d, "query-migrate");

	d->r->bytes = (uint64_t)csv_json_int(json_object_get(info, "ram"), "transferred");
}

/* The guest has left this QEMU.  vm-launch refuses the VM on this node until QEMU's exit has released the lock file. */
static void end_qemu(struct drive *d)
{
	double deadline = csv_mono_ms_exact() + QMP_MS;
	char path[CSV_VM_PATH_MAX];
	int lock = csv_vm_path(d->o->run_dir, d->o->vm, "lock", path) ? open(path, O_RDONLY | O_CLOEXEC) : -1;

	if (d->q)
		csv_qmp_run(d->q, "quit", NULL, QMP_MS, NULL, NULL);
	if (lock < 0)
		return;
	while (flock(lock, LOCK_SH | LOCK_NB) && csv_mono_ms_exact() < deadline)
		poll(NULL, 0, EXIT_POLL_MS);
	close(lock);
}

static void finish(struct drive *d)
{
	csv_why_init(d->why);
	if (d->r->start[CSV_STEP_ONLINE] > 0)
		end(d, CSV_STEP_ONLINE);
	begin(d, CSV_STEP_CLEANUP_ANNOUNCE);
	count_bytes(d);
	csv_drive_ask(d, CSV_HO_REQ_FINISH, NULL);
	if (!d->r->outcome)
		d->r->outcome = CSV_HO_MOVED; /* the commit said so, and QEMU */
	if (!d->attached)
		end_qemu(d);
	end(d, CSV_STEP_CLEANUP_ANNOUNCE);
	d->r->blackout_ms = csv_request_blackout(d->cl, d->r->handoff.ho.id, BLACKOUT_MS);
}

static enum csv_err run(struct drive *d)
{
	enum csv_err err;
	enum left left;

	d->ran = csv_drive_guest_runs(d);
	begin(d, CSV_STEP_CONNECT_CREATE);
	err = csv_drive_check_disks(d, true);
	if (!err)
		err = d->attached ? csv_drive_adopt(d) : csv_drive_prepare(d);
	end(d, CSV_STEP_CONNECT_CREATE);
	if (err)
		return err;
	left = csv_drive_look_at_left(d);
	if (left == LEFT_GONE) {
		d->asked = d->moved = true;
		csv_fail(d->why, CSV_IO, "see QEMU's log on both nodes", "QEMU's migration had failed");
		return csv_drive_come_back(d);
	}
	if (left == LEFT_SWITCHING)
		return csv_drive_rejoin_switch_over(d);
	begin(d, CSV_STEP_MEMORY_COPY);
	err = copy(d, d->attached || left == LEFT_COPYING);
	d->r->end[CSV_STEP_MEMORY_COPY] = d->stopped;
	d->r->start[CSV_STEP_FINAL_COPY] = d->stopped;
	return err ? err : csv_drive_switch_over(d);
}

static enum csv_err drive(struct csv_client *cl, const struct csv_migrate_opts *o, bool attached,
			  struct csv_migrate_report *r, struct csv_why *why)
{
	struct drive d = { .o = o, .r = r, .cl = cl, .why = why, .from = csv_mono_ms_exact(), .attached = attached };
	enum csv_err err;

	memset(r, 0, sizeof(*r));
	err = csv_drive_connect(&d, why);
	if (err)
		return err;
	err = run(&d);
	/* Not answered: nobody here knows; the guest stays paused until somebody does (H4). */
	if (err && !d.moved && !(d.asked && err == CSV_UNREACH))
		err = csv_drive_stay(&d, err);
	if (!err)
		err = csv_drive_confirm_arrival(&d);
	if (!err)
		finish(&d);
	csv_drive_close(&d);
	return err;
}

enum csv_err csv_migrate(struct csv_client *cl, const struct csv_migrate_opts *o, struct csv_migrate_report *r,
			 struct csv_why *why)
{
	return drive(cl, o, false, r, why);
}

enum csv_err csv_migrate_attach(struct csv_client *cl, const struct csv_migrate_opts *o, struct csv_migrate_report *r,
				struct csv_why *why)
{
	return drive(cl, o, true, r, why);
}
