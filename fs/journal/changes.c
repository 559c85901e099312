/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A journal's head lists the groups whose headers its node has written home last.  Other nodes then count the free
 * space of a large volume without reading every header.  No allocation relies on the list.
 */
#include <string.h>

#include "fs/journal/journal_priv.h"

void csv_changes_begin(struct csv_jchanges *c, uint64_t version)
{
	*c = (struct csv_jchanges){ .since = version };
	for (unsigned i = 0; i < CSV_JHEAD_CHANGES; i++)
		c->version[i] = (uint32_t)version;
}

/* The list has only the low half of a version. */
static uint64_t version_of(const struct csv_jchanges *c, unsigned i, uint64_t newest)
{
	return newest - (uint32_t)((uint32_t)newest - c->version[i]);
}

void csv_changes_note(struct csv_jchanges *c, uint32_t ag, uint64_t version)
{
	unsigned at = 0;

	while (at < CSV_JHEAD_CHANGES - 1 && c->group[at] != ag)
		at++;
	if (c->group[at] != ag)
		c->since = version_of(c, at, version);
	memmove(c->group + 1, c->group, at * sizeof(*c->group));
	memmove(c->version + 1, c->version, at * sizeof(*c->version));
	c->group[0] = ag;
	c->version[0] = (uint32_t)version;
}

/* A failed write of the head is repeated with the same version, so entries of the version that was seen count too. */
bool csv_journal_changes(struct csv_fs *fs, uint32_t slot, uint64_t *seen, uint32_t groups[CSV_JHEAD_CHANGES],
			 unsigned *n)
{
	uint64_t last = *seen;
	struct csv_jhead h;

	*n = 0;
	if (csv_jhead_read(fs->dev, &fs->sb, slot, &h, NULL) != CSV_OK)
		return false;
	*seen = h.version;
	if (h.version == last)
		return true;
	if (!h.changes.since || h.changes.since >= last || h.version < last)
		return false;
	for (unsigned i = 0; i < CSV_JHEAD_CHANGES; i++)
		if (version_of(&h.changes, i, h.version) >= last)
			groups[(*n)++] = h.changes.group[i];
	return true;
}
