/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/direct/messages.h"

#include <endian.h>
#include <fcntl.h>
#include <linux/virtio_ring.h>
#include <stddef.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/descriptor.h"
#include "vm/direct/queues.h"
#include "vm/direct/size.h"
#include "vm/direct/trouble.h"

#define SEGMENTS_MAX 126u
#define ZERO_SECTORS_MAX (1u << 21)
#define CONFIG_BYTES 256u
#define PAYLOAD_MAX 4096u

#define VERSION 1u
#define REPLY 4u
#define NEEDS_REPLY 8u
#define NO_DESCRIPTOR 0x100u
#define CONFIG_HAS_CHANGED 2u /* our only message */

#define F_PROTOCOL 30
enum protocol_feature { P_MQ, P_LOG_SHMFD, P_REPLY_ACK = 3, P_BACKEND_REQ = 5, P_CONFIG = 9, P_MEM_SLOTS = 15 };

enum request : uint32_t {
	GET_FEATURES = 1,
	SET_FEATURES = 2,
	SET_OWNER = 3,
	RESET_OWNER = 4,
	SET_MEM_TABLE = 5,
	SET_LOG_BASE = 6,
	SET_VRING_NUM = 8,
	SET_VRING_ADDR = 9,
	SET_VRING_BASE = 10,
	GET_VRING_BASE = 11,
	SET_VRING_KICK = 12,
	SET_VRING_CALL = 13,
	SET_VRING_ERR = 14,
	GET_PROTOCOL_FEATURES = 15,
	SET_PROTOCOL_FEATURES = 16,
	GET_QUEUE_NUM = 17,
	SET_VRING_ENABLE = 18,
	SET_BACKEND_REQ_FD = 21,
	GET_CONFIG = 24,
	GET_MAX_MEM_SLOTS = 36,
	ADD_MEM_REG = 37,
	REM_MEM_REG = 38,
	REQUESTS
};

struct header {
	uint32_t request, flags, size;
};

/* A handler replaces the payload with its reply. */
struct message {
	struct header header;
	int file[CSV_QUEUE_REGIONS_MAX]; /* -1: a handler has taken it */
	unsigned nfiles;
	uint32_t reply; /* bytes */
	union {
		uint64_t number;
		struct {
			uint32_t index, number;
			uint64_t descriptors, used, available;
		} ring;
		struct {
			uint32_t count, padding;
			struct qemu_region region[CSV_QUEUE_REGIONS_MAX];
		} memory;
		struct {
			uint64_t size, offset;
		} log;
		struct {
			uint32_t offset, size, flags;
			char bytes[CONFIG_BYTES];
		} config;
		char bytes[PAYLOAD_MAX];
	};
};

bool messages_notify(const struct disk *d)
{
	const struct header notice = { CONFIG_HAS_CHANGED, VERSION, 0 };

	return send(d->channel, &notice, sizeof(notice), MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

static void require(const struct message *m, bool holds)
{
	if (!holds)
		give_up("message %u is not valid", m->header.request);
}

static int take_file(struct message *m, unsigned index)
{
	int fd = m->file[index];

	m->file[index] = -1;
	return fd;
}

/* csvfs must never get a file of its own mount. */
static int take_only(struct message *m, const char *kind)
{
	require(m, m->nfiles == 1 && csv_descriptor_is(m->file[0], kind));
	return take_file(m, 0);
}

static void reply_number(struct message *m, uint64_t number)
{
	m->number = number;
	m->reply = sizeof(number);
}

/* ---- the device ---- */

static void ignore(struct disk *d, struct message *m)
{
}

static void get_features(struct disk *d, struct message *m)
{
	reply_number(m, BIT(VIRTIO_BLK_F_SEG_MAX) | BIT(VIRTIO_BLK_F_BLK_SIZE) | BIT(VIRTIO_BLK_F_FLUSH) |
			    BIT(VIRTIO_BLK_F_TOPOLOGY) | BIT(VIRTIO_BLK_F_MQ) | BIT(VIRTIO_BLK_F_WRITE_ZEROES) |
			    BIT(F_LOG_ALL) | BIT(VIRTIO_RING_F_INDIRECT_DESC) | BIT(VIRTIO_RING_F_EVENT_IDX) |
			    BIT(F_PROTOCOL) | BIT(VIRTIO_F_VERSION_1) | (d->discards ? BIT(VIRTIO_BLK_F_DISCARD) : 0));
}

static void set_features(struct disk *d, struct message *m)
{
	d->features = m->number;
}

static void get_protocol_features(struct disk *d, struct message *m)
{
	reply_number(m, BIT(P_MQ) | BIT(P_LOG_SHMFD) | BIT(P_REPLY_ACK) | BIT(P_BACKEND_REQ) | BIT(P_CONFIG) |
			    (d->knows & CSV_QUEUE_TABLE ? BIT(P_MEM_SLOTS) : 0));
}

static void get_queue_num(struct disk *d, struct message *m)
{
	reply_number(m, d->nqueues);
}

static void set_channel(struct disk *d, struct message *m)
{
	descriptor_replace(&d->channel, take_only(m, CSV_DESCRIPTOR_SOCKET));
}

static void get_config(struct disk *d, struct message *m)
{
	uint32_t offset = MIN(m->config.offset, CONFIG_BYTES), size = MIN(m->config.size, CONFIG_BYTES - offset);
	union {
		char bytes[CONFIG_BYTES];
		struct virtio_blk_config fields;
	} config = { 0 };

	config.fields = (struct virtio_blk_config){
		.capacity = htole64(size_tell(d) / SECTOR),
		.seg_max = htole32(SEGMENTS_MAX),
		.blk_size = htole32(d->sector_size),
		.physical_block_exp = (uint8_t)__builtin_ctz(MAX(d->physical_sector_size / d->sector_size, 1)),
		.num_queues = htole16((uint16_t)d->nqueues),
		.max_discard_sectors = htole32(ZERO_SECTORS_MAX),
		.max_discard_seg = htole32(1),
		.discard_sector_alignment = htole32(d->sector_size / SECTOR),
		.max_write_zeroes_sectors = htole32(ZERO_SECTORS_MAX),
		.max_write_zeroes_seg = htole32(1),
		.write_zeroes_may_unmap = d->discards,
	};
	memcpy(m->config.bytes, config.bytes + offset, size);
	m->reply = (uint32_t)(m->config.bytes - m->bytes) + size;
}

/* ---- the memory ---- */

static void get_max_slots(struct disk *d, struct message *m)
{
	reply_number(m, CSV_QUEUE_TABLE_MAX);
}

static void set_memory(struct disk *d, struct message *m)
{
	if (m->memory.count != m->nfiles)
		give_up("the table of memory does not match its descriptors");
	require(m, m->header.size >= sizeof(uint64_t) + m->nfiles * sizeof(struct qemu_region));
	memory_clear(&d->memory);
	for (unsigned i = 0; i < m->nfiles; i++)
		memory_add(&d->memory, &m->memory.region[i], take_file(m, i), d->qemu, d->knows);
}

static void add_region(struct disk *d, struct message *m)
{
	require(m, m->nfiles);
	memory_add(&d->memory, m->memory.region, take_file(m, 0), d->qemu, d->knows);
}

/*
 * QEMU changes a region by removing it and adding its parts, and does not say when it has finished.  It answers a
 * notice of a changed configuration only then, so the queues wait for that or any other message.
 */
static void remove_region(struct disk *d, struct message *m)
{
	memory_remove(&d->memory, m->memory.region->address);
	d->memory_changes = d->memory_changes || messages_notify(d);
}

static void set_log(struct disk *d, struct message *m)
{
	descriptor_replace(&d->log.fd, m->log.size ? take_only(m, CSV_DESCRIPTOR_MEMFD) : -1);
	d->log.is = (struct qemu_region){ .size = m->log.size, .offset = m->log.offset };
	reply_number(m, 0);
}

/* ---- the rings ---- */

static struct queue *queue_of(struct disk *d, const struct message *m, uint32_t ignored)
{
	require(m, (m->ring.index & ~ignored) < d->nqueues);
	return &d->queue[m->ring.index & ~ignored];
}

static void set_ring_size(struct disk *d, struct message *m)
{
	queue_of(d, m, 0)->size = m->ring.number;
}

static void set_ring_addresses(struct disk *d, struct message *m)
{
	struct queue *q = queue_of(d, m, 0);

	q->descriptors = m->ring.descriptors;
	q->used = m->ring.used;
	q->available = m->ring.available;
}

static void set_ring_base(struct disk *d, struct message *m)
{
	struct queue *q = queue_of(d, m, 0);

	q->base = (uint16_t)m->ring.number;
	q->failed = q->waits = false;
	for (unsigned i = 0; i < d->nqueues; i++)
		if (d->queue[i].failed)
			return;
	trouble_clear();
}

static void set_kick(struct disk *d, struct message *m)
{
	descriptor_replace(&queue_of(d, m, NO_DESCRIPTOR)->kick, take_only(m, CSV_DESCRIPTOR_EVENTFD));
}

static void set_call(struct disk *d, struct message *m)
{
	descriptor_replace(&queue_of(d, m, NO_DESCRIPTOR)->call,
			   m->ring.index & NO_DESCRIPTOR ? -1 : take_only(m, CSV_DESCRIPTOR_EVENTFD));
}

/* After a failure, nobody knows which requests are complete.  To repeat one could overwrite newer data. */
static void stop_ring(struct disk *d, struct message *m)
{
	struct queue *q = queue_of(d, m, 0);

	if (q->failed && q->kick >= 0)
		q->base = memory_ring_index(&d->memory, q->available);
	descriptor_replace(&q->kick, -1);
	m->ring.number = q->base;
	m->reply = sizeof(uint64_t);
	for (unsigned i = 0; i < d->nqueues; i++)
		if (d->queue[i].kick >= 0)
			return;
	descriptor_replace(&d->log.fd, -1); /* QEMU frees it with the last ring */
	trouble_note_rings_stopped();
	queues_flush(d);
}

/* ---- receiving ---- */

static const struct {
	void (*handle)(struct disk *d, struct message *m);
	uint32_t size; /* the least payload */
} handlers[REQUESTS] = {
	[GET_FEATURES] = { get_features },
	[SET_FEATURES] = { set_features, 8 },
	[SET_OWNER] = { ignore },
	[RESET_OWNER] = { ignore },
	[SET_MEM_TABLE] = { set_memory, 8 },
	[SET_LOG_BASE] = { set_log, 16 },
	[SET_VRING_NUM] = { set_ring_size, 8 },
	[SET_VRING_ADDR] = { set_ring_addresses, 32 },
	[SET_VRING_BASE] = { set_ring_base, 8 },
	[GET_VRING_BASE] = { stop_ring, 8 },
	[SET_VRING_KICK] = { set_kick, 8 },
	[SET_VRING_CALL] = { set_call, 8 },
	[SET_VRING_ERR] = { ignore },
	[GET_PROTOCOL_FEATURES] = { get_protocol_features },
	[SET_PROTOCOL_FEATURES] = { ignore },
	[GET_QUEUE_NUM] = { get_queue_num },
	[SET_VRING_ENABLE] = { ignore },
	[SET_BACKEND_REQ_FD] = { set_channel },
	[GET_CONFIG] = { get_config, 12 },
	[GET_MAX_MEM_SLOTS] = { get_max_slots },
	[ADD_MEM_REG] = { add_region, 40 },
	[REM_MEM_REG] = { remove_region, 40 },
};

static bool read_message(int peer, struct message *m)
{
	alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(m->file))];
	struct iovec header = { &m->header, sizeof(m->header) };
	struct msghdr got = {
		.msg_iov = &header, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)
	};
	const struct cmsghdr *files;

	if (recvmsg(peer, &got, MSG_WAITALL | MSG_CMSG_CLOEXEC) != sizeof(m->header))
		return false;
	files = CMSG_FIRSTHDR(&got);
	m->nfiles =
	    files && files->cmsg_type == SCM_RIGHTS ? (unsigned)((files->cmsg_len - CMSG_LEN(0)) / sizeof(int)) : 0;
	if (m->nfiles)
		memcpy(m->file, CMSG_DATA(files), m->nfiles * sizeof(int));
	if (m->header.size > PAYLOAD_MAX)
		give_up("message %u is too long", m->header.request);
	return !m->header.size || recv(peer, m->bytes, m->header.size, MSG_WAITALL) == m->header.size;
}

static bool send_reply(int peer, struct message *m)
{
	struct header header = { m->header.request, VERSION | REPLY, m->reply };
	struct iovec parts[] = { { &header, sizeof(header) }, { m->bytes, m->reply } };

	return sendmsg(peer, &(struct msghdr){ .msg_iov = parts, .msg_iovlen = 2 }, MSG_NOSIGNAL) > 0;
}

bool messages_receive(struct disk *d)
{
	struct message m = { 0 };
	uint32_t request;
	bool is_known;

	if (!read_message(d->peer, &m))
		return false;
	request = m.header.request;
	is_known = request < REQUESTS && handlers[request].handle;
	d->memory_changes &= request == ADD_MEM_REG || request == REM_MEM_REG;
	if (is_known) {
		require(&m, m.header.size >= handlers[request].size);
		handlers[request].handle(d, &m);
	}
	for (unsigned i = 0; i < m.nfiles; i++)
		descriptor_replace(&m.file[i], -1);
	if (!m.reply && m.header.flags & NEEDS_REPLY)
		reply_number(&m, !is_known);
	return !m.reply || send_reply(d->peer, &m);
}
