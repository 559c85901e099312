/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/kernel.h"

#include "fs/lock/cache_int.h"
#include "fs/lock/survive.h"

#define ROWS_MAX (1u << 24)

/* Either of open.I, or of inode.I. */
struct row {
	uint64_t ino;
	unsigned dirs;
	bool known;
	uint64_t acl_node;
};

enum csv_err csv_kernel_rows_open(struct csv_locks *c)
{
	return csv_rows_open("directories and ACLs", sizeof(struct row), ROWS_MAX, &c->kernel_rows);
}

void csv_kernel_row_update(struct csv_lock *l)
{
	const struct row row = { l->res.id, l->dirs, l->known, l->attrs.acl ? l->attrs.node : 0 };

	if (row.dirs || row.acl_node)
		csv_rows_put(l->c->kernel_rows, &l->kernel_row, &row, sizeof(row));
	else
		csv_rows_del(l->c->kernel_rows, &l->kernel_row);
}

static enum csv_err inherit(void *arg, const void *saved, uint32_t number)
{
	const struct row *row = saved;
	struct csv_locks *c = arg;
	struct csv_lock *l;
	enum csv_err err;

	if (!row->dirs) {
		c->invalidate(c->invalidate_arg, row->acl_node);
		csv_rows_del(c->kernel_rows, &number);
		return CSV_OK;
	}
	err = csv_locks_reopen(c, row->ino, true);
	if (err != CSV_OK)
		return err;
	csv_locks_lock(c);
	l = csv_lock_find(c, csv_res(CSV_RES_OPEN, row->ino));
	l->dirs = row->dirs;
	l->known = row->known;
	l->kernel_row = number;
	csv_locks_unlock(c);
	return CSV_OK;
}

enum csv_err csv_locks_inherit_kernel(struct csv_locks *c)
{
	return csv_rows_each(c->kernel_rows, inherit, c);
}
