/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the parts of csv-vm-direct share.  The process serves one disk (docs/internals/DIRECT.md). */
#ifndef CSV_VM_DIRECT_DISK_H
#define CSV_VM_DIRECT_DISK_H

#include <linux/virtio_blk.h>
#include <stdint.h>
#include <sys/types.h>

#include "vm/direct/memory.h"

#define SECTOR 512u
#define BIT(number) (UINT64_C(1) << (number))
#define F_LOG_ALL 26

/* A descriptor of -1 is none. */
struct queue {
	uint32_t size;
	uint64_t descriptors, used, available; /* QEMU's addresses */
	uint16_t base;			       /* the next available index */
	int kick, call;
	/* Both last until QEMU starts the ring again. */
	bool failed; /* its requests are abandoned */
	bool waits;  /* its next request, or the ring itself, may lie in private memory */
};

struct disk {
	/* What the command line says. */
	const char *name, *path; /* for messages */
	const char *serial;
	const char *domain; /* libvirt's UUID, or empty */
	uint64_t limit;	    /* in bytes; 0: the size of the file */
	uint32_t nqueues, sector_size, physical_sector_size;
	bool discards;
	int record; /* vm/launch/helpers.py */

	pid_t qemu;
	int peer, channel; /* QEMU's messages, and ours */
	int image;
	int events;	/* an epoll that is readable when QEMU has sent a message, or the file has changed */
	uint32_t knows; /* the flags of CSV_IOC_QUEUE that csvfs had at the start */

	uint64_t features;
	struct memory memory;
	bool memory_changes; /* QEMU has removed a region, and may still add its parts */
	struct region log;
	struct queue *queue;
	bool flushed; /* no queue has run since the last flush */

	/* Sizes in bytes: the disk's, the guest's idea of it, the note on the file, and the last QEMU's note. */
	uint64_t capacity, told, noted, inherited;
};

#endif
