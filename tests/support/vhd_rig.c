/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The chains and workloads of vhd_rig.h. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/support/vhd_rig.h"

const struct rig_kind vrig_kinds[RIG_KINDS] = {
	{ { CSV_VHD_VHD, CSV_VHD_FIXED, 8 * MIB }, 1 },
	{ { CSV_VHD_VHD, CSV_VHD_DYNAMIC, 3072 * MIB + 4096, 2 * MIB }, 1 },
	{ { CSV_VHD_VHD, CSV_VHD_DYNAMIC, 8 * MIB + 512, 4 * KIB }, 3 },
	{ { CSV_VHD_VHD, CSV_VHD_FIXED, 8 * MIB }, 2 },
	{ { CSV_VHD_VHDX, CSV_VHD_FIXED, 8 * MIB + 4096, MIB, 4096 }, 1 },
	{ { CSV_VHD_VHDX, CSV_VHD_DYNAMIC, 8192 * MIB, MIB, 512 }, 1 },
	{ { CSV_VHD_VHDX, CSV_VHD_DYNAMIC, 8192 * MIB, MIB, 512 }, 3 },
	{ { CSV_VHD_VHDX, CSV_VHD_DYNAMIC, 65536 * MIB + 4096, 2 * MIB, 4096 }, 2 },
};

void vrig_expect(struct rig *r, enum csv_err err, const char *call)
{
	if (!err)
		return;
	fprintf(stderr, "%s: %s: %s\n", call, csv_err_name(err), r->why.text);
	abort();
}

static struct csv_vhd_file *file_at(struct rig *r, unsigned i)
{
	return r->stand_ins[i] ? r->stand_ins[i] : &r->files[i].file;
}

static enum csv_err find_file(void *arg, const char *path, bool writable, struct csv_vhd_file **f, struct csv_why *why)
{
	struct rig *r = arg;

	for (unsigned i = 0; i < RIG_FILES; i++) {
		*f = file_at(r, i);
		if (!strcmp(r->files[i].name, path))
			return CSV_OK;
	}
	return CSV_NOENT;
}

static void list_files(void *arg, const char *folder, void (*each)(void *ctx, const char *name), void *ctx)
{
	for (unsigned i = 0; i < RIG_FILES; i++)
		each(ctx, ((struct rig *)arg)->files[i].name);
}

enum csv_err vrig_open_file(struct rig *r, unsigned file, enum csv_vhd_mode mode, bool parents, struct csv_vhd **d)
{
	const char *name = r->files[file].name;
	struct csv_vhd_finder finder = { find_file, list_files, r };
	struct csv_vhd_options o = { csv_vhd_format_of_name(name), mode, name, parents ? &finder : NULL, 40 * KIB };

	csv_why_init(&r->why);
	return csv_vhd_open(file_at(r, file), &o, d, &r->why);
}

struct csv_vhd *vrig_open(struct rig *r, enum csv_vhd_mode mode)
{
	struct csv_vhd *d;

	RIG_OK(r, vrig_open_file(r, r->depth - 1, mode, true, &d));
	return d;
}

static void add_layer(struct rig *r, const struct csv_vhd_spec *spec)
{
	struct mem_file *f = &r->files[r->depth];

	snprintf(f->name, sizeof(f->name), "disk%u.%s", r->depth++, csv_vhd_format_name(spec->format));
	RIG_OK(r, csv_vhd_create(&f->file, spec, &r->why));
}

void vrig_add_child(struct rig *r, struct csv_vhd *parent)
{
	struct csv_vhd_spec child = { r->spec.format, CSV_VHD_DIFFERENCING, 0, r->spec.block_size, .parent = parent };

	child.parent_relative = r->files[r->depth - 1].name;
	add_layer(r, &child);
	RIG_OK(r, csv_vhd_close(parent, &r->why));
}

struct rig *vrig_new(const struct rig_kind *kind, uint64_t seed)
{
	struct rig *r = vrig_empty();
	uint64_t size = kind->spec.size, half = size / 2 / MIB * MIB;
	const uint64_t centers[RIG_WINDOWS] = { RIG_WINDOW / 2,	      MIB, 2 * MIB, half, half + 2 * MIB,
						size - RIG_WINDOW / 2 };

	r->spec = kind->spec;
	r->rng = seed;
	for (unsigned i = 0; i < RIG_WINDOWS; i++)
		r->windows[i] = centers[i] - RIG_WINDOW / 2;
	add_layer(r, &r->spec);
	while (r->depth < kind->depth) {
		struct csv_vhd *parent = vrig_open(r, CSV_VHD_WRITE);

		vrig_work(r, parent, 10);
		vrig_add_child(r, parent);
	}
	return r;
}

void vrig_choose(struct rig *r, struct rig_op *op)
{
	static const uint64_t grains[] = { 1, 512, 512, 4096 };
	uint64_t w = csv_rng_next(&r->rng) % RIG_WINDOWS, grain = grains[csv_rng_next(&r->rng) % 4];
	uint64_t at = csv_rng_next(&r->rng) % (RIG_WINDOW / grain) * grain, dice = csv_rng_next(&r->rng) % 16;

	op->what = dice < 11 ? RIG_WRITE : dice < 13 ? RIG_ZERO : RIG_DISCARD;
	op->off = r->windows[w] + at;
	op->len = (1 + csv_rng_next(&r->rng) % ((RIG_WINDOW - at) / grain)) * grain;
	memset(op->data, 0, sizeof(op->data));
	for (size_t i = 0; op->what == RIG_WRITE && i < op->len; i += 8)
		put_le64(op->data + i, csv_rng_next(&r->rng));
	memcpy(r->model.window[w] + at, op->data, op->len);
	/* Some discards cover whole blocks, up to the next window. */
	if (dice == 15 && w + 1 < RIG_WINDOWS) {
		op->len = r->windows[w + 1] - op->off;
		memset(r->model.window[w] + at, 0, RIG_WINDOW - at);
	}
}

enum csv_err vrig_apply(struct rig *r, struct csv_vhd *d, const struct rig_op *op)
{
	if (op->what == RIG_WRITE)
		return csv_vhd_write(d, op->data, op->len, op->off, &r->why);
	return (op->what == RIG_ZERO ? csv_vhd_write_zeroes : csv_vhd_discard)(d, op->off, op->len, &r->why);
}

void vrig_work(struct rig *r, struct csv_vhd *d, unsigned count)
{
	struct rig_op op;

	while (count--) {
		vrig_choose(r, &op);
		RIG_OK(r, vrig_apply(r, d, &op));
	}
}

bool vrig_read(struct rig *r, struct csv_vhd *d, struct rig_content *content)
{
	struct csv_vhd_report report = { 0 };
	struct csv_vhd_extent e;

	for (unsigned layer = 0; layer < csv_vhd_depth(d); layer++)
		if (csv_vhd_check(d, layer, &report, &r->why) || report.errors)
			return false;
	for (unsigned w = 0; w < RIG_WINDOWS; w++) {
		if (csv_vhd_read(d, content->window[w], RIG_WINDOW, r->windows[w], &r->why))
			return false;
		for (uint64_t at = 0; at < RIG_WINDOW; at += e.len)
			if (csv_vhd_map(d, r->windows[w] + at, RIG_WINDOW - at, &e, &r->why) ||
			    (!e.data && !all_zero(content->window[w] + at, e.len)))
				return false;
	}
	return true;
}

bool vrig_matches(struct rig *r, struct csv_vhd *d)
{
	struct rig_content content;

	return vrig_read(r, d, &content) && !memcmp(&content, &r->model, sizeof(content));
}
