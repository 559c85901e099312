/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/resize.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "csv/disk.h"
#include "lib/vm/image.h"
#include "lib/vm/vmfile.h"
#include "lib/vm/helpers.h"
#include "vm/running.h"
#include "migrate/qemu/layout.h"
#include "tools/csvadm/vm/qemu.h"

#define RESIZE_MS 600000 /* a fixed disk reserves its new space */

bool csv_vm_of_disk(struct csv_call *c, const char *path, struct csv_vm_target *vm)
{
	struct csv_ioctl_image image;
	struct csv_call quiet = *c;

	if (csv_image_ask(path, CSV_IMAGE_INFO, &image, NULL) || image.lease_mode != CSV_LEASE_EXCLUSIVE ||
	    !image.lease_alive)
		return false;
	memset(vm, 0, sizeof(*vm));
	snprintf(vm->name, sizeof(vm->name), "%.63s", image.lease_vm);
	return !csv_vm_locate(&quiet, vm) && *vm->node;
}

static enum csv_err check_reachable(struct csv_call *c, const struct csv_vm_target *vm, bool direct, uint64_t size)
{
	char hint[sizeof(c->why.hint)] = "run this command on that node";

	if (!direct && !strcmp(vm->manager, CSV_MANAGER_LIBVIRT))
		snprintf(hint, sizeof(hint), "on that node, run virsh blockresize DOMAIN DEVICE %" PRIu64 "B%s", size,
			 vm->here ? "; virsh domblklist shows the device" : ", or this command for a direct disk");
	else if (!direct && strcmp(vm->manager, CSV_MANAGER_LAUNCH) != 0)
		snprintf(hint, sizeof(hint), "stop that first, or send block_resize to its monitor");
	else if (!strcmp(vm->state, "migrating"))
		snprintf(hint, sizeof(hint), "wait until its migration has ended");
	else if (vm->here)
		return csv_vm_need_root(c);
	return csv_fail(&c->why, CSV_BUSY, hint, "the disk is in use by %.63s on %s", vm->name, vm->node);
}

static const struct csv_layer *find_layer(const struct csv_layout *layout, const struct csv_vhd_file *file)
{
	struct csv_file_id id = { file->device, file->inode };

	for (const struct csv_layer *layer = layout->layer; layer < layout->layer + layout->n; layer++)
		if (layer->role == CSV_DISK_PLAIN && !layer->depth && csv_file_id_equal(layer->id, id))
			return layer;
	return NULL;
}

static enum csv_err resize_node(struct csv_call *c, struct csv_qmp *monitor, const struct csv_layer *layer,
				const struct csv_chain *disk, const char *driver, uint64_t size)
{
	enum csv_err err;

	/* Growing a container as if it were raw would leave its footer in the middle. */
	if (!layer || strcmp(layer->format, driver) != 0 || layer->view != (disk->top.format != CSV_VHD_RAW))
		return csv_fail(&c->why, CSV_BUSY, "stop the VM first",
				"the running VM does not use the file as a disk of this format");
	/* block_resize also shrinks. No other command can come between, because the monitor has one client. */
	if (size < layer->size)
		return csv_fail(&c->why, CSV_INVAL, "give a larger size",
				"the disk has meanwhile grown to %" PRIu64 " bytes", layer->size);
	err = csv_qmp_run(monitor, "block_resize",
			  json_pack("{sssI}", "node-name", layer->node, "size", (json_int_t)size), RESIZE_MS, NULL,
			  &c->why);
	if (err && strstr(c->why.text, "fixed-size")) {
		csv_why_init(&c->why);
		return csv_fail(&c->why, CSV_BUSY, "remove size from the definition, and stop and start the VM",
				"the VM was started with a fixed size for this disk");
	}
	return err;
}

static enum csv_err resize_by_qemu(struct csv_call *c, const struct csv_vm_target *vm, const struct csv_chain *disk,
				   const char *driver, uint64_t size)
{
	char status[CSV_VM_STATUS_SIZE];
	struct csv_layout layout;
	struct csv_qmp *monitor;
	enum csv_err err = check_reachable(c, vm, false, size);

	if (err)
		return err;
	monitor = csv_vm_monitor(c->run_dir, vm->name, status);
	if (!monitor)
		return csv_fail(&c->why, CSV_BUSY, "disconnect its other client, and try again",
				"the monitor of %.63s does not answer", vm->name);
	err = csv_layout_read(monitor, &layout, &c->why);
	if (!err)
		err = resize_node(c, monitor, find_layer(&layout, disk->top.file), disk, driver, size);
	csv_layout_free(&layout);
	csv_qmp_close(monitor);
	return err;
}

/* ---- a direct disk of libvirt, for which QEMU has no block node ---- */

struct direct {
	const struct csv_chain *disk;
	int image; /* a copy of the VM's own descriptor, which has the lease; or -1 */
};

/* A container that the guest uses as a raw disk does not match, for the reason in resize_node(). */
static void borrow_if_same(void *arg, const struct csv_disk_helper *helper)
{
	struct direct *d = arg;
	struct csv_file_id id = { d->disk->top.file->device, d->disk->top.file->inode };
	char link[64], name[PATH_MAX] = "";
	struct stat st;

	snprintf(link, sizeof(link), "/proc/%d/fd/%d", (int)helper->pid, helper->image);
	if (d->image >= 0 || helper->process < 0 || stat(link, &st) || readlink(link, name, sizeof(name) - 1) < 0)
		return;
	if (csv_file_id_equal(csv_file_id_of(&st), id) &&
	    csv_is_name_of_view(name) == (d->disk->top.format != CSV_VHD_RAW))
		d->image = pidfd_getfd(helper->process, helper->image, 0);
}

/*
 * The disk's process notices the change, and tells the guest.  The size is checked again under a lock, because
 * ftruncate(2) would shrink a raw image that another command has just made even larger.
 */
static enum csv_err resize_direct(struct csv_call *c, const struct csv_vm_target *vm, int image, uint64_t size)
{
	char path[CSV_VM_PATH_MAX];
	int lock = csv_vm_path(c->run_dir, vm->name, CSV_VM_HELPERS, path) ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	enum csv_err err = CSV_OK;
	struct stat st;

	if (lock < 0 || flock(lock, LOCK_EX) || fstat(image, &st) ||
	    ((uint64_t)st.st_size < size && ftruncate(image, (off_t)size)) || fsync(image))
		err = csv_fail(&c->why, csv_err_from_errno(errno), "see csvfs's log", "cannot grow the disk: %m");
	if (lock >= 0)
		close(lock);
	return err;
}

enum csv_err csv_vm_resize(struct csv_call *c, const struct csv_vm_target *vm, const struct csv_chain *disk,
			   const char *driver, uint64_t size)
{
	struct direct d = { .disk = disk, .image = -1 };
	enum csv_err err;

	if (vm->here && !strcmp(vm->manager, CSV_MANAGER_LIBVIRT) && !strcmp(driver, "raw"))
		csv_disk_helpers_each(c->run_dir, vm->name, borrow_if_same, &d);
	if (d.image < 0)
		return resize_by_qemu(c, vm, disk, driver, size);
	err = check_reachable(c, vm, true, size) ?: resize_direct(c, vm, d.image, size);
	close(d.image);
	return err;
}
