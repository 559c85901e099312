/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/describe.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/volume/image.h"

static void out_size(json_t *out, const char *key, uint64_t size)
{
	json_object_set_new(out, key, size ? json_integer((json_int_t)size) : json_null());
}

static uint64_t allocated(const char *path)
{
	struct stat st;

	return stat(path, &st) ? 0 : (uint64_t)st.st_blocks * 512;
}

static json_t *list_layers(struct csv_vhd *disk)
{
	json_t *layers = json_array();
	struct csv_vhd_info info;

	for (unsigned i = 0; i < csv_vhd_depth(disk) && !csv_vhd_info(disk, i, &info, NULL); i++) {
		json_t *row = json_object();
		char real[PATH_MAX];

		csv_out_str(row, "path", realpath(info.path, real) ? real : info.path);
		csv_out_str(row, "type", csv_vhd_type_name(info.type));
		csv_out_u64(row, "virtual_size", info.size);
		csv_out_u64(row, "allocated", allocated(info.path));
		json_array_append_new(layers, row);
	}
	return layers;
}

static json_t *recorded_parent(const struct csv_vhd_link *link)
{
	json_t *parent = json_object();
	char id[CSV_VHD_ID_TEXT];

	csv_out_str(parent, "path", *link->relative ? link->relative : *link->absolute ? link->absolute : link->other);
	csv_out_str(parent, "id", csv_vhd_id_text(&link->id, id));
	return parent;
}

/* `top` is NULL unless the file is a sound container. Returns the value of "chain", and fills `problem`. */
static json_t *follow_parents(const char *path, const struct csv_vhd_info *top, struct csv_why *problem)
{
	struct csv_chain chain;
	json_t *layers;

	if (!top || top->type != CSV_VHD_DIFFERENCING ||
	    csv_chain_open_container(&chain, path, CSV_CHAIN_PEEK, problem))
		return json_null();
	layers = list_layers(chain.disk);
	csv_chain_close(&chain, CSV_OK, NULL);
	return layers;
}

static void add_container(json_t *out, const char *path, const struct csv_vhd_info *top, struct csv_why *problem)
{
	char id[CSV_VHD_ID_TEXT];

	csv_out_str(out, "format", top ? csv_vhd_format_name(top->format) : NULL);
	out_size(out, "block_size", top ? top->block_size : 0);
	out_size(out, "logical_sector_size", top ? top->sector_size : 0);
	out_size(out, "physical_sector_size", top ? top->physical_sector_size : 0);
	csv_out_str(out, "id", top ? csv_vhd_id_text(&top->id, id) : NULL);
	json_object_set_new(out, "parent",
			    top && top->type == CSV_VHD_DIFFERENCING ? recorded_parent(&top->link) : json_null());
	json_object_set_new(out, "chain", follow_parents(path, top, problem));
	csv_out_message(out, "problem", problem->err ? problem->text : NULL);
}

/* `chain` is open, unless `problem` says why not. */
static void report(struct csv_call *c, const char *path, const struct csv_chain *chain, struct csv_why *problem)
{
	const struct csv_vhd_info *top = chain->disk && chain->top.format != CSV_VHD_RAW ? &chain->top : NULL;
	struct csv_ioctl_image image;

	c->result = json_object();
	csv_out_str(c->result, "path", path);
	csv_out_str(c->result, "type", top ? csv_vhd_type_name(top->type) : chain->disk ? "raw" : "unknown");
	json_object_set_new(c->result, "virtual_size",
			    chain->disk ? json_integer((json_int_t)chain->top.size) : json_null());
	csv_out_u64(c->result, "allocated", allocated(path));
	if (csv_image_ask(chain->path, CSV_IMAGE_INFO, &image, NULL))
		json_object_update_new(c->result, json_pack("{snsbsn}", "extents", "image", false, "lease"));
	else
		csv_image_json(c->result, &image);
	add_container(c->result, path, top, problem);
	if (chain->disk && problem->err)
		csv_warning(c, "%s", problem->text);
}

enum csv_err csv_describe_disk(struct csv_call *c, const char *path, enum csv_vhd_format format)
{
	struct csv_chain chain;
	struct csv_why problem;
	enum csv_err err = csv_chain_open(&chain, path, format, CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, &c->why);

	csv_why_init(&problem);
	if (!err)
		report(c, path, &chain, &problem);
	return csv_chain_close(&chain, err, &c->why);
}

/* A guest may have written what looks like a container into a disk with another name. */
static bool is_raw(const struct csv_format_guess *guess, const struct csv_chain *chain)
{
	if (guess->named != CSV_VHD_RAW)
		return false;
	/* `vhd create disk.raw` has always made a fixed VHD. */
	return !chain->disk ||
	       (guess->named_raw && (chain->top.format != CSV_VHD_VHD || chain->top.type != CSV_VHD_FIXED));
}

enum csv_err csv_describe_file(struct csv_call *c, const char *path)
{
	struct csv_format_guess guess;
	struct csv_chain chain;
	struct csv_why problem;
	enum csv_err err = csv_format_guess(path, &guess, &c->why);

	if (err)
		return err;
	if (guess.found == CSV_VHD_RAW)
		return csv_describe_disk(c, path, CSV_VHD_RAW);
	csv_why_init(&problem);
	err = csv_chain_open(&chain, path, guess.named != CSV_VHD_RAW ? guess.named : guess.found,
			     CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, &problem);
	if (is_raw(&guess, &chain)) {
		csv_chain_close(&chain, CSV_OK, NULL);
		return csv_describe_disk(c, path, CSV_VHD_RAW);
	}
	report(c, path, &chain, &problem);
	if (err)
		c->why = problem;
	return csv_chain_close(&chain, err, &c->why);
}
