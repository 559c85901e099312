/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of a VM's definition that concerns its node. vm-launch reads, and checks, all of it. */
#include <string.h>

#include "lib/text/number.h"
#include "vm/vmdef.h"
#include "tools/csvadm/node/preflight.h"

#define MEMORY_MAX_MIB (4ull << 20)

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

		if (bridge)
			json_array_append_new(needs->bridges, json_string(bridge));
	}
	csv_vmdef_free(&def);
	return err;
}
