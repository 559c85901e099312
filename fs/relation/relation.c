/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decides which file is a differencing disk's parent.  The search is the one that an open of its view makes.
 *
 * Files arrive in any order, and a copy of a parent has the same identity.  So the child of a copied folder can find
 * the original's parent by its absolute path before its own has come.  Such a parent is protected at once, but the
 * child goes on waiting for a nearer one until its view is first opened for writing.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/lock/volume.h"
#include "fs/meta/xattr.h"
#include "fs/relation/parents.h"
#include "fs/relation/relation.h"
#include "lib/base/crc32c.h"
#include "lib/base/log.h"

static uint32_t checksum_of_paths(const struct csv_vhd_link *link)
{
	uint32_t crc = csv_crc32c(0, link->relative, strlen(link->relative) + 1);

	crc = csv_crc32c(crc, link->absolute, strlen(link->absolute) + 1);
	return csv_crc32c(crc, link->other, strlen(link->other) + 1);
}

enum csv_err relation_parent_path(struct csv_mount *m, struct csv_iref child, const struct csv_vhd_link *link,
				  char path[CSV_VHD_PATH_MAX])
{
	struct relation rel;

	TRY(relation_get(m, child, &rel));
	if (!rel.parent.ino || rel.paths != checksum_of_paths(link))
		return CSV_NOENT;
	return relation_path(m, NULL, rel.parent, path);
}

/* ---- headers ---- */

struct container {
	struct csv_attr attr;
	struct relation_place place;
	struct csv_vhd_info info; /* without its pointers */
};

/* V4: the guest of a raw disk can write any header. */
static enum csv_err not_raw_body(struct csv_freq *r)
{
	size_t len;

	TRY(freq_hold_attr(r, CSV_PR));
	*(struct csv_attr *)r->job.arg = r->attr;
	return csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_RAW, NULL, 0, &len) == CSV_OK ? CSV_FOREIGN : CSV_OK;
}

/* FOREIGN: the file is no container.  INVAL: its name does not say.  The caller frees *out, also after an error. */
static enum csv_err read_container(struct csv_mount *m, struct csv_iref file, struct container **out)
{
	struct container *c = *out = calloc(1, sizeof(*c));
	struct csv_vhd_options o = { 0 };
	struct chain_file *f;
	struct csv_vhd *disk;
	enum csv_err err;

	if (!c)
		return CSV_NOMEM;
	TRY(relation_place(m, file, &c->place));
	o.path = c->place.name;
	o.named = csv_vhd_format_of_name(o.path);
	if (o.named == CSV_VHD_RAW)
		return CSV_INVAL;
	TRY(job_run(m, file, not_raw_body, &c->attr));
	if (!c->attr.size)
		return CSV_FOREIGN;
	TRY(chain_file_open(m, file, false, &f));
	TRY(csv_vhd_open(&f->base, &o, &disk, NULL));
	err = csv_vhd_info(disk, 0, &c->info, NULL);
	csv_vhd_close(disk, NULL);
	return err;
}

enum csv_err relation_identity(struct csv_mount *m, struct csv_iref file, struct csv_vhd_id *id)
{
	struct container *c;
	enum csv_err err = read_container(m, file, &c);

	if (err == CSV_OK)
		*id = c->info.id;
	free(c);
	return err;
}

/* ---- choosing the parent ---- */

static enum csv_err attr_body(struct csv_freq *r)
{
	TRY(freq_hold_attr(r, CSV_PR));
	*(struct csv_attr *)r->job.arg = r->attr;
	return CSV_OK;
}

static enum csv_err owner_may_read_body(struct csv_freq *r)
{
	const struct csv_attr *child = r->job.arg;

	TRY(freq_hold_attr(r, CSV_PR));
	if (r->attr.uid == child->uid)
		return CSV_OK;
	return csv_acl_check(&r->ctx, r->ref, child->uid, &(struct csv_acl_caller){ .gid = child->gid }, R_OK);
}

bool relation_owner_may_read(struct csv_mount *m, struct csv_iref child, struct csv_iref parent)
{
	struct csv_attr attr;

	return job_run(m, child, attr_body, &attr) == CSV_OK &&
	       job_run(m, parent, owner_may_read_body, &attr) == CSV_OK;
}

static enum csv_err summary_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	return relation_summarize(r, r->ref, r->job.arg);
}

bool relation_exists(struct csv_mount *m, struct csv_iref file)
{
	struct relation_summary unused;

	return file.ino && job_run(m, file, summary_body, &unused) != CSV_STALE;
}

/* A copy that was interrupted has its headers, and must stay writable so that it can be resumed. */
static bool is_fit(struct csv_mount *m, const struct container *child, const struct found_parent *found)
{
	struct csv_vhd_report report = { 0 };
	struct relation_summary s;

	if (!relation_owner_may_read(m, child->attr.ref, found->ref) ||
	    job_run(m, found->ref, summary_body, &s) != CSV_OK)
		return false;
	return s.is_parent || (csv_vhd_check(found->disk, 1, &report, NULL) == CSV_OK && !report.errors);
}

static enum csv_err choose_parent(struct csv_mount *m, struct csv_iref file, const struct container *c,
				  enum relation_mode mode)
{
	struct relation old, rel = { .id = c->info.link.id, .paths = checksum_of_paths(&c->info.link), .waits = true };
	enum csv_err err = relation_get(m, file, &old);
	bool is_vhd = c->info.format == CSV_VHD_VHD;
	enum parent_search how;
	struct found_parent found;

	if (err != CSV_OK && err != CSV_NODATA)
		return err;
	/* An older copy of the child does not fit a parent into which an interrupted merge has written. */
	if (mode == RELATION_WRITTEN && old.parent.ino && is_vhd && relation_is_outdated(m, old.parent, &c->info.id))
		old = (struct relation){ .waits = true };
	if (mode == RELATION_WRITTEN)
		mode = RELATION_ARRIVED;
	how = mode == RELATION_RELINK		    ? PARENT_SEARCH_FORCED
	      : mode == RELATION_USED || !old.waits ? PARENT_SEARCH_RECORD
						    : PARENT_SEARCH_PATHS;
	/* A parent that the search misses, for example while it is being merged into, is not given up. */
	if (!memcmp(&old.id, &rel.id, sizeof(rel.id)) && relation_exists(m, old.parent)) {
		rel.parent = old.parent;
		rel.waits = old.waits && mode != RELATION_USED;
	}
	if (parents_find(m, file, c->place.folder, c->place.name, how, &found) == CSV_OK) {
		bool known = chain_same_file(found.ref, old.parent);
		bool distant = mode == RELATION_ARRIVED && found.by_absolute_path;

		if (known || mode != RELATION_ARRIVED || (!(distant && rel.parent.ino) && is_fit(m, c, &found))) {
			rel.parent = found.ref;
			rel.waits = distant && (!known || old.waits);
			err = relation_name(m, found.ref, found.folder, found.name);
		}
		csv_vhd_close(found.disk, NULL);
	}
	if (err != CSV_OK && err != CSV_NODATA)
		return err;
	TRY(relation_set(m, file, &rel));
	return is_vhd && rel.parent.ino ? relation_remember(m, rel.parent, &c->info.id) : CSV_OK;
}

/* An overlay stays one under another name. */
static bool is_overlay(struct csv_mount *m, struct csv_iref file, const char *name)
{
	struct relation rel;

	return relation_is_overlay_name(name) || (relation_get(m, file, &rel) == CSV_OK && rel.is_overlay);
}

static enum csv_err set_space_body(struct csv_freq *r)
{
	TRY(freq_hold_attr(r, CSV_EX));
	r->attr.space = *(const uint32_t *)r->job.arg;
	return csv_setattr(&r->ctx, r->ref, CSV_SET_SPACE | CSV_SET_CTIME, &r->attr, NULL);
}

/* A fixed disk keeps its space however it has arrived, and a dynamic one does not although it preallocates blocks. */
static enum csv_err record_space(struct csv_mount *m, const struct container *c)
{
	uint32_t space = c->info.type == CSV_VHD_FIXED ? CSV_SPACE_RESERVED : CSV_SPACE_THIN;

	if (!csv_super_has_clones(&m->fs.sb) || c->attr.space == space || freq_is_readonly(m))
		return CSV_OK;
	return job_run(m, c->attr.ref, set_space_body, &space);
}

static enum csv_err update(struct csv_mount *m, struct csv_iref file, enum relation_mode mode, bool offers)
{
	struct container *c;
	enum csv_err err = read_container(m, file, &c);
	bool sound = err == CSV_OK;

	/* Damaged headers change nothing.  They may be repaired, or be those of a disk that is being written. */
	if (sound && c->info.type == CSV_VHD_DIFFERENCING)
		err = choose_parent(m, file, c, mode);
	else if (err == CSV_INVAL && is_overlay(m, file, c->place.name))
		err = relation_update_overlay(m, file, &c->place, mode);
	else if (sound || err == CSV_FOREIGN)
		err = relation_set(m, file, NULL);
	else if (chain_may_be_torn(err) || err == CSV_FEATURE || err == CSV_INVAL)
		err = CSV_OK;
	if (sound && offers && err == CSV_OK)
		err = record_space(m, c);
	if (sound && offers && err == CSV_OK)
		err = relation_retry(m, &c->info.id);
	free(c);
	return err == CSV_NOENT || err == CSV_STALE ? CSV_OK : err;
}

enum csv_err relation_update(struct csv_mount *m, struct csv_iref file, enum relation_mode mode)
{
	return update(m, file, mode, mode == RELATION_ARRIVED || mode == RELATION_WRITTEN);
}

enum csv_err relation_retry(struct csv_mount *m, const struct csv_vhd_id *id)
{
	struct relation_list waiting;
	enum csv_err err = relation_waiting(m, id, true, &waiting);

	for (size_t i = 0; err == CSV_OK && i < waiting.count; i++)
		err = update(m, waiting.refs[i], RELATION_ARRIVED, false);
	free(waiting.refs);
	return err;
}

/* A backup must be able to open a view while the volume is frozen.  The next open records the chain then. */
static enum csv_err not_frozen_body(struct csv_freq *r)
{
	return csv_hold_noqueue(&r->op, CSV_VOLUME_RES, CSV_PR);
}

void relation_record_chain(struct csv_mount *m, const struct csv_iref *layers, unsigned depth, struct csv_iref folder,
			   const char *name, enum relation_mode mode)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; i + 1 < depth && err == CSV_OK && !freq_is_readonly(m); i++) {
		struct relation rel;

		if (relation_get(m, layers[i], &rel) == CSV_OK && chain_same_file(rel.parent, layers[i + 1]) &&
		    !rel.waits)
			continue;
		if (job_run(m, layers[i], not_frozen_body, NULL) != CSV_OK)
			return;
		err = i ? CSV_OK : relation_name(m, layers[0], folder, name);
		if (err == CSV_OK)
			err = relation_update(m, layers[i], mode);
	}
	if (err != CSV_OK)
		csv_warn("inode %llu: cannot record its parents: %s", (unsigned long long)layers[0].ino,
			 csv_err_text(err));
}

/* ---- for programs ---- */

/* Counts the bytes, and copies them as long as there is room. */
static void append(struct csv_freq *r, const char *text, size_t len)
{
	if (r->mem_len + len <= r->u.xattr.size)
		memcpy((char *)r->mem + r->mem_len, text, len);
	r->mem_len += len;
}

static enum csv_err appended(struct csv_freq *r, enum csv_err err)
{
	return err == CSV_OK && r->u.xattr.size && r->mem_len > r->u.xattr.size ? CSV_RANGE : err;
}

static enum csv_err parent_job(struct csv_freq *r)
{
	char path[CSV_VHD_PATH_MAX];
	struct container *c;
	enum csv_err err = read_container(r->m, r->ref, &c);
	struct relation rel;

	if (err == CSV_OK)
		err = relation_parent_path(r->m, r->ref, &c->info.link, path);
	else if (c && is_overlay(r->m, r->ref, c->place.name) && !freq_is_readonly(r->m) &&
		 relation_update(r->m, r->ref, RELATION_ARRIVED) == CSV_OK &&
		 relation_get(r->m, r->ref, &rel) == CSV_OK && rel.parent.ino)
		err = relation_path(r->m, NULL, rel.parent, path);
	if (err == CSV_OK)
		append(r, path, strlen(path));
	free(c);
	return appended(r, err == CSV_OK || err == CSV_NOMEM ? err : CSV_NODATA);
}

enum csv_err relation_parent_body(struct csv_freq *r)
{
	return job_offload(r, parent_job);
}

/* Only as many children as fit into an attribute are named. */
static void append_children(struct csv_freq *r, const struct relation_list *list, bool only_without_parent)
{
	char path[CSV_VHD_PATH_MAX];
	struct relation rel;

	for (const struct csv_iref *child = list->refs; child < list->refs + list->count; child++) {
		if (only_without_parent &&
		    (relation_get(r->m, *child, &rel) != CSV_OK || rel.parent.ino || chain_same_file(*child, r->ref)))
			continue;
		if (relation_path(r->m, r, *child, path) != CSV_OK)
			snprintf(path, sizeof(path), "inode %llu", (unsigned long long)child->ino);
		if (r->mem_len + strlen(path) >= CSV_XATTR_VALUE_MAX)
			return;
		append(r, path, strlen(path) + 1);
	}
}

/* A child that has not found its parent may be meant for this file. */
static enum csv_err children_job(struct csv_freq *r)
{
	struct relation_list disks, overlays, waiting = { 0 };
	enum csv_err err = relation_dependents(r->m, r->ref, false, &disks, &overlays);
	bool of_overlays = !strcmp(r->name, CSV_XATTR_OVERLAYS);
	struct csv_vhd_id id;

	if (err == CSV_OK && !of_overlays && relation_identity(r->m, r->ref, &id) == CSV_OK)
		err = relation_waiting(r->m, &id, false, &waiting);
	append_children(r, of_overlays ? &overlays : &disks, false);
	append_children(r, &waiting, true);
	free(disks.refs);
	free(overlays.refs);
	free(waiting.refs);
	return appended(r, err);
}

enum csv_err relation_children_body(struct csv_freq *r)
{
	TRY(relation_await_scan(r));
	return job_offload(r, children_job);
}
