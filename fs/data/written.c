/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reading an image while another node fills it (L10).
 *
 * The writer has the inode's lock in PW, and this node keeps it in CR.  Under PW a block that is written stays written
 * and stays where it is.  So the written extents that this node has seen under PR remain true, and a read that lies
 * within them needs no message.  Any other read takes PR.  Whoever frees or zeroes blocks takes EX, which ends the CR.
 *
 * The extents are a copy, because the writer may free and reuse the tree's blocks.  They are made under PR and go with
 * every demotion except the one to CR, so this node cannot have changed the map either.  Any hold keeps them in place.
 */
#include <stdlib.h>

#include "fs/data/data_int.h"

/* Records that one copy looks at: about four leaves, or 512 MiB of runs. */
#define RECORDS_MAX 512u

struct written_map {
	uint64_t size; /* of the file; under PW it can only grow */
	unsigned n;
	struct ext ext[RECORDS_MAX]; /* sorted */
};

void csv_data_demoted(void *arg, struct csv_res res, enum csv_mode kept)
{
	struct csv_data *d = arg;
	struct csv_file *f;

	if (res.type != CSV_RES_INODE)
		return;
	pthread_mutex_lock(&d->lock);
	f = file_find(d, res.id);
	if (f && kept == CSV_CR) {
		f->written_elsewhere = true;
	} else if (f) {
		pthread_mutex_lock(&f->lock);
		free(atomic_exchange(&f->written, NULL));
		pthread_mutex_unlock(&f->lock);
	}
	pthread_mutex_unlock(&d->lock);
}

/* An error only ends the copy.  The read that needs that part of the map reports it. */
static void copy_extents(struct written_map *w, const struct csv_tree *t, struct blocks range, unsigned *records)
{
	struct ext e;

	while (*records < RECORDS_MAX && ext_at_or_after(t, range.first, &e) == CSV_OK && e.lblk < range.end) {
		if (!e.unwritten && !e.shared) /* a write moves a shared block */
			w->ext[w->n++] = e;
		range.first = ext_end(&e);
		++*records;
	}
}

static int by_lblk(const void *a, const void *b)
{
	const struct ext *x = a, *y = b;

	return (x->lblk > y->lblk) - (x->lblk < y->lblk);
}

/* A reader that meets holes needs PR anyway.  The copy begins at the read, and wraps around at the end of the file. */
void written_remember(struct csv_xfer *x, struct csv_buf *inode)
{
	struct csv_file *f = x->req->file;
	struct csv_tree t = map_tree(x->req->d->fs, inode);
	struct written_map *w, *none = NULL;
	unsigned records = 0;

	if (!x->req->may_remember || !xfer_all(x, KIND_BIT(CSV_MAP_WRITTEN)))
		return;
	w = malloc(sizeof(*w));
	if (!w)
		return;
	w->size = x->size;
	w->n = 0;
	copy_extents(w, &t, (struct blocks){ x->piece[0].lblk, CSV_MAP_BLOCKS_MAX }, &records);
	if (w->n)
		copy_extents(w, &t, (struct blocks){ 0, w->ext[0].lblk }, &records);
	qsort(w->ext, w->n, sizeof(w->ext[0]), by_lblk);
	if (!atomic_compare_exchange_strong(&f->written, &none, w))
		free(w);
}

static int against_extent(const void *key, const void *member)
{
	uint64_t lblk = *(const uint64_t *)key;
	const struct ext *e = member;

	return (lblk >= ext_end(e)) - (lblk < e->lblk);
}

enum csv_err written_lookup(struct csv_file *f, uint64_t lblk, uint64_t maxlen, struct csv_map *map)
{
	const struct written_map *w = f->written;
	const struct ext *e = bsearch(&lblk, w->ext, w->n, sizeof(*e), against_extent);

	if (!e)
		return CSV_NOENT;
	*map = (struct csv_map){ .lblk = lblk, .kind = CSV_MAP_WRITTEN, .phys = e->phys + (lblk - e->lblk) };
	map->len = ext_end(e) - lblk < maxlen ? ext_end(e) - lblk : maxlen;
	return CSV_OK;
}

bool csv_file_wants_extents(struct csv_file *f)
{
	return f->written_elsewhere && !f->written;
}

static bool covers(const struct csv_data_req *req)
{
	const struct written_map *w = req->file->written;
	uint64_t end = blk_ceil(req->off + req->len);
	struct csv_map map;

	if (!w || req->off > w->size || req->len > w->size - req->off)
		return false;
	for (uint64_t lblk = blk_floor(req->off); lblk < end; lblk += map.len)
		if (written_lookup(req->file, lblk, end - lblk, &map) != CSV_OK)
			return false;
	return true;
}

/* The caller may have no hold yet, so f->lock keeps the extents from being freed. */
bool csv_data_is_remembered(const struct csv_data_req *req)
{
	struct csv_file *f = req->file;
	bool covered;

	if (!f->written)
		return false;
	pthread_mutex_lock(&f->lock);
	covered = covers(req);
	pthread_mutex_unlock(&f->lock);
	return covered;
}
