/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <inttypes.h>
#include <string.h>

#include "tools/csvadm/vm/print.h"

#define PCI_SLOTS 30 /* vm/launch/definition.py */

/* Paths are relative, because the volume may have another mount point on other nodes. */
static void print_path(FILE *out, const char *dir, const char *path)
{
	size_t common = 0;
	bool quoted;

	for (size_t i = 0; dir[i] == path[i] || (!dir[i] && path[i] == '/'); i++) {
		if (path[i] == '/')
			common = i;
		if (!dir[i])
			break;
	}
	path += common + 1;
	quoted = strpbrk(path, " #;'\"");
	fprintf(out, "path = %s", quoted ? "\"" : "");
	for (const char *at = dir + common; (at = strchr(at, '/')); at++)
		fputs("../", out);
	fprintf(out, "%s%s\n", path, quoted ? "\"" : "");
}

static void print_disk(FILE *out, const struct csv_vm_request *r, const struct csv_vm_device *disk)
{
	if (disk->type.size)
		fprintf(out, "size = %" PRIu64 "\n", disk->type.size);
	if (disk->type.shared)
		fputs("shared = yes\n", out);
	if (csv_vm_is_sata(r, disk))
		fputs("bus = sata\n", out);
	if (r->direct)
		fputs("io = direct\n", out);
	if (*r->uuid)
		fprintf(out, "serial = %s\n", disk->type.serial);
	if (*r->uuid && disk->type.physical_sector_size > 512)
		fprintf(out, "physical_sector_size = %u\n", disk->type.physical_sector_size);
}

static void print_nic(FILE *out, const struct csv_vm_request *r, const struct csv_vm_device *nic)
{
	if (nic->bridge)
		fprintf(out, "bridge = %s\n", nic->bridge);
	else
		fputs("connected = no\n", out);
	fprintf(out, "mac = %s\n%s", nic->mac, r->from_hyperv ? "model = e1000e\n" : "");
}

void csv_vm_print_definition(FILE *out, const struct csv_vm_request *r, const char *dir)
{
	unsigned disks = 0, cdroms = 0, nics = 0;

	fprintf(out, "[vm]\nname = %s\nmemory = %" PRIu64 "M\ncpus = %" PRIu64 "\naccel = %s\n%s", r->name,
		r->memory_mib, r->cpus, r->accel, r->vnc ? "display = vnc\n" : "");
	if (*r->uuid)
		fprintf(out, "uuid = %s\ngeneration_id = yes\n", r->uuid);
	if (*r->uuid && r->ndevices + 2 * r->vnc < PCI_SLOTS)
		fputs("agent = yes\n", out);
	if (r->from_hyperv)
		fputs("clock = local\nhyperv = yes\n", out);
	for (const struct csv_vm_device *device = r->devices; device < r->devices + r->ndevices; device++) {
		if (device->kind == CSV_VM_NIC) {
			fprintf(out, "\n[nic %u]\n", nics++);
			print_nic(out, r, device);
			continue;
		}
		if (device->kind == CSV_VM_ISO)
			fprintf(out, "\n[cdrom %u]\n", cdroms++);
		else
			fprintf(out, "\n[disk %u]\nformat = %s\n", disks++, device->type.format);
		print_path(out, dir, device->path);
		if (csv_vm_is_disk(device))
			print_disk(out, r, device);
		if (device->boot)
			fprintf(out, "boot = %u\n", device->boot);
	}
	if (r->uefi)
		fprintf(out, "\n[uefi]\ncode = %s" CSV_VM_FIRMWARE "\nnvram = %s" CSV_VM_NVRAM "\n%s", r->name, r->name,
			r->secure_boot ? "secure_boot = yes\n" : "");
	if (r->tpm)
		fprintf(out, "\n[tpm]\nstate = %s" CSV_VM_TPM_STATE "\n", r->name);
	fprintf(out, "\n[serial]\nlog = %s.log\n", r->name);
}
