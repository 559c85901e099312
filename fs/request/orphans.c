/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a dead mount has left unlinked but open goes to our list. */
#include "fs/request/orphans.h"

#include <stdlib.h>

#include "fs/lock/groups.h"
#include "fs/lock/run.h"
#include "fs/lock/volume.h"

struct adopt {
	struct csv_mount *m;
	uint32_t slot;
	struct csv_ctx ctx;
	struct csv_groups groups;
};

static enum csv_err adopt_body(struct csv_op *op, void *arg)
{
	struct adopt *a = arg;
	struct csv_mount *m = a->m;
	struct csv_iref *refs;
	enum csv_err err;
	size_t n;

	err = csv_volume_hold(op);
	if (err != CSV_OK && err != CSV_WAIT)
		return err;
	/* A new mount in the slot never gives this lock up. */
	err = csv_hold_if_free(op, csv_res(CSV_RES_SLOT, a->slot));
	if (err != CSV_OK && err != CSV_WAIT)
		return err;
	/* Our list may need a further block. */
	err = csv_groups_hold(&a->groups, op, &a->ctx, atomic_load(&m->ag_hint));
	if (err != CSV_OK)
		return err;
	if (csv_op_waits(op))
		return CSV_WAIT;
	err = csv_orphan_list(&m->fs, a->slot, &refs, &n);
	if (err != CSV_OK)
		return err;
	for (size_t i = 0; err == CSV_OK && i < n; i++)
		err = csv_orphan_move(&a->ctx, a->slot, refs[i]);
	free(refs);
	return err;
}

enum csv_err csv_adopt_orphans(struct csv_mount *m, uint32_t slot)
{
	struct adopt a = { .m = m, .slot = slot, .ctx = { .fs = &m->fs } };
	enum csv_err err;

	do
		err = csv_run(m->locks, adopt_body, &a, UINT64_MAX);
	while ((err == CSV_NOSPC || err == CSV_WAIT) && csv_groups_retry(&a.groups, &a.ctx, err));
	csv_groups_reset(&a.groups);
	if (err != CSV_NOSPC)
		return err;
	atomic_fetch_or(&m->unadopted, 1ull << slot);
	return CSV_OK;
}

struct listing {
	struct csv_fs *fs;
	uint32_t slot;
	struct csv_iref *refs;
	size_t n;
};

static enum csv_err list_body(struct csv_op *op, void *arg)
{
	struct listing *l = arg;
	enum csv_err err = csv_hold_if_free(op, csv_res(CSV_RES_SLOT, l->slot));

	return err == CSV_OK ? csv_orphan_list(l->fs, l->slot, &l->refs, &l->n) : err;
}

enum csv_err csv_list_unadopted(struct csv_mount *m, uint32_t slot, struct csv_iref **refs, size_t *n)
{
	struct listing l = { .fs = &m->fs, .slot = slot };
	enum csv_err err = csv_run(m->locks, list_body, &l, UINT64_MAX);

	*refs = l.refs;
	*n = l.n;
	return err;
}
