/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each metadata block has its volume's UUID and its own address, and a group's header has its number and length too.
 *
 *	1. Read the LUN from its start until two groups past the first such header.  That gives the size of a group, the
 *	   place of group 0, and perhaps the size of a journal.  An earlier format may have left headers too.  Nothing
 *	   proves which volume is wanted then, so the user must say.
 *	2. Find the newest copy of the superblock.  Group headers have spread copies.  A volume also leaves a copy
 *	   behind its last group, which stays when the LUN or the volume grows.
 *	3. Read the header of every group.  That gives the short groups and the added slots.
 *	4. Any copy may be stale, so it only adds to what the groups say.  Without a copy, or with any sign of a later
 *	   growth, the volume takes the whole LUN, because that loses no group.
 */
#include "tools/repair/find.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <uuid/uuid.h>

#include "fs/disk/geometry.h"
#include "fs/disk/spread.h"
#include "fs/disk/super.h"
#include "lib/base/try.h"
#include "tools/repair/beyond.h"
#include "tools/repair/gate.h"

#define READ_BLOCKS 1024u
#define VOLUMES_MAX 16u

/* What step 1 has seen of one volume. */
struct traces {
	uint8_t uuid[16];
	uint64_t start, len, number; /* of its first group; start 0: none */
	uint64_t ag_blocks;	     /* 0: no copy and no second group */
	uint64_t head;		     /* of the first journal but slot 0's; 0: none */
	uint32_t head_slot;
	bool head_of_0;
	time_t changed; /* of its newest inode, for people */
};

struct search {
	struct csv_bdev *dev;
	const struct csv_find_opts *opts;
	struct csv_why *why;
	uint64_t blocks; /* of the LUN */
	uint64_t until;	 /* step 1 ends here, once it has a group */
	bool has_group;
	uint8_t *pages;
	struct traces volume[VOLUMES_MAX];
	unsigned n;
};

/* ---- step 1 ---- */

static struct traces *traces_of(struct search *s, const uint8_t *uuid)
{
	for (unsigned i = 0; i < s->n; i++)
		if (!memcmp(s->volume[i].uuid, uuid, 16))
			return &s->volume[i];
	if (s->n == VOLUMES_MAX || (s->opts->uuid && memcmp(s->opts->uuid, uuid, 16) != 0))
		return NULL;
	memcpy(s->volume[s->n].uuid, uuid, 16);
	return &s->volume[s->n++];
}

static void note_group(struct search *s, struct traces *t, uint64_t block, const struct csv_disk_ag *d)
{
	uint64_t number = csv_le64_get(d->hdr.owner);
	struct csv_super copy;

	if (number >= CSV_AG_COUNT_MAX)
		return;
	if (!t->start) {
		t->start = block;
		t->len = csv_le64_get(d->blocks);
		t->number = number;
		s->has_group = true;
		s->until = MAX(s->until, block + 2 * csv_geo_ag_blocks(s->blocks) + 1);
	} else if (!t->ag_blocks && number > t->number) {
		t->ag_blocks = (block - t->start) / (number - t->number);
	}
	if (csv_spread_get(d, &copy))
		t->ag_blocks = copy.ag_blocks;
}

/* A volume with long journals may begin its groups far behind those of another. */
static void note_head(struct search *s, struct traces *t, uint64_t block, uint32_t slot)
{
	if (t->start)
		return;
	s->until = MAX(s->until, block + CSV_JOURNAL_BLOCKS_MAX + 1);
	t->head_of_0 |= !slot;
	if (slot && !t->head) {
		t->head = block;
		t->head_slot = slot;
	}
}

static void note_block(struct search *s, uint64_t block, const void *page)
{
	const struct csv_block_hdr *h = page;
	const struct csv_disk_inode *inode = page;
	uint32_t magic = csv_le32_get(h->magic);
	struct traces *t;

	if ((magic != CSV_MAGIC_AG && magic != CSV_MAGIC_JHEAD && magic != CSV_MAGIC_INODE) ||
	    csv_block_verify(page, h->uuid, block, magic, NULL) != CSV_OK || !(t = traces_of(s, h->uuid)))
		return;
	if (magic == CSV_MAGIC_AG)
		note_group(s, t, block, page);
	else if (magic == CSV_MAGIC_JHEAD)
		note_head(s, t, block, csv_le16_get(h->slot));
	else
		t->changed = MAX(t->changed, (time_t)csv_le64_get(inode->ctime.sec));
}

static enum csv_err read_blocks(struct search *s, uint64_t block, uint64_t n)
{
	enum csv_err err = csv_bdev_read(s->dev, block << CSV_BLOCK_SHIFT, s->pages, n << CSV_BLOCK_SHIFT);

	return err ? csv_fail_block(s->why, err, block, "the LUN cannot be read: %s", csv_err_text(err)) : CSV_OK;
}

static enum csv_err collect_traces(struct search *s)
{
	for (uint64_t b = 0; b < s->blocks && !(s->has_group && b >= s->until); b += READ_BLOCKS) {
		uint64_t n = MIN(READ_BLOCKS, s->blocks - b);

		if (s->opts->progress)
			s->opts->progress(s->opts->progress_arg, 1, b, s->blocks);
		TRY(read_blocks(s, b, n));
		for (uint64_t i = 0; i < n; i++)
			note_block(s, b + i, s->pages + i * CSV_BLOCK_SIZE);
	}
	return CSV_OK;
}

static enum csv_err choose_volume(struct search *s, struct traces **chosen)
{
	char list[VOLUMES_MAX * 80] = "";
	unsigned n = 0;

	for (struct traces *t = s->volume; t < s->volume + s->n; t++) {
		char uuid[UUID_STR_LEN], date[32] = "";
		struct tm tm;

		if (!t->start)
			continue;
		uuid_unparse_lower(t->uuid, uuid);
		if (t->changed && gmtime_r(&t->changed, &tm))
			strftime(date, sizeof(date), " (used on %F %R UTC)", &tm);
		sprintf(list + strlen(list), "%s%s%s", n++ ? ", " : "", uuid, date);
		*chosen = t;
	}
	if (!n)
		return csv_fail(s->why, CSV_NOTCSV, "check that this is the right LUN",
				"no csvfs superblock, and no other trace of %s volume", s->opts->uuid ? "that" : "a");
	if (n > 1)
		return csv_fail(s->why, CSV_USAGE, "choose one with --uuid",
				"no superblock, and groups of %u volumes: %.200s", n, list);
	return CSV_OK;
}

/* ---- steps 2 and 3 ---- */

struct groups {
	uint64_t added;	       /* bit n: a group has the journal of slot n */
	uint64_t end;	       /* of the last one that was found */
	struct csv_super copy; /* the newest; blocks 0: none */
};

static enum csv_err begin_super(struct search *s, const struct traces *t, struct csv_super *sb)
{
	bool is_last = t->start + t->len + CSV_AG_LAST_MIN >= s->blocks;

	*sb = (struct csv_super){ .blocks = s->blocks, .ag_blocks = t->ag_blocks };
	memcpy(sb->uuid, t->uuid, 16);
	memcpy(sb->volume_uuid, t->uuid, 16);
	if (!sb->ag_blocks)
		sb->ag_blocks = is_last || t->len % CSV_AG_BLOCKS_MIN ? csv_geo_ag_blocks(s->blocks) : t->len;
	if (sb->ag_blocks < CSV_AG_BLOCKS_MIN || sb->ag_blocks > CSV_AG_BLOCKS_MAX ||
	    t->start < t->number * sb->ag_blocks + csv_geo_ag_start(1, CSV_JOURNAL_BLOCKS_MIN))
		return csv_fail_block(s->why, CSV_DAMAGED, t->start, "the groups that are left give no valid layout");
	sb->ag_start = t->start - t->number * sb->ag_blocks;
	sb->ag_count = (uint32_t)MIN(csv_geo_ag_count(s->blocks, sb->ag_start, sb->ag_blocks), CSV_AG_COUNT_MAX);
	sb->mchunk_blocks = csv_geo_mchunk_blocks(sb->ag_blocks);
	return CSV_OK;
}

/* *len: the group's length by its header, which is in s->pages then; 0: the header is lost. */
static enum csv_err read_header(struct search *s, const struct csv_super *sb, uint32_t ag, uint64_t *len)
{
	const struct csv_disk_ag *d = (const void *)s->pages;
	uint64_t start = csv_ag_first(sb, ag);

	TRY(read_blocks(s, start, 1));
	*len = csv_le64_get(d->blocks);
	if (csv_block_verify(d, sb->uuid, start, CSV_MAGIC_AG, NULL) != CSV_OK || csv_le64_get(d->hdr.owner) != ag ||
	    *len < CSV_AG_LAST_MIN || *len > sb->ag_blocks)
		*len = 0;
	return CSV_OK;
}

static void note_copy(const struct csv_super *sb, const struct csv_super *copy, struct groups *g)
{
	if (!memcmp(copy->uuid, sb->uuid, 16) && copy->ag_start == sb->ag_start && copy->ag_blocks == sb->ag_blocks &&
	    copy->version > g->copy.version)
		g->copy = *copy;
}

/* A superblock lies at most a remainder behind the group that was the last one when it was written. */
static enum csv_err look_behind(struct search *s, const struct csv_super *sb, uint64_t end, struct groups *g)
{
	for (uint64_t b = end; b < end + CSV_AG_LAST_MIN && b < s->blocks; b++) {
		struct csv_super copy;
		enum csv_err err = csv_super_read_copy(s->dev, b, &copy, NULL);

		if (err == CSV_NOMEM)
			return err;
		if (!err && copy.blocks == b + 1)
			note_copy(sb, &copy, g);
	}
	return CSV_OK;
}

static enum csv_err find_copy(struct search *s, const struct csv_super *sb, struct groups *g)
{
	for (uint32_t ag = 0; ag < sb->ag_count; ag++) {
		struct csv_super copy;
		uint64_t len;

		TRY(read_header(s, sb, ag, &len));
		if (!len)
			continue;
		g->end = csv_ag_first(sb, ag) + len;
		if (csv_spread_get((const void *)s->pages, &copy))
			note_copy(sb, &copy, g);
		if (len < sb->ag_blocks)
			TRY(look_behind(s, sb, g->end, g));
	}
	TRY(look_behind(s, sb, g->end, g));
	if (g->copy.blocks)
		TRY(look_behind(s, sb, g->copy.blocks - 1, g));
	if (g->copy.features_incompat & ~(CSV_FEATURES_INCOMPAT_KNOWN | CSV_INCOMPAT_REPAIRING))
		return csv_fail(s->why, CSV_FEATURE, "use a newer csvfs",
				"the volume has unknown incompatible features");
	if (MAX(g->copy.blocks, g->end + 1) > s->blocks)
		return csv_fail_block(s->why, CSV_DAMAGED, s->blocks, "the volume is larger than the LUN");
	return CSV_OK;
}

static enum csv_err read_groups(struct search *s, struct csv_super *sb, struct groups *g)
{
	const struct csv_disk_ag *d = (const void *)s->pages;

	for (uint32_t ag = 0; ag < sb->ag_count; ag++) {
		uint64_t len;

		TRY(read_header(s, sb, ag, &len));
		for (unsigned i = 0; len && i < CSV_AG_JOURNALS_MAX; i++)
			if (csv_le32_get(d->journal[i].start) && csv_le32_get(d->journal[i].slot) < CSV_SLOTS_MAX)
				g->added |= 1ull << csv_le32_get(d->journal[i].slot);
		/* A group's length never changes, so a stale copy knows it too. */
		if (!len && ag < g->copy.ag_count)
			len = csv_ag_len(&g->copy, ag);
		if (!len || len == csv_ag_len(sb, ag))
			continue;
		if (sb->nshort_ag == CSV_SHORT_AGS_MAX) { /* It cannot have grown any further. */
			sb->blocks = csv_ag_first(sb, ag) + len + 1;
			sb->ag_count = ag + 1;
			break;
		}
		sb->short_ag[sb->nshort_ag++] = (struct csv_short_ag){ ag, len };
	}
	return CSV_OK;
}

/* ---- step 4 ---- */

static bool divides(uint64_t room, uint64_t slots)
{
	return slots && slots <= CSV_SLOTS_MAX && room % slots == 0 && room / slots >= CSV_JOURNAL_BLOCKS_MIN &&
	       room / slots <= CSV_JOURNAL_BLOCKS_MAX;
}

/* How many journals lie before the groups.  If nothing tells, their heads are lost, and any number that fits will do.
 */
static uint32_t count_journals(const struct traces *t, const struct groups *g, uint64_t ag_start)
{
	uint64_t room = ag_start - CSV_JOURNAL_START;
	const uint64_t told[] = {
		t->head > CSV_JOURNAL_START && t->head < ag_start ? room * t->head_slot / (t->head - CSV_JOURNAL_START)
								  : 0,
		g->added ? (uint64_t)__builtin_ctzll(g->added) : 0,
		room / CSV_JOURNAL_BLOCKS_DEFAULT * (room % CSV_JOURNAL_BLOCKS_DEFAULT == 0),
		t->head_of_0,
	};

	for (size_t i = 0; i < sizeof(told) / sizeof(told[0]); i++)
		if (divides(room, told[i]))
			return (uint32_t)told[i];
	for (uint32_t i = 0; i < CSV_SLOTS_MAX; i++) {
		uint32_t slots = i < CSV_SLOTS_DEFAULT ? CSV_SLOTS_DEFAULT - i : i + 1;

		if (divides(room, slots))
			return slots;
	}
	return 0;
}

/* Makes up what only a copy could have told. */
static enum csv_err guess(struct search *s, struct csv_env *env, const struct traces *t, const struct groups *g,
			  struct csv_super *sb)
{
	sb->slots = count_journals(t, g, sb->ag_start);
	if (!sb->slots || !g->end)
		return csv_fail_block(s->why, CSV_DAMAGED, t->start, "the groups that are left give no valid layout");
	sb->journal_blocks = (uint32_t)((sb->ag_start - CSV_JOURNAL_START) / sb->slots);
	sb->root_inode = sb->ag_start + csv_ag_own(csv_ag_len(sb, 0)) + 1;
	snprintf(sb->name, sizeof(sb->name), CSV_FOUND_NAME);
	snprintf(sb->cluster, sizeof(sb->cluster), "%s", s->opts->cluster);
	env->random(env, &sb->hash_seed, sizeof(sb->hash_seed));
	sb->features_incompat = sb->nshort_ag ? CSV_INCOMPAT_GROWN : 0;
	return CSV_OK;
}

/* *sb covers the whole LUN.  It becomes the copy, and keeps that size if an older release may have grown the volume. */
static enum csv_err take_copy(struct search *s, const struct groups *g, struct csv_super *sb)
{
	const struct csv_super whole = *sb;
	bool grown = g->end > csv_ag_first(sb, g->copy.ag_count);

	if (!grown && whole.ag_count > g->copy.ag_count)
		TRY(csv_points_beyond(s->dev, &g->copy, &grown));
	*sb = g->copy;
	if (!grown)
		return CSV_OK;
	sb->blocks = whole.blocks;
	sb->ag_count = whole.ag_count;
	sb->nshort_ag = whole.nshort_ag;
	memcpy(sb->short_ag, whole.short_ag, sizeof(sb->short_ag));
	sb->features_incompat |= CSV_INCOMPAT_GROWN;
	return CSV_OK;
}

static enum csv_err find(struct search *s, struct csv_env *env, struct csv_found *found)
{
	struct csv_super *sb = &found->sb;
	struct groups g = { 0 };
	struct traces *t = NULL;
	uint32_t nsec;
	int64_t sec;

	TRY(collect_traces(s));
	TRY(choose_volume(s, &t));
	TRY(begin_super(s, t, sb));
	TRY(find_copy(s, sb, &g));
	TRY(read_groups(s, sb, &g));
	env->wall(env, &sec, &nsec);
	sb->created_sec = (uint64_t)sec;
	found->anonymous = !g.copy.blocks;
	TRY(found->anonymous ? guess(s, env, t, &g, sb) : take_copy(s, &g, sb));
	if (g.added >> (sb->slots - 1) > 1) {
		sb->slots = 64u - (unsigned)__builtin_clzll(g.added);
		sb->features_incompat |= CSV_INCOMPAT_SLOTS_ADDED;
	}
	/* Without the feature `clones`, the repair would take shared extents for damage. */
	found->clones_assumed = !found->anonymous && !csv_super_has_clones(sb);
	sb->features_incompat |= CSV_INCOMPAT_CLONES | CSV_INCOMPAT_REPAIRING;
	/* A journal may bring back a copy that was not seen here, and that must not count as the newer one. */
	sb->version = MAX(sb->version, sec > 0 ? (uint64_t)sec << 8 : 0);
	return csv_super_writable(sb, s->why);
}

enum csv_err csv_super_find(struct csv_bdev *dev, struct csv_env *env, const struct csv_find_opts *opts,
			    struct csv_found *found, struct csv_why *why)
{
	struct search s = { .opts = opts, .why = why, .blocks = csv_bdev_size(dev) >> CSV_BLOCK_SHIFT };
	enum csv_err err;

	TRY(csv_gate_open(dev, true, &s.dev));
	s.pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)READ_BLOCKS * CSV_BLOCK_SIZE);
	err = s.pages ? find(&s, env, found) : CSV_NOMEM;
	/* A copy that could not be read must not count as lost. */
	if (err == CSV_OK)
		err = csv_gate_shut(s.dev, why);
	free(s.pages);
	csv_bdev_close(s.dev);
	return err;
}
