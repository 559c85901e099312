/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/image/immutable.h"

#include <string.h>

#include "csv/relation.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/meta/xattr.h"
#include "csv/ioctl.h"

#define NO_SIZE "-1" /* no file has it, so a revert refuses the checkpoint */

enum csv_err immutable_check(struct csv_freq *r, struct csv_iref file)
{
	struct csv_disk_ref self;
	size_t len;

	if (csv_xattr_get(&r->ctx, file, CSV_XATTR_IMMUTABLE, &self, sizeof(self), &len) != CSV_OK ||
	    len != sizeof(self))
		return CSV_OK;
	return csv_le64_get(self.ino) == file.ino && (!file.gen || csv_le32_get(self.gen) == file.gen) ? CSV_PERM
												       : CSV_OK;
}

bool immutable_is_checkpoint(struct csv_freq *r)
{
	size_t len;

	return r->attr.size && !(r->attr.mode & (S_IWUSR | S_IWGRP | S_IWOTH)) &&
	       csv_xattr_get(&r->ctx, r->attr.ref, CSV_XATTR_SNAPSHOT, NULL, 0, &len) == CSV_OK;
}

bool immutable_is_whole_checkpoint(struct csv_freq *r)
{
	char size[sizeof(NO_SIZE)] = "";
	size_t len;

	if (!r->attr.size || csv_xattr_get(&r->ctx, r->attr.ref, CSV_XATTR_SNAPSHOT, NULL, 0, &len) != CSV_OK)
		return false;
	return csv_xattr_get(&r->ctx, r->attr.ref, CSV_XATTR_SNAPSHOT_SIZE, size, sizeof(size) - 1, &len) != CSV_OK ||
	       strcmp(size, NO_SIZE) != 0;
}

enum csv_err immutable_void_checkpoint(struct csv_freq *r)
{
	TRY(csv_xattr_set(&r->ctx, r->ref, CSV_XATTR_SNAPSHOT_SIZE, NO_SIZE, strlen(NO_SIZE), 0, &r->tid));
	return csv_journal_sync_res(&r->m->fs, csv_res(CSV_RES_INODE, r->ref.ino));
}

enum csv_err immutable_set(struct csv_freq *r, bool immutable)
{
	struct csv_disk_ref self;
	struct csv_lease l;

	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (immutable == (immutable_check(r, r->ref) == CSV_PERM))
		return CSV_OK;
	if (!immutable)
		return csv_xattr_remove(&r->ctx, r->ref, CSV_XATTR_IMMUTABLE, &r->tid);
	if (!S_ISREG(r->attr.mode))
		return CSV_NOTSUP;
	if (r->attr.lease)
		TRY(image_lease_now(r, &l));
	if (r->attr.lease && csv_lease_alive(r->m->leases, &l))
		return r->pauses < FREQ_PAUSES_RELEASE ? freq_pause(r) : CSV_BUSY;
	self = (struct csv_disk_ref){ .ino = csv_le64_of(r->attr.ref.ino), .gen = csv_le32_of(r->attr.ref.gen) };
	return csv_xattr_set(&r->ctx, r->ref, CSV_XATTR_IMMUTABLE, &self, sizeof(self), 0, &r->tid);
}
