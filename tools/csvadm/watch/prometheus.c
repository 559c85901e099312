/* SPDX-License-Identifier: GPL-2.0-or-later */
/* docs/MONITORING.md lists the metrics. The format wants all samples of one metric together, after its HELP and TYPE.
 */
#include "tools/csvadm/watch/prometheus.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/base/version.h"
#include "lib/host/statedir.h"
#include "lib/text/json.h"
#include "tools/csvadm/output/text.h"

struct metric {
	const char *name, *type, *help;
};

/* The metric that is being written, and the labels of its next sample. */
struct writer {
	FILE *out;
	const char *prefix;
	const struct metric *metric;
	bool announced;
	const struct csv_sample_volume *volume;
	const struct csv_stats_disk *disk;
	const char *vm;		 /* without a disk */
	const char *key, *value; /* one more label */
};

/* ---- the format ---- */

static struct writer begin(FILE *out, const char *prefix, const struct metric *metric)
{
	return (struct writer){ .out = out, .prefix = prefix, .metric = metric };
}

static void put_label(FILE *out, unsigned *count, const char *key, const char *value)
{
	char *text = csv_text_escape_except(value, "\n");

	CSV_ASSERT(text);
	fprintf(out, "%c%s=\"", (*count)++ ? ',' : '{', key);
	for (const char *p = text; *p; p++) {
		if (strchr("\\\"\n", *p))
			putc('\\', out);
		putc(*p == '\n' ? 'n' : *p, out);
	}
	putc('"', out);
	free(text);
}

/* Everything up to the value. le: a bucket's bound, or NULL. */
static void put_series(struct writer *w, const char *suffix, const char *le)
{
	const char *name = w->metric->name;
	unsigned labels = 0;
	char inode[24];

	if (!w->announced)
		fprintf(w->out, "# HELP %s%s %s\n# TYPE %s%s %s\n", w->prefix, name, w->metric->help, w->prefix, name,
			w->metric->type);
	w->announced = true;
	fprintf(w->out, "%s%s%s", w->prefix, name, suffix);
	if (w->volume) {
		put_label(w->out, &labels, "volume", w->volume->stats.status.name);
		put_label(w->out, &labels, "mountpoint", w->volume->stats.status.mount);
	}
	if (w->disk) {
		/* Two files may have had one path. The inode keeps their series apart. */
		snprintf(inode, sizeof(inode), "%" PRIu64, w->disk->ino);
		put_label(w->out, &labels, "vm", w->disk->vm);
		put_label(w->out, &labels, "disk", w->disk->path);
		put_label(w->out, &labels, "inode", inode);
	}
	if (w->vm)
		put_label(w->out, &labels, "vm", w->vm);
	if (w->key)
		put_label(w->out, &labels, w->key, w->value);
	if (le)
		put_label(w->out, &labels, "le", le);
	fputs(labels ? "} " : " ", w->out);
}

static void put(struct writer *w, uint64_t value)
{
	put_series(w, "", NULL);
	fprintf(w->out, "%" PRIu64 "\n", value);
}

/* Without printf's %f, whose decimal point depends on the locale. */
static const char *seconds(uint64_t us, char text[32])
{
	int end = snprintf(text, 32, "%" PRIu64 ".%06u", us / 1000000, (unsigned)(us % 1000000));

	while (text[end - 1] == '0')
		end--;
	text[end - (text[end - 1] == '.')] = 0;
	return text;
}

static void put_histogram(struct writer *w, const struct csv_histogram *h)
{
	uint64_t count = 0;
	char text[32];

	for (unsigned i = 0; i <= CSV_HISTOGRAM_BOUNDS; i++) {
		count += h->bucket[i];
		put_series(w, "_bucket", i < CSV_HISTOGRAM_BOUNDS ? seconds(csv_histogram_bounds_us[i], text) : "+Inf");
		fprintf(w->out, "%" PRIu64 "\n", count);
	}
	put_series(w, "_sum", NULL);
	fprintf(w->out, "%s\n", seconds(h->sum_us, text));
	put_series(w, "_count", NULL);
	fprintf(w->out, "%" PRIu64 "\n", count);
}

static struct writer *with(struct writer *w, const char *key, const char *value)
{
	w->key = key;
	w->value = value;
	return w;
}

/* 1 for the current state, even if it is none of `states`, and 0 for the others. The list ends with NULL. */
static void put_states(struct writer *w, const char *const states[], const char *current)
{
	bool listed = false;

	for (; *states; states++) {
		put(with(w, "state", *states), !strcmp(current, *states));
		listed |= !strcmp(current, *states);
	}
	if (!listed)
		put(with(w, "state", current), 1);
}

static void put_version(struct writer *w, const char field[CSV_VERSION_SIZE])
{
	put(with(w, "version", csv_version_reported(field) ?: "unknown"), 1);
}

/* ---- the node ---- */

static void print_votes(FILE *out, const struct csv_votes *v)
{
	static const struct metric votes = { "cluster_votes", "gauge",
					     "Votes that are present, that are expected, and that quorum needs." },
				   witness = { "cluster_witness_voting", "gauge",
					       "Whether the quorum device gives this node its vote." };
	struct writer w = begin(out, "csvfs_", &votes);

	put(with(&w, "kind", "present"), v->total);
	put(with(&w, "kind", "expected"), v->expected);
	put(with(&w, "kind", "needed"), v->needed);
	w = begin(out, "csvfs_", &witness);
	if (v->witness != CSV_WITNESS_NONE)
		put(&w, v->witness == CSV_WITNESS_VOTING);
}

static void print_node(FILE *out, const struct csv_sample *s)
{
	static const struct metric
	    collected = { "collection_timestamp_seconds", "gauge", "When these metrics were collected, as Unix time." },
	    up = { "lockd_up", "gauge", "Whether csvlockd answers." },
	    info = { "lockd_info", "gauge", "Always 1. The label gives the version of the running csvlockd." },
	    quorate = { "cluster_quorate", "gauge", "Whether this node has quorum." },
	    nodes = { "cluster_nodes", "gauge", "Nodes of the cluster by state, as this node sees them." },
	    drained = { "node_drained", "gauge", "Whether this node is drained, and starts no VMs." },
	    all_drained = { "cluster_nodes_drained", "gauge", "Members of the cluster that are drained." },
	    handoff = { "migration_handoff_duration_seconds", "histogram",
			"Time to hand over the disks of a VM that left this node." },
	    blackout = { "migration_blackout_seconds", "histogram",
			 "Time from a migrating guest's last write on this node to its first on the destination." };
	struct writer w = begin(out, "csvfs_", &collected);

	put(&w, (uint64_t)s->time);
	w = begin(out, "csvfs_", &up);
	put(&w, s->lockd_up);
	if (s->lockd_up) {
		w = begin(out, "csvfs_", &info);
		put_version(&w, s->version);
		w = begin(out, "csvfs_", &quorate);
		put(&w, s->quorate);
	}
	if (s->has_nodes) {
		w = begin(out, "csvfs_", &nodes);
		put(with(&w, "state", "member"), s->members);
		put(with(&w, "state", "recovering"), s->recovering);
		put(with(&w, "state", "out"), s->out);
		w = begin(out, "csvfs_", &all_drained);
		put(&w, s->drained);
		w = begin(out, "csvfs_", &drained);
		put(&w, s->is_drained);
	}
	if (s->has_votes)
		print_votes(out, &s->votes);
	if (s->has_counters) {
		w = begin(out, "csvfs_", &handoff);
		put_histogram(&w, &s->counters.handoff);
		w = begin(out, "csvfs_", &blackout);
		put_histogram(&w, &s->counters.blackout);
	}
}

/* ---- volumes ---- */

static void put_state(struct writer *w, const struct csv_stats_volume *v)
{
	static const char *const states[] = { "online", "frozen", "no quorum", "recovering", "paused", "fenced",
					      "failed", "down",	  "unknown",   "redirected", NULL };

	put_states(w, states, v->status.state);
}

static void put_since(struct writer *w, const struct csv_stats_volume *v)
{
	if (v->status.since_sec > 0)
		put(w, (uint64_t)v->status.since_sec);
}

static void put_detailed(struct writer *w, const struct csv_stats_volume *v)
{
	put(w, w->volume->detailed);
}

static void put_info(struct writer *w, const struct csv_stats_volume *v)
{
	put_version(w, v->status.version);
}

static void put_lun_bytes(struct writer *w, const struct csv_stats_volume *v)
{
	put(w, v->status.blocks_written * CSV_BLOCK_SIZE);
}

static void put_lock_wait(struct writer *w, const struct csv_stats_volume *v)
{
	put_histogram(w, &v->lock_wait);
}

static void put_recoveries(struct writer *w, const struct csv_stats_volume *v)
{
	put(w, csv_histogram_count(&v->replay));
}

static void put_recovery_steps(struct writer *w, const struct csv_stats_volume *v)
{
	put_histogram(with(w, "step", "fence"), &v->fence);
	put_histogram(with(w, "step", "replay"), &v->replay);
}

enum need { NEED_NOTHING, NEED_FIGURES, NEED_DETAILS };

struct volume_metric {
	struct metric metric;
	enum need need;
	void (*put)(struct writer *w,
		    const struct csv_stats_volume *v); /* NULL: the value is the uint64_t at `field` */
	size_t field;
};

#define FIELD(name) NULL, offsetof(struct csv_stats_volume, name)

static const struct volume_metric volume_metrics[] = {
	{ { "volume_state", "gauge", "1 for the state that the volume has on this node." }, NEED_NOTHING, put_state },
	{ { "volume_state_change_timestamp_seconds", "gauge", "When the volume entered its state, as Unix time." },
	  NEED_NOTHING,
	  put_since },
	{ { "volume_statistics_available", "gauge",
	    "Whether the volume's csvfs reports I/O, lock waits and recoveries." },
	  NEED_NOTHING,
	  put_detailed },
	{ { "volume_info", "gauge", "Always 1. The label gives the version of the csvfs that serves the mount." },
	  NEED_NOTHING,
	  put_info },
	{ { "volume_size_bytes", "gauge", "Size of the volume." }, NEED_FIGURES, FIELD(status.size) },
	{ { "volume_free_bytes", "gauge", "Free space of the volume." }, NEED_FIGURES, FIELD(status.free) },
	{ { "lun_written_bytes_total", "counter", "Bytes that this node wrote to the LUN, metadata included." },
	  NEED_FIGURES,
	  put_lun_bytes },
	{ { "lun_flushes_total", "counter", "Cache flushes that this node sent to the LUN." },
	  NEED_FIGURES,
	  FIELD(status.flushes) },
	{ { "lock_requests_total", "counter", "Requests for cluster locks." },
	  NEED_FIGURES,
	  FIELD(status.lock_requests) },
	{ { "lock_wait_seconds", "histogram", "Time from the request for a cluster lock to its grant." },
	  NEED_DETAILS,
	  put_lock_wait },
	{ { "lock_waiters", "gauge", "Operations that are waiting for a cluster lock." },
	  NEED_DETAILS,
	  FIELD(lock_waiters) },
	{ { "restarts_total", "counter", "Crashes of csvfs that this mount has survived." },
	  NEED_FIGURES,
	  FIELD(status.restarts) },
	{ { "recoveries_total", "counter", "Dead mounts whose journal this node replayed." },
	  NEED_DETAILS,
	  put_recoveries },
	{ { "recovery_errors_total", "counter",
	    "Failed attempts of this node to fence a mount or replay its journal." },
	  NEED_DETAILS,
	  FIELD(recovery_errors) },
	{ { "recovery_step_duration_seconds", "histogram", "Time to fence a dead mount, and to replay its journal." },
	  NEED_DETAILS,
	  put_recovery_steps },
};

static void print_volumes(FILE *out, const struct csv_sample *s, const struct volume_metric *m)
{
	struct writer w = begin(out, "csvfs_", &m->metric);

	for (size_t i = 0; i < s->nvolumes; i++) {
		const struct csv_stats_volume *v = &s->volumes[i].stats;
		uint64_t value;

		w.volume = &s->volumes[i];
		if ((m->need == NEED_FIGURES && !v->status.size) || (m->need == NEED_DETAILS && !w.volume->detailed))
			continue;
		if (m->put) {
			m->put(&w, v);
		} else {
			memcpy(&value, (const char *)v + m->field, sizeof(value));
			put(&w, value);
		}
	}
}

/* ---- I/O, of volumes and of disks ---- */

enum io_figure { IO_DURATION, IO_BYTES, IO_ERRORS, IO_PENDING, IO_FIGURES };

static const struct metric io_metrics[IO_FIGURES] = {
	{ "io_duration_seconds", "histogram", "Time from the arrival of a request at csvfs to its answer." },
	{ "io_bytes_total", "counter", "Bytes read and written." },
	{ "io_errors_total", "counter", "Requests that failed." },
	{ "io_pending_requests", "gauge", "Requests that have not been answered yet." },
};

static void put_io(struct writer *w, enum io_figure figure, const struct csv_io_counters *io)
{
	for (unsigned op = 0; op < CSV_STATS_OPS; op++) {
		with(w, "op", csv_stats_op_names[op]);
		if (figure == IO_DURATION)
			put_histogram(w, &io[op].latency);
		else if (figure == IO_ERRORS)
			put(w, io[op].errors);
		else if (figure == IO_PENDING)
			put(w, csv_io_pending(&io[op]));
		else if (op != CSV_STATS_FLUSH)
			put(w, io[op].bytes);
	}
}

static void print_io(FILE *out, const struct csv_sample *s, enum io_figure figure)
{
	struct writer volumes = begin(out, "csvfs_volume_", &io_metrics[figure]);
	struct writer disks = begin(out, "csvfs_disk_", &io_metrics[figure]);

	for (size_t i = 0; i < s->nvolumes; i++) {
		volumes.volume = &s->volumes[i];
		if (volumes.volume->detailed)
			put_io(&volumes, figure, volumes.volume->stats.io);
	}
	for (size_t i = 0; i < s->nvolumes; i++) {
		disks.volume = &s->volumes[i];
		for (size_t j = 0; disks.volume->detailed && j < disks.volume->ndisks; j++) {
			disks.disk = &disks.volume->disks[j];
			put_io(&disks, figure, disks.disk->io);
		}
	}
}

/* ---- VMs ---- */

/* Both managers can have a VM of one name, but a series must not be repeated. */
static void print_guests(FILE *out, const struct csv_guests *guests)
{
	static const char *const states[] = { "running",	"paused",   "io-error", "internal-error",
					      "guest-panicked", "watchdog", "unknown",	NULL };
	static const struct metric state = { "guest_state", "gauge", "1 for the run state of a guest on this node." },
				   stalled = { "stalled_disks", "gauge", "Direct disks that wait or have stopped." };
	struct writer w = begin(out, "csvfs_vm_", &state);

	for (const struct csv_guest *g = guests->at; g < guests->at + guests->count; g++) {
		w.vm = g->name;
		if (csv_guests_find(guests, g->name, NULL) == g)
			put_states(&w, states, *g->state ? g->state : "unknown");
	}
	w = begin(out, "csvfs_vm_", &stalled);
	for (const struct csv_guest *g = guests->at; g < guests->at + guests->count; g++) {
		w.vm = g->name;
		if (csv_guests_find(guests, g->name, NULL) != g)
			continue;
		put(with(&w, "state", "waiting"), g->disks.count - g->disks.stopped);
		put(with(&w, "state", "stopped"), g->disks.stopped);
	}
}

/* vm/manage/ages.py writes the file. A node that has made no backup has none. */
static void print_backups(FILE *out)
{
	static const struct metric
	    last = { "backup_timestamp_seconds", "gauge",
		     "The time of the data in a VM's last good backup, as Unix time. 0 if it has none." },
	    scheduled = { "backup_scheduled", "gauge", "Whether csvadm vm backup --all has found the VM." };
	char path[CSV_STATE_PATH_MAX];
	json_auto_t *rows = json_load_file(csv_state_path("backups.json", path), 0, NULL);
	struct writer w = begin(out, "csvfs_vm_", &last);
	const json_t *row;
	size_t i;

	json_array_foreach(rows, i, row)
	{
		w.vm = csv_json_text(row, "vm");
		if (json_is_integer(json_object_get(row, "time")))
			put(with(&w, "definition", csv_json_text(row, "definition")),
			    (uint64_t)csv_json_int(row, "time"));
	}
	w = begin(out, "csvfs_vm_", &scheduled);
	json_array_foreach(rows, i, row)
	{
		w.vm = csv_json_text(row, "vm");
		put(with(&w, "definition", csv_json_text(row, "definition")),
		    json_is_true(json_object_get(row, "scheduled")));
	}
}

void csv_prometheus_print(FILE *out, const struct csv_sample *s, const struct csv_guests *guests)
{
	print_node(out, s);
	for (unsigned i = 0; i < sizeof(volume_metrics) / sizeof(volume_metrics[0]); i++)
		print_volumes(out, s, &volume_metrics[i]);
	for (enum io_figure figure = 0; figure < IO_FIGURES; figure++)
		print_io(out, s, figure);
	print_guests(out, guests);
	print_backups(out);
}
