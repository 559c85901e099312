/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * VHD and VHDX containers.  An input chooses a sound container and what is done with it.  Then it lists changes to the
 * container: a place, an offset, a length and bytes, or a new length of the file.  The checksums are then corrected,
 * unless the first byte's top bit is set.
 */
#include "lib/vhd/vhd1.h"
#include "lib/vhd/vhdx.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/vhd_rig.h"

#define BASES 4u /* fixed, dynamic, differencing, and differencing with a writer that has flushed but not closed */
#define PLACES 12u
#define DISK_SIZE (4 * MIB)
#define SPOT (2 * MIB - 1000) /* the end of one block and the start of the next */

enum action { READ, WRITE, DISCARD, GROW, SET_PARENT, ACTIONS };

static void write_spot(struct rig *r, struct csv_vhd *d, uint64_t off)
{
	RIG_OK(r, csv_vhd_write(d, "data", 4, off, &r->why));
}

/* The files hold few pages, because each input needs a copy. */
static struct rig *make_base(bool vhdx, unsigned base)
{
	struct rig_kind kind = {
		{ vhdx ? CSV_VHD_VHDX : CSV_VHD_VHD, base ? CSV_VHD_DYNAMIC : CSV_VHD_FIXED, DISK_SIZE }, 1
	};
	struct rig *r, *copy;
	struct csv_vhd *d;

	kind.spec.block_size = vhdx ? MIB : base ? 64 * KIB : 0;
	r = vrig_new(&kind, 1);
	d = vrig_open(r, CSV_VHD_WRITE);
	write_spot(r, d, SPOT);
	if (base >= 2) {
		vrig_add_child(r, d);
		d = vrig_open(r, CSV_VHD_WRITE);
	}
	write_spot(r, d, SPOT + 2000);
	RIG_OK(r, (base == 3 ? csv_vhd_flush : csv_vhd_settle)(d, &r->why));
	copy = vrig_copy(r, NULL);
	csv_vhd_close(d, NULL);
	vrig_free(r);
	return copy;
}

static struct rig *copy_of_base(bool vhdx, unsigned base)
{
	static struct rig *bases[2][BASES];

	if (!bases[vhdx][base])
		bases[vhdx][base] = make_base(vhdx, base);
	return vrig_copy(bases[vhdx][base], NULL);
}

static void seal_vhd(struct mem_image *m, uint64_t off, size_t len, size_t field)
{
	uint8_t data[VHD1_HEADER_LEN];

	mem_read(m, data, len, off);
	put_be32(data + field, vhd1_checksum(data, len, field));
	mem_write(m, data + field, 4, off + field);
}

static void seal_vhdx(struct mem_image *m, uint64_t off, size_t len)
{
	static uint8_t data[VHDX_TABLE_LEN];

	mem_read(m, data, len, off);
	put_le32(data + VHDX_CHECKSUM, vhdx_checksum(data, len));
	mem_write(m, data, 8, off);
}

static void seal(struct mem_image *m, bool vhdx)
{
	uint8_t start[12];

	if (!vhdx) {
		seal_vhd(m, 0, VHD_SECTOR, FOOTER_CHECKSUM);
		seal_vhd(m, MAX(m->size, VHD_SECTOR) - VHD_SECTOR, VHD_SECTOR, FOOTER_CHECKSUM);
		seal_vhd(m, VHD_SECTOR, VHD1_HEADER_LEN, DYNAMIC_CHECKSUM);
		return;
	}
	for (unsigned slot = 0; slot < 2; slot++)
		seal_vhdx(m, VHDX_HEADER_OFF(slot), VHD_PAGE);
	seal_vhdx(m, VHDX_REGIONS_OFF(0), VHDX_TABLE_LEN);
	mem_read(m, start, sizeof(start), MIB);
	seal_vhdx(m, MIB, MAX(MIN(get_le32(start + 8), VHDX_TABLE_LEN), VHD_PAGE));
}

/* Reading must change nothing, and the map must agree with the data. */
static void read_only(struct rig *r)
{
	struct csv_vhd_report report = { 0 };
	uint8_t data[VHD_PAGE];
	struct csv_vhd_extent e;
	struct csv_vhd *d;

	if (vrig_open_file(r, r->depth - 1, CSV_VHD_READ, true, &d))
		return;
	csv_vhd_check(d, 0, &report, NULL);
	if (!csv_vhd_read(d, data, sizeof(data), SPOT, NULL)) {
		for (uint64_t at = 0; at < sizeof(data); at += e.len) {
			RIG_OK(r, csv_vhd_map(d, SPOT + at, sizeof(data) - at, &e, &r->why));
			CSV_ASSERT(e.data || all_zero(data + at, e.len));
			csv_vhd_try_map(d, SPOT + at, e.len, false, &(struct csv_vhd_extent){ 0 });
		}
	}
	csv_vhd_close(d, NULL);
	CSV_ASSERT(!r->changes);
}

/* Changes the disk, and `data` to what the spot must read afterwards. */
static enum csv_err act(struct rig *r, struct csv_vhd *d, enum action action, uint8_t data[VHD_PAGE])
{
	struct csv_vhd_info info;

	if (action == GROW) {
		RIG_OK(r, csv_vhd_info(d, 0, &info, &r->why));
		/* A larger step would make a fixed disk or the table too large to be fast. */
		return csv_vhd_grow(d, info.size + MIN(130ull * info.block_size + 4096, 9 * MIB), NULL);
	}
	memset(data + 100, action == WRITE ? 0xa5 : 0, 3000);
	return action == WRITE ? csv_vhd_write(d, data + 100, 3000, SPOT + 100, NULL)
			       : csv_vhd_discard(d, SPOT + 100, 3000, NULL);
}

static enum csv_err set_parent(struct rig *r)
{
	struct csv_vhd *d = NULL, *parent = NULL;
	enum csv_err err = vrig_open_file(r, r->depth - 1, CSV_VHD_WRITE, false, &d), closed;

	if (!err)
		err = vrig_open_file(r, 0, CSV_VHD_READ, true, &parent);
	if (!err)
		err = csv_vhd_set_parent(d, parent, r->files[0].name, "/a/b", false, NULL);
	csv_vhd_close(parent, NULL);
	closed = csv_vhd_close(d, NULL);
	return err ? err : closed;
}

/* A container that accepts a change must keep it and the data around it, and must still be sound. */
static void change(struct rig *r, enum action action)
{
	struct csv_vhd_report report = { 0 };
	uint8_t data[VHD_PAGE], back[VHD_PAGE];
	struct csv_vhd *d;
	enum csv_err err;

	if (vrig_open_file(r, r->depth - 1, CSV_VHD_WRITE, true, &d))
		return;
	err = csv_vhd_read(d, data, sizeof(data), SPOT, NULL);
	if (!err && action != SET_PARENT)
		err = act(r, d, action, data);
	if (csv_vhd_close(d, NULL) || err || (action == SET_PARENT && set_parent(r)))
		return;
	d = vrig_open(r, CSV_VHD_READ);
	RIG_OK(r, csv_vhd_read(d, back, sizeof(back), SPOT, &r->why));
	RIG_OK(r, csv_vhd_check(d, 0, &report, &r->why));
	CSV_ASSERT(!report.errors && !memcmp(data, back, sizeof(data)));
	csv_vhd_close(d, NULL);
}

static void run(const uint8_t *data, size_t len, bool vhdx)
{
	struct fuzz_in in = { len ? data : (const uint8_t *)"", len };
	uint8_t first = fuzz_u8(&in), bytes[16];
	enum action action = (first & 0x7f) / BASES % ACTIONS;
	struct rig *r = copy_of_base(vhdx, first % BASES);
	struct mem_image *m = &r->files[r->depth - 1].now;
	const uint64_t size = m->size, metadata = 2 * MIB + VHDX_TABLE_LEN, table = 3 * MIB;
	const uint64_t places[2][PLACES] = {
		{ 0, size - VHD_SECTOR, 512, 768, 1024, 1280, 1536, 2048, 2560, 2048 + 8 * KIB, size - VHD_SECTOR,
		  512 },
		{ 0, VHDX_HEADER_OFF(0), VHDX_HEADER_OFF(1), VHDX_REGIONS_OFF(0), MIB, MIB + VHD_PAGE,
		  MIB + 3 * VHD_PAGE, 2 * MIB, metadata, metadata + 256, table, table + 32 * KIB },
	};

	while (fuzz_more(&in)) {
		unsigned place = fuzz_u8(&in) % (PLACES + 1);
		uint64_t off;

		if (place == PLACES) {
			off = fuzz_u16(&in);
			mem_resize(m, off % 2 ? size - MIN(size, off / 2) : off * 128);
			continue;
		}
		off = places[vhdx][place] + fuzz_u8(&in);
		len = fuzz_take(&in, bytes, 1 + fuzz_u8(&in) % sizeof(bytes));
		mem_write(m, bytes, len, off);
	}
	if (first < 0x80)
		seal(m, vhdx);
	if (action == READ)
		read_only(r);
	else
		change(r, action);
	vrig_free(r);
}

static void run_vhd(const uint8_t *data, size_t len)
{
	run(data, len, false);
}

static void run_vhdx(const uint8_t *data, size_t len)
{
	run(data, len, true);
}

/* Each base with each action, and one small change. */
static size_t seed(unsigned i, uint8_t *data)
{
	const uint8_t input[] = { i % (BASES * ACTIONS), i % (PLACES + 1), 35, 0, 0 };

	memcpy(data, input, sizeof(input));
	return i < 3 * BASES * ACTIONS ? sizeof(input) : 0;
}

const struct fuzz_target fuzz_vhd = { "vhd", run_vhd, seed };
const struct fuzz_target fuzz_vhdx = { "vhdx", run_vhdx, seed };
