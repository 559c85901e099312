/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A target for each type of block on a LUN: only blocks of that type are changed, and only what reads them is run, so
 * that many more inputs are tried than volume.c can.  What must hold is asserted: nothing that is given out or told
 * lies where it cannot.
 *
 * An input: which volume, then changes: block (of those of the type), offset, length, bytes.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/data/map.h"
#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "fs/meta/dir.h"
#include "fs/meta/lease.h"
#include "fs/meta/op.h"
#include "fs/meta/xattr.h"
#include "lib/base/crc32c.h"
#include "tests/fuzz/template.h"
#include "tests/unit/vol.h"
#include "fs/data/share.h"

#define CHANGES 8u
/* A mount takes some ms, and ten times as long under AddressSanitizer. */
#ifdef __SANITIZE_ADDRESS__
#define INPUTS 100u
#else
#define INPUTS 400u
#endif
#define KIND_MAX 1024u

/* Blocks of the template whose type is one of these; its header too, if it has other blocks of its own type. */
static unsigned blocks_of(const struct fuzz_template *t, const uint32_t *magic, uint32_t *block)
{
	unsigned n = 0;

	for (unsigned i = 0; i < t->n && n < KIND_MAX; i++)
		for (unsigned k = 0; magic[k]; k++)
			if (t->magic[i] == magic[k])
				block[n++] = t->meta[i];
	return n;
}

static void change_kind(struct csv_bdev *dev, const struct fuzz_template *t, const uint32_t *magic, struct fuzz_in *in)
{
	uint32_t block[KIND_MAX];
	unsigned n = blocks_of(t, magic, block);

	CSV_ASSERT(n > 0);
	for (unsigned i = 0; i < CHANGES && fuzz_more(in); i++)
		fuzz_change(dev, block[fuzz_u16(in) % n], in);
}

/* ---- what is read without a mount ------------------------------------------------------ */

static void read_super(struct csv_bdev *dev)
{
	struct csv_super sb;

	if (csv_super_read(dev, &sb, NULL) != CSV_OK)
		return;
	CSV_ASSERT(sb.blocks * CSV_BLOCK_SIZE <= dev->geo.size && sb.slots >= 1 && sb.slots <= CSV_SLOTS_MAX);
	CSV_ASSERT(memchr(sb.name, 0, sizeof(sb.name)) && memchr(sb.cluster, 0, sizeof(sb.cluster)));
	CSV_ASSERT(sb.ag_count > 0 && csv_geo_in_group(&sb, sb.root_inode, 1));
	for (uint32_t ag = 0; ag < sb.ag_count; ag++)
		CSV_ASSERT(csv_ag_first(&sb, ag) + csv_ag_len(&sb, ag) <= sb.blocks - 1);
}

static void read_slots(struct csv_bdev *dev)
{
	struct csv_super sb;
	struct csv_slot s;

	CSV_ASSERT(csv_super_read(dev, &sb, NULL) == CSV_OK);
	for (uint32_t n = 0; n < sb.slots; n++) {
		if (csv_slot_read(dev, &sb, n, &s, NULL) != CSV_OK)
			continue;
		CSV_ASSERT(s.slot == n && s.state <= CSV_SLOT_FENCED && memchr(s.node, 0, sizeof(s.node)));
		CSV_ASSERT(s.journal_start >= CSV_JOURNAL_START && s.journal_start + sb.journal_blocks < sb.blocks);
	}
}

/*
 * What was changed in a journal is no more than a torn write to its checksums; they are made good, descriptor by
 * descriptor, as far as they say how long they are.
 */
static void seal_journal(struct csv_bdev *dev, const struct csv_super *sb)
{
	uint32_t at = CSV_JOURNAL_START + 1, end = CSV_JOURNAL_START + sb->journal_blocks, crc = 0;

	while (at < end) {
		struct csv_disk_jdesc *d = (void *)fuzz_page(dev, at);
		uint32_t n = csv_le32_get(d->count), magic = csv_le32_get(d->hdr.magic);

		if (magic == CSV_MAGIC_JCOMMIT) {
			((struct csv_disk_jcommit *)(void *)d)->crc = csv_le32_of(crc);
			csv_block_seal(d, at++);
			crc = 0;
			continue;
		}
		if (magic != CSV_MAGIC_JDESC || n > CSV_JDESC_ENTRIES || at + n >= end)
			return;
		for (uint32_t i = 0; i < n; i++)
			d->entry[i].crc = csv_le32_of(csv_crc32c(0, fuzz_page(dev, at + 1 + i), CSV_BLOCK_SIZE));
		csv_block_seal(d, at);
		for (uint32_t i = 0; i <= n; i++)
			crc = csv_crc32c(crc, fuzz_page(dev, at + i), CSV_BLOCK_SIZE);
		at += 1 + n;
	}
}

static void read_journal(struct csv_bdev *dev)
{
	const struct csv_replay_ops live = { .live = true };
	struct csv_replay_result first, again;
	struct csv_super sb;
	bool untouched;

	CSV_ASSERT(csv_super_read(dev, &sb, NULL) == CSV_OK);
	seal_journal(dev, &sb);
	csv_journal_untouched(dev, &sb, 0, &untouched, NULL);
	csv_replay(dev, &sb, 0, false, &live, &first, NULL);
	if (csv_replay(dev, &sb, 0, true, NULL, &first, NULL) != CSV_OK)
		return;
	/* Whatever was replayed is home: the journal is empty, and nothing is left to do. */
	CSV_ASSERT(csv_replay(dev, &sb, 0, true, NULL, &again, NULL) == CSV_OK);
	CSV_ASSERT(again.transactions == 0 && again.written == 0);
}

/* ---- what a mount reads ------------------------------------------------------------------ */

/* Opens the volume, which must be possible: none of the changes concerns what that takes. */
static bool mount(struct vol *v, struct csv_bdev *dev)
{
	memset(v, 0, sizeof(*v));
	v->dev = dev;
	if (csv_fs_open(&v->fs, dev, csv_env_system(), false, 0, 9, NULL) != CSV_OK)
		return false;
	csv_journal_set_interval(&v->fs, 0);
	v->ctx.fs = &v->fs;
	for (uint32_t ag = 0; ag < v->fs.sb.ag_count; ag++)
		csv_agset_add(&v->ctx.ags, ag);
	return true;
}

/* Blocks that are given out lie in the group, behind its own. */
static void take_space(struct vol *v)
{
	uint64_t free_blocks, start, len;
	struct csv_buf *buf;
	struct csv_txn *txn;

	csv_alloc_free_blocks(&v->fs, &free_blocks);
	for (unsigned i = 0; i < 3; i++) {
		if (csv_op_begin(&v->ctx, &txn) != CSV_OK)
			return;
		if (csv_alloc_data(txn, &v->ctx.ags, 0, 1u << (4 * i), &start, &len) == CSV_OK) {
			CSV_ASSERT(len > 0 && csv_geo_in_group(&v->fs.sb, start, len));
			csv_free_data(txn, start, len);
		}
		csv_txn_abort(txn);
		if (csv_op_begin(&v->ctx, &txn) != CSV_OK)
			return;
		if (csv_alloc_meta(txn, &v->ctx.ags, 0, CSV_MAGIC_INODE, CSV_OWNER_SELF, csv_res(CSV_RES_INODE, 0),
				   &buf) == CSV_OK) {
			CSV_ASSERT(csv_geo_in_group(&v->fs.sb, buf->block, 1));
			csv_buf_put(&v->fs, buf);
		}
		csv_txn_abort(txn);
	}
}

static bool on_entry(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	unsigned *left = arg;

	CSV_ASSERT(*name && strlen(name) <= CSV_NAME_MAX);
	return --*left > 0;
}

static bool on_attribute(void *arg, const char *name, size_t len)
{
	unsigned *left = arg;

	CSV_ASSERT(len == strlen(name) && len <= CSV_NAME_MAX);
	return --*left > 0;
}

static void read_map(struct vol *v, struct csv_iref ref)
{
	uint64_t found = 0;

	for (uint64_t off = 0; off < 1 << 20; off += 40960) {
		if (csv_map_seek(&v->fs, ref, off, true, &found) == CSV_OK)
			CSV_ASSERT(found >= off);
		if (csv_map_seek(&v->fs, ref, off, false, &found) == CSV_OK)
			CSV_ASSERT(found >= off);
	}
	csv_fallocate(&v->ctx, ref, 0, 4096, 65536, NULL);
	csv_fallocate(&v->ctx, ref, 3 /* punch, keep size */, 8192, 1 << 18, NULL);
}

static void read_attributes(struct vol *v, struct csv_iref ref)
{
	static uint8_t buf[CSV_XATTR_VALUE_MAX];
	size_t len = 0;
	unsigned left = 500;

	csv_xattr_list(&v->ctx, ref, on_attribute, &left);
	if (csv_xattr_get(&v->ctx, ref, "user.b", buf, sizeof(buf), &len) == CSV_OK)
		CSV_ASSERT(len <= sizeof(buf));
	csv_xattr_set(&v->ctx, ref, "user.b", buf, 700, 0, NULL);
	csv_xattr_remove(&v->ctx, ref, "user.a", NULL);
}

static void read_lease(struct vol *v, const struct csv_attr *a)
{
	struct csv_lease l;
	enum csv_err err;

	if (!a->lease)
		return;
	csv_fs_lock_shared(&v->fs);
	err = csv_lease_read(&v->fs, a->ref, a->lease, &l);
	csv_fs_unlock(&v->fs);
	if (err == CSV_OK)
		CSV_ASSERT(memchr(l.vm, 0, sizeof(l.vm)) && memchr(l.node, 0, sizeof(l.node)));
}

/* Names, maps, targets, attributes: through every type of tree. */
static void use_inodes(struct vol *v)
{
	const struct csv_new what = { .mode = S_IFDIR | 0755 };
	struct csv_iref root = { v->fs.sb.root_inode, 0 }, dir, ref;
	struct csv_attr a;
	unsigned left = 500;
	uint32_t nlink;
	char *target;

	csv_readdir(&v->ctx, root, 0, on_entry, &left);
	if (csv_lookup(&v->ctx, root, "link", &ref) == CSV_OK && csv_readlink(&v->ctx, ref, &target) == CSV_OK) {
		CSV_ASSERT(strlen(target) <= CSV_SYMLINK_MAX);
		free(target);
	}
	if (csv_lookup(&v->ctx, root, "disk.vhd", &ref) == CSV_OK && csv_getattr(&v->ctx, ref, &a) == CSV_OK) {
		read_lease(v, &a);
		read_map(v, ref);
		read_attributes(v, ref);
		csv_unlink(&v->ctx, root, "disk.vhd", ref, &nlink, NULL);
		csv_inode_destroy(&v->ctx, ref);
	}
	v->ctx.counts = csv_super_has_clones(&v->fs.sb);
	if (csv_lookup(&v->ctx, root, "clone", &ref) == CSV_OK &&
	    csv_unlink(&v->ctx, root, "clone", ref, &nlink, NULL) == CSV_OK)
		csv_inode_destroy(&v->ctx, ref);
	if (csv_lookup(&v->ctx, root, "original", &ref) == CSV_OK)
		csv_share_own(&v->ctx, ref, &(uint64_t){ 0 });
	if (csv_lookup(&v->ctx, root, "dir", &dir) != CSV_OK)
		return;
	csv_readdir(&v->ctx, dir, 0, on_entry, &left);
	csv_create(&v->ctx, dir, "new", &what, &a, NULL);
	if (csv_lookup(&v->ctx, dir, "name 7, long enough for a tree of nodes", &ref) == CSV_OK)
		csv_unlink(&v->ctx, dir, "name 7, long enough for a tree of nodes", ref, &nlink, NULL);
}

static void use_orphans(struct vol *v)
{
	struct csv_iref *refs = NULL;
	size_t n = 0;

	if (csv_orphan_list(&v->fs, 0, &refs, &n) == CSV_OK)
		for (size_t i = 0; i < n && i < 16; i++)
			csv_inode_destroy(&v->ctx, refs[i]);
	free(refs);
}

static void mounted(struct csv_bdev *dev)
{
	static struct vol v;

	if (!mount(&v, dev))
		return;
	take_space(&v);
	use_inodes(&v);
	use_orphans(&v);
	csv_fs_close(&v.fs);
}

/* ---- the targets --------------------------------------------------------------------------- */

static void run_kind(const uint8_t *data, size_t len, const uint32_t *magic, void (*use)(struct csv_bdev *dev))
{
	struct fuzz_in in = { data, len };
	const struct fuzz_template *t = fuzz_template(fuzz_u8(&in));
	struct csv_bdev *dev = fuzz_template_open(t);

	change_kind(dev, t, magic, &in);
	use(dev);
	csv_bdev_close(dev);
}

/* One field changed in a little way in some blocks: the header's, those behind it, one far behind. */
static size_t seed_kind(unsigned i, uint8_t *data)
{
	const uint16_t at[] = { 64, 68, 72, 80, 88, 96, 112, 128, 200, 256, 288, 1376, 3328, 40, 48, 4000 };
	struct fuzz_out out = { data, 0 };

	if (i >= 16)
		return 0;
	fuzz_put8(&out, (uint8_t)(i / 8));
	for (uint16_t k = 0; k < 2; k++) {
		uint16_t block = (uint16_t)(i * 3 + k);

		fuzz_put(&out, &block, sizeof(block));
		fuzz_put(&out, &at[(i + 5 * k) % 16], sizeof(at[0]));
		fuzz_put8(&out, 3);
		fuzz_put(&out, i % 2 ? "\xff\x00\x00\x00" : "\x02\x00\x00\x00", 4);
	}
	return out.len;
}

#define TARGET(name, use, ...)                                                                                         \
	static void run_##name(const uint8_t *data, size_t len)                                                        \
	{                                                                                                              \
		static const uint32_t magic[] = { __VA_ARGS__, 0 };                                                    \
                                                                                                                       \
		run_kind(data, len, magic, use);                                                                       \
	}                                                                                                              \
	const struct fuzz_target fuzz_##name = { #name, run_##name, seed_kind, INPUTS };

TARGET(super, read_super, CSV_MAGIC_SUPER)
TARGET(slot, read_slots, CSV_MAGIC_SLOT)
TARGET(group, mounted, CSV_MAGIC_AG, CSV_MAGIC_BITMAP)
TARGET(chunk, mounted, CSV_MAGIC_MCHUNK, CSV_MAGIC_FREE)
TARGET(inode, mounted, CSV_MAGIC_INODE)
TARGET(tree, mounted, CSV_MAGIC_TREE)
TARGET(lease, mounted, CSV_MAGIC_LEASE)
TARGET(orphan, mounted, CSV_MAGIC_ORPHAN)

/* Of the second volume, whose journal is not empty, and of the blocks that lie in it. */
static void run_journal(const uint8_t *data, size_t len)
{
	struct fuzz_in in = { data, len };
	const struct fuzz_template *t = fuzz_template(1);
	struct csv_bdev *dev = fuzz_template_open(t);

	fuzz_u8(&in);
	for (unsigned i = 0; i < CHANGES && fuzz_more(&in); i++)
		fuzz_change(dev, CSV_JOURNAL_START + fuzz_u16(&in) % 24, &in);
	read_journal(dev);
	csv_bdev_close(dev);
}
const struct fuzz_target fuzz_journal = { "journal", run_journal, seed_kind, INPUTS };
