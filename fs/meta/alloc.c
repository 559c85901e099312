/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sets of groups, what this node knows of each group's room, and which one to try next. */
#include <stdlib.h>
#include <string.h>

#include "fs/meta/alloc_priv.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

bool csv_agset_has(const struct csv_agset *set, uint32_t ag)
{
	for (unsigned i = 0; i < set->n; i++)
		if (set->ag[i] == ag)
			return true;
	return false;
}

bool csv_agset_add(struct csv_agset *set, uint32_t ag)
{
	if (csv_agset_has(set, ag))
		return true;
	if (set->n == CSV_AGSET_MAX)
		return false;
	set->ag[set->n++] = ag;
	return true;
}

enum csv_err csv_alloc_new(struct csv_fs *fs)
{
	struct csv_alloc *a = calloc(1, sizeof(*a));

	if (!a)
		return CSV_NOMEM;
	a->ag = calloc(fs->sb.ag_count, sizeof(*a->ag));
	if (!a->ag) {
		free(a);
		return CSV_NOMEM;
	}
	for (uint32_t i = 0; i < fs->sb.ag_count; i++)
		a->ag[i].hint = csv_ag_len(&fs->sb, i) - csv_ag_own(csv_ag_len(&fs->sb, i));
	pthread_mutex_init(&a->mutex, NULL);
	pthread_mutex_init(&a->growing, NULL);
	csv_cond_init_mono(&a->settled);
	csv_list_init(&a->discards);
	csv_list_init(&a->ready);
	csv_list_init(&a->paced);
	csv_list_init(&a->waits);
	a->fs = fs;
	fs->alloc = a;
	return CSV_OK;
}

enum csv_err csv_alloc_grow(struct csv_fs *fs, const struct csv_super *sb)
{
	struct csv_alloc *a = fs->alloc;
	struct csv_ag_mem *ag;
	uint32_t n = fs->sb.ag_count;

	if (sb->ag_count <= n)
		return CSV_OK;
	pthread_mutex_lock(&a->mutex);
	ag = realloc(a->ag, sb->ag_count * sizeof(*ag));
	if (ag) {
		a->ag = ag;
		memset(ag + n, 0, (sb->ag_count - n) * sizeof(*ag));
		for (uint32_t i = n; i < sb->ag_count; i++)
			ag[i].hint = csv_ag_len(sb, i) - csv_ag_own(csv_ag_len(sb, i));
		a->scanned_ns = 0;
	}
	pthread_mutex_unlock(&a->mutex);
	return ag ? CSV_OK : CSV_NOMEM;
}

void csv_alloc_free(struct csv_fs *fs)
{
	struct csv_alloc *a = fs->alloc;

	if (!a)
		return;
	csv_discard_end(fs);
	for (uint32_t i = 0; i < fs->sb.ag_count; i++)
		free(a->ag[i].pending);
	pthread_cond_destroy(&a->settled);
	pthread_mutex_destroy(&a->mutex);
	pthread_mutex_destroy(&a->growing);
	free(a->ag);
	free(a);
	fs->alloc = NULL;
}

enum csv_err csv_alloc_sync(struct csv_fs *fs, struct csv_res res)
{
	enum csv_err err = csv_journal_sync_res(fs, res);

	if (err == CSV_OK)
		csv_discard_wait_ag(fs, (uint32_t)res.id);
	return err;
}

uint32_t csv_alloc_region(const struct csv_fs *fs)
{
	uint32_t slot = fs->slot < fs->sb.slots ? fs->slot : 0;

	return (uint32_t)((uint64_t)slot * fs->sb.ag_count / fs->sb.slots);
}

static struct csv_ag_mem known_of(struct csv_fs *fs, uint32_t ag)
{
	struct csv_ag_mem m;

	pthread_mutex_lock(&fs->alloc->mutex);
	m = fs->alloc->ag[ag];
	pthread_mutex_unlock(&fs->alloc->mutex);
	return m;
}

uint64_t csv_alloc_hint(struct csv_fs *fs, uint32_t ag)
{
	return known_of(fs, ag).hint;
}

bool csv_alloc_is_damaged(struct csv_fs *fs, uint32_t ag, unsigned parts)
{
	return ag < fs->sb.ag_count && known_of(fs, ag).damaged & parts;
}

/* A failed path or a lack of memory says nothing about the group. */
static bool is_damage(enum csv_err err)
{
	return err == CSV_DAMAGED || err == CSV_CHECKSUM || err == CSV_IDENTITY || err == CSV_MEDIUM;
}

/*
 * A bitmap that disagrees with its header makes the header's other counts doubtful too, and a block that is handed out
 * twice destroys data.  So all bitmaps of the group are given up, and not only that one.
 */
enum csv_err csv_alloc_skip(struct csv_fs *fs, uint32_t ag, unsigned parts, enum csv_err err)
{
	struct csv_alloc *a = fs->alloc;
	bool first;

	if (!is_damage(err) || ag >= fs->sb.ag_count)
		return err;
	pthread_mutex_lock(&a->mutex);
	first = !a->ag[ag].damaged;
	a->ag[ag].damaged |= parts;
	if (parts & CSV_AG_BITMAPS)
		a->ag[ag].hint = 0;
	pthread_mutex_unlock(&a->mutex);
	if (first)
		csv_error("allocation group %u is damaged, so csvfs allocates from the other groups (error: %s). "
			  "Unmount the volume on all nodes and run csvadm check --repair",
			  ag, csv_err_text(err));
	return CSV_NOSPC;
}

bool csv_alloc_has_pending(struct csv_fs *fs, uint32_t ag)
{
	return known_of(fs, ag).npending > 0;
}

uint64_t csv_alloc_busy_ns(struct csv_fs *fs, uint32_t ag)
{
	return known_of(fs, ag).busy_ns;
}

void csv_alloc_note_busy(struct csv_fs *fs, uint32_t ag)
{
	uint64_t now = fs->env->mono_ns(fs->env);

	pthread_mutex_lock(&fs->alloc->mutex);
	fs->alloc->ag[ag].busy_ns = now;
	pthread_mutex_unlock(&fs->alloc->mutex);
}

bool csv_alloc_candidate(struct csv_fs *fs, const struct csv_agset *set, uint64_t want, uint32_t *ag)
{
	struct csv_alloc *a = fs->alloc;
	uint32_t n = fs->sb.ag_count, best = UINT32_MAX;
	uint32_t start = csv_alloc_region(fs);
	uint64_t most = fs->sb.ag_blocks - csv_ag_own(fs->sb.ag_blocks); /* No group beats an empty one. */

	if (want > most)
		want = most;
	pthread_mutex_lock(&a->mutex);
	for (uint32_t k = 0, i = start; k < n; k++, i = i + 1 < n ? i + 1 : 0) {
		/* The set is searched last, because few groups beat the best one. */
		if ((best != UINT32_MAX && a->ag[i].hint <= a->ag[best].hint) || csv_agset_has(set, i))
			continue;
		best = i;
		if (a->ag[i].hint && a->ag[i].hint >= want)
			break; /* enough, and nearest to our region; best is it or larger */
	}
	pthread_mutex_unlock(&a->mutex);
	*ag = best;
	return best != UINT32_MAX;
}
