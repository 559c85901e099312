/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * copy_file_range by sharing blocks.  It copies instead if either file keeps its reserved space, if another node writes
 * the source, or if a node that has the counts does not answer.  One call takes a bounded time, during which both files
 * have no other I/O.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>

#include "fs/data/share.h"
#include "fs/image/disk.h"
#include "fs/image/steps.h"
#include "fs/meta/lease.h"

#define SHARED_MIN (64u << 10) /* bytes; less is copied faster than the counts come from another node */
#define RESULT_MAX (1u << 30)  /* FUSE reports it in 32 bits */
#define STEPS_MAX 64u

/* In r->mem.  r->handle is the target, and r->gate its gate. */
struct sharing {
	struct csv_freq *r;
	struct csv_handle *from;
	uint64_t from_off, to_off, len;
	struct csv_data_gate gate; /* of the source, unless that is the target */
};

static enum csv_err copy_instead(struct csv_freq *r)
{
	struct sharing s = *(struct sharing *)r->mem;

	freq_unlock(r);
	free(r->mem);
	r->mem = NULL;
	r->gate.go = NULL;
	r->wants_counts = r->ctx.counts = r->ctx.keep_blocks = false;
	csv_groups_reset(&r->groups);
	copy_data(r, s.from, s.from_off, r->handle, s.to_off, s.len);
	return FREQ_LATER;
}

/* How many bytes can be shared, as the files are now; 0: none.  Both inodes are held. */
static enum csv_err sharable(struct csv_freq *r, const struct sharing *s, uint64_t *bytes)
{
	struct csv_attr from, to;
	uint64_t len;

	*bytes = 0;
	TRY(csv_getattr(&r->ctx, s->from->ref, &from));
	TRY(csv_getattr(&r->ctx, r->ref, &to));
	if (s->from_off >= from.size || (from.flags | to.flags) & CSV_INODE_SHARED)
		return CSV_OK;
	/* Only a write clears the rest of the target's last block. */
	if (s->to_off > to.size && to.size % CSV_BLOCK_SIZE)
		return CSV_OK;
	len = *bytes = MIN(MIN(s->len, RESULT_MAX), from.size - s->from_off);
	if (s->from_off + len < from.size || s->to_off + len < to.size)
		*bytes -= len % CSV_BLOCK_SIZE;
	if (*bytes < SHARED_MIN || (*bytes < len && len <= COPY_PIECE) || s->to_off > CSV_FILE_SIZE_MAX - *bytes)
		*bytes = 0;
	return CSV_OK;
}

static enum csv_err share(struct csv_freq *r, const struct sharing *s)
{
	struct csv_share range = { s->from->ref, r->ref, s->from_off >> CSV_BLOCK_SHIFT, s->to_off >> CSV_BLOCK_SHIFT };
	enum csv_err err = CSV_OK;
	uint64_t bytes;

	TRY(sharable(r, s, &bytes));
	range.blocks = howmany(bytes, CSV_BLOCK_SIZE);
	range.size = s->to_off + bytes;
	for (unsigned n = 0; !err && range.blocks && n < STEPS_MAX; n++)
		err = csv_share_step(&r->ctx, &range);
	if (!range.tid)
		return err;
	r->u.io.result = MIN(bytes, (range.to_block << CSV_BLOCK_SHIFT) - s->to_off);
	csv_file_times_forget(r->gate.file);
	csv_file_note_tid(r->gate.file, range.tid);
	return CSV_OK;
}

/* In a worker, behind both gates. */
static void go(struct csv_freq *r)
{
	struct sharing *s = r->mem;
	bool admitted = csv_snapshot_admits(r->gate.file, s->to_off, s->len);
	enum csv_err err = admitted ? share(r, s) : CSV_OK;

	if (s->gate.file != r->gate.file)
		csv_data_gate_close(&s->gate);
	csv_data_gate_close(&r->gate);
	if (!admitted)
		freq_hold_back(r, r->gate.file, s->to_off, s->len);
	else if (err || r->u.io.result)
		freq_end(r, err);
	else
		copy_instead(r);
}

/* The gates open in the order of the inodes, or two copies in opposite directions would wait for each other. */
static bool source_is_first(const struct sharing *s)
{
	return s->from->ref.ino < s->r->ref.ino;
}

static void source_drained(struct csv_data_gate *g)
{
	struct sharing *s = csv_list_entry(g, struct sharing, gate);

	if (source_is_first(s))
		csv_data_gate_open(s->r->m->data, &s->r->gate, 0, UINT64_MAX);
	else
		go(s->r);
}

static void target_drained(struct csv_data_gate *g)
{
	struct csv_freq *r = csv_list_entry(g, struct csv_freq, gate);
	struct sharing *s = r->mem;

	if (source_is_first(s) || s->gate.file == g->file)
		go(r);
	else
		csv_data_gate_open(r->m->data, &s->gate, 0, UINT64_MAX);
}

static enum csv_err share_body(struct csv_freq *r)
{
	struct sharing *s = r->mem;
	struct csv_gates *g;

	r->groups.impatient = r->wants_counts = true;
	TRY(freq_wait(r, true));
	TRY(freq_hold(r, CSV_RES_INODE, s->from->ref.ino, CSV_EX));
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	if (r->ctx.keep_blocks)
		return copy_instead(r);
	TRY(disk_lease_late(r));
	TRY(privs_drop(r, r->ctx.uid != 0));
	TRY(freq_enter(r, true, &g));
	s->gate = (struct csv_data_gate){ .file = s->from->file, .go = source_drained };
	r->gate = (struct csv_data_gate){ .file = r->handle->file, .go = target_drained };
	csv_data_gate_open(r->m->data, source_is_first(s) ? &s->gate : &r->gate, 0, UINT64_MAX);
	freq_leave(g);
	return FREQ_LATER;
}

/* Decides under PR, so that a plain copy disturbs no other node. */
static enum csv_err choose_body(struct csv_freq *r)
{
	const struct sharing *s = r->mem;
	enum csv_space from_space, to_space;
	struct csv_lease lease;
	enum csv_err err;
	uint64_t bytes;

	TRY(freq_hold(r, CSV_RES_INODE, s->from->ref.ino, CSV_PR));
	TRY(freq_hold_attr(r, CSV_PR));
	TRY(sharable(r, s, &bytes));
	if (!bytes)
		return copy_instead(r);
	TRY(csv_share_space(&r->ctx, &r->attr, &to_space));
	TRY(csv_getattr(&r->ctx, s->from->ref, &r->attr));
	TRY(csv_share_space(&r->ctx, &r->attr, &from_space));
	if (from_space != CSV_SPACE_THIN || to_space != CSV_SPACE_THIN)
		return copy_instead(r);
	err = freq_other_writer(r, &lease);
	return err == CSV_LEASED ? copy_instead(r) : err ? err : freq_continue(r, share_body);
}

void image_copy(struct csv_freq *r, struct csv_handle *from, uint64_t from_off, struct csv_handle *to, uint64_t to_off,
		size_t len)
{
	bool plain = !from->view_node && !to->view_node && !from->revoked && !(to->flags & O_DSYNC);
	struct sharing *s = NULL;

	if (plain && csv_super_has_clones(&r->m->fs.sb) && len >= SHARED_MIN &&
	    from_off % CSV_BLOCK_SIZE == to_off % CSV_BLOCK_SIZE) {
		if (from_off % CSV_BLOCK_SIZE == 0)
			s = malloc(sizeof(*s));
		else if (len > COPY_PIECE)
			len = COPY_PIECE - from_off % CSV_BLOCK_SIZE; /* the next call then begins at a block */
	}
	if (!s) {
		copy_data(r, from, from_off, to, to_off, len);
		return;
	}
	*s = (struct sharing){ .r = r, .from = from, .from_off = from_off, .to_off = to_off, .len = len };
	r->mem = s;
	r->body = choose_body;
	r->slow = true;
	freq_set_handle(r, to);
	freq_start(r);
}
