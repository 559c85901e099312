/* SPDX-License-Identifier: GPL-2.0-or-later */
/* One read or write as pieces, each alike on the LUN. */
#include <stdlib.h>
#include <string.h>

#include "fs/data/data_int.h"
#include "fs/meta/privs.h"

enum csv_err xfer_new(struct csv_data_req *req, struct csv_xfer **out)
{
	struct csv_xfer *x = malloc(sizeof(*x));

	if (!x)
		return CSV_NOMEM;
	*x = (struct csv_xfer){ .req = req, .piece = &x->first, .room = 1 };
	*out = x;
	return CSV_OK;
}

void xfer_free(struct csv_xfer *x)
{
	if (!x)
		return;
	if (x->piece != &x->first)
		free(x->piece);
	free(x->bounce);
	free(x->slices);
	free(x);
}

void xfer_direct(struct csv_xfer *x, uint64_t start, uint64_t end)
{
	CSV_ASSERT(start == x->req->off && end - start <= x->req->len);
	x->iov = x->req->iov;
	x->niov = x->req->niov;
	x->start = start;
	x->end = end;
}

enum csv_err xfer_bounce(struct csv_xfer *x, uint64_t start, uint64_t end)
{
	void *mem = NULL;

	free(x->bounce);
	x->bounce = NULL;
	if (posix_memalign(&mem, CSV_BLOCK_SIZE, end - start))
		return CSV_NOMEM;
	x->bounce = mem;
	x->own = (struct iovec){ mem, end - start };
	x->iov = &x->own;
	x->niov = 1;
	x->start = start;
	x->end = end;
	return CSV_OK;
}

static enum csv_err grow(struct csv_xfer *x)
{
	unsigned room = x->room * 4;
	struct csv_piece *p = malloc(room * sizeof(*p));

	if (!p)
		return CSV_NOMEM;
	memcpy(p, x->piece, x->n * sizeof(*p));
	if (x->piece != &x->first)
		free(x->piece);
	x->piece = p;
	x->room = room;
	return CSV_OK;
}

enum csv_err xfer_map(struct csv_xfer *x, struct csv_buf *inode, uint64_t from, uint64_t to)
{
	uint64_t lblk = from / CSV_BLOCK_SIZE, end = (to - 1) / CSV_BLOCK_SIZE + 1;
	enum csv_err err = inode && x->req->map_only ? csv_privs_caps(x->req->d->fs, inode, &x->caps) : CSV_OK;

	x->n = 0;
	if (err != CSV_OK)
		return err;
	while (lblk < end) {
		struct csv_map map;
		struct csv_piece *p;

		if (x->n == x->room && (err = grow(x)) != CSV_OK)
			return err;
		err = inode ? csv_map_lookup(x->req->d->fs, inode, lblk, end - lblk, &map)
			    : written_lookup(x->req->file, lblk, end - lblk, &map);
		if (err != CSV_OK)
			return err;
		CSV_ASSERT(map.lblk == lblk && map.len > 0 && map.len <= end - lblk);
		p = &x->piece[x->n++];
		*p = (struct csv_piece){ .lblk = lblk, .len = map.len, .kind = map.kind, .phys = map.phys };
		p->conv_lblk = p->lblk;
		p->conv_len = p->len;
		lblk += map.len;
	}
	return CSV_OK;
}

enum csv_err xfer_split(struct csv_xfer *x, unsigned i, uint64_t len)
{
	enum csv_err err = x->n == x->room ? grow(x) : CSV_OK;
	struct csv_piece *p = &x->piece[i];

	if (err != CSV_OK)
		return err;
	memmove(p + 1, p, (x->n++ - i) * sizeof(*p));
	p->len = len;
	p[1].lblk += len;
	p[1].phys += len;
	p[1].len -= len;
	return CSV_OK;
}

bool xfer_all(const struct csv_xfer *x, unsigned kinds)
{
	for (unsigned i = 0; i < x->n; i++)
		if (!(KIND_BIT(x->piece[i].kind) & kinds))
			return false;
	return true;
}

/* The last part to end, whichever it is, tells. */
static void part_done(struct csv_xfer *x, enum csv_err err)
{
	if (err != CSV_OK) {
		int none = CSV_OK;

		atomic_compare_exchange_strong(&x->err, &none, (int)err);
	}
	if (atomic_fetch_sub(&x->left, 1) == 1)
		x->landed(x, (enum csv_err)atomic_load(&x->err));
}

static void piece_done(struct csv_io *io, enum csv_err err)
{
	part_done(io->arg, err);
}

/* Bytes of the file that the piece and [x->start, x->end) have in common; false if none. */
static bool piece_span(const struct csv_xfer *x, const struct csv_piece *p, uint64_t *from, uint64_t *to)
{
	*from = p->lblk * CSV_BLOCK_SIZE;
	*to = (p->lblk + p->len) * CSV_BLOCK_SIZE;
	if (*from < x->start)
		*from = x->start;
	if (*to > x->end)
		*to = x->end;
	return *from < *to;
}

/*
 * Describes the memory of [from, to) in p->io.  A piece that takes the whole vector, or lies in one element, needs no
 * allocation.  The others follow each other in x->slices, of which *used are taken: each border splits at most one
 * element.
 */
static enum csv_err piece_place(struct csv_xfer *x, struct csv_piece *p, uint64_t from, uint64_t to, int *used)
{
	int room = x->niov + (int)x->n;
	size_t len;

	p->io.iov = &p->iov;
	p->io.niov = csv_iov_slice(x->iov, x->niov, from - x->start, to - from, &p->iov, 1, &len);
	if (len == to - from)
		return CSV_OK;
	if (csv_iov_len(x->iov, x->niov) == to - from) {
		p->io.iov = x->iov;
		p->io.niov = x->niov;
		return CSV_OK;
	}
	if (!x->slices && !(x->slices = calloc((size_t)room, sizeof(*x->slices))))
		return CSV_NOMEM;
	p->io.iov = x->slices + *used;
	p->io.niov = csv_iov_slice(x->iov, x->niov, from - x->start, to - from, x->slices + *used, room - *used, &len);
	*used += p->io.niov;
	CSV_ASSERT(len == to - from);
	return CSV_OK;
}

static void piece_submit(struct csv_xfer *x, struct csv_piece *p, enum csv_io_op op, uint64_t from, uint64_t to,
			 int *used)
{
	unsigned write_flags = (x->req->shared ? CSV_IO_FUA : 0) | (x->req->unstable ? CSV_IO_UNSTABLE : 0);
	enum csv_err err;

	p->io = (struct csv_io){
		.op = op,
		.flags = op == CSV_IO_WRITE ? write_flags : 0,
		.off = p->phys * CSV_BLOCK_SIZE + (from - p->lblk * CSV_BLOCK_SIZE),
		.len = to - from,
		.done = piece_done,
		.arg = x,
		.owner = x->req->file->ref.ino,
	};
	err = piece_place(x, p, from, to, used);
	atomic_fetch_add(&x->left, 1);
	if (err == CSV_OK)
		csv_bdev_submit(x->req->d->fs->dev, &p->io);
	else
		piece_done(&p->io, err);
}

void xfer_submit(struct csv_xfer *x, enum csv_io_op op, unsigned kinds)
{
	uint64_t from, to;
	int used = 0;

	free(x->slices); /* a write that runs again may have more pieces */
	x->slices = NULL;
	/* One part is ours until all are on their way, lest landed() run, and free x, too early. */
	atomic_store(&x->left, 1);
	atomic_store(&x->err, CSV_OK);
	for (unsigned i = 0; i < x->n; i++) {
		struct csv_piece *p = &x->piece[i];

		if (!piece_span(x, p, &from, &to))
			continue;
		if (KIND_BIT(p->kind) & kinds)
			piece_submit(x, p, op, from, to, &used);
		else if (op == CSV_IO_READ)
			csv_iov_zero(x->iov, x->niov, from - x->start, to - from);
	}
	part_done(x, CSV_OK);
}
