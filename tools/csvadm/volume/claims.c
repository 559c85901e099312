/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/claims.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fs/disk/super.h"
#include "lib/base/env.h"
#include "lib/text/json.h"
#include "tools/csvadm/volume/image.h"

/* ---- finding ------------------------------------------------------------------------------------- */

/* False: no claim. */
static bool read_claim(const char *dir, const char *file, struct csv_claim_file *f)
{
	size_t len = strlen(file), suffix = strlen(CSV_CLAIM_SUFFIX);
	ssize_t n;

	if (len <= suffix || len - suffix >= sizeof(f->name) || strcmp(file + len - suffix, CSV_CLAIM_SUFFIX) != 0)
		return false;
	snprintf(f->name, sizeof(f->name), "%.*s", (int)(len - suffix), file);
	snprintf(f->path, sizeof(f->path), "%s/%s", dir, file);
	n = lgetxattr(f->path, CSV_XATTR_LUN, f->id, sizeof(f->id) - 1);
	if (n <= 0)
		return false;
	f->id[n] = 0;
	return true;
}

enum csv_err csv_claims_each(const char *dir, csv_claims_fn fn, void *arg, struct csv_why *why)
{
	struct csv_claim_file f;
	DIR *d = opendir(dir);
	struct dirent *e;
	bool more = true;

	if (!d)
		return csv_fail(why, csv_err_from_errno(errno), "", "%s: %s", dir, strerror(errno));
	while (more && (e = readdir(d)))
		more = !read_claim(dir, e->d_name, &f) || fn(arg, &f);
	closedir(d);
	return CSV_OK;
}

enum csv_err csv_claim_find(const char *dir, const char *name, struct csv_claim_file *f, struct csv_why *why)
{
	char file[CSV_CLAIM_NAME_SIZE + sizeof(CSV_CLAIM_SUFFIX)];

	if (!strchr(name, '/') && strlen(name) < CSV_CLAIM_NAME_SIZE) {
		snprintf(file, sizeof(file), "%s", name);
		if (read_claim(dir, file, f))
			return CSV_OK;
		snprintf(file, sizeof(file), "%s" CSV_CLAIM_SUFFIX, name);
		if (read_claim(dir, file, f))
			return CSV_OK;
	}
	return csv_fail(why, CSV_NOENT, "see csvadm disk list", "no disk with this name is registered");
}

json_t *csv_claims_luns(const json_t *handles, const json_t *volumes)
{
	json_t *luns = json_array(), *seen = json_object(); /* a claim may be open more than once */
	const json_t *h;
	size_t i;

	json_array_foreach(handles, i, h)
	{
		char path[1024], id[CSV_LUN_ID_SIZE];
		ssize_t n;

		snprintf(path, sizeof(path), "%s/%s",
			 csv_json_text(csv_json_find(volumes, "name", csv_json_text(h, "volume")), "mount"),
			 csv_json_text(h, "path"));
		n = lgetxattr(path, CSV_XATTR_LUN, id, sizeof(id) - 1);
		if (n > 0 && !json_object_get(seen, path))
			json_array_append_new(luns, json_stringn(id, (size_t)n));
		json_object_set_new_nocheck(seen, path, json_true());
	}
	json_decref(seen);
	return luns;
}

/* ---- the LUN ------------------------------------------------------------------------------------- */

static enum csv_err refuse_volume(struct csv_bdev *dev, struct csv_why *why)
{
	struct csv_super sb;
	enum csv_err err = csv_super_read(dev, &sb, NULL);

	if (err == CSV_NOTCSV)
		return CSV_OK;
	if (err == CSV_IO || err == CSV_UNREACH)
		return csv_fail(why, err, "", "the LUN cannot be read: %s", csv_err_text(err));
	return csv_fail(why, CSV_FOREIGN, "a VM would overwrite it; if it is not needed any more, wipe the LUN",
			err ? "the LUN holds a damaged or unknown csvfs volume%s" : "the LUN holds csvfs volume %s",
			err ? "" : sb.name);
}

/* Other nodes, and this one later, find the LUN by its name: it has to lead here. */
static enum csv_err refuse_other_device(const char *lun, const char *id, struct csv_why *why)
{
	struct stat given, found;
	char path[PATH_MAX];
	enum csv_err err = csv_lun_find("/sys", id, path, why);

	if (err)
		return err;
	if (stat(lun, &given) || stat(path, &found) || given.st_rdev != found.st_rdev)
		return csv_fail(why, CSV_NOTSUP, "use that device", "the device of this LUN is %.100s", path);
	return CSV_OK;
}

enum csv_err csv_claim_lun(const char *lun, struct csv_bdev **dev, char id[CSV_LUN_ID_SIZE], struct csv_why *why)
{
	struct stat st;
	enum csv_err err;

	if (!strncmp(lun, "iscsi://", 8))
		return csv_fail(
		    why, CSV_USAGE, "log in to it with iscsiadm and give its device",
		    "a pass-through disk must be a block device, so that csvfs and QEMU share one iSCSI session");
	if (stat(lun, &st))
		return csv_fail(why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	if (!S_ISBLK(st.st_mode))
		return csv_fail(why, CSV_USAGE, "give a device under /dev", "this is not a block device");
	err = csv_bdev_open(lun, CSV_BDEV_EXCLUSIVE, dev, why);
	if (err)
		return err;
	if (!(*dev)->ops->pr_status)
		err = csv_fail(why, CSV_NOTSUP, "use a whole SAN disk, and test it with csvadm lun check",
			       "the device does not support reservations, so other nodes could write to it");
	if (!err)
		err = csv_lun_unused(lun, why);
	if (!err)
		err = refuse_volume(*dev, why);
	if (!err)
		err = csv_lun_identify(*dev, id, why);
	if (!err)
		err = refuse_other_device(lun, id, why);
	if (err)
		csv_bdev_close(*dev);
	return err;
}

enum csv_err csv_claim_try(struct csv_bdev *dev, const char *id, struct csv_why *why)
{
	struct csv_env *env = csv_env_system();
	uint32_t nobody;
	sigset_t set, old;
	enum csv_err err;
	uint64_t key;

	env->random(env, &nobody, sizeof(nobody));
	key = csv_lun_key(nobody, 0, csv_lun_has_one_path("/sys", id));
	sigfillset(&set); /* the key must not stay */
	sigprocmask(SIG_BLOCK, &set, &old);
	err = csv_lun_take(dev, key, why);
	if (!err)
		err = csv_lun_release(dev, key, why);
	sigprocmask(SIG_SETMASK, &old, NULL);
	return err;
}

/* ---- the claim ----------------------------------------------------------------------------------- */

struct same {
	const char *id;
	const char *but; /* path */
	char name[CSV_CLAIM_NAME_SIZE];
};

static bool is_other(void *arg, const struct csv_claim_file *f)
{
	struct same *s = arg;

	if (strcmp(f->id, s->id) != 0 || !strcmp(f->path, s->but))
		return true;
	snprintf(s->name, sizeof(s->name), "%s", f->name);
	return false;
}

static enum csv_err refuse_twice(const char *dir, const struct csv_claim_file *f, struct csv_why *why)
{
	struct same s = { .id = f->id, .but = f->path };
	enum csv_err err = csv_claims_each(dir, is_other, &s, why);

	if (!err && *s.name)
		err = csv_fail(why, CSV_EXIST, "", "this LUN is registered on the volume already, as %s", s.name);
	return err;
}

/* Under a name that nobody looks at, until it is an image that stands for the LUN. */
static enum csv_err make_hidden(const char *path, const char *id, struct csv_why *why)
{
	struct csv_ioctl_image image;
	enum csv_err err;

	if (mknod(path, S_IFREG | 0600, 0) || lsetxattr(path, CSV_XATTR_LUN, id, strlen(id), 0) ||
	    (csv_lun_has_one_path("/sys", id) && lsetxattr(path, CSV_XATTR_LUN_PATHS, "1", 1, 0)))
		err = csv_fail(why, csv_err_from_errno(errno), "", "%s: %s", path, strerror(errno));
	else
		err = csv_image_ask(path, CSV_IMAGE_MARK, &image, why);
	return err;
}

enum csv_err csv_claim_make(const char *dir, const char *name, const char *id, struct csv_claim_file *f,
			    struct csv_why *why)
{
	char hidden[sizeof(f->path)];
	enum csv_err err;

	snprintf(f->name, sizeof(f->name), "%s", name);
	snprintf(f->id, sizeof(f->id), "%s", id);
	snprintf(f->path, sizeof(f->path), "%s/%s" CSV_CLAIM_SUFFIX, dir, name);
	snprintf(hidden, sizeof(hidden), "%s/.%s.%d", dir, name, (int)getpid());
	err = refuse_twice(dir, f, why);
	if (err)
		return err;
	err = make_hidden(hidden, id, why);
	if (!err && renameat2(AT_FDCWD, hidden, AT_FDCWD, f->path, RENAME_NOREPLACE))
		err = csv_fail(why, csv_err_from_errno(errno), errno == EEXIST ? "choose another --name" : "", "%s: %s",
			       f->path, strerror(errno));
	if (err) {
		unlink(hidden);
		return err;
	}
	/* Another node may have done the same at the same time: then at least one of us sees the other. */
	err = refuse_twice(dir, f, why);
	if (err)
		unlink(f->path);
	return err;
}
