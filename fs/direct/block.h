/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The requests of virtio-blk (Virtio 1.2, section 5.2.6).  This checks and answers them, and does no I/O. */
#ifndef CSV_DIRECT_BLOCK_H
#define CSV_DIRECT_BLOCK_H

#include "fs/direct/ring.h"

#define BLOCK_SECTOR 512u

enum block_op {
	BLOCK_READ,
	BLOCK_WRITE,
	BLOCK_FLUSH,
	BLOCK_DISCARD,
	BLOCK_ZERO,
	BLOCK_DONE, /* `status` is its answer */
	BLOCK_MUTE, /* it has no place for an answer */
};

struct block_request {
	enum block_op op;
	uint64_t off, len; /* bytes, inside the disk; len is 0 only for a flush */
	uint8_t status;
	uint32_t written; /* bytes of data that a success leaves in the guest */
};

void block_parse(struct block_request *b, const struct ring_chain *chain, const struct csv_ioctl_queue *disk);
/* Where the data of a read or write lies: from *skip bytes into the returned vector. */
const struct iovec *block_data(const struct block_request *b, const struct ring_chain *chain, int *count, size_t *skip);
/* Stores the status, and logs the chain.  Returns the length for ring_complete(). */
uint32_t block_answer(const struct block_request *b, const struct ring_chain *chain, const struct guest *g);

#endif
