/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <inttypes.h>
#include <string.h>

#include "lib/vm/view_name.h"
#include "tools/csvadm/vm/print.h"

#define MACHINE "pc-q35-7.2" /* as vm-launch's: with a version, so that every node has the same */
#define FREE_SLOTS 6	     /* for hot-plugging */
#define OWN_SLOTS 3	     /* the USB controller, the agent's controller and the balloon */

static void print_text(FILE *out, const char *text)
{
	for (const unsigned char *c = (const unsigned char *)text; *c; c++)
		fprintf(out, strchr("<>&'\"", *c) ? "&#%d;" : "%c", *c < ' ' ? ' ' : *c);
}

static void print_own_file(FILE *out, const struct csv_vm_request *r, const char *dir, const char *suffix)
{
	print_text(out, dir);
	fprintf(out, "/%s%s", r->name, suffix);
}

static void print_platform(FILE *out, const struct csv_vm_request *r, const char *dir, bool kvm)
{
	fputs("  <os>\n    <type arch='x86_64' machine='" MACHINE "'>hvm</type>\n", out);
	if (r->uefi) {
		fprintf(out, "    <loader readonly='yes' secure='%s' type='pflash'>", r->secure_boot ? "yes" : "no");
		print_own_file(out, r, dir, CSV_VM_FIRMWARE "</loader>\n    <nvram>");
		print_own_file(out, r, dir, CSV_VM_NVRAM "</nvram>\n");
	}
	fprintf(out, "  </os>\n  <features>\n    <acpi/>\n    <apic/>\n%s",
		r->secure_boot ? "    <smm state='on'/>\n" : "");
	if (kvm)
		fputs("    <hyperv>\n"
		      "      <relaxed state='on'/>\n"
		      "      <vapic state='on'/>\n"
		      "      <spinlocks state='on' retries='8191'/>\n"
		      "      <vpindex state='on'/>\n"
		      "      <runtime state='on'/>\n"
		      "      <synic state='on'/>\n"
		      "      <stimer state='on'/>\n"
		      "      <tlbflush state='on'/>\n"
		      "      <ipi state='on'/>\n"
		      "    </hyperv>\n",
		      out);
	fprintf(out, "  </features>\n  <cpu%s>\n", kvm ? " mode='host-model'" : "");
	if (!kvm)
		fputs("    <model>Nehalem</model>\n", out); /* the first with what Windows 11 needs */
	/* The desktop editions of Windows use at most two sockets. */
	fprintf(out, "    <topology sockets='1' cores='%" PRIu64 "' threads='1'/>\n  </cpu>\n", r->cpus);
	fprintf(out, "  <clock offset='localtime'>\n    <timer name='rtc' tickpolicy='catchup'/>\n%s  </clock>\n",
		kvm ? "    <timer name='hypervclock' present='yes'/>\n" : "");
}

/* libvirt wants each place in the boot order only once. */
static unsigned boot_place(const struct csv_vm_request *r, const struct csv_vm_device *drive)
{
	unsigned place = 1;

	for (const struct csv_vm_device *other = r->devices; other < r->devices + r->ndevices; other++) {
		unsigned ours = drive->boot ?: 100u + !csv_vm_is_disk(drive);
		unsigned theirs = other->boot ?: 100u + !csv_vm_is_disk(other);

		place += other->kind != CSV_VM_NIC && (theirs < ours || (theirs == ours && other < drive));
	}
	return place;
}

static void print_drive(FILE *out, const struct csv_vm_request *r, const struct csv_vm_device *drive, unsigned number)
{
	const struct csv_vm_disk_type *type = &drive->type;
	bool is_disk = csv_vm_is_disk(drive), sata = !is_disk || csv_vm_is_sata(r, drive);
	bool has_view = is_disk && !strncmp(type->format, "vhd", 3);

	fprintf(out, "    <disk type='file' device='%s'>\n      <driver name='qemu' type='%s' cache='none'%s%s/>\n",
		is_disk ? "disk" : "cdrom", is_disk && !has_view ? type->format : "raw",
		is_disk ? " discard='unmap' error_policy='stop'" : "", sata ? "" : " io='native' iothread='1'");
	fputs("      <source file='", out);
	print_text(out, drive->path);
	fprintf(out, "%s'/>\n      <target dev='%s%c' bus='%s'/>\n", has_view ? CSV_VIEW_SUFFIX : "",
		sata ? "sd" : "vd", 'a' + number, sata ? "sata" : "virtio");
	if (is_disk)
		fprintf(out, "      <serial>%s</serial>\n", type->serial);
	if (type->physical_sector_size > 512)
		fprintf(out, "      <blockio logical_block_size='%u' physical_block_size='%u'/>\n", type->sector_size,
			type->physical_sector_size);
	fprintf(out, "%s      <boot order='%u'/>\n    </disk>\n",
		!is_disk       ? "      <readonly/>\n"
		: type->shared ? "      <shareable/>\n"
			       : "",
		boot_place(r, drive));
}

/* The socket's name is the UUID, because a VM's name can be too long for it. */
static void print_direct_disk(FILE *out, const struct csv_vm_request *r, const struct csv_vm_device *disk,
			      unsigned number)
{
	char socket[100];

	snprintf(socket, sizeof(socket), "/run/csvfs/direct/%s-vd%c", r->uuid, 'a' + number);
	fprintf(out,
		"    <disk type='vhostuser' device='disk'>\n      <driver name='qemu' type='raw'/>\n"
		"      <source type='unix' path='%s'/>\n      <target dev='vd%c' bus='virtio'/>\n"
		"      <boot order='%u'/>\n    </disk>\n"
		"    <lease>\n      <lockspace>csvfs</lockspace>\n      <key>%s</key>\n      <target path='",
		socket, 'a' + number, boot_place(r, disk), socket);
	print_text(out, disk->path);
	fprintf(out, "%s'/>\n    </lease>\n", strncmp(disk->type.format, "vhd", 3) != 0 ? "" : CSV_VIEW_SUFFIX);
}

static void print_nic(FILE *out, const struct csv_vm_device *nic)
{
	if (nic->bridge)
		fprintf(out, "    <interface type='bridge'>\n      <source bridge='%s'/>\n", nic->bridge);
	else
		fputs("    <interface type='user'>\n      <link state='down'/>\n", out);
	fprintf(
	    out,
	    "      <mac address='%s'/>\n      <model type='e1000e'/>\n      <rom enabled='no'/>\n    </interface>\n",
	    nic->mac);
}

/* A running q35 machine cannot get more PCIe ports, and libvirt by itself leaves only one free. */
static void print_pci_ports(FILE *out, const struct csv_vm_request *r)
{
	unsigned ports = OWN_SLOTS + FREE_SLOTS + (r->ndevices > 6); /* More SATA controllers need a bridge. */

	for (const struct csv_vm_device *d = r->devices; d < r->devices + r->ndevices; d++)
		ports += d->kind == CSV_VM_NIC || (csv_vm_is_disk(d) && !csv_vm_is_sata(r, d));
	fputs("    <controller type='pci' index='0' model='pcie-root'/>\n", out);
	for (unsigned i = 1; i <= ports; i++)
		fprintf(out, "    <controller type='pci' index='%u' model='pcie-root-port'/>\n", i);
}

void csv_vm_print_domain(FILE *out, const struct csv_vm_request *r, const char *dir)
{
	bool kvm = !strcmp(r->accel, "kvm");
	unsigned drives = 0;

	static_assert(CSV_VM_DEVICES_MAX <= 26, "each drive is named by one letter");
	fprintf(out, "<domain type='%s'>\n  <name>%s</name>\n  <title>", kvm ? "kvm" : "qemu", r->name);
	print_text(out, r->title);
	fprintf(out,
		"</title>\n  <uuid>%s</uuid>\n  <genid/>\n  <memory unit='MiB'>%" PRIu64 "</memory>\n  <vcpu>%" PRIu64
		"</vcpu>\n  <iothreads>1</iothreads>\n",
		r->uuid, r->memory_mib, r->cpus);
	if (r->direct)
		fputs(
		    "  <memoryBacking>\n    <source type='memfd'/>\n    <access mode='shared'/>\n  </memoryBacking>\n",
		    out);
	print_platform(out, r, dir, kvm);
	fputs("  <devices>\n", out);
	for (const struct csv_vm_device *device = r->devices; device < r->devices + r->ndevices; device++) {
		if (device->kind == CSV_VM_NIC)
			print_nic(out, device);
		else if (r->direct && csv_vm_is_disk(device))
			print_direct_disk(out, r, device, drives++);
		else
			print_drive(out, r, device, drives++);
	}
	print_pci_ports(out, r);
	if (r->tpm)
		fputs("    <tpm model='tpm-crb'>\n      <backend type='emulator' version='2.0'/>\n    </tpm>\n", out);
	fputs("    <serial type='pty'/>\n"
	      "    <channel type='unix'>\n      <target type='virtio' name='org.qemu.guest_agent.0'/>\n    </channel>\n"
	      "    <input type='tablet' bus='usb'/>\n"
	      "    <graphics type='vnc'>\n      <listen type='socket'/>\n    </graphics>\n"
	      "    <video>\n      <model type='vga'/>\n    </video>\n"
	      "    <memballoon model='virtio'/>\n"
	      "  </devices>\n</domain>\n",
	      out);
}
