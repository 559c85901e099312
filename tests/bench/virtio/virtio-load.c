/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Plays a guest's virtio-blk driver, for tests/bench/speed/virtio.py, which has set the device up.
 *
 * usage: virtio-load MEMORY_FD KICK_FD CALL_FD read|write BYTES DEPTH DISK_BYTES SECONDS SEED UNFLUSHED AT_LEAST
 *
 * It prints the number of reads or writes, the seconds that they took, and the 99th percentile of all requests' latency
 * in microseconds.  Requests of 1 MiB or more go in order, and smaller ones to random places.
 * Each write starts with its sector's number, and each read must find what it expects there: that number, or the
 * pattern of a fresh image.  Unless UNFLUSHED is 0, a flush follows that many written bytes.  It goes on beyond
 * SECONDS until it has made AT_LEAST reads or writes.
 */
#include <errno.h>
#include <liburing.h>
#include <linux/virtio_blk.h>
#include <linux/virtio_ring.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "tests/bench/virtio/layout.h"

#define FRESH 0xa5a5a5a5a5a5a5a5ull
#define PATIENCE_S 60
#define LATENCY_MAX_US 100000u

struct request {
	struct virtio_blk_outhdr header;
	uint8_t status;
	double offered;
};

static struct {
	char *memory;
	struct vring ring;
	struct request *requests;
	struct io_uring waiter;
	int kick, call;
	bool writes;
	uint64_t flush_after, unflushed, bytes, places, next;
	unsigned seed;
	uint16_t offered, taken;
	uint64_t answers, with_latency[LATENCY_MAX_US + 1];
} g;

[[noreturn]] static void fail(const char *what)
{
	fprintf(stderr, "virtio-load: %s\n", what);
	exit(1);
}

static double now(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static uint64_t *data_of(unsigned slot)
{
	return (uint64_t *)(g.memory + DATA_AT + slot * g.bytes);
}

static void offer(unsigned slot, uint32_t type)
{
	struct request *r = &g.requests[slot];
	uint64_t at = REQUESTS_AT + slot * sizeof(*r), place = g.bytes < MIB ? (uint64_t)rand_r(&g.seed) : g.next++;
	uint16_t head = (uint16_t)(3 * slot), data = head + 1, status = head + 2;
	bool flush = type == VIRTIO_BLK_T_FLUSH;

	r->header = (struct virtio_blk_outhdr){ type, 0, flush ? 0 : place % g.places * g.bytes / SECTOR };
	r->status = UINT8_MAX;
	r->offered = now();
	*data_of(slot) = type == VIRTIO_BLK_T_OUT ? r->header.sector : UINT64_MAX;
	g.ring.desc[head] = (struct vring_desc){ at, sizeof(r->header), VRING_DESC_F_NEXT, flush ? status : data };
	g.ring.desc[data] = (struct vring_desc){ DATA_AT + slot * g.bytes, (uint32_t)g.bytes,
						 VRING_DESC_F_NEXT | (g.writes ? 0 : VRING_DESC_F_WRITE), status };
	g.ring.desc[status] = (struct vring_desc){ at + sizeof(r->header), 1, VRING_DESC_F_WRITE, 0 };
	g.ring.avail->ring[g.offered++ % RING_SIZE] = head;
}

static void publish(void)
{
	uint16_t before = g.ring.avail->idx;
	const uint64_t one = 1;

	__atomic_store_n(&g.ring.avail->idx, g.offered, __ATOMIC_SEQ_CST);
	if (vring_need_event(__atomic_load_n(&vring_avail_event(&g.ring), __ATOMIC_SEQ_CST), g.offered, before) &&
	    write(g.kick, &one, sizeof(one)) < 0)
		fail("cannot notify the device");
}

static bool has_used(void)
{
	return __atomic_load_n(&g.ring.used->idx, __ATOMIC_SEQ_CST) != g.taken;
}

static void watch_interrupts(void)
{
	io_uring_prep_poll_multishot(io_uring_get_sqe(&g.waiter), g.call, POLLIN);
	io_uring_submit(&g.waiter);
}

/*
 * If QEMU's main loop runs, it reads the interrupt's eventfd too, so poll(2) would miss most interrupts.  io_uring
 * reports the wake-up itself.  It can still lose one of two that overlap, so the wait is short.
 */
static void await_used(void)
{
	struct __kernel_timespec moment = { .tv_nsec = 2000000 };
	double deadline = now() + PATIENCE_S;
	struct io_uring_cqe *cqe;

	__atomic_store_n(&vring_used_event(&g.ring), g.taken, __ATOMIC_SEQ_CST);
	while (!has_used()) {
		if (!io_uring_wait_cqe_timeout(&g.waiter, &cqe, &moment)) {
			if (!(cqe->flags & IORING_CQE_F_MORE))
				watch_interrupts();
			io_uring_cqe_seen(&g.waiter, cqe);
		} else if (now() > deadline) {
			fail("the device does not answer");
		}
	}
}

static void count_latency(const struct request *r)
{
	double us = (now() - r->offered) * 1e6;

	g.with_latency[us < LATENCY_MAX_US ? (unsigned)us : LATENCY_MAX_US]++;
	g.answers++;
}

static unsigned percentile_99(void)
{
	unsigned us = 0;

	for (uint64_t below = 0; below * 100 < g.answers * 99; us++)
		below += g.with_latency[us];
	return us;
}

int main(int argc, char **argv)
{
	uint64_t count = 0, at_least;
	unsigned inflight;
	uint32_t type;
	double began, until;

	if (argc != 12)
		fail("see the top of virtio-load.c for the arguments");
	g.memory = mmap(NULL, MEMORY, PROT_READ | PROT_WRITE, MAP_SHARED, (int)strtol(argv[1], NULL, 10), 0);
	g.kick = (int)strtol(argv[2], NULL, 10);
	g.call = (int)strtol(argv[3], NULL, 10);
	g.writes = strcmp(argv[4], "read") != 0;
	g.flush_after = strtoull(argv[10], NULL, 10);
	at_least = strtoull(argv[11], NULL, 10);
	g.bytes = strtoull(argv[5], NULL, 10);
	inflight = (unsigned)strtoul(argv[6], NULL, 10);
	g.places = g.bytes ? strtoull(argv[7], NULL, 10) / g.bytes : 0;
	g.seed = (unsigned)strtoul(argv[9], NULL, 10);
	if (!g.places || !inflight || 3 * inflight > RING_SIZE || inflight * g.bytes > MEMORY - DATA_AT)
		fail("the requests do not fit the disk, the ring or the memory");
	if (g.memory == MAP_FAILED || io_uring_queue_init(8, &g.waiter, 0))
		fail("cannot map the memory, or there is no io_uring");
	memset(g.memory + DATA_AT, (uint8_t)FRESH, inflight * g.bytes);
	vring_init(&g.ring, RING_SIZE, g.memory + RING_AT, 4096);
	g.offered = g.taken = g.ring.used->idx; /* an earlier run may have used the device */
	g.seed += g.taken;
	g.requests = (struct request *)(g.memory + REQUESTS_AT);
	type = g.writes ? VIRTIO_BLK_T_OUT : VIRTIO_BLK_T_IN;
	watch_interrupts();

	began = now();
	until = began + strtod(argv[8], NULL);
	for (unsigned slot = 0; slot < inflight; slot++)
		offer(slot, type);
	while (inflight) {
		publish();
		await_used();
		for (bool goes_on = now() < until; has_used();) {
			unsigned slot = g.ring.used->ring[g.taken++ % RING_SIZE].id / 3;
			const struct request *r = &g.requests[slot];

			count_latency(r);
			if (r->status != VIRTIO_BLK_S_OK)
				fail("a request has failed");
			if (!g.writes && *data_of(slot) != FRESH && *data_of(slot) != r->header.sector)
				fail("a read has returned wrong data");
			g.unflushed += r->header.type == VIRTIO_BLK_T_OUT ? g.bytes : 0;
			if (g.flush_after && g.unflushed >= g.flush_after) {
				g.unflushed = 0;
				offer(slot, VIRTIO_BLK_T_FLUSH);
				continue;
			}
			count++;
			if (goes_on || count < at_least)
				offer(slot, type);
			else
				inflight--;
		}
	}
	printf("%llu %f %u\n", (unsigned long long)count, now() - began, percentile_99());
	return 0;
}
