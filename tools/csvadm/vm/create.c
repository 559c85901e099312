/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vm create. Every file is created exclusively, and the definition gets its name last. If a step fails, the
 * files that this run has created are removed, and no others.
 */
#include "tools/csvadm/vm/create.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uuid/uuid.h>

#include "lib/base/files.h"
#include "lib/base/hex.h"
#include "lib/base/reserve.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "tools/csvadm/vm/firmware.h"
#include "tools/csvadm/vm/print.h"
#include "vm/owner.h"
#include "vm/running.h"
#include "tools/csvadm/volume/onvolume.h"
#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vm/claim.h"
#include "tools/csvadm/vm/copies.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/disk.h"
#include "tools/csvadm/vm/inventory.h"
#include "tools/csvadm/vm/kvm.h"
#include "tools/csvadm/vm/target.h"
#include "tools/csvadm/node/older.h"

struct creation {
	struct csv_call *c;
	struct csv_vm_request *request;
	char volume[PATH_MAX], dir[PATH_MAX], definition[PATH_MAX];
	struct csv_firmware firmware;
	char *created[CSV_VM_DEVICES_MAX + 6]; /* the disks, three directories, two files of UEFI and the draft */
	unsigned ncreated;
	int file;	 /* O_PATH descriptor of the newest file, or -1 */
	char handle[32]; /* its name in /proc */
};

static enum csv_err fail_errno(struct creation *n, const char *action, const char *path)
{
	const char *hint = errno == EEXIST   ? "move it away, or choose another name for the VM"
			   : errno == ENOSPC ? "free some space, or choose a smaller size"
					     : "";

	return csv_fail(&n->c->why, csv_err_from_errno(errno), hint, "cannot %s %s: %s", action, path, strerror(errno));
}

/* ---- checks before anything is created ---- */

static bool lies_on(const char *path, const char *volume)
{
	struct stat file, root;

	return csv_path_is_below(path, volume) && !stat(path, &file) && !stat(volume, &root) &&
	       file.st_dev == root.st_dev;
}

static bool must_be_on_volume(const struct csv_vm_device *device)
{
	return device->kind == CSV_VM_EXISTING_DISK || device->kind == CSV_VM_CHILD_DISK || device->kind == CSV_VM_ISO;
}

/* It is the volume of --volume, or that of the first disk or ISO that is used in place, or the only one. */
static enum csv_err choose_volume(struct creation *n, const struct csv_inventory *inv)
{
	const struct csv_vm_request *r = n->request;
	size_t count = json_array_size(inv->volumes);
	char named[512], inside[PATH_MAX] = "";
	struct csv_call *c = n->c;

	if (r->volume) {
		enum csv_err err = csv_volume_place(c, r->volume, named);

		if (err)
			return err;
		if (!realpath(named, inside))
			return fail_errno(n, "open", named);
	}
	for (unsigned i = 0; i < r->ndevices && !*inside; i++)
		if (must_be_on_volume(&r->devices[i]))
			memcpy(inside, r->devices[i].path, sizeof(inside));
	for (size_t i = 0; i < count; i++) {
		const char *dir = csv_json_text(json_array_get(inv->volumes, i), "dir");

		if (lies_on(inside, dir) || (!r->volume && count == 1 && !json_array_size(inv->offline)))
			snprintf(n->volume, sizeof(n->volume), "%s", dir);
	}
	if (*n->volume)
		return CSV_OK;
	if (!count)
		return csv_fail(&c->why, CSV_NOENT, "see csvadm status", "no volume is online on this node");
	if (*inside)
		return csv_fail(&c->why, CSV_INVAL,
				r->from_hyperv ? "copy the VM's files to one of those that csvadm volume list shows"
					       : "csvadm volume list shows the volumes",
				"%s is not on a volume that is online", inside);
	return csv_fail(&c->why, CSV_USAGE, "choose one with --volume", "this node has several volumes");
}

/* A stopped VM on a snapshot yields its name to a new one on the original.  The first check knows no volume yet. */
static const json_t *find_namesake(const struct creation *n, const struct csv_inventory *inv)
{
	const json_t *row;
	size_t i;

	json_array_foreach(inv->vms, i, row)
	{
		const char *original = csv_copies_original(inv, csv_json_text(row, "definition"));

		if (csv_vm_is_active(row) || !original || (*n->volume && strcmp(original, n->volume) != 0))
			return row;
	}
	return NULL;
}

static const char *rename_hint(const struct csv_vm_request *r)
{
	return r->from_hyperv ? "choose another name with --name" : "choose another name";
}

static enum csv_err check_name_is_free(struct creation *n, const struct csv_inventory *inv)
{
	const json_t *row = find_namesake(n, inv);
	const char *name = n->request->name;

	if (!row)
		return CSV_OK;
	if (*csv_json_text(row, "definition"))
		return csv_fail(&n->c->why, CSV_EXIST, rename_hint(n->request), "%s is already defined in %s", name,
				csv_json_text(row, "definition"));
	return csv_fail(&n->c->why, CSV_EXIST, rename_hint(n->request), "a VM named %s already runs on %s", name,
			csv_json_text(row, "node"));
}

static const char *copy_hint(const struct csv_vm_request *r, const struct csv_vm_device *device)
{
	if (r->from_hyperv)
		return "copy all of the VM's disks and CDs to one volume, and give their places with --map";
	return device->kind == CSV_VM_EXISTING_DISK ? "use --import to copy it there" : "copy it there first";
}

static enum csv_err refuse_parent(struct creation *n, const char *path)
{
	enum csv_err err = csv_children_refuse_vm(n->c, path);

	if (err == CSV_BUSY && n->request->from_hyperv)
		snprintf(n->c->why.hint, sizeof(n->c->why.hint),
			 "give the one that the VM ran on with --map; csvadm vhd info --children lists them");
	return err;
}

static enum csv_err check_device(struct creation *n, struct csv_vm_device *device)
{
	enum csv_err err;

	if (!must_be_on_volume(device))
		return CSV_OK;
	if (!lies_on(device->path, n->volume))
		return csv_fail(&n->c->why, CSV_INVAL, copy_hint(n->request, device), "%s is not on the VM's volume %s",
				device->path, n->volume);
	if (device->kind == CSV_VM_ISO)
		return CSV_OK;
	err = csv_vm_disk_examine(device->path, n->request->from_hyperv, &device->type, &n->c->why);
	if (err)
		return err;
	if (n->request->direct &&
	    (device->type.shared || !strcmp(device->type.format, "qcow2") || !strcmp(device->type.format, "lun")))
		return csv_fail(&n->c->why, CSV_INVAL, "leave out --direct, or convert a qcow2 image with qemu-img",
				"%s cannot be a direct disk, because it is a qcow2 image, a shared disk or a LUN",
				device->path);
	if (!strncmp(device->type.format, "vhd", 3))
		return device->kind == CSV_VM_CHILD_DISK ? CSV_OK : refuse_parent(n, device->path);
	if (device->kind == CSV_VM_CHILD_DISK)
		return csv_fail(&n->c->why, CSV_INVAL, "make one of it with csvadm vhd convert, or use --import",
				"the template %s is not a VHD or VHDX", device->path);
	return CSV_OK;
}

static enum csv_err check(struct creation *n)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read(n->c, n->request->name, &inv);

	if (!err)
		err = check_name_is_free(n, &inv);
	if (!err)
		err = choose_volume(n, &inv);
	csv_inventory_free(&inv);
	for (unsigned i = 0; !err && i < n->request->ndevices; i++)
		err = check_device(n, &n->request->devices[i]);
	if (!err && n->request->check)
		err = n->request->check(n->request->check_arg, n->volume);
	if (!err && n->request->uefi)
		err = csv_firmware_find(n->request->secure_boot, &n->firmware, &n->c->why);
	return err;
}

static const char *choose_accel(struct csv_call *c)
{
	struct csv_why why;

	csv_why_init(&why);
	if (csv_kvm_works(&why))
		return "kvm";
	csv_warning(c, "the VM will be emulated, which is slow, because KVM does not work here: %s", why.text);
	return "tcg";
}

static void choose_identity(struct csv_call *c, struct csv_vm_request *r)
{
	char older[CSV_NODENAME_MAX + 1] = "";
	uuid_t random;

	/* An older vm-launch refuses the keys that came with release 0.3.0. */
	if (!r->for_libvirt)
		csv_find_older_node(c, false, older);
	if (*older && (r->from_hyperv || r->secure_boot))
		csv_warning(c, "the VM cannot run on %s until that node has been upgraded", older);
	uuid_generate_random(random);
	if (!*r->uuid && (!*older || r->from_hyperv || r->secure_boot))
		uuid_unparse_lower(random, r->uuid);
	for (struct csv_vm_device *device = r->devices; device < r->devices + r->ndevices; device++) {
		uuid_generate_random(random);
		if (device->kind == CSV_VM_NIC && !*device->mac)
			snprintf(device->mac, sizeof(device->mac), "52:54:%02x:%02x:%02x:%02x", random[0], random[1],
				 random[2], random[3]);
		/* The children of a template are different disks. */
		if (device->kind != CSV_VM_EXISTING_DISK || !*device->type.serial)
			csv_hex(device->type.serial, random, sizeof(device->type.serial) / 2);
	}
}

/* ---- new files ---- */

static void note_created(struct creation *n, const char *path)
{
	n->created[n->ncreated++] = strdup(path);
}

/* Enters the directory `name` below n->dir. */
static enum csv_err make_directory(struct creation *n, const char *name)
{
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s/%s", n->dir, name) >= PATH_MAX - 2 * NAME_MAX)
		return csv_fail(&n->c->why, CSV_NAMETOOLONG, "", "the path of the volume is too long");
	if (!mkdir(path, 0755))
		note_created(n, path);
	else if (errno != EEXIST)
		return fail_errno(n, "create", path);
	if (!realpath(path, n->dir))
		return fail_errno(n, "open", path);
	if (!lies_on(n->dir, n->volume))
		return csv_fail(&n->c->why, CSV_INVAL, "remove that link", "%s leads outside the volume", path);
	return CSV_OK;
}

/*
 * Creates the empty file NAME<suffix> in the VM's directory. It is not opened for writing, because the lease of an
 * image outlasts close(2) by a moment and would keep qemu-img out. All writes go through n->handle, so whoever else can
 * write the directory cannot redirect them.
 */
static enum csv_err make_file(struct creation *n, const char *suffix, mode_t mode, char path[PATH_MAX])
{
	struct stat st;

	errno = ENAMETOOLONG;
	if (snprintf(path, PATH_MAX, "%s/%s%s", n->dir, n->request->name, suffix) >= PATH_MAX ||
	    mknod(path, S_IFREG | mode, 0))
		return fail_errno(n, "create", path);
	if (n->file >= 0)
		close(n->file);
	n->file = open(path, O_PATH | O_NOFOLLOW); /* qemu-img inherits it */
	if (n->file < 0 || fstat(n->file, &st) || !S_ISREG(st.st_mode) || st.st_size || st.st_nlink != 1)
		return csv_fail(&n->c->why, CSV_BUSY, "", "another program has replaced %s", path);
	snprintf(n->handle, sizeof(n->handle), "/proc/self/fd/%d", n->file);
	note_created(n, path);
	return CSV_OK;
}

static enum csv_err make_disk(struct creation *n, struct csv_vm_device *disk, unsigned number)
{
	bool import = disk->kind == CSV_VM_IMPORTED_DISK;
	char source[PATH_MAX], suffix[32];
	enum csv_err err;
	int fd;

	memcpy(source, disk->path, sizeof(source));
	if (disk->kind != CSV_VM_CHILD_DISK)
		disk->type.format = import && !n->request->direct ? "qcow2" : "raw";
	snprintf(suffix, sizeof(suffix), "-disk%u.%s", number, disk->type.format);
	err = make_file(n, suffix, 0600, disk->path);
	if (err)
		return err;
	if (import)
		return csv_vm_disk_import(n->c, source, n->handle, disk->path, disk->type.format);
	if (disk->kind == CSV_VM_CHILD_DISK)
		return csv_vm_disk_derive(n->c, source, n->handle, disk->path);
	fd = open(n->handle, O_WRONLY | O_CLOEXEC);
	if (fd < 0 || csv_reserve(fd, 0, 0, disk->size) || fsync(fd))
		err = fail_errno(n, "allocate", disk->path);
	if (fd >= 0)
		close(fd);
	return err;
}

/* Each VM has its own copy of the code too, because a guest can migrate only between equal firmware. */
static enum csv_err copy_firmware(struct creation *n, const char *source, const char *suffix, mode_t mode)
{
	char path[PATH_MAX];
	enum csv_err err = make_file(n, suffix, mode, path);
	int from, to;
	ssize_t sent = -1;

	if (err)
		return err;
	from = open(source, O_RDONLY | O_CLOEXEC);
	to = from < 0 ? -1 : open(n->handle, O_WRONLY | O_CLOEXEC);
	while (to >= 0 && (sent = sendfile(to, from, NULL, 1 << 30)) > 0)
		continue;
	if (sent || fchmod(to, mode) || fsync(to))
		err = fail_errno(n, "copy the firmware to", path);
	if (from >= 0)
		close(from);
	if (to >= 0)
		close(to);
	return err;
}

static enum csv_err make_platform(struct creation *n)
{
	const struct csv_vm_request *r = n->request;
	enum csv_err err = r->uefi ? copy_firmware(n, n->firmware.code, CSV_VM_FIRMWARE, 0644) : CSV_OK;
	char path[PATH_MAX + NAME_MAX];

	if (!err && r->uefi)
		err = copy_firmware(n, n->firmware.variables, CSV_VM_NVRAM, 0600);
	if (err || !r->tpm || r->for_libvirt) /* libvirt chooses the place of a TPM's state */
		return err;
	snprintf(path, sizeof(path), "%s/%.64s" CSV_VM_TPM_STATE, n->dir, r->name);
	if (mkdir(path, 0700))
		return fail_errno(n, "create", path);
	note_created(n, path);
	return CSV_OK;
}

/* ---- the definition ---- */

static const char *suffix_of(const struct csv_vm_request *r)
{
	return r->for_libvirt ? ".xml" : ".ini";
}

static enum csv_err write_draft(struct creation *n, char draft[PATH_MAX])
{
	char suffix[32];
	enum csv_err err;
	FILE *out;

	snprintf(suffix, sizeof(suffix), "%s.%d", suffix_of(n->request), (int)getpid());
	err = make_file(n, suffix, 0644, draft);
	if (err)
		return err;
	out = fopen(n->handle, "r+e");
	if (!out)
		return fail_errno(n, "write", draft);
	(n->request->for_libvirt ? csv_vm_print_domain : csv_vm_print_definition)(out, n->request, n->dir);
	if (fflush(out) || fsync(fileno(out)))
		err = fail_errno(n, "write", draft);
	fclose(out);
	return err;
}

static enum csv_err publish(struct creation *n, const char *draft)
{
	snprintf(n->definition, sizeof(n->definition), "%.*s", (int)(strrchr(draft, '.') - draft), draft);
	if (*csv_mind_signals())
		return csv_fail(&n->c->why, CSV_INTR, "", "the command was interrupted, and no VM was created");
	if (renameat2(AT_FDCWD, draft, AT_FDCWD, n->definition, RENAME_NOREPLACE))
		return fail_errno(n, "create", n->definition);
	/* Another node may start the VM from now on, so its disks must stay. */
	while (n->ncreated)
		free(n->created[--n->ncreated]);
	return csv_sync_dir(n->dir) ? CSV_OK : fail_errno(n, "sync", n->dir);
}

/* The VM exists by now, so a failed run leaves no record on a disk of the administrator's. */
static void record_owner(const char *definition)
{
	struct csv_vm vm;

	if (!csv_vm_resolve(definition, 0, &vm, NULL))
		csv_vm_record_owner(&vm);
	csv_vm_free(&vm);
}

/* Another command may have made the VM since check(). */
static enum csv_err claim_name(struct creation *n, int *lock)
{
	struct csv_inventory inv;
	enum csv_err err = csv_vm_claim(n->c, n->dir, n->request->name, lock);

	if (err)
		return err;
	err = csv_inventory_read(n->c, n->request->name, &inv);
	if (!err)
		err = check_name_is_free(n, &inv);
	csv_inventory_free(&inv);
	return err;
}

static enum csv_err create(struct creation *n)
{
	struct csv_vm_request *r = n->request;
	char draft[PATH_MAX];
	unsigned disks = 0;
	int lock = -1;
	enum csv_err err;

	csv_mind_signals();
	memcpy(n->dir, n->volume, sizeof(n->dir));
	err = make_directory(n, CSV_VM_DIRECTORY);
	if (!err)
		err = make_directory(n, r->name);
	if (!err)
		err = claim_name(n, &lock);
	for (struct csv_vm_device *device = r->devices; !err && device < r->devices + r->ndevices; device++) {
		if (device->kind == CSV_VM_NEW_DISK || device->kind == CSV_VM_IMPORTED_DISK ||
		    device->kind == CSV_VM_CHILD_DISK)
			err = make_disk(n, device, disks);
		disks += csv_vm_is_disk(device);
	}
	if (!err)
		err = make_platform(n);
	if (!err)
		err = write_draft(n, draft);
	if (!err)
		err = publish(n, draft);
	if (!err && !r->for_libvirt)
		record_owner(n->definition);
	csv_vm_unclaim(n->dir, lock);
	if (n->file >= 0)
		close(n->file);
	while (n->ncreated) {
		char *path = n->created[--n->ncreated];

		if (path && remove(path) && errno != ENOTEMPTY)
			csv_warning(n->c, "cannot remove %s: %s", path, strerror(errno));
		free(path);
	}
	return err;
}

enum csv_err csv_vm_create(struct csv_call *c, struct csv_vm_request *request, bool dry_run, char definition[PATH_MAX])
{
	struct creation n = { .c = c, .request = request, .file = -1 };
	enum csv_err err = check(&n);
	struct stat st;

	if (err)
		return err;
	snprintf(definition, PATH_MAX, "%.3000s/" CSV_VM_DIRECTORY "/%s/%s%s", n.volume, request->name, request->name,
		 suffix_of(request));
	if (dry_run && !lstat(definition, &st))
		return csv_fail(&c->why, CSV_EXIST, rename_hint(request), "%s exists", definition);
	if (!request->accel)
		request->accel = choose_accel(c);
	choose_identity(c, request);
	if (!dry_run && !(err = create(&n)))
		memcpy(definition, n.definition, PATH_MAX);
	return err;
}

enum csv_err csv_cmd_vm_create(struct csv_call *c)
{
	struct csv_vm_request request;
	enum csv_err err = csv_vm_request_parse(c, &request);
	char definition[PATH_MAX];

	if (!err)
		err = csv_vm_need_root(c);
	if (!err)
		err = csv_vm_create(c, &request, false, definition);
	if (err)
		return err;
	c->result = csv_vm_row(request.name, "stopped", NULL, CSV_MANAGER_LAUNCH, definition);
	return csv_vm_describe(definition, c->result, &c->why);
}
