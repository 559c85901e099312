/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The superblock and its copies.  Which one is believed, the check has decided by their vote.  Each write leaves that
 * one alone until another like it is durable.
 */
#include <string.h>

#include "tools/repair/repair_int.h"

/* True if the two say the same; a copy of another version was left by a writer that was cut, and is no damage. */
static bool same(const struct csv_super *a, struct csv_super b)
{
	b.copy_used = a->copy_used;
	return memcmp(a, &b, sizeof(b)) == 0;
}

enum csv_err rep_super_begin(struct rep *r)
{
	const uint64_t where[3] = { CSV_SB_BLOCK, CSV_SB_COPY_BLOCK, r->sb.blocks - 1 };
	uint64_t newest = r->sb.version;
	enum csv_err err = csv_super_writable(&r->sb, r->why);

	if (err != CSV_OK)
		return err;
	r->result->wrote = true;
	/* The primary first: if it was outvoted, it must not be alone with what it says while the copies change. */
	for (unsigned i = 0; i < 3 && err == CSV_OK; i++) {
		struct csv_super copy;
		enum csv_err read = csv_super_read_copy(r->dev, where[i], &copy, NULL);
		bool good = read == CSV_OK;

		if (i == r->sb.copy_used)
			continue;
		if (read == CSV_NOMEM)
			return read;
		if (good && copy.version != r->sb.version) {
			newest = copy.version > newest && copy.version < UINT64_MAX / 2 ? copy.version : newest;
			continue;
		}
		if (!good || !same(&r->sb, copy))
			err = csv_super_write_copy(r->dev, &r->sb, i);
	}
	r->sb.version = newest;
	r->marked = true;
	r->decided = r->sb.features_incompat & CSV_INCOMPAT_REPAIRING; /* a former one was cut, nobody knows where */
	r->sb.features_incompat |= CSV_INCOMPAT_REPAIRING;
	if (err == CSV_OK)
		err = csv_super_write(r->dev, &r->sb);
	return err ? csv_fail(r->why, err, "run it again", "the superblock cannot be written: %s", csv_err_text(err))
		   : CSV_OK;
}

enum csv_err rep_super_end(struct rep *r)
{
	enum csv_err err;

	r->sb.features_incompat &= ~CSV_INCOMPAT_REPAIRING;
	/* Releases before 0.3.0 cannot mount a volume that has the feature. */
	if (r->opts->clones_assumed && r->unshared)
		r->sb.features_incompat &= ~CSV_INCOMPAT_CLONES;
	err = csv_super_write(r->dev, &r->sb);
	if (err == CSV_OK) {
		r->marked = false;
		r->decided = true;
	}
	return err ? csv_fail(r->why, err, "run it again", "the superblock cannot be written: %s", csv_err_text(err))
		   : CSV_OK;
}

void rep_super_give_back(struct rep *r)
{
	struct csv_super sb = r->sb;

	sb.features_incompat &= ~CSV_INCOMPAT_REPAIRING;
	if (r->marked && !r->decided && csv_super_write(r->lun, &sb) == CSV_OK)
		r->marked = false;
}

enum csv_err rep_super_hide(struct rep *r)
{
	struct csv_super sb = r->sb;

	sb.features_incompat &= ~CSV_INCOMPAT_REPAIRING;
	return csv_super_write(r->over, &sb);
}
