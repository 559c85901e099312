/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/target/disks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/disk.h"
#include "lib/vm/image.h"

/* INVAL, NOENT: it is not on csvfs, or not there. */
static enum csv_err ask(const char *path, struct csv_ioctl_image *image, struct csv_why *why)
{
	char *real = realpath(path, NULL);
	struct csv_why asked;
	enum csv_err err;

	memset(image, 0, sizeof(*image));
	if (!real)
		return CSV_NOENT;
	csv_why_init(&asked);
	err = csv_image_ask(real, CSV_IMAGE_INFO, image, &asked);
	free(real);
	if (err && err != CSV_INVAL && err != CSV_NOENT)
		return csv_fail(why, err, asked.hint, "%.80s: %.140s", path, asked.text);
	return err;
}

static enum csv_err look(const char *path, const char *self, const char *vm, struct csv_disks *d, struct csv_why *why)
{
	struct csv_ioctl_image image;
	enum csv_err err = ask(path, &image, why);

	if (err == CSV_INVAL || err == CSV_NOENT)
		return CSV_OK;
	if (err)
		return err;
	d->images++; /* if it is none yet, it becomes one when the VM opens it */
	d->shared += image.lease_mode == CSV_LEASE_SHARED;
	if (image.lease_mode != CSV_LEASE_EXCLUSIVE || !image.lease_alive)
		return CSV_OK;
	if (strcmp(image.lease_vm, vm))
		return csv_fail(why, CSV_LEASED, "stop that VM first", "%.80s is in use by VM %s on node %s", path,
				image.lease_vm, image.lease_node);
	if (!strcmp(image.lease_node, self)) {
		d->here++;
		return CSV_OK;
	}
	if (*d->node && strcmp(d->node, image.lease_node))
		return csv_fail(why, CSV_BUSY, "stop it on one of them", "VM %s has disks on node %s and on node %s",
				vm, d->node, image.lease_node);
	snprintf(d->node, sizeof(d->node), "%s", image.lease_node);
	d->path = path;
	return CSV_OK;
}

enum csv_err csv_disks_check_shareable(const char *path, const char *vm, struct csv_why *why)
{
	struct csv_ioctl_image image;

	if (ask(path, &image, NULL) || image.lease_mode != CSV_LEASE_EXCLUSIVE || !image.lease_alive ||
	    !strcmp(image.lease_vm, vm))
		return CSV_OK;
	csv_fail(why, CSV_LEASED, "", "the disk is not shared, and VM %s uses it on node %s", image.lease_vm,
		 image.lease_node);
	snprintf(why->hint, sizeof(why->hint), "stop that VM, and run csvadm vhd share %s",
		 strlen(path) < 120 ? path : "on the disk");
	return CSV_LEASED;
}

enum csv_err csv_disks_look(char *const *paths, unsigned n, const char *self, const char *vm, struct csv_disks *d,
			    struct csv_why *why)
{
	enum csv_err err = CSV_OK;

	memset(d, 0, sizeof(*d));
	for (unsigned i = 0; i < n && !err; i++)
		err = look(paths[i], self, vm, d, why);
	return err;
}
