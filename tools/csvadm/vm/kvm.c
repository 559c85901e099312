/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * /dev/kvm proves nothing. Inside another VM it may open although no guest runs, and a paravirtual KVM, which needs no
 * support from the processor, runs only special kernels. So the processor must offer VT-x or AMD-V, and a boot sector
 * must run.
 */
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vm/kvm.h"

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define PROBE_MS 15000 /* generous, because a wrong "no" makes the VM slow for good */
#define SECTOR_BYTES 512
#define DISK_BYTES (1 << 20) /* the BIOS does not boot a disk of less than one cylinder */
#define GUEST_VALUE 0x2a
#define GUEST_EXIT_CODE (GUEST_VALUE << 1 | 1) /* what QEMU's isa-debug-exit makes of it */

static bool processor_can_virtualize(void)
{
	FILE *info = fopen("/proc/cpuinfo", "re");
	char word[64];
	bool found = false;

	while (info && !found && fscanf(info, "%63s", word) == 1)
		found = !strcmp(word, "vmx") || !strcmp(word, "svm");
	if (info)
		fclose(info);
	return found;
}

static bool guest_runs(int disk, struct csv_why *why)
{
	/* mov al, GUEST_VALUE; out 0xf4, al; hlt; and the signature of a boot sector */
	static const uint8_t sector[SECTOR_BYTES] = { 0xb0, GUEST_VALUE, 0xe6, 0xf4, 0xf4, [510] = 0x55, 0xaa };
	struct csv_child qemu = { .timeout_ms = PROBE_MS };
	const char *program = getenv("CSV_QEMU");
	char drive[80];
	/* clang-format off */
	const char *const argv[] = {
		program ? program : "qemu-system-x86_64", "-nodefaults", "-no-user-config", "-no-reboot", "-display", "none",
		"-machine", "q35", "-accel", "kvm", "-m", "16", "-device", "isa-debug-exit,iobase=0xf4", "-drive", drive, NULL
	};
	/* clang-format on */

	snprintf(drive, sizeof(drive), "file=/proc/self/fd/%d,format=raw,if=virtio", disk);
	if (write(disk, sector, sizeof(sector)) != SECTOR_BYTES || ftruncate(disk, DISK_BYTES)) {
		csv_fail(why, CSV_IO, "", "cannot write the test guest");
		return false;
	}
	if (csv_child_run(argv, &qemu, why))
		return false;
	if (qemu.status != GUEST_EXIT_CODE)
		csv_fail(why, CSV_IO, "", "%s", *qemu.last ? qemu.last : "the test guest did not run");
	return qemu.status == GUEST_EXIT_CODE;
}

bool csv_kvm_works(struct csv_why *why)
{
	bool works;
	int disk;

	if (!processor_can_virtualize()) {
		csv_fail(why, CSV_NOTSUP, "", "the processor offers neither VT-x nor AMD-V");
		return false;
	}
	disk = memfd_create("boot", 0); /* QEMU inherits it */
	works = guest_runs(disk, why);
	if (disk >= 0)
		close(disk);
	return works;
}
