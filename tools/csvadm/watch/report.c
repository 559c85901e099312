/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/watch/report.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "tools/csvadm/output/text.h"

/* What happened per second. Rates can be added, although each volume has an interval of its own. */
struct rates {
	bool has_requests, has_details;
	double requests[CSV_STATS_OPS], bytes[CSV_STATS_OPS], busy_ms[CSV_STATS_OPS];
	uint64_t errors;  /* in the interval */
	uint64_t pending; /* at its end */
};

struct vm {
	const char *name;
	struct rates rates;
	unsigned disks;
};

struct report {
	json_t *volumes, *disks;
	struct vm *vms;
	size_t nvms;
};

/* ---- rates ---- */

static struct rates rates_between(const struct csv_io_counters *before, const struct csv_io_counters *now,
				  double seconds)
{
	struct rates r = { .has_requests = true, .has_details = true };

	for (unsigned op = 0; op < CSV_STATS_OPS; op++) {
		r.requests[op] =
		    (double)(csv_histogram_count(&now[op].latency) - csv_histogram_count(&before[op].latency)) /
		    seconds;
		r.bytes[op] = (double)(now[op].bytes - before[op].bytes) / seconds;
		r.busy_ms[op] = (double)(now[op].latency.sum_us - before[op].latency.sum_us) / 1000 / seconds;
		r.errors += now[op].errors - before[op].errors;
		r.pending += csv_io_pending(&now[op]);
	}
	return r;
}

/* An older csvfs counts only the reads and writes of the whole volume. */
static struct rates rates_of_status(const struct csv_msg_volume *before, const struct csv_msg_volume *now,
				    double seconds)
{
	struct rates r = { 0 };

	if (!before->size || !now->size || before->slot != now->slot || before->incarnation != now->incarnation)
		return r;
	r.has_requests = true;
	r.requests[CSV_STATS_READ] = (double)(now->reads - before->reads) / seconds;
	r.requests[CSV_STATS_WRITE] = (double)(now->writes - before->writes) / seconds;
	return r;
}

static void add_rates(struct rates *sum, const struct rates *r)
{
	sum->has_requests &= r->has_requests;
	sum->has_details &= r->has_details;
	for (unsigned op = 0; op < CSV_STATS_OPS; op++) {
		sum->requests[op] += r->requests[op];
		sum->bytes[op] += r->bytes[op];
		sum->busy_ms[op] += r->busy_ms[op];
	}
	sum->errors += r->errors;
	sum->pending += r->pending;
}

/* ---- JSON ---- */

/* Control characters stay, because JSON has escapes for them. */
static void set_name(json_t *o, const char *key, const char *name)
{
	char *text;

	csv_out_str(o, key, name);
	if (!*name || json_is_string(json_object_get(o, key)))
		return;
	text = csv_text_escape(name);
	csv_out_str(o, key, text);
	free(text);
}

static void set_figure(json_t *o, unsigned op, const char *unit, bool known, double value)
{
	char key[40];

	snprintf(key, sizeof(key), "%s_%s", csv_stats_op_names[op], unit);
	json_object_set_new(o, key, known ? json_real(value) : json_null());
}

static void set_rates(json_t *o, const struct rates *r)
{
	for (unsigned op = 0; op < CSV_STATS_OPS; op++) {
		bool busy = r->has_details && r->requests[op] > 0;

		set_figure(o, op, "iops", op == CSV_STATS_FLUSH ? r->has_details : r->has_requests, r->requests[op]);
		if (op != CSV_STATS_FLUSH)
			set_figure(o, op, "bytes_per_s", r->has_details, r->bytes[op]);
		set_figure(o, op, "latency_ms", busy, busy ? r->busy_ms[op] / r->requests[op] : 0);
	}
	json_object_set_new(o, "pending", r->has_details ? json_integer((json_int_t)r->pending) : json_null());
	json_object_set_new(o, "errors", r->has_details ? json_integer((json_int_t)r->errors) : json_null());
}

/* ---- rows ---- */

static void add_to_vm(struct report *r, const char *name, const struct rates *rates)
{
	struct vm *vm = r->vms;

	while (vm < r->vms + r->nvms && strcmp(vm->name, name) != 0)
		vm++;
	if (vm == r->vms + r->nvms) {
		*vm = (struct vm){ .name = name, .rates = { .has_requests = true, .has_details = true } };
		r->nvms++;
	}
	add_rates(&vm->rates, rates);
	vm->disks++;
}

/* The disk's counters at the previous sample. NULL: it had been closed for long, so that sample does not tell them. */
static const struct csv_io_counters *earlier_io(const struct csv_sample_volume *before,
						const struct csv_stats_disk *disk)
{
	static const struct csv_io_counters zero[CSV_STATS_OPS];

	if (disk->started_ns >= before->stats.now_ns)
		return zero;
	for (size_t i = 0; i < before->ndisks; i++)
		if (before->disks[i].ino == disk->ino && !strcmp(before->disks[i].vm, disk->vm))
			return before->disks[i].io;
	return NULL;
}

static double all_requests(const struct rates *r)
{
	return r->requests[CSV_STATS_READ] + r->requests[CSV_STATS_WRITE] + r->requests[CSV_STATS_FLUSH];
}

static void add_disk(struct report *r, const struct csv_sample_volume *v, const struct csv_stats_disk *disk,
		     const struct rates *rates)
{
	json_t *o;

	if (!disk->open && all_requests(rates) <= 0)
		return;
	o = json_object();
	set_name(o, "vm", disk->vm);
	set_name(o, "volume", v->stats.status.name);
	set_name(o, "path", disk->path);
	csv_out_u64(o, "inode", disk->ino);
	set_rates(o, rates);
	json_array_append_new(r->disks, o);
	if (*disk->vm)
		add_to_vm(r, disk->vm, rates);
}

/* before: NULL if the previous sample lacks the volume. */
static void add_volume(struct report *r, const struct csv_sample_volume *before, const struct csv_sample_volume *v)
{
	const struct csv_msg_volume *status = &v->stats.status;
	double seconds = before ? (double)(v->stats.now_ns - before->stats.now_ns) / 1e9 : 0;
	bool detailed =
	    seconds > 0 && before->detailed && v->detailed && before->stats.started_ns == v->stats.started_ns;
	struct rates rates = { 0 };
	json_t *o = json_object();

	if (detailed)
		rates = rates_between(before->stats.io, v->stats.io, seconds);
	else if (seconds > 0)
		rates = rates_of_status(&before->stats.status, status, seconds);
	set_name(o, "name", status->name);
	set_name(o, "mount", status->mount);
	set_name(o, "state", status->state);
	set_name(o, "reason", status->reason);
	json_object_set_new(o, "detailed", json_boolean(v->detailed));
	json_object_set_new(o, "interval_ms", seconds > 0 ? json_real(seconds * 1000) : json_null());
	set_rates(o, &rates);
	json_array_append_new(r->volumes, o);
	for (const struct csv_stats_disk *disk = v->disks; disk < v->disks + v->ndisks; disk++) {
		const struct csv_io_counters *earlier = detailed ? earlier_io(before, disk) : NULL;

		rates = earlier ? rates_between(earlier, disk->io, seconds) : (struct rates){ 0 };
		add_disk(r, v, disk, &rates);
	}
}

/* The busiest first. */
static int compare_vms(const void *a, const void *b)
{
	const struct vm *x = a, *y = b;
	double more = all_requests(&y->rates) - all_requests(&x->rates);

	return more > 0 ? 1 : more < 0 ? -1 : strcmp(x->name, y->name);
}

static json_t *vms_json(struct report *r)
{
	json_t *vms = json_array();

	qsort(r->vms, r->nvms, sizeof(*r->vms), compare_vms);
	for (size_t i = 0; i < r->nvms; i++) {
		json_t *o = json_object();

		set_name(o, "name", r->vms[i].name);
		csv_out_u64(o, "disks", r->vms[i].disks);
		set_rates(o, &r->vms[i].rates);
		json_array_append_new(vms, o);
	}
	return vms;
}

json_t *csv_top_report(const struct csv_sample *before, const struct csv_sample *now)
{
	struct report r = { .volumes = json_array(), .disks = json_array() };
	json_t *o = json_object();
	size_t disks = 0;

	for (size_t i = 0; i < now->nvolumes; i++)
		disks += now->volumes[i].ndisks;
	r.vms = calloc(disks + 1, sizeof(*r.vms));
	CSV_ASSERT(r.vms);
	for (size_t i = 0; i < now->nvolumes; i++)
		add_volume(&r, csv_sample_find(before, &now->volumes[i].stats.status), &now->volumes[i]);
	csv_out_time(o, "time", now->time);
	json_object_set_new(o, "interval_ms", json_real((double)(now->now_ns - before->now_ns) / 1e6));
	set_name(o, "node", now->node);
	json_object_set_new(o, "lockd_up", json_boolean(now->lockd_up));
	json_object_set_new(o, "quorate", now->lockd_up ? json_boolean(now->quorate) : json_null());
	json_object_set_new(o, "volumes", r.volumes);
	json_object_set_new(o, "vms", vms_json(&r));
	json_object_set_new(o, "disks", r.disks);
	free(r.vms);
	return o;
}
