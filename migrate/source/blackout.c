/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * --max-blackout: a guest that may not stand still for longer than so many ms.
 *
 * QEMU stops the guest when it believes that it can send the rest of the memory within its downtime-limit.  It gets all
 * but a fifth of the time; the rest is for the disks and the devices.  When the guest stands and the disks are next,
 * what has passed is known, and what the last pages take can be told from their number.  If that is too much, the
 * migration ends; else the commit gets what is left, and the source's csvfs gives it up if the disks are not quiet by
 * then.
 */
#include <string.h>

#include "migrate/source/driver_int.h"

/*
 * Each pass sends what the guest has changed during the last one.  Within some of them that settles at what it changes
 * in the time that a pass takes; after so many it will not become less by itself.
 */
#define PASSES_MAX 30

static json_t *migration(struct drive *d)
{
	json_t *info = NULL;

	csv_qmp_run(d->q, "query-migrate", NULL, QMP_MS, &info, NULL);
	return info;
}

static enum csv_err set_downtime(struct drive *d, json_int_t ms, struct csv_why *why)
{
	json_t *args = json_object();

	json_object_set_new(args, "downtime-limit", json_integer(ms));
	return csv_qmp_run(d->q, "migrate-set-parameters", args, QMP_MS, NULL, why);
}

enum csv_err csv_drive_limit(struct drive *d)
{
	uint32_t most = d->o->max_blackout_ms;
	json_t *now = NULL;
	enum csv_err err;

	if (!most)
		return CSV_OK;
	err = csv_qmp_run(d->q, "query-migrate-parameters", NULL, QMP_MS, &now, d->why);
	if (err)
		return err;
	d->downtime = json_integer_value(json_object_get(now, "downtime-limit"));
	json_decref(now);
	return set_downtime(d, most > 5 ? most - most / 5 : most, d->why);
}

void csv_drive_unlimit(struct drive *d)
{
	if (d->downtime)
		set_downtime(d, d->downtime, NULL);
	d->downtime = 0;
}

enum csv_err csv_drive_hopeless(struct drive *d)
{
	json_int_t passes, expected;
	const char *status;
	json_t *info;
	bool copying;

	if (!d->o->max_blackout_ms || d->asked)
		return CSV_OK;
	info = migration(d);
	status = json_string_value(json_object_get(info, "status"));
	copying = status && !strcmp(status, "active");
	passes = json_integer_value(json_object_get(json_object_get(info, "ram"), "dirty-sync-count"));
	expected = json_integer_value(json_object_get(info, "expected-downtime"));
	json_decref(info);
	if (!copying || passes <= PASSES_MAX || expected <= d->o->max_blackout_ms)
		return CSV_OK;
	return csv_fail(d->why, CSV_KEPT, "raise --max-blackout, or try again when the guest is less busy",
			"the guest changes its memory too fast: it would pause for %lld ms, and the limit is %u ms",
			(long long)expected, d->o->max_blackout_ms);
}

/* How long what is left of the memory takes at the speed of the last pass, ms. */
static double rest_ms(struct drive *d)
{
	json_t *info = migration(d);
	const json_t *ram = json_object_get(info, "ram");
	double bits = (double)json_integer_value(json_object_get(ram, "remaining")) * 8;
	double mbps = json_number_value(json_object_get(ram, "mbps"));

	json_decref(info);
	return mbps > 0 ? bits / (mbps * 1000) : 0;
}

enum csv_err csv_drive_in_time(struct drive *d)
{
	double rest, spent, most = d->o->max_blackout_ms;

	if (!d->o->max_blackout_ms || !d->ran)
		return CSV_OK;
	rest = rest_ms(d);
	spent = csv_qmp_now() - d->from - d->stopped;
	if (spent + rest >= most)
		return csv_fail(d->why, CSV_KEPT, "raise --max-blackout, or try again when the node is less busy",
				"the guest paused for %.0f ms before its disks could move, its remaining memory takes "
				"%.0f ms, and the limit is %.0f ms",
				spent, rest, most);
	d->within_ms = (uint32_t)(most - spent - rest);
	d->within_ms += !d->within_ms;
	return CSV_OK;
}
