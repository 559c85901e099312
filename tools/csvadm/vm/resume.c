/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm resume. A guest that may have left this node is never continued, because it would then run twice. */
#include <poll.h>
#include <string.h>

#include "lib/text/json.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/vm/qemu.h"
#include "tools/csvadm/vm/release.h"
#include "tools/csvadm/vm/show.h"
#include "tools/csvadm/vm/waiting.h"
#include "vm/running.h"

#define RETRY_MS 300 /* for QEMU to repeat the request that failed, and for direct disks to start again */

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

static enum csv_err resume(struct csv_call *c, const struct csv_vm_target *vm, struct csv_qmp *monitor,
			   const char *status)
{
	bool failed = !strcmp(status, "io-error");
	json_auto_t *after = NULL;
	struct csv_msg_ho handoff;
	enum csv_err err;

	if (is_held_by_move(c, monitor))
		return csv_fail(&c->why, CSV_BUSY, "run csvadm vm move again",
				"the move of %s to another volume is not finished", vm->name);
	if (!strcmp(status, "running"))
		return CSV_OK;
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
	if (failed && !csv_qmp_run(monitor, "query-status", NULL, c->timeout_ms, &after, NULL) &&
	    csv_json_is(after, "status", status))
		return csv_fail(&c->why, CSV_BUSY, "see csvadm status for the volume's state and free space",
				"the guest of %s has paused again, because its disk still fails", vm->name);
	return CSV_OK;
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
