/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Brings the records of parents and children up to date, in the background.  They can be missing or old if an older
 * release has used the volume, or if csvfs or a node has died just after a change.  So a scan follows each mount,
 * reload, restart and recovery.  It lists the folders, and reads only the headers of containers.
 */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>

#include "fs/meta/xattr.h"
#include "fs/ops/bodies.h"
#include "fs/ops/chains.h"
#include "lib/base/log.h"

#define LOOKED_AT_ONCE 4096u /* entries of a folder, while no other request changes metadata */
#define FOUND_AT_ONCE 64u

/* ---- one folder ---- */

struct batch {
	bool (*wanted)(const struct scan_entry *e);
	uint64_t cookie;
	unsigned seen, count;
	bool more;
	struct scan_entry found[FOUND_AT_ONCE];
};

static bool collect(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct batch *b = arg;
	struct scan_entry *e = &b->found[b->count];

	e->ref = ref;
	e->is_folder = type == DT_DIR;
	snprintf(e->name, sizeof(e->name), "%s", name);
	b->count += !b->wanted || ((type == DT_DIR || type == DT_REG) && b->wanted(e));
	b->cookie = cookie;
	b->more = ++b->seen == LOOKED_AT_ONCE || b->count == FOUND_AT_ONCE;
	return !b->more;
}

static enum csv_err list_body(struct csv_freq *r)
{
	struct batch *b = r->job.arg;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_readdir(&r->ctx, r->ref, b->cookie, collect, b);
}

enum csv_err scan_folder(struct csv_mount *m, struct csv_iref folder, bool (*wanted)(const struct scan_entry *e),
			 enum csv_err (*each)(void *arg, struct csv_iref folder, const struct scan_entry *e), void *arg)
{
	struct batch b = { .wanted = wanted, .cookie = 2 }; /* after "." and ".." */

	do {
		b.seen = b.count = 0;
		b.more = false;
		TRY(job_run(m, folder, list_body, &b));
		for (unsigned i = 0; i < b.count; i++)
			TRY(each ? each(arg, folder, &b.found[i]) : CSV_NOTEMPTY);
	} while (b.more);
	return CSV_OK;
}

/* ---- the volume ---- */

struct scan {
	struct csv_work work;
	struct csv_mount *m;
	struct csv_iref *folders; /* yet to be listed */
	size_t nfolders, room;
	unsigned failures;
};

static bool is_wanted(const struct scan_entry *e)
{
	return e->is_folder || relation_is_child_name(e->name);
}

static enum csv_err add_folder(struct scan *s, struct csv_iref folder)
{
	if (s->nfolders == s->room) {
		struct csv_iref *more = reallocarray(s->folders, 2 * s->room + 64, sizeof(*more));

		if (!more)
			return CSV_NOMEM;
		s->folders = more;
		s->room = 2 * s->room + 64;
	}
	s->folders[s->nfolders++] = folder;
	return CSV_OK;
}

/* One damaged file or folder does not end the scan. */
static enum csv_err go_on(struct scan *s, enum csv_err err)
{
	s->failures += err != CSV_OK && err != CSV_NOENT && err != CSV_STALE;
	return s->m->scan.stopped || err == CSV_INTR ? CSV_INTR : csv_fs_state(&s->m->fs);
}

static enum csv_err visit(void *arg, struct csv_iref folder, const struct scan_entry *e)
{
	struct scan *s = arg;
	enum csv_err err = e->is_folder ? add_folder(s, e->ref) : relation_name(s->m, e->ref, folder, e->name);

	if (err == CSV_OK && !e->is_folder)
		err = relation_update(s->m, e->ref, RELATION_ARRIVED);
	return go_on(s, err);
}

static enum csv_err is_marked_body(struct csv_freq *r)
{
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_xattr_get(&r->ctx, r->ref, CSV_RELATION_SCANNED, NULL, 0, &len);
}

static enum csv_err mark_body(struct csv_freq *r)
{
	TRY(freq_hold_ags(r));
	TRY(freq_hold_inode(r, CSV_EX));
	return relation_put(r, r->ref, CSV_RELATION_SCANNED, "", 0);
}

static enum csv_err scan_volume(struct scan *s)
{
	struct csv_iref root = relation_root(s->m);
	/* A volume without folders and containers is scanned at once, and is left as it is. */
	enum csv_err err = scan_folder(s->m, root, is_wanted, NULL, NULL);

	if (err != CSV_NOTEMPTY)
		return err;
	TRY(add_folder(s, root));
	while (s->nfolders)
		TRY(go_on(s, scan_folder(s->m, s->folders[--s->nfolders], is_wanted, visit, s)));
	/* A kept parent may be needed by a child that could not be read. */
	if (s->failures) {
		csv_warn(
		    "the scan for differencing disks could not read or update %u files and folders; run csvadm check "
		    "--online",
		    s->failures);
		return CSV_OK;
	}
	kept_sweep(s->m);
	err = job_run(s->m, root, is_marked_body, NULL);
	return err == CSV_NODATA ? job_run(s->m, root, mark_body, NULL) : err;
}

static void scan_work(struct csv_work *work)
{
	struct scan *s = csv_list_entry(work, struct scan, work);
	struct csv_mount *m = s->m;

	job_requests_are_optional = true;
	if (scan_volume(s) == CSV_INTR)
		m->scan.wanted = true;
	else
		relation_expect_scan(m, false);
	job_requests_are_optional = false;
	free(s->folders);
	free(s);
	m->scan.running = false;
	atomic_fetch_sub(&m->ops, 1);
}

void scan_tick(struct csv_mount *m)
{
	struct scan *s;

	if (!m->scan.wanted || m->scan.running || freq_is_readonly(m) || !(s = calloc(1, sizeof(*s))))
		return;
	*s = (struct scan){ .work.fn = scan_work, .m = m };
	m->scan.stopped = m->scan.wanted = false;
	m->scan.running = true;
	atomic_fetch_add(&m->ops, 1);
	if (csv_workq_start(m->jobs, &s->work) == CSV_OK)
		return;
	atomic_fetch_sub(&m->ops, 1);
	m->scan.running = false;
	m->scan.wanted = true;
	free(s);
}

void scan_start(struct csv_mount *m)
{
	m->scan.wanted = true;
	relation_expect_scan(m, !freq_is_readonly(m));
	scan_tick(m);
}
