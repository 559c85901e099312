/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Records the backing file of a qcow2 image as its parent (V9; QEMU's docs/interop/qcow2).
 *
 * QEMU finds a backing file by its name alone, and rewrites that name while it has the image open.  So the record is
 * compared with the header again before it stands in anybody's way.
 */
#include <stdlib.h>

#include "fs/relation/parents.h"
#include "fs/relation/relation.h"
#include "lib/base/crc32c.h"
#include "lib/vm/qcow2_header.h"
#include "lib/vm/view_name.h"
#include "fs/image/immutable.h"

static enum csv_err read_at(struct csv_mount *m, struct csv_iref file, void *buf, size_t len, uint64_t off)
{
	struct chain_file *f;
	enum csv_err err;

	if (off > INT64_MAX - len)
		return CSV_FOREIGN;
	TRY(chain_file_open(m, file, false, &f));
	err = f->base.ops->read(&f->base, buf, len, off);
	f->base.ops->close(&f->base);
	return err;
}

/* FOREIGN: it is no qcow2 image with a backing file. */
static enum csv_err read_header(struct csv_mount *m, struct csv_iref file, struct csv_qcow2_header *h)
{
	TRY(read_at(m, file, h, sizeof(*h), 0));
	return memcmp(h->magic, CSV_QCOW2_MAGIC, 4) != 0 || !h->name_offset ||
		       be32toh(h->name_length) > CSV_QCOW2_NAME_MAX
		   ? CSV_FOREIGN
		   : CSV_OK;
}

/* An overlay asks for a file name where a differencing disk asks for an identity. */
static struct csv_vhd_id identity_of_name(const char *path)
{
	const char *name = strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
	csv_le32 crc = csv_le32_of(csv_crc32c(0, name, strlen(name)));
	struct csv_vhd_id id = { 0 };

	memcpy(id.bytes, &crc, sizeof(crc));
	return id;
}

enum csv_err relation_offer_name(struct csv_mount *m, const char *name)
{
	struct csv_vhd_id id = identity_of_name(name);

	return relation_retry(m, &id);
}

/* qemu-img commit empties an overlay, and its backing file is then the disk again. */
static bool holds_data(struct csv_mount *m, struct csv_iref file)
{
	struct csv_qcow2_header h;
	uint64_t *table;
	size_t entries;
	bool found;

	if (read_header(m, file, &h) != CSV_OK || (entries = be32toh(h.l1_entries)) > CSV_QCOW2_L1_MAX)
		return true;
	table = calloc(entries + 1, sizeof(*table));
	found = !table || read_at(m, file, table, entries * sizeof(*table), be64toh(h.l1_offset)) != CSV_OK;
	for (size_t i = 0; i < entries && !found; i++)
		found = table[i];
	free(table);
	return found;
}

static enum csv_err checkpoint_body(struct csv_freq *r)
{
	TRY(freq_hold_attr(r, CSV_PR));
	return immutable_is_checkpoint(r) ? CSV_OK : CSV_NODATA;
}

/* Whether a change of its backing file would ruin anything.  A checkpoint needs that file even if it is empty. */
static bool is_needed(struct csv_mount *m, struct csv_iref file)
{
	struct relation_list children;
	bool found = relation_children(m, file, false, &children) != CSV_OK || children.count || holds_data(m, file) ||
		     job_run(m, file, checkpoint_body, NULL) == CSV_OK;

	free(children.refs);
	return found;
}

static bool is_child_of(struct csv_mount *m, struct csv_iref child, struct csv_iref parent)
{
	struct relation rel;

	return relation_get(m, child, &rel) == CSV_OK && chain_same_file(rel.parent, parent);
}

/* A commit gives a file's name to its parent, and a snapshot to its child.  Any other file there is a stranger. */
static bool takes_over(struct csv_mount *m, struct csv_iref overlay, struct csv_iref old, struct csv_iref found)
{
	return chain_same_file(old, found) || is_child_of(m, old, found) || is_child_of(m, found, old) ||
	       !is_needed(m, overlay);
}

enum csv_err relation_update_overlay(struct csv_mount *m, struct csv_iref file, const struct relation_place *place,
				     enum relation_mode mode)
{
	char name[CSV_QCOW2_NAME_MAX + 1] = "";
	struct relation old, rel = { .is_overlay = true };
	struct found_parent found;
	struct csv_qcow2_header h;
	enum csv_err err = read_header(m, file, &h);

	if (err == CSV_OK)
		err = read_at(m, file, name, be32toh(h.name_length), be64toh(h.name_offset));
	if (err != CSV_OK)
		return err == CSV_FOREIGN ? relation_set(m, file, NULL) : err;
	name[csv_view_stem(name) ?: strlen(name)] = 0;
	rel.id = identity_of_name(name);
	rel.paths = csv_crc32c(0, name, strlen(name));
	if (relation_get(m, file, &old) == CSV_OK && old.paths == rel.paths && relation_exists(m, old.parent))
		rel.parent = old.parent;
	if (parents_find_backing(m, place->folder, name, &found) == CSV_OK && !chain_same_file(found.ref, file) &&
	    (!rel.parent.ino || mode == RELATION_RELINK || takes_over(m, file, rel.parent, found.ref)) &&
	    relation_owner_may_read(m, file, found.ref)) {
		rel.parent = found.ref;
		TRY(relation_name(m, found.ref, found.folder, found.name));
	}
	rel.waits = !rel.parent.ino;
	return relation_set(m, file, &rel);
}

enum csv_err relation_dependents(struct csv_mount *m, struct csv_iref parent, bool prune, struct relation_list *disks,
				 struct relation_list *overlays)
{
	enum csv_err err = relation_children(m, parent, prune, disks);
	size_t count = disks->count;

	*overlays = (struct relation_list){ calloc(count + 1, sizeof(*overlays->refs)), 0 };
	disks->count = 0;
	if (!overlays->refs)
		return CSV_NOMEM;
	for (size_t i = 0; err == CSV_OK && i < count; i++) {
		struct csv_iref child = disks->refs[i];
		struct relation rel;

		if (relation_get(m, child, &rel) != CSV_OK || !rel.is_overlay)
			disks->refs[disks->count++] = child;
		else if (is_needed(m, child))
			overlays->refs[overlays->count++] = child;
	}
	return err;
}
