/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The chain of a view, for a successor.  It finds the files by their inodes, because names may have changed, and reads
 * the headers at the first request (V6).  A reload puts the layers into its saved state.  For a crash, each view has a
 * row with all its layers in shared memory.
 */
#include <stdio.h>
#include <stdlib.h>

#include "fs/lock/survive.h"
#include "fs/view/view_int.h"

struct row {
	uint32_t depth, leaving;
	struct view_layer layer[CSV_VHD_DEPTH_MAX];
};

void view_layer_save(const struct csv_view *v, unsigned layer, struct view_layer *to)
{
	struct csv_vhd_layer l = csv_vhd_layer(v->disk, layer);
	const struct view_file *f = view_file_of(l.file);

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
	struct view_file *f;

	if (saved->f.nfolders > VIEW_FOLDERS_MAX)
		return CSV_DAMAGED;
	TRY(view_file_adopt(m, saved->f.ref, saved->f.pins, &f));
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

enum csv_err view_adopt(struct csv_mount *m, const struct view_layer *layers, unsigned depth, struct csv_view **out)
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
	v->top = view_file_of(files[0].file);
	return csv_vhd_adopt(files, depth, &v->disk);
}

/* ---- shared memory ---- */

enum csv_err view_chains_open(struct csv_views *views)
{
	return csv_rows_open("view chains", sizeof(struct row), VIEWS_MAX, &views->chain_rows);
}

void view_remember(struct csv_view *v)
{
	struct csv_views *views = v->m->views;
	unsigned depth = csv_vhd_depth(v->disk);
	size_t size = offsetof(struct row, layer) + depth * sizeof(struct view_layer);
	struct row *row = malloc(sizeof(*row));

	CSV_ASSERT(row);
	row->depth = depth;
	row->leaving = v->leaving;
	for (unsigned i = 0; i < depth; i++)
		view_layer_save(v, i, &row->layer[i]);
	pthread_mutex_lock(&views->lock);
	csv_rows_put(views->chain_rows, &v->row, row, size);
	pthread_mutex_unlock(&views->lock);
	free(row);
}

void view_forget_chain(struct csv_view *v)
{
	pthread_mutex_lock(&v->m->views->lock);
	csv_rows_del(v->m->views->chain_rows, &v->row);
	pthread_mutex_unlock(&v->m->views->lock);
}

struct inheriting {
	struct csv_mount *m;
	struct csv_view **views;
	unsigned count;
};

static unsigned pins_wanted(unsigned layer)
{
	return layer ? VIEW_PIN_PARENT : VIEW_PIN_OPEN;
}

static struct view_file *file_at(const struct csv_view *v, unsigned layer)
{
	return view_file_of(csv_vhd_layer(v->disk, layer).file);
}

/* A checkpoint changes pins without the row, so they follow from a file's place in the chain. */
static void pin_again(struct view_file *f, unsigned wanted)
{
	f->pins = 0;
	for (unsigned pin = VIEW_PIN_LEASE; pin; pin >>= 1)
		if (pin & wanted && csv_locks_repin(f->m->locks, view_pinned_lock(f, pin), CSV_PR))
			f->pins |= pin;
}

static enum csv_err inherit(void *arg, const void *saved, uint32_t number)
{
	const struct row *row = saved;
	struct inheriting *in = arg;
	struct csv_view *v;

	in->views = reallocarray(in->views, in->count + 1, sizeof(struct csv_view *));
	if (!in->views)
		return CSV_NOMEM;
	TRY(view_adopt(in->m, row->layer, row->depth, &v));
	in->views[in->count++] = v;
	v->row = number;
	v->leaving = row->leaving;
	for (unsigned i = 0; i < row->depth; i++)
		pin_again(file_at(v, i), pins_wanted(i));
	return CSV_OK;
}

enum csv_err view_chains_inherit(struct csv_mount *m, struct csv_view ***views, unsigned *count)
{
	struct inheriting in = { .m = m };
	enum csv_err err = csv_rows_each(m->views->chain_rows, inherit, &in);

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
			err = view_file_pin(file_at(v, i), pins_wanted(i));
	if (err == CSV_OK)
		return;
	csv_error("inode %llu: its raw view fails, because a parent cannot be protected after the crash: %s",
		  (unsigned long long)v->ref.ino, csv_err_text(err));
	view_pause(v);
	view_disown(v, false, true, NULL);
	view_lose(v, true);
	view_resume(v);
}
