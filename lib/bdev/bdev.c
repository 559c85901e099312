/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Block devices: open by name, and what all back ends share. */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/iov.h"

__thread struct csv_bdev_access csv_bdev_inherited;

void csv_bdev_inherit(struct csv_bdev_access access)
{
	csv_bdev_inherited = access;
}

enum csv_err csv_bdev_take_over(struct csv_bdev *dev)
{
	if (!dev->ops->take_over)
		return CSV_OK;
	dev->ops->take_over(dev);
	return csv_bdev_flush(dev);
}

static enum csv_err open_by_name(const char *lun, unsigned flags, struct csv_bdev **dev, struct csv_why *why)
{
	*dev = NULL;
	if (!lun || !*lun)
		return csv_fail(why, CSV_USAGE, "give a path or iscsi://host/IQN/LUN", "the name of the LUN is empty");
	if (strncmp(lun, "iscsi://", 8) == 0)
		return csv_bdev_iscsi_open(lun, flags, dev, why);
	if (strstr(lun, "://"))
		return csv_fail(why, CSV_USAGE, "give a path or iscsi://host/IQN/LUN", "unknown kind of LUN '%.100s'",
				lun);
	return csv_bdev_disk_open(lun, flags, dev, why);
}

/* F9.  A successor whose paths are all down cannot ask the LUN, and keeps what its predecessor knew. */
enum csv_err csv_bdev_open(const char *lun, unsigned flags, struct csv_bdev **dev, struct csv_why *why)
{
	const char *expected = csv_bdev_inherited.lun_id;
	enum csv_err err = open_by_name(lun, flags, dev, why);

	if (err != CSV_OK || !expected || !*expected)
		return err;
	if (!*(*dev)->lun_id)
		snprintf((*dev)->lun_id, sizeof((*dev)->lun_id), "%s", expected);
	if (!strcmp((*dev)->lun_id, expected))
		return CSV_OK;
	csv_bdev_close(*dev);
	*dev = NULL;
	return csv_fail(why, CSV_UNREACH, NULL, CSV_OTHER_LUN);
}

void csv_bdev_close(struct csv_bdev *dev)
{
	if (dev)
		dev->ops->close(dev);
}

uint64_t csv_bdev_generation(struct csv_bdev *dev)
{
	return __atomic_load_n(&dev->generation, __ATOMIC_ACQUIRE);
}

enum csv_err csv_bdev_look_size(struct csv_bdev *dev)
{
	uint64_t size;
	enum csv_err err;

	if (!dev->ops->capacity)
		return CSV_OK;
	err = dev->ops->capacity(dev, &size);
	if (err == CSV_OK && size > csv_bdev_size(dev))
		__atomic_store_n(&dev->geo.size, size, __ATOMIC_RELAXED);
	return err;
}

void csv_bdev_generation_bump(struct csv_bdev *dev)
{
	for (; dev; dev = dev->above)
		__atomic_add_fetch(&dev->generation, 1, __ATOMIC_ACQ_REL);
}

enum csv_err csv_bdev_check(const struct csv_bdev *dev, const struct csv_io *io, bool rdonly)
{
	uint64_t size = csv_bdev_size(dev);
	uint32_t mask = dev->geo.block - 1;

	switch (io->op) {
	case CSV_IO_FLUSH:
		return CSV_OK;
	case CSV_IO_READ:
		break;
	case CSV_IO_WRITE:
	case CSV_IO_DISCARD:
		if (rdonly)
			return CSV_ROFS;
		break;
	default:
		return CSV_INVAL;
	}
	if ((io->off & mask) || (io->len & mask) || io->off > size || io->len > size - io->off)
		return CSV_INVAL;
	if (io->op != CSV_IO_DISCARD && (io->niov < 0 || csv_iov_len(io->iov, io->niov) != io->len))
		return CSV_INVAL;
	return CSV_OK;
}

static void add(_Atomic uint64_t *counter, uint64_t n)
{
	atomic_fetch_add_explicit(counter, n, memory_order_relaxed);
}

void csv_bdev_count(struct csv_bdev *dev, const struct csv_io *io)
{
	switch (io->op) {
	case CSV_IO_READ:
		add(&dev->stats.reads, 1);
		add(&dev->stats.bytes_read, io->len);
		break;
	case CSV_IO_WRITE:
		add(&dev->stats.writes, 1);
		add(&dev->stats.bytes_written, io->len);
		break;
	case CSV_IO_FLUSH:
		add(&dev->stats.flushes, 1);
		break;
	case CSV_IO_DISCARD:
		add(&dev->stats.discards, 1);
		break;
	}
}
