/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest can write any signature into a raw disk.  So only a file with the name of a container is examined, and one
 * that a guest has used as a raw disk is marked and stays raw (safety rule V4).
 *
 * The first release had no views.  It gave every file to the guest as it is, and hid the footer of a fixed VHD by
 * `size`.  Each disk that worked then must look the same to its guest now, because VMs migrate between the releases.
 */
#include "vm/disk.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <strings.h>
#include <sys/xattr.h>

#include "csv/disk.h"
#include "csv/relation.h"
#include "lib/base/log.h"
#include "lib/text/number.h"
#include "lib/vm/view_name.h"
#include "vm/qcow2.h"

#define SECTOR 512u
#define FOOTER 512u /* bytes at the end of a fixed VHD */
#define MIB (1u << 20)
#define BACKING_MAX 16u	  /* files below a disk of vm-launch */
#define FOLLOWED_MAX 255u /* a site's own hook may accept a longer chain */

static uint64_t length_of(const struct csv_vm_layer *layer)
{
	return (uint64_t)layer->stored->is.st.st_size;
}

/* ---- containers ---- */

static void check_headers(struct csv_vm_resolver *r, const struct csv_vm_container *c, const char *where)
{
	const struct csv_why *why = &c->problem;

	if (why->err)
		csv_vm_problem(r, why->err == CSV_NOENT ? CSV_NOENT : CSV_INVAL, "%s: %s%s%s", where, why->text,
			       *why->hint ? "; " : "", why->hint);
}

const struct csv_vm_container *csv_vm_require_container(struct csv_vm_resolver *r, const struct csv_vm_entry *entry,
							const char *where)
{
	const struct csv_vm_container *c;

	if (!csv_vm_has_container_name(entry)) {
		csv_vm_problem(r, CSV_INVAL,
			       "%s: '%.200s' is not named as a VHD or VHDX; rename it to end in .vhd or .vhdx", where,
			       entry->name);
		return NULL;
	}
	c = csv_vm_examine(r, entry);
	if (c)
		check_headers(r, c, where);
	else
		csv_vm_problem(r, CSV_INVAL,
			       "%s: '%.200s' has neither a VHD footer nor a VHDX signature; restore it from a backup, "
			       "or use it as a raw disk if it is one",
			       where, entry->name);
	return c;
}

/* Whether a guest could make the container look like the other format.  csvfs does not write such a file. */
static bool is_ambiguous(const struct csv_vm_layer *layer, const struct csv_vm_container *c)
{
	if (csv_vhd_format_of_name(layer->stored->name) == CSV_VHD_VHD)
		return c->format == CSV_VHD_VHDX;
	return c->is_fixed_vhd && length_of(layer) % MIB == 0;
}

/* Whoever can write a container chooses its parent, and so must be allowed to read that. */
static void follow_parents(struct csv_vm_resolver *r, struct csv_vm_layer *layer, const char *where)
{
	struct csv_vm_reference to = { NULL, CSV_VM_IMAGE, R_OK, csv_arena_printf(&r->arena, "%s: parent", where) };
	struct csv_vm_origin from = csv_vm_origin_of(r, layer->file);

	to.is_parent = true;
	for (unsigned i = 0; i < layer->container->nparents; i++) {
		const struct csv_vm_file *parent;

		to.name = layer->container->parents[i];
		parent = csv_vm_follow(r, from, to);
		if (!parent->entry)
			break;
		from = csv_vm_origin_of(r, parent);
	}
	layer->authors = from.authors;
}

static void explain_missing_view(struct csv_vm_resolver *r, const struct csv_vm_layer *layer, const char *where)
{
	const struct csv_vm_entry *e = layer->stored;
	const char *view = csv_arena_printf(&r->arena, "%s" CSV_VIEW_SUFFIX, e->name);
	const char *cause = "only a csvfs volume can present it to a VM; copy it to a volume, or mount its volume "
			    "again if csvfs has been upgraded";

	if (csv_vm_look_up(r, e->parent, view))
		cause = csv_arena_printf(&r->arena, "another file has the name of its view, '%.200s'; rename that file",
					 view);
	else if (strlen(view) > NAME_MAX)
		cause = "its name is too long to add " CSV_VIEW_SUFFIX "; rename it";
	csv_vm_problem(r, CSV_INVAL, "%s: '%.200s' is a %s, and %s", where, e->name, layer->container->kind, cause);
}

/* The guest gets the disk inside the container.  A fixed VHD also runs where there are no views. */
static void use_container(struct csv_vm_resolver *r, struct csv_vm_layer *layer, const struct csv_vm_container *c,
			  const char *where)
{
	layer->is_container = csv_vm_has_container_name(layer->stored);
	layer->container = c;
	if (!c)
		return;
	if (is_ambiguous(layer, c) && layer->file->access & W_OK)
		csv_vm_problem(r, CSV_INVAL, "%s: '%.200s' is a %s; rename it to end in .%s", where,
			       layer->stored->name, c->kind, csv_vhd_format_name(c->format));
	follow_parents(r, layer, where);
	if (layer->limit > c->size)
		csv_vm_problem(r, CSV_INVAL,
			       "%s size: %" PRIu64 " is more than the disk's %" PRIu64 " bytes; remove size", where,
			       layer->limit, c->size);
	layer->view = csv_vm_view_of(r, layer->stored);
	layer->size = layer->view && !c->size ? (uint64_t)layer->view->is.st.st_size : c->size;
	/* A fixed VHD with `size` has always ignored discards, and so kept the space that was reserved for it. */
	if (layer->view)
		layer->discards = !(layer->limit && c->is_fixed_vhd);
	else if (!c->is_fixed_vhd)
		explain_missing_view(r, layer, where);
	else if (!layer->limit)
		layer->limit = c->size;
}

/* ---- raw disks ---- */

/* Whether the first release ran this disk properly, and a view would show something else or nothing. */
static bool was_raw(const struct csv_vm_layer *layer, const struct csv_vm_container *c)
{
	uint64_t length = length_of(layer), limit = layer->limit;

	/* A file without a valid header that is as long as its disk is raw, or a fixed VHD with a bad footer. */
	if (!c->is_fixed_vhd)
		return !c->size && limit && limit <= length && length - limit <= FOOTER;
	/* `vhd create` made a fixed VHD under any name, and only the suffix .vhd required `size`. */
	if (!limit)
		return csv_vhd_format_of_name(layer->stored->name) == CSV_VHD_VHDX;
	return limit > c->size || is_ambiguous(layer, c);
}

/* The guest gets the file itself. */
static void use_file(struct csv_vm_resolver *r, struct csv_vm_layer *layer, const char *where)
{
	const char *name = layer->stored->name, *suffix = strrchr(name, '.');

	layer->size = length_of(layer);
	if (!layer->limit && suffix && !strcasecmp(suffix, ".vhd"))
		csv_vm_problem(
		    r, CSV_INVAL,
		    "%s: size is missing, and '%.200s' has no VHD footer or has been used as a raw disk; set "
		    "size if it is a raw disk, and otherwise format = vhd",
		    where, name);
	if (layer->limit > layer->size)
		csv_vm_problem(r, CSV_INVAL, "%s size: %" PRIu64 " is more than the file's %" PRIu64 " bytes", where,
			       layer->limit, layer->size);
}

/* A disk whose format is raw, which is the default. */
static void resolve_raw(struct csv_vm_resolver *r, struct csv_vm_disk *disk, const char *where)
{
	struct csv_vm_layer *top = &disk->top;
	bool named = csv_vm_has_container_name(top->stored);
	const struct csv_vm_container *c = named ? csv_vm_examine(r, top->stored) : NULL;

	if (c && !csv_vm_is_marked_raw(top->stored) && !was_raw(top, c)) {
		check_headers(r, c, where);
		use_container(r, top, c, where);
		return;
	}
	use_file(r, top, where);
	top->misnamed = named;
	if (named && (!top->limit || (c && !c->is_fixed_vhd)))
		disk->warning =
		    csv_arena_printf(&r->arena,
				     "%s: '%.200s' runs as a raw disk in spite of its name; rename it to end "
				     "in .raw, or set format = vhd or vhdx if it is such a file",
				     where, top->stored->name);
}

/* If the layer's file is a view, this resolves the layer and returns true. */
static bool resolve_view(struct csv_vm_resolver *r, struct csv_vm_layer *layer, const char *where)
{
	struct csv_vm_entry *container = csv_vm_behind_view(r, layer->stored);

	if (!container)
		return false;
	layer->stored = container;
	use_container(r, layer, csv_vm_require_container(r, container, where), where);
	return true;
}

/* ---- qcow2 ---- */

/* Every program reads a raw backing file by the name in the overlay, so only that name can select the view. */
static void resolve_raw_backing(struct csv_vm_resolver *r, struct csv_vm_layer *layer, const char *where)
{
	const struct csv_vm_container *c = NULL;

	if (resolve_view(r, layer, where))
		return;
	layer->size = length_of(layer);
	if (csv_vm_has_container_name(layer->stored) && !csv_vm_is_marked_raw(layer->stored))
		c = csv_vm_examine(r, layer->stored);
	if (c && c->size && !c->is_fixed_vhd)
		csv_vm_problem(r, CSV_INVAL,
			       "%s: the backing file '%.200s' is a %s; add @raw to its name with qemu-img rebase -u -F "
			       "raw -b",
			       where, layer->stored->name, c->kind);
}

/* A guest can write the signature into a raw disk, so the content only justifies a refusal, never a choice. */
static void check_default_format(struct csv_vm_resolver *r, struct csv_vm_disk *disk, const char *where)
{
	const char *name = disk->top.stored->name, *suffix = strrchr(name, '.');

	if (suffix && !strcasecmp(suffix, ".qcow2") && csv_qcow2_looks_unused_as_raw(disk->top.file))
		disk->boot_error = csv_arena_printf(
		    &r->arena, "%s: '%.200s' is a qcow2 image, but the default is raw; set format = qcow2", where,
		    name);
}

static bool is_in_chain(const struct csv_vm_layer *top, const struct csv_vm_entry *entry)
{
	while (top && !csv_vm_same_inode(top->stored, entry))
		top = top->backing;
	return top;
}

/* QEMU knows only the name, but the volume knows where a backing file has gone. */
static void explain_missing_backing(struct csv_vm_resolver *r, const struct csv_vm_entry *overlay)
{
	const char *volume = csv_vm_volume(r, overlay->path);
	char path[PATH_MAX];
	ssize_t length = volume ? getxattr(overlay->handle, CSV_XATTR_PARENT, path, sizeof(path)) : -1;

	if (length > 0)
		r->problem = csv_arena_printf(&r->arena, "%s; it is now %s%.*s, so move it back", r->problem, volume,
					      (int)length, path);
}

/* Whoever can write one of the files chooses the next. */
static void resolve_qcow2(struct csv_vm_resolver *r, struct csv_vm_layer *top, const char *where)
{
	struct csv_vm_reference to = { NULL, CSV_VM_IMAGE, R_OK,
				       csv_arena_printf(&r->arena, "%s: backing file", where) };
	struct csv_vm_layer *layer = top;

	for (unsigned depth = 1; layer->is_qcow2; depth++) {
		struct csv_qcow2 header = csv_qcow2_read(r, layer->file, where);
		struct csv_vm_layer *below;
		bool loops, sound = !r->err;

		layer->size = header.size;
		if (!header.backing)
			return;
		to.name = header.backing;
		below = csv_arena_alloc(&r->arena, sizeof(*below));
		below->file = csv_vm_follow(r, csv_vm_origin_of(r, layer->file), to);
		below->stored = below->file->entry;
		if (sound && r->err == CSV_NOENT)
			explain_missing_backing(r, layer->stored);
		below->is_qcow2 = header.backing_is_qcow2;
		below->limit = below->is_qcow2 ? 0 : header.backing_limit;
		loops = below->stored && is_in_chain(top, below->stored);
		layer->backing = below;
		layer = below;
		if (loops || depth > BACKING_MAX)
			csv_vm_problem(r, CSV_INVAL, "%s: '%.200s': backing files in a circle, or more than %u", where,
				       to.name, BACKING_MAX);
		if (loops || depth == FOLLOWED_MAX || !layer->file->may_open)
			return;
	}
	resolve_raw_backing(r, layer, where);
}

/* ---- the section ---- */

/* csvfs says which of this node's devices a claim stands for.  The volume's content never does. */
static void resolve_lun(struct csv_vm_resolver *r, struct csv_vm_disk *disk, const char *where)
{
	const struct csv_vm_entry *claim = disk->top.stored;
	char device[PATH_MAX];
	ssize_t length = getxattr(claim->handle, CSV_XATTR_DEVICE, device, sizeof(device));

	if (length > 0)
		disk->device = csv_arena_printf(&r->arena, "%.*s", (int)length, device);
	else if (length < 0 && errno != ENODATA && errno != ENOTSUP)
		csv_vm_problem(r, CSV_IO, "%s path: %s: %m", where, claim->name);
	else
		csv_vm_problem(r, CSV_NOENT,
			       "%s path: %s: no registered LUN, or this node does not see it; csvadm disk list", where,
			       claim->name);
}

static bool has_format(const struct csv_vm_disk *disk, const char *format)
{
	return !strcmp(disk->format, format);
}

static void read_settings(struct csv_vm_resolver *r, const struct csv_vmdef_section *section, const char *where,
			  struct csv_vm_disk *disk)
{
	const char *cache = csv_vmdef_value(section, "cache"), *shared = csv_vmdef_value(section, "shared");
	const char *size = csv_vmdef_value(section, "size");
	bool shareable = has_format(disk, "raw") || has_format(disk, "vhd") || has_format(disk, "vhdx");

	if (!shareable && !has_format(disk, "qcow2") && !has_format(disk, "lun"))
		csv_vm_problem(r, CSV_INVAL, "%s format: '%.40s': wanted vhd, vhdx, raw, qcow2 or lun", where,
			       disk->format);
	if (cache && strcmp(cache, "none") != 0)
		csv_vm_problem(r, CSV_INVAL, "%s cache: only none is safe for a migration", where);
	if (size && !has_format(disk, "raw"))
		csv_vm_problem(r, CSV_INVAL, "%s size: a %s disk knows its own", where, disk->format);
	disk->shared = shared && !strcmp(shared, "yes");
	if (shared && !disk->shared && strcmp(shared, "no") != 0)
		csv_vm_problem(r, CSV_INVAL, "%s shared: '%.60s' is not allowed here", where, shared);
	if (disk->shared && !shareable)
		csv_vm_problem(r, CSV_INVAL, "%s shared: only a raw disk or a fixed VHD can be shared", where);
	if (size && !csv_number(size, SECTOR, CSV_VHD_SIZE_MAX, &disk->top.limit))
		csv_vm_problem(r, CSV_INVAL, "%s size: '%.60s' is not a number from %u to %llu", where, size, SECTOR,
			       CSV_VHD_SIZE_MAX);
	if (disk->top.limit % SECTOR)
		csv_vm_problem(r, CSV_INVAL, "%s size: %s is no multiple of %u", where, size, SECTOR);
}

struct csv_vm_file *csv_vm_follow_key(struct csv_vm_resolver *r, struct csv_vm_origin from,
				      const struct csv_vmdef_section *section, const char *key,
				      struct csv_vm_reference to)
{
	struct csv_vm_file *none;

	to.name = csv_vmdef_value(section, key);
	if (to.name && *to.name) {
		to.where = csv_arena_printf(&r->arena, "%s %s", to.where, key);
		return csv_vm_follow(r, from, to);
	}
	csv_vm_problem(r, CSV_INVAL, "%s: %s is missing", to.where, key);
	none = csv_arena_alloc(&r->arena, sizeof(*none));
	*none = (struct csv_vm_file){ .role = to.role, .name = "", .path = "" };
	return none;
}

void csv_vm_resolve_disk(struct csv_vm_resolver *r, struct csv_vm_origin from, const struct csv_vmdef_section *section,
			 const char *where, struct csv_vm_disk *disk)
{
	const char *format = csv_vmdef_value(section, "format");
	struct csv_vm_reference to = { .access = R_OK | W_OK, .where = where };
	struct csv_vm_layer *top = &disk->top;

	*disk = (struct csv_vm_disk){ .section = section->name, .format = format ? format : "raw" };
	disk->io = csv_vmdef_value(section, "io") ?: "fuse";
	to.role = has_format(disk, "lun") ? CSV_VM_CLAIM : CSV_VM_IMAGE;
	top->file = csv_vm_follow_key(r, from, section, "path", to);
	top->stored = top->file->entry;
	top->is_qcow2 = has_format(disk, "qcow2");
	read_settings(r, section, where, disk);
	if (!top->file->may_open)
		CSV_ASSERT(r->err || r->flags & CSV_VM_NAMES_ONLY);
	else if (to.role == CSV_VM_CLAIM)
		resolve_lun(r, disk, where);
	else if (top->is_qcow2)
		resolve_qcow2(r, top, where);
	else if (resolve_view(r, top, where))
		CSV_ASSERT(top->is_container);
	else if (has_format(disk, "vhd") || has_format(disk, "vhdx"))
		use_container(r, top, csv_vm_require_container(r, top->stored, where), where);
	else
		resolve_raw(r, disk, where);
	if (!format && top->file->may_open && !top->is_container)
		check_default_format(r, disk, where);
	top->discards &= !disk->shared; /* A shared disk must keep all its blocks. */
	for (struct csv_vm_layer *layer = top; layer; layer = layer->backing) {
		layer->size = layer->limit ? layer->limit : layer->size;
		CSV_ASSERT(!(layer->is_container && (layer->is_qcow2 || layer->misnamed)));
		CSV_ASSERT(!layer->view || layer->container);
	}
}
