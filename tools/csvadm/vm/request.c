/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/request.h"

#include <ctype.h>
#include <errno.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/text/number.h"
#include "lib/text/size.h"
#include "tools/csvadm/vhd/format.h"

/* The limits of a definition. */
#define NAME_LENGTH_MAX (CSV_VMNAME_MAX - 4) /* NAME.log has the same limit as a name */
#define CDROMS_MAX 2
#define DISK_MIN (1ull << 20)
#define DISK_MAX (64ull << 40)
#define SECTOR 512

static enum csv_err parse_memory(struct csv_call *c, const char *text, uint64_t *mib)
{
	uint64_t bytes;

	if (!csv_number(text, 0, UINT64_MAX, mib))
		*mib = csv_size(text, &bytes) ? bytes >> 20 : 0;
	if (*mib < CSV_VM_MEMORY_MIN_MIB || *mib > CSV_VM_MEMORY_MAX_MIB)
		return csv_usage(c, "--memory %.40s is not a size from 16M to 4T, such as 2G", text);
	return CSV_OK;
}

static enum csv_err parse_size(struct csv_call *c, struct csv_vm_device *disk, const char *value)
{
	if (!csv_size(value, &disk->size) || disk->size < DISK_MIN || disk->size > DISK_MAX)
		return csv_usage(c, "--size %.40s is not a size from 1M to 64T, such as 20G", value);
	disk->size += -disk->size % SECTOR;
	return CSV_OK;
}

static enum csv_err parse_bridge(struct csv_call *c, struct csv_vm_device *nic, const char *value)
{
	enum csv_err err = csv_check_name(c, "bridge", value, IF_NAMESIZE - 1);
	char path[64];

	if (err)
		return err;
	nic->bridge = value;
	snprintf(path, sizeof(path), "/sys/class/net/%s/bridge", value);
	if (access(path, F_OK))
		return csv_fail(&c->why, CSV_NOENT, "ip link show type bridge lists them",
				"this node has no bridge named %s", value);
	return CSV_OK;
}

/* A definition is UTF-8 text with one value on each line. */
static bool fits_definition(const char *path)
{
	json_t *text = json_string(path);
	bool fits = text;

	json_decref(text);
	for (; *path; path++)
		fits &= !iscntrl((unsigned char)*path) && *path != '"';
	return fits;
}

static enum csv_err parse_file(struct csv_call *c, const struct csv_vm_request *r, struct csv_vm_device *device,
			       const char *value)
{
	bool copied = device->kind == CSV_VM_IMPORTED_DISK;
	struct stat st;

	if (!realpath(device->kind == CSV_VM_ISO || copied ? value : csv_format_operand(value), device->path) ||
	    stat(device->path, &st))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "cannot open %s: %s", value, strerror(errno));
	if (!S_ISREG(st.st_mode) && !(copied && S_ISBLK(st.st_mode)))
		return csv_fail(&c->why, CSV_INVAL, "", "%s is not a regular file", value);
	if (!copied && !fits_definition(device->path))
		return csv_fail(&c->why, CSV_INVAL, "rename the file",
				"the path %s contains a double quote or a control character, or is not UTF-8", value);
	for (const struct csv_vm_device *other = r->devices; other < device; other++)
		if (!copied && other->kind != CSV_VM_IMPORTED_DISK && !strcmp(other->path, device->path) &&
		    (other->kind != CSV_VM_CHILD_DISK || device->kind != CSV_VM_CHILD_DISK))
			return csv_usage(c, "%s is given twice", value);
	return CSV_OK;
}

enum csv_err csv_vm_request_add(struct csv_call *c, struct csv_vm_request *r, enum csv_vm_device_kind kind,
				const char *value)
{
	struct csv_vm_device *device = &r->devices[r->ndevices];

	if (r->ndevices == CSV_VM_DEVICES_MAX)
		return csv_usage(c, "a VM can have at most %d disks and network cards", CSV_VM_DEVICES_MAX);
	r->ndevices++;
	device->kind = kind;
	if (kind == CSV_VM_NIC)
		return value ? parse_bridge(c, device, value) : CSV_OK;
	return kind == CSV_VM_NEW_DISK ? parse_size(c, device, value) : parse_file(c, r, device, value);
}

enum csv_err csv_vm_request_accel(struct csv_call *c, struct csv_vm_request *r, const char *accel)
{
	r->accel = accel;
	if (strcmp(accel, "kvm") != 0 && strcmp(accel, "tcg") != 0)
		return csv_usage(c, "--accel %.40s is neither kvm nor tcg", accel);
	return CSV_OK;
}

enum csv_err csv_vm_request_check_name(struct csv_call *c, const char *name)
{
	const char *suffix = strrchr(name, '.');
	enum csv_err err = csv_check_name(c, "VM", name, NAME_LENGTH_MAX);

	if (!err && (!isalnum((unsigned char)*name) || (suffix && !strcmp(suffix, ".ini"))))
		return csv_usage(c, "the name of a VM must begin with a letter or digit, and must not end in .ini");
	return err;
}

static enum csv_err parse_option(struct csv_call *c, struct csv_vm_request *r, const struct csv_given *g)
{
	switch (g->option->key) {
	case 'd':
		return csv_vm_request_add(c, r, CSV_VM_EXISTING_DISK, g->value);
	case 'i':
		return csv_vm_request_add(c, r, CSV_VM_IMPORTED_DISK, g->value);
	case 't':
		return csv_vm_request_add(c, r, CSV_VM_CHILD_DISK, g->value);
	case 's':
		return csv_vm_request_add(c, r, CSV_VM_NEW_DISK, g->value);
	case 'o':
		return csv_vm_request_add(c, r, CSV_VM_ISO, g->value);
	case 'b':
		return csv_vm_request_add(c, r, CSV_VM_NIC, g->value);
	case 'm':
		return parse_memory(c, g->value, &r->memory_mib);
	case 'p':
		return csv_given_number(c, g, 1, CSV_VM_CPUS_MAX, &r->cpus);
	case 'a':
		return csv_vm_request_accel(c, r, g->value);
	default:
		return CSV_OK;
	}
}

static unsigned count(const struct csv_vm_request *r, enum csv_vm_device_kind kind)
{
	unsigned found = 0;

	for (unsigned i = 0; i < r->ndevices; i++)
		found += r->devices[i].kind == kind;
	return found;
}

enum csv_err csv_vm_request_parse(struct csv_call *c, struct csv_vm_request *r)
{
	*r = (struct csv_vm_request){ .name = c->argv[1], .memory_mib = 1024, .cpus = 1 };
	r->volume = csv_value(c, "--volume");
	r->secure_boot = csv_flag(c, "--secure-boot");
	r->uefi = csv_flag(c, "--uefi") || r->secure_boot;
	r->tpm = csv_flag(c, "--tpm");
	r->direct = csv_flag(c, "--direct");
	r->vnc = csv_flag(c, "--vnc");
	csv_given_each(c, g)
		TRY(parse_option(c, r, g));
	TRY(csv_vm_request_check_name(c, r->name));
	if (count(r, CSV_VM_ISO) > CDROMS_MAX)
		return csv_usage(c, "a VM can have at most %d ISO images", CDROMS_MAX);
	if (count(r, CSV_VM_NIC) == r->ndevices)
		return csv_usage(c,
				 "the VM has nothing to boot from: give --disk, --import, --template, --size or --iso");
	return CSV_OK;
}
