/* SPDX-License-Identifier: GPL-2.0-or-later */
/* ioctl FITRIM, by which fstrim(8) gives back to the LUN what is free: one group after the other, each held EX
 * meanwhile. */
#include "fs/disk/geometry.h"
#include "fs/ops/bodies.h"

/* The group is answered, or a part of it. Any thread. */
static void trimmed(struct csv_trim *t, uint64_t blocks)
{
	struct csv_freq *r = csv_list_entry(t, struct csv_freq, u.trim.trim);

	r->u.trim.done += blocks;
	if (!r->u.trim.next)
		r->u.trim.ag++;
	if (freq_is_interrupted(r))
		freq_end(r, CSV_INTR);
	else
		freq_again(r);
}

/* What of the range lies in the group, in blocks from its start; false: nothing. */
static bool part(const struct csv_freq *r, uint64_t *from, uint64_t *to)
{
	const struct csv_super *sb = &r->m->fs.sb;
	uint64_t first = csv_ag_first(sb, r->u.trim.ag), len = csv_ag_len(sb, r->u.trim.ag);

	*from = r->u.trim.from > first ? r->u.trim.from - first : 0;
	*to = r->u.trim.to > first ? r->u.trim.to - first : 0;
	if (*to > len)
		*to = len;
	if (*from < r->u.trim.next)
		*from = r->u.trim.next;
	return *from < *to;
}

static enum csv_err trim_body(struct csv_freq *r)
{
	const struct csv_super *sb = &r->m->fs.sb;
	uint64_t from = 0, to = 0;
	enum csv_err err;

	while (r->u.trim.ag < sb->ag_count && !part(r, &from, &to)) {
		r->u.trim.next = 0;
		r->u.trim.ag++;
	}
	if (r->u.trim.ag == sb->ag_count)
		return CSV_OK;
	TRY(freq_hold(r, CSV_RES_AG, r->u.trim.ag, CSV_EX));
	TRY(freq_missing(r));
	err = csv_trim_start(&r->m->fs, &r->u.trim.trim, r->u.trim.ag, from, to, r->u.trim.min, &r->u.trim.next);
	return err == CSV_OK ? FREQ_LATER : err;
}

/* Bytes as blocks that lie in them as a whole. */
static uint64_t up(uint64_t bytes)
{
	return (bytes >> CSV_BLOCK_SHIFT) + (bytes % CSV_BLOCK_SIZE != 0);
}

/* ext4 and XFS refuse the same ranges: none of them can hold a free extent that qualifies. */
static bool range_is_valid(struct csv_freq *r)
{
	struct csv_fs *fs = &r->m->fs;
	bool valid;

	csv_fs_lock_shared(fs);
	valid = r->u.trim.start >> CSV_BLOCK_SHIFT < fs->sb.blocks && r->u.trim.len >= CSV_BLOCK_SIZE &&
		r->u.trim.min <= fs->sb.ag_blocks;
	csv_fs_unlock(fs);
	return valid;
}

/* Another node may have grown the volume, so the range is checked against a fresh superblock. */
static enum csv_err check_body(struct csv_freq *r)
{
	TRY(freq_hold_volume(r));
	TRY(freq_missing(r));
	if (!range_is_valid(r))
		return CSV_INVAL;
	freq_next(r, trim_body);
	return FREQ_LATER;
}

void trim_start(struct csv_freq *r, uint64_t start, uint64_t len, uint64_t minlen)
{
	r->body = check_body;
	r->slow = true;
	r->u.trim.trim.done = trimmed;
	r->u.trim.start = start;
	r->u.trim.len = len;
	r->u.trim.from = up(start);
	r->u.trim.to = len > UINT64_MAX - start ? UINT64_MAX : (start + len) >> CSV_BLOCK_SHIFT;
	r->u.trim.min = minlen ? up(minlen) : 1;
	freq_start(r);
}
