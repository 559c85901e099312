/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The driver beside another orchestrator: what it does instead of starting the incoming VM and the copy.
 *
 * An agent may be killed at any moment.  The next one finds the handoff as it was left, and QEMU where it stands: a
 * commit that is asked for again is answered again.
 */
#include <poll.h>
#include <string.h>

#include "lib/text/json.h"
#include "migrate/source/driver_int.h"

#define POLL_MS 5

/* ---- the handoff ------------------------------------------------------------------------ */

bool csv_drive_find_open(struct drive *d)
{
	struct csv_request_answer last = { 0 };
	const json_t *item;
	bool found;

	if (d->o->vm)
		csv_request_last(d->cl, d->o->vm, NULL, NULL, d->o->timeout_ms, &last, NULL);
	item = last.json;
	found = last.have && !csv_json_is(item, "state", "done") && csv_json_is(item, "to", d->o->to) &&
		(!csv_json_is(item, "state", "active") || csv_json_is(item, "owner", d->o->to));
	if (found)
		d->r->handoff = last;
	else
		json_decref(last.json);
	return found;
}

enum csv_err csv_drive_adopt(struct drive *d)
{
	struct csv_prepare p = {
		.vm = d->o->pid ? NULL : d->o->vm, .pid = d->o->pid, .to = d->o->to, .definition = d->o->definition
	};
	enum csv_err err = CSV_OK;

	if (!csv_drive_find_open(d))
		err = csv_request_prepare(d->cl, &p, d->o->timeout_ms, &d->r->handoff, d->why);
	d->prepared = !err;
	d->r->outcome = (enum csv_ho_outcome)d->r->handoff.ho.outcome;
	if (!err && d->o->prepared)
		d->o->prepared(d->o->prepared_arg, d->r->handoff.json);
	return err;
}

/* ---- QEMU -------------------------------------------------------------------------------- */

static bool has_capability(struct drive *d, const char *name)
{
	json_auto_t *list = csv_drive_query(d, "query-migrate-capabilities");

	return json_is_true(json_object_get(csv_json_find(list, "capability", name), "state"));
}

/* Without them nobody would tell us where it is; they change nothing else. */
static enum csv_err want_events(struct drive *d)
{
	json_t *args = json_pack("{s[{sssb}]}", "capabilities", "capability", "events", "state", true);

	return csv_qmp_run(d->q, "migrate-set-capabilities", args, QMP_MS, NULL, NULL);
}

enum csv_err csv_drive_poll(struct drive *d, const char *status, double deadline)
{
	static const char *const bad[] = { "failed", "cancelled", NULL };
	const char *const wanted[] = { status, NULL };

	while (csv_mono_ms_exact() < deadline) {
		if (csv_drive_migration_is(d, wanted))
			return CSV_OK;
		if (csv_drive_migration_is(d, bad))
			return csv_fail(d->why, CSV_IO, "see QEMU's log on both nodes", "QEMU's migration has failed");
		if (!d->asked && d->o->stop && *d->o->stop)
			return CSV_INTR;
		if (csv_drive_hopeless(d))
			return CSV_KEPT;
		if (csv_qmp_run(d->q, "query-status", NULL, QMP_MS, NULL, NULL))
			return CSV_NOTCONN;
		poll(NULL, 0, POLL_MS);
	}
	return CSV_TIMEOUT;
}

enum csv_err csv_drive_must_pause(struct drive *d)
{
	if (has_capability(d, "pause-before-switchover"))
		return CSV_OK;
	return csv_fail(d->why, CSV_INVAL, "set it before the migration begins",
			"QEMU's capability pause-before-switchover is not set: the guest would move without its disks");
}

enum csv_err csv_drive_join(struct drive *d, bool *paused)
{
	static const char *const stands[] = { "pre-switchover", NULL };
	static const char *const copies[] = { "setup", "active", NULL };

	d->migrating = true;					    /* as soon as the other one wants it */
	d->silent = !has_capability(d, "events") && want_events(d); /* refused once a migration has begun */
	*paused = csv_drive_migration_is(d, stands);
	return csv_drive_migration_is(d, copies) ? csv_drive_must_pause(d) : CSV_OK;
}
