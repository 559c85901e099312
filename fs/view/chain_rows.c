/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The chain of a view, for a successor.  It finds the files by their inodes, because names may have changed, and reads
 * the headers at the first request (V6).  Each view has a row with all its layers in shared memory, so that one store
 * replaces a chain.  A saved state has a row for each layer.
 */
#include <stdio.h>
#include <stdlib.h>

#include "fs/lock/survive.h"
#include "fs/view/view_int.h"
#include "lib/base/bug.h"

/* One file of a chain. */
struct view_layer {
	uint32_t layer;
	struct chain_file f; /* without pointers */
	uint64_t folder_ino[VIEW_FOLDERS_MAX];
	uint32_t folder_gen[VIEW_FOLDERS_MAX];
	char path[CSV_VHD_PATH_MAX];
	enum csv_vhd_format named, format;
	/* Of the whole view: */
	uint64_t size;
	bool translates, lost, unreadable;
};

/* The layers of a view follow each other, and the container comes last. */
#define ROW struct view_layer
CSV_TABLE(view_layer, CSV_COLUMN(layer), CSV_COLUMN(f.ref.ino), CSV_COLUMN(f.ref.gen), CSV_COLUMN(f.pins),
	  CSV_COLUMN(f.frees_runs), CSV_COLUMN(f.nfolders), CSV_COLUMN(folder_ino), CSV_COLUMN(folder_gen),
	  CSV_COLUMN(path), CSV_COLUMN(named), CSV_COLUMN(format), CSV_COLUMN(size), CSV_COLUMN(translates),
	  CSV_COLUMN(lost), CSV_COLUMN(unreadable));
#undef ROW

struct row {
	uint32_t depth, leaving;
	struct view_layer layer[CSV_VHD_DEPTH_MAX];
};

static void view_layer_save(const struct csv_view *v, unsigned layer, struct view_layer *to)
{
	struct csv_vhd_layer l = csv_vhd_layer(v->disk, layer);
	const struct chain_file *f = chain_file_of(l.file);

	*to = (struct view_layer){
		.layer = layer,
		.f = { .ref = f->ref, .pins = f->pins, .frees_runs = f->frees_runs, .nfolders = f->nfolders },
		.named = l.named,
		.format = l.format,
		.size = v->size,
		.translates = v->translates,
		.lost = v->lost,
		.unreadable = v->unreadable
	};
	CSV_ASSERT(f->nfolders <= VIEW_FOLDERS_MAX);
	snprintf(to->path, sizeof(to->path), "%s", l.path);
	for (unsigned i = 0; i < f->nfolders; i++) {
		to->folder_ino[i] = f->folders[i].ino;
		to->folder_gen[i] = f->folders[i].gen;
	}
}

static enum csv_err adopt_file(struct csv_mount *m, const struct view_layer *saved, struct csv_vhd_layer *to)
{
	struct chain_file *f;

	if (saved->f.nfolders > VIEW_FOLDERS_MAX)
		return CSV_DAMAGED;
	TRY(chain_file_adopt(m, saved->f.ref, &f));
	*to = (struct csv_vhd_layer){ &f->base, saved->path, saved->named, saved->format };
	f->frees_runs = saved->f.frees_runs;
	f->folders = calloc(saved->f.nfolders + 1, sizeof(*f->folders));
	if (!f->folders)
		return CSV_NOMEM;
	for (f->nfolders = 0; f->nfolders < saved->f.nfolders; f->nfolders++)
		f->folders[f->nfolders] =
		    (struct csv_iref){ saved->folder_ino[f->nfolders], saved->folder_gen[f->nfolders] };
	return CSV_OK;
}

/* Makes a held view from its layers, the container first.  It neither reads nor pins. */
static enum csv_err view_adopt(struct csv_mount *m, const struct view_layer *layers, unsigned depth,
			       struct csv_view **out)
{
	struct csv_vhd_layer files[CSV_VHD_DEPTH_MAX];
	struct csv_view *v;

	if (!depth || depth > CSV_VHD_DEPTH_MAX)
		return CSV_DAMAGED;
	for (unsigned i = 0; i < depth; i++)
		TRY(adopt_file(m, &layers[i], &files[i]));
	v = *out = view_get(m, layers->f.ref, true);
	if (!v)
		return CSV_NOMEM;
	v->size = layers->size;
	v->translates = layers->translates;
	v->top = chain_file_of(files[0].file);
	return csv_vhd_adopt(files, depth, &v->disk);
}

/* ---- shared memory ---- */

enum csv_err view_chains_open(struct csv_views *views)
{
	return csv_rows_open("view chains", sizeof(struct row), VIEWS_MAX, &views->chain_rows);
}

static size_t row_size(unsigned depth)
{
	return offsetof(struct row, layer) + depth * sizeof(struct view_layer);
}

void view_remember(struct csv_view *v)
{
	struct csv_views *views = v->m->views;
	unsigned depth = csv_vhd_depth(v->disk);
	struct row *row = malloc(sizeof(*row));

	CSV_ASSERT(row);
	row->depth = depth;
	row->leaving = v->leaving;
	for (unsigned i = 0; i < depth; i++)
		view_layer_save(v, i, &row->layer[i]);
	pthread_mutex_lock(&views->lock);
	csv_rows_put(views->chain_rows, &v->row, row, row_size(depth));
	pthread_mutex_unlock(&views->lock);
	free(row);
}

/* ---- a reload ---- */

void view_chains_save(struct csv_views *views, struct csv_state *saved)
{
	struct view_layer row;
	struct csv_list *pos;

	csv_list_for_each(pos, &views->views) {
		const struct csv_view *v = csv_list_entry(pos, struct csv_view, link);

		CSV_ASSERT(!v->owned || CSV_BUG(R1_VIEWS_NOT_FLUSHED));
		for (unsigned i = csv_vhd_depth(v->disk); i-- > 0;) {
			view_layer_save(v, i, &row);
			csv_state_put(saved, &view_layer_table, &row);
		}
	}
}

static enum csv_err load_layer(void *chain_rows, void *saved)
{
	const struct view_layer *l = saved;
	static struct row row; /* the chain so far */
	uint32_t number = 0;

	if (l->layer >= CSV_VHD_DEPTH_MAX)
		return CSV_DAMAGED;
	row.layer[l->layer] = *l;
	if (!row.depth)
		row.depth = l->layer + 1;
	if (l->layer == 0) {
		csv_rows_put(chain_rows, &number, &row, row_size(row.depth));
		row.depth = 0;
	}
	return CSV_OK;
}

/* ---- the successor ---- */

struct inheriting {
	struct csv_mount *m;
	struct csv_view **views;
	unsigned count;
};

static unsigned pins_wanted(unsigned layer)
{
	return layer ? CHAIN_PIN_PARENT : CHAIN_PIN_OPEN;
}

static struct chain_file *file_at(const struct csv_view *v, unsigned layer)
{
	return chain_file_of(csv_vhd_layer(v->disk, layer).file);
}

static void pin_again(struct chain_file *f, unsigned wanted)
{
	for (unsigned pin = CHAIN_PIN_LEASE; pin; pin >>= 1)
		if (pin & wanted && csv_locks_repin(f->m->locks, chain_pinned_lock(f, pin), CSV_PR))
			f->pins |= pin;
}

/* The chain as csv_vhd_push() or csv_vhd_pop() leaves it.  The result lasts until the next call. */
static const struct row *switched(const struct row *old, const struct view_switch *s)
{
	static struct row row;
	const struct view_layer *top = old->layer;

	CSV_ASSERT(s->pushes ? old->depth < CSV_VHD_DEPTH_MAX : old->depth > 1);
	row.depth = s->pushes ? old->depth + 1 : old->depth - 1;
	if (s->pushes) {
		memcpy(row.layer + 1, top, old->depth * sizeof(*top));
		row.layer[0] = (struct view_layer){ .f.ref = s->to, .format = top->format, .size = top->size };
		row.layer[1].named = top->format;
		snprintf(row.layer[1].path, sizeof(top->path), "%s", s->other);
	} else {
		memcpy(row.layer, top + 1, row.depth * sizeof(*top));
	}
	row.layer->translates = true; /* until the headers are read */
	row.layer->named = top->named;
	memcpy(row.layer->path, top->path, sizeof(top->path));
	return &row;
}

static enum csv_err inherit(void *arg, const void *saved, uint32_t number)
{
	const struct row *row = saved;
	struct view_switch s;
	struct inheriting *in = arg;
	struct csv_view *v;

	in->views = reallocarray(in->views, in->count + 1, sizeof(struct csv_view *));
	if (!in->views)
		return CSV_NOMEM;
	if (view_switch_of_chain(in->m->views, number, &s) && chain_same_file(row->layer->f.ref, s.from))
		row = switched(row, &s);
	TRY(view_adopt(in->m, row->layer, row->depth, &v));
	in->views[in->count++] = v;
	v->row = number;
	v->leaving = row->leaving;
	/* A checkpoint changes pins without the row, so after a crash they follow from a file's place in the chain. */
	for (unsigned i = 0; i < row->depth; i++)
		pin_again(file_at(v, i), in->m->crashed ? pins_wanted(i) : row->layer[i].f.pins);
	if (row->layer->lost)
		view_lose(v, row->layer->unreadable);
	if (row != saved)
		view_remember(v);
	return CSV_OK;
}

enum csv_err view_chains_inherit(struct csv_mount *m, struct csv_state *saved, struct csv_view ***views,
				 unsigned *count)
{
	struct inheriting in = { .m = m };
	enum csv_err err = saved ? csv_state_each(saved, &view_layer_table, load_layer, m->views->chain_rows) : CSV_OK;

	if (err == CSV_OK)
		err = csv_rows_each(m->views->chain_rows, inherit, &in);
	*views = in.views;
	*count = in.count;
	return err;
}

/* After an error the next request reads the headers again, and fails if they do not fit the chain. */
void view_settle_chain(struct csv_view *v)
{
	struct csv_why why;

	if (!v->leaving)
		return;
	csv_why_init(&why);
	pthread_mutex_lock(&v->loading);
	view_report(v->ref, "restore the chain of", csv_vhd_merge_recover(v->disk, v->leaving, &why), &why);
	v->leaving = 0;
	view_remember(v);
	pthread_mutex_unlock(&v->loading);
}

void view_protect_parents(struct csv_view *v)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; i < csv_vhd_depth(v->disk) && err == CSV_OK; i++)
		if (file_at(v, i)->pins != pins_wanted(i))
			err = chain_file_pin(file_at(v, i), pins_wanted(i));
	if (err == CSV_OK)
		return;
	csv_error("inode %llu: its raw view fails, because a parent cannot be protected after the crash: %s",
		  (unsigned long long)v->ref.ino, csv_err_text(err));
	view_pause(v);
	view_disown(v, false, true, NULL);
	view_lose(v, true);
	view_resume(v);
}
