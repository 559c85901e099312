/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads and writes a child's record, and the entries for it on its parent and on the root. */
#include <stdio.h>
#include <stdlib.h>

#include "csv/ioctl.h"
#include "fs/meta/op.h"
#include "fs/meta/xattr.h"
#include "fs/relation/chain_file.h"
#include "fs/relation/relation.h"

#define NAME_SIZE 128

static bool starts_with(const char *name, const char *prefix)
{
	return !strncmp(name, prefix, strlen(prefix));
}

/* ---- the child's record ---- */

static enum csv_err read_record(struct csv_fs *fs, struct csv_buf *inode, struct relation *rel)
{
	struct csv_disk_relation d;
	size_t len;
	enum csv_err err = csv_xattr_look(fs, inode, CSV_RELATION_PARENT, &d, sizeof(d), &len);

	*rel = (struct relation){ 0 };
	if (err != CSV_OK)
		return err == CSV_RANGE ? CSV_NODATA : err;
	if (len != sizeof(d) || !chain_same_file(relation_ref_get(d.self), csv_inode_ref(inode)))
		return CSV_NODATA;
	*rel = (struct relation){ .parent = relation_ref_get(d.parent),
				  .paths = csv_le32_get(d.paths),
				  .waits = csv_le32_get(d.flags) & CSV_RELATION_WAITS,
				  .is_overlay = csv_le32_get(d.flags) & CSV_RELATION_OVERLAY };
	memcpy(&rel->id, d.id, sizeof(d.id));
	return CSV_OK;
}

/* The caller has fs->meta. */
static enum csv_err read_if_named(struct csv_fs *fs, struct csv_iref file, struct relation *rel)
{
	struct csv_buf *inode;
	enum csv_err err;

	*rel = (struct relation){ 0 };
	TRY(csv_inode_get(fs, file, &inode));
	err = csv_le32_get(csv_inode_of(inode)->nlink) ? read_record(fs, inode, rel) : CSV_STALE;
	csv_buf_put(fs, inode);
	return err;
}

enum csv_err relation_read(struct csv_freq *r, struct csv_iref file, struct relation *rel)
{
	enum csv_err err;

	csv_fs_lock_shared(&r->m->fs);
	err = read_if_named(&r->m->fs, file, rel);
	csv_fs_unlock(&r->m->fs);
	return err;
}

static enum csv_err get_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	return relation_read(r, r->ref, r->job.arg);
}

enum csv_err relation_get(struct csv_mount *m, struct csv_iref file, struct relation *rel)
{
	*rel = (struct relation){ 0 };
	return job_run(m, file, get_body, rel);
}

/* ---- changes ---- */

/* With a value of NULL it removes the attribute, and accepts an inode that is gone. */
static enum csv_err change(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_iref file, const char *name,
			   const void *value, size_t len)
{
	struct csv_buf *inode;
	enum csv_err err = csv_inode_get(ctx->fs, file, &inode);

	if (err != CSV_OK)
		return err == CSV_STALE && !value ? CSV_OK : err;
	/* An inode without a name may be half freed. */
	if (!csv_le32_get(csv_inode_of(inode)->nlink))
		err = value ? CSV_STALE : CSV_OK;
	else
		err = value ? csv_xattr_put(txn, ctx, inode, name, value, len) : csv_xattr_drop(txn, ctx, inode, name);
	csv_buf_put(ctx->fs, inode);
	return err;
}

enum csv_err relation_put(struct csv_freq *r, struct csv_iref file, const char *name, const void *value, size_t len)
{
	struct csv_txn *txn;

	TRY(csv_op_begin(&r->ctx, &txn));
	return csv_op_end(&r->ctx, txn, change(txn, &r->ctx, file, name, value, len), 1, &r->tid);
}

static const char *waiting_prefix(const struct csv_vhd_id *id, char name[NAME_SIZE])
{
	char text[CSV_VHD_ID_TEXT];

	snprintf(name, NAME_SIZE, CSV_RELATION_WAITING "%s%s", id ? csv_vhd_id_text(id, text) : "", id ? "." : "");
	return name;
}

static const char *entry_name(const char *prefix, struct csv_iref child, char name[NAME_SIZE])
{
	snprintf(name, NAME_SIZE, "%.80s" CSV_RELATION_REF, prefix, child.ino, child.gen);
	return name;
}

/* Adds the entries that a record implies, or with a value of NULL removes them. */
static enum csv_err change_entries(struct csv_txn *txn, struct csv_freq *r, const struct relation *rel,
				   const char *value)
{
	char prefix[NAME_SIZE], name[NAME_SIZE];

	if (rel->parent.ino)
		TRY(change(txn, &r->ctx, rel->parent, entry_name(CSV_RELATION_CHILD, r->ref, name), value, 0));
	if (!rel->waits)
		return CSV_OK;
	entry_name(waiting_prefix(&rel->id, prefix), r->ref, name);
	return change(txn, &r->ctx, relation_root(r->m), name, value, 0);
}

static enum csv_err hold_entries(struct csv_freq *r, const struct relation *rel, enum csv_mode mode)
{
	if (rel->parent.ino)
		TRY(freq_hold(r, CSV_RES_INODE, rel->parent.ino, mode));
	return rel->waits ? freq_hold(r, CSV_RES_INODE, r->m->fs.sb.root_inode, mode) : CSV_OK;
}

static bool same_relation(const struct relation *a, const struct relation *b)
{
	return chain_same_file(a->parent, b->parent) && !memcmp(&a->id, &b->id, sizeof(a->id)) &&
	       a->paths == b->paths && a->waits == b->waits && a->is_overlay == b->is_overlay;
}

static struct csv_disk_relation encode(struct csv_iref file, const struct relation *rel)
{
	struct csv_disk_relation d = { .self = relation_ref_of(file), .parent = relation_ref_of(rel->parent) };

	memcpy(d.id, &rel->id, sizeof(d.id));
	d.paths = csv_le32_of(rel->paths);
	d.flags = csv_le32_of((rel->waits ? CSV_RELATION_WAITS : 0) | (rel->is_overlay ? CSV_RELATION_OVERLAY : 0));
	return d;
}

/* AGAIN: another request of this node has changed the record since its locks were chosen. */
static enum csv_err replace(struct csv_txn *txn, struct csv_freq *r, const struct relation *old,
			    const struct relation *rel)
{
	struct csv_disk_relation d;
	struct relation now;
	enum csv_err err = read_if_named(&r->m->fs, r->ref, &now);

	if (err != CSV_OK && err != CSV_NODATA)
		return err;
	if (!same_relation(&now, old))
		return CSV_AGAIN;
	TRY(change_entries(txn, r, old, NULL));
	if (!rel)
		return change(txn, &r->ctx, r->ref, CSV_RELATION_PARENT, NULL, 0);
	d = encode(r->ref, rel);
	TRY(change_entries(txn, r, rel, ""));
	return change(txn, &r->ctx, r->ref, CSV_RELATION_PARENT, &d, sizeof(d));
}

static enum csv_err set_body(struct csv_freq *r)
{
	const struct relation *rel = r->job.arg;
	struct relation old;
	struct csv_txn *txn;
	enum csv_err err;

	TRY(freq_hold_inode(r, CSV_EX));
	err = relation_read(r, r->ref, &old);
	if (err != CSV_OK && err != CSV_NODATA)
		return err;
	TRY(hold_entries(r, &old, CSV_EX));
	if (rel)
		TRY(hold_entries(r, rel, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(csv_op_begin(&r->ctx, &txn));
	err = csv_op_end(&r->ctx, txn, replace(txn, r, &old, rel), 1, &r->tid);
	return err == CSV_AGAIN ? freq_pause(r) : err;
}

/* OK if the record and its entries are as they should be, and else NODATA. */
static enum csv_err compare_body(struct csv_freq *r)
{
	const struct relation *rel = r->job.arg;
	char prefix[NAME_SIZE], name[NAME_SIZE];
	struct relation old;
	enum csv_err err;
	size_t len;

	if (rel)
		TRY(hold_entries(r, rel, CSV_PR));
	TRY(freq_hold_inode(r, CSV_PR));
	err = relation_read(r, r->ref, &old);
	if (!rel)
		return err == CSV_NODATA ? CSV_OK : err == CSV_OK ? CSV_NODATA : err;
	if (err != CSV_OK || !same_relation(&old, rel))
		return err != CSV_OK ? err : CSV_NODATA;
	if (rel->parent.ino)
		TRY(csv_xattr_get(&r->ctx, rel->parent, entry_name(CSV_RELATION_CHILD, r->ref, name), NULL, 0, &len));
	entry_name(waiting_prefix(&rel->id, prefix), r->ref, name);
	return rel->waits ? csv_xattr_get(&r->ctx, relation_root(r->m), name, NULL, 0, &len) : CSV_OK;
}

/* Most calls change nothing, and must then take no lock from a running VM. */
enum csv_err relation_set(struct csv_mount *m, struct csv_iref file, const struct relation *rel)
{
	enum csv_err err = job_run(m, file, compare_body, (void *)(uintptr_t)rel);

	CSV_ASSERT(!rel || rel->parent.ino != file.ino);
	return err == CSV_NODATA ? job_run(m, file, set_body, (void *)(uintptr_t)rel) : err;
}

static enum csv_err inherit_body(struct csv_freq *r)
{
	struct csv_disk_relation d = encode(r->ref, r->job.arg);
	struct csv_buf *inode;
	struct csv_txn *txn;
	enum csv_err err;

	TRY(freq_hold_inode(r, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(csv_op_begin(&r->ctx, &txn));
	err = csv_inode_get(&r->m->fs, r->ref, &inode);
	if (err == CSV_OK) {
		err = csv_xattr_put(txn, &r->ctx, inode, CSV_RELATION_PARENT, &d, sizeof(d));
		csv_buf_put(&r->m->fs, inode);
	}
	return csv_op_end(&r->ctx, txn, err, 1, &r->tid);
}

/* The record waits, so a parent that the clone's header leads to comes first.  The entries come with its name. */
enum csv_err relation_inherit(struct csv_mount *m, struct csv_iref source, struct csv_iref clone)
{
	struct relation rel;
	enum csv_err err = relation_get(m, source, &rel);

	if (err != CSV_OK || !rel.parent.ino || rel.is_overlay)
		return err == CSV_NODATA || err == CSV_STALE ? CSV_OK : err;
	rel.waits = true;
	return job_run(m, clone, inherit_body, &rel);
}

static enum csv_err forget_body(struct csv_freq *r)
{
	const struct relation *rel = r->job.arg;
	struct csv_txn *txn;

	TRY(hold_entries(r, rel, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(csv_op_begin(&r->ctx, &txn));
	return csv_op_end(&r->ctx, txn, change_entries(txn, r, rel, NULL), 1, &r->tid);
}

enum csv_err relation_forget(struct csv_mount *m, struct csv_iref file, const struct relation *rel)
{
	return job_run(m, file, forget_body, (void *)(uintptr_t)rel);
}

/* ---- lists ---- */

struct entry {
	struct csv_iref owner, child;
	char name[NAME_SIZE];
};

struct entries {
	const char *prefix;
	struct entry *all;
	size_t count;
	bool short_of_memory;
};

static bool collect(void *arg, const char *name, size_t len)
{
	struct entries *e = arg;
	struct csv_iref child;
	struct entry *more;

	if (!starts_with(name, e->prefix) || len >= NAME_SIZE || !csv_relation_entry(name, &child.ino, &child.gen))
		return true;
	more = reallocarray(e->all, e->count + 1, sizeof(*more));
	e->short_of_memory = !more;
	if (!more)
		return false;
	e->all = more;
	more[e->count].child = child;
	memcpy(more[e->count++].name, name, len + 1);
	return true;
}

static enum csv_err list_body(struct csv_freq *r)
{
	struct entries *e = r->job.arg;

	TRY(freq_hold_inode(r, CSV_PR));
	e->count = 0;
	TRY(csv_xattr_list(&r->ctx, r->ref, collect, e));
	return e->short_of_memory ? CSV_NOMEM : CSV_OK;
}

/* OK if the child's record implies the entry, and else STALE.  The caller has fs->meta. */
static enum csv_err check_entry(struct csv_fs *fs, const struct entry *e)
{
	char prefix[NAME_SIZE];
	struct relation rel;
	enum csv_err err = read_if_named(fs, e->child, &rel);

	if (err != CSV_OK)
		return err == CSV_NODATA ? CSV_STALE : err;
	if (starts_with(e->name, CSV_RELATION_CHILD))
		return chain_same_file(rel.parent, e->owner) ? CSV_OK : CSV_STALE;
	return rel.waits && starts_with(e->name, waiting_prefix(&rel.id, prefix)) ? CSV_OK : CSV_STALE;
}

static enum csv_err check_body(struct csv_freq *r)
{
	enum csv_err err;

	TRY(freq_hold_inode(r, CSV_PR));
	csv_fs_lock_shared(&r->m->fs);
	err = check_entry(&r->m->fs, r->job.arg);
	csv_fs_unlock(&r->m->fs);
	return err;
}

static enum csv_err prune_body(struct csv_freq *r)
{
	const struct entry *e = r->job.arg;
	struct csv_txn *txn;
	enum csv_err err;

	TRY(freq_hold(r, CSV_RES_INODE, e->owner.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_hold_inode(r, CSV_PR));
	TRY(csv_op_begin(&r->ctx, &txn));
	err = check_entry(&r->m->fs, e);
	if (err == CSV_STALE)
		err = change(txn, &r->ctx, e->owner, e->name, NULL, 0);
	return csv_op_end(&r->ctx, txn, err, 1, &r->tid);
}

/* A child that cannot be read still counts, because it may be repaired. */
static enum csv_err list_entries(struct csv_mount *m, struct csv_iref owner, const char *prefix, bool prune,
				 struct relation_list *list)
{
	struct entries found = { .prefix = prefix };
	enum csv_err err = job_run(m, owner, list_body, &found);

	*list = (struct relation_list){ calloc(found.count + 1, sizeof(*list->refs)), 0 };
	if (!list->refs)
		err = CSV_NOMEM;
	for (size_t i = 0; err == CSV_OK && i < found.count; i++) {
		struct entry *e = &found.all[i];

		e->owner = owner;
		if (job_run(m, e->child, check_body, e) != CSV_STALE)
			list->refs[list->count++] = e->child;
		else if (prune)
			(void)job_run(m, e->child, prune_body, e);
	}
	free(found.all);
	return err;
}

static enum csv_err checkpoint_body(struct csv_freq *r)
{
	char *record = r->job.arg;
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_CHECKPOINT, record, 2 * CSV_NAME_MAX, &len);
}

/*
 * A checkpoint's delete exchanges the names of the merged file and its parent, and then removes the merged file.  Until
 * then, that file has the name which it records for its parent, and nothing needs it.
 */
static bool is_merged(struct csv_mount *m, struct csv_iref child, struct csv_iref folder)
{
	char record[2 * CSV_NAME_MAX + 1] = "";
	struct csv_attr named;

	return job_run(m, child, checkpoint_body, record) == CSV_OK && strrchr(record, '/') &&
	       relation_look_up(m, folder, strrchr(record, '/') + 1, &named) == CSV_OK &&
	       chain_same_file(named.ref, child);
}

/* A running QEMU can give an overlay another backing file without closing it. */
static bool has_left(struct csv_mount *m, struct csv_iref child, struct csv_iref parent)
{
	struct relation rel;
	enum csv_err err;

	if (relation_get(m, child, &rel) != CSV_OK || !rel.is_overlay ||
	    relation_update(m, child, RELATION_ARRIVED) != CSV_OK)
		return false;
	err = relation_get(m, child, &rel);
	return err == CSV_NODATA || (err == CSV_OK && !chain_same_file(rel.parent, parent));
}

enum csv_err relation_children(struct csv_mount *m, struct csv_iref parent, bool prune, struct relation_list *list)
{
	struct relation_place place;
	size_t kept = 0;

	TRY(list_entries(m, parent, CSV_RELATION_CHILD, prune, list));
	if (!list->count || relation_place(m, parent, &place) != CSV_OK)
		return CSV_OK;
	for (size_t i = 0; i < list->count; i++)
		if (!is_merged(m, list->refs[i], place.folder) && !(prune && has_left(m, list->refs[i], parent)))
			list->refs[kept++] = list->refs[i];
	list->count = kept;
	return CSV_OK;
}

enum csv_err relation_waiting(struct csv_mount *m, const struct csv_vhd_id *id, bool prune, struct relation_list *list)
{
	char prefix[NAME_SIZE];

	return list_entries(m, relation_root(m), waiting_prefix(id, prefix), prune, list);
}
