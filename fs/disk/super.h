/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Superblock and its copies; slot blocks. Both are written directly, not through the journal. */
#ifndef CSV_DISK_SUPER_H
#define CSV_DISK_SUPER_H

#include "csv/fence.h"
#include "fs/fs.h"

/*
 * Reads the superblock: the primary if it is good, else the first good copy (sb->copy_used says which,
 * *why keeps what was wrong with the primary while the result is CSV_OK).  Checks every field against the
 * others and the size of the device.
 * Errors: NOTCSV (no copy has our magic), FEATURE (names the bits; also a repair that was cut), DAMAGED, CHECKSUM, IO.
 */
enum csv_err csv_super_read(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why);
/* The same, and a volume whose repair was cut is no error: for check and repair. */
enum csv_err csv_super_read_unrepaired(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why);
/* One copy alone, at block blkno, unrepaired or not; the same errors. sb->copy_used is not set. */
enum csv_err csv_super_read_copy(struct csv_bdev *dev, uint64_t blkno, struct csv_super *sb, struct csv_why *why);
/* Whether the fields agree with each other, whatever the size of the device is. */
bool csv_super_is_sound(const struct csv_super *sb);
/* FEATURE: has features that a csvfs which does not know them may read past, but not write. */
enum csv_err csv_super_writable(const struct csv_super *sb, struct csv_why *why);
/* csv_super_read(), then csv_super_writable(). A damaged primary superblock is not reported. */
enum csv_err csv_super_read_writable(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why);
/* Calls fn with the name of each feature that is set: its name, else its kind and bit, as refusals name it. */
void csv_super_features(const struct csv_super *sb, void (*fn)(void *arg, const char *name), void *arg);
/*
 * Makes the volume as large as the device has become (csv_bdev_look_size() before).  The caller has the volume for himself,
 * on all nodes; *sb is the present superblock, and what there is now on return, also after an error: two superblocks may
 * be written one after the other, and after the first the volume is as good as before.  Cut off, it is run again.
 * INVAL: the device has not grown enough to be of use; FBIG: the volume can hold no more groups; IO, NOMEM.
 */
enum csv_err csv_volume_grow(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why);
/* Writes the count inode, and then the superblock with the feature.  As for a growth, the caller has the volume alone. */
enum csv_err csv_volume_enable_clones(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why);
/* An empty count inode, sealed. */
void csv_counts_init(struct csv_disk_inode *d, const struct csv_super *sb);
/* The header of a new group of which nothing is used, sealed: a block.  The caller writes *sb next. */
struct csv_disk_ag;
void csv_group_header(struct csv_disk_ag *d, const struct csv_super *sb, uint32_t ag);
/* A random UUID (RFC 4122 4.4). */
void csv_uuid_make(struct csv_env *env, uint8_t uuid[16]);
bool csv_uuid_is_zero(const uint8_t uuid[16]);
/* Writes all copies, each followed by a flush, primary last. */
enum csv_err csv_super_write(struct csv_bdev *dev, struct csv_super *sb);
/* Writes one copy as *sb has it, in the same version, and flushes. copy: 0 primary, 1, 2. */
enum csv_err csv_super_write_copy(struct csv_bdev *dev, const struct csv_super *sb, unsigned copy);

/* A slot block in memory. */
struct csv_slot {
	uint32_t slot;
	enum csv_slot_state state;
	uint32_t incarnation;
	uint32_t nodeid;
	uint64_t pr_key;
	uint64_t journal_start, journal_blocks;
	uint64_t mounted_sec;
	char node[CSV_NODENAME_MAX + 1];
	char cluster_id[32];      /* NUL-padded, so not always terminated */
	uint32_t fenced_by;       /* slot, or CSV_SLOT_NONE */
	struct csv_fence_record fence; /* the slot's last one, which may be of an earlier incarnation */
	uint64_t version;
};
enum csv_err csv_slot_read(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, struct csv_slot *s,
			   struct csv_why *why);
/* Writes with FUA or write + flush; version grows by one, also in *s. */
enum csv_err csv_slot_write(struct csv_bdev *dev, const struct csv_super *sb, struct csv_slot *s);
/* For struct csv_bdev_guard.judge: is this raw block the slot's block, alive in `incarnation`? */
enum csv_slot_verdict csv_slot_judge(const struct csv_super *sb, uint32_t slot, uint32_t incarnation, const void *block);

/* Key of one life in a cluster: 0xC5F5 | slot (16 bits) | incarnation (32 bits). Never 0. */
uint64_t csv_slot_pr_key(uint32_t slot, uint32_t incarnation);
/* Key of the life that the block tells of: a mount with lock=local has one of another kind (fs/disk/keys.h). */
uint64_t csv_slot_key(const struct csv_slot *s);

/* Block header helpers, for every metadata block (verify after each read, seal before each write). */
/* Zeroes the block and begins it: everything but CRC, slot, incarnation and sequence. */
void csv_block_init(void *block, const uint8_t uuid[16], uint32_t magic, uint64_t blkno, uint64_t owner, uint64_t version);
const char *csv_magic_name(uint32_t magic); /* "inode", "tree node", ... ; "unknown" */
void csv_block_seal(void *block, uint64_t blkno); /* block number and CRC, last thing before a write */
enum csv_err csv_block_verify(const void *block, const uint8_t uuid[16], uint64_t blkno, uint32_t magic,
			      struct csv_why *why); /* CHECKSUM or IDENTITY; magic 0: any known type */
/* Whether the block belongs to something else than this volume.  One of its own that is torn or has a bad bit does not. */
bool csv_block_is_foreign(const void *block, const uint8_t uuid[16]);

/* ---- format ---------------------------------------------------------------- */
struct csv_format {
	const char *name;         /* volume */
	const char *cluster;      /* "" : local only */
	uint32_t slots;           /* 1..64 */
	bool clones;
	uint32_t journal_blocks;
	uint64_t blocks;          /* 0: the whole device */
	uint64_t ag_blocks;       /* 0: chosen from the size */
	uint8_t uuid[16];         /* zero: random. Never one that this LUN had before: its old journals would fit. */
};
/* Writes a new, empty volume: superblock last. What was there is the caller's question (libblkid, live slots). */
enum csv_err csv_format_write(struct csv_bdev *dev, struct csv_env *env, const struct csv_format *f, struct csv_super *sb,
			      struct csv_why *why);

#endif
