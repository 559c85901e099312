/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vhd convert. The source is only read, and the new disk gets its name when it is complete. */
#include "tools/csvadm/vhd/convert.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "tools/csvadm/vhd/describe.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/meter.h"
#include "tools/csvadm/vhd/recipe.h"

#define SECTOR 512u
#define CHUNK (1u << 20) /* bytes that are compared at a time */
#define GRAIN 4096u	 /* bytes that are stored together if one of them differs */

/* ---- a differencing disk gets only what differs from its parent ---- */

static enum csv_err copy_chunk(struct csv_vhd *from, struct csv_vhd *to, uint8_t *buffers, uint64_t off, size_t len,
			       struct csv_why *why)
{
	uint8_t *wanted = buffers, *present = buffers + CHUNK;
	enum csv_err err = csv_vhd_read(from, wanted, len, off, why);

	if (!err)
		err = csv_vhd_read(to, present, len, off, why);
	for (size_t start = 0, end = 0; !err && start < len; start = end += GRAIN) {
		while (end < len && memcmp(wanted + end, present + end, MIN(GRAIN, len - end)) != 0)
			end += GRAIN;
		if (end > start)
			err = csv_vhd_write(to, wanted + start, MIN(end, len) - start, off + start, why);
	}
	return err;
}

static enum csv_err copy_differences(struct csv_vhd *from, struct csv_vhd *to, uint64_t size,
				     const struct csv_vhd_progress *p, struct csv_why *why)
{
	uint8_t *buffers = malloc((size_t)2 * CHUNK);
	enum csv_err err = buffers ? CSV_OK : CSV_NOMEM;

	for (uint64_t off = 0, len; !err && off < size; off += len) {
		struct csv_vhd_extent wanted, present;

		len = MIN(size - off, CHUNK);
		err = p->step(p->arg, off, size) ? csv_vhd_map(from, off, size - off, &wanted, why) : CSV_INTR;
		if (!err)
			err = csv_vhd_map(to, off, wanted.len, &present, why);
		if (!err && !wanted.data && !present.data && present.len >= GRAIN)
			len = present.len - present.len % GRAIN;
		else if (!err)
			err = copy_chunk(from, to, buffers, off, len, why);
	}
	free(buffers);
	return err;
}

/* ---- the new disk ---- */

enum csv_err csv_convert(struct csv_chain *source, const struct csv_vhd_spec *spec, struct csv_draft *draft,
			 struct csv_why *why)
{
	struct csv_chain target = { 0 };
	struct csv_meter meter;
	enum csv_err err;

	csv_meter_begin(&meter, "converting");
	err = csv_vhd_create(draft->file, spec, why);
	if (!err)
		err = csv_chain_open_file(&target, draft->path, draft->file, spec->format, CSV_CHAIN_WRITE, why);
	if (!err && spec->parent)
		err = copy_differences(source->disk, target.disk, source->top.size, &meter.progress, why);
	else if (!err)
		err = csv_vhd_copy(source->disk, target.disk, &meter.progress, why);
	return csv_meter_end(csv_chain_close(&target, err, why), "nothing was created", why);
}

/* ---- the command ---- */

static enum csv_err check_name(struct csv_call *c, const char *path)
{
	static const char *const others[] = { ".qcow2", ".qcow", ".qed", ".vmdk", ".vdi" };
	struct stat st;

	if (!lstat(path, &st))
		return csv_fail(&c->why, CSV_EXIST, "choose another name", "the file exists already");
	for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++)
		if (csv_format_has_suffix(path, others[i]))
			return csv_fail(&c->why, CSV_INVAL, "convert to .raw, and then use qemu-img",
					"this command writes only raw disks, VHD and VHDX");
	return CSV_OK;
}

/* What the options leave open is as in the source, where the new format allows that. */
static enum csv_err complete(struct csv_call *c, struct csv_recipe *recipe, const struct csv_vhd_info *source)
{
	struct csv_vhd_spec *spec = &recipe->spec;

	if (spec->parent && recipe->parent.top.size != source->size)
		return csv_fail(&c->why, CSV_INVAL, "", "the source has %" PRIu64 " bytes, but the parent has %" PRIu64,
				source->size, recipe->parent.top.size);
	if (spec->parent)
		return csv_vhd_spec_check(spec, &c->why);
	if (spec->format == CSV_VHD_RAW && !recipe->typed)
		spec->type = CSV_VHD_DYNAMIC;
	if (spec->format == CSV_VHD_VHDX && source->format == CSV_VHD_VHDX) {
		if (!spec->sector_size)
			spec->sector_size = source->sector_size;
		if (!spec->physical_sector_size)
			spec->physical_sector_size = MAX(source->physical_sector_size, spec->sector_size);
	}
	spec->size = roundup(source->size, (uint64_t)MAX(spec->sector_size, SECTOR));
	return csv_vhd_spec_check(spec, &c->why);
}

static void warn_of_sectors(struct csv_call *c, const struct csv_recipe *recipe, const struct csv_vhd_info *source)
{
	uint32_t sector = recipe->spec.parent ? recipe->parent.top.sector_size : MAX(recipe->spec.sector_size, SECTOR);

	if (source->format != CSV_VHD_RAW && source->sector_size != sector)
		csv_warning(c, "the guest finds its partitions only if it is given sectors of %u bytes, as before",
			    source->sector_size);
}

static enum csv_err write_target(struct csv_call *c, struct csv_chain *source, struct csv_recipe *recipe,
				 const char *path)
{
	struct csv_draft draft;
	enum csv_err err = complete(c, recipe, &source->top);

	if (err)
		return err;
	err = csv_draft_open(&draft, path, &c->why);
	if (!err)
		err = csv_convert(source, &recipe->spec, &draft, &c->why);
	if (!err)
		err = csv_draft_publish(&draft, &c->why);
	csv_draft_close(&draft);
	if (err)
		return err;
	csv_recipe_warn(c, &recipe->spec, path);
	warn_of_sectors(c, recipe, &source->top);
	return CSV_OK;
}

static enum csv_err open_source(struct csv_call *c, struct csv_chain *source, const char *path, const char *given)
{
	enum csv_vhd_format format;
	enum csv_err err = csv_format_choose(c, path, "--source-format", given, false, &format);

	if (!err)
		err = csv_chain_open(source, path, format, 0, &c->why);
	if (!err && !source->top.size)
		err = csv_fail(&c->why, CSV_INVAL, "", "the file is empty");
	return err ? err : csv_chain_verify(source, &c->why);
}

enum csv_err csv_cmd_vhd_convert(struct csv_call *c)
{
	struct csv_recipe recipe = { 0 };
	struct csv_chain source = { 0 };
	const char *from = c->argv[1], *to = c->argv[2];
	enum csv_err err = csv_recipe_options(c, &recipe);

	if (err)
		return err;
	recipe.spec.format = csv_vhd_format_of_name(to);
	c->what = to;
	err = check_name(c, to);
	if (!err)
		err = csv_recipe_open_parent(c, &recipe, to);
	if (!err) {
		c->what = from;
		err = open_source(c, &source, from, csv_value(c, "--source-format"));
	}
	if (!err) {
		c->what = to;
		err = write_target(c, &source, &recipe, to);
	}
	csv_chain_close(&source, err, NULL);
	csv_chain_close(&recipe.parent, err, NULL);
	return err ? err : csv_describe_disk(c, to, recipe.spec.format);
}
