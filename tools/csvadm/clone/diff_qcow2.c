/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest's cluster is the same in two qcow2 images if its L2 entries are equal, and the files do not differ where the
 * entries point.  The fields are those of QEMU's docs/interop/qcow2.  qemu-img map cannot serve here, because it does
 * not say where a compressed cluster lies.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/vm/qcow2_header.h"
#include "tools/csvadm/clone/diff.h"
#include "tools/csvadm/vhd/chain.h"

#define OFFSET_MASK 0x00fffffffffffe00ull
#define COPIED (1ull << 63)
#define COMPRESSED (1ull << 62)
#define EXTENDED_L2 16u /* incompatible features */
#define KNOWN_FEATURES 0x1fu

struct image {
	int fd;
	unsigned bits, words; /* of a cluster's size; of 64 bits in an L2 entry */
	uint32_t l1_entries;
	uint64_t *l1, *l2; /* big-endian */
	ino_t backing;	   /* 0: none */
	bool backing_unknown;
};

static void find_backing(struct image *q, const char *path, const struct csv_qcow2_header *h)
{
	char name[CSV_QCOW2_NAME_MAX + 1] = "", real[PATH_MAX], folder[PATH_MAX], whole[2 * PATH_MAX];
	uint32_t len = be32toh(h->name_length);
	struct stat st, own;

	if (!h->name_offset || !len)
		return;
	q->backing_unknown = len > CSV_QCOW2_NAME_MAX ||
			     pread(q->fd, name, len, (off_t)be64toh(h->name_offset)) != len || !realpath(path, real);
	if (q->backing_unknown)
		return;
	csv_chain_folder(real, folder);
	snprintf(whole, sizeof(whole), "%s/%s", *name == '/' ? "" : folder, name);
	q->backing_unknown = stat(whole, &st) || fstat(q->fd, &own) || st.st_dev != own.st_dev;
	q->backing = q->backing_unknown ? 0 : st.st_ino;
}

static enum csv_err load(struct image *q, const char *path, uint64_t *size, struct csv_why *why)
{
	struct csv_qcow2_header h;
	uint64_t features;
	ssize_t bytes;

	if (pread(q->fd, &h, sizeof(h), 0) != sizeof(h) || memcmp(h.magic, CSV_QCOW2_MAGIC, 4) != 0)
		return csv_fail(why, CSV_INVAL, "leave out --qcow2", "%.160s is not a qcow2 image", path);
	features = csv_qcow2_incompatible(&h);
	if (features & (CSV_QCOW2_EXTERNAL_DATA | ~(uint64_t)KNOWN_FEATURES))
		return csv_fail(why, CSV_INVAL, "", "%.160s has an external data file or an unknown feature", path);
	q->bits = be32toh(h.cluster_bits);
	q->words = features & EXTENDED_L2 ? 2 : 1;
	q->l1_entries = be32toh(h.l1_entries);
	*size = be64toh(h.size);
	if (q->bits < 9 || q->bits > 21 || q->l1_entries > CSV_QCOW2_L1_MAX ||
	    *size > (uint64_t)q->l1_entries << (2 * q->bits - 2 - q->words))
		return csv_fail(why, CSV_DAMAGED, "run qemu-img check", "the header of %.160s is damaged", path);
	bytes = (ssize_t)q->l1_entries * 8;
	q->l1 = calloc(q->l1_entries + 1, sizeof(*q->l1));
	q->l2 = malloc(1ul << q->bits);
	if (!q->l1 || !q->l2)
		return CSV_NOMEM;
	if (pread(q->fd, q->l1, (size_t)bytes, (off_t)be64toh(h.l1_offset)) != bytes)
		return csv_fail(why, CSV_DAMAGED, "run qemu-img check", "cannot read the L1 table of %.160s", path);
	find_backing(q, path, &h);
	return CSV_OK;
}

static bool has_changed(const struct csv_diff *d, uint64_t off, uint64_t len)
{
	size_t i = csv_diff_find(&d->file, off);

	return i < d->file.count && d->file.at[i].off < off + len;
}

static uint64_t table_at(const struct image *q, uint64_t index)
{
	return index < q->l1_entries ? be64toh(q->l1[index]) & OFFSET_MASK : 0;
}

/* QEMU reads what lies beyond the end of a file as zeros. */
static bool read_table(struct image *q, uint64_t off)
{
	memset(q->l2, 0, 1ul << q->bits);
	return !off || pread(q->fd, q->l2, 1ul << q->bits, (off_t)off) >= 0;
}

static bool cluster_differs(const struct csv_diff *d, const struct image q[2], uint64_t word)
{
	uint64_t entry = be64toh(q[0].l2[word]) & ~COPIED;
	unsigned offset_bits = 62 - (q->bits - 8);

	if (entry != (be64toh(q[1].l2[word]) & ~COPIED) || (q->words == 2 && q[0].l2[word + 1] != q[1].l2[word + 1]))
		return true;
	if (entry & COMPRESSED)
		return has_changed(d, entry & ((1ull << offset_bits) - 1),
				   (((entry & ~COMPRESSED) >> offset_bits) + 1) * 512);
	return entry & OFFSET_MASK && has_changed(d, entry & OFFSET_MASK, 1ull << q->bits);
}

static enum csv_err compare(struct csv_diff *d, struct image q[2], struct csv_why *why)
{
	uint64_t size = MIN(d->size[0], d->size[1]), cluster = 1ull << q->bits, entries = cluster / 8 / q->words;

	if (q[0].bits != q[1].bits || q[0].words != q[1].words || q[0].backing != q[1].backing ||
	    q[0].backing_unknown || q[1].backing_unknown)
		size = 0;
	for (uint64_t index = 0, off = 0; off < size; off = ++index * entries * cluster) {
		uint64_t table[2] = { table_at(&q[0], index), table_at(&q[1], index) };
		bool same = table[0] == table[1] && !has_changed(d, table[0], cluster);

		if (!table[0] && !table[1])
			continue;
		if (!read_table(&q[0], table[0]) || (!same && !read_table(&q[1], table[1])))
			return csv_fail(why, CSV_IO, "see csvadm status", "cannot read an L2 table: %m");
		if (same)
			memcpy(q[1].l2, q[0].l2, cluster);
		for (uint64_t i = 0; i < entries && off < size; i++, off += cluster)
			if (cluster_differs(d, q, i * q->words))
				TRY(csv_diff_add(&d->guest, off, MIN(off + cluster, size)));
	}
	return csv_diff_add(&d->guest, size, MAX(d->size[0], d->size[1]));
}

enum csv_err csv_diff_qcow2(struct csv_diff *d, struct csv_why *why)
{
	struct image q[2] = { { .fd = d->fd[0] }, { .fd = d->fd[1] } };
	enum csv_err err = load(&q[0], d->path[0], &d->size[0], why);

	if (!err)
		err = load(&q[1], d->path[1], &d->size[1], why);
	if (!err)
		err = compare(d, q, why);
	for (int i = 0; i < 2; i++) {
		free(q[i].l1);
		free(q[i].l2);
	}
	return err;
}
