/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/non_disk.h"

#include <stdio.h>
#include <string.h>

#define UNPACK "unpack it and give the disk inside"
#define GIVE_DISKS "give the disks that it names"
#define IMPORT "use csvadm vm import"
#define ANYWHERE SIZE_MAX /* in the first sector */

/* A file is of a kind if it has the signature or the suffix. Either may be NULL. */
static const struct kind {
	const char *title, *advice, *suffix, *signature;
	size_t offset;
} kinds[] = {
	{ "an OVA archive", "unpack it with tar -xf and give the disks inside", ".ova" },
	{ "a tar archive", UNPACK, ".tar", "ustar", 257 },
	{ "a zip archive", UNPACK, NULL, "PK\3\4" },
	{ "a 7-Zip archive", UNPACK, NULL, "7z\xbc\xaf\x27\x1c" },
	{ "a RAR archive", UNPACK, NULL, "Rar!\x1a\7" },
	{ "a Proxmox backup", UNPACK, ".vma" },
	{ "a gzip file", UNPACK, NULL, "\x1f\x8b\x08" },
	{ "a bzip2 file", UNPACK, NULL, "1AY&SY", 4 },
	{ "an xz file", UNPACK, NULL, "\3757zXZ" },
	{ "a zstd file", UNPACK, NULL, "\x28\xb5\x2f\xfd" },
	{ "an LZ4 file", UNPACK, NULL, "\x04\x22\x4d\x18" },
	{ "an lzop file", UNPACK, NULL, "\x89LZO" },
	{ "a Hyper-V configuration", IMPORT, ".vmcx", "\x14\x20\x28\x01" },
	{ "a VMware configuration", GIVE_DISKS, ".vmx", "config.version = \"", ANYWHERE },
	{ "a VMware configuration", GIVE_DISKS, ".vmtx", "virtualHW.version = \"", ANYWHERE },
	{ "an OVF description", GIVE_DISKS, ".ovf" },
	{ "a VirtualBox configuration", GIVE_DISKS, ".vbox" },
	{ "an XML file", GIVE_DISKS, ".xml", "<?xml" },
	{ "a web page", "download the disk again", NULL, "<!DOCTYPE" },
};

static bool is_of_kind(const char *path, const struct csv_format_guess *guess, const struct kind *k)
{
	if (k->suffix && csv_format_has_suffix(path, k->suffix))
		return true;
	if (!k->signature)
		return false;
	if (k->offset == ANYWHERE)
		return memmem(guess->head, sizeof(guess->head), k->signature, strlen(k->signature));
	return !memcmp(guess->head + k->offset, k->signature, strlen(k->signature));
}

enum csv_err csv_vm_refuse_non_disk(const char *path, const struct csv_format_guess *guess, struct csv_why *why)
{
	char hint[sizeof(why->hint)];

	/* A guest can write any of these signatures into its own disk. */
	if (guess->named_raw || guess->named != CSV_VHD_RAW || guess->found != CSV_VHD_RAW || guess->other)
		return CSV_OK;
	for (const struct kind *k = kinds; k < kinds + sizeof(kinds) / sizeof(kinds[0]); k++) {
		if (!is_of_kind(path, guess, k))
			continue;
		snprintf(hint, sizeof(hint), "%s, or rename it to end in .raw if it is a raw disk", k->advice);
		return csv_fail(why, CSV_INVAL, hint, "%.180s is %s, not a disk", path, k->title);
	}
	return CSV_OK;
}
