/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The plan of a handoff from this node: whose disks are meant, by the handles that its csvfs have told. */
#include <stdio.h>
#include <string.h>

#include "lockd/daemon/daemon.h"
#include "lockd/vm/handoff.h"

const struct csv_machine_node *csv_node_named(const struct csv_daemon *d, const char *name)
{
	for (unsigned i = 0; i < d->conf.machine.nnodes; i++) {
		if (!strcmp(d->conf.machine.node[i].name, name))
			return &d->conf.machine.node[i];
	}
	return NULL;
}

const struct csv_machine_node *csv_node_by_id(const struct csv_daemon *d, uint32_t nodeid)
{
	for (unsigned i = 0; i < d->conf.machine.nnodes; i++) {
		if (d->conf.machine.node[i].nodeid == nodeid)
			return &d->conf.machine.node[i];
	}
	return NULL;
}

const struct csv_machine_node *csv_node_self(const struct csv_daemon *d)
{
	return csv_node_by_id(d, d->conf.machine.nodeid);
}

/* Part of `path` inside a mount; NULL: not in it. */
static const char *inside(const char *mount, const char *path)
{
	size_t len = strlen(mount);

	if (strncmp(path, mount, len) || path[len] != '/')
		return NULL;
	return path + len + 1;
}

struct gather {
	struct csv_daemon *d;
	const struct csv_msg_ho *want;
	struct csv_ho_plan *plan;
	const struct csv_ho_plan *named;   /* files by inode; none: all of the VM or process */
	uint64_t fs[CSV_HO_PARTS_MAX + 1]; /* peers of the volumes, as many as there are */
	unsigned nfs;
	enum csv_err err;
	struct csv_why *why;
};

static bool meant(const struct gather *g, uint64_t peer, const struct csv_msg_handle *h)
{
	const struct csv_peer *fs = csv_peer_find(g->d, peer);

	for (unsigned i = 0; fs && i < g->named->nfiles; i++) {
		if (g->named->file[i].ino == h->ino && inside(fs->hello.mount, g->named->file[i].path))
			return true;
	}
	if (g->named->nfiles)
		return false;
	if (g->want->pid)
		return h->pid == g->want->pid;
	return *g->want->vm && !strcmp(h->vm, g->want->vm);
}

static enum csv_err too_many(struct gather *g, unsigned max, const char *what)
{
	g->err = csv_fail(g->why, CSV_NOTSUP, "", "the VM has more than %u %s", max, what);
	return g->err;
}

/* Number of the volume that this csvfs has. */
static enum csv_err volume_of_peer(struct gather *g, uint64_t peer, uint32_t *vol)
{
	for (*vol = 0; *vol < g->nfs; ++*vol) {
		if (g->fs[*vol] == peer)
			return CSV_OK;
	}
	if (g->nfs == CSV_HO_PARTS_MAX + 1)
		return too_many(g, CSV_HO_PARTS_MAX + 1, "volumes");
	g->fs[g->nfs++] = peer;
	return CSV_OK;
}

static void gather_handle(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	struct gather *g = arg;
	struct csv_ho_plan *p = g->plan;
	uint32_t vol;

	if (!h->writable || h->state != CSV_HANDLE_LEASED || g->err || !meant(g, peer, h) ||
	    volume_of_peer(g, peer, &vol))
		return;
	if (!*p->vm)
		memcpy(p->vm, h->vm, sizeof(p->vm));
	for (unsigned i = 0; i < p->nfiles; i++) {
		if (p->file[i].ino == h->ino && p->file[i].vol == vol)
			return; /* opened twice */
	}
	if (p->nfiles == CSV_HO_FILES_MAX) {
		too_many(g, CSV_HO_FILES_MAX, "disks");
		return;
	}
	p->file[p->nfiles] = (struct csv_ho_file){ .vol = vol, .ino = h->ino, .gen = h->gen, .epoch = h->epoch };
	memcpy(p->file[p->nfiles].path, h->path, sizeof(h->path));
	p->nfiles++;
}

static enum csv_err nothing_found(const struct csv_msg_ho *want, struct csv_why *why)
{
	if (*want->vm)
		return csv_fail(why, CSV_NOENT, "", "VM %s has no disk open for writing on this node", want->vm);
	if (want->pid)
		return csv_fail(why, CSV_NOENT, "", "process %u has no disk open for writing", want->pid);
	return csv_fail(why, CSV_NOENT, "", "the files are not open for writing on this node");
}

/* Volume `vol` decides: it becomes number 0. */
static void put_first(struct gather *g, unsigned vol)
{
	struct csv_ho_plan *p = g->plan;
	uint64_t fs = g->fs[vol];

	g->fs[vol] = g->fs[0];
	g->fs[0] = fs;
	for (unsigned i = 0; vol && i < p->nfiles; i++)
		p->file[i].vol = p->file[i].vol == vol ? 0 : p->file[i].vol ? p->file[i].vol : vol;
}

/* The definition lies on one of the volumes, which is the one that decides; its path becomes one inside it. */
static enum csv_err take_definition(struct gather *g)
{
	struct csv_ho_plan *plan = g->plan;

	memcpy(plan->definition, g->named->definition, sizeof(plan->definition));
	plan->definition_size = g->named->definition_size;
	memcpy(plan->definition_sha256, g->named->definition_sha256, sizeof(plan->definition_sha256));
	if (!*plan->definition)
		return CSV_OK;
	for (unsigned vol = 0; vol < g->nfs; vol++) {
		const char *rel = inside(csv_peer_find(g->d, g->fs[vol])->hello.mount, plan->definition);

		if (!rel)
			continue;
		memmove(plan->definition, rel, strlen(rel) + 1);
		put_first(g, vol);
		return CSV_OK;
	}
	return csv_fail(g->why, CSV_INVAL, "", "the definition %.170s is not on a volume that has disks of the VM",
			plan->definition);
}

static void fill_volumes(const struct gather *g)
{
	struct csv_ho_plan *p = g->plan;

	p->nparts = g->nfs - 1;
	for (unsigned vol = 0; vol < g->nfs; vol++) {
		const struct csv_msg_hello *fs = &csv_peer_find(g->d, g->fs[vol])->hello;

		memcpy(vol ? p->part[vol - 1].uuid : p->uuid, fs->uuid, 16);
		snprintf(vol ? p->part[vol - 1].name : p->volume, CSV_HO_VOLUME_MAX, "%s", fs->volume);
	}
}

static void fill_lives(struct csv_daemon *d, struct csv_ho_plan *plan, const struct csv_machine_node *dst)
{
	const struct csv_machine_node *self = csv_node_self(d);

	plan->src.nodeid = d->conf.machine.nodeid;
	plan->dst.nodeid = dst->nodeid;
	memcpy(plan->dst.node, dst->name, sizeof(plan->dst.node));
	if (self)
		memcpy(plan->src.node, self->name, sizeof(plan->src.node));
}

enum csv_err csv_handoff_plan(struct csv_daemon *d, const struct csv_msg_ho *want, const struct csv_ho_plan *named,
			      struct csv_ho_plan *plan, struct csv_why *why)
{
	const struct csv_machine_node *dst = csv_node_named(d, want->dst_node);
	struct gather g = { .d = d, .want = want, .plan = plan, .named = named, .why = why };
	enum csv_err err;

	if (!dst)
		return csv_fail(why, CSV_NOENT, "", "no node is named %s", want->dst_node);
	if (named->nfiles > CSV_HO_FILES_MAX)
		return too_many(&g, CSV_HO_FILES_MAX, "disks");
	memcpy(plan->vm, want->vm, sizeof(plan->vm));
	csv_registry_each(d, true, gather_handle, &g);
	if (g.err)
		return g.err;
	if (!g.nfs)
		return nothing_found(want, why);
	if (named->nfiles > plan->nfiles)
		return csv_fail(why, CSV_NOENT, "", "%u of the files are not open for writing on this node",
				named->nfiles - plan->nfiles);
	plan->launch = want->launch;
	plan->whole = !named->nfiles;
	memcpy(plan->uri, want->uri, sizeof(plan->uri));
	fill_lives(d, plan, dst);
	err = take_definition(&g);
	if (!err)
		fill_volumes(&g);
	return err;
}
