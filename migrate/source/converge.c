/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The memory copy of a busy guest: QEMU's settings for it, and the decision that it cannot finish.
 *
 * The copy uses the link's speed unless somebody has limited it.  With auto-converge, QEMU slows the guest's processors
 * step by step while the guest changes more than half as much memory as is sent.  At the highest step nothing else will
 * help, so the copy is cancelled if its passes no longer get smaller.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/try.h"
#include "lib/host/config.h"
#include "lib/text/json.h"
#include "lib/text/size.h"
#include "migrate/source/driver_int.h"

#define QEMU_BANDWIDTH (128 << 20) /* QEMU's default, in bytes per second */
#define LINK_SPEED (1ULL << 40)	   /* more than any link carries */
/*
 * Progress is measured in rounds of at least this many passes and ms.  The largest pass of a round must be a tenth
 * smaller than that of the round before.
 */
#define ROUND_PASSES 3
#define ROUND_MS 2000
/* Another orchestrator's migration may have no throttle.  Its passes settle at their final size within this many. */
#define ATTACHED_PASSES 30

/* ---- QEMU's settings ---- */

static enum csv_err set_capabilities(struct drive *d, const json_t *names, bool on, struct csv_why *why)
{
	json_t *list = json_array();

	for (void *it = json_object_iter((json_t *)names); it; it = json_object_iter_next((json_t *)names, it))
		json_array_append_new(list, json_pack("{sssb}", "capability", json_object_iter_key(it), "state", on));
	return csv_qmp_run(d->q, "migrate-set-capabilities", json_pack("{so}", "capabilities", list), QMP_MS, NULL,
			   why);
}

enum csv_err csv_drive_set_capabilities(struct drive *d)
{
	json_t *now = NULL, *each;
	size_t i;

	TRY(csv_qmp_run(d->q, "query-migrate-capabilities", NULL, QMP_MS, &now, d->why));
	d->turned_on = json_pack("{snsnsn}", "events", "pause-before-switchover", "auto-converge");
	json_array_foreach(now, i, each)
	{
		if (json_is_true(json_object_get(each, "state")))
			json_object_del(d->turned_on, csv_json_string(each, "capability"));
	}
	json_decref(now);
	return set_capabilities(d, d->turned_on, true, d->why);
}

static void change(struct drive *d, const json_t *now, json_t *wanted, const char *parameter, uint64_t value)
{
	json_object_set(d->old_parameters, parameter, json_object_get(now, parameter));
	json_object_set_new(wanted, parameter, json_integer((json_int_t)value));
}

enum csv_err csv_drive_set_parameters(struct drive *d)
{
	uint32_t most = d->o->max_blackout_ms;
	struct csv_bandwidth limit = d->o->bandwidth;
	struct csv_config config;
	json_t *now = NULL, *wanted;

	if (!limit.given) {
		TRY(csv_config_read(NULL, &config, NULL, NULL, d->why));
		limit = config.migration_bandwidth;
	}
	TRY(csv_qmp_run(d->q, "query-migrate-parameters", NULL, QMP_MS, &now, d->why));
	d->top_throttle = csv_json_int(now, "max-cpu-throttle");
	d->old_parameters = json_object();
	wanted = json_object();
	if (limit.given || csv_json_int(now, "max-bandwidth") == QEMU_BANDWIDTH)
		change(d, now, wanted, "max-bandwidth",
		       limit.bytes && limit.bytes < LINK_SPEED ? limit.bytes : LINK_SPEED);
	if (most) /* blackout.c */
		change(d, now, wanted, "downtime-limit", most > 5 ? most - most / 5 : most);
	json_decref(now);
	return csv_qmp_run(d->q, "migrate-set-parameters", wanted, QMP_MS, NULL, d->why);
}

void csv_drive_restore_settings(struct drive *d)
{
	static const char *const failed[] = { "failed", NULL };

	if (d->old_parameters)
		csv_qmp_run(d->q, "migrate-set-parameters", json_incref(d->old_parameters), QMP_MS, NULL, NULL);
	/* QEMU 10 reports a failure before it ends the throttle, and ends it only if auto-converge is still on. */
	if (d->throttled && csv_drive_migration_is(d, failed))
		json_object_del(d->turned_on, "auto-converge");
	if (d->turned_on)
		set_capabilities(d, d->turned_on, false, NULL);
}

/* ---- progress ---- */

/*
 * Passes are counted by the memory that was sent, because QEMU 10 also raises dirty-sync-count every 5 s within a pass.
 * The remaining memory falls during each pass, so only its peak shows the size of one.
 */
static bool has_stalled(struct round *r, const json_t *info)
{
	const json_t *ram = json_object_get(info, "ram");
	json_int_t sent =
	    (csv_json_int(ram, "normal") + csv_json_int(ram, "duplicate")) * csv_json_int(ram, "page-size");
	json_int_t ms = csv_json_int(info, "total-time"), remaining = csv_json_int(ram, "remaining");

	if (!r->began_ms)
		*r = (struct round){ .began_ms = ms, .sent_before = sent };
	if (remaining > r->peak)
		r->peak = remaining;
	if (ms - r->began_ms < ROUND_MS || sent - r->sent_before < ROUND_PASSES * r->peak)
		return false;
	if (r->last_peak && r->peak > r->last_peak - r->last_peak / 10)
		return true;
	*r = (struct round){ .began_ms = ms, .sent_before = sent, .last_peak = r->peak };
	return false;
}

/* ha/vm_agent.py recognizes "changes its memory too fast". */
static enum csv_err judge_own(struct drive *d, const json_t *info)
{
	json_int_t throttle = csv_json_int(info, "cpu-throttle-percentage");
	double mbps = json_number_value(json_object_get(json_object_get(info, "ram"), "mbps"));
	char left[CSV_SIZE_TEXT_MAX], speed[CSV_SIZE_TEXT_MAX], limit[48] = "";

	d->throttled |= throttle > 0;
	if (!throttle || throttle < d->top_throttle || !has_stalled(&d->round, info))
		return CSV_OK;
	if (d->o->max_blackout_ms)
		snprintf(limit, sizeof(limit), ", and the limit is %u ms", d->o->max_blackout_ms);
	return csv_fail(d->why, CSV_KEPT, "raise --bandwidth or --max-blackout, or retry when the guest is less busy",
			"the guest changes its memory too fast, even when slowed by %lld%%: "
			"each pass leaves %s to send at %s/s%s",
			(long long)throttle, csv_size_text((uint64_t)d->round.peak, left),
			csv_size_text((uint64_t)(mbps * 1e6 / 8), speed), limit);
}

static enum csv_err judge_attached(struct drive *d, const json_t *info)
{
	json_int_t expected = csv_json_int(info, "expected-downtime");

	if (csv_json_int(json_object_get(info, "ram"), "dirty-sync-count") <= ATTACHED_PASSES ||
	    expected <= d->o->max_blackout_ms)
		return CSV_OK;
	return csv_fail(d->why, CSV_KEPT, "raise --max-blackout, or try again when the guest is less busy",
			"the guest changes its memory too fast: it would pause for %lld ms, and the limit is %u ms",
			(long long)expected, d->o->max_blackout_ms);
}

enum csv_err csv_drive_hopeless(struct drive *d)
{
	json_auto_t *info = NULL;

	if (d->asked || (d->attached && !d->o->max_blackout_ms))
		return CSV_OK;
	info = csv_drive_query(d, "query-migrate");
	if (!csv_json_is(info, "status", "active"))
		return CSV_OK;
	return d->attached ? judge_attached(d, info) : judge_own(d, info);
}
