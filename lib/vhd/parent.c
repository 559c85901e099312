/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a parent from the paths that Windows recorded, and records paths in the same way. */
#include <stdio.h>
#include <stdlib.h>

#include "lib/vhd/impl.h"

#define TAILS_MAX 16u	  /* of one absolute path */
#define SPELLINGS_MAX 4u  /* names in one folder that differ only in letter case */
#define LISTINGS_MAX 256u /* folders listed in the search for one parent */
#define HINT_SET_PARENT "put the parent in the same folder, or run csvadm vhd set-parent"

/* Copies a path with forward slashes, and without empty or "." parts. */
static void normalize(const char *from, char *to)
{
	char *start = to;

	for (size_t n; *from; from += n + (from[n] != '\0')) {
		n = strcspn(from, "/\\");
		if (!n || (n == 1 && *from == '.'))
			continue;
		if (to > start)
			*to++ = '/';
		to = mempcpy(to, from, n);
	}
	*to = '\0';
}

static bool is_absolute(const char *path)
{
	return path[0] == '/' || path[0] == '\\' || (path[0] && path[1] == ':');
}

/* Offers the tails with a folder, longest first, and then the bare name.  Drive letters and volume names are skipped.
 */
static bool each_tail(const char *recorded, bool (*each)(void *arg, const char *path, bool from_root), void *arg)
{
	char path[CSV_VHD_PATH_MAX];
	unsigned left = 0;

	if (!is_absolute(recorded))
		return false;
	normalize(recorded, path);
	for (const char *p = path; *p; p++)
		left += *p == '/';
	for (const char *tail = path; *tail; left--) {
		size_t n = strcspn(tail, "/");
		bool prefix = tail[0] == '?' || tail[n - 1] == ':' || !strncmp(tail, "Volume{", 7);

		if (!prefix && left < TAILS_MAX && each(arg, tail, true))
			return true;
		tail += n + (tail[n] != '\0');
	}
	return false;
}

void csv_vhd_candidates(const struct csv_vhd_link *link, bool (*each)(void *arg, const char *path, bool from_root),
			void *arg)
{
	const char *names[] = { vhd_base_name(link->relative), vhd_base_name(link->absolute),
				vhd_base_name(link->other) };
	char relative[CSV_VHD_PATH_MAX] = "";

	if (!is_absolute(link->relative))
		normalize(link->relative, relative);
	if (*relative && each(arg, relative, false))
		return;
	for (unsigned i = 0; i < 3; i++) {
		bool seen = !*names[i] || !strcmp(names[i], relative);

		for (unsigned k = 0; k < i; k++)
			seen |= !strcmp(names[i], names[k]);
		if (!seen && each(arg, names[i], false))
			return;
	}
	if (!each_tail(link->absolute, each, arg) && strcmp(link->absolute, link->other) != 0)
		each_tail(link->other, each, arg);
}

bool vhd_link_accepts(const struct csv_vhd_link *link, const struct csv_vhd_id *id)
{
	return same_id(&link->id, id) || (!all_zero(&link->id2, sizeof(link->id2)) && same_id(&link->id2, id));
}

bool vhd_chain_has(const struct csv_vhd *d, const struct csv_vhd_file *f)
{
	while (d && (d->file->device != f->device || d->file->inode != f->inode))
		d = d->parent;
	return d;
}

struct search {
	struct csv_vhd *top, *child;
	const struct csv_vhd_finder *finder;
	bool writable, by_record;
	unsigned listings;
	struct csv_why why; /* about the first file that was there but did not fit */
	char path[CSV_VHD_PATH_MAX];
};

static enum csv_err check_parent(struct search *s, struct csv_vhd *p, struct csv_why *why)
{
	struct csv_vhd *child = s->child;
	char has[CSV_VHD_ID_TEXT], wanted[CSV_VHD_ID_TEXT];
	bool in_chain = vhd_chain_has(s->top, p->file);
	size_t redo_bytes;

	p->named = child->format;
	p->writable = s->writable;
	TRY(vhd_load(p, why));
	if (p->format != child->format)
		return vhd_fail(p, why, CSV_IDENTITY, HINT_SET_PARENT, "it is a %s, but its child is a %s",
				csv_vhd_format_name(p->format), csv_vhd_format_name(child->format));
	if (!vhd_link_accepts(&child->h.link, &p->h.id)) {
		/* A child may have the same name as its parent in another folder. */
		if (in_chain)
			return CSV_NOENT;
		return vhd_fail(p, why, CSV_IDENTITY,
				"restore the original parent; it must not be written while it has children",
				"it is another disk or has changed: its ID is %s, but the child needs %s",
				csv_vhd_id_text(&p->h.id, has), csv_vhd_id_text(&child->h.link.id, wanted));
	}
	if (in_chain)
		return vhd_fail(p, why, CSV_DAMAGED, "run csvadm vhd set-parent", "the chain of parents is a loop");
	if (p->format == CSV_VHD_VHD && !s->by_record && s->finder->outdated &&
	    s->finder->outdated(s->finder->arg, p->file, &child->h.id))
		return vhd_fail(p, why, CSV_IDENTITY, "restore the parent from the same backup as the child",
				"it has changed since this child was made");
	if (p->h.sector_size != child->h.sector_size)
		return vhd_fail(p, why, CSV_IDENTITY, HINT_SET_PARENT, "its sector size differs from the child's");
	redo_bytes = p->h.vhdx.redo_bytes;
	for (const struct csv_vhd *l = s->top; l; l = l->parent)
		redo_bytes += l->h.vhdx.redo_bytes;
	if (redo_bytes > CSV_VHD_LOG_MAX)
		return vhd_fail(p, why, CSV_FEATURE, "attach the disk once in Windows",
				"the logs of the chain need replay and hold more than %u MiB", CSV_VHD_LOG_MAX >> 20);
	return CSV_OK;
}

static bool try_path(struct search *s)
{
	struct csv_vhd_file *f;
	struct csv_vhd *p;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = s->finder->open(s->finder->arg, s->path, s->writable, &f, &why);
	if (!err) {
		p = vhd_layer_new(f, s->path, s->child, 0);
		err = p ? check_parent(s, p, &why) : vhd_no_memory(&why);
		if (!err) {
			s->child->parent = p;
			return true;
		}
		if (p)
			vhd_layer_free(p);
		f->ops->close(f);
	}
	if (err != CSV_NOENT && !s->why.err) {
		csv_fail(&why, err, "", "cannot open the parent %s: %s", s->path, csv_err_text(err));
		s->why = why;
		s->why.err = err;
	}
	return false;
}

struct spellings {
	char wanted[NAME_MAX + 1];
	char found[SPELLINGS_MAX][NAME_MAX + 1];
	unsigned count;
};

static void add_spelling(void *ctx, const char *name)
{
	struct spellings *sp = ctx;

	if (sp->count < SPELLINGS_MAX && strlen(name) <= NAME_MAX && vhd_same_name(name, sp->wanted))
		snprintf(sp->found[sp->count++], sizeof(sp->found[0]), "%s", name);
}

/* Writes `text` at s->path[at], if it fits. */
static bool append(struct search *s, size_t at, const char *text, const char *suffix)
{
	return (size_t)snprintf(s->path + at, sizeof(s->path) - at, "%s%s", text, suffix) < sizeof(s->path) - at;
}

/* Tries `rest` in every letter case below the folder in the first `at` bytes of s->path. */
static bool try_spellings(struct search *s, size_t at, const char *rest, bool respelled)
{
	size_t n = strcspn(rest, "/");
	struct spellings *sp;
	bool found = false;

	if (!n)
		return respelled && try_path(s);
	if (n > NAME_MAX || s->listings++ >= LISTINGS_MAX || !(sp = calloc(1, sizeof(*sp))))
		return false;
	memcpy(sp->wanted, rest, n);
	s->path[at] = '\0';
	if (strcmp(sp->wanted, "..") != 0)
		s->finder->list(s->finder->arg, at ? s->path : ".", add_spelling, sp);
	else
		add_spelling(sp, "..");
	for (unsigned i = 0; i < sp->count && !found; i++)
		found = append(s, at, sp->found[i], rest[n] ? "/" : "") &&
			try_spellings(s, strlen(s->path), rest + n + (rest[n] != '\0'),
				      respelled || strcmp(sp->found[i], sp->wanted) != 0);
	free(sp);
	return found;
}

static bool try_candidate(void *arg, const char *path, bool from_root)
{
	struct search *s = arg;
	const char *slash = strrchr(s->child->path, '/');
	size_t at;

	if (from_root ? !s->finder->root || !append(s, 0, s->finder->root, "/") : !append(s, 0, s->child->path, ""))
		return false;
	at = from_root ? strlen(s->path) : slash ? (size_t)(slash + 1 - s->child->path) : 0;
	return append(s, at, path, "") && (try_path(s) || try_spellings(s, at, path, false));
}

static bool try_recorded(struct search *s)
{
	const struct csv_vhd_finder *finder = s->finder;
	char path[CSV_VHD_PATH_MAX];

	return finder->root && finder->recorded &&
	       finder->recorded(finder->arg, s->child->file, &s->child->h.link, path) &&
	       append(s, 0, finder->root, path) && try_path(s);
}

enum csv_err vhd_open_parent(struct csv_vhd *top, struct csv_vhd *child, const struct csv_vhd_finder *finder,
			     bool writable, struct csv_why *why)
{
	const struct csv_vhd_link *link = &child->h.link;
	const char *name = *link->relative ? link->relative : *link->absolute ? link->absolute : link->other;
	struct search s = { .top = top, .child = child, .finder = finder, .writable = writable };
	char id[CSV_VHD_ID_TEXT];

	if (child->layer + 1 == CSV_VHD_DEPTH_MAX)
		return csv_fail(why, CSV_FEATURE, "merge some of the older disks", "the chain has more than %u disks",
				CSV_VHD_DEPTH_MAX);
	csv_why_init(&s.why);
	s.by_record = true;
	if (!try_recorded(&s)) {
		s.by_record = false;
		csv_vhd_candidates(link, try_candidate, &s);
	}
	if (child->parent)
		return CSV_OK;
	if (s.why.err)
		return csv_fail(why, s.why.err, s.why.hint, "%s", s.why.text);
	return vhd_fail(child, why, CSV_NOENT, HINT_SET_PARENT, "cannot find the parent %.120s (ID %s)",
			strlen(name) > 120 ? vhd_base_name(name) : name, csv_vhd_id_text(&link->id, id));
}

static enum csv_err windows_path(char *to, const char *prefix, const char *path, struct csv_why *why)
{
	uint8_t utf16[2 * CSV_VHD_PATH_MAX];

	if ((size_t)snprintf(to, CSV_VHD_PATH_MAX, "%s%s", prefix, path) >= CSV_VHD_PATH_MAX || strchr(path, '\\') ||
	    vhd_to_utf16(to, false, utf16, sizeof(utf16)) == SIZE_MAX)
		return csv_fail(why, CSV_INVAL, "rename the parent",
				"the parent's path is too long, holds a backslash, or is not UTF-8");
	while ((to = strchr(to, '/')))
		*to = '\\';
	return CSV_OK;
}

enum csv_err vhd_link_paths(struct csv_vhd_link *link, const char *relative, const char *absolute, struct csv_why *why)
{
	if (!relative || !*relative || *relative == '/')
		return csv_fail(why, CSV_INVAL, "", "the parent needs a relative path");
	*link->other = '\0';
	TRY(windows_path(link->absolute, "", absolute ? absolute : "", why));
	return windows_path(link->relative, strncmp(relative, "./", 2) && strncmp(relative, "../", 3) ? "./" : "",
			    relative, why);
}
