/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A guest's virtqueue and its requests.  The input is the guest's memory, in two regions that ASan can guard. */
#include <linux/virtio_blk.h>
#include <linux/virtio_ring.h>
#include <stdlib.h>
#include <string.h>

#include "fs/direct/block.h"
#include "lib/bdev/iov.h"
#include "tests/fuzz/fuzz.h"

#define SIZE 8u
#define REGION 1024u
#define CAPACITY 4096u
enum { DESCRIPTORS = 0, AVAILABLE = 128, USED = 160, TABLE = 256, HEADER = 384, DATA = 768 };

static void serve(struct ring *ring, const struct csv_ioctl_queue *disk, bool answers_odd)
{
	static struct ring_chain chain;
	struct block_request b;
	uint16_t head;

	for (unsigned n = 0; n < 2 * SIZE && ring_take(ring, &head, &chain); n++) {
		int count;
		size_t skip;
		const struct iovec *data;

		block_parse(&b, &chain, disk);
		data = block_data(&b, &chain, &count, &skip);
		CSV_ASSERT(b.off <= CAPACITY && b.len <= CAPACITY - b.off && b.len % BLOCK_SECTOR == 0);
		CSV_ASSERT(b.op >= BLOCK_DONE || (b.len == 0) == (b.op == BLOCK_FLUSH));
		if (b.op == BLOCK_READ || b.op == BLOCK_WRITE)
			CSV_ASSERT(skip + b.len <= csv_iov_len(data, count));
		if (b.op == BLOCK_READ)
			csv_iov_zero(data, count, skip, b.len);
		ring_write_entry(ring, head, block_answer(&b, &chain, ring->guest));
		if (answers_odd || head % 2 == 0)
			ring_complete(ring, head);
	}
	ring_arm(ring);
}

static void run(const uint8_t *data, size_t len)
{
	static struct ring_record record;
	static struct ring ring;
	struct fuzz_in in = { data, len };
	const struct csv_ioctl_queue disk = { .capacity = CAPACITY, .flags = fuzz_u8(&in) & CSV_QUEUE_FLAGS };
	const struct csv_queue_ring place = { DESCRIPTORS, AVAILABLE, USED, .size = SIZE };
	struct guest_region regions[] = { { 0, REGION, calloc(1, REGION), NULL },
					  { REGION, REGION, calloc(1, REGION), NULL } };
	struct guest g = { .region = regions, .log = { 0, 1, calloc(1, 1), NULL }, .count = 2 };

	for (unsigned i = 0; i < g.count; i++)
		fuzz_take(&in, g.region[i].at, REGION);
	/* The second round is a successor's, and the third follows a stop. */
	for (unsigned round = 0; round < 3; round++) {
		CSV_ASSERT(ring_init(&ring, &g, &place, disk.flags) == CSV_OK);
		if (round != 1)
			ring_clear_record(&ring, &record);
		ring_start(&ring, &record);
		serve(&ring, &disk, round == 2);
		if (round == 1)
			ring_stop(&ring);
	}
	free(g.region[0].at);
	free(g.region[1].at);
	free(g.log.at);
}

/* One request of each type, as a plain chain and again through an indirect table. */
static size_t seed(unsigned i, uint8_t *data)
{
	static const uint32_t types[] = { VIRTIO_BLK_T_IN,     VIRTIO_BLK_T_OUT,     VIRTIO_BLK_T_FLUSH,
					  VIRTIO_BLK_T_GET_ID, VIRTIO_BLK_T_DISCARD, VIRTIO_BLK_T_WRITE_ZEROES };
	uint32_t type = i < sizeof(types) / sizeof(types[0]) ? types[i] : UINT32_MAX;
	bool fills = type == VIRTIO_BLK_T_IN || type == VIRTIO_BLK_T_GET_ID;
	const struct vring_desc chain[] = {
		{ HEADER, 16, VRING_DESC_F_NEXT, 1 },
		{ DATA, type >= VIRTIO_BLK_T_DISCARD ? 16 : 512, VRING_DESC_F_NEXT | (fills ? VRING_DESC_F_WRITE : 0),
		  2 },
		{ HEADER + 16, 1, VRING_DESC_F_WRITE, 0 },
		{ TABLE, 48, VRING_DESC_F_INDIRECT, 0 },
	};
	uint8_t *memory = data + 1;

	if (type == UINT32_MAX)
		return 0;
	memset(data, 0, 1 + REGION);
	data[0] = (uint8_t)(CSV_QUEUE_DISCARDS | i % 2);
	memcpy(memory + DESCRIPTORS, chain, sizeof(chain));
	memcpy(memory + TABLE, chain, sizeof(chain));
	memcpy(memory + AVAILABLE, (const uint16_t[]){ 0, 2, 3, 0 }, 8);
	memcpy(memory + HEADER, &(struct virtio_blk_outhdr){ type, 0, 1 }, 16);
	memcpy(memory + DATA, &(struct virtio_blk_discard_write_zeroes){ 1, 2, 0 }, 16);
	return 1 + DATA + 16;
}

const struct fuzz_target fuzz_ring = { "ring", run, seed };
