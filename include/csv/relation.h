/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The records that tie a differencing disk to its parent (docs/internals/VHD.md, "Parents and children").  They are
 * extended attributes that csvfs hides from programs, so older releases need no feature bit.
 */
#ifndef CSV_RELATION_H
#define CSV_RELATION_H

#include <assert.h>
#include <inttypes.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "csv/attributes.h"
#include "csv/types.h"

/* On a container: struct csv_disk_place. */
#define CSV_RELATION_PLACE CSV_XATTR_CHAIN "place"
/* On a differencing disk: struct csv_disk_relation. */
#define CSV_RELATION_PARENT CSV_XATTR_CHAIN "parent"
/* On a parent, followed by CSV_RELATION_REF of a child.  The value is empty. */
#define CSV_RELATION_CHILD CSV_XATTR_CHAIN "child."
/* On the root, followed by the wanted identity as a GUID, a dot, and CSV_RELATION_REF of a waiting child. */
#define CSV_RELATION_WAITING CSV_XATTR_CHAIN "waiting."
/* On a kept parent that mv has not taken to another filesystem.  The value is empty. */
#define CSV_RELATION_ONLY_COPY CSV_XATTR_CHAIN "only-copy"
/* On the root: a scan of the whole volume has ended. */
#define CSV_RELATION_SCANNED CSV_XATTR_CHAIN "scanned"
#define CSV_RELATION_REF "%" PRIu64 ".%" PRIu32 /* inode and generation */

/* The folder in the root that keeps removed parents, each as INODE.NAME. */
#define CSV_KEPT_FOLDER ".csvfs-parents"

struct csv_disk_ref {
	csv_le64 ino;
	csv_le32 gen;
	csv_le32 reserved;
};

/* An older release copies these attributes like any other, so each names the inode that it is valid on. */
struct csv_disk_place {
	struct csv_disk_ref self, folder;
	char name[]; /* up to the end of the value, without a NUL */
};

#define CSV_RELATION_WAITS 1u /* the root lists it: it has no parent, or may get a nearer one */
#define CSV_RELATION_OVERLAY 2u /* a qcow2 image: `id` starts with the CRC32C of the backing file's last name */

struct csv_disk_relation {
	struct csv_disk_ref self, parent; /* parent: zeros if none has been found */
	uint8_t id[16];			  /* the identity that the header asks for */
	csv_le32 paths;			  /* CRC32C of the header's three paths, each with its NUL */
	csv_le32 flags;
};
static_assert(sizeof(struct csv_disk_relation) == 56, "56 bytes on disk");

/* The child that the name of an entry ends in. */
static inline bool csv_relation_entry(const char *name, uint64_t *ino, uint32_t *gen)
{
	const char *last = strrchr(name, '.'), *dot = last ? memrchr(name, '.', (size_t)(last - name)) : NULL;
	char *end, *gen_end;

	if (!dot)
		return false;
	*ino = strtoull(dot + 1, &end, 10);
	*gen = (uint32_t)strtoul(last + 1, &gen_end, 10);
	return end == last && !*gen_end && *ino && *gen;
}

#endif
