/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/sample/sample.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"

/* Longer than csvlockd waits for a silent csvfs. Twice this is still less than Prometheus's default timeout. */
#define ANSWER_MS 3000

#define TERMINATE(field) ((field)[sizeof(field) - 1] = 0)

static bool is_out(const struct csv_msg_volume *v)
{
	return !strcmp(v->state, "fenced") || !strcmp(v->state, "failed");
}

static int compare_status(const struct csv_msg_volume *a, const struct csv_msg_volume *b)
{
	int order = strcmp(a->name, b->name);

	return order ? order : strcmp(a->mount, b->mount);
}

struct csv_sample_volume *csv_sample_find(const struct csv_sample *s, const struct csv_msg_volume *status)
{
	for (size_t i = 0; i < s->nvolumes; i++)
		if (!compare_status(&s->volumes[i].stats.status, status))
			return &s->volumes[i];
	return NULL;
}

struct csv_sample_volume *csv_sample_add(struct csv_sample *s, const struct csv_msg_volume *status)
{
	struct csv_msg_volume sound = *status;
	struct csv_sample_volume *v;

	TERMINATE(sound.name);
	TERMINATE(sound.mount);
	TERMINATE(sound.lun);
	TERMINATE(sound.state);
	TERMINATE(sound.reason);
	v = csv_sample_find(s, &sound);
	if (v) {
		const struct csv_msg_volume *old = &v->stats.status;

		if (!is_out(old) || is_out(&sound) ||
		    (old->slot == sound.slot && old->incarnation == sound.incarnation))
			return NULL;
		free(v->disks);
	} else {
		s->volumes = reallocarray(s->volumes, s->nvolumes + 1, sizeof(*v));
		CSV_ASSERT(s->volumes);
		v = &s->volumes[s->nvolumes++];
	}
	*v = (struct csv_sample_volume){ .stats = { .now_ns = csv_mono_ns(), .status = sound } };
	return v;
}

void csv_sample_add_disk(struct csv_sample_volume *v, const struct csv_stats_disk *disk)
{
	v->disks = reallocarray(v->disks, v->ndisks + 1, sizeof(*disk));
	CSV_ASSERT(v->disks);
	v->disks[v->ndisks] = *disk;
	TERMINATE(v->disks[v->ndisks].vm);
	TERMINATE(v->disks[v->ndisks].path);
	v->ndisks++;
}

/* ---- mounts that nobody has reported ---- */

/* The comparison of LUNs leaves out bind mounts. */
static void add_silent(struct csv_sample *s, const char *name, const char *dir, const char *lun, bool dead)
{
	struct csv_msg_volume v = { 0 };

	snprintf(v.name, sizeof(v.name), "%s", name);
	snprintf(v.mount, sizeof(v.mount), "%.*s", (int)sizeof(v.mount) - 1, dir);
	snprintf(v.lun, sizeof(v.lun), "%.*s", (int)sizeof(v.lun) - 1, lun);
	for (size_t i = 0; i < s->nvolumes; i++)
		if (!strcmp(s->volumes[i].stats.status.mount, v.mount) ||
		    !strcmp(s->volumes[i].stats.status.lun, v.lun))
			return;
	snprintf(v.state, sizeof(v.state), "%s", dead ? "down" : "unknown");
	snprintf(v.reason, sizeof(v.reason), "%s", dead ? "csvfs has died" : "csvfs does not answer");
	csv_sample_add(s, &v);
}

static void on_mountfile(void *arg, const struct csv_mountfile *f)
{
	add_silent(arg, f->volume, f->dir, f->lun, !csv_mountfile_served(f));
}

static void add_silent_mounts(struct csv_sample *s, const char *run_dir)
{
	csv_mountfile_each(run_dir, on_mountfile, s); /* these have the volume's name, but only root can read them */
	csv_mount_each(m, 0)
		if (m->csvfs)
			add_silent(s, "", m->dir, m->source, false);
}

/* ---- the sample ---- */

static int compare_volumes(const void *a, const void *b)
{
	const struct csv_sample_volume *x = a, *y = b;

	return compare_status(&x->stats.status, &y->stats.status);
}

static int compare_disks(const void *a, const void *b)
{
	const struct csv_stats_disk *x = a, *y = b;
	int order = strcmp(x->vm, y->vm);

	order = order ? order : strcmp(x->path, y->path);
	return order ? order : (x->ino > y->ino) - (x->ino < y->ino);
}

enum csv_err csv_sample_take(struct csv_call *c, struct csv_sample *s)
{
	int timeout_ms = c->timeout_ms < ANSWER_MS ? c->timeout_ms : ANSWER_MS;
	enum csv_err csvfs, lockd;

	*s = (struct csv_sample){ .time = time(NULL), .now_ns = csv_mono_ns() };
	csvfs = csv_sample_ask_csvfs(s, c->run_dir, timeout_ms);
	lockd = csv_sample_ask_lockd(s, c->run_dir, timeout_ms);
	/* An older csvlockd admits the group, but does not open the mounts' sockets to it. */
	if (lockd || (csvfs && !s->lockd_up))
		return csv_fail(&c->why, lockd ? lockd : csvfs,
				"run it as root, or as a member of the group that [node] group in csvfs.conf names",
				"permission denied");
	add_silent_mounts(s, c->run_dir);
	if (s->nvolumes)
		qsort(s->volumes, s->nvolumes, sizeof(*s->volumes), compare_volumes);
	for (size_t i = 0; i < s->nvolumes; i++)
		if (s->volumes[i].ndisks)
			qsort(s->volumes[i].disks, s->volumes[i].ndisks, sizeof(struct csv_stats_disk), compare_disks);
	return CSV_OK;
}

void csv_sample_free(struct csv_sample *s)
{
	for (size_t i = 0; i < s->nvolumes; i++)
		free(s->volumes[i].disks);
	free(s->volumes);
	*s = (struct csv_sample){ 0 };
}
