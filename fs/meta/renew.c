/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/meta/renew.h"

#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "fs/disk/lineage.h"
#include "fs/journal/journal.h"

/* What is under way. */
struct renew {
	struct csv_bdev *dev;
	const struct csv_super *sb;
	struct csv_renewed *done;
	struct csv_why *why;
	uint8_t *page, *chunk; /* one block; a whole metadata chunk */
};

/* ---- slots ------------------------------------------------------------------------ */

static enum csv_err end_slot(struct renew *r, uint32_t n)
{
	struct csv_replay_result res = { 0 };
	struct csv_slot s;
	enum csv_err err = csv_slot_read(r->dev, r->sb, n, &s, r->why);

	if (!err && s.state != CSV_SLOT_CLEAN)
		err = csv_replay(r->dev, r->sb, n, true, NULL, &res, r->why);
	if (err)
		return err;
	r->done->replayed += res.written;
	s.state = CSV_SLOT_CLEAN;
	s.pr_key = 0;
	s.nodeid = 0;
	s.fenced_by = CSV_SLOT_NONE;
	memset(s.node, 0, sizeof(s.node));
	memset(&s.fence, 0, sizeof(s.fence));
	err = csv_slot_write(r->dev, r->sb, &s);
	return err ? csv_fail(r->why, err, "", "slot %u cannot be written", n) : CSV_OK;
}

/* ---- leases ------------------------------------------------------------------------ */

static enum csv_err read_blocks(struct renew *r, uint64_t block, unsigned n, void *page)
{
	enum csv_err err = csv_bdev_read(r->dev, block << CSV_BLOCK_SHIFT, page, (size_t)n << CSV_BLOCK_SHIFT);

	return err ? csv_fail_block(r->why, err, block, "metadata cannot be read: %s", csv_err_text(err)) : CSV_OK;
}

/* Reads a block and checks it wholly. */
static enum csv_err read_verified(struct renew *r, uint64_t block, uint32_t magic, void *page)
{
	enum csv_err err = read_blocks(r, block, 1, page);

	if (!err)
		err = csv_block_verify(page, r->sb->uuid, block, magic, r->why);
	return err ? err : csv_verifier_of(magic)(r->sb, page, r->why);
}

/* The epoch stays, for it only grows. */
static enum csv_err free_lease(struct renew *r, uint64_t block, struct csv_disk_lease *d)
{
	enum csv_err err = csv_block_verify(d, r->sb->uuid, block, CSV_MAGIC_LEASE, r->why);

	if (err || csv_le32_get(d->mode) == CSV_LEASE_NONE)
		return err;
	d->mode = csv_le32_of(CSV_LEASE_NONE);
	d->slot = d->incarnation = d->nodeid = d->run = csv_le32_of(0);
	memset(d->vm, 0, sizeof(d->vm));
	memset(d->node, 0, sizeof(d->node));
	memset(d->handoff, 0, sizeof(d->handoff));
	d->hdr.version = csv_le64_of(csv_le64_get(d->hdr.version) + 1);
	d->hdr.seq = csv_le64_of(0);
	csv_block_seal(d, block);
	r->done->leases++;
	return csv_bdev_write(r->dev, block << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE, 0);
}

static enum csv_err free_leases_of_chunk(struct renew *r, uint64_t first)
{
	enum csv_err err = read_verified(r, first, CSV_MAGIC_MCHUNK, r->page);
	uint64_t used;

	if (!err)
		err = read_blocks(r, first, r->sb->mchunk_blocks, r->chunk);
	if (err)
		return err;
	used = csv_le64_get(((const struct csv_disk_mchunk *)(const void *)r->page)->used);
	for (unsigned i = 1; !err && i < r->sb->mchunk_blocks; i++) {
		struct csv_block_hdr *hdr = (void *)(r->chunk + (size_t)i * CSV_BLOCK_SIZE);

		if (used >> i & 1 && csv_le32_get(hdr->magic) == CSV_MAGIC_LEASE)
			err = free_lease(r, first + i, (void *)hdr);
	}
	return err;
}

static enum csv_err free_leases_of_group(struct renew *r, uint32_t ag, struct csv_disk_ag *d)
{
	uint64_t first = csv_ag_first(r->sb, ag);
	enum csv_err err = read_verified(r, first, CSV_MAGIC_AG, d);

	for (uint32_t i = 0; !err && i < csv_le32_get(d->mchunks); i++)
		err = free_leases_of_chunk(r, first + csv_le32_get(d->mchunk[i].start));
	return err;
}

static enum csv_err free_leases(struct renew *r)
{
	struct csv_disk_ag *d = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	enum csv_err err = d ? CSV_OK : CSV_NOMEM;

	for (uint32_t ag = 0; !err && ag < r->sb->ag_count; ag++)
		err = free_leases_of_group(r, ag, d);
	free(d);
	return err;
}

/* ---- all of it ---------------------------------------------------------------------- */

enum csv_err csv_volume_renew(struct csv_bdev *dev, struct csv_env *env, struct csv_super *sb, struct csv_renewed *done,
			      struct csv_why *why)
{
	struct renew r = { .dev = dev, .sb = sb, .done = done, .why = why };
	enum csv_err err = csv_super_writable(sb, why);

	*done = (struct csv_renewed){ 0 };
	if (err)
		return err;
	r.page = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	r.chunk = aligned_alloc(CSV_BLOCK_SIZE, (size_t)sb->mchunk_blocks * CSV_BLOCK_SIZE);
	err = r.page && r.chunk ? CSV_OK : CSV_NOMEM;
	/* Leases behind the journals, which may have some. */
	for (uint32_t n = 0; !err && n < sb->slots; n++)
		err = end_slot(&r, n);
	if (!err)
		err = free_leases(&r);
	if (!err)
		err = csv_bdev_flush(dev);
	if (!err) {
		csv_uuid_for_copy(env, sb->volume_uuid);
		sb->features_incompat |= CSV_INCOMPAT_OWN_UUID;
		err = csv_super_write(dev, sb);
	}
	free(r.page);
	free(r.chunk);
	return err;
}
