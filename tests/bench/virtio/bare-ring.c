/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The least that a server of virtio-load's ring must do, as the ceiling for a direct disk in `make bench`.
 *
 * usage: bare-ring MEMORY_FD KICK_FD CALL_FD FILE
 *
 * It passes each request to FILE through an io_uring, without a check, a lock or a copy, and runs until it is killed.
 * It polls for as long as csvfs does, and then sleeps.
 */
#include <err.h>
#include <fcntl.h>
#include <liburing.h>
#include <linux/virtio_blk.h>
#include <linux/virtio_ring.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <time.h>

#include "tests/bench/virtio/layout.h"

#define POLL_NS 100000 /* these two as in lib/base/loop.c */
#define BATCH 8u
#define KICKED RING_SIZE /* in place of a request's head */

static char *memory;
static struct vring ring;
static struct io_uring uring;
static int kick, call, file;
static uint16_t taken;

static int64_t now_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000000000 + t.tv_nsec;
}

static bool has_request(void)
{
	return __atomic_load_n(&ring.avail->idx, __ATOMIC_SEQ_CST) != taken;
}

static void watch_kicks(void)
{
	struct io_uring_sqe *sqe = io_uring_get_sqe(&uring);

	io_uring_prep_poll_multishot(sqe, kick, POLLIN);
	io_uring_sqe_set_data64(sqe, KICKED);
}

/* A request has three descriptors in a row: the header, the data and the status. */
static void start_request(void)
{
	uint16_t head = ring.avail->ring[taken++ % RING_SIZE];
	const struct virtio_blk_outhdr *header = (void *)(memory + ring.desc[head].addr);
	const struct vring_desc *data = &ring.desc[head + 1];
	struct io_uring_sqe *sqe = io_uring_get_sqe(&uring);

	if (header->type == VIRTIO_BLK_T_FLUSH)
		io_uring_prep_fsync(sqe, file, IORING_FSYNC_DATASYNC);
	else if (header->type == VIRTIO_BLK_T_OUT)
		io_uring_prep_write(sqe, file, memory + data->addr, data->len, header->sector * SECTOR);
	else
		io_uring_prep_read(sqe, file, memory + data->addr, data->len, header->sector * SECTOR);
	io_uring_sqe_set_data64(sqe, head);
}

static void await_work(void)
{
	struct io_uring_cqe *cqe;

	for (int64_t until = now_ns() + POLL_NS; now_ns() < until;)
		if (has_request() || !io_uring_peek_cqe(&uring, &cqe))
			return;
	__atomic_store_n(&vring_avail_event(&ring), taken, __ATOMIC_SEQ_CST);
	if (!has_request())
		io_uring_wait_cqe(&uring, &cqe);
}

static void complete_requests(void)
{
	uint16_t before = ring.used->idx, used = before;

	for (struct io_uring_cqe *cqe; !io_uring_peek_cqe(&uring, &cqe); io_uring_cqe_seen(&uring, cqe)) {
		uint32_t head = (uint32_t)cqe->user_data;

		if (head != KICKED) {
			memory[ring.desc[head + 2].addr] = cqe->res < 0 ? VIRTIO_BLK_S_IOERR : VIRTIO_BLK_S_OK;
			ring.used->ring[used++ % RING_SIZE].id = head;
		} else if (!(cqe->flags & IORING_CQE_F_MORE)) {
			watch_kicks();
		}
	}
	__atomic_store_n(&ring.used->idx, used, __ATOMIC_SEQ_CST);
	if (vring_need_event(__atomic_load_n(&vring_used_event(&ring), __ATOMIC_SEQ_CST), used, before))
		eventfd_write(call, 1);
}

int main(int argc, char **argv)
{
	if (argc != 5)
		errx(2, "usage: bare-ring MEMORY_FD KICK_FD CALL_FD FILE");
	memory = mmap(NULL, MEMORY, PROT_READ | PROT_WRITE, MAP_SHARED, (int)strtol(argv[1], NULL, 10), 0);
	kick = (int)strtol(argv[2], NULL, 10);
	call = (int)strtol(argv[3], NULL, 10);
	file = open(argv[4], O_RDWR | O_DIRECT);
	if (memory == MAP_FAILED || file < 0)
		err(1, "cannot map the memory or open %s", argv[4]);
	if (io_uring_queue_init(RING_SIZE, &uring, IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG))
		errx(1, "this host has no io_uring");
	vring_init(&ring, RING_SIZE, memory + RING_AT, 4096);
	watch_kicks();
	for (;;) {
		for (unsigned n = 0; n < BATCH && has_request(); n++)
			start_request();
		io_uring_submit(&uring);
		await_work();
		complete_requests();
	}
}
