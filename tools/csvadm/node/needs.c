/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of a VM's definition that concerns its node. vm-launch reads, and checks, all of it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/files.h"
#include "lib/host/program.h"
#include "lib/text/number.h"
#include "lib/vm/helpers.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/node/child.h"
#include "vm/running.h"
#include "vm/vmdef.h"
#include "tools/csvadm/node/preflight.h"

#define MEMORY_MAX_MIB (4ull << 20)
#define CHECK_MS 30000
#define LAUNCHER_INVALID 2 /* its exit code */

enum csv_err csv_vm_needs(const char *path, struct csv_vm_needs *needs, struct csv_why *why)
{
	const char *memory, *accel, *cpu;
	struct csv_vmdef def;
	enum csv_err err;
	uint64_t mib = 0;

	*needs = (struct csv_vm_needs){ .bridges = json_array() };
	err = csv_vmdef_read(path, &def, why);
	if (err)
		return err;
	memory = csv_vmdef_get(&def, "vm", "memory");
	accel = csv_vmdef_get(&def, "vm", "accel");
	cpu = csv_vmdef_get(&def, "vm", "cpu");
	if (memory && !csv_number(memory, 0, MEMORY_MAX_MIB, &mib))
		err = csv_fail(why, CSV_INVAL, "correct the definition", "%.160s: [vm] memory is not a size up to 4T",
			       path);
	needs->memory = mib << 20;
	needs->kvm = accel && !strcmp(accel, "kvm");
	needs->host_cpu = cpu && (!strncmp(cpu, "host", 4) || !strncmp(cpu, "max", 3));
	for (size_t i = 0; i < def.n; i++) {
		const char *bridge = csv_vmdef_value(&def.section[i], "bridge");

		needs->shares_memory |= !strcmp(csv_vmdef_value(&def.section[i], "io") ?: "", "direct");
		if (bridge && strcmp(csv_vmdef_value(&def.section[i], "connected") ?: "", "no") != 0)
			json_array_append_new(needs->bridges, json_string(bridge));
	}
	csv_vmdef_free(&def);
	return err;
}

static void note_helper(void *frees_zeros, const struct csv_disk_helper *helper)
{
	*(bool *)frees_zeros |= helper->frees_zeros && helper->process >= 0;
}

void csv_vm_find_untouched(const char *run_dir, const char *vm, struct csv_vm_needs *needs)
{
	pid_t qemu = needs->shares_memory ? csv_vm_qemu_pid(run_dir, vm) : 0;
	bool frees_zeros = false;
	unsigned long long kib;

	csv_disk_helpers_each(run_dir, vm, note_helper, &frees_zeros);
	if (!qemu || frees_zeros)
		return;
	csv_line_each(l, "/proc/%d/status", (int)qemu)
		if (sscanf(l.text, "RssShmem: %llu kB", &kib) == 1 && kib * 1024 < needs->memory)
			needs->untouched = needs->memory - kib * 1024;
}

/* A key in brackets stands for the number of such sections. One like disk_0:bus is NULL if its section has gone. */
static const char *setting(const struct csv_vmdef *def, char *key, const char *otherwise, char number[16])
{
	char *colon = strchr(key, ':'), *blank = strchr(key, '_');
	unsigned count = 0;

	if (colon && blank && blank < colon)
		*blank = ' ';
	for (size_t i = 0; colon && i < def->n; i++)
		if (!strncmp(def->section[i].name, key, (size_t)(colon - key)) && !def->section[i].name[colon - key])
			return csv_vmdef_value(&def->section[i], colon + 1) ?: otherwise;
	if (colon)
		return NULL;
	if (*key != '[')
		return csv_vmdef_get(def, "vm", key) ?: otherwise;
	for (size_t i = 0; i < def->n; i++)
		count += !strncmp(def->section[i].kind, key + 1, strlen(key) - 2);
	snprintf(number, 16, "%u", count);
	return number;
}

static void ask_launcher(const char *path, struct csv_vm_needs *needs)
{
	struct csv_child launcher = { .timeout_ms = CHECK_MS };
	char program[PATH_MAX];
	const char *text;

	csv_find_program("csv-vm-launch", program);
	if (csv_child_run((const char *const[]){ program, "--check", path, NULL }, &launcher, NULL) ||
	    launcher.status != LAUNCHER_INVALID)
		return;
	text = strstr(launcher.last, path);
	text = text ? text + strlen(path) : launcher.last;
	snprintf(needs->mistake, sizeof(needs->mistake), "%.190s", text + strspn(text, ": "));
}

void csv_vm_find_change(const char *run_dir, const char *vm, const char *path, bool thorough,
			struct csv_vm_needs *needs)
{
	char record[CSV_VM_PATH_MAX], key[32], was[1024], otherwise[128], number[16];
	struct csv_vmdef def;

	if (!csv_vm_path(run_dir, vm, "hardware", record) || csv_vmdef_read(path, &def, NULL))
		return;
	csv_line_each(l, "%s", record) {
		const char *now;

		if (*needs->change || sscanf(l.text, "%31s %1023s %127s", key, was, otherwise) != 3)
			continue;
		/* The launcher of an older release, or a site's own hook, leaves the record of an earlier run. */
		if (!strcmp(key, "pid") && strtol(was, NULL, 10) != csv_vm_qemu_pid(run_dir, vm))
			break;
		if (!strcmp(key, "pid") && thorough)
			ask_launcher(path, needs);
		now = setting(&def, key, otherwise, number);
		if (now && strcmp(key, "pid") != 0 && strcmp(now + strspn(now, "0"), was + strspn(was, "0")) != 0)
			snprintf(needs->change, sizeof(needs->change), "%s%s has changed from %.60s to %.60s",
				 *key == '[' ? "the number of sections " : "", key, was, now);
	}
	csv_vmdef_free(&def);
}
