/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Extents of a file that cannot be: gone, or as much of them as can. */
#include <string.h>

#include "fs/data/map.h"
#include "tools/repair/tree.h"

static bool extent_good(const struct rep *r, const struct rep_tree *t, size_t i, const struct csv_disk_extent *d)
{
	uint64_t len = csv_le32_get(d->len);

	return len > 0 && csv_extent_flags_valid(&r->sb, csv_le32_get(d->flags)) &&
	       csv_extent_key_valid(t->rec[i].key, len, csv_le32_get(d->flags)) &&
	       chk_is_data(&r->sb, csv_le64_get(d->phys), len);
}

/* The part of an extent that lies before `end` is another's: what is left of it; false: nothing. */
static bool cut_front(struct rep_rec *rec, struct csv_disk_extent *d, uint64_t end)
{
	uint64_t over = end - rec->key;

	if (over >= csv_le32_get(d->len))
		return false;
	rec->key = end;
	d->phys = csv_le64_of(csv_le64_get(d->phys) + over);
	d->len = csv_le32_of((uint32_t)(csv_le32_get(d->len) - over));
	return true;
}

void rep_extents(struct rep *r, struct rep_tree *t, struct rep_extents *sum)
{
	uint64_t end = 0;

	*sum = (struct rep_extents){ 0 };
	for (size_t i = 0; i < t->n; i++) {
		struct csv_disk_extent d = { 0 };
		bool good = t->rec[i].len == sizeof(d);

		if (good)
			memcpy(&d, rep_value(t, i), sizeof(d));
		good = good && extent_good(r, t, i, &d);
		if (good && t->rec[i].key < end) {
			good = cut_front(&t->rec[i], &d, end);
			if (good)
				memcpy(rep_value(t, i), &d, sizeof(d));
			t->dirty = true;
		}
		if (!good) {
			rep_lost(r, t->ino,
				 "an extent that cannot be is gone: the file has a hole from its block %llu on, of "
				 "4096 bytes each",
				 (unsigned long long)t->rec[i].key);
			t->rec[i].len = REP_GONE;
			continue;
		}
		end = t->rec[i].key + csv_le32_get(d.len);
		sum->blocks += csv_le32_get(d.len);
		if (!(csv_le32_get(d.flags) & CSV_EXTENT_UNWRITTEN) && end <= CSV_MAP_BLOCKS_MAX)
			sum->written = end;
	}
	rep_tree_sweep(t);
}
