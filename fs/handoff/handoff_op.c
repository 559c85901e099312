/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/handoff/handoff_op.h"

#include <stdlib.h>

#include "lib/lock/lock_use.h"

static struct csv_res lock_of(const struct ho_op *j, uint64_t ino)
{
	return j->type == HO_RES_USE ? csv_res_use(ino) : csv_res(j->type, ino);
}

static enum csv_err body(struct csv_op *op, void *arg)
{
	struct ho_op *j = arg;
	enum csv_err err = CSV_OK;

	for (unsigned i = j->first; i < j->end && (err == CSV_OK || err == CSV_WAIT); i++)
		err = csv_hold(op, lock_of(j, j->b->file[i].ref.ino), j->mode);
	if (csv_op_waits(op))
		return CSV_WAIT;
	return err == CSV_OK ? j->fn(j) : err;
}

struct ho_op *csv_ho_op_new(struct csv_handoffs *hs, struct ho_bundle *b, unsigned first, unsigned end,
			    enum csv_res_type type, enum csv_mode mode, enum csv_err (*fn)(struct ho_op *j))
{
	struct ho_op *j = calloc(1, sizeof(*j));

	if (!j)
		return NULL;
	*j = (struct ho_op){ .hs = hs, .b = b, .first = first, .end = end, .type = type, .mode = mode, .fn = fn };
	csv_run_start(&j->run, hs->cfg.locks, body, j);
	return j;
}

enum csv_err csv_ho_op_await(struct ho_op *j, uint64_t until_ns)
{
	enum csv_err err = j ? csv_run_wait(&j->run, until_ns) : CSV_NOMEM;

	free(j);
	return err;
}

enum csv_err csv_ho_run_until(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
			      enum csv_err (*fn)(struct ho_op *j), uint64_t until_ns)
{
	return csv_ho_op_await(csv_ho_op_new(hs, b, 0, b->nfiles, type, mode, fn), until_ns);
}

void csv_ho_begin_each(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
		       enum csv_err (*fn)(struct ho_op *j), struct ho_op **j)
{
	for (unsigned i = 0; i < b->nfiles; i++)
		j[i] = csv_ho_op_new(hs, b, i, i + 1, type, mode, fn);
}

enum csv_err csv_ho_await_each(const struct ho_bundle *b, struct ho_op **j, uint64_t until_ns)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; i < b->nfiles; i++) {
		enum csv_err one = csv_ho_op_await(j[i], until_ns);

		err = err ? err : one;
	}
	return err;
}

enum csv_err csv_ho_run_each(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
			     enum csv_err (*fn)(struct ho_op *j))
{
	struct ho_op *j[CSV_HO_FILES_MAX];

	csv_ho_begin_each(hs, b, type, mode, fn, j);
	return csv_ho_await_each(b, j, UINT64_MAX);
}

enum csv_err csv_ho_run(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
			enum csv_err (*fn)(struct ho_op *j))
{
	return csv_ho_run_until(hs, b, type, mode, fn, UINT64_MAX);
}

enum csv_err csv_ho_read_leases(struct ho_op *j)
{
	struct csv_fs *fs = j->hs->cfg.fs;
	enum csv_err err = CSV_OK;

	csv_fs_lock_shared(fs);
	for (unsigned i = j->first; i < j->end && err == CSV_OK; i++)
		err = csv_lease_read(fs, j->b->file[i].ref, j->b->file[i].block, &j->lease[i]);
	csv_fs_unlock(fs);
	return err;
}
