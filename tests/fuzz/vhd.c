/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * VHD and VHDX containers.  An input chooses a sound container, and then lists changes to its structures: a place, an
 * offset, a length and bytes.  The checksums are then corrected, unless the first byte's top bit is set.
 */
#include "lib/vhd/vhd1.h"
#include "lib/vhd/vhdx.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/vhd_rig.h"

#define BASES 3u
#define PLACES 8u

/* The writer has flushed but not closed, so a VHDX has a log. */
static struct rig *copy_of_base(bool vhdx, unsigned type)
{
	static struct rig *bases[2][BASES];

	if (!bases[vhdx][type]) {
		struct rig_kind kind = { { vhdx ? CSV_VHD_VHDX : CSV_VHD_VHD, type ? CSV_VHD_DYNAMIC : CSV_VHD_FIXED,
					   8 * MIB,
					   vhdx	  ? MIB
					   : type ? 64 * KIB
						  : 0 },
					 type == 2 ? 2 : 1 };
		struct rig *r = vrig_new(&kind, 1);
		struct csv_vhd *d = vrig_open(r, CSV_VHD_WRITE);

		vrig_work(r, d, 4);
		RIG_OK(r, csv_vhd_flush(d, &r->why));
		bases[vhdx][type] = vrig_copy(r, NULL);
		csv_vhd_close(d, NULL);
		vrig_free(r);
	}
	return vrig_copy(bases[vhdx][type], NULL);
}

static void seal_vhd(struct mem_image *m, uint64_t off, size_t len, size_t field)
{
	uint8_t data[VHD1_HEADER_LEN];

	mem_read(m, data, len, off);
	put_be32(data + field, vhd1_checksum(data, len, field));
	mem_write(m, data, len, off);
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
		seal_vhd(m, m->size - VHD_SECTOR, VHD_SECTOR, FOOTER_CHECKSUM);
		seal_vhd(m, VHD_SECTOR, VHD1_HEADER_LEN, DYNAMIC_CHECKSUM);
		return;
	}
	for (unsigned slot = 0; slot < 2; slot++)
		seal_vhdx(m, VHDX_HEADER_OFF(slot), VHD_PAGE);
	seal_vhdx(m, VHDX_REGIONS_OFF(0), VHDX_TABLE_LEN);
	mem_read(m, start, sizeof(start), MIB);
	seal_vhdx(m, MIB, MAX(MIN(get_le32(start + 8), VHDX_TABLE_LEN), VHD_PAGE));
}

/* A container that accepts a write must keep it, and must still be sound. */
static void use(struct rig *r)
{
	struct csv_vhd_report report = { 0 };
	uint8_t data[VHD_PAGE], back[VHD_PAGE];
	struct csv_vhd *d;
	bool written;

	if (vrig_open_file(r, r->depth - 1, CSV_VHD_READ, true, &d))
		return;
	vrig_read(r, d, &r->model);
	csv_vhd_close(d, NULL);
	CSV_ASSERT(!r->changes);
	if (vrig_open_file(r, r->depth - 1, CSV_VHD_WRITE, true, &d))
		return;
	memset(data, 0xa5, sizeof(data));
	written = !csv_vhd_write(d, data, sizeof(data), 3 * MIB - 1000, NULL);
	if (csv_vhd_close(d, NULL) || !written)
		return;
	d = vrig_open(r, CSV_VHD_READ);
	RIG_OK(r, csv_vhd_read(d, back, sizeof(back), 3 * MIB - 1000, &r->why));
	RIG_OK(r, csv_vhd_check(d, 0, &report, &r->why));
	CSV_ASSERT(!report.errors && !memcmp(data, back, sizeof(data)));
	csv_vhd_close(d, NULL);
}

static void run(const uint8_t *data, size_t len, bool vhdx)
{
	struct fuzz_in in = { len ? data : (const uint8_t *)"", len };
	uint8_t first = fuzz_u8(&in), bytes[16];
	struct rig *r = copy_of_base(vhdx, (first & 0x7f) % BASES);
	struct mem_image *m = &r->files[r->depth - 1].now;
	const uint64_t places[2][PLACES] = {
		{ 0, m->size - VHD_SECTOR, 512, 768, 1024, 1536, 2048, m->size - VHD_SECTOR },
		{ VHDX_HEADER_OFF(0), VHDX_HEADER_OFF(1), VHDX_REGIONS_OFF(0), MIB, MIB + VHD_PAGE, 2 * MIB,
		  2 * MIB + VHDX_TABLE_LEN, 3 * MIB },
	};

	while (fuzz_more(&in)) {
		uint64_t off = places[vhdx][fuzz_u8(&in) % PLACES];

		off += fuzz_u8(&in);
		len = fuzz_take(&in, bytes, 1 + fuzz_u8(&in) % sizeof(bytes));
		mem_write(m, bytes, len, off);
	}
	if (first < 0x80)
		seal(m, vhdx);
	use(r);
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

/* Each base with one small change in each place. */
static size_t seed(unsigned i, uint8_t *data)
{
	const uint8_t input[] = { i % BASES, i / BASES, 35, 0, 0 };

	memcpy(data, input, sizeof(input));
	return i < BASES * PLACES ? sizeof(input) : 0;
}

const struct fuzz_target fuzz_vhd = { "vhd", run_vhd, seed, 1000 };
const struct fuzz_target fuzz_vhdx = { "vhdx", run_vhdx, seed, 500 };
