/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks what a new container is to be, and fills in the defaults. */

#include "lib/vhd/vhdx.h"

enum csv_err vhd_check_size(enum csv_vhd_format format, uint64_t size, uint32_t block_size, uint32_t sector_size,
			    struct csv_why *why)
{
	if (!size || (format != CSV_VHD_RAW && size % sector_size))
		return csv_fail(why, CSV_INVAL, "", "the size must be a positive multiple of %" PRIu32 " bytes",
				sector_size);
	if (size > CSV_VHD_SIZE_MAX)
		return csv_fail(why, CSV_INVAL, "", "the size must be at most 64 TiB");
	if (format != CSV_VHD_VHD || !block_size)
		return CSV_OK;
	if (size > CSV_VHD_SPARSE_SIZE_MAX)
		return csv_fail(why, CSV_INVAL, "use a VHDX", "a dynamic or differencing VHD holds at most 2040 GiB");
	if (howmany(size, block_size) > CSV_VHD_BLOCKS_MAX)
		return csv_fail(why, CSV_INVAL, "use larger blocks", "a VHD has at most %u blocks", CSV_VHD_BLOCKS_MAX);
	return CSV_OK;
}

static enum csv_err inherit(const struct csv_vhd_spec *spec, struct vhd_head *h, struct csv_why *why)
{
	struct csv_vhd_info parent;

	if (!spec->parent || spec->format == CSV_VHD_RAW)
		return csv_fail(why, CSV_INVAL, "", "a differencing disk must be a VHD or VHDX with a parent");
	TRY(csv_vhd_info(spec->parent, 0, &parent, why));
	if (parent.format != spec->format)
		return csv_fail(why, CSV_INVAL, "give the child the format of its parent",
				"the parent's format is %s, and the child's is %s", csv_vhd_format_name(parent.format),
				csv_vhd_format_name(spec->format));
	if ((h->size && h->size != parent.size) || (h->sector_size && h->sector_size != parent.sector_size))
		return csv_fail(why, CSV_INVAL, "", "a differencing disk has the size and sector size of its parent");
	if (csv_vhd_depth(spec->parent) >= CSV_VHD_DEPTH_MAX)
		return csv_fail(why, CSV_INVAL, "merge some of the older disks", "a chain has at most %u disks",
				CSV_VHD_DEPTH_MAX);
	h->size = parent.size;
	h->sector_size = parent.sector_size;
	if (!h->physical_sector_size)
		h->physical_sector_size = parent.physical_sector_size;
	h->disk_id = parent.disk_id;
	h->link.id = parent.id;
	return vhd_link_paths(&h->link, spec->parent_relative, spec->parent_absolute, why);
}

static enum csv_err choose_blocks(const struct csv_vhd_spec *spec, struct vhd_head *h, struct csv_why *why)
{
	bool vhdx = spec->format == CSV_VHD_VHDX;

	if (spec->format == CSV_VHD_RAW || (!vhdx && h->type == CSV_VHD_FIXED))
		return spec->block_size ? csv_fail(why, CSV_INVAL, "", "a raw disk or a fixed VHD has no blocks")
					: CSV_OK;
	h->block_size = spec->block_size;
	if (!h->block_size)
		h->block_size = vhdx && h->type != CSV_VHD_DIFFERENCING ? 32 * MIB : 2 * MIB;
	if (!powerof2(h->block_size) || h->block_size < (vhdx ? MIB : VHD_SECTOR) || h->block_size > VHDX_BLOCK_MAX)
		return csv_fail(why, CSV_INVAL, "", "the block size must be a power of two from %s to 256 MiB",
				vhdx ? "1 MiB" : "512 bytes");
	return CSV_OK;
}

static enum csv_err fill_head(const struct csv_vhd_spec *spec, struct vhd_head *h, struct csv_why *why)
{
	bool vhdx = spec->format == CSV_VHD_VHDX;

	h->type = spec->type;
	h->size = spec->size;
	h->sector_size = spec->sector_size;
	h->physical_sector_size = spec->physical_sector_size;
	h->id = vhd_id_random();
	h->disk_id = vhd_id_random();
	if (h->type == CSV_VHD_DIFFERENCING)
		TRY(inherit(spec, h, why));
	else if (spec->parent)
		return csv_fail(why, CSV_INVAL, "", "only a differencing disk has a parent");
	if (!h->sector_size)
		h->sector_size = VHD_SECTOR;
	if (!h->physical_sector_size)
		h->physical_sector_size = vhdx ? 4096 : VHD_SECTOR;
	for (unsigned i = 0; i < 2; i++) {
		uint32_t size = i ? h->physical_sector_size : h->sector_size;

		if (size != VHD_SECTOR && (!vhdx || size != 4096))
			return csv_fail(why, CSV_INVAL, "", "the sector size must be 512, or 4096 for a VHDX");
	}
	TRY(choose_blocks(spec, h, why));
	return vhd_check_size(spec->format, h->size, h->block_size, h->sector_size, why);
}

enum csv_err csv_vhd_spec_check(const struct csv_vhd_spec *spec, struct csv_why *why)
{
	struct vhd_head h = { 0 };

	return fill_head(spec, &h, why);
}

enum csv_err vhd_create(struct csv_vhd *d, struct csv_why *why)
{
	uint64_t size;

	TRY(vhd_file_size(d, &size, why));
	if (size)
		return csv_fail(why, CSV_EXIST, "", "the file is not empty");
	if (d->driver)
		return d->driver->create(d, why);
	TRY(vhd_set_size(d, d->h.size, why));
	if (d->h.type == CSV_VHD_FIXED)
		TRY(vhd_allocate(d, 0, d->h.size, why));
	return vhd_sync(d, why);
}

enum csv_err vhd_create_from(struct csv_vhd_file *f, const struct csv_vhd_spec *spec, struct csv_why *why)
{
	struct csv_vhd d = { .file = f };

	vhd_set_format(&d, spec->format);
	TRY(fill_head(spec, &d.h, why));
	return vhd_create(&d, why);
}

enum csv_err csv_vhd_create(struct csv_vhd_file *f, const struct csv_vhd_spec *spec, struct csv_why *why)
{
	/* The parent's next write must change its identity again, or the child would not notice it. */
	if (spec->parent)
		TRY(csv_vhd_settle(spec->parent, why));
	return vhd_create_from(f, spec, why);
}
