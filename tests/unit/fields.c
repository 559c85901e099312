/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <stdbool.h>

#include "fields.h"

#include "csv/disk.h"

#define ELEMENT(type, name) sizeof(((struct type *)0)->name)
/* clang-format off */
#define F(type, name, ...) { #name, offsetof(struct type, name), ELEMENT(type, name), 1, __VA_ARGS__ }
#define A(type, name, ...) \
	{ #name, offsetof(struct type, name), ELEMENT(type, name[0]), ELEMENT(type, name) / ELEMENT(type, name[0]), \
	  __VA_ARGS__ }
/* clang-format on */
#define SHAPE(what, section, table, type, fields)                                                                      \
	const struct shape shape_##what = {                                                                            \
		#what, section, table, sizeof(struct type), sizeof(fields) / sizeof((fields)[0]), fields               \
	}

#define NOBODY NULL, true

/* crc is what the others are sealed with. */
static const struct field hdr[] = {
	F(csv_block_hdr, magic, "@", false),
	F(csv_block_hdr, uuid, "@", false),
	F(csv_block_hdr, block, "@", false),
	F(csv_block_hdr, owner, "@ block-owner block-damaged", true),
	F(csv_block_hdr, version, "@ block-damaged", true),
	F(csv_block_hdr, incarnation, "@ block-writer", true),
	F(csv_block_hdr, slot, "@ block-writer", true),
	F(csv_block_hdr, level, "block-damaged tree-level", true),
	F(csv_block_hdr, seq, NOBODY),
};
SHAPE(hdr, "Block header", 0, csv_block_hdr, hdr);

static const struct field super[] = {
	F(csv_disk_super, format_version, "@", false),
	F(csv_disk_super, block_size, "@", false),
	F(csv_disk_super, features_compat, "@", false),
	F(csv_disk_super, features_rocompat, "@", false),
	F(csv_disk_super, features_incompat, "@", false),
	F(csv_disk_super, blocks, "@", false),
	F(csv_disk_super, ag_start, "@", false),
	F(csv_disk_super, ag_blocks, "@", false),
	F(csv_disk_super, ag_count, "@", false),
	F(csv_disk_super, slots, "@", false),
	F(csv_disk_super, journal_blocks, "@", false),
	F(csv_disk_super, mchunk_blocks, "@", false),
	F(csv_disk_super, root_inode, "@", false),
	F(csv_disk_super, created_sec, "@", false),
	F(csv_disk_super, name, "@", false),
	F(csv_disk_super, cluster, "@", false),
	F(csv_disk_super, hash_seed, "@", false),
	F(csv_disk_super, own_uuid, "@", false),
	A(csv_disk_super, short_ag, "@", false),
};
SHAPE(super, "Superblock", 0, csv_disk_super, super);

static const struct field slot[] = {
	F(csv_disk_slot, state, "slot-damaged", true),
	F(csv_disk_slot, incarnation, "slot-damaged", false),
	F(csv_disk_slot, nodeid, NOBODY),
	F(csv_disk_slot, pr_key, "slot-damaged", false),
	F(csv_disk_slot, journal_start, "slot-damaged ag-journal", false),
	F(csv_disk_slot, journal_blocks, "slot-damaged", false),
	F(csv_disk_slot, mounted_sec, NOBODY),
	F(csv_disk_slot, node, "slot-damaged", true),
	F(csv_disk_slot, fenced_by_slot, "slot-damaged", true),
	F(csv_disk_slot, cluster_id, NOBODY),
	F(csv_disk_slot, last_fence, NOBODY),
};
SHAPE(slot, "Slot", 0, csv_disk_slot, slot);

static const struct field orphans[] = {
	F(csv_disk_orphans, count, "inode-unreachable block-damaged", false),
	F(csv_disk_orphans, next, "block-damaged", false),
	A(csv_disk_orphans, entry, "inode-unreachable block-damaged orphan-linked", false),
};
SHAPE(orphans, "Orphan list", 0, csv_disk_orphans, orphans);

static const struct field jhead[] = {
	F(csv_disk_jhead, tail_pos, "journal-damaged", true),
	F(csv_disk_jhead, tail_seq, "journal-damaged journal-gap", true),
	F(csv_disk_jhead, features_known, NOBODY),
	F(csv_disk_jhead, changes_since, NOBODY),
	A(csv_disk_jhead, changed_group, NOBODY),
	A(csv_disk_jhead, changed_version, NOBODY),
};
SHAPE(jhead, "Journal", 0, csv_disk_jhead, jhead);

static const struct field jdesc[] = {
	F(csv_disk_jdesc, count, NOBODY),
	F(csv_disk_jdesc, more, NOBODY),
	A(csv_disk_jdesc, entry, NOBODY),
};
SHAPE(jdesc, "Journal", 1, csv_disk_jdesc, jdesc);

static const struct field jcommit[] = {
	F(csv_disk_jcommit, blocks, NOBODY),
	F(csv_disk_jcommit, crc, NOBODY),
	F(csv_disk_jcommit, time_ns, NOBODY),
};
SHAPE(jcommit, "Journal", 2, csv_disk_jcommit, jcommit);

static const struct field ag[] = {
	F(csv_disk_ag, start, "block-damaged", false),
	F(csv_disk_ag, blocks, "block-damaged", false),
	F(csv_disk_ag, free_total, "block-damaged", false),
	F(csv_disk_ag, bitmaps, "block-damaged", false),
	/* One too few, and nothing in the last chunk: its blocks are only lost. */
	F(csv_disk_ag, mchunks, "block-damaged meta-outside-chunk dirent-no-inode block-lost", false),
	A(csv_disk_ag, free, "block-damaged", false),
	F(csv_disk_ag, spread, NOBODY),
	A(csv_disk_ag, mchunk, "block-damaged block-identity", true),
	A(csv_disk_ag, journal, "block-damaged ag-journal", true),
	F(csv_disk_ag, spread_short, NOBODY),
};
SHAPE(ag, "Allocation groups", 0, csv_disk_ag, ag);

static const struct field mchunk[] = {
	F(csv_disk_mchunk, used, "block-damaged meta-lost", false),
};
SHAPE(mchunk, NULL, 0, csv_disk_mchunk, mchunk);

static const struct field tree[] = {
	F(csv_disk_tree_head, count, "block-damaged", false),
	F(csv_disk_tree_head, level, "block-damaged extent-damaged tree-level", false),
	F(csv_disk_tree_head, free_end, "block-damaged", false),
	F(csv_disk_tree_head, garbage, "block-damaged", false),
	/* and its first slot */
	{ "slot key", sizeof(struct csv_disk_tree_head), 8, 1, "block-damaged", true },
	{ "slot off", sizeof(struct csv_disk_tree_head) + 8, 2, 1, "block-damaged", false },
	{ "slot len", sizeof(struct csv_disk_tree_head) + 10, 2, 1, "block-damaged", false },
};
const struct shape shape_tree = { "tree", "Trees", 0, 24, sizeof(tree) / sizeof(tree[0]), tree };

static const struct field inode[] = {
	F(csv_disk_inode, gen, "dirent-generation inode-field orphan-gone", false),
	F(csv_disk_inode, mode, "block-damaged inode-field dirent-type", true),
	F(csv_disk_inode, uid, NOBODY),
	F(csv_disk_inode, gid, NOBODY),
	F(csv_disk_inode, nlink, "inode-nlink orphan-linked", false),
	F(csv_disk_inode, flags, "inode-flags lease-missing lease-unexpected", true),
	F(csv_disk_inode, size, "extent-beyond-size block-damaged inode-size symlink-damaged", true),
	F(csv_disk_inode, blocks, "inode-blocks", false),
	F(csv_disk_inode, parent, "block-damaged inode-parent", false),
	F(csv_disk_inode, lease, "block-damaged lease-missing block-identity block-crosslinked", false),
	F(csv_disk_inode, rdev_major, "inode-field", false),
	F(csv_disk_inode, rdev_minor, "inode-field", false),
	F(csv_disk_inode, atime, "time-impossible", true),
	F(csv_disk_inode, mtime, "time-impossible", true),
	F(csv_disk_inode, ctime, "time-impossible", true),
	F(csv_disk_inode, btime, "time-impossible", true),
	F(csv_disk_inode, dir_seq, NOBODY),
	F(csv_disk_inode, space, NOBODY),
	F(csv_disk_inode, tree, "block-damaged", false),
	F(csv_disk_inode, xtree, "block-damaged", false),
};
SHAPE(inode, "Inode", 0, csv_disk_inode, inode);

static const struct field lease[] = {
	F(csv_disk_lease, gen, "lease-generation", false),
	F(csv_disk_lease, mode, "block-damaged lease-holder", false),
	F(csv_disk_lease, epoch, "lease-field", true),
	F(csv_disk_lease, slot, NOBODY),
	F(csv_disk_lease, incarnation, NOBODY),
	F(csv_disk_lease, nodeid, NOBODY),
	F(csv_disk_lease, run, "lease-field", true),
	F(csv_disk_lease, vm, "block-damaged", true),
	F(csv_disk_lease, node, "block-damaged", true),
	F(csv_disk_lease, since_sec, NOBODY),
	F(csv_disk_lease, mtime, "time-impossible", true),
	F(csv_disk_lease, ctime, "time-impossible", true),
	F(csv_disk_lease, handoff, NOBODY),
	F(csv_disk_lease, size, NOBODY),
};
SHAPE(lease, "Lease", 0, csv_disk_lease, lease);

static const struct field extent[] = {
	F(csv_disk_extent, phys, "extent-damaged block-crosslinked block-wrongly-free", false),
	F(csv_disk_extent, len, "extent-damaged block-crosslinked inode-blocks", false),
	F(csv_disk_extent, flags, "extent-damaged", true),
};
SHAPE(extent, NULL, 0, csv_disk_extent, extent);

static const struct field dirent[] = {
	F(csv_disk_dirent, inode, "dirent-no-inode inode-nlink dir-two-names dirent-generation dirent-type", false),
	F(csv_disk_dirent, gen, "dirent-generation", false),
	F(csv_disk_dirent, type, "dirent-type", false),
	F(csv_disk_dirent, namelen, "dirent-damaged", false),
	{ "name", offsetof(struct csv_disk_dirent, name), 1, 1, "dirent-damaged dirent-hash", false },
};
SHAPE(dirent, NULL, 0, csv_disk_dirent, dirent);
