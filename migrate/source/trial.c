/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A live migration up to the point where something would begin to move: csvadm migrate --dry-run. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/text/json.h"
#include "migrate/source/driver_int.h"

#define JOBS_MS 3000 /* a monitor that is in use does not answer at all */

/* ---- what QEMU here says ---------------------------------------------------------------- */

/* Would it take the command `migrate`? Since QEMU 6.0 query-migrate names what blocks it. */
static enum csv_err ask_migration(struct drive *d)
{
	enum csv_err err = CSV_OK;
	const char *status, *reason;
	json_t *info = NULL;

	err = csv_qmp_run(d->q, "query-migrate", NULL, QMP_MS, &info, d->why);
	if (err)
		return err;
	status = csv_json_string(info, "status");
	reason = json_string_value(json_array_get(json_object_get(info, "blocked-reasons"), 0));
	if (reason)
		err = csv_fail(d->why, CSV_IO, "", "QEMU would not migrate it: %s", reason);
	else if (status && (!strcmp(status, "setup") || !strcmp(status, "active") || !strcmp(status, "pre-switchover")))
		err = csv_fail(d->why, CSV_BUSY, "", "a migration of this VM is already running");
	json_decref(info);
	return err;
}

json_t *csv_migrate_jobs(const struct csv_migrate_opts *o)
{
	struct drive d = { .o = o };
	json_t *jobs = NULL;
	char path[4096];

	if (csv_qmp_open(csv_drive_monitor(&d, path), JOBS_MS, &d.q, NULL))
		return NULL;
	(void)csv_qmp_run(d.q, "query-jobs", NULL, JOBS_MS, &jobs, NULL);
	csv_qmp_close(d.q);
	return jobs;
}

enum csv_err csv_migrate_check_disks(const struct csv_migrate_opts *o, struct csv_why *why)
{
	struct drive d = { .o = o, .why = why };
	enum csv_err err;
	char path[4096];

	if (csv_qmp_open(csv_drive_monitor(&d, path), JOBS_MS, &d.q, NULL))
		return CSV_NOENT;
	err = csv_drive_check_disks(&d, false);
	csv_drive_close(&d);
	return err;
}

static unsigned long long memory_mib(struct drive *d)
{
	json_auto_t *size = csv_drive_query(d, "query-memory-size-summary");

	return (unsigned long long)(csv_json_int(size, "base-memory") + csv_json_int(size, "plugged-memory")) >> 20;
}

/* ---- what it would do ------------------------------------------------------------------- */

static void tell(json_t *steps, const char *name, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

static void tell(json_t *steps, const char *name, const char *fmt, ...)
{
	json_t *o = json_object();
	char text[600];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	json_object_set_new(o, "step", json_string(name));
	json_object_set_new(o, "text", json_string(text));
	json_array_append_new(steps, o);
}

/* "vol1:vms/web1.raw, vol1:vms/data.raw"; what does not fit is counted. */
static void name_files(const json_t *files, char *text, size_t size)
{
	size_t n = json_array_size(files), at = 0;

	*text = 0;
	for (size_t i = 0; i < n; i++) {
		const json_t *f = json_array_get(files, i);
		char one[700];
		int len = snprintf(one, sizeof(one), "%s%s:%s", i ? ", " : "", csv_json_string(f, "volume"),
				   csv_json_string(f, "path"));

		if (at + (size_t)len + 32 > size) {
			snprintf(text + at, size - at, " and %zu more", n - i);
			return;
		}
		memcpy(text + at, one, (size_t)len + 1);
		at += (size_t)len;
	}
}

static json_t *tell_all(struct drive *d)
{
	const json_t *files = json_object_get(d->r->handoff.json, "files");
	unsigned long long mib = memory_mib(d);
	const char *to = d->o->to;
	json_t *steps = json_array();
	char names[400];

	name_files(files, names, sizeof(names));
	tell(steps, "connect_create",
	     "%s looks the disks up and starts the incoming VM from %s: tried, and ended again", to, d->definition);
	tell(steps, "memory_copy", "%llu MiB of memory go to %s%s", mib, d->r->handoff.ho.uri,
	     d->ran ? ", while the guest runs" : "; the guest is paused already");
	tell(steps, "final_copy", "the guest is paused, and what it has changed meanwhile follows");
	tell(steps, "storage_handoff", "%zu disk%s move%s to %s, all at once: %s", json_array_size(files),
	     json_array_size(files) == 1 ? "" : "s", json_array_size(files) == 1 ? "s" : "", to, names);
	tell(steps, "online", d->ran ? "the guest goes on at %s" : "the guest is at %s, paused as it is here", to);
	tell(steps, "cleanup_announce", "QEMU on this node ends, that of %s announces the addresses of its cards", to);
	return steps;
}

/* ---- */

/* Gives up what was prepared; csvlockd there ends the incoming VM. */
static enum csv_err give_up(struct drive *d)
{
	enum csv_err err = csv_drive_ask(d, CSV_HO_REQ_ABORT, d->why);

	if (!err && d->r->outcome != CSV_HO_KEPT)
		err = csv_fail(d->why, CSV_BUSY, "csvadm handoff status shows which node has the disks",
			       "somebody else has committed this handoff");
	return err;
}

enum csv_err csv_migrate_try(struct csv_client *cl, const struct csv_migrate_opts *o, json_t **steps,
			     struct csv_why *why)
{
	struct csv_migrate_report r = { 0 };
	struct drive d = { .o = o, .r = &r, .cl = cl, .why = why, .from = csv_mono_ms_exact() };
	enum csv_err err, ended;
	char path[4096], uri[CSV_HO_URI_MAX];

	*steps = NULL;
	err = csv_qmp_open(csv_drive_monitor(&d, path), QMP_MS, &d.q, why);
	if (err)
		return err;
	d.ran = csv_drive_guest_runs(&d);
	err = ask_migration(&d);
	if (!err)
		err = csv_drive_check_disks(&d, true);
	if (!err)
		err = csv_drive_prepare(&d);
	if (!err && !d.left)
		err = csv_drive_set_tls(&d, uri);
	if (!err)
		*steps = tell_all(&d);
	if (d.prepared) {
		ended = give_up(&d);
		err = err ? err : ended;
	}
	csv_drive_close(&d);
	json_decref(r.handoff.json);
	return err;
}
