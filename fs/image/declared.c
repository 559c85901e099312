/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A file has no declaration on a directory storage, under the plugin of release 0.3.0, and after swtpm_setup or a
 * rollback has replaced it.  Each function says what counts then.
 */
#include "fs/image/declared.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "csv/attributes.h"
#include "csv/relation.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "lib/text/json.h"
#include "lib/vm/openpath.h"
#include "lib/vm/scope.h"

#define RECORD_MAX 1024 /* a longer one lists the definitions of other managers */

/* A record that cannot be read declares nothing. */
static enum csv_declared read_record(struct csv_freq *r, char guest[CSV_VMNAME_MAX + 1])
{
	json_auto_t *record = NULL;
	char text[RECORD_MAX];
	size_t length;

	if (csv_xattr_get(&r->ctx, r->attr.ref, CSV_XATTR_OWNER, text, sizeof(text), &length) == CSV_OK)
		record = json_loadb(text, length, 0, NULL);
	if ((uint64_t)csv_json_int(record, "inode") != r->attr.ref.ino)
		return CSV_UNDECLARED;
	snprintf(guest, CSV_VMNAME_MAX + 1, "%s", csv_json_text(record, "guest"));
	return csv_declared_role(csv_json_text(record, "role"));
}

static enum csv_declared role_for(struct csv_freq *r, const char *vm)
{
	char guest[CSV_VMNAME_MAX + 1];
	enum csv_declared role = csv_scope_is_vm(vm) ? read_record(r, guest) : CSV_UNDECLARED;

	return role && !strcmp(guest, vm) ? role : CSV_UNDECLARED;
}

/* Without a declaration, only the programs of csv_scope_name() belong to the VM. */
bool declared_name_caller(struct csv_freq *r)
{
	char guest[CSV_VMNAME_MAX + 1], vm[CSV_VMNAME_MAX + 1];

	return read_record(r, guest) && csv_scope_of((pid_t)r->pid, vm) && !strcmp(guest, vm) &&
	       csv_vm_set(r->m->vms, csv_process_of(r->pid), vm) == CSV_OK;
}

/* Proxmox VE runs qemu-storage-daemon in a VM's scope only to export a qcow2 image to swtpm. */
static bool stores_tpm(struct csv_freq *r, const struct csv_handle *h, enum csv_declared role)
{
	if (role)
		return role == CSV_DECLARED_TPM && freq_role(r) != CSV_PROGRAM_QEMU;
	return csv_scope_is_vm(h->vm) && freq_role(r) == CSV_PROGRAM_STORAGE_DAEMON;
}

static bool note_relative(void *arg, const char *name, size_t length)
{
	bool *found = arg;

	*found |= !strcmp(name, CSV_RELATION_PARENT) || !strncmp(name, CSV_RELATION_CHILD, strlen(CSV_RELATION_CHILD));
	return true;
}

/* A disk that Proxmox VE has just allocated is in no chain.  A wrong overlay or backing file is. */
static bool is_in_chain(struct csv_freq *r)
{
	bool found = false;

	return csv_xattr_list(&r->ctx, r->attr.ref, note_relative, &found) != CSV_OK || found;
}

void declared_describe(struct csv_freq *r, struct csv_handle *h)
{
	enum csv_declared role = role_for(r, h->vm);

	h->stores_tpm = h->mapped || (h->writable && stores_tpm(r, h, role));
	h->stranger = !role && csv_scope_is_vm(h->vm) && is_in_chain(r);
}

/* Proxmox VE itself knows the medium only by its name, vm-100-cloudinit.qcow2. */
static bool has_cloudinit_name(struct csv_freq *r, const char *vm, uint32_t reader)
{
	char path[PATH_MAX], start[CSV_VMNAME_MAX + 16];
	int length = snprintf(start, sizeof(start), "vm-%s-cloudinit.", vm + strlen(CSV_SCOPE_PREFIX));
	const char *name;

	csv_open_path(reader, r->attr.ref.ino, 0, r->m->opts.dir, path, sizeof(path));
	name = strrchr(path, '/');
	return !strncmp(name ? name + 1 : path, start, (size_t)length);
}

bool declared_is_cloudinit(struct csv_freq *r, const char *vm, uint32_t reader)
{
	enum csv_declared role = role_for(r, vm);

	return role ? role == CSV_DECLARED_CLOUDINIT : csv_scope_is_vm(vm) && has_cloudinit_name(r, vm, reader);
}
