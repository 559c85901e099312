/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A file has no declaration on a directory storage, under the plugin of release 0.3.0, and after swtpm_setup or a
 * rollback has replaced it.  Each function says what counts then.
 */
#include "fs/image/declared.h"

#include <stdio.h>
#include <string.h>

#include "csv/attributes.h"
#include "fs/image/relatives.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "lib/vm/openpath.h"
#include "lib/vm/owner_record.h"
#include "lib/vm/scope.h"

#define RECORD_MAX 1024 /* a longer one lists the definitions of other managers */
#define GUEST_KEY "\"guest\""

/* A record that cannot be read declares nothing.  The records of other managers are not parsed. */
static enum csv_declared read_record(struct csv_freq *r, char guest[CSV_VMNAME_MAX + 1])
{
	json_auto_t *record = NULL;
	char text[RECORD_MAX];
	size_t length;

	if (csv_xattr_get(&r->ctx, r->attr.ref, CSV_XATTR_OWNER, text, sizeof(text), &length) != CSV_OK ||
	    !memmem(text, length, GUEST_KEY, strlen(GUEST_KEY)))
		return CSV_UNDECLARED;
	record = csv_owner_record_parse(text, length, r->attr.ref.ino);
	snprintf(guest, CSV_VMNAME_MAX + 1, "%s", csv_json_text(record, "guest"));
	return csv_declared_role(csv_json_text(record, "role"));
}

/* Without a declaration, only the programs of csv_scope_name() belong to the VM. */
bool declared_name_caller(struct csv_freq *r)
{
	char guest[CSV_VMNAME_MAX + 1], vm[CSV_VMNAME_MAX + 1];

	return read_record(r, guest) && csv_scope_of((pid_t)r->pid, vm) && !strcmp(guest, vm) &&
	       csv_vm_set(r->m->vms, csv_process_of(r->pid), vm) == CSV_OK;
}

/* Proxmox VE runs qemu-storage-daemon in a VM's scope only to export a qcow2 image to swtpm. */
static bool stores_tpm(struct csv_freq *r, enum csv_declared role)
{
	if (role)
		return role == CSV_DECLARED_TPM && freq_role(r) != CSV_PROGRAM_QEMU;
	return freq_role(r) == CSV_PROGRAM_STORAGE_DAEMON;
}

/* A disk that Proxmox VE has just allocated is in no chain.  A wrong overlay or backing file is, declared or not. */
static bool is_in_chain(struct csv_freq *r)
{
	struct relation_summary s;

	return relation_summarize(r, r->attr.ref, &s) != CSV_OK || s.is_child || s.is_parent;
}

void declared_describe(struct csv_freq *r, struct csv_handle *h)
{
	char guest[CSV_VMNAME_MAX + 1];
	enum csv_declared role;

	h->stores_tpm = h->mapped;
	if (!csv_scope_is_vm(h->vm))
		return;
	role = read_record(r, guest);
	h->stores_tpm |= h->writable && stores_tpm(r, role);
	h->stranger = (role && strcmp(guest, h->vm) != 0) || is_in_chain(r);
}

/* Proxmox VE itself knows the medium only by its name (drive_is_cloudinit() in qemu-server). */
static bool has_cloudinit_name(struct csv_freq *r, const char *vm, uint32_t reader)
{
	static const char *const formats[] = { "raw", "qcow2", "vmdk" }; /* of a directory storage */
	char path[PATH_MAX], wanted[CSV_VMNAME_MAX + 32];
	const char *name;

	csv_open_path(reader, r->attr.ref.ino, 0, r->m->opts.dir, path, sizeof(path));
	name = strrchr(path, '/');
	for (size_t i = 0; i < sizeof(formats) / sizeof(*formats); i++) {
		snprintf(wanted, sizeof(wanted), "vm-%s-cloudinit.%s", vm + strlen(CSV_SCOPE_PREFIX), formats[i]);
		if (!strcmp(name ? name + 1 : path, wanted))
			return true;
	}
	return false;
}

bool declared_is_cloudinit(struct csv_freq *r, const char *vm, uint32_t reader)
{
	char guest[CSV_VMNAME_MAX + 1];
	enum csv_declared role;

	if (!csv_scope_is_vm(vm))
		return false;
	role = read_record(r, guest);
	return role ? role == CSV_DECLARED_CLOUDINIT && !strcmp(guest, vm) : has_cloudinit_name(r, vm, reader);
}
