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

#include "lib/text/number.h"
#include "lib/text/size.h"
#include "tools/csvadm/vhd/format.h"

/* The limits of a definition. */
#define NAME_LENGTH_MAX (CSV_VMNAME_MAX - 4) /* NAME.log has the same limit as a name */
#define MEMORY_MIN_MIB 16
#define MEMORY_MAX_MIB (4u << 20)
#define CPUS_MAX 255
#define CDROMS_MAX 2
#define DISK_MIN (1ull << 20)
#define DISK_MAX (64ull << 40)
#define SECTOR 512

static enum csv_err parse_memory(struct csv_call *c, uint64_t *mib)
{
	uint64_t bytes;

	if (!csv_number(optarg, 0, UINT64_MAX, mib))
		*mib = csv_size(optarg, &bytes) ? bytes >> 20 : 0;
	if (*mib < MEMORY_MIN_MIB || *mib > MEMORY_MAX_MIB)
		return csv_usage(c, "--memory %.40s is not a size from 16M to 4T, such as 2G", optarg);
	return CSV_OK;
}

static enum csv_err parse_size(struct csv_call *c, struct csv_vm_device *disk)
{
	if (!csv_size(optarg, &disk->size) || disk->size < DISK_MIN || disk->size > DISK_MAX)
		return csv_usage(c, "--size %.40s is not a size from 1M to 64T, such as 20G", optarg);
	disk->size += -disk->size % SECTOR;
	return CSV_OK;
}

static enum csv_err parse_bridge(struct csv_call *c, struct csv_vm_device *nic)
{
	enum csv_err err = csv_check_name(c, "bridge", optarg, IF_NAMESIZE - 1);
	char path[64];

	if (err)
		return err;
	nic->bridge = optarg;
	snprintf(path, sizeof(path), "/sys/class/net/%s/bridge", optarg);
	if (access(path, F_OK))
		return csv_fail(&c->why, CSV_NOENT, "ip link show type bridge lists them",
				"this node has no bridge named %s", optarg);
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

static enum csv_err parse_file(struct csv_call *c, const struct csv_vm_request *r, struct csv_vm_device *device)
{
	bool copied = device->kind == CSV_VM_IMPORTED_DISK;
	struct stat st;

	if (!realpath(device->kind == CSV_VM_ISO || copied ? optarg : csv_format_operand(optarg), device->path) ||
	    stat(device->path, &st))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "cannot open %s: %s", optarg, strerror(errno));
	if (!S_ISREG(st.st_mode) && !(copied && S_ISBLK(st.st_mode)))
		return csv_fail(&c->why, CSV_INVAL, "", "%s is not a regular file", optarg);
	if (!copied && !fits_definition(device->path))
		return csv_fail(&c->why, CSV_INVAL, "rename the file",
				"the path %s contains a double quote or a control character, or is not UTF-8", optarg);
	for (const struct csv_vm_device *other = r->devices; other < device; other++)
		if (!copied && other->kind != CSV_VM_IMPORTED_DISK && !strcmp(other->path, device->path) &&
		    (other->kind != CSV_VM_CHILD_DISK || device->kind != CSV_VM_CHILD_DISK))
			return csv_usage(c, "%s is given twice", optarg);
	return CSV_OK;
}

static enum csv_err add_device(struct csv_call *c, struct csv_vm_request *r, enum csv_vm_device_kind kind)
{
	struct csv_vm_device *device = &r->devices[r->ndevices];

	if (r->ndevices == CSV_VM_DEVICES_MAX)
		return csv_usage(c, "a VM can have at most %d disks and network cards", CSV_VM_DEVICES_MAX);
	r->ndevices++;
	device->kind = kind;
	if (kind == CSV_VM_NIC)
		return parse_bridge(c, device);
	return kind == CSV_VM_NEW_DISK ? parse_size(c, device) : parse_file(c, r, device);
}

static enum csv_err parse_option(struct csv_call *c, struct csv_vm_request *r, int key)
{
	switch (key) {
	case 'd':
		return add_device(c, r, CSV_VM_EXISTING_DISK);
	case 'i':
		return add_device(c, r, CSV_VM_IMPORTED_DISK);
	case 't':
		return add_device(c, r, CSV_VM_CHILD_DISK);
	case 's':
		return add_device(c, r, CSV_VM_NEW_DISK);
	case 'o':
		return add_device(c, r, CSV_VM_ISO);
	case 'b':
		return add_device(c, r, CSV_VM_NIC);
	case 'm':
		return parse_memory(c, &r->memory_mib);
	case 'p':
		return csv_number_option(c, "--cpus", 1, CPUS_MAX, &r->cpus);
	case 'a':
		r->accel = optarg;
		if (strcmp(optarg, "kvm") != 0 && strcmp(optarg, "tcg") != 0)
			return csv_usage(c, "--accel %.40s is neither kvm nor tcg", optarg);
		return CSV_OK;
	case 'v':
		r->volume = optarg;
		return CSV_OK;
	default:
		r->vnc = true;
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
	enum csv_err err = CSV_OK;
	const char *suffix;
	int key;

	*r = (struct csv_vm_request){ .memory_mib = 1024, .cpus = 1 };
	while (!err && (key = csv_next_option(c)) >= 0)
		err = parse_option(c, r, key);
	if (err)
		return err;
	r->name = c->argv[optind];
	suffix = strrchr(r->name, '.');
	err = csv_check_name(c, "VM", r->name, NAME_LENGTH_MAX);
	if (err)
		return err;
	if (!isalnum((unsigned char)*r->name) || (suffix && !strcmp(suffix, ".ini")))
		return csv_usage(c, "the name of a VM must begin with a letter or digit, and must not end in .ini");
	if (count(r, CSV_VM_ISO) > CDROMS_MAX)
		return csv_usage(c, "a VM can have at most %d ISO images", CDROMS_MAX);
	if (count(r, CSV_VM_NIC) == r->ndevices)
		return csv_usage(c,
				 "the VM has nothing to boot from: give --disk, --import, --template, --size or --iso");
	return CSV_OK;
}
