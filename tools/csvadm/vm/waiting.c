/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A request that waits is pending, and each of its tries counts as an error (fs/direct/queue.c).  One sample cannot tell
 * that from a busy disk with an old error, so such a disk is watched until it is idle or has another error.
 */
#include "tools/csvadm/vm/waiting.h"

#include <poll.h>
#include <string.h>

#include "lib/text/size.h"
#include "tools/csvadm/watch/sample.h"
#include "vm/helpers.h"

#define WATCH_MS 2000 /* csvfs tries a request again every second */
#define SAMPLE_MS 50

struct helpers {
	struct csv_call *c;
	unsigned alive;
};

static void check_helper(void *arg, const struct csv_disk_helper *helper)
{
	struct helpers *h = arg;

	if (helper->process >= 0)
		h->alive++;
	else
		csv_warning(h->c, "%s has lost its process, so the guest waits for it; migrate or restart the VM",
			    helper->disk);
}

/* The errors of those kinds of request of which one is pending. */
static uint64_t pending_errors(const struct csv_stats_disk *disk)
{
	uint64_t errors = 0;

	for (int op = 0; op < CSV_STATS_OPS; op++)
		if (csv_io_pending(&disk->io[op]))
			errors += disk->io[op].errors;
	return errors;
}

static const struct csv_stats_disk *find_disk(const struct csv_sample_volume *v, const struct csv_stats_disk *wanted)
{
	for (size_t i = 0; v && i < v->ndisks; i++)
		if (v->disks[i].ino == wanted->ino && !strcmp(v->disks[i].vm, wanted->vm))
			return &v->disks[i];
	return NULL;
}

static bool has_failed_again(const struct csv_stats_disk *before, const struct csv_stats_disk *now)
{
	for (int op = 0; op < CSV_STATS_OPS; op++)
		if (csv_io_pending(&now->io[op]) && now->io[op].errors > before->io[op].errors)
			return true;
	return false;
}

/* `disk` is from the first sample, so all disks share one deadline. */
static bool waits(const struct csv_call *c, const struct csv_msg_volume *volume, const struct csv_stats_disk *disk,
		  double deadline)
{
	for (bool suspect = pending_errors(disk); suspect; suspect &= csv_mono_ms_exact() < deadline) {
		struct csv_sample sample = { 0 };
		const struct csv_stats_disk *now;
		bool failed;

		poll(NULL, 0, SAMPLE_MS);
		csv_sample_ask_csvfs(&sample, c->run_dir, WATCH_MS);
		now = find_disk(csv_sample_find(&sample, volume), disk);
		suspect = now && pending_errors(now);
		failed = suspect && has_failed_again(disk, now);
		csv_sample_free(&sample);
		if (failed)
			return true;
	}
	return false;
}

static void report(struct csv_call *c, const struct csv_msg_volume *volume, const struct csv_stats_disk *disk)
{
	const char *name = *disk->path ? disk->path : "of this VM";
	char space[CSV_SIZE_TEXT_MAX];

	if (!strcmp(volume->state, "fenced") || !strcmp(volume->state, "failed"))
		csv_warning(c, "the disk %s waits, because the state of volume %s is \"%s\"; see csvadm status", name,
			    volume->name, volume->state);
	else
		csv_warning(c,
			    "the disk %s waits for a request that keeps failing, and volume %s has %s free; "
			    "make space there, or see csvfs's log for another cause",
			    name, volume->name, csv_size_text(volume->free, space));
}

void csv_vm_warn_of_waiting_disks(struct csv_call *c, const char *vm)
{
	struct helpers helpers = { .c = c };
	struct csv_sample first = { 0 };
	double deadline;

	csv_disk_helpers_each(c->run_dir, vm, check_helper, &helpers);
	if (!helpers.alive)
		return;
	csv_sample_ask_csvfs(&first, c->run_dir, WATCH_MS);
	deadline = csv_mono_ms_exact() + WATCH_MS;
	for (size_t i = 0; i < first.nvolumes; i++) {
		const struct csv_sample_volume *v = &first.volumes[i];

		for (size_t j = 0; j < v->ndisks; j++)
			if (!strcmp(v->disks[j].vm, vm) && waits(c, &v->stats.status, &v->disks[j], deadline))
				report(c, &v->stats.status, &v->disks[j]);
	}
	csv_sample_free(&first);
}
