/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The guest's memory, as in tests/bench/speed/virtio.py. */
#ifndef CSV_BENCH_VIRTIO_LAYOUT_H
#define CSV_BENCH_VIRTIO_LAYOUT_H

#define MIB (1u << 20)
#define MEMORY (64 * MIB)
#define RING_AT (1 * MIB)
#define RING_SIZE 256u
#define REQUESTS_AT (2 * MIB)
#define DATA_AT (4 * MIB)
#define SECTOR 512u

#endif
