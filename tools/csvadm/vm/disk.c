/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest can write any header into a raw disk, and so make it look like a qcow2 image whose backing file is another
 * guest's disk. A file that is called .raw, or that ends in the footer of a fixed VHD, is therefore never taken for
 * qcow2.
 */
#include "tools/csvadm/vm/disk.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/disk.h"
#include "lib/base/hex.h"
#include "lib/vm/image.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vhd/convert.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vhd/recipe.h"
#include "tools/csvadm/vm/non_disk.h"
#include "tools/csvadm/vm/sources.h"

#define SECTOR 512u
#define VERIFY_ATTEMPTS 3
#define COPY_AGAIN "if its copy was interrupted, copy it again; csvadm vhd check lists all errors"

static enum csv_err guess_format(const char *path, bool from_hyperv, struct csv_format_guess *guess,
				 struct csv_why *why)
{
	struct csv_why cause;
	enum csv_err err;

	csv_why_init(&cause);
	err = csv_format_guess(path, guess, &cause);
	if (err)
		return csv_chain_fail(why, err, "read", path, &cause);
	if (!guess->file_size)
		return csv_fail(why, CSV_INVAL, from_hyperv ? "copy it again" : "use --size to create an empty disk",
				"%s is an empty file", path);
	return csv_vm_refuse_non_disk(path, guess, why);
}

static bool is_qcow2(const struct csv_format_guess *guess)
{
	return guess->other && !strcmp(guess->other, "qcow2");
}

/* The format to open a container with; RAW if the file is none. */
static enum csv_vhd_format container_format(const struct csv_format_guess *guess)
{
	return guess->named != CSV_VHD_RAW || guess->named_raw ? guess->named : guess->found;
}

static bool is_fixed_vhd(const struct csv_vhd_info *info)
{
	return info->format == CSV_VHD_VHD && info->type == CSV_VHD_FIXED;
}

/* A disk that a VM is writing can look damaged for a moment. */
static enum csv_err verify(struct csv_chain *chain, struct csv_why *why)
{
	enum csv_err err = csv_chain_verify(chain, why);

	for (int attempt = 1; err == CSV_DAMAGED && attempt < VERIFY_ATTEMPTS; attempt++) {
		csv_why_init(why);
		csv_vhd_forget(chain->disk, false);
		err = csv_chain_verify(chain, why);
	}
	return err;
}

static enum csv_err examine_container(const char *path, const struct csv_format_guess *guess,
				      struct csv_vm_disk_type *type, struct csv_why *why)
{
	/* A header that a guest may have written must not lead to other files. */
	unsigned flags = CSV_CHAIN_PEEK | (guess->named == CSV_VHD_RAW ? CSV_CHAIN_ALONE : 0);
	struct csv_chain chain;
	struct csv_why cause;
	enum csv_err err;

	csv_why_init(&cause);
	err = csv_chain_open(&chain, path, container_format(guess), flags, &cause);
	if (!err && guess->named != CSV_VHD_RAW)
		err = verify(&chain, &cause);
	csv_chain_close(&chain, CSV_OK, NULL);
	if (err == CSV_DAMAGED || err == CSV_FOREIGN)
		snprintf(cause.hint, sizeof(cause.hint), COPY_AGAIN);
	if (err)
		return csv_chain_fail(why, err == CSV_FOREIGN ? CSV_INVAL : err, "use", path, &cause);
	type->sector_size = chain.top.sector_size;
	type->physical_sector_size = chain.top.physical_sector_size;
	csv_hex(type->serial, (const uint8_t *)&chain.top.disk_id, sizeof(type->serial) / 2);
	if (guess->named != CSV_VHD_RAW)
		type->format = csv_vhd_format_name(chain.top.format);
	else if (is_fixed_vhd(&chain.top))
		type->size = chain.top.size;
	else
		return csv_fail(why, CSV_INVAL, "rename it to end in .vhd or .vhdx, or in .raw if it is a raw disk",
				"%s looks like a %s %s, and is not named as one", path,
				csv_vhd_type_name(chain.top.type), csv_format_title(chain.top.format));
	return CSV_OK;
}

enum csv_err csv_vm_disk_examine(const char *path, bool from_hyperv, struct csv_vm_disk_type *type, struct csv_why *why)
{
	struct csv_ioctl_image image;
	struct csv_format_guess guess;
	enum csv_err err;

	*type = (struct csv_vm_disk_type){ .format = "raw" };
	type->shared = !csv_image_ask(path, CSV_IMAGE_INFO, &image, NULL) && image.lease_mode == CSV_LEASE_SHARED;
	if (getxattr(path, CSV_XATTR_LUN, NULL, 0) >= 0) {
		type->format = "lun";
		return CSV_OK;
	}
	err = guess_format(path, from_hyperv, &guess, why);
	if (err || guess.named_raw)
		return err;
	if (guess.marked_raw) {
		type->size = guess.file_size - guess.file_size % SECTOR;
		return CSV_OK;
	}
	if (container_format(&guess) != CSV_VHD_RAW)
		return examine_container(path, &guess, type, why);
	if (is_qcow2(&guess))
		type->format = "qcow2";
	else if (guess.other)
		return csv_fail(why, CSV_INVAL,
				from_hyperv ? "convert it with qemu-img, and give its place with --map"
					    : "use --import to convert it",
				"%s is a %s image, which VMs cannot use", path, guess.other);
	return CSV_OK;
}

/* ---- templates ---- */

enum csv_err csv_vm_disk_derive(struct csv_call *c, const char *template, const char *to, const char *name)
{
	struct csv_recipe recipe = { .parent_path = template };
	struct csv_vhd_file *file = NULL;
	enum csv_err err = csv_recipe_open_parent(c, &recipe, name);

	if (err)
		return csv_chain_close(&recipe.parent, err, NULL);
	recipe.spec.format = recipe.parent.top.format;
	fsetxattr(csv_vhd_file_fd(recipe.parent.top.file), CSV_XATTR_TEMPLATE, "1", 1, XATTR_CREATE);
	err = csv_guard_open(to, true, &file, &c->why);
	if (!err) {
		err = csv_vhd_create(file, &recipe.spec, &c->why);
		file->ops->close(file);
	}
	return csv_chain_close(&recipe.parent, err, &c->why);
}

/* ---- importing ---- */

struct new_disk {
	const char *handle, *name, *format;
};

/* `option` says how qemu-img is to read `from`; NULL lets it guess. */
static enum csv_err run_qemu_img(const char *option, const char *from, const struct new_disk *to, struct csv_why *why)
{
	const char *argv[] = { "qemu-img", "convert", "-t",	  "writeback", "-O",
			       to->format, from,      to->handle, option,      NULL };
	struct csv_child child = { .stop = csv_mind_signals() };
	enum csv_err err = csv_child_run(argv, &child, why);

	return !err && child.status ? csv_fail(why, CSV_IO, "", "%s", child.last) : err;
}

/* Imports the first `size` bytes of an open file as they are. */
static enum csv_err import_bytes(const struct csv_vhd_file *file, uint64_t size, const struct new_disk *to,
				 struct csv_why *why)
{
	char options[100];

	snprintf(options, sizeof(options), "driver=raw,size=%" PRIu64 ",file.filename=/proc/%d/fd/%d", size,
		 (int)getpid(), csv_vhd_file_fd(file));
	return run_qemu_img("--image-opts", options, to, why);
}

/*
 * qemu-img reads zeros for the parent of a differencing VHD, and refuses many a VHDX. So it gets the content as a raw
 * disk, in a temporary file beside the new one.
 */
static enum csv_err import_container(struct csv_chain *source, const struct new_disk *to, struct csv_why *why)
{
	struct csv_vhd_spec spec = { .format = CSV_VHD_RAW, .type = CSV_VHD_DYNAMIC, .size = source->top.size };
	struct csv_draft raw;
	enum csv_err err;

	if (is_fixed_vhd(&source->top))
		return import_bytes(source->top.file, spec.size, to, why);
	if (source->top.type == CSV_VHD_DIFFERENCING && csv_vhd_depth(source->disk) == 1)
		return csv_fail(why, CSV_INVAL, "rename it to end in .avhd or .avhdx, or in .raw if it is a raw disk",
				"the file looks like a differencing disk, and is not named as one");
	err = csv_chain_verify(source, why);
	if (err)
		return err;
	err = csv_draft_open(&raw, to->name, why);
	if (!err)
		err = csv_convert(source, &spec, &raw, why);
	if (!err)
		err = import_bytes(raw.file, spec.size, to, why);
	csv_draft_close(&raw);
	return err;
}

enum csv_err csv_vm_disk_import(struct csv_call *c, const char *from, const char *to, const char *name,
				const char *format)
{
	const struct new_disk disk = { to, name, format };
	struct csv_format_guess guess;
	struct csv_chain source;
	struct csv_why cause;
	enum csv_err err = guess_format(from, false, &guess, &c->why);

	if (err)
		return err;
	csv_why_init(&cause);
	if (guess.marked_raw || container_format(&guess) == CSV_VHD_RAW) {
		bool raw = guess.named_raw || guess.marked_raw;

		err = raw ? CSV_OK : csv_vm_sources_check(from, &cause);
		if (!err)
			err = run_qemu_img(raw ? "-fraw" : NULL, from, &disk, &cause);
	} else {
		/* A header that a guest may have written must not lead to other files. */
		err = csv_chain_open(&source, from, container_format(&guess),
				     guess.named == CSV_VHD_RAW ? CSV_CHAIN_ALONE : 0, &cause);
		if (!err && source.top.sector_size != SECTOR)
			csv_warning(
			    c, "%s has sectors of %u bytes, but the VM will see 512 and may not find its partitions",
			    from, source.top.sector_size);
		if (!err)
			err = csv_chain_close(&source, import_container(&source, &disk, &cause), &cause);
	}
	return err ? csv_chain_fail(&c->why, err, "import", from, &cause) : CSV_OK;
}
