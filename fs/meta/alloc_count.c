/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Counting the free space, without the groups' locks (docs/internals/JOURNAL.md). */
#include <stdlib.h>

#include "fs/disk/buf_priv.h"
#include "fs/disk/super.h"
#include "fs/meta/alloc_priv.h"

/* Group headers read at once.  A volume with no more groups is always counted whole. */
#define SCAN_BATCH 256u
#define SCAN_INTERVAL_NS 1000000000ull

static void set_hint(struct csv_ag_mem *m, const struct csv_disk_ag *d)
{
	m->hint = m->damaged & CSV_AG_BITMAPS ? 0 : csv_le64_get(d->free_total);
}

/* The operation may still be undone, so the next count looks again. */
void csv_alloc_saw(struct csv_group *g)
{
	struct csv_alloc *a = g->fs->alloc;

	pthread_mutex_lock(&a->mutex);
	set_hint(&a->ag[g->ag], g->d);
	a->ag[g->ag].counted = false;
	pthread_mutex_unlock(&a->mutex);
}

void csv_alloc_doubt_counts(struct csv_fs *fs)
{
	pthread_mutex_lock(&fs->alloc->mutex);
	for (uint32_t ag = 0; ag < fs->sb.ag_count; ag++)
		fs->alloc->ag[ag].counted = false;
	pthread_mutex_unlock(&fs->alloc->mutex);
}

/* Marks the groups that the node in this slot has changed. */
static void follow_slot(struct csv_fs *fs, uint32_t slot)
{
	struct csv_alloc *a = fs->alloc;
	uint32_t groups[CSV_JHEAD_CHANGES];
	uint64_t seen;
	unsigned n;

	pthread_mutex_lock(&a->mutex);
	seen = a->head_seen[slot];
	pthread_mutex_unlock(&a->mutex);
	if (!csv_journal_changes(fs, slot, &seen, groups, &n))
		csv_alloc_doubt_counts(fs);
	pthread_mutex_lock(&a->mutex);
	a->head_seen[slot] = seen;
	for (unsigned i = 0; i < n; i++)
		if (groups[i] < fs->sb.ag_count)
			a->ag[groups[i]].counted = false;
	pthread_mutex_unlock(&a->mutex);
}

/* Takes the next batch of groups from *next on.  They count as read already, so that a change meanwhile is not lost. */
static unsigned take_uncounted(struct csv_fs *fs, uint32_t *next, uint32_t groups[SCAN_BATCH])
{
	struct csv_alloc *a = fs->alloc;
	unsigned n = 0;

	pthread_mutex_lock(&a->mutex);
	for (; *next < fs->sb.ag_count && n < SCAN_BATCH; ++*next) {
		if (!a->ag[*next].counted)
			groups[n++] = *next;
		a->ag[*next].counted = true;
	}
	pthread_mutex_unlock(&a->mutex);
	return n;
}

static bool is_good(struct csv_fs *fs, uint32_t ag, const void *page)
{
	return csv_block_verify(page, fs->sb.uuid, csv_ag_first(&fs->sb, ag), CSV_MAGIC_AG, NULL) == CSV_OK &&
	       csv_verifier_of(CSV_MAGIC_AG)(&fs->sb, page, NULL) == CSV_OK;
}

/* Reads the headers past the cache, unless they are in it.  One that another node is just writing keeps its old hint.
 */
static enum csv_err scan_some(struct csv_fs *fs, const uint32_t *groups, unsigned n, struct csv_disk_ag *pages)
{
	struct csv_alloc *a = fs->alloc;
	struct csv_bdev_batch *batch;
	bool cached[SCAN_BATCH] = {};
	enum csv_err err = csv_bdev_batch_begin(fs->dev, &batch);

	for (unsigned i = 0; i < n && err == CSV_OK; i++) {
		uint64_t block = csv_ag_first(&fs->sb, groups[i]);

		csv_fs_lock_shared(fs);
		cached[i] = csv_cache_peek(fs, block, &pages[i]);
		csv_fs_unlock(fs);
		if (!cached[i])
			csv_bdev_batch_read(batch, block << CSV_BLOCK_SHIFT, &pages[i], CSV_BLOCK_SIZE);
	}
	if (err == CSV_OK)
		err = csv_bdev_batch_wait(batch);
	for (unsigned i = 0; i < n; i++) {
		bool good = err == CSV_OK && (cached[i] || is_good(fs, groups[i], &pages[i]));

		pthread_mutex_lock(&a->mutex);
		if (good)
			set_hint(&a->ag[groups[i]], &pages[i]);
		else
			a->ag[groups[i]].counted = false;
		pthread_mutex_unlock(&a->mutex);
	}
	return err;
}

static enum csv_err scan(struct csv_fs *fs)
{
	struct csv_disk_ag *pages = aligned_alloc(CSV_BLOCK_SIZE, SCAN_BATCH * sizeof(*pages));
	uint32_t groups[SCAN_BATCH], next = 0;
	enum csv_err err = CSV_OK;
	unsigned n;

	if (!pages)
		return CSV_NOMEM;
	if (fs->sb.ag_count <= SCAN_BATCH)
		csv_alloc_doubt_counts(fs);
	else
		for (uint32_t slot = 0; slot < fs->sb.slots; slot++)
			if (!fs->journal || slot != fs->slot)
				follow_slot(fs, slot);
	while (err == CSV_OK && (n = take_uncounted(fs, &next, groups)))
		err = scan_some(fs, groups, n, pages);
	free(pages);
	return err;
}

uint64_t csv_alloc_free_known(struct csv_fs *fs)
{
	struct csv_alloc *a = fs->alloc;
	uint64_t sum = 0;

	pthread_mutex_lock(&a->mutex);
	for (uint32_t i = 0; i < fs->sb.ag_count; i++)
		sum += a->ag[i].hint;
	pthread_mutex_unlock(&a->mutex);
	return sum;
}

enum csv_err csv_alloc_free_blocks(struct csv_fs *fs, uint64_t *free_blocks)
{
	struct csv_alloc *a = fs->alloc;
	uint64_t now = fs->env->mono_ns(fs->env);
	enum csv_err err = CSV_OK;
	bool due;

	pthread_mutex_lock(&a->mutex);
	due = a->scanned_ns == 0 || now - a->scanned_ns > SCAN_INTERVAL_NS;
	if (due)
		a->scanned_ns = now ? now : 1;
	pthread_mutex_unlock(&a->mutex);
	if (due)
		err = scan(fs);
	*free_blocks = csv_alloc_free_known(fs);
	return err;
}
