/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The UUID of a copy records which volume it was copied from.  Every release stores and reports a UUID unchanged, so
 * this needs no feature bit, and it can be read while the volume is paused.  The layout is version 8 of RFC 9562:
 *
 *	bytes 0..7	random, except for the version
 *	bytes 8..11	the first four bytes of the UUID that `format` gave the first original, except for the variant
 *	bytes 12..15	the first four bytes of the UUID that this volume had before
 */
#ifndef CSV_DISK_LINEAGE_H
#define CSV_DISK_LINEAGE_H

#include "fs/disk/super.h"

/* A greater value means a closer relation. */
enum csv_lineage {
	CSV_LINEAGE_NONE,
	CSV_LINEAGE_INDIRECT, /* a copy of a copy, or a copy that got a new UUID twice */
	CSV_LINEAGE_DIRECT,
	CSV_LINEAGE_SAME, /* a copy without a UUID of its own; only the caller can tell */
};

/* Replaces a volume's UUID with a new one for its copy. */
void csv_uuid_for_copy(struct csv_env *env, uint8_t uuid[16]);
/* How the volume `copy` descends from the volume `original`. */
enum csv_lineage csv_uuid_lineage(const uint8_t copy[16], const uint8_t original[16]);

#endif
