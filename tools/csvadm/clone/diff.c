/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/clone/diff.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/volume/clones.h"

enum csv_err csv_diff_add(struct csv_byte_ranges *ranges, uint64_t off, uint64_t end)
{
	if (off >= end)
		return CSV_OK;
	if (ranges->count && off <= ranges->at[ranges->count - 1].end) {
		ranges->at[ranges->count - 1].end = MAX(ranges->at[ranges->count - 1].end, end);
		return CSV_OK;
	}
	if (ranges->count == ranges->room) {
		void *larger = reallocarray(ranges->at, 2 * ranges->room + 64, sizeof(*ranges->at));

		if (!larger)
			return CSV_NOMEM;
		ranges->at = larger;
		ranges->room = 2 * ranges->room + 64;
	}
	ranges->at[ranges->count++] = (struct csv_byte_range){ off, end };
	return CSV_OK;
}

size_t csv_diff_find(const struct csv_byte_ranges *ranges, uint64_t off)
{
	size_t low = 0, high = ranges->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (ranges->at[middle].end > off)
			high = middle;
		else
			low = middle + 1;
	}
	return low;
}

/* ---- files ---- */

/* Where a block lies on the LUN, or 0 if it reads as zeros.  *end is lowered to the first block that is not alike. */
static uint64_t place_of(const struct csv_extents *map, size_t *next, uint64_t block, uint64_t *end)
{
	const struct csv_ioctl_extent *e;

	while (*next < map->count && map->at[*next].first + map->at[*next].len <= block)
		++*next;
	if (*next == map->count)
		return 0;
	e = &map->at[*next];
	*end = MIN(*end, e->first > block ? e->first : e->first + e->len);
	return e->first > block || e->flags & CSV_EXTENT_UNWRITTEN ? 0 : e->phys + (block - e->first);
}

static enum csv_err diff_files(struct csv_diff *d, struct csv_why *why)
{
	uint64_t size = MAX(d->size[0], d->size[1]), shorter = MIN(d->size[0], d->size[1]);
	struct csv_extents map[2] = { 0 };
	size_t next[2] = { 0 };
	enum csv_err err = csv_extents_read(d->fd[0], 0, &map[0]);

	if (!err)
		err = csv_extents_read(d->fd[1], 0, &map[1]);
	for (uint64_t block = 0, end; !err && block < howmany(size, CSV_BLOCK_SIZE); block = end) {
		uint64_t a, b;

		end = howmany(size, CSV_BLOCK_SIZE);
		a = place_of(&map[0], &next[0], block, &end);
		b = place_of(&map[1], &next[1], block, &end);
		/* One file may end within a block that both have. */
		if (a || b)
			err = csv_diff_add(&d->file,
					   a == b ? MAX(block * CSV_BLOCK_SIZE, shorter) : block * CSV_BLOCK_SIZE,
					   MIN(end * CSV_BLOCK_SIZE, size));
	}
	free(map[0].at);
	free(map[1].at);
	if (err == CSV_NOTSUP)
		return csv_fail(why, CSV_INVAL, "after an upgrade of csvfs, run csvadm node reload",
				"only files on a csvfs volume can be compared, with csvfs 0.3 or later");
	return err;
}

/* ---- VHD and VHDX ---- */

static ino_t inode_of(const struct csv_vhd_file *f)
{
	struct stat st;

	return fstat(csv_vhd_file_fd(f), &st) ? 0 : st.st_ino;
}

static enum csv_err compare_pieces(struct csv_diff *d, const struct csv_vhd_extent e[2], uint64_t off, uint64_t len)
{
	bool same_place = e[0].data && e[1].data && e[0].file_off == e[1].file_off;
	uint64_t from = e[0].file_off;

	if (same_place && !e[0].layer && !e[1].layer) {
		for (size_t i = csv_diff_find(&d->file, from); i < d->file.count && d->file.at[i].off < from + len; i++)
			TRY(csv_diff_add(&d->guest, off + (MAX(d->file.at[i].off, from) - from),
					 off + MIN(d->file.at[i].end - from, len)));
		return CSV_OK;
	}
	if (same_place ? inode_of(e[0].file) && inode_of(e[0].file) == inode_of(e[1].file) : !e[0].data && !e[1].data)
		return CSV_OK;
	return csv_diff_add(&d->guest, off, off + len);
}

static enum csv_err diff_chains(struct csv_diff *d, struct csv_chain chain[2], struct csv_why *why)
{
	uint64_t size = MAX(d->size[0], d->size[1]);
	struct csv_vhd_extent e[2] = { 0 };

	for (uint64_t off = 0, len; off < size; off += len) {
		for (int i = 0; i < 2; i++)
			if (off >= d->size[i])
				e[i] = (struct csv_vhd_extent){ .len = size - off };
			else if (!e[i].len)
				TRY(csv_vhd_map(chain[i].disk, off, d->size[i] - off, &e[i], why));
		len = MIN(e[0].len, e[1].len);
		TRY(compare_pieces(d, e, off, len));
		for (int i = 0; i < 2; i++) {
			e[i].len -= len;
			e[i].file_off += len;
		}
	}
	return CSV_OK;
}

static enum csv_err diff_containers(struct csv_diff *d, struct csv_why *why)
{
	struct csv_chain chain[2] = { 0 };
	enum csv_err err = CSV_OK;

	for (int i = 0; !err && i < 2; i++) {
		err = csv_chain_open_container(&chain[i], d->path[i], CSV_CHAIN_PEEK, why);
		d->size[i] = chain[i].top.size;
	}
	if (!err)
		err = diff_chains(d, chain, why);
	return csv_chain_close(&chain[0], csv_chain_close(&chain[1], err, why), why);
}

/* ---- the command ---- */

static enum csv_err open_both(struct csv_call *c, struct csv_diff *d)
{
	struct stat st[2];

	for (int i = 0; i < 2; i++) {
		d->fd[i] = open(d->path[i], O_RDONLY | O_NONBLOCK | O_CLOEXEC);
		if (d->fd[i] < 0 || fstat(d->fd[i], &st[i]))
			return csv_fail(&c->why, csv_err_from_errno(errno), "", "cannot open %.160s: %m", d->path[i]);
		if (!S_ISREG(st[i].st_mode))
			return csv_fail(&c->why, CSV_INVAL, "", "%.160s is not a regular file", d->path[i]);
		d->size[i] = (uint64_t)st[i].st_size;
	}
	if (st[0].st_dev != st[1].st_dev)
		return csv_fail(&c->why, CSV_INVAL, "compare a file with its clone",
				"the files lie on different filesystems");
	for (int i = 0; i < 2; i++) {
		struct csv_ioctl_image image;

		if (!csv_image_look(d->fd[i], &image, NULL) && image.lease_alive)
			csv_warning(c, "%s is being written, so the result may be out of date; compare a clone of it",
				    d->path[i]);
	}
	return CSV_OK;
}

static json_t *describe(const struct csv_diff *d, const struct csv_byte_ranges *ranges)
{
	json_t *result = json_object(), *rows = json_array();
	uint64_t changed = 0;

	for (size_t i = 0; i < ranges->count; i++) {
		uint64_t len = ranges->at[i].end - ranges->at[i].off;

		json_array_append_new(
		    rows, json_pack("{sI sI}", "offset", (json_int_t)ranges->at[i].off, "length", (json_int_t)len));
		changed += len;
	}
	csv_out_u64(result, "old_size", d->size[0]);
	csv_out_u64(result, "size", d->size[1]);
	csv_out_u64(result, "changed", changed);
	json_object_set_new(result, "ranges", rows);
	return result;
}

enum csv_err csv_cmd_clone_diff(struct csv_call *c)
{
	struct csv_diff d = { .fd = { -1, -1 } };
	char container[2][PATH_MAX];
	bool qcow2 = csv_flag(c, "--qcow2"), view[2];
	enum csv_err err;

	for (int i = 0; i < 2; i++) {
		view[i] = csv_image_is_view(c->argv[1 + i], container[i]);
		d.path[i] = view[i] ? container[i] : c->argv[1 + i];
	}
	if (view[0] != view[1] || (view[0] && qcow2))
		return csv_usage(c, "a raw view can be compared only with another raw view");
	err = open_both(c, &d);
	if (!err)
		err = diff_files(&d, &c->why);
	if (!err && (qcow2 || view[0]))
		err = qcow2 ? csv_diff_qcow2(&d, &c->why) : diff_containers(&d, &c->why);
	if (!err)
		c->result = describe(&d, qcow2 || view[0] ? &d.guest : &d.file);
	for (int i = 0; i < 2; i++)
		if (d.fd[i] >= 0)
			close(d.fd[i]);
	free(d.file.at);
	free(d.guest.at);
	return err;
}
