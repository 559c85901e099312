/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A parent knows its children, and a child knows its parent (V9; include/csv/relation.h has the format).
 *
 * The child's record decides.  An entry on a parent or on the root counts only while that record agrees with it,
 * because an older release removes and copies files without updating anything.
 *
 * A function that takes a request is a step of a body, and the file's inode is held.  One that takes the mount blocks,
 * and is for a job (job_offload()).
 */
#ifndef CSV_RELATION_RELATION_H
#define CSV_RELATION_RELATION_H

#include <strings.h>

#include "csv/relation.h"
#include "fs/image/relatives.h"
#include "fs/request/job.h"
#include "lib/vhd/vhd.h"

/* What a differencing disk has recorded. */
struct relation {
	struct csv_iref parent; /* ino 0: none */
	struct csv_vhd_id id;
	uint32_t paths;
	bool waits, is_overlay;
};

/* One name of a file. */
struct relation_place {
	struct csv_iref folder;
	char name[CSV_NAME_MAX + 1];
};

/* Which attributes a file has.  They may be out of date. */
struct relation_list {
	struct csv_iref *refs; /* the caller frees it */
	size_t count;
};

static inline struct csv_iref relation_root(const struct csv_mount *m)
{
	return (struct csv_iref){ m->fs.sb.root_inode, 0 };
}

static inline struct csv_disk_ref relation_ref_of(struct csv_iref ref)
{
	return (struct csv_disk_ref){ .ino = csv_le64_of(ref.ino), .gen = csv_le32_of(ref.gen) };
}

static inline struct csv_iref relation_ref_get(struct csv_disk_ref ref)
{
	return (struct csv_iref){ csv_le64_get(ref.ino), csv_le32_get(ref.gen) };
}

static inline bool relation_is_overlay_name(const char *name)
{
	const char *suffix = strrchr(name, '.');

	return suffix && !strcasecmp(suffix, ".qcow2");
}

/* Whether a file with this name may be a child.  The content of any other file may be a guest's (V4). */
static inline bool relation_is_child_name(const char *name)
{
	return csv_vhd_format_of_name(name) != CSV_VHD_RAW || relation_is_overlay_name(name);
}

/* ---- store.c ---- */

/* NODATA: the file has no record. */
enum csv_err relation_read(struct csv_freq *r, struct csv_iref file, struct relation *rel);
/* The same.  STALE: the file is gone, or has no name. */
enum csv_err relation_get(struct csv_mount *m, struct csv_iref file, struct relation *rel);
/* Changes the record and all entries for it in one transaction.  NULL removes it. */
enum csv_err relation_set(struct csv_mount *m, struct csv_iref file, const struct relation *rel);
/* Gives an open clone without a name the parent of its source, which may no longer lie where the header says. */
enum csv_err relation_inherit(struct csv_mount *m, struct csv_iref source, struct csv_iref clone);
/* The files that depend on `parent`.  With `prune` it updates the records and entries that no longer count. */
enum csv_err relation_children(struct csv_mount *m, struct csv_iref parent, bool prune, struct relation_list *list);
/* The same for the files that wait for the identity `id`, or with NULL for any. */
enum csv_err relation_waiting(struct csv_mount *m, const struct csv_vhd_id *id, bool prune, struct relation_list *list);
/* Removes the entries of a file that has lost its last name, and had this record. */
enum csv_err relation_forget(struct csv_mount *m, struct csv_iref file, const struct relation *rel);
/* Sets an attribute of a file that is held EX with a group, and leaves its times alone. */
enum csv_err relation_put(struct csv_freq *r, struct csv_iref file, const char *name, const void *value, size_t len);

/* ---- place.c ---- */

/* The inode is held EX with a group. */
enum csv_err relation_put_place(struct csv_freq *r, struct csv_iref file, struct csv_iref folder, const char *name);
/* NODATA: none is recorded. */
enum csv_err relation_read_place(struct csv_freq *r, struct csv_iref file, struct relation_place *place);
enum csv_err relation_look_up(struct csv_mount *m, struct csv_iref folder, const char *name, struct csv_attr *attr);
/* NOENT: no place is recorded, or the name no longer means this file. */
enum csv_err relation_place(struct csv_mount *m, struct csv_iref file, struct relation_place *place);
/* Records this name of the file, unless it has a valid place. */
enum csv_err relation_name(struct csv_mount *m, struct csv_iref file, struct csv_iref folder, const char *name);
/* Whether the file's place is in the folder of kept parents. */
bool relation_is_kept(struct csv_mount *m, struct csv_iref file);
/* The path from the volume's root.  ACCESS: the caller of `asker`, if any, may not enter a folder of it. */
enum csv_err relation_path(struct csv_mount *m, struct csv_freq *asker, struct csv_iref file,
			   char path[CSV_VHD_PATH_MAX]);

/* ---- relation.c ---- */

enum relation_mode {
	RELATION_ARRIVED, /* the file may be a copy whose parent is still to come */
	RELATION_WRITTEN, /* the same, and a program other than csvadm has just written or replaced it */
	RELATION_USED,	  /* its view has been opened for writing, so the parent that it has now stays */
	RELATION_RELINK,  /* the header's paths come before the record */
};

/* Reads a container's headers, and records its parent.  In the first two modes, children that wait for it get it too. */
enum csv_err relation_update(struct csv_mount *m, struct csv_iref file, enum relation_mode mode);
/* Looks again for the parents of the children that wait for the identity `id`, or with NULL for any. */
enum csv_err relation_retry(struct csv_mount *m, const struct csv_vhd_id *id);
/* False only if the file is known to be gone. */
bool relation_exists(struct csv_mount *m, struct csv_iref file);
/* A user who has only heard of a disk must not be able to keep its VM from starting. */
bool relation_owner_may_read(struct csv_mount *m, struct csv_iref child, struct csv_iref parent);
/* The identity of a container, as its children record it. */
enum csv_err relation_identity(struct csv_mount *m, struct csv_iref file, struct csv_vhd_id *id);
/* The recorded parent's path, for a header with this link.  NOENT: there is none, or the header has changed. */
enum csv_err relation_parent_path(struct csv_mount *m, struct csv_iref child, const struct csv_vhd_link *link,
				  char path[CSV_VHD_PATH_MAX]);
/* Bodies that answer CSV_XATTR_PARENT, and either list of children, of r->ref in r->mem, as csv_xattr_get() would. */
enum csv_err relation_parent_body(struct csv_freq *r);
enum csv_err relation_children_body(struct csv_freq *r);

/* Records the chain of an open disk.  Its container layers[0] has this name. */
void relation_record_chain(struct csv_mount *m, const struct csv_iref *layers, unsigned depth, struct csv_iref folder,
			   const char *name, enum relation_mode mode);

/* ---- overlay.c ---- */

enum csv_err relation_update_overlay(struct csv_mount *m, struct csv_iref file, const struct relation_place *place,
				     enum relation_mode mode);
/* A file has got this name, for which overlays may be waiting. */
enum csv_err relation_offer_name(struct csv_mount *m, const char *name);
/* The children that a change of `parent` would ruin.  The caller frees both lists, also after an error. */
enum csv_err relation_dependents(struct csv_mount *m, struct csv_iref parent, bool prune, struct relation_list *disks,
				 struct relation_list *overlays);

/* ---- history.c ---- */

enum csv_err relation_remember(struct csv_mount *m, struct csv_iref parent, const struct csv_vhd_id *child);
/* Before `parent` changes.  From then on it accepts a child that it has had only while that child's record names it. */
enum csv_err relation_outdate(struct csv_mount *m, struct csv_iref parent);
bool relation_is_outdated(struct csv_mount *m, struct csv_iref parent, const struct csv_vhd_id *child);
/* Whether relation_outdate() would change anything. */
bool relation_has_valid_children(struct csv_freq *r, struct csv_iref file);
/* r->ref is held EX with a group, and is about to be emptied.  What is copied into it next has its own history. */
enum csv_err relation_drop_history(struct csv_freq *r);

/* ---- guard.c ---- */

/* While a scan is expected, and none has ever ended on the volume, the request waits. */
void relation_expect_scan(struct csv_mount *m, bool expected);
enum csv_err relation_await_scan(struct csv_freq *r);
/*
 * Says whether the file in r->attr has children that this request has yet to ask about.  The first scan of a volume
 * makes it wait.  The caller then runs a job, which sets r->relation.cleared if the request may go on.
 */
enum csv_err relation_may_have_children(struct csv_freq *r, struct relation_summary *s, bool *may);
/* Before the file in r->attr is opened for writing or truncated.  BUSY: that would ruin a differencing disk. */
enum csv_err relation_check_writer(struct csv_freq *r);
/* BUSY if the file in r->attr has children, whoever asks. */
enum csv_err relation_check_childless(struct csv_freq *r);
/* BUSY, with a line in the log. */
enum csv_err relation_refuse(struct csv_freq *r, const struct relation_list *children, const char *action);

#endif
