/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/image/needed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/attributes.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "lib/base/log.h"
#include "lib/lock/lock_use.h"

#define PAUSES 20u   /* of 50 ms: the kernel sends RELEASE only after the VM's process has ended */
#define LISTED_MAX 8 /* VMs of one folder that a rename asks for */

static enum csv_err check(struct csv_freq *r, struct csv_iref folder, const char *attribute)
{
	char value[32 + CSV_VMNAME_MAX], caller[CSV_VMNAME_MAX + 1], *vm;
	size_t len = 0;
	enum csv_err err = csv_xattr_get(&r->ctx, folder, attribute, value, sizeof(value) - 1, &len);

	if (err != CSV_OK)
		return err == CSV_NODATA || err == CSV_RANGE ? CSV_OK : err;
	value[len] = 0;
	if (strtoull(value, &vm, 10) != folder.ino || *vm++ != ' ')
		return CSV_OK;
	csv_vm_of(r->m->vms, r->pid, caller);
	err = strcmp(caller, vm) != 0 ? csv_hold_noqueue(&r->op, csv_res_vm(vm), CSV_EX) : CSV_OK;
	if (err != CSV_BUSY)
		return err;
	if (r->pauses < PAUSES)
		return freq_pause(r);
	csv_warn("inode %" PRIu64 ": process %u may not remove or rename this folder or its file: VM %s needs it",
		 folder.ino, r->pid, vm);
	return CSV_BUSY;
}

enum csv_err needed_check_name(struct csv_freq *r, struct csv_iref folder, const char *name, bool replaced)
{
	char attribute[CSV_NAME_MAX + 1];

	TRY(check(r, folder, CSV_XATTR_NEEDED_ALL));
	if (replaced ||
	    snprintf(attribute, sizeof(attribute), CSV_XATTR_NEEDED_FILE "%s", name) >= (int)sizeof(attribute))
		return CSV_OK;
	return check(r, folder, attribute);
}

struct listed {
	unsigned count;
	char name[LISTED_MAX][CSV_NAME_MAX + 1];
};

static bool note_name(void *arg, const char *name, size_t len)
{
	struct listed *l = arg;

	if (l->count < LISTED_MAX && len >= strlen(CSV_XATTR_NEEDED_ALL) &&
	    !memcmp(name, CSV_XATTR_NEEDED_ALL, strlen(CSV_XATTR_NEEDED_ALL)))
		snprintf(l->name[l->count++], sizeof(l->name[0]), "%.*s", (int)len, name);
	return true;
}

enum csv_err needed_check_folder(struct csv_freq *r, struct csv_iref file)
{
	struct listed l = { 0 };

	TRY(csv_xattr_list(&r->ctx, file, note_name, &l));
	for (unsigned i = 0; i < l.count; i++)
		TRY(check(r, file, l.name[i]));
	return CSV_OK;
}
