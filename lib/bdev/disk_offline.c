/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kernel refuses to open a disk whose session has timed out.  A successor that continues through a relay gets this
 * device instead, which fails each request until the disk can be opened.  The first requests are the pings of the watch
 * and the reads of the guard, whose threads may wait for an open.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/bdev/disk_impl.h"

struct offline_dev {
	struct csv_bdev dev;
	pthread_mutex_t opening;
	struct csv_bdev *_Atomic real; /* NULL: not opened yet */
	unsigned flags;
	char path[];
};

static struct csv_bdev *real_of(struct csv_bdev *dev)
{
	struct offline_dev *o = (struct offline_dev *)dev;
	struct csv_bdev *real;

	if (o->real)
		return o->real;
	pthread_mutex_lock(&o->opening);
	if (!o->real && csv_bdev_file_open(o->path, o->flags, &real, NULL) == CSV_OK)
		o->real = real;
	pthread_mutex_unlock(&o->opening);
	return o->real;
}

static void offline_submit(struct csv_bdev *dev, struct csv_io *io)
{
	struct csv_bdev *real = real_of(dev);

	if (real)
		csv_bdev_submit(real, io);
	else
		io->done(io, CSV_UNREACH);
}

static enum csv_err offline_capacity(struct csv_bdev *dev, uint64_t *size)
{
	struct csv_bdev *real = real_of(dev);
	enum csv_err err = real ? csv_bdev_look_size(real) : CSV_OK;

	*size = csv_bdev_size(real ? real : dev);
	return err;
}

static void offline_close(struct csv_bdev *dev)
{
	struct offline_dev *o = (struct offline_dev *)dev;

	csv_bdev_close(o->real);
	pthread_mutex_destroy(&o->opening);
	free(o);
}

static const struct csv_bdev_ops offline_ops = {
	.name = "offline",
	.submit = offline_submit,
	.capacity = offline_capacity,
	.close = offline_close,
};

enum csv_err csv_disk_offline_open(const char *path, unsigned flags, struct csv_bdev **dev)
{
	struct offline_dev *o = calloc(1, sizeof(*o) + strlen(path) + 1);

	if (!o)
		return CSV_NOMEM;
	o->dev.ops = &offline_ops;
	pthread_mutex_init(&o->opening, NULL);
	o->flags = flags;
	strcpy(o->path, path);
	*dev = &o->dev;
	return CSV_OK;
}
