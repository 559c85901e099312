/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/block.h"

#include <endian.h>
#include <linux/virtio_blk.h>
#include <sys/param.h>

#include "lib/bdev/iov.h"

#define HEADER sizeof(struct virtio_blk_outhdr)

static void refuse(struct block_request *b, uint8_t status)
{
	*b = (struct block_request){ .op = BLOCK_DONE, .status = status };
}

static void set_range(struct block_request *b, enum block_op op, uint64_t sector, uint64_t len, uint64_t capacity)
{
	if (len % BLOCK_SECTOR || len > capacity || sector > (capacity - len) / BLOCK_SECTOR)
		refuse(b, VIRTIO_BLK_S_IOERR);
	else
		*b = (struct block_request){ .op = len ? op : BLOCK_DONE, .off = sector * BLOCK_SECTOR, .len = len };
}

/* A discard leaves zeros, so it also serves for zeros that may be unmapped. */
static void parse_space(struct block_request *b, const struct ring_chain *chain, uint64_t given, bool zeros,
			const struct csv_ioctl_queue *disk)
{
	struct virtio_blk_discard_write_zeroes range;
	bool discards = disk->flags & CSV_QUEUE_DISCARDS;
	uint32_t flags;

	if (given != sizeof(range) || (!zeros && !discards)) {
		refuse(b, VIRTIO_BLK_S_UNSUPP);
		return;
	}
	csv_iov_gather(chain->iov, chain->readable, HEADER, &range, sizeof(range));
	flags = le32toh(range.flags);
	if (flags & ~(zeros ? VIRTIO_BLK_WRITE_ZEROES_FLAG_UNMAP : 0u))
		refuse(b, VIRTIO_BLK_S_UNSUPP);
	else
		set_range(b, discards && (flags || !zeros) ? BLOCK_DISCARD : BLOCK_ZERO, le64toh(range.sector),
			  (uint64_t)le32toh(range.num_sectors) * BLOCK_SECTOR, disk->capacity);
}

void block_parse(struct block_request *b, const struct ring_chain *chain, const struct csv_ioctl_queue *disk)
{
	const struct iovec *writable = chain->iov + chain->readable;
	int nwritable = chain->count - chain->readable;
	uint64_t given = csv_iov_len(chain->iov, chain->readable), room = csv_iov_len(writable, nwritable);
	struct virtio_blk_outhdr header;
	uint32_t type;

	if (!room) {
		*b = (struct block_request){ .op = BLOCK_MUTE };
		return;
	}
	if (chain->has_gaps || given < HEADER || room > UINT32_MAX) {
		refuse(b, VIRTIO_BLK_S_IOERR);
		return;
	}
	csv_iov_gather(chain->iov, chain->readable, 0, &header, HEADER);
	type = le32toh(header.type);
	given -= HEADER;
	room--; /* the status */
	if (type == VIRTIO_BLK_T_IN) {
		set_range(b, BLOCK_READ, le64toh(header.sector), room, disk->capacity);
		b->written = (uint32_t)b->len;
	} else if (type == VIRTIO_BLK_T_OUT) {
		set_range(b, BLOCK_WRITE, le64toh(header.sector), given, disk->capacity);
	} else if (type == VIRTIO_BLK_T_FLUSH) {
		*b = (struct block_request){ .op = BLOCK_FLUSH };
	} else if (type == VIRTIO_BLK_T_GET_ID) {
		*b = (struct block_request){ .op = BLOCK_DONE, .written = (uint32_t)MIN(room, sizeof(disk->serial)) };
		csv_iov_scatter(writable, nwritable, 0, disk->serial, b->written);
	} else if (type == VIRTIO_BLK_T_DISCARD || type == VIRTIO_BLK_T_WRITE_ZEROES) {
		parse_space(b, chain, given, type == VIRTIO_BLK_T_WRITE_ZEROES, disk);
	} else {
		refuse(b, VIRTIO_BLK_S_UNSUPP);
	}
}

const struct iovec *block_data(const struct block_request *b, const struct ring_chain *chain, int *count, size_t *skip)
{
	bool writes = b->op == BLOCK_WRITE;

	*count = writes ? chain->readable : chain->count - chain->readable;
	*skip = writes ? HEADER : 0;
	return writes ? chain->iov : chain->iov + chain->readable;
}

uint32_t block_answer(const struct block_request *b, const struct ring_chain *chain, const struct guest *g)
{
	const struct iovec *last;

	if (b->op == BLOCK_MUTE)
		return 0;
	last = &chain->iov[chain->count - 1];
	((uint8_t *)last->iov_base)[last->iov_len - 1] = b->status;
	for (int i = chain->readable; i < chain->count; i++)
		guest_wrote(g, chain->iov[i].iov_base, chain->iov[i].iov_len);
	return b->written + 1;
}
