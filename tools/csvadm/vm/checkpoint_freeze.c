/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A helper talks to the guest agent (vm/manage/agent.py).  It thaws the guest when its standard input ends. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vm/checkpoint.h"
#include "vm/running.h"

static pid_t helper;

static void read_report(struct csv_ckpt_vm *vm, int fd)
{
	json_t *report = json_loadfd(fd, JSON_DISABLE_EOF_CHECK, NULL), *frozen = json_object_get(report, "frozen");

	if (json_is_string(json_object_get(report, "warning")))
		csv_warning(vm->c, "%s", json_string_value(json_object_get(report, "warning")));
	json_decref(vm->frozen);
	vm->frozen = json_incref(frozen);
	json_decref(report);
}

int csv_ckpt_freeze(struct csv_ckpt_vm *vm)
{
	char program[PATH_MAX], agent[CSV_VM_PATH_MAX];
	const char *name = vm->target.name;
	const char *manager = csv_domain_qemu_pid(name) ? CSV_MANAGER_LIBVIRT : CSV_MANAGER_LAUNCH;
	struct csv_why why;
	int ends[2];

	if (vm->no_freeze || geteuid() || !csv_vm_path(vm->c->run_dir, name, CSV_VM_AGENT, agent))
		return -1;
	if (!strcmp(manager, CSV_MANAGER_LAUNCH) && (access(agent, F_OK) || !csv_vm_is_launched(vm->c->run_dir, name)))
		return -1;
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends))
		return -1;
	csv_find_program("csv-vm-launch", program);
	csv_why_init(&why);
	if (csv_child_start((const char *const[]){ program, "--manage", "freeze", manager, name, agent, NULL },
			    (const int[]){ ends[1], ends[1], CSV_CHILD_NULL }, &helper, &why)) {
		csv_warning(vm->c, "the guest's filesystems are not frozen: %s", why.text);
		close(ends[0]);
		ends[0] = -1;
	}
	close(ends[1]);
	if (ends[0] >= 0)
		read_report(vm, ends[0]);
	return ends[0];
}

void csv_ckpt_thaw(struct csv_ckpt_vm *vm, int freeze)
{
	if (freeze < 0)
		return;
	shutdown(freeze, SHUT_WR);
	read_report(vm, freeze);
	close(freeze);
	waitpid(helper, NULL, 0);
}
