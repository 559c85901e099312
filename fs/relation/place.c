/* SPDX-License-Identifier: GPL-2.0-or-later */
/* An inode does not know its names, so a container records one.  Each use checks it against the folder. */
#include <stdio.h>
#include <unistd.h>

#include "fs/meta/xattr.h"
#include "fs/relation/parents.h"
#include "fs/relation/relation.h"

union stored {
	struct csv_disk_place d;
	char bytes[sizeof(struct csv_disk_place) + CSV_NAME_MAX];
};

enum csv_err relation_put_place(struct csv_freq *r, struct csv_iref file, struct csv_iref folder, const char *name)
{
	union stored s = { .d = { relation_ref_of(file), relation_ref_of(folder) } };
	size_t len = strnlen(name, CSV_NAME_MAX);

	CSV_ASSERT(file.gen);
	memcpy(s.bytes + sizeof(s.d), name, len);
	return relation_put(r, file, CSV_RELATION_PLACE, &s, sizeof(s.d) + len);
}

enum csv_err relation_read_place(struct csv_freq *r, struct csv_iref file, struct relation_place *place)
{
	union stored s;
	size_t len;
	enum csv_err err = csv_xattr_get(&r->ctx, file, CSV_RELATION_PLACE, &s, sizeof(s), &len);

	if (err != CSV_OK)
		return err == CSV_RANGE ? CSV_NODATA : err;
	if (len <= sizeof(s.d) || !chain_same_file(relation_ref_get(s.d.self), file))
		return CSV_NODATA;
	*place = (struct relation_place){ .folder = relation_ref_get(s.d.folder) };
	memcpy(place->name, s.bytes + sizeof(s.d), len - sizeof(s.d));
	return CSV_OK;
}

struct lookup {
	const char *name;
	struct csv_attr *attr;
};

static enum csv_err look_up_body(struct csv_freq *r)
{
	const struct lookup *l = r->job.arg;
	struct csv_iref ref;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(csv_lookup(&r->ctx, r->ref, l->name, &ref));
	TRY(freq_hold(r, CSV_RES_INODE, ref.ino, CSV_PR));
	TRY(freq_missing(r));
	return csv_getattr(&r->ctx, ref, l->attr);
}

enum csv_err relation_look_up(struct csv_mount *m, struct csv_iref folder, const char *name, struct csv_attr *attr)
{
	enum csv_err err = job_run(m, folder, look_up_body, &(struct lookup){ name, attr });

	return err == CSV_STALE || err == CSV_NOTDIR || err == CSV_INVAL ? CSV_NOENT : err;
}

/* The folder is held with the file, so a rename on another node cannot come between the two reads. */
static enum csv_err place_body(struct csv_freq *r)
{
	struct relation_place *place = r->job.arg;
	struct csv_iref named;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(relation_read_place(r, r->ref, place));
	TRY(freq_hold(r, CSV_RES_INODE, place->folder.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_lookup(&r->ctx, place->folder, place->name, &named));
	return chain_same_file(named, r->ref) ? CSV_OK : CSV_NOENT;
}

enum csv_err relation_place(struct csv_mount *m, struct csv_iref file, struct relation_place *place)
{
	enum csv_err err = job_run(m, file, place_body, place);

	return err == CSV_NODATA || err == CSV_STALE || err == CSV_NOTDIR || err == CSV_INVAL ? CSV_NOENT : err;
}

static enum csv_err name_body(struct csv_freq *r)
{
	const struct relation_place *place = r->job.arg;
	struct csv_iref named;

	TRY(freq_hold(r, CSV_RES_INODE, place->folder.ino, CSV_PR));
	TRY(freq_hold_ags(r));
	TRY(freq_hold_inode(r, CSV_EX));
	TRY(csv_lookup(&r->ctx, place->folder, place->name, &named));
	return chain_same_file(named, r->ref) ? relation_put_place(r, r->ref, place->folder, place->name) : CSV_NOENT;
}

enum csv_err relation_name(struct csv_mount *m, struct csv_iref file, struct csv_iref folder, const char *name)
{
	struct relation_place place;
	enum csv_err err = relation_place(m, file, &place);

	if (err != CSV_NOENT)
		return err;
	place.folder = folder;
	snprintf(place.name, sizeof(place.name), "%s", name);
	return job_run(m, file, name_body, &place);
}

bool relation_is_kept(struct csv_mount *m, struct csv_iref file)
{
	struct relation_place place;
	struct csv_attr folder;

	return relation_look_up(m, relation_root(m), CSV_KEPT_FOLDER, &folder) == CSV_OK &&
	       relation_place(m, file, &place) == CSV_OK && place.folder.ino == folder.ref.ino;
}

/* ---- paths ---- */

struct climb {
	uint64_t below;
	struct relation_place *place;
};

static bool match_folder(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct climb *c = arg;

	if (ref.ino == c->below)
		snprintf(c->place->name, sizeof(c->place->name), "%s", name);
	return ref.ino != c->below;
}

/* Replaces the place by that of its folder, r->ref. */
static enum csv_err climb_body(struct csv_freq *r)
{
	struct climb c = { r->ref.ino, r->job.arg };

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(csv_lookup(&r->ctx, r->ref, "..", &c.place->folder));
	TRY(freq_hold(r, CSV_RES_INODE, c.place->folder.ino, CSV_PR));
	TRY(freq_missing(r));
	*c.place->name = 0;
	TRY(csv_readdir(&r->ctx, c.place->folder, 2, match_folder, &c));
	return *c.place->name ? CSV_OK : CSV_NOENT;
}

enum csv_err relation_path(struct csv_mount *m, struct csv_freq *asker, struct csv_iref file,
			   char path[CSV_VHD_PATH_MAX])
{
	struct relation_place place;
	size_t at = CSV_VHD_PATH_MAX - 1;

	TRY(relation_place(m, file, &place));
	for (path[at] = 0;;) {
		size_t len = strlen(place.name);

		if (len >= at)
			return CSV_NAMETOOLONG;
		at -= len + 1;
		path[at] = '/';
		memcpy(path + at + 1, place.name, len);
		if (place.folder.ino == m->fs.sb.root_inode)
			break;
		if (asker)
			TRY(parents_caller_may(asker, place.folder, X_OK));
		TRY(job_run(m, place.folder, climb_body, &place));
	}
	memmove(path, path + at, CSV_VHD_PATH_MAX - at);
	return CSV_OK;
}
