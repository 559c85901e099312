/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The volumes of the fuzz targets that read a LUN: small ones, with one of everything. */
#ifndef CSV_TESTS_FUZZ_TEMPLATE_H
#define CSV_TESTS_FUZZ_TEMPLATE_H

#include "lib/bdev/bdev_impl.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/bdev_mem.h"

#define FUZZ_META_MAX 2048u

struct fuzz_template {
	int fd;
	struct csv_bdev_geometry geo;
	uint32_t meta[FUZZ_META_MAX];  /* metadata blocks, in order */
	uint32_t magic[FUZZ_META_MAX]; /* of each */
	unsigned n;
};

/* 0: unmounted; 1: with a journal to be replayed. Made at the first call; stays. */
const struct fuzz_template *fuzz_template(unsigned which);
/* A device of its own with that content, to be closed. */
struct csv_bdev *fuzz_template_open(const struct fuzz_template *t);
/* A block of it in memory. */
static inline uint8_t *fuzz_page(struct csv_bdev *dev, uint32_t block)
{
	return (uint8_t *)csv_bdev_mem_map(dev) + (size_t)block * 4096;
}
/* Changes up to 32 bytes somewhere in a block as the input says, and in most cases seals it again. */
void fuzz_change(struct csv_bdev *dev, uint32_t block, struct fuzz_in *in);

#endif
