/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The start of a qcow2 image (QEMU's docs/interop/qcow2). */
#ifndef CSV_LIB_VM_QCOW2_HEADER_H
#define CSV_LIB_VM_QCOW2_HEADER_H

#include <assert.h>
#include <endian.h>
#include <stdint.h>

#define CSV_QCOW2_MAGIC "QFI\xfb"
#define CSV_QCOW2_EXTERNAL_DATA 4u /* an incompatible feature */
#define CSV_QCOW2_NAME_MAX 1023u
#define CSV_QCOW2_L1_MAX (4u << 20) /* entries: QEMU's limit */

/* In big-endian order.  The name is that of the backing file. */
struct csv_qcow2_header {
	char magic[4];
	uint32_t version;
	uint64_t name_offset;
	uint32_t name_length, cluster_bits;
	uint64_t size;
	uint32_t encryption, l1_entries;
	uint64_t l1_offset, refcount_offset;
	uint32_t refcount_clusters, snapshots;
	uint64_t snapshots_offset, incompatible; /* the last one since version 3 */
};
static_assert(sizeof(struct csv_qcow2_header) == 80, "as on the disk");

static inline uint64_t csv_qcow2_incompatible(const struct csv_qcow2_header *h)
{
	return be32toh(h->version) >= 3 ? be64toh(h->incompatible) : 0;
}

#endif
