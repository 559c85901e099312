/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The options that describe a new disk, which `vhd create` and `vhd convert` share. */
#ifndef CSV_TOOLS_VHD_RECIPE_H
#define CSV_TOOLS_VHD_RECIPE_H

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vhd/chain.h"

struct csv_recipe {
	struct csv_vhd_spec spec;
	bool typed;		 /* --type was given */
	const char *parent_path; /* --parent, or NULL */
	struct csv_chain parent; /* the caller closes it */
	char relative[PATH_MAX];
};

/* Reads the options --type, --parent, --block-size, --logical-sector-size and --physical-sector-size. */
enum csv_err csv_recipe_options(struct csv_call *c, struct csv_recipe *recipe);
/* After that: settles the type, and opens the parent of the future disk `path`, if it has one. */
enum csv_err csv_recipe_open_parent(struct csv_call *c, struct csv_recipe *recipe, const char *path);
/* Warns if the name or the size of the new disk `path` will surprise somebody. */
void csv_recipe_warn(struct csv_call *c, const struct csv_vhd_spec *spec, const char *path);
void csv_recipe_warn_size(struct csv_call *c, enum csv_vhd_format format, uint64_t size);

/* Reads a disk's size. USAGE unless it is a multiple of 512 from 512 to 64 TiB. */
enum csv_err csv_recipe_size(struct csv_call *c, const char *text, uint64_t *size);
/* The path of `parent` from the folder of the absolute path `child`. INVAL: they lie on different filesystems. */
enum csv_err csv_recipe_relative(const char *child, const struct csv_chain *parent, char relative[PATH_MAX],
				 struct csv_why *why);

#endif
