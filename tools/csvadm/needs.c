/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of a VM's definition that concerns its node. vm-launch reads, and checks, all of it. */
#include <ini.h>
#include <stdlib.h>
#include <string.h>

#include "lib/number.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/preflight.h"

#define MEMORY_MAX_MIB (4ull << 20)

/* A bare number is MiB, as for vm-launch. */
static bool parse_memory(const char *text, uint64_t *bytes)
{
	uint64_t n;

	if (csv_number(text, 1, MEMORY_MAX_MIB, &n)) {
		*bytes = n << 20;
		return true;
	}
	return csv_parse_size(text, bytes);
}

/* inih's call-back: 0 means that the line is wrong. */
static int on_line(void *arg, const char *section, const char *name, const char *value)
{
	struct csv_vm_needs *n = arg;

	if (!strcmp(section, "vm") && !strcmp(name, "memory"))
		return parse_memory(value, &n->memory);
	if (!strcmp(section, "vm") && !strcmp(name, "accel"))
		n->kvm = !strcmp(value, "kvm");
	else if (!strcmp(section, "vm") && !strcmp(name, "cpu"))
		n->host_cpu = !strncmp(value, "host", 4) || !strncmp(value, "max", 3);
	else if (!strncmp(section, "nic ", 4) && !strcmp(name, "bridge"))
		json_array_append_new(n->bridges, json_string(value));
	return 1;
}

enum csv_err csv_vm_needs(const char *path, struct csv_vm_needs *needs, struct csv_why *why)
{
	int line;

	*needs = (struct csv_vm_needs){ .bridges = json_array() };
	line = ini_parse(path, on_line, needs);
	if (line < 0)
		return csv_fail(why, CSV_NOENT, "give --definition PATH", "%s: cannot be read", path);
	if (line > 0)
		return csv_fail(why, CSV_INVAL, "mend it", "%s, line %d: not understood", path, line);
	return CSV_OK;
}
