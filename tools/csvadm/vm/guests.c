/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/guests.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/files.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/sample/sample.h"
#include "vm/running.h"

#define LIBVIRT_STATUS "/run/libvirt/qemu/%s.xml"
#define LISTENS "00010000"  /* the flags of a listening socket in /proc/net/unix */
#define MONITOR_FREE_MS 300 /* for another command to get its answer from a monitor */
#define POLL_MS 20

/* ---- what a state means ---- */

enum csv_guest_health csv_guest_judge(const char *vm, const char *manager, const char *state, struct csv_why *why)
{
	static const struct halt {
		const char *state, *text;
		enum csv_guest_health health;
		const char *first; /* what to do before it is resumed; NULL: it needs a new start */
	} halts[] = {
		{ "paused", "is paused", CSV_GUEST_PAUSED, "unless that is meant," },
		{ "io-error", "has paused after a disk error", CSV_GUEST_FAILED,
		  "remove the cause (csvadm status shows the volume's state and free space), and then" },
		{ "internal-error", "has stopped after an error in QEMU or KVM", CSV_GUEST_FAILED, NULL },
		{ "guest-panicked", "has crashed", CSV_GUEST_FAILED, NULL },
		{ "watchdog", "has been stopped by its watchdog", CSV_GUEST_FAILED, NULL },
	};
	bool libvirt = !strcmp(manager, CSV_MANAGER_LIBVIRT);
	char hint[sizeof(why->hint)];

	for (const struct halt *h = halts; h < halts + sizeof(halts) / sizeof(halts[0]); h++) {
		if (strcmp(state, h->state) != 0)
			continue;
		if (h->first)
			snprintf(hint, sizeof(hint), "%s run %s resume %.63s", h->first,
				 libvirt ? "virsh" : "csvadm vm", vm);
		else
			snprintf(hint, sizeof(hint), "end it with %s, and start it again",
				 libvirt ? "virsh destroy" : "csvadm vm stop --force");
		csv_why_init(why);
		csv_fail(why, CSV_BUSY, hint, "the guest of %.63s %s (state \"%s\")", vm, h->text, state);
		return h->health;
	}
	return CSV_GUEST_FINE;
}

/* ---- the state of one guest ---- */

/* libvirt keeps a domain's monitor for itself, but notes each change as <domstatus state='...' reason='...'>. */
static void read_domain_state(struct csv_guest *guest)
{
	/* The first row that fits counts. A row without a reason fits all. */
	static const struct {
		const char *state, *reason, *qemu;
	} names[] = {
		{ "paused", "ioerror", "io-error" },
		{ "paused", "watchdog", "watchdog" },
		{ "paused", "panicked", "guest-panicked" },
		{ "paused", "migration", "finish-migrate" },
		{ "paused", "starting up", "prelaunch" },
		{ "paused", "save", "save-vm" },
		{ "paused", NULL, "paused" },
		{ "crashed", NULL, "guest-panicked" },
		{ "pmsuspended", NULL, "suspended" },
		{ "shutdown", NULL, "shutdown" },
		{ "running", NULL, "running" },
	};
	char state[32] = "", reason[32] = "";

	csv_line_each(l, LIBVIRT_STATUS, guest->name)
		if (sscanf(l.text, "<domstatus state='%31[^']' reason='%31[^']", state, reason) > 0)
			break;
	for (size_t i = 0; !*guest->state && i < sizeof(names) / sizeof(names[0]); i++)
		if (!strcmp(state, names[i].state) && (!names[i].reason || !strcmp(reason, names[i].reason)))
			snprintf(guest->state, sizeof(guest->state), "%s", names[i].qemu);
}

/* The kernel lists each connection under the name of the socket that it was made to. */
static bool has_client(const char *path)
{
	char flags[16];
	int name;

	csv_line_each(l, "/proc/net/unix") {
		l.text[strcspn(l.text, "\n")] = 0;
		if (sscanf(l.text, "%*s %*s %*s %15s %*s %*s %*s %n", flags, &name) == 1 &&
		    !strcmp(l.text + name, path) && strcmp(flags, LISTENS) != 0)
			return true;
	}
	return false;
}

/* A connection to a busy monitor would stay in its short queue, and a few of them would lock other programs out. */
static void read_launched_state(const char *run_dir, struct csv_guest *guest)
{
	double deadline = csv_mono_ms_exact() + MONITOR_FREE_MS;
	char path[CSV_VM_PATH_MAX];
	struct csv_qmp *monitor;

	if (!csv_vm_path(run_dir, guest->name, CSV_VM_MONITOR, path))
		return;
	while (has_client(path)) {
		if (csv_mono_ms_exact() > deadline)
			return;
		poll(NULL, 0, POLL_MS);
	}
	monitor = csv_vm_monitor(run_dir, guest->name, guest->state);
	if (monitor)
		csv_qmp_close(monitor);
}

/* ---- all guests ---- */

struct job {
	const char *run_dir;
	const struct csv_sample *sample;
	struct csv_guest *guest;
	pthread_t thread;
	bool has_thread;
};

static void *examine(void *arg)
{
	struct job *job = arg;

	if (!strcmp(job->guest->manager, CSV_MANAGER_LAUNCH))
		read_launched_state(job->run_dir, job->guest);
	else if (!strcmp(job->guest->manager, CSV_MANAGER_LIBVIRT))
		read_domain_state(job->guest);
	csv_stalls_read(job->run_dir, job->guest->name, job->sample, &job->guest->disks);
	csv_stalls_correct_state(job->run_dir, job->guest->name, job->guest->state);
	return NULL;
}

static void add(void *arg, const char *name, const char *manager)
{
	struct csv_guests *guests = arg;

	guests->at = reallocarray(guests->at, guests->count + 1, sizeof(*guests->at));
	CSV_ASSERT(guests->at);
	guests->at[guests->count] = (struct csv_guest){ .manager = manager };
	snprintf(guests->at[guests->count++].name, sizeof(guests->at->name), "%s", name);
}

static void add_from_sample(struct csv_guests *guests, const struct csv_sample *sample)
{
	for (size_t i = 0; i < sample->nvolumes; i++)
		for (size_t j = 0; j < sample->volumes[i].ndisks; j++) {
			const struct csv_stats_disk *disk = &sample->volumes[i].disks[j];

			if (disk->open && *disk->vm && !csv_guests_find(guests, disk->vm, NULL))
				add(guests, disk->vm, CSV_MANAGER_OTHER);
		}
}

void csv_guests_read(const char *run_dir, const struct csv_sample *sample, struct csv_guests *guests)
{
	struct job *jobs;

	*guests = (struct csv_guests){ 0 };
	csv_running_each(run_dir, add, guests);
	if (sample)
		add_from_sample(guests, sample);
	jobs = calloc(guests->count + 1, sizeof(*jobs));
	CSV_ASSERT(jobs);
	for (size_t i = 0; i < guests->count; i++) {
		jobs[i] = (struct job){ .run_dir = run_dir, .sample = sample, .guest = &guests->at[i] };
		jobs[i].has_thread = !csv_thread_start(&jobs[i].thread, examine, &jobs[i]);
	}
	for (size_t i = 0; i < guests->count; i++)
		if (jobs[i].has_thread)
			pthread_join(jobs[i].thread, NULL);
		else
			examine(&jobs[i]);
	free(jobs);
}

void csv_guests_free(struct csv_guests *guests)
{
	for (size_t i = 0; i < guests->count; i++)
		csv_stalls_free(&guests->at[i].disks);
	free(guests->at);
	*guests = (struct csv_guests){ 0 };
}

const struct csv_guest *csv_guests_find(const struct csv_guests *guests, const char *name, const char *manager)
{
	for (size_t i = 0; i < guests->count; i++)
		if (!strcmp(guests->at[i].name, name) && (!manager || !strcmp(guests->at[i].manager, manager)))
			return &guests->at[i];
	return NULL;
}

enum csv_err csv_guests_answer(struct csv_call *c)
{
	json_t *list = json_array();
	struct csv_guests guests;

	csv_guests_read(c->run_dir, NULL, &guests);
	for (size_t i = 0; i < guests.count; i++) {
		json_t *row = json_object();

		csv_out_message(row, "name", guests.at[i].name);
		csv_out_str(row, "manager", guests.at[i].manager);
		csv_out_str(row, "guest", guests.at[i].state);
		csv_out_str(row, "disk_state", csv_stalls_word(&guests.at[i].disks));
		json_array_append_new(list, row);
	}
	csv_guests_free(&guests);
	c->result = json_pack("{so}", "guests", list);
	return CSV_OK;
}
