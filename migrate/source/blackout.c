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
#include "lib/text/json.h"
#include "migrate/source/driver_int.h"

/* How long what is left of the memory takes at the speed of the last pass, ms. */
static double rest_ms(struct drive *d)
{
	json_auto_t *info = csv_drive_query(d, "query-migrate");
	const json_t *ram = json_object_get(info, "ram");
	double bits = (double)csv_json_int(ram, "remaining") * 8;
	double mbps = json_number_value(json_object_get(ram, "mbps"));

	return mbps > 0 ? bits / (mbps * 1000) : 0;
}

enum csv_err csv_drive_in_time(struct drive *d)
{
	double rest, spent, most = d->o->max_blackout_ms;

	if (!d->o->max_blackout_ms || !d->ran)
		return CSV_OK;
	rest = rest_ms(d);
	spent = csv_mono_ms_exact() - d->from - d->stopped;
	if (spent + rest >= most)
		return csv_fail(d->why, CSV_KEPT, "raise --max-blackout, or try again when the node is less busy",
				"the guest paused for %.0f ms before its disks could move, its remaining memory takes "
				"%.0f ms, and the limit is %.0f ms",
				spent, rest, most);
	d->within_ms = (uint32_t)(most - spent - rest);
	d->within_ms += !d->within_ms;
	return CSV_OK;
}
