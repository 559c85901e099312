/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the volume is: the superblock and its copies. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/check/check_int.h"

static bool same_content(const void *a, const void *b)
{
	const size_t from = sizeof(struct csv_block_hdr);

	return memcmp((const uint8_t *)a + from, (const uint8_t *)b + from, CSV_BLOCK_SIZE - from) == 0;
}

/* A copy that is good but of another version: a change of the superblock was cut off between its copies. */
static void check_copy(struct chk *c, unsigned copy, uint64_t block, void *page, const void *used)
{
	enum csv_check_code code = copy ? CSV_CHECK_SUPER_COPY : CSV_CHECK_SUPER_PRIMARY;
	struct csv_why why;

	csv_why_init(&why);
	if (!chk_read_raw(c, block, 1, page, 0))
		return;
	if (csv_block_verify(page, c->sb.uuid, block, CSV_MAGIC_SUPER, &why) != CSV_OK) {
		chk_report(c, code, block, 0, "%s%s", why.text, copy ? "" : "; a copy was used");
		return;
	}
	if (same_content(page, used))
		return;
	if (copy == 0 && c->outvoted)
		chk_report(c, code, block, 0, "superblock says otherwise than both its copies, which were used");
	else if (csv_le64_get(chk_hdr(page)->version) != c->sb.version)
		chk_note(c, code, block, 0, "superblock of version %" PRIu64 ", used is version %" PRIu64,
			 csv_le64_get(chk_hdr(page)->version), c->sb.version);
	else
		chk_report(c, code, block, 0, "superblock with other content of the same version");
}

static void check_copies(struct chk *c)
{
	const uint64_t where[3] = { CSV_SB_BLOCK, CSV_SB_COPY_BLOCK, c->sb.blocks - 1 };
	void *page = chk_page(c), *used = chk_page(c);

	if (page && used && chk_read_raw(c, where[c->sb.copy_used], 1, used, 0))
		for (unsigned i = 0; i < 3; i++)
			check_copy(c, i, where[i], page, used);
	free(page);
	free(used);
}

/*
 * Both copies are good and say the same in the same version.  Then they outvote a primary that says something else in
 * this version, or that asks for more than we know: a writer writes the primary last, so there is no order of events
 * in which it alone has the truth.  An older primary is no damage: the writer was cut before it.  The UUID of the
 * header never changes: by one that only the primary has, no other block would be the volume's.
 */
static bool copies_outvote(struct chk *c, enum csv_err primary, struct csv_super *sb)
{
	uint8_t *a = chk_page(c), *b = chk_page(c), *p = chk_page(c);
	struct csv_super other;
	enum csv_err err = csv_super_read_copy(c->dev, CSV_SB_COPY_BLOCK, sb, NULL);
	bool yes = false;

	if (err == CSV_OK)
		err = csv_super_read_copy(c->dev, sb->blocks - 1, &other, NULL);
	if (err == CSV_NOMEM)
		chk_ok(c, err); /* then nobody knows what they say */
	if (a && b && p && err == CSV_OK && sb->version == other.version &&
	    csv_bdev_read(c->dev, CSV_SB_COPY_BLOCK << CSV_BLOCK_SHIFT, a, CSV_BLOCK_SIZE) == CSV_OK &&
	    csv_bdev_read(c->dev, (sb->blocks - 1) << CSV_BLOCK_SHIFT, b, CSV_BLOCK_SIZE) == CSV_OK &&
	    csv_bdev_read(c->dev, CSV_SB_BLOCK << CSV_BLOCK_SHIFT, p, CSV_BLOCK_SIZE) == CSV_OK &&
	    memcmp(chk_hdr(a)->uuid, chk_hdr(b)->uuid, sizeof(chk_hdr(a)->uuid)) == 0 && same_content(a, b))
		yes = primary == CSV_FEATURE ||
		      memcmp(chk_hdr(a)->uuid, chk_hdr(p)->uuid, sizeof(chk_hdr(a)->uuid)) != 0 ||
		      (csv_le64_get(chk_hdr(p)->version) == sb->version && !same_content(a, p));
	sb->copy_used = 1;
	free(a);
	free(b);
	free(p);
	return yes;
}

/* The superblock to go by. */
static enum csv_err choose(struct chk *c, struct csv_why *why)
{
	enum csv_err err = csv_super_read_unrepaired(c->dev, &c->sb, why);
	struct csv_super copies;

	if (err != CSV_FEATURE && (err != CSV_OK || c->sb.copy_used != 0))
		return err;
	c->outvoted = copies_outvote(c, err, &copies);
	if (c->err == CSV_NOMEM) { /* the vote is open: the primary's complaint may be void */
		csv_why_init(why);
		return csv_fail(why, CSV_NOMEM, "", "no memory for the superblock");
	}
	if (!c->outvoted)
		return err;
	c->sb = copies;
	return CSV_OK;
}

enum csv_err chk_superblocks(struct chk *c, struct csv_why *why)
{
	struct csv_why first;
	enum csv_err err;

	/* Kept apart: with a good copy, a bad primary is a finding and no reason to fail. */
	csv_why_init(&first);
	err = choose(c, &first);
	if (err != CSV_OK) {
		if (why)
			*why = first;
		return err;
	}
	memcpy(c->sum->name, c->sb.name, sizeof(c->sum->name));
	memcpy(c->sum->uuid, c->sb.volume_uuid, sizeof(c->sum->uuid));
	check_copies(c);
	if (c->sb.features_incompat & CSV_INCOMPAT_REPAIRING)
		chk_report(c, CSV_CHECK_REPAIR_CUT, CSV_SB_BLOCK, 0, "a repair was cut off, or is under way");
	if (!chk_ok(c, chk_bits_init(&c->used, &c->sb)) || !chk_ok(c, chk_chunks_init(&c->chunks, &c->sb)))
		return CSV_OK; /* c->err */
	c->ag_bad = calloc(c->sb.ag_count, 1);
	chk_ok(c, c->ag_bad ? CSV_OK : CSV_NOMEM);
	return CSV_OK;
}
