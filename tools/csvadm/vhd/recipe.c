/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/recipe.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "csv/merged.h"
#include "lib/base/try.h"
#include "lib/text/size.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/guard.h"

#define SECTOR 512u
#define QEMU_BLOCK_MIN 4096u

enum csv_err csv_recipe_size(struct csv_call *c, const char *text, uint64_t *size)
{
	if (csv_size(text, size) && *size && *size % SECTOR == 0 && *size <= CSV_VHD_SIZE_MAX)
		return CSV_OK;
	return csv_fail(&c->why, CSV_USAGE, "give a multiple of 512, at most 64T, as in --size 10G",
			"'%.40s' is not a valid size for a disk", text);
}

static enum csv_err parse_type(struct csv_call *c, const char *text, enum csv_vhd_type *type)
{
	for (*type = CSV_VHD_FIXED; *type <= CSV_VHD_DIFFERENCING; (*type)++)
		if (!strcmp(text, csv_vhd_type_name(*type)))
			return CSV_OK;
	return csv_usage(c, "--type %.40s: the types are fixed, dynamic and differencing", text);
}

static enum csv_err parse_unit(struct csv_call *c, const struct csv_given *g, uint32_t *unit)
{
	uint64_t bytes;

	if (!csv_size(g->value, &bytes) || !bytes || bytes > UINT32_MAX)
		return csv_usage(c, "--%s %.40s: not a valid size", g->option->name, g->value);
	*unit = (uint32_t)bytes;
	return CSV_OK;
}

enum csv_err csv_recipe_options(struct csv_call *c, struct csv_recipe *recipe)
{
	recipe->typed = csv_value(c, "--type") != NULL;
	recipe->parent_path = csv_value(c, "--parent");
	csv_given_each(c, g) {
		if (g->option->key == 't')
			TRY(parse_type(c, g->value, &recipe->spec.type));
		else if (g->option->key == 'b')
			TRY(parse_unit(c, g, &recipe->spec.block_size));
		else if (g->option->key == 'l')
			TRY(parse_unit(c, g, &recipe->spec.sector_size));
		else if (g->option->key == 'y')
			TRY(parse_unit(c, g, &recipe->spec.physical_sector_size));
	}
	return CSV_OK;
}

enum csv_err csv_recipe_relative(const char *child, const struct csv_chain *parent, char relative[PATH_MAX],
				 struct csv_why *why)
{
	size_t common = 0, length = 0;
	char folder[PATH_MAX], parent_folder[PATH_MAX];
	struct stat here, there;

	if (csv_guard_refuse_shared(csv_vhd_file_fd(parent->top.file), NULL))
		return csv_fail(why, CSV_INVAL, "run csvadm vhd unshare on it first",
				"a shared disk cannot be a parent");
	csv_chain_folder(child, folder);
	csv_chain_folder(parent->path, parent_folder);
	if (stat(folder, &here) || stat(parent_folder, &there))
		return csv_fail(why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	if (here.st_dev != there.st_dev)
		return csv_fail(why, CSV_INVAL, "copy the parent there first",
				"the parent is not on the same volume as its child");
	for (size_t i = 0; child[i] && child[i] == parent->path[i]; i++)
		if (child[i] == '/')
			common = i + 1;
	for (const char *at = child + common; length < PATH_MAX && (at = strchr(at, '/')); at++)
		length += (size_t)snprintf(relative + length, PATH_MAX - length, "../");
	if (length < PATH_MAX)
		length += (size_t)snprintf(relative + length, PATH_MAX - length, "%s", parent->path + common);
	if (length >= PATH_MAX)
		return csv_fail(why, CSV_NAMETOOLONG, "", "the path of the parent is too long");
	return CSV_OK;
}

enum csv_err csv_recipe_open_parent(struct csv_call *c, struct csv_recipe *recipe, const char *path)
{
	struct csv_vhd_spec *spec = &recipe->spec;
	char absolute[PATH_MAX];
	struct csv_why why;
	enum csv_err err;

	if (!recipe->parent_path)
		return spec->type == CSV_VHD_DIFFERENCING ? csv_missing(c, "--parent") : CSV_OK;
	if (recipe->typed && spec->type != CSV_VHD_DIFFERENCING)
		return csv_usage(c, "only a differencing disk has a parent");
	csv_why_init(&why);
	err = csv_chain_open_container(&recipe->parent, recipe->parent_path, 0, &why);
	if (err)
		return csv_chain_fail(&c->why, err, "use the parent", recipe->parent_path, &why);
	if (fgetxattr(csv_vhd_file_fd(recipe->parent.top.file), CSV_XATTR_MERGING, NULL, 0) >= 0)
		return csv_fail(&c->why, CSV_BUSY,
				"run that merge again, or accept the mixture with setfattr -x " CSV_XATTR_MERGING,
				"a merge into the parent %.160s has not finished", recipe->parent_path);
	spec->type = CSV_VHD_DIFFERENCING;
	spec->parent = recipe->parent.disk;
	spec->parent_relative = recipe->relative;
	spec->parent_absolute = recipe->parent.path;
	err = csv_draft_path(path, absolute, &c->why);
	return err ? err : csv_recipe_relative(absolute, &recipe->parent, recipe->relative, &c->why);
}

void csv_recipe_warn_size(struct csv_call *c, enum csv_vhd_format format, uint64_t size)
{
	if (format == CSV_VHD_VHD && size > CSV_VHD_SPARSE_SIZE_MAX)
		csv_warning(c, "Hyper-V and qemu-img do not accept a VHD of more than 2040 GiB");
}

void csv_recipe_warn(struct csv_call *c, const struct csv_vhd_spec *spec, const char *path)
{
	const char *type = csv_vhd_type_name(spec->type), *title = csv_format_title(spec->format);

	csv_recipe_warn_size(c, spec->format, spec->size);
	if (spec->block_size && spec->block_size < QEMU_BLOCK_MIN)
		csv_warning(c, "qemu-img misreads a VHD with blocks of less than 4 KiB, and Windows may too");
	else if (spec->format == CSV_VHD_VHD && spec->block_size && spec->block_size != 512u << 10 &&
		 spec->block_size != 2u << 20)
		csv_warning(c, "Windows makes a VHD only with blocks of 512 KiB or 2 MiB, and may refuse this one");
	if (spec->format != csv_vhd_format_of_name(path))
		csv_warning(c, "the file is a %s %s, but without the suffix .%s it will be taken for another format",
			    type, title, csv_vhd_format_name(spec->format));
	else if (spec->type != CSV_VHD_DIFFERENCING &&
		 (csv_format_has_suffix(path, ".avhd") || csv_format_has_suffix(path, ".avhdx")))
		csv_warning(c, "the file is a %s %s, but its suffix stands for a differencing disk", type, title);
}
