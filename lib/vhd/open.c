/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Detects the format, opens and closes a chain, and reloads a layer whose head was dropped. */
#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/vhd/vhd1.h"
#include "lib/vhd/vhdx.h"

#define LOAD_ATTEMPTS 8u

/*
 * Rule V4.  A guest writes the start of a fixed VHD but not its end, and the end of a VHDX but not its start.  So a
 * file can carry both signatures, and then it is a VHDX only if its name and its length both say so.
 */
static enum csv_err detect(struct csv_vhd *d, uint64_t file_size, enum csv_vhd_format *found, struct csv_why *why)
{
	uint8_t start[8], footer[VHD_SECTOR];
	uint64_t footer_off;
	bool has_footer, fixed;

	TRY(vhd_pread(d, start, sizeof(start), 0, why));
	TRY(vhd1_read_footer(d, file_size, footer, &footer_off, why));
	has_footer = has_tag(footer, VHD1_FOOTER_TAG);
	fixed = has_footer && get_be32(footer + FOOTER_TYPE) == VHD1_FIXED;
	if (has_tag(start, VHDX_FILE_TAG) && (!fixed || (d->named == CSV_VHD_VHDX && file_size % MIB == 0)))
		*found = CSV_VHD_VHDX;
	else
		*found = has_footer || has_tag(start, VHD1_FOOTER_TAG) ? CSV_VHD_VHD : CSV_VHD_RAW;
	return CSV_OK;
}

enum csv_err csv_vhd_probe(struct csv_vhd_file *f, enum csv_vhd_format named, enum csv_vhd_format *found,
			   struct csv_why *why)
{
	struct csv_vhd d = { .file = f, .named = named };
	uint64_t size;

	TRY(vhd_file_size(&d, &size, why));
	return detect(&d, size, found, why);
}

void vhd_set_format(struct csv_vhd *d, enum csv_vhd_format format)
{
	d->format = format;
	d->driver = format == CSV_VHD_VHDX ? &vhdx_driver : format == CSV_VHD_VHD ? &vhd1_driver : NULL;
}

const char *vhd_area_at(const struct csv_vhd *d, uint64_t off, uint64_t len)
{
	for (const struct vhd_area *a = d->h.areas; a < d->h.areas + d->h.nareas; a++)
		if (off < a->off + a->len && a->off < off + len)
			return a->name;
	return NULL;
}

enum csv_err vhd_add_area(struct csv_vhd *d, uint64_t off, uint64_t len, const char *name, struct csv_why *why)
{
	const char *other;

	if (!len)
		return CSV_OK;
	if (!lies_below(off, len, d->h.end))
		return vhd_damaged(d, why, "the %s lies beyond the end of the file", name);
	other = vhd_area_at(d, off, len);
	if (other)
		return vhd_damaged(d, why, "the %s overlaps the %s", name, other);
	if (d->h.nareas == VHD_AREAS_MAX)
		return vhd_fail(d, why, CSV_FEATURE, "", "the file has more than %u regions", VHD_AREAS_MAX - 2);
	d->h.areas[d->h.nareas++] = (struct vhd_area){ off, len, name };
	return CSV_OK;
}

static enum csv_err load(struct csv_vhd *d, uint64_t size, struct csv_why *why)
{
	enum csv_vhd_format format;

	vhd_cache_forget(d);
	vhdx_log_drop(d);
	memset(&d->h, 0, sizeof(d->h));
	d->h.sector_size = d->h.physical_sector_size = VHD_SECTOR;
	if (d->named == CSV_VHD_RAW) {
		d->h.end = d->h.size = size;
		return CSV_OK;
	}
	TRY(detect(d, size, &format, why));
	if (format == CSV_VHD_RAW)
		return vhd_fail(d, why, CSV_FOREIGN, "if it is a raw disk, give it a name that ends in .raw or .img",
				"the file has neither a VHD footer nor a VHDX signature");
	if (d->driver && format != d->format)
		return vhd_fail(d, why, CSV_STALE, "open it again", "the format of the file has changed");
	vhd_set_format(d, format);
	return d->driver->load(d, size, why);
}

/* Rule V4: if a writer on another node changes the file's length meanwhile, guest data may lie at the old end. */
enum csv_err vhd_load(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_vhd_format known = d->format;
	uint64_t size, before;

	d->loaded = false;
	TRY(vhd_file_size(d, &size, why));
	for (unsigned i = 0; i < LOAD_ATTEMPTS; i++) {
		struct csv_why cause;
		enum csv_err err;

		csv_why_init(&cause);
		before = size;
		err = load(d, size, &cause);
		TRY(vhd_file_size(d, &size, why));
		if (size == before || d->named == CSV_VHD_RAW) {
			d->loaded = !err;
			return err ? csv_fail(why, err, cause.hint, "%s", cause.text) : CSV_OK;
		}
		vhd_set_format(d, known);
	}
	return vhd_fail(d, why, CSV_DAMAGED, "try again", "the length of the file keeps changing");
}

bool vhd_is_loaded(const struct csv_vhd *d)
{
	return d->loaded && (!d->parent || vhd_is_loaded(d->parent));
}

enum csv_err vhd_reload(struct csv_vhd *d, struct csv_why *why)
{
	if (d->parent)
		TRY(vhd_reload(d->parent, why));
	if (d->loaded)
		return CSV_OK;
	TRY(vhd_load(d, why));
	if (d->parent && !vhd_link_accepts(&d->h.link, &d->parent->h.id)) {
		d->loaded = false;
		return vhd_fail(d, why, CSV_STALE, "open it again", "the disk has another parent now");
	}
	return CSV_OK;
}

enum csv_err vhd_enter(struct csv_vhd *d, bool exclusive, struct csv_why *why)
{
	for (;;) {
		enum csv_err err;

		if (!exclusive) {
			pthread_rwlock_rdlock(&d->state);
			if (vhd_is_loaded(d))
				return CSV_OK;
			vhd_leave(d);
		}
		pthread_rwlock_wrlock(&d->state);
		err = vhd_reload(d, why);
		if (exclusive && !err)
			return CSV_OK;
		vhd_leave(d);
		TRY(err);
	}
}

void vhd_leave(struct csv_vhd *d)
{
	pthread_rwlock_unlock(&d->state);
}

void csv_vhd_forget(struct csv_vhd *d, bool writable)
{
	pthread_rwlock_wrlock(&d->state);
	vhd_merge_spoil(d, CSV_STALE, "the disk was closed, or has gone to another node");
	vhd_cache_forget(d);
	d->loaded = d->writing = d->verified = false;
	d->writable = writable;
	d->failure = CSV_OK;
	vhd_leave(d);
}

void csv_vhd_allow_writes(struct csv_vhd *d)
{
	pthread_rwlock_wrlock(&d->state);
	CSV_ASSERT(!d->writing && !d->verified && !d->ndirty);
	d->writable = true;
	vhd_leave(d);
}

struct csv_vhd *vhd_layer_new(struct csv_vhd_file *f, const char *path, struct csv_vhd *child, size_t cache_bytes)
{
	struct csv_vhd *d = calloc(1, sizeof(*d));
	pthread_rwlockattr_t attr;

	if (!d)
		return NULL;
	d->path = strdup(path ? path : "");
	if (d->path)
		d->cache = child ? child->cache : vhd_cache_new(cache_bytes);
	if (!d->cache) {
		free(d->path);
		free(d);
		return NULL;
	}
	d->file = f;
	d->layer = child ? child->layer + 1 : 0;
	csv_list_init(&d->dirty);
	pthread_mutex_init(&d->allocating, NULL);
	pthread_mutex_init(&d->committing, NULL);
	/* A busy guest must not keep a handoff or a resize waiting. */
	pthread_rwlockattr_init(&attr);
	pthread_rwlockattr_setkind_np(&attr, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
	pthread_rwlock_init(&d->state, &attr);
	pthread_rwlockattr_destroy(&attr);
	return d;
}

void vhd_layer_free(struct csv_vhd *d)
{
	vhd_cache_forget(d);
	if (!d->layer)
		vhd_cache_free(d->cache);
	pthread_rwlock_destroy(&d->state);
	pthread_mutex_destroy(&d->allocating);
	pthread_mutex_destroy(&d->committing);
	vhdx_log_drop(d);
	free(d->path);
	free(d);
}

static void close_chain(struct csv_vhd *d)
{
	if (d->parent)
		close_chain(d->parent);
	vhd_cache_forget(d); /* its shadows need the file */
	d->file->ops->close(d->file);
	vhd_layer_free(d);
}

static enum csv_err open_chain(struct csv_vhd *d, const struct csv_vhd_options *o, struct csv_why *why)
{
	d->named = o->named;
	d->writable = o->mode != CSV_VHD_READ;
	TRY(vhd_load(d, why));
	for (struct csv_vhd *l = d; o->finder && l->h.type == CSV_VHD_DIFFERENCING; l = l->parent) {
		TRY(vhd_open_parent(d, l, o->finder, l == d && o->mode == CSV_VHD_MERGE, why));
		if (o->first_parent_only)
			break;
	}
	if (!d->writable || !d->h.vhdx.nredo)
		return CSV_OK;
	TRY(vhd_sync(d, why));
	return vhdx_log_replay(d, why);
}

enum csv_err csv_vhd_open(struct csv_vhd_file *f, const struct csv_vhd_options *o, struct csv_vhd **d,
			  struct csv_why *why)
{
	enum csv_err err;

	*d = vhd_layer_new(f, o->path, NULL, o->cache_bytes);
	if (!*d) {
		f->ops->close(f);
		return vhd_no_memory(why);
	}
	err = open_chain(*d, o, why);
	if (err) {
		close_chain(*d);
		*d = NULL;
	}
	return err;
}

enum csv_err csv_vhd_close(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	if (!d)
		return CSV_OK;
	err = csv_vhd_settle(d, why);
	close_chain(d);
	return err;
}

unsigned csv_vhd_depth(const struct csv_vhd *d)
{
	return 1 + (d->parent ? csv_vhd_depth(d->parent) : 0);
}

struct csv_vhd_layer csv_vhd_layer(const struct csv_vhd *d, unsigned layer)
{
	if (layer)
		return csv_vhd_layer(d->parent, layer - 1);
	return (struct csv_vhd_layer){ d->file, d->path, d->named, d->format };
}

static struct csv_vhd *adopt_chain(const struct csv_vhd_layer *l, unsigned depth, struct csv_vhd *child)
{
	struct csv_vhd *d = vhd_layer_new(l->file, l->path, child, 0);

	if (!d)
		return NULL;
	d->named = l->named;
	vhd_set_format(d, l->format);
	if (depth == 1 || (d->parent = adopt_chain(l + 1, depth - 1, d)))
		return d;
	vhd_layer_free(d);
	return NULL;
}

enum csv_err csv_vhd_adopt(const struct csv_vhd_layer *layers, unsigned depth, struct csv_vhd **d)
{
	*d = adopt_chain(layers, depth, NULL);
	return *d ? CSV_OK : CSV_NOMEM;
}

enum csv_err vhd_layer_at(struct csv_vhd *d, unsigned layer, struct csv_vhd **found, struct csv_why *why)
{
	while (d && d->layer != layer)
		d = d->parent;
	*found = d;
	return d ? CSV_OK : csv_fail(why, CSV_INVAL, "", "the chain has no layer %u", layer);
}

enum csv_err csv_vhd_info(struct csv_vhd *d, unsigned layer, struct csv_vhd_info *info, struct csv_why *why)
{
	struct csv_vhd *l;
	enum csv_err err;

	TRY(vhd_layer_at(d, layer, &l, why));
	TRY(vhd_enter(d, false, why));
	*info = (struct csv_vhd_info){
		.format = l->format,
		.type = l->h.type,
		.size = l->h.size,
		.block_size = l->h.block_size,
		.sector_size = l->h.sector_size,
		.physical_sector_size = l->h.physical_sector_size,
		.id = l->h.id,
		.disk_id = l->h.disk_id,
		.cylinders = get_be16(l->h.vhd.footer + FOOTER_GEOMETRY),
		.heads = l->h.vhd.footer[FOOTER_GEOMETRY + 2],
		.sectors_per_track = l->h.vhd.footer[FOOTER_GEOMETRY + 3],
		.needs_replay = l->h.vhdx.nredo > 0,
		.path = l->path,
		.file = l->file,
		.link = l->h.link,
	};
	memcpy(info->creator, l->h.creator, sizeof(info->creator));
	err = vhd_file_size(l, &info->file_size, why);
	vhd_leave(d);
	return err;
}
