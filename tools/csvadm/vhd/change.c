/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vhd resize, compact and set-parent: each changes one file. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vhd/describe.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vhd/hold.h"
#include "tools/csvadm/vhd/meter.h"
#include "tools/csvadm/vhd/qcow2.h"
#include "tools/csvadm/vhd/recipe.h"
#include "tools/csvadm/vm/resize.h"

static enum csv_err finish(struct csv_call *c, struct csv_chain *chain, enum csv_err err)
{
	err = csv_chain_close(chain, err, &c->why);
	return err ? err : csv_describe_disk(c, c->what, chain->top.format);
}

/* ---- resize ---- */

/* QEMU or qemu-img will write the file, so the path must be one that csvadm itself would write through. */
static enum csv_err peek_to_grow(struct csv_call *c, struct csv_chain *chain, enum csv_vhd_format format)
{
	char path[32];
	int held;
	enum csv_err err = csv_hold_path(c->what, &held, &c->why);

	if (err)
		return err;
	snprintf(path, sizeof(path), "/proc/self/fd/%d", held);
	err = csv_chain_open(chain, c->what, format, CSV_CHAIN_PEEK, &c->why);
	if (!err && !csv_guard_is_named(path, csv_vhd_file_fd(chain->top.file)))
		err = csv_fail(&c->why, CSV_BUSY, "try again", "another program has just replaced the file");
	close(held);
	return err;
}

/* QEMU would report a size that the format does not allow only as "Invalid argument". */
static enum csv_err grow_running(struct csv_call *c, const struct csv_chain *chain, const struct csv_vm_target *vm,
				 uint64_t size)
{
	struct csv_vhd_spec spec = { .format = chain->top.format,
				     .type = chain->top.type == CSV_VHD_FIXED ? CSV_VHD_FIXED : CSV_VHD_DYNAMIC,
				     .size = size,
				     .block_size = chain->top.block_size,
				     .sector_size = chain->top.sector_size };
	enum csv_err err = csv_vhd_spec_check(&spec, &c->why);

	return err ? err : csv_vm_resize(c, vm, chain, "raw", size);
}

static enum csv_err refuse_shrinking(struct csv_call *c, uint64_t present)
{
	return csv_fail(&c->why, CSV_INVAL, "give a larger size",
			"the disk has %" PRIu64 " bytes, and shrinking it would lose data", present);
}

/* vm: the one that writes the disk, or NULL. */
static enum csv_err grow(struct csv_call *c, struct csv_chain *chain, const struct csv_vm_target *vm, uint64_t size)
{
	enum csv_err err;

	if (size == chain->top.size)
		return CSV_OK;
	if (size < chain->top.size)
		return refuse_shrinking(c, chain->top.size);
	err = csv_children_refuse(c, chain, 0);
	if (!err)
		err = vm ? grow_running(c, chain, vm, size) : csv_vhd_grow(chain->disk, size, &c->why);
	if (!err && !vm)
		err = csv_vhd_tidy(chain->disk, &c->why);
	if (!err)
		csv_recipe_warn_size(c, chain->top.format, size);
	if (!err && vm && chain->top.block_size && !strcmp(chain->top.creator, "tap"))
		csv_warning(c, "stop the VM and run csvadm vhd compact before you take this disk back to Xen");
	if (!err && chain->top.format == CSV_VHD_VHD && chain->top.type == CSV_VHD_DIFFERENCING)
		csv_warning(c, "Windows refuses a differencing VHD that is larger than its parent; merge it, or delete "
			       "the checkpoints, before you take it there");
	return err;
}

static enum csv_err resize_qcow2(struct csv_call *c, const struct csv_vm_target *vm, uint64_t size)
{
	struct csv_chain file = { 0 };
	uint64_t present = 0;
	enum csv_err err = peek_to_grow(c, &file, CSV_VHD_RAW);

	if (!err)
		err = csv_qcow2_size(&file, &present, &c->why);
	if (!err && size != present)
		err = size < present ? refuse_shrinking(c, present) : csv_qcow2_grow(c, &file, vm, size);
	err = finish(c, &file, err);
	if (err)
		return err;
	csv_out_str(c->result, "type", CSV_QCOW2);
	csv_out_str(c->result, "format", CSV_QCOW2);
	csv_out_u64(c->result, "virtual_size", size);
	return CSV_OK;
}

enum csv_err csv_cmd_vhd_resize(struct csv_call *c)
{
	const char *text = csv_value(c, "--size"), *given = csv_value(c, "--format");
	struct csv_chain chain = { 0 };
	struct csv_vm_target vm;
	char real[PATH_MAX];
	bool runs;
	enum csv_vhd_format format;
	enum csv_err err;
	uint64_t size;

	if (!text)
		return csv_missing(c, "--size");
	c->what = csv_format_operand(c->argv[1]);
	err = csv_recipe_size(c, text, &size);
	if (err)
		return err;
	runs = realpath(c->what, real) && csv_vm_of_disk(c, real, &vm);
	if (csv_qcow2_is_meant(c->what, given))
		return resize_qcow2(c, runs ? &vm : NULL, size);
	err = csv_format_choose(c, c->what, "--format", given, true, &format);
	if (err == CSV_INVAL && strstr(c->why.text, "a " CSV_QCOW2 " image"))
		snprintf(c->why.hint, sizeof(c->why.hint),
			 "add --format qcow2, or --format raw if a guest wrote that header");
	if (err)
		return err;
	err =
	    runs ? peek_to_grow(c, &chain, format) : csv_chain_open(&chain, c->what, format, CSV_CHAIN_WRITE, &c->why);
	return finish(c, &chain, err ? err : grow(c, &chain, runs ? &vm : NULL, size));
}

/* ---- compact ---- */

/* The copy has the identity of the original, so its children stay valid. */
static enum csv_err compact(struct csv_call *c, struct csv_chain *chain)
{
	struct csv_draft draft;
	struct csv_meter meter;
	enum csv_err err;

	csv_meter_begin(&meter, "compacting");
	err = csv_draft_open(&draft, chain->path, &c->why);
	if (!err)
		err = csv_vhd_compact(chain->disk, draft.file, &meter.progress, &c->why);
	if (!err)
		err = csv_draft_replace(&draft, csv_vhd_file_fd(chain->top.file), &c->why);
	csv_draft_close(&draft);
	return csv_meter_end(err, "the disk is unchanged", &c->why);
}

static enum csv_err check_compactable(struct csv_call *c, struct csv_chain *chain, struct stat *st)
{
	if (chain->top.type == CSV_VHD_FIXED)
		return csv_fail(&c->why, CSV_INVAL, "use csvadm vhd convert --type dynamic",
				"a fixed disk cannot be compacted");
	if (fstat(csv_vhd_file_fd(chain->top.file), st))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	if (st->st_nlink > 1)
		return csv_fail(&c->why, CSV_INVAL, "remove its other names first",
				"the file has hard links, which would keep the old copy");
	return csv_chain_verify(chain, &c->why);
}

enum csv_err csv_cmd_vhd_compact(struct csv_call *c)
{
	struct csv_chain chain;
	struct stat st = { 0 };
	enum csv_err err;

	c->what = c->argv[1];
	err = csv_chain_open_container(&chain, c->what, CSV_CHAIN_WRITE, &c->why);
	if (!err)
		err = check_compactable(c, &chain, &st);
	err = finish(c, &chain, err ? err : compact(c, &chain));
	if (!err)
		csv_out_u64(c->result, "old_allocated_bytes", (uint64_t)st.st_blocks * 512);
	return err;
}

/* ---- set-parent ---- */

static enum csv_err open_new_parent(struct csv_call *c, struct csv_chain *parent, const char *path)
{
	struct csv_vhd_info info;
	struct csv_why why;
	struct stat child, st;
	enum csv_err err;

	if (stat(c->what, &child))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	csv_why_init(&why);
	err = csv_chain_open_container(parent, path, 0, &why);
	if (err)
		return csv_chain_fail(&c->why, err, "use the parent", path, &why);
	/* The library refuses a loop too, but our lock on the parent's chain would get in the way first. */
	for (unsigned i = 0; i < csv_vhd_depth(parent->disk) && !csv_vhd_info(parent->disk, i, &info, NULL); i++)
		if (!stat(info.path, &st) && st.st_dev == child.st_dev && st.st_ino == child.st_ino)
			return csv_fail(&c->why, CSV_INVAL, "",
					"that would make a loop: the new parent is this disk, or depends on it");
	return CSV_OK;
}

/* A parent that is forced on a disk also changes what the children of that disk read. */
static enum csv_err warn_of_children(struct csv_call *c, struct csv_chain *chain)
{
	json_t *paths;
	enum csv_err err = csv_children_find(c, chain, 0, &paths);

	for (size_t i = 0; !err && i < json_array_size(paths); i++)
		csv_warning(c, "the new parent also shows in %s", json_string_value(json_array_get(paths, i)));
	json_decref(paths);
	return err;
}

static enum csv_err set_parent(struct csv_call *c, struct csv_chain *chain, struct csv_chain *parent, bool force)
{
	char relative[PATH_MAX];
	enum csv_err err;

	if (chain->top.type != CSV_VHD_DIFFERENCING)
		return csv_fail(&c->why, CSV_INVAL, "", "a %s disk has no parent", csv_vhd_type_name(chain->top.type));
	err = csv_recipe_relative(chain->path, parent, relative, &c->why);
	if (!err && !force && csv_vhd_fd_finder(chain->top.file, NULL).outdated(NULL, parent->top.file, &chain->top.id))
		err = csv_fail(&c->why, CSV_IDENTITY, "", "the new parent has changed since this child was made");
	if (!err && force)
		err = warn_of_children(c, chain);
	if (!err)
		err = csv_vhd_set_parent(chain->disk, parent->disk, relative, parent->path, force, &c->why);
	if (!err && csv_guard_on_volume(csv_vhd_file_fd(chain->top.file)))
		csv_children_relink(csv_vhd_file_fd(chain->top.file));
	if (err == CSV_IDENTITY)
		snprintf(c->why.hint, sizeof(c->why.hint),
			 "add --force only if it has exactly the old parent's content");
	return err;
}

enum csv_err csv_cmd_vhd_set_parent(struct csv_call *c)
{
	struct csv_chain chain = { 0 }, parent = { 0 };
	const char *path = csv_value(c, "--parent");
	enum csv_err err;

	if (!path)
		return csv_missing(c, "--parent");
	c->what = c->argv[1];
	err = open_new_parent(c, &parent, path);
	if (!err)
		err = csv_chain_open_container(&chain, c->what, CSV_CHAIN_WRITE | CSV_CHAIN_ALONE, &c->why);
	if (!err)
		err = set_parent(c, &chain, &parent, csv_flag(c, "--force"));
	csv_chain_close(&parent, err, NULL);
	return finish(c, &chain, err);
}
