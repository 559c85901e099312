/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This node's VMs as facts: "vm MANAGER LEASED NAME" (docs/internals/PROTOCOL.md). */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/host/program.h"
#include "vm/running.h"
#include "lockd/vm/facts.h"
#include "lockd/vm/handoff.h"

struct found {
	char name[NAME_MAX + 1];
	const char *manager;
	bool leased; /* it holds the lease of an image */
};

struct search {
	struct found *vms;
	size_t count;
};

static void add(void *arg, const char *vm, const char *manager)
{
	struct search *s = arg;
	struct found *more = reallocarray(s->vms, s->count + 1, sizeof(*more));

	CSV_ASSERT(more);
	s->vms = more;
	more[s->count] = (struct found){ .manager = manager };
	snprintf(more[s->count++].name, sizeof(more->name), "%s", vm);
}

/* A QEMU that neither manager has started is known by its handles. */
static void on_handle(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	struct search *s = arg;
	size_t i = 0;

	if (h->state != CSV_HANDLE_LEASED && h->state != CSV_HANDLE_PARKED)
		return;
	while (i < s->count && strncmp(s->vms[i].name, h->vm, CSV_VMNAME_MAX) != 0)
		i++;
	if (i == s->count && csv_program_is_qemu((pid_t)h->pid))
		add(s, h->vm, CSV_MANAGER_OTHER);
	if (i < s->count)
		s->vms[i].leased = true;
}

void csv_facts_vms(struct csv_daemon *d, void (*fn)(void *arg, const char *line), void *arg)
{
	struct search s = { 0 };

	csv_running_each(*d->conf.run_dir ? d->conf.run_dir : NULL, add, &s);
	csv_registry_each(d, false, on_handle, &s);
	for (size_t i = 0; i < s.count; i++) {
		const struct found *vm = &s.vms[i];
		char line[32 + 3 * NAME_MAX];
		int length = sprintf(line, "vm %s %s ", vm->manager, vm->leased ? "yes" : "no");

		/* Facts are ASCII, but the name of a domain need not be. */
		for (const unsigned char *at = (const unsigned char *)vm->name; *at; at++)
			length += sprintf(line + length, *at <= ' ' || *at > '~' || *at == '%' ? "%%%02x" : "%c", *at);
		fn(arg, line);
	}
	free(s.vms);
}
