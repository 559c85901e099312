/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Data blocks that were freed by a transaction which is not durable yet (J2).  If
 * they were taken and overwritten now and the power failed, the old file would
 * come back with the new one's data in it.  On disk they are free already; this
 * list alone keeps them from being taken.  Then they are discarded, and stay in it until
 * that is over: it would take what is written over them meanwhile.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/meta/alloc_priv.h"
#include "lib/base/bug.h"

/* What one operation has freed; goes when its fate is known. */
struct freed {
	struct csv_txn_hook durable, aborted;
	struct csv_discard discard;
	struct csv_alloc *alloc;
	uint64_t id;
	unsigned nags, room;
	uint32_t *ags;
};

static void freed_free(struct freed *f)
{
	free(f->discard.run);
	free(f->ags);
	free(f);
}

/* Mutex held. */
static void set_pending(struct csv_alloc *a, uint64_t blocks)
{
	a->pending_blocks = blocks;
	if (a->backlog)
		*a->backlog = blocks;
}

void csv_freed_forget(struct csv_alloc *a, uint64_t id, const uint32_t *ags, unsigned nags)
{
	pthread_mutex_lock(&a->mutex);
	for (unsigned k = 0; k < nags; k++) {
		struct csv_ag_mem *m = &a->ag[ags[k]];
		unsigned kept = 0;

		for (unsigned i = 0; i < m->npending; i++) {
			if (m->pending[i].id == id)
				set_pending(a, a->pending_blocks - m->pending[i].len);
			else
				m->pending[kept++] = m->pending[i];
		}
		m->npending = kept;
	}
	pthread_mutex_unlock(&a->mutex);
}

static void forget(struct freed *f)
{
	csv_freed_forget(f->alloc, f->id, f->ags, f->nags);
}

static void on_discarded(struct csv_discard *d)
{
	freed_free(csv_list_entry(d, struct freed, discard));
}

/* Mutex held. What of group `ag` operation f freed in runs that are long enough; to: NULL: counts only. */
static unsigned long_runs(const struct freed *f, uint32_t ag, struct csv_run *to)
{
	const struct csv_ag_mem *m = &f->alloc->ag[ag];
	unsigned n = 0;

	for (unsigned i = 0; i < m->npending; i++) {
		const struct csv_pending *p = &m->pending[i];

		if (p->id != f->id || p->len < CSV_DISCARD_MIN)
			continue;
		if (to)
			to[n] = (struct csv_run){ csv_ag_first(&f->alloc->fs->sb, ag) + p->off, p->len };
		n++;
	}
	return n;
}

/* True: f ends with the last answer. A discard is a hint: without memory there is none. */
static bool discard(struct freed *f)
{
	struct csv_discard *d = &f->discard;
	unsigned n = 0;

	if (!csv_discard_wanted(f->alloc->fs))
		return false;
	pthread_mutex_lock(&f->alloc->mutex);
	for (unsigned i = 0; i < f->nags; i++)
		n += long_runs(f, f->ags[i], NULL);
	d->run = n ? calloc(n, sizeof(*d->run)) : NULL;
	for (unsigned i = 0; d->run && i < f->nags; i++)
		d->n += long_runs(f, f->ags[i], d->run + d->n);
	pthread_mutex_unlock(&f->alloc->mutex);
	if (!d->run)
		return false;
	d->id = f->id;
	d->ags = f->ags;
	d->nags = f->nags;
	d->optional = true;
	d->done = on_discarded;
	csv_discard_start(f->alloc->fs, d);
	return true;
}

static void on_durable(struct csv_txn_hook *hook, enum csv_err err)
{
	struct freed *f = csv_list_entry(hook, struct freed, durable);

	/* Never durable: the volume is withdrawn, and the blocks stay untouched for ever. */
	if (err == CSV_OK && discard(f))
		return;
	if (err == CSV_OK)
		forget(f);
	freed_free(f);
}

static void on_abort(struct csv_txn_hook *hook, enum csv_err err)
{
	struct freed *f = csv_list_entry(hook, struct freed, aborted);

	(void)err;
	forget(f);
	freed_free(f);
}

uint64_t csv_freed_id(struct csv_alloc *a)
{
	uint64_t id;

	pthread_mutex_lock(&a->mutex);
	id = ++a->next_id;
	pthread_mutex_unlock(&a->mutex);
	return id;
}

static struct freed *freed_of(struct csv_txn *txn)
{
	struct freed *f = *csv_txn_private(txn);

	if (f)
		return f;
	f = calloc(1, sizeof(*f));
	if (!f)
		return NULL;
	f->alloc = csv_txn_fs(txn)->alloc;
	f->durable.fn = on_durable;
	f->aborted.fn = on_abort;
	f->id = csv_freed_id(f->alloc);
	csv_txn_on_durable(txn, &f->durable);
	csv_txn_on_abort(txn, &f->aborted);
	*csv_txn_private(txn) = f;
	return f;
}

static enum csv_err freed_note_ag(struct freed *f, uint32_t ag)
{
	for (unsigned i = 0; i < f->nags; i++)
		if (f->ags[i] == ag)
			return CSV_OK;
	if (f->nags == f->room) {
		unsigned room = f->room ? f->room * 2 : 4;
		void *more = realloc(f->ags, room * sizeof(*f->ags));

		if (!more)
			return CSV_NOMEM;
		f->ags = more;
		f->room = room;
	}
	f->ags[f->nags++] = ag;
	return CSV_OK;
}

/* Index of the first pending range that ends behind `off`; mutex held. */
static unsigned first_behind(const struct csv_ag_mem *m, uint64_t off)
{
	unsigned lo = 0, hi = m->npending;

	while (lo < hi) {
		unsigned mid = lo + (hi - lo) / 2;

		if (m->pending[mid].off + m->pending[mid].len <= off)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo;
}

/* Mutex held. */
static enum csv_err insert(struct csv_ag_mem *m, uint64_t id, uint64_t off, uint64_t len)
{
	unsigned at = first_behind(m, off);
	struct csv_pending *p;

	/* Backwards and forwards punching both make neighbours: one entry for them. */
	if (at > 0 && m->pending[at - 1].id == id && m->pending[at - 1].off + m->pending[at - 1].len == off) {
		m->pending[at - 1].len += len;
		return CSV_OK;
	}
	if (at < m->npending && m->pending[at].id == id && off + len == m->pending[at].off) {
		m->pending[at].off = off;
		m->pending[at].len += len;
		return CSV_OK;
	}
	if (m->npending == m->room) {
		unsigned room = m->room ? m->room * 2 : 8;

		p = realloc(m->pending, room * sizeof(*p));
		if (!p)
			return CSV_NOMEM;
		m->pending = p;
		m->room = room;
	}
	p = &m->pending[at];
	memmove(p + 1, p, (m->npending - at) * sizeof(*p));
	*p = (struct csv_pending){ off, len, id };
	m->npending++;
	return CSV_OK;
}

static void early_done(struct csv_io *io, enum csv_err err)
{
	(void)err;
	free(io);
}

/* The deliberate bug. */
static void discard_early(struct csv_fs *fs, uint64_t start, uint64_t len)
{
	struct csv_io *io = calloc(1, sizeof(*io));

	CSV_ASSERT(io);
	*io = (struct csv_io){ .op = CSV_IO_DISCARD, .off = start << CSV_BLOCK_SHIFT, .len = len << CSV_BLOCK_SHIFT };
	io->done = early_done;
	csv_bdev_submit(fs->dev, io);
}

enum csv_err csv_freed_add(struct csv_txn *txn, uint32_t ag, uint64_t off, uint64_t len)
{
	struct csv_alloc *a = csv_txn_fs(txn)->alloc;
	struct freed *f = freed_of(txn);
	enum csv_err err;

	if (CSV_BUG(FREED_TAKEN_EARLY))
		return CSV_OK;
	if (CSV_BUG(DISCARDED_EARLY))
		discard_early(a->fs, csv_ag_first(&a->fs->sb, ag) + off, len);
	if (!f)
		return CSV_NOMEM;
	pthread_mutex_lock(&a->mutex);
	err = freed_note_ag(f, ag);
	if (err == CSV_OK)
		err = insert(&a->ag[ag], f->id, off, len);
	if (err == CSV_OK)
		set_pending(a, a->pending_blocks + len);
	pthread_mutex_unlock(&a->mutex);
	return err;
}

enum csv_err csv_freed_hold(struct csv_fs *fs, uint32_t ag, uint64_t id, const struct csv_run *run)
{
	struct csv_alloc *a = fs->alloc;
	enum csv_err err;

	pthread_mutex_lock(&a->mutex);
	err = insert(&a->ag[ag], id, run->off, run->len);
	if (err == CSV_OK)
		set_pending(a, a->pending_blocks + run->len);
	pthread_mutex_unlock(&a->mutex);
	return err;
}

bool csv_freed_any(struct csv_fs *fs, uint32_t ag, uint64_t off, uint64_t len)
{
	struct csv_alloc *a = fs->alloc;
	const struct csv_ag_mem *m = &a->ag[ag];
	unsigned at;
	bool any;

	pthread_mutex_lock(&a->mutex);
	at = first_behind(m, off);
	any = at < m->npending && m->pending[at].off < off + len;
	pthread_mutex_unlock(&a->mutex);
	return any;
}

void csv_freed_mark(struct csv_fs *fs, uint32_t ag, uint64_t off, uint64_t len, uint8_t *bits)
{
	struct csv_alloc *a = fs->alloc;
	const struct csv_ag_mem *m = &a->ag[ag];

	pthread_mutex_lock(&a->mutex);
	for (unsigned i = first_behind(m, off); i < m->npending && m->pending[i].off < off + len; i++) {
		uint64_t from = m->pending[i].off, to = from + m->pending[i].len;

		from = from < off ? off : from;
		to = to > off + len ? off + len : to;
		csv_bits_set(bits, (uint32_t)(from - off), (uint32_t)(to - from));
	}
	pthread_mutex_unlock(&a->mutex);
}

uint64_t csv_alloc_pending(struct csv_fs *fs)
{
	uint64_t n;

	pthread_mutex_lock(&fs->alloc->mutex);
	n = fs->alloc->pending_blocks;
	pthread_mutex_unlock(&fs->alloc->mutex);
	return n;
}
