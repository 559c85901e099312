/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A block device in memory. */
#ifndef CSV_TESTS_BDEV_MEM_H
#define CSV_TESTS_BDEV_MEM_H

#include "lib/bdev/bdev.h"

/* In memory, sparse, zero-filled; `block` 512 or 4096. */
enum csv_err csv_bdev_mem(uint64_t size, uint32_t block, struct csv_bdev **dev);

/*
 * For the recorder.  A memory device over a private (copy-on-write) mapping of
 * `fd`, which must not change while the device lives; fd stays the caller's.
 */
enum csv_err csv_bdev_mem_private(int fd, const struct csv_bdev_geometry *geo, struct csv_bdev **dev);
/* The memfd that holds the content of a csv_bdev_mem() device; -1 for any other device. */
int csv_bdev_mem_fd(struct csv_bdev *dev);
/* The content of a memory device of either kind. */
void *csv_bdev_mem_map(struct csv_bdev *dev);

#endif
