/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vm stop. Stopping needs only QEMU's process and monitor, so it works without csvlockd and without the volume.
 *
 * 1. Press the ACPI power button, and again every few seconds: a guest that is still booting misses it.
 * 2. With --force, once the timeout has passed: SIGTERM, on which QEMU flushes and closes its disks. Then SIGKILL.
 * 3. Wait until csvfs has released the disks, so that the VM can start on another node at once.
 *    With --force, cancel a migration that the VM has left unfinished.
 * 4. Wait for the watcher, which may still be marking a disk that a mirror has replaced.
 * 5. Tell Pacemaker, so that it does not restart a highly available VM.
 * 6. Suspend the VM's autostart.
 */
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/pidfd.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/try.h"
#include "lib/vm/vmfile.h"
#include "vm/running.h"
#include "lib/base/thread.h"
#include "migrate/source/driver.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/guests.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/qemu.h"
#include "tools/csvadm/vm/release.h"
#include "tools/csvadm/vm/target.h"

#define TIMEOUT_DEFAULT_S 120
#define TIMEOUT_MAX_S 86400
#define PRESS_MS 3000	/* between two presses of the power button */
#define SIGNAL_MS 10000 /* for QEMU to end after SIGTERM */
#define KILL_MS 5000	/* and after SIGKILL */
#define LAUNCH_MS 5000	/* for a VM that is just starting to get its QEMU */
#define CANCEL_MS 5000	/* for the QEMU that waited for a cancelled migration to end */
#define WATCHER_MS 30000
#define POLL_MS 20

struct options {
	const char *run_dir;
	uint64_t timeout_s;
	bool force, all;
};

/* The stopping of one VM. With --all each has a thread. */
struct job {
	const struct options *options;
	char name[NAME_MAX + 1];
	char definition[4096]; /* from which it runs here; empty: not known */
	pthread_t thread;
	int hold; /* csv_ha_hold() */
	bool has_thread, forced, ended;
	bool cancelled;	    /* an unfinished migration */
	struct csv_why why; /* why.err is the result */
};

/* A pidfd of the VM's QEMU; -1: there is none. */
static int open_qemu(const struct job *job)
{
	const char *run_dir = job->options->run_dir;
	double deadline = csv_mono_ms_exact() + LAUNCH_MS;

	while (csv_vm_is_launched(run_dir, job->name) && csv_mono_ms_exact() < deadline) {
		pid_t pid = csv_vm_qemu_pid(run_dir, job->name);
		int qemu = pid ? pidfd_open(pid, 0) : -1;

		if (qemu >= 0)
			return qemu;
		poll(NULL, 0, POLL_MS);
	}
	return -1;
}

static bool ends_within(int qemu, double ms)
{
	struct pollfd fd = { .fd = qemu, .events = POLLIN };

	return poll(&fd, 1, ms > 0 ? (int)ms : 0) > 0;
}

/* `status` gets the guest's run state, or "" if the monitor has another client. */
static void press_power_button(const struct job *job, char status[CSV_VM_STATUS_SIZE])
{
	struct csv_qmp *monitor = csv_vm_monitor(job->options->run_dir, job->name, status);

	if (!monitor)
		return;
	if (!strcmp(status, "suspended"))
		csv_qmp_run(monitor, "system_wakeup", NULL, CSV_VM_MONITOR_MS, NULL, NULL);
	else if (!strcmp(status, "running"))
		csv_qmp_run(monitor, "system_powerdown", NULL, CSV_VM_MONITOR_MS, NULL, NULL);
	csv_qmp_close(monitor);
}

/* QEMU calls a guest running whose direct disk has stalled. */
static enum csv_err fail_timeout(const struct job *job, const char *status, struct csv_why *why)
{
	static const char hint[] = "run the command again to wait longer, or add --force to end the VM";
	unsigned seconds = (unsigned)job->options->timeout_s;
	struct csv_stalls disks;

	csv_stalls_read(job->options->run_dir, job->name, NULL, &disks);
	if (disks.count)
		csv_fail(why, CSV_TIMEOUT, "see csvadm vm show, or add --force to end the VM",
			 "%s has not shut down within %u s, and %s", job->name, seconds, disks.at->text);
	else if (!*status)
		csv_fail(why, CSV_TIMEOUT, hint, "%s still runs after %u s, and its monitor is busy", job->name,
			 seconds);
	else
		csv_fail(why, CSV_TIMEOUT, hint, "%s has not shut down within %u s, and its state is \"%s\"", job->name,
			 seconds, status);
	csv_stalls_free(&disks);
	return CSV_TIMEOUT;
}

static enum csv_err shut_down(const struct job *job, int qemu, struct csv_why *why)
{
	double deadline = csv_mono_ms_exact() + (double)job->options->timeout_s * 1000, left;
	char status[CSV_VM_STATUS_SIZE];
	struct csv_why halt;

	do {
		press_power_button(job, status);
		if (csv_guest_judge(job->name, CSV_MANAGER_LAUNCH, status, &halt))
			return csv_fail(why, CSV_BUSY, "see csvadm doctor, or add --force to end the VM",
					"%s, and cannot shut down", halt.text);
		left = deadline - csv_mono_ms_exact();
		if (ends_within(qemu, left < PRESS_MS ? left : PRESS_MS))
			return CSV_OK;
	} while (left > PRESS_MS);
	return why ? fail_timeout(job, status, why) : CSV_TIMEOUT;
}

static void terminate(struct job *job, int qemu)
{
	job->forced = true;
	pidfd_send_signal(qemu, SIGTERM, NULL, 0);
	if (ends_within(qemu, SIGNAL_MS))
		return;
	pidfd_send_signal(qemu, SIGKILL, NULL, 0);
	if (!ends_within(qemu, KILL_MS))
		csv_fail(&job->why, CSV_TIMEOUT, "see csvadm status",
			 "the QEMU of %s has been killed, but still waits for its storage", job->name);
}

static void end_qemu(struct job *job)
{
	const struct options *o = job->options;
	int qemu = open_qemu(job);

	if (qemu < 0) {
		if (csv_vm_is_launched(o->run_dir, job->name))
			csv_fail(&job->why, CSV_IO, "stop it through its monitor", "cannot find the QEMU process of %s",
				 job->name);
		return;
	}
	if (!o->force)
		shut_down(job, qemu, &job->why);
	else if (!o->timeout_s || shut_down(job, qemu, NULL))
		terminate(job, qemu);
	close(qemu);
}

static void await_watcher(struct job *job)
{
	double deadline = csv_mono_ms_exact() + WATCHER_MS;
	char path[CSV_VM_PATH_MAX];
	int lock =
	    csv_vm_path(job->options->run_dir, job->name, CSV_VM_WATCHER, path) ? open(path, O_RDONLY | O_CLOEXEC) : -1;

	if (lock < 0)
		return;
	while (!job->why.err && flock(lock, LOCK_SH | LOCK_NB) && !csv_vm_is_launched(job->options->run_dir, job->name))
		if (csv_mono_ms_exact() < deadline)
			poll(NULL, 0, POLL_MS);
		else
			csv_fail(&job->why, CSV_TIMEOUT,
				 "run the command again before you start the VM on another node",
				 "%s has stopped, but is still recording which disks it wrote", job->name);
	close(lock);
}

static void *run_job(void *arg)
{
	struct job *job = arg;

	end_qemu(job);
	job->ended = !job->why.err;
	if (job->ended)
		csv_vm_release(job->options->run_dir, job->name, job->options->force, &job->cancelled, &job->why);
	if (!job->why.err)
		await_watcher(job);
	return NULL;
}

static void init_job(struct csv_call *c, struct job *job, const struct options *options, const char *name)
{
	*job = (struct job){ .options = options, .hold = csv_ha_hold(c, name) };
	snprintf(job->name, sizeof(job->name), "%s", name);
	csv_why_init(&job->why);
	if (csv_vm_is_launched(c->run_dir, name))
		csv_migrate_definition(&(struct csv_migrate_opts){ .vm = name, .run_dir = c->run_dir }, job->definition,
				       NULL);
}

/* Only an administrator's stop counts. csvfs-vms.service sets the variable. False: the VM has no such mark. */
static bool suspend_autostart(struct csv_call *c, const char *name, const char *definition)
{
	return !getenv("CSV_NODE_SHUTDOWN") && !csv_ha_is_caller() &&
	       csv_autostart_change(c, name, definition, CSV_AUTOSTART_SUSPENDED);
}

static json_t *result_of(const struct job *job)
{
	json_t *out = json_object();

	csv_out_str(out, "name", job->name);
	csv_out_str(out, "state", job->ended ? "stopped" : "running");
	json_object_set_new(out, "forced", json_boolean(job->forced));
	return out;
}

static void on_vm(void *names, const char *name, const char *manager)
{
	if (!strcmp(manager, CSV_MANAGER_LAUNCH))
		json_array_append_new(names, json_string(name));
}

static enum csv_err stop_all(struct csv_call *c, const struct options *options)
{
	json_t *names = json_array(), *list = json_array();
	struct job *jobs;
	size_t count;

	csv_running_each(c->run_dir, on_vm, names);
	count = json_array_size(names);
	jobs = calloc(count + 1, sizeof(*jobs));
	CSV_ASSERT(jobs);
	for (size_t i = 0; i < count; i++) {
		init_job(c, &jobs[i], options, json_string_value(json_array_get(names, i)));
		jobs[i].has_thread = !csv_thread_start(&jobs[i].thread, run_job, &jobs[i]);
	}
	for (struct job *job = jobs; job < jobs + count; job++) {
		json_t *result;

		if (job->has_thread)
			pthread_join(job->thread, NULL);
		else
			run_job(job);
		if (job->ended)
			csv_ha_stopped(c, job->name, false, &job->why);
		csv_ha_release(job->hold);
		result = result_of(job);
		csv_out_message(result, "error", job->why.err ? job->why.text : NULL);
		json_array_append_new(list, result);
		if (job->why.err && !c->why.err)
			c->why = job->why;
	}
	for (struct job *job = jobs; job < jobs + count; job++)
		if (job->ended)
			suspend_autostart(c, job->name, job->definition);
	c->result = json_pack("{so}", "vms", list);
	json_decref(names);
	free(jobs);
	return c->why.err;
}

/* A QEMU also ends when its guest has migrated. Then the VM has not stopped. */
static enum csv_err check_not_elsewhere(struct csv_call *c, struct csv_vm_target *vm, int wait_ms)
{
	double deadline = csv_mono_ms_exact() + wait_ms;

	while (!csv_vm_locate(c, vm) && *vm->node && !strcmp(vm->manager, CSV_MANAGER_LAUNCH)) {
		if (csv_mono_ms_exact() >= deadline)
			return vm->here ? CSV_OK : csv_vm_fail_elsewhere(c, vm, "shutdown");
		poll(NULL, 0, POLL_MS);
	}
	csv_why_init(&c->why);
	return CSV_OK;
}

/* The VM has no QEMU of vm-launch here. It may still have left a migration unfinished on this node. */
static enum csv_err check_is_ours(struct csv_call *c, struct csv_vm_target *vm)
{
	enum csv_err err = csv_vm_locate(c, vm);

	if (!err && *vm->node && strcmp(vm->manager, CSV_MANAGER_LAUNCH) != 0)
		return csv_vm_fail_elsewhere(c, vm, "shutdown");
	return err;
}

static enum csv_err stop_one(struct csv_call *c, const struct options *options, const char *argument)
{
	struct csv_vm_target vm;
	enum csv_err err = csv_vm_target(c, argument, &vm);
	struct job job;

	if (!err && !csv_vm_is_launched(c->run_dir, vm.name))
		err = check_is_ours(c, &vm);
	if (err)
		return err;
	init_job(c, &job, options, vm.name);
	run_job(&job);
	c->why = job.why;
	err = job.why.err ? job.why.err : check_not_elsewhere(c, &vm, job.cancelled ? CANCEL_MS : 0);
	if (!err)
		err = csv_ha_stopped(c, vm.name, true, &c->why);
	csv_ha_release(job.hold);
	if (err)
		return err;
	if (suspend_autostart(c, vm.name, *job.definition ? job.definition : vm.definition)) {
		if (csv_vm_is_launched(c->run_dir, vm.name))
			return csv_fail(&c->why, CSV_BUSY, "run the command again", "%s was started meanwhile",
					vm.name);
		TRY(check_not_elsewhere(c, &vm, 0));
	}
	c->result = result_of(&job);
	return CSV_OK;
}

enum csv_err csv_cmd_vm_stop(struct csv_call *c)
{
	struct options options = { .run_dir = c->run_dir,
				   .all = csv_flag(c, "--all"),
				   .force = csv_flag(c, "--force") };

	options.timeout_s = options.force ? 0 : TIMEOUT_DEFAULT_S;
	TRY(csv_number_option(c, "--timeout", 0, TIMEOUT_MAX_S, &options.timeout_s));
	if (options.all == (c->argc > 1))
		return csv_usage(c, "give either the name of a VM or --all");
	TRY(csv_vm_need_root(c));
	return options.all ? stop_all(c, &options) : stop_one(c, &options, c->argv[1]);
}
