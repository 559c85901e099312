/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The volumes whose blocks are changed: one that is unmounted, and one with a journal to be replayed. */
#include "tests/fuzz/template.h"

#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/data/share.h"
#include "fs/disk/super.h"
#include "fs/meta/acl.h"
#include "fs/meta/inode.h"
#include "fs/meta/slots.h"
#include "fs/meta/xattr.h"
#include "tests/unit/vol.h"

#define BLOCKS 8192u

/* Made once. */
static struct fuzz_template templates[2];

static void note_meta(struct fuzz_template *t, const uint8_t *image)
{
	for (uint32_t b = 0; b < BLOCKS && t->n < FUZZ_META_MAX; b++) {
		uint32_t magic =
		    csv_le32_get(((const struct csv_block_hdr *)(const void *)(image + (size_t)b * 4096))->magic);

		if (strcmp(csv_magic_name(magic), "unknown") == 0)
			continue;
		t->magic[t->n] = magic;
		t->meta[t->n++] = b;
	}
}

static void keep(struct fuzz_template *t, struct csv_bdev *dev)
{
	const uint8_t *image = csv_bdev_mem_map(dev);
	size_t size = (size_t)BLOCKS * 4096;

	t->fd = memfd_create("csv-fuzz", MFD_CLOEXEC);
	CSV_ASSERT(t->fd >= 0 && !ftruncate(t->fd, (off_t)size));
	t->geo = dev->geo;
	t->n = 0;
	note_meta(t, image);
	for (size_t at = 0; at < size; at += 4096)
		if (image[at] || memcmp(image + at, image + at + 1, 4095))
			CSV_ASSERT(pwrite(t->fd, image + at, 4096, (off_t)at) == 4096);
}

static struct csv_iref make(struct vol *v, struct csv_iref dir, const char *name, uint32_t mode, const char *target)
{
	const struct csv_new what = { .mode = mode, .target = target };
	struct csv_attr a;

	CSV_ASSERT(VOL_RUN(v, csv_create(&v->ctx, dir, name, &what, &a, NULL)) == CSV_OK);
	return a.ref;
}

/* One in the inode, one that needs a node of its tree, and an ACL that new inodes inherit. */
static void set_attributes(struct vol *v, struct csv_iref disk, struct csv_iref dir)
{
	static const uint8_t value[1500];
	static const uint8_t acl[] = { 2,   0,	 0,   0, /* version, then owner, a user, group, mask, others */
				       1,   0,	 7,   0,   255, 255, 255, 255, 2,   0,	 5,   0,  9, 0,
				       0,   0,	 4,   0,   5,	0,   255, 255, 255, 255, 16,  0,  5, 0,
				       255, 255, 255, 255, 32,	0,   1,	  0,   255, 255, 255, 255 };

	CSV_ASSERT(VOL_RUN(v, csv_xattr_set(&v->ctx, disk, "user.a", "x", 1, 0, NULL)) == CSV_OK);
	CSV_ASSERT(VOL_RUN(v, csv_xattr_set(&v->ctx, disk, "user.b", value, sizeof(value), 0, NULL)) == CSV_OK);
	CSV_ASSERT(VOL_RUN(v, csv_acl_set(&v->ctx, dir, CSV_ACL_DEFAULT_NAME, acl, sizeof(acl),
					  (struct csv_acl_caller){ .any = true }, NULL)) == CSV_OK);
}

static void populate(struct vol *v)
{
	struct csv_iref root = vol_root(v), dir = make(v, root, "dir", S_IFDIR | 0755, NULL), disk;
	char name[64];

	disk = make(v, root, "disk.vhd", S_IFREG | 0644, NULL);
	for (unsigned i = 0; i < 150; i++)
		CSV_ASSERT(VOL_RUN(v, csv_fallocate(&v->ctx, disk, 0, i * 8192, 4096, NULL)) == CSV_OK);
	set_attributes(v, disk, dir);
	make(v, root, "link", S_IFLNK | 0777, "dir/name 1");
	for (unsigned i = 0; i < 120; i++) {
		snprintf(name, sizeof(name), "name %u, long enough for a tree of nodes", i);
		make(v, dir, name, i % 3 ? S_IFREG | 0644 : S_IFDIR | 0700, NULL);
	}
}

/* Two files share written blocks, and one of them has retired some. */
static void make_clones(struct vol *v)
{
	struct csv_iref from = make(v, vol_root(v), "original", S_IFREG | 0644, NULL);
	struct csv_share share = { from, make(v, vol_root(v), "clone", S_IFREG | 0644, NULL), .blocks = 32,
				   .size = 32 * 4096 };
	struct csv_buf *inode;
	struct csv_txn *txn;

	CSV_ASSERT(VOL_RUN(v, csv_fallocate(&v->ctx, from, 0, 0, share.size, NULL)) == CSV_OK);
	CSV_ASSERT(csv_txn_begin(&v->fs, 0, &txn) == CSV_OK && csv_inode_get(&v->fs, from, &inode) == CSV_OK);
	for (uint64_t block = 0; block < share.blocks; block += 8)
		CSV_ASSERT(csv_map_convert(txn, &v->ctx, inode, block, 6) == CSV_OK);
	csv_buf_put(&v->fs, inode);
	csv_txn_end(txn);
	v->ctx.counts = true;
	while (share.blocks)
		CSV_ASSERT(VOL_RUN(v, csv_share_step(&v->ctx, &share)) == CSV_OK);
	v->ctx.counts = false;
	CSV_ASSERT(VOL_RUN(v, csv_fallocate(&v->ctx, share.to, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 4096, 8192,
					    NULL)) == CSV_OK);
}

static void leave_orphan(struct vol *v)
{
	struct csv_iref gone = make(v, vol_root(v), "gone", S_IFREG | 0644, NULL);
	uint32_t nlink;

	CSV_ASSERT(VOL_RUN(v, csv_unlink(&v->ctx, vol_root(v), "gone", gone, &nlink, NULL)) == CSV_OK);
}

static enum csv_err take_journal(void *arg, struct csv_fs *fs, uint32_t ag, uint32_t slot, uint64_t *start)
{
	return csv_journal_take(fs, ag, slot, start);
}

static void make_templates(void)
{
	static struct vol v;

	vol_make(&v, (struct vol_shape){ .blocks = BLOCKS, .ag_blocks = 4096, .journal_blocks = 128 });
	csv_journal_set_interval(&v.fs, 0);
	vol_hold_all(&v);
	populate(&v);
	make_clones(&v);
	leave_orphan(&v);
	CSV_ASSERT(csv_volume_add_slot(&v.fs, take_journal, NULL, NULL) == CSV_OK);
	vol_remount(&v);
	keep(&templates[0], v.dev);
	csv_journal_set_interval(&v.fs, 0);
	make(&v, vol_root(&v), "in the journal", S_IFREG | 0644, NULL);
	CSV_ASSERT(csv_journal_commit(&v.fs, 0) == CSV_OK);
	keep(&templates[1], v.dev);
	vol_free(&v);
}

const struct fuzz_template *fuzz_template(unsigned which)
{
	if (!templates[0].n)
		make_templates();
	return &templates[which & 1];
}

struct csv_bdev *fuzz_template_open(const struct fuzz_template *t)
{
	struct csv_bdev *dev;

	CSV_ASSERT(csv_bdev_mem_private(t->fd, &t->geo, &dev) == CSV_OK);
	return dev;
}

void fuzz_change(struct csv_bdev *dev, uint32_t block, struct fuzz_in *in)
{
	uint16_t how = fuzz_u16(in);
	uint8_t *page = fuzz_page(dev, block), n = fuzz_u8(in) % 32 + 1;
	unsigned at = how % 4096;

	if (at + n > 4096)
		n = (uint8_t)(4096 - at);
	fuzz_take(in, page + at, n);
	if (how < 0xf000)
		csv_block_seal(page, block);
}
