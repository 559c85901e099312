/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds the parents of a differencing disk for the process that opens its view (V7).  The kernel has checked only the
 * container, so the walk checks each folder and file as the kernel would.  It cannot leave the volume.
 *
 * The engine sees the container's folder as the working directory, and the volume's root as "/".
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/relation/parents.h"
#include "fs/relation/relation.h"
#include "lib/text/path.h"

#define LINKS_MAX 8u
#define STEPS_MAX 128u

struct search {
	struct csv_mount *m;
	struct csv_iref folder, container;
	uint32_t uid;
	struct csv_acl_caller caller;
	char recorded[CSV_VHD_PATH_MAX]; /* the last path that came from a record */
	struct found_parent *found;	 /* set if the parents are only looked at; it gets the last one */
};

struct walk {
	const struct search *search;
	struct csv_attr at;
	struct csv_iref folders[STEPS_MAX];
	unsigned nfolders, links;
	/* The step under way: */
	char name[CSV_NAME_MAX + 1];
	char *target; /* of a symbolic link */
};

/* ---- permission ---- */

struct access {
	const struct search *search;
	unsigned want;
};

static enum csv_err check_access(struct csv_freq *r, const struct search *s, unsigned want)
{
	TRY(freq_hold_inode(r, CSV_PR));
	return csv_acl_check(&r->ctx, r->ref, s->uid, &s->caller, want);
}

static enum csv_err access_body(struct csv_freq *r)
{
	const struct access *a = r->job.arg;

	return check_access(r, a->search, a->want);
}

static enum csv_err may(const struct search *s, struct csv_iref ref, unsigned want)
{
	return s->uid ? job_run(s->m, ref, access_body, &(struct access){ s, want }) : CSV_OK;
}

static enum csv_err refuse(const struct search *s, const char *path, enum csv_err err, struct csv_why *why)
{
	if (err == CSV_ACCESS)
		return csv_fail(why, err, "give that user read access to the parent and its folders",
				"user %u may not read the parent %s", s->uid, path);
	if (err == CSV_LEASED)
		return csv_fail(why, err, "stop what writes it", "the parent %s is open for writing", path);
	if (err == CSV_PERM)
		return csv_fail(why, err, "run csvadm vhd unshare on it", "the parent %s is a shared disk", path);
	if (err == CSV_INVAL)
		return csv_fail(why, err, "run csvadm vhd mark on it", "the parent %s is not marked as an image", path);
	return err;
}

static enum csv_err search_start(struct search *s, struct csv_freq *r, struct csv_iref container)
{
	*s = (struct search){ .m = r->m, .container = container, .uid = r->ctx.uid, .caller.gid = r->ctx.gid };
	return r->ctx.uid ? freq_caller(r, &s->caller) : CSV_OK;
}

enum csv_err parents_caller_may(struct csv_freq *r, struct csv_iref ref, unsigned want)
{
	struct search s;
	enum csv_err err = search_start(&s, r, ref);

	if (err == CSV_OK)
		err = may(&s, ref, want);
	return err;
}

/* ---- walking ---- */

static enum csv_err step_body(struct csv_freq *r)
{
	struct walk *w = r->job.arg;
	struct csv_iref ref;

	TRY(check_access(r, w->search, X_OK));
	TRY(csv_lookup(&r->ctx, r->ref, w->name, &ref));
	TRY(freq_hold(r, CSV_RES_INODE, ref.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, ref, &r->attr));
	if (S_ISLNK(r->attr.mode))
		return csv_readlink(&r->ctx, ref, &w->target);
	w->at = r->attr;
	return CSV_OK;
}

static enum csv_err walk(struct walk *w, const char *path);

static enum csv_err follow(struct walk *w, const char *target)
{
	const char *mount = w->search->m->opts.dir;
	size_t len = strlen(mount);

	if (++w->links > LINKS_MAX)
		return CSV_NOENT;
	if (*target != '/')
		return walk(w, target);
	return !strncmp(target, mount, len) && target[len] == '/' ? walk(w, target + len) : CSV_NOENT;
}

static enum csv_err step(struct walk *w, const char *name)
{
	struct csv_mount *m = w->search->m;
	enum csv_err err;
	char *target;

	if (!S_ISDIR(w->at.mode) || w->nfolders == STEPS_MAX ||
	    (!strcmp(name, "..") && w->at.ref.ino == m->fs.sb.root_inode))
		return CSV_NOENT;
	w->folders[w->nfolders++] = w->at.ref;
	snprintf(w->name, sizeof(w->name), "%s", name);
	w->target = NULL;
	TRY(job_run(m, w->at.ref, step_body, w));
	target = w->target;
	err = target ? follow(w, target) : CSV_OK;
	free(target);
	w->target = NULL;
	return err;
}

static enum csv_err walk(struct walk *w, const char *path)
{
	if (*path == '/')
		w->at = (struct csv_attr){ .ref.ino = w->search->m->fs.sb.root_inode, .mode = S_IFDIR };
	for (size_t n; *path; path += n + (path[n] == '/')) {
		char name[CSV_NAME_MAX + 1];

		n = strcspn(path, "/");
		if (n > CSV_NAME_MAX)
			return CSV_NOENT;
		snprintf(name, sizeof(name), "%.*s", (int)n, path);
		if (n)
			TRY(step(w, name));
	}
	return CSV_OK;
}

static enum csv_err walk_from_folder(struct walk *w, const struct search *s, const char *path)
{
	*w = (struct walk){ .search = s, .at = { .ref = s->folder, .mode = S_IFDIR } };
	return walk(w, path);
}

/* ---- the engine's finder ---- */

static enum csv_err open_parent(const struct search *s, const char *path, struct csv_vhd_file **out)
{
	/* Only root may enter the folder of kept parents, so their own permissions decide. */
	bool kept = !strcmp(path, s->recorded) && csv_path_is_below(path, "/" CSV_KEPT_FOLDER);
	struct search as_root = { .m = s->m };
	struct chain_file *f;
	struct walk w;

	TRY(walk_from_folder(&w, kept ? &as_root : s, path));
	if (!S_ISREG(w.at.mode))
		return CSV_NOENT;
	TRY(may(s, w.at.ref, R_OK));
	if (s->found) {
		*s->found = (struct found_parent){ .ref = w.at.ref,
						   .folder = w.folders[w.nfolders - 1],
						   .by_absolute_path = *path == '/' && strcmp(path, s->recorded) != 0 };
		memcpy(s->found->name, w.name, sizeof(w.name));
	}
	if (kept)
		w.nfolders = 1;
	/* The engine rejects the container itself, as a loop or as a namesake of its parent. */
	TRY(chain_file_open(s->m, w.at.ref, !s->found && w.at.ref.ino != s->container.ino, &f));
	f->folders = calloc(w.nfolders, sizeof(*f->folders));
	if (!f->folders) {
		f->base.ops->close(&f->base);
		return CSV_NOMEM;
	}
	f->nfolders = w.nfolders;
	memcpy(f->folders, w.folders, w.nfolders * sizeof(*f->folders));
	*out = &f->base;
	return CSV_OK;
}

static enum csv_err finder_open(void *arg, const char *path, bool writable, struct csv_vhd_file **f,
				struct csv_why *why)
{
	return refuse(arg, path, open_parent(arg, path, f), why);
}

static bool finder_recorded(void *arg, struct csv_vhd_file *child, const struct csv_vhd_link *link,
			    char path[CSV_VHD_PATH_MAX])
{
	struct search *s = arg;

	if (relation_parent_path(s->m, chain_file_of(child)->ref, link, path) != CSV_OK)
		return false;
	snprintf(s->recorded, sizeof(s->recorded), "%s", path);
	return true;
}

static bool finder_outdated(void *arg, struct csv_vhd_file *parent, const struct csv_vhd_id *child)
{
	const struct search *s = arg;

	return relation_is_outdated(s->m, chain_file_of(parent)->ref, child);
}

struct listing {
	const struct search *search;
	void (*each)(void *ctx, const char *name);
	void *ctx;
};

static bool list_entry(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	const struct listing *l = arg;

	l->each(l->ctx, name);
	return true;
}

static enum csv_err list_body(struct csv_freq *r)
{
	struct listing *l = r->job.arg;

	TRY(check_access(r, l->search, R_OK));
	return csv_readdir(&r->ctx, r->ref, 0, list_entry, l);
}

static void finder_list(void *arg, const char *folder, void (*each)(void *ctx, const char *name), void *ctx)
{
	struct listing l = { arg, each, ctx };
	struct walk w;

	if (walk_from_folder(&w, l.search, folder) == CSV_OK && S_ISDIR(w.at.mode))
		(void)job_run(l.search->m, w.at.ref, list_body, &l);
}

/* A fixed disk keeps its preallocation.  A VHD has bitmaps between its data, whose space must stay allocated (V3). */
static bool may_free_runs(struct csv_vhd *disk)
{
	struct csv_vhd_info info;

	return csv_vhd_info(disk, 0, &info, NULL) == CSV_OK && info.format == CSV_VHD_VHDX &&
	       info.type != CSV_VHD_FIXED;
}

enum csv_err parents_open_chain(struct csv_freq *r, struct csv_iref container, struct csv_iref folder, const char *name,
				struct chain_file **top, struct csv_vhd **disk, struct csv_why *why)
{
	struct search s;
	struct csv_vhd_finder finder = { finder_open, finder_list, &s, "", finder_recorded, finder_outdated };
	struct csv_vhd_options o = { .named = csv_vhd_format_of_name(name), .path = name, .finder = &finder };
	enum csv_err err = search_start(&s, r, container);

	s.folder = folder;
	if (err == CSV_OK)
		err = chain_file_open(r->m, container, false, top);
	if (err == CSV_OK)
		err = csv_vhd_open(&(*top)->base, &o, disk, why);
	if (err == CSV_OK)
		(*top)->frees_runs = may_free_runs(*disk);
	return err;
}

enum csv_err parents_find(struct csv_mount *m, struct csv_iref child, struct csv_iref folder, const char *name,
			  enum parent_search how, struct found_parent *found)
{
	struct search s = { .m = m, .folder = folder, .container = child, .found = found };
	struct csv_vhd_finder finder = { finder_open,
					 finder_list,
					 &s,
					 "",
					 how == PARENT_SEARCH_RECORD ? finder_recorded : NULL,
					 how == PARENT_SEARCH_FORCED ? NULL : finder_outdated };
	struct csv_vhd_options o = {
		.named = csv_vhd_format_of_name(name), .path = name, .finder = &finder, .first_parent_only = true
	};
	struct csv_vhd *disk;
	struct chain_file *f;

	TRY(chain_file_open(m, child, false, &f));
	TRY(csv_vhd_open(&f->base, &o, &disk, NULL));
	found->disk = disk;
	if (csv_vhd_depth(disk) == 2)
		return CSV_OK;
	csv_vhd_close(disk, NULL); /* another program has just overwritten the child */
	return CSV_NOENT;
}

enum csv_err parents_find_backing(struct csv_mount *m, struct csv_iref folder, const char *path,
				  struct found_parent *found)
{
	struct search s = { .m = m };
	struct walk w = { .search = &s, .at = { .ref = folder, .mode = S_IFDIR } };

	TRY(follow(&w, path));
	if (!S_ISREG(w.at.mode))
		return CSV_NOENT;
	*found = (struct found_parent){ .ref = w.at.ref, .folder = w.folders[w.nfolders - 1] };
	memcpy(found->name, w.name, sizeof(w.name));
	return CSV_OK;
}

static enum csv_err check_layer(const struct search *s, const struct chain_file *f)
{
	for (unsigned i = 0; i < f->nfolders; i++) {
		enum csv_err err = may(s, f->folders[i], X_OK);

		if (err != CSV_OK && err != CSV_STALE) /* a folder that has been removed hides nothing */
			return err;
	}
	return may(s, f->ref, R_OK);
}

enum csv_err parents_check_access(struct csv_freq *r, struct csv_iref container, struct csv_vhd *disk,
				  struct csv_why *why)
{
	struct csv_vhd_info info;
	struct search s;
	enum csv_err err = search_start(&s, r, container);

	for (unsigned i = 1; err == CSV_OK && s.uid && i < csv_vhd_depth(disk); i++) {
		err = csv_vhd_info(disk, i, &info, why);
		if (err == CSV_OK)
			err = refuse(&s, info.path, check_layer(&s, chain_file_of(info.file)), why);
	}
	return err;
}
