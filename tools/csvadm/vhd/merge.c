/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vhd merge. Every disk that is left reads the same after each step, except the parent by itself:
 *
 * 1. Lock the disk, its parent and its own children. Refuse if the parent has another child.
 * 2. Write the disk's data into the parent. The disk still covers each sector that changes there.
 * 3. Make the disk's children point to the parent, which now reads like the disk.
 * 4. Remove the disk.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/ioctl.h"
#include "csv/merged.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vhd/describe.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vhd/hold.h"
#include "tools/csvadm/vhd/meter.h"
#include "tools/csvadm/vhd/recipe.h"

struct merge {
	struct csv_call *c;
	struct csv_chain chain;
	char parent_path[PATH_MAX];
	int folder;				      /* of the disk, or -1 */
	char inside[PATH_MAX];			      /* the disk's name through `folder` */
	struct csv_vhd_file *disk_file, *parent_file; /* keep both locked after the chain is closed */
	struct csv_chain *children;
	size_t nchildren;
};

static enum csv_err open_children(struct merge *m)
{
	json_t *paths;
	enum csv_err err = csv_children_find(m->c, &m->chain, 0, &paths);

	m->children = calloc(json_array_size(paths) + 1, sizeof(*m->children));
	if (!m->children)
		err = CSV_NOMEM;
	while (!err && m->nchildren < json_array_size(paths)) {
		const char *path = json_string_value(json_array_get(paths, m->nchildren));
		struct csv_why why;

		csv_why_init(&why);
		err = csv_chain_open_container(&m->children[m->nchildren++], path, CSV_CHAIN_WRITE | CSV_CHAIN_ALONE,
					       &why);
		if (err)
			csv_chain_fail(&m->c->why, err, "change its child", path, &why);
	}
	json_decref(paths);
	return err;
}

/* A merge would overwrite the checkpoint's file, or remove it. */
static enum csv_err refuse_checkpoint(struct merge *m, const struct csv_chain *child, const char *parent_path)
{
	char record[400] = "";
	const char *file;

	if (fgetxattr(csv_vhd_file_fd(child->top.file), CSV_XATTR_CHECKPOINT, record, sizeof(record) - 1) < 0)
		return CSV_OK;
	file = strrchr(record, '/');
	if (!file || strcmp(file, strrchr(parent_path, '/')) != 0)
		return CSV_OK;
	return csv_fail(&m->c->why, CSV_BUSY, "use csvadm vm checkpoint delete", "%.200s is a checkpoint of a VM",
			file + 1);
}

static enum csv_err prepare(struct merge *m)
{
	struct csv_why *why = &m->c->why;
	struct csv_vhd_info parent;
	enum csv_err err = csv_chain_open_container(&m->chain, m->c->what, CSV_CHAIN_MERGE, why);

	if (err)
		return err;
	if (m->chain.top.type != CSV_VHD_DIFFERENCING)
		return csv_fail(why, CSV_INVAL, "give the differencing disk", "a %s disk has no parent",
				csv_vhd_type_name(m->chain.top.type));
	err = csv_hold_folder(m->chain.path, &m->folder, m->inside, why);
	if (!err)
		err = csv_vhd_info(m->chain.disk, 1, &parent, why);
	if (err)
		return err;
	if (!realpath(parent.path, m->parent_path))
		return csv_fail(why, csv_err_from_errno(errno), "", "%s: %s", parent.path, strerror(errno));
	/* csvfs would remove the result together with its last child. */
	if (csv_chain_is_kept(m->parent_path))
		return csv_fail(why, CSV_BUSY, "give the parent a name again with mv, or use csvadm vhd convert",
				"its parent has been removed, and is kept as %s", m->parent_path);
	err = csv_chain_dup(m->chain.top.file, &m->disk_file, why);
	if (!err)
		err = csv_chain_dup(parent.file, &m->parent_file, why);
	if (!err)
		err = refuse_checkpoint(m, &m->chain, m->parent_path);
	if (!err)
		err = csv_chain_verify(&m->chain, why);
	if (!err)
		err = csv_children_refuse(m->c, &m->chain, 1);
	if (!err)
		err = open_children(m);
	for (size_t i = 0; !err && i < m->nchildren; i++)
		err = refuse_checkpoint(m, &m->children[i], m->chain.path);
	return err;
}

struct position {
	struct csv_meter meter; /* first, because the engine passes it to note_position() */
	struct csv_merged merge;
	int child;
};

static void note_position(void *arg, uint64_t done)
{
	const struct position *p = arg;
	char text[CSV_MERGED_SIZE];

	fsetxattr(p->child, CSV_XATTR_MERGED, text, csv_merged_write(text, p->merge, done), 0);
}

/* Only a volume can tell whether the child has been written since an earlier merge. */
static void resume(struct merge *m, struct position *p)
{
	char text[CSV_MERGED_SIZE] = "";
	struct csv_ioctl_image image;

	p->child = csv_vhd_file_fd(m->disk_file);
	if (csv_image_look(p->child, &image, NULL) || !image.image)
		return;
	p->merge = (struct csv_merged){ m->disk_file->inode, m->parent_file->inode, image.lease_epoch };
	p->meter.progress.reached = note_position;
	if (fgetxattr(p->child, CSV_XATTR_MERGED, text, sizeof(text) - 1) > 0)
		p->meter.progress.from = csv_merged_read(text, p->merge);
}

/* A filesystem without attributes, and a mount of release 0.2.0, keep no such records. */
static enum csv_err announce(struct merge *m)
{
	int parent = csv_vhd_file_fd(m->parent_file);

	if (!csv_guard_on_volume(parent)) {
		fsetxattr(parent, CSV_XATTR_MERGING, "", 0, 0);
		return CSV_OK;
	}
	if ((!ioctl(parent, CSV_IOC_CHAIN, &(uint32_t){ CSV_CHAIN_CHANGE }) || errno == ENOTTY || errno == EINVAL) &&
	    !fsetxattr(parent, CSV_XATTR_MERGING, "", 0, 0))
		return CSV_OK;
	if (errno == EBUSY)
		return csv_fail(&m->c->why, CSV_BUSY, "csvadm vhd info lists the parent's children",
				"changing the parent would ruin a qcow2 image that depends on it");
	return csv_fail(&m->c->why, csv_err_from_errno(errno), "", "cannot mark the parent: %s", strerror(errno));
}

static enum csv_err copy_down(struct merge *m)
{
	struct csv_why *why = &m->c->why;
	struct position position;
	enum csv_err err;

	csv_meter_begin(&position.meter, "merging");
	resume(m, &position);
	err = csv_vhd_merge(m->chain.disk, &position.meter.progress, why);
	if (!err)
		fremovexattr(csv_vhd_file_fd(m->parent_file), CSV_XATTR_MERGING);
	err = csv_meter_end(csv_chain_close(&m->chain, err, why), "the disk still reads as before", why);
	if (err == CSV_INTR || err == CSV_NOSPC)
		snprintf(why->hint, sizeof(why->hint), "%srun the merge again before you use the parent by itself",
			 err == CSV_NOSPC ? "free some space, and " : "");
	return err;
}

static enum csv_err move_children(struct merge *m)
{
	struct csv_chain parent;
	enum csv_err err =
	    csv_chain_open_file(&parent, m->parent_path, m->parent_file, m->chain.top.format, 0, &m->c->why);

	for (struct csv_chain *child = m->children; !err && child < m->children + m->nchildren; child++) {
		char relative[PATH_MAX];
		struct csv_why why;

		csv_why_init(&why);
		err = csv_recipe_relative(child->path, &parent, relative, &why);
		if (!err)
			err = csv_vhd_set_parent(child->disk, parent.disk, relative, parent.path, true, &why);
		if (!err && csv_guard_on_volume(csv_vhd_file_fd(child->top.file)))
			csv_children_relink(csv_vhd_file_fd(child->top.file));
		err = csv_chain_close(child, err, &why);
		if (err)
			csv_chain_fail(&m->c->why, err, "change its child", child->path, &why);
	}
	return csv_chain_close(&parent, err, &m->c->why);
}

static enum csv_err remove_disk(struct merge *m)
{
	if (!unlink(m->inside))
		return csv_draft_sync_name(m->inside, &m->c->why);
	if (errno == ENOENT) /* csvfs itself removes a kept parent when its last child has moved. */
		return CSV_OK;
	return csv_fail(&m->c->why, csv_err_from_errno(errno), "remove it yourself",
			"the disk is merged, but cannot be removed: %s", strerror(errno));
}

static void release(struct merge *m)
{
	csv_chain_close(&m->chain, CSV_OK, NULL);
	for (size_t i = 0; i < m->nchildren; i++)
		csv_chain_close(&m->children[i], CSV_OK, NULL);
	free(m->children);
	if (m->folder >= 0)
		close(m->folder);
	if (m->disk_file)
		m->disk_file->ops->close(m->disk_file);
	if (m->parent_file)
		m->parent_file->ops->close(m->parent_file);
}

enum csv_err csv_cmd_vhd_merge(struct csv_call *c)
{
	struct merge m = { .c = c, .folder = -1 };
	enum csv_err err;

	c->what = c->argv[1];
	err = prepare(&m);
	if (!err)
		err = announce(&m);
	if (!err)
		err = copy_down(&m);
	if (!err)
		err = move_children(&m);
	if (!err)
		err = remove_disk(&m);
	release(&m);
	if (!err)
		err = csv_describe_disk(c, m.parent_path, m.chain.top.format);
	if (!err)
		csv_out_str(c->result, "removed", m.chain.path);
	return err;
}
