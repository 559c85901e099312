/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm resume. A guest that may have left this node is never continued, because it would then run twice. */
#include <poll.h>
#include <string.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/vm/guests.h"
#include "tools/csvadm/vm/qemu.h"
#include "tools/csvadm/vm/release.h"
#include "tools/csvadm/vm/show.h"
#include "tools/csvadm/vm/waiting.h"
#include "tools/csvadm/sample/sample.h"
#include "vm/running.h"

#define RETRY_MS 300	 /* for QEMU to repeat the request that failed, and for direct disks to start again */
#define BUSY_MS 3000	 /* after this, a guest counts as running if its requests keep ending */
#define STALLED_MS 30000 /* for csvfs to answer a request at all */
#define POLL_MS 100

/* The requests of all disks of a VM, as csvfs counts them. */
struct requests {
	uint64_t pending, succeeded;
};

/* Such a job holds the guest's requests until vm move has switched to the new file. */
static bool is_held_by_move(struct csv_call *c, struct csv_qmp *monitor)
{
	json_auto_t *jobs = NULL;
	bool held = false;

	csv_qmp_run(monitor, "query-jobs", NULL, c->timeout_ms, &jobs, NULL);
	for (size_t i = 0; i < json_array_size(jobs); i++)
		held |= !strncmp(csv_json_text(json_array_get(jobs, i), "id"), CSV_MOVE_JOB, strlen(CSV_MOVE_JOB)) &&
			csv_json_is(json_array_get(jobs, i), "status", "pending");
	return held;
}

static struct requests count_requests(const struct csv_call *c, const char *vm)
{
	struct csv_sample sample = { 0 };
	struct requests sum = { 0 };

	csv_sample_ask_csvfs(&sample, c->run_dir, CSV_VM_MONITOR_MS);
	for (const struct csv_sample_volume *v = sample.volumes; v < sample.volumes + sample.nvolumes; v++)
		for (size_t i = 0; i < v->ndisks; i++)
			for (unsigned op = 0; op < CSV_STATS_OPS && !strcmp(v->disks[i].vm, vm); op++) {
				const struct csv_io_counters *io = &v->disks[i].io[op];

				sum.pending += csv_io_pending(io);
				sum.succeeded += csv_histogram_count(&io->latency) - io->errors;
			}
	csv_sample_free(&sample);
	return sum;
}

static enum csv_err check_still_runs(struct csv_call *c, const char *vm, struct csv_qmp *monitor)
{
	json_auto_t *answer = NULL;
	struct csv_why halt;

	TRY(csv_qmp_run(monitor, "query-status", NULL, c->timeout_ms, &answer, &c->why));
	if (csv_json_is(answer, "status", "io-error") || csv_stalls_pause_guest(c->run_dir, vm))
		return csv_fail(&c->why, CSV_BUSY, "see csvadm status for the volume's state and free space",
				"the guest of %s has paused again, because its disk still fails", vm);
	if (csv_guest_judge(vm, CSV_MANAGER_LAUNCH, csv_json_text(answer, "status"), &halt))
		return csv_fail(&c->why, CSV_BUSY, halt.hint, "%s", halt.text);
	return CSV_OK;
}

/*
 * QEMU calls the guest running until the repeated request fails, and csvfs can take seconds to find that a volume is
 * full. One moment without a request proves nothing, because QEMU may not have handled the error yet.
 */
static enum csv_err await_retry(struct csv_call *c, const char *vm, struct csv_qmp *monitor)
{
	double began = csv_mono_ms_exact();
	struct requests before, now = count_requests(c, vm);

	do {
		before = now;
		poll(NULL, 0, POLL_MS);
		now = count_requests(c, vm);
		TRY(check_still_runs(c, vm, monitor));
		if (!before.pending && !now.pending)
			return CSV_OK;
		if (now.succeeded != before.succeeded && csv_mono_ms_exact() - began > BUSY_MS)
			return CSV_OK;
	} while (csv_mono_ms_exact() - began < STALLED_MS);
	return csv_fail(&c->why, CSV_TIMEOUT, "see csvadm status for the volume's state",
			"the guest of %s has been resumed, but its disk has not answered for %d s", vm,
			STALLED_MS / 1000);
}

static enum csv_err resume(struct csv_call *c, const struct csv_vm_target *vm, struct csv_qmp *monitor,
			   const char *status)
{
	bool failed = !strcmp(status, "io-error") || csv_stalls_pause_guest(c->run_dir, vm->name);
	struct csv_msg_ho handoff;
	enum csv_err err;

	if (is_held_by_move(c, monitor))
		return csv_fail(&c->why, CSV_BUSY, "run csvadm vm move again",
				"the move of %s to another volume is not finished", vm->name);
	if (!strcmp(status, "running"))
		return failed ? check_still_runs(c, vm->name, monitor) : CSV_OK;
	if (strcmp(vm->state, "running") != 0 || csv_vm_find_handoff(c->run_dir, vm->name, &handoff))
		return csv_fail(&c->why, CSV_BUSY, "wait for that, or see csvadm handoff status", "%s is migrating",
				vm->name);
	if (!failed && strcmp(status, "paused") != 0 && strcmp(status, "suspended") != 0)
		return csv_fail(&c->why, CSV_BUSY,
				"see csvadm handoff status, or end the VM with csvadm vm stop --force",
				"the guest of %s cannot continue, because its state is \"%s\"", vm->name, status);
	err = csv_qmp_run(monitor, strcmp(status, "suspended") != 0 ? "cont" : "system_wakeup", NULL, c->timeout_ms,
			  NULL, &c->why);
	if (err)
		return err;
	poll(NULL, 0, RETRY_MS);
	return (failed ? await_retry : check_still_runs)(c, vm->name, monitor);
}

enum csv_err csv_cmd_vm_resume(struct csv_call *c)
{
	char status[CSV_VM_STATUS_SIZE];
	struct csv_vm_target vm;
	struct csv_qmp *monitor;
	enum csv_err err = csv_vm_need_root(c);

	if (!err)
		err = csv_vm_target(c, c->argv[1], &vm);
	if (!err)
		err = csv_vm_locate(c, &vm);
	if (err)
		return err;
	if (!*vm.node)
		return csv_fail(&c->why, CSV_INVAL, "run csvadm vm start", "%s is stopped", vm.name);
	if (!vm.here || strcmp(vm.manager, CSV_MANAGER_LAUNCH) != 0)
		return csv_vm_fail_elsewhere(c, &vm, "resume");
	monitor = csv_vm_monitor(c->run_dir, vm.name, status);
	if (!monitor)
		return csv_fail(&c->why, CSV_BUSY, "close that connection, and run the command again",
				"another program uses the monitor of %s", vm.name);
	err = resume(c, &vm, monitor, status);
	csv_qmp_close(monitor);
	if (!err)
		err = csv_vm_check_direct_disks(c, vm.name, &c->why);
	if (!err)
		c->result = csv_vm_state_json(c, &vm);
	return err;
}
