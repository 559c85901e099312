/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The records of parents and children (include/csv/relation.h).  A parent that lacks the entry for a child is not
 * protected, which is damage.  Entries and records that an older release has left behind count for nothing, and are
 * none.
 */
#include <stdlib.h>

#include "csv/relation.h"
#include "tools/check/check_int.h"

/* A child's record of its parent, or a parent's entry for its child. */
struct chk_relation {
	uint64_t parent, child;
	uint32_t parent_gen, child_gen;
	bool is_entry;
};

bool chk_relation_good(const char *name, size_t len)
{
	uint64_t ino;
	uint32_t gen;

	if (!strcmp(name, CSV_RELATION_PARENT))
		return len == sizeof(struct csv_disk_relation);
	if (!strcmp(name, CSV_RELATION_PLACE))
		return len > sizeof(struct csv_disk_place) && len <= sizeof(struct csv_disk_place) + CSV_NAME_MAX;
	if (!strncmp(name, CSV_RELATION_CHILD, strlen(CSV_RELATION_CHILD)))
		return csv_relation_entry(name, &ino, &gen);
	return true;
}

static void add(struct chk *c, struct chk_relation relation)
{
	if (c->nrelations == c->relations_room) {
		struct chk_relation *more = reallocarray(c->relations, 2 * c->relations_room + 64, sizeof(*more));

		if (!chk_ok(c, more ? CSV_OK : CSV_NOMEM) || !more)
			return;
		c->relations = more;
		c->relations_room = 2 * c->relations_room + 64;
	}
	c->relations[c->nrelations++] = relation;
}

void chk_relation_note(struct chk *c, uint64_t ino, uint32_t gen, const char *name, const void *value, size_t len)
{
	struct chk_relation r = { .parent = ino, .parent_gen = gen, .is_entry = true };
	struct csv_disk_relation d;

	if (!chk_relation_good(name, len)) {
		chk_report(c, CSV_CHECK_RELATION, ino, ino, "the record of its parent, name or child is damaged");
	} else if (!strncmp(name, CSV_RELATION_CHILD, strlen(CSV_RELATION_CHILD))) {
		csv_relation_entry(name, &r.child, &r.child_gen);
		add(c, r);
	} else if (!strcmp(name, CSV_RELATION_PARENT)) {
		memcpy(&d, value, sizeof(d));
		r = (struct chk_relation){ csv_le64_get(d.parent.ino), ino, csv_le32_get(d.parent.gen), gen, false };
		if (r.parent && csv_le64_get(d.self.ino) == ino && csv_le32_get(d.self.gen) == gen)
			add(c, r);
	}
}

static int compare_pair(const struct chk_relation *a, const struct chk_relation *b)
{
	if (a->parent != b->parent)
		return a->parent < b->parent ? -1 : 1;
	if (a->child != b->child)
		return a->child < b->child ? -1 : 1;
	return (a->child_gen > b->child_gen) - (a->child_gen < b->child_gen);
}

/* A record comes just before its entry. */
static int compare(const void *x, const void *y)
{
	const struct chk_relation *a = x, *b = y;

	return compare_pair(a, b) ?: a->is_entry - b->is_entry;
}

void chk_relations(struct chk *c)
{
	const struct chk_relation *end = c->relations + c->nrelations;

	if (!c->nrelations)
		return;
	qsort(c->relations, c->nrelations, sizeof(*c->relations), compare);
	for (const struct chk_relation *r = c->relations; r < end; r++) {
		const struct chk_ient *parent = r->is_entry ? NULL : chk_inode_find(&c->chunks, r->parent);

		if (r->is_entry || (parent && parent->flags & CHK_I_BAD))
			continue;
		if (!parent || parent->gen != r->parent_gen || !parent->nlink)
			chk_note(c, CSV_CHECK_PARENT_GONE, r->child, r->child,
				 "the recorded parent of this differencing disk is gone; see csvadm vhd check");
		else if (r + 1 == end || compare_pair(r, r + 1) != 0)
			chk_report(c, CSV_CHECK_RELATION, r->child, r->parent,
				   "it lacks the entry for its child, inode %" PRIu64 ", and is not protected",
				   r->child);
	}
}
