/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/waiting.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/text/size.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/sample/sample.h"
#include "lib/vm/helpers.h"

#define ANSWER_MS 2000

struct helpers {
	struct csv_stalls *stalls;
	unsigned alive;
	bool pause;
};

/* The advice follows the sentence's last semicolon, also in what a disk's process has recorded. */
__attribute__((format(printf, 3, 4))) static void add(struct csv_stalls *stalls, bool stopped, const char *fmt, ...)
{
	char *text, *end;
	va_list ap;
	int length;

	va_start(ap, fmt);
	length = vasprintf(&text, fmt, ap);
	va_end(ap);
	stalls->at = reallocarray(stalls->at, stalls->count + 1, sizeof(*stalls->at));
	CSV_ASSERT(length >= 0 && stalls->at);
	end = strrchr(text, ';');
	if (end)
		*end++ = 0;
	stalls->at[stalls->count++] = (struct csv_stall){ text, end ? end + (*end == ' ') : "see csvfs's log" };
	stalls->stopped += stopped;
}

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
	h->pause |= helper->pauses;
	if (*helper->problem)
		add(h->stalls, !helper->passes || helper->process < 0, "%s", helper->problem);
	else if (helper->process < 0)
		add(h->stalls, true, "%s has lost its process, so the guest waits for it; migrate or restart the VM",
		    helper->disk);
	else if (has_lost_mount(helper))
		add(h->stalls, true, "%s has stopped: its mount has ended; stop the VM by force, and start it again",
		    helper->disk);
}

static void add_retried(struct csv_stalls *stalls, const struct csv_msg_volume *volume,
			const struct csv_stats_disk *disk)
{
	const char *name = *disk->path ? disk->path : "of this VM";
	char space[CSV_SIZE_TEXT_MAX];

	if (!strcmp(volume->state, "fenced") || !strcmp(volume->state, "failed"))
		add(stalls, true,
		    "the disk %s has stopped, because the state of volume %s is \"%s\"; "
		    "stop the VM by force, and start it on another node",
		    name, volume->name, volume->state);
	else
		add(stalls, false,
		    "the disk %s waits for a request that keeps failing, and volume %s has %s free; "
		    "make space there, or see csvfs's log for another cause",
		    name, volume->name, csv_size_text(volume->free, space));
}

void csv_stalls_read(const char *run_dir, const char *vm, const struct csv_sample *sample, struct csv_stalls *stalls)
{
	struct helpers helpers = { .stalls = stalls };
	struct csv_sample own = { 0 };

	*stalls = (struct csv_stalls){ 0 };
	csv_disk_helpers_each(run_dir, vm, check_helper, &helpers);
	if (!sample && helpers.alive)
		csv_sample_ask_csvfs(&own, run_dir, ANSWER_MS);
	sample = sample ?: &own;
	for (size_t i = 0; i < sample->nvolumes && !helpers.pause; i++) {
		const struct csv_sample_volume *v = &sample->volumes[i];

		for (size_t j = 0; j < v->ndisks; j++)
			if (!strcmp(v->disks[j].vm, vm) && v->disks[j].waiting)
				add_retried(stalls, &v->stats.status, &v->disks[j]);
	}
	csv_sample_free(&own);
}

void csv_stalls_free(struct csv_stalls *stalls)
{
	for (size_t i = 0; i < stalls->count; i++)
		free(stalls->at[i].text);
	free(stalls->at);
	*stalls = (struct csv_stalls){ 0 };
}

const char *csv_stalls_word(const struct csv_stalls *stalls)
{
	return stalls->stopped ? "stopped" : stalls->count ? "waiting" : NULL;
}

static void note_pause(void *arg, const struct csv_disk_helper *helper)
{
	*(bool *)arg |= helper->pauses;
}

bool csv_stalls_pause_guest(const char *run_dir, const char *vm)
{
	bool pauses = false;

	csv_disk_helpers_each(run_dir, vm, note_pause, &pauses);
	return pauses;
}

void csv_stalls_correct_state(const char *run_dir, const char *vm, char state[CSV_VM_STATUS_SIZE])
{
	if (!strcmp(state, "paused") && csv_stalls_pause_guest(run_dir, vm))
		snprintf(state, CSV_VM_STATUS_SIZE, "io-error");
}

void csv_stalls_warn(struct csv_call *c, const char *vm, const struct csv_stalls *stalls)
{
	for (size_t i = 0; i < stalls->count; i++)
		csv_warning(c, "%s%s%s; %s", vm ?: "", vm ? ": " : "", stalls->at[i].text, stalls->at[i].fix);
}

enum csv_err csv_vm_check_direct_disks(struct csv_call *c, const char *vm, struct csv_why *why)
{
	struct csv_stalls stalls;
	enum csv_err err = CSV_OK;

	csv_stalls_read(c->run_dir, vm, NULL, &stalls);
	csv_stalls_warn(c, NULL, &stalls);
	if (stalls.stopped)
		err = csv_fail(why, CSV_BUSY, "see the warning above", "a direct disk of %s cannot continue", vm);
	csv_stalls_free(&stalls);
	return err;
}
