/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/resize.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "csv/disk.h"
#include "lib/vm/image.h"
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

static enum csv_err check_reachable(struct csv_call *c, const struct csv_vm_target *vm, uint64_t size)
{
	char hint[sizeof(c->why.hint)] = "run this command on that node";

	if (!strcmp(vm->manager, CSV_MANAGER_LIBVIRT))
		snprintf(hint, sizeof(hint),
			 "on that node, run virsh blockresize DOMAIN DEVICE %" PRIu64
			 "B; virsh domblklist shows the device",
			 size);
	else if (strcmp(vm->manager, CSV_MANAGER_LAUNCH) != 0)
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
				const struct csv_chain *disk, uint64_t size)
{
	enum csv_err err;

	/* Growing a container as if it were raw would leave its footer in the middle. */
	if (!layer || strcmp(layer->format, "raw") != 0 || layer->view != (disk->top.format != CSV_VHD_RAW))
		return csv_fail(&c->why, CSV_BUSY, "stop the VM first",
				"the running VM does not use the file as a disk of this format");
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

enum csv_err csv_vm_resize(struct csv_call *c, const struct csv_vm_target *vm, const struct csv_chain *disk,
			   uint64_t size)
{
	char status[CSV_VM_STATUS_SIZE];
	struct csv_layout layout;
	struct csv_qmp *monitor;
	enum csv_err err = check_reachable(c, vm, size);

	if (err)
		return err;
	monitor = csv_vm_monitor(c->run_dir, vm->name, status);
	if (!monitor)
		return csv_fail(&c->why, CSV_BUSY, "disconnect its other client, and try again",
				"the monitor of %.63s does not answer", vm->name);
	err = csv_layout_read(monitor, &layout, &c->why);
	if (!err)
		err = resize_node(c, monitor, find_layer(&layout, disk->top.file), disk, size);
	csv_layout_free(&layout);
	csv_qmp_close(monitor);
	return err;
}
