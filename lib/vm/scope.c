/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/scope.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/files.h"
#include "lib/vm/badge.h"

/* cgroups(7): each line is "HIERARCHY:CONTROLLERS:PATH". */
bool csv_scope_of(pid_t thread, char vm[CSV_VMNAME_MAX + 1])
{
	csv_line_each(l, "/proc/%d/cgroup", (int)thread) {
		const char *path = strchr(l.text, '/');
		char id[10];
		int end = 0;

		if (path && sscanf(path, "/qemu.slice/%9[0-9].scope%n", id, &end) == 1 && end) {
			snprintf(vm, CSV_VMNAME_MAX + 1, CSV_SCOPE_PREFIX "%s", id);
			return true;
		}
	}
	return false;
}

bool csv_scope_name(pid_t thread, char vm[CSV_VMNAME_MAX + 1])
{
	return csv_program_role_by_name(thread) & CSV_PROGRAMS_OF_VM && csv_scope_of(thread, vm);
}

bool csv_scope_is_vm(const char *vm)
{
	int end = 0;

	(void)sscanf(vm, CSV_SCOPE_PREFIX "%*[0-9]%n", &end);
	return end && !vm[end];
}

enum csv_declared csv_declared_role(const char *word)
{
	static const char *const words[] = { [CSV_DECLARED_DISK] = "disk",
					     [CSV_DECLARED_TPM] = "tpm",
					     [CSV_DECLARED_CLOUDINIT] = "cloudinit" };
	enum csv_declared role = CSV_DECLARED_CLOUDINIT;

	while (role != CSV_UNDECLARED && strcmp(word, words[role]) != 0)
		role--;
	return role;
}

/* Nodes that run in containers may share their process numbers, but not their network. */
static bool is_on_this_node(pid_t pid)
{
	struct stat own, other;
	char path[48];

	snprintf(path, sizeof(path), "/proc/%d/ns/net", (int)pid);
	return !stat("/proc/self/ns/net", &own) && !stat(path, &other) && own.st_ino == other.st_ino;
}

static bool fits(pid_t pid, const char *vm, enum csv_program_role role)
{
	char name[CSV_VMNAME_MAX + 1];

	return pid && csv_program_role_by_name(pid) == role && (csv_badge_read(pid, name) || csv_scope_of(pid, name)) &&
	       !strcmp(name, vm) && is_on_this_node(pid);
}

pid_t csv_scope_find(const char *vm, enum csv_program_role role, pid_t likely)
{
	if (fits(likely, vm, role))
		return likely;
	csv_dir_each(p, "/proc")
		if (fits(p.pid, vm, role))
			return p.pid;
	return 0;
}
