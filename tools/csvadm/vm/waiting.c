/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/waiting.h"

#include <stdio.h>
#include <string.h>

#include "lib/text/size.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/watch/sample.h"
#include "lib/vm/helpers.h"

#define ANSWER_MS 2000

struct helpers {
	struct csv_call *c;
	unsigned alive;
	bool has_stopped;
};

/* The process of a paused guest's disk sends no request, so it does not notice this itself. */
static bool has_lost_mount(const struct csv_disk_helper *helper)
{
	char link[64], device[CSV_MOUNT_DEVICE_SIZE];

	snprintf(link, sizeof(link), "/proc/%d/fd/%d", (int)helper->pid, helper->image);
	csv_mount_device(link, device);
	return *device && !csv_mount_seen_by(helper->pid, device);
}

static void check_helper(void *arg, const struct csv_disk_helper *helper)
{
	struct helpers *h = arg;

	h->alive += helper->process >= 0;
	if (*helper->problem)
		csv_warning(h->c, "%s", helper->problem);
	else if (helper->process < 0)
		csv_warning(h->c, "%s has lost its process, so the guest waits for it; migrate or restart the VM",
			    helper->disk);
	else if (has_lost_mount(helper))
		csv_warning(h->c, "%s has stopped: its mount has ended; stop the VM by force, and start it again",
			    helper->disk);
	else
		return;
	h->has_stopped = true;
}

static bool has_ended(const struct csv_msg_volume *volume)
{
	return !strcmp(volume->state, "fenced") || !strcmp(volume->state, "failed");
}

static void report(struct csv_call *c, const struct csv_msg_volume *volume, const struct csv_stats_disk *disk)
{
	const char *name = *disk->path ? disk->path : "of this VM";
	char space[CSV_SIZE_TEXT_MAX];

	if (has_ended(volume))
		csv_warning(c,
			    "the disk %s has stopped, because the state of volume %s is \"%s\"; "
			    "stop the VM by force, and start it on another node",
			    name, volume->name, volume->state);
	else
		csv_warning(c,
			    "the disk %s waits for a request that keeps failing, and volume %s has %s free; "
			    "make space there, or see csvfs's log for another cause",
			    name, volume->name, csv_size_text(volume->free, space));
}

enum csv_err csv_vm_check_direct_disks(struct csv_call *c, const char *vm, struct csv_why *why)
{
	struct helpers helpers = { .c = c };
	struct csv_sample sample = { 0 };

	csv_disk_helpers_each(c->run_dir, vm, check_helper, &helpers);
	if (helpers.alive)
		csv_sample_ask_csvfs(&sample, c->run_dir, ANSWER_MS);
	for (size_t i = 0; i < sample.nvolumes; i++) {
		const struct csv_sample_volume *v = &sample.volumes[i];

		for (size_t j = 0; j < v->ndisks; j++) {
			if (strcmp(v->disks[j].vm, vm) != 0 || !v->disks[j].waiting)
				continue;
			report(c, &v->stats.status, &v->disks[j]);
			helpers.has_stopped |= has_ended(&v->stats.status);
		}
	}
	csv_sample_free(&sample);
	if (helpers.has_stopped)
		return csv_fail(why, CSV_BUSY, "see the warning above", "a direct disk of %s cannot continue", vm);
	return CSV_OK;
}
