/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A VHD keeps its ID when it is written, so a child cannot tell that its parent has changed.  The parent therefore lists
 * the IDs of the children that it has had.  The attribute is an ordinary one, so that it travels with a backup.
 */
#ifndef CSV_HISTORY_H
#define CSV_HISTORY_H

#include <stddef.h>
#include <string.h>

#include "csv/attributes.h"
#include "csv/types.h"

#define CSV_HISTORY_MAX 1024u /* children; the oldest is forgotten */

struct csv_disk_history {
	csv_le32 outdated;		  /* this many at the start were made before the last change */
	uint8_t ids[CSV_HISTORY_MAX][16]; /* oldest first, up to the end of the value */
};

struct csv_history {
	struct csv_disk_history disk;
	size_t count, outdated;
};

enum csv_history_state { CSV_HISTORY_UNKNOWN, CSV_HISTORY_VALID, CSV_HISTORY_OUTDATED };

/* After `len` bytes have been read into h->disk. */
static inline void csv_history_load(struct csv_history *h, size_t len)
{
	h->count = len > sizeof(h->disk.outdated) ? (len - sizeof(h->disk.outdated)) / sizeof(*h->disk.ids) : 0;
	h->outdated = h->count ? csv_le32_get(h->disk.outdated) : 0;
}

/* Returns the length of h->disk. */
static inline size_t csv_history_store(struct csv_history *h)
{
	h->disk.outdated = csv_le32_of((uint32_t)h->outdated);
	return sizeof(h->disk.outdated) + h->count * sizeof(*h->disk.ids);
}

static inline enum csv_history_state csv_history_find(const struct csv_history *h, const uint8_t id[16])
{
	for (size_t i = 0; i < h->count; i++)
		if (!memcmp(h->disk.ids[i], id, sizeof(*h->disk.ids)))
			return i < h->outdated ? CSV_HISTORY_OUTDATED : CSV_HISTORY_VALID;
	return CSV_HISTORY_UNKNOWN;
}

static inline void csv_history_add(struct csv_history *h, const uint8_t id[16])
{
	if (h->count == CSV_HISTORY_MAX) {
		memmove(h->disk.ids, h->disk.ids + 1, --h->count * sizeof(*h->disk.ids));
		h->outdated -= h->outdated > 0;
	}
	memcpy(h->disk.ids[h->count++], id, sizeof(*h->disk.ids));
}

#endif
