/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * use.I: held in PR while a named VM reads an image.  It travels as CSV_RES_OPEN with one more bit set in the inode's
 * number, because csvlockd of the first release refuses types that it does not know.
 */
#ifndef CSV_LIB_LOCK_USE_H
#define CSV_LIB_LOCK_USE_H

#include <stddef.h>
#include <stdio.h>

#include "csv/lock.h"

#define CSV_RES_USE_BIT (1ull << 40) /* the number of an inode has 40 bits */

static inline struct csv_res csv_res_use(uint64_t ino)
{
	return csv_res(CSV_RES_OPEN, ino | CSV_RES_USE_BIT);
}

/* share.I or share-view.I: held in PR by those who write a shared image by its own name, or by that of its view. */
static inline struct csv_res csv_res_share(uint64_t ino, bool of_view)
{
	return csv_res(CSV_RES_OPEN, ino | (of_view ? 3 : 2) * CSV_RES_USE_BIT);
}

/* vm.H: held in PR while the VM with this name has an image of the volume open.  H is 40 bits of the name's FNV-1a. */
static inline struct csv_res csv_res_vm(const char *name)
{
	uint64_t hash = 0xcbf29ce484222325ull;

	for (; *name; name++)
		hash = (hash ^ (unsigned char)*name) * 0x100000001b3ull;
	return csv_res(CSV_RES_OPEN, (hash ^ hash >> 40) % CSV_RES_USE_BIT | 4 * CSV_RES_USE_BIT);
}

/* The name of any lock, as in "inode.17" or "use.17". */
static inline void csv_res_to_text(struct csv_res res, char *text, size_t size)
{
	static const char *const kinds[] = { NULL, "use", "share", "share-view", "vm" };
	uint64_t kind = res.type == CSV_RES_OPEN ? res.id / CSV_RES_USE_BIT % 5 : 0;

	snprintf(text, size, "%s.%llu", kind ? kinds[kind] : csv_res_type_name(res.type),
		 (unsigned long long)(res.id - kind * CSV_RES_USE_BIT));
}

#endif
