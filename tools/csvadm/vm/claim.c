/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * No lock covers all volumes.  So a command 1. locks a file in the new VM's folder, 2. looks for such locks on all
 * volumes, 3. looks for a definition, and 4. names its definition before it unlocks.  Of two commands, at least one
 * sees the other.  vm/manage/folder.py does the same with a file of its own, which also says that the folder may be
 * removed.  That is not so for vm create, whose folder may hold the administrator's disks.
 */
#include "tools/csvadm/vm/claim.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/inventory.h"

#define CREATING ".creating"
#define UNFINISHED ".unfinished"

static int open_lock(const char *dir, const char *file, int flags)
{
	char path[PATH_MAX + NAME_MAX];

	snprintf(path, sizeof(path), "%s/%s", dir, file);
	return open(path, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
}

/* Only root's files count. */
static bool is_locked(const char *dir, const char *file, const struct stat *own)
{
	int fd = open_lock(dir, file, O_RDONLY);
	struct stat st;
	bool locked;

	if (fd < 0)
		return false;
	locked = !fstat(fd, &st) && !st.st_uid && (st.st_dev != own->st_dev || st.st_ino != own->st_ino) &&
		 flock(fd, LOCK_SH | LOCK_NB);
	flock(fd, LOCK_UN);
	close(fd);
	return locked;
}

static enum csv_err fail_taken(struct csv_call *c, const char *dir)
{
	return csv_fail(&c->why, CSV_BUSY, "choose another name", "another command is making %.200s", dir);
}

static enum csv_err refuse_rivals(struct csv_call *c, const char *name, const struct stat *own)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read_volumes(c, &inv);
	const json_t *move;
	char dir[PATH_MAX];

	for (size_t i = 0; !err && i < json_array_size(inv.volumes); i++) {
		snprintf(dir, sizeof(dir), "%s/" CSV_VM_DIRECTORY "/%s",
			 csv_json_text(json_array_get(inv.volumes, i), "dir"), name);
		if (is_locked(dir, CREATING, own) || is_locked(dir, UNFINISHED, own))
			err = fail_taken(c, dir);
	}
	/* Such a VM may have no definition at present. */
	if (!err && (move = csv_inventory_find_move(&inv, name)))
		err =
		    csv_fail(&c->why, CSV_BUSY, "run csvadm vm move again, or choose another name",
			     "a move to %s/" CSV_VM_DIRECTORY "/%s is not finished", csv_json_text(move, "dir"), name);
	csv_inventory_free(&inv);
	return err;
}

enum csv_err csv_vm_claim(struct csv_call *c, const char *dir, const char *name, int *lock)
{
	struct stat st;

	*lock = open_lock(dir, CREATING, O_RDONLY | O_CREAT);
	if (*lock < 0)
		return csv_fail(&c->why, csv_err_from_errno(errno), errno == ENOSPC ? "free some space" : "",
				"cannot create a file in %.200s: %m", dir);
	if (!flock(*lock, LOCK_EX | LOCK_NB) && !fstat(*lock, &st) && st.st_nlink)
		return refuse_rivals(c, name, &st);
	close(*lock);
	*lock = -1;
	return fail_taken(c, dir);
}

void csv_vm_unclaim(const char *dir, int lock)
{
	char path[PATH_MAX + NAME_MAX];

	if (lock < 0)
		return;
	snprintf(path, sizeof(path), "%s/" CREATING, dir);
	unlink(path);
	close(lock);
}
