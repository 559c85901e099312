/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The ioctl by which csvfs serves a guest's virtio-blk queue itself (docs/internals/DIRECT.md). */
#ifndef CSV_DIRECT_H
#define CSV_DIRECT_H

#include <assert.h>
#include <stdint.h>
#include <sys/ioctl.h>

#define CSV_QUEUE_REGIONS_MAX 8u
#define CSV_QUEUE_TABLE_MAX 512u /* regions, with CSV_QUEUE_TABLE */
#define CSV_QUEUE_SIZE_MAX 1024u
#define CSV_QUEUE_SET_MAX 64u /* rings, with CSV_QUEUE_SET */

#define CSV_QUEUE_EVENT_INDEX 1u   /* the driver has accepted VIRTIO_RING_F_EVENT_IDX */
#define CSV_QUEUE_WRITE_THROUGH 2u /* it sends no flushes, so each write is durable when it completes */
#define CSV_QUEUE_DISCARDS 4u	   /* it may free the file's space */
/* Release 0.3.0 refuses the rest with EINVAL. */
#define CSV_QUEUE_TABLE 8u     /* region[0] holds `nregions` times struct csv_queue_region */
#define CSV_QUEUE_NO_WAIT 16u  /* the call ends if a request has to wait for a full or failed volume */
#define CSV_QUEUE_SET 32u      /* the call serves several rings; see struct csv_queue_ring */
#define CSV_QUEUE_HUGE 64u     /* some of the memory has huge pages */
#define CSV_QUEUE_PARTIAL 128u /* the guest has more memory; a request with data there gets an I/O error */
#define CSV_QUEUE_FLAGS 255u

/* A part of a memory file (memfd_create(2)) that is sealed against shrinking. */
struct csv_queue_region {
	uint64_t address; /* in the guest */
	uint64_t size, offset;
	int32_t fd;
	uint32_t zero;
};

/*
 * With CSV_QUEUE_SET, `kick` is a sealed memory file with `size` of these, which replace the fields of the same names.
 * When one ring stops, all do.  If the guest has broken one, the call returns its index plus 1.
 */
struct csv_queue_ring {
	uint64_t descriptors, available, used;
	int32_t kick, call;
	uint32_t abandoned, size;
};

/* The descriptors are the caller's, and stay open until the call returns.  Addresses are the guest's physical ones. */
struct csv_ioctl_queue {
	struct csv_queue_region region[CSV_QUEUE_REGIONS_MAX];
	struct csv_queue_region log; /* a bit for each 4096 bytes of the guest; size 0: writes are not logged */
	uint64_t descriptors, available, used; /* the parts of a split ring */
	uint64_t capacity;		       /* in bytes */
	int32_t kick, call;		       /* eventfds to and from csvfs */
	int32_t stop; /* an eventfd, or for a set also an epoll; the call returns when it is readable */
	uint32_t flags;
	char serial[20];
	uint32_t nregions;
	uint32_t abandoned; /* the next available index is this far ahead of the used one */
	uint32_t size;	    /* of the ring.  It comes last, so that an older csvfs refuses to be reloaded with it */
};
static_assert(sizeof(struct csv_ioctl_queue) == 368, "same on both sides");

/*
 * For root, on a file that is open for writing.  It serves the queue until `stop` or a signal (EINTR), also across a
 * crash or a reload of csvfs.  The ring then has no request in flight.  That also holds when CSV_QUEUE_NO_WAIT ends the
 * call, with ENOSPC for a full volume and EROFS for a failed one, and when the host cannot supply a page of the guest's
 * memory (EFAULT).  It holds as well for EPROTO: the next request breaks the ring's rules, or lies outside the regions.
 * After any other error, the requests that the guest has made available must be abandoned.
 *
 * With nregions 0, it only notes that the file is a direct disk.  Until the file is closed, the mount then cannot be
 * reloaded into a release without this ioctl, even while no queue runs.  That call returns those of `flags` that
 * csvfs knows, or 0 in release 0.3.0.  If it has flags, it also works on a directory, except in that release.
 */
#define CSV_IOC_QUEUE _IOW('C', 0x65, struct csv_ioctl_queue)

#endif
