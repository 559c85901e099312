/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The guest's memory as QEMU describes it to csv-vm-direct, and as that describes it to csvfs. */
#ifndef CSV_VM_DIRECT_MEMORY_H
#define CSV_VM_DIRECT_MEMORY_H

#include <sys/types.h>

#include "csv/direct.h"

/* As it is in QEMU's messages. */
struct qemu_region {
	uint64_t address; /* in the guest */
	uint64_t size;
	uint64_t mapped_at; /* in QEMU */
	uint64_t offset;
};

struct region {
	struct qemu_region is;
	int fd; /* -1: csvfs cannot use the region */
	bool has_huge_pages, is_file;
};

/* Zero is a guest without memory. */
struct memory {
	struct region *region;
	unsigned count;
};

/* One line of /proc/PID/maps.  `name` points into the line, and ends with its line break. */
struct qemu_mapping {
	uint64_t start, end, offset;
	bool is_shared;
	const char *name;
};

bool mapping_parse(const char *line, struct qemu_mapping *m);

/* Closes *place unless it is -1. */
void descriptor_replace(int *place, int fd);
/* A memory file with these bytes, as CSV_IOC_QUEUE wants its tables. */
int sealed_file(const void *bytes, size_t size);

/* It takes over `fd`, and replaces a region at the same address.  knows: the flags of csvfs. */
void memory_add(struct memory *m, const struct qemu_region *is, int fd, pid_t qemu, uint32_t knows);
void memory_remove(struct memory *m, uint64_t address);
void memory_clear(struct memory *m);
/* Memory that csvfs cannot use here, but can after a migration or a restore. */
bool memory_has_private(const struct memory *m, pid_t qemu);
/* Memory in an ordinary file, such as virtio-pmem, which csvfs can never use. */
bool memory_has_file(const struct memory *m);

/* `ring` is an address of QEMU. */
bool memory_reaches(const struct memory *m, uint64_t ring);
/* These two end the process if csvfs cannot reach the ring. */
uint64_t memory_guest_address(const struct memory *m, uint64_t ring);
uint16_t memory_ring_index(const struct memory *m, uint64_t ring);

struct csv_queue_region region_for_csvfs(const struct region *r);
/* Sets the regions and their flags.  Returns a descriptor that must stay open during the call, or -1. */
int memory_describe(const struct memory *m, struct csv_ioctl_queue *ask);

#endif
