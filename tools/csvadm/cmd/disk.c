/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm disk register, list, unregister: pass-through disks, whole LUNs whose lease is a claim on a volume
 * (fs/lease/lun.h). */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <linux/fs.h>

#include "lib/base/try.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/volume/claims.h"
#include "tools/csvadm/volume/image.h"
#include "tools/csvadm/volume/onvolume.h"

#define CLOSE_MS 60000 /* at most, for the last close of a claim to reach the LUN */

struct args {
	const char *what; /* LUN or name */
	const char *volume, *name;
};

static enum csv_err parse(struct csv_call *c, struct args *a)
{
	a->volume = csv_value(c, "--volume");
	a->name = csv_value(c, "--name");
	if (!c->command->operands)
		return CSV_OK;
	a->what = c->argv[1];
	c->what = a->what;
	return a->volume ? CSV_OK : csv_missing(c, "--volume");
}

/* ---- list ---------------------------------------------------------------------------------------- */

static void add_device(json_t *o, const char *path)
{
	char device[256];
	ssize_t len = getxattr(path, CSV_XATTR_DEVICE, device, sizeof(device) - 1);
	uint64_t size = 0;
	int fd = -1;

	if (len > 0) {
		device[len] = 0;
		fd = open(device, O_RDONLY | O_CLOEXEC);
	}
	csv_out_str(o, "device", len > 0 ? device : NULL);
	if (fd >= 0 && !ioctl(fd, BLKGETSIZE64, &size))
		csv_out_u64(o, "size", size);
	else
		json_object_set_new(o, "size", json_null());
	if (fd >= 0)
		close(fd);
}

static json_t *describe(const struct csv_claim_file *f)
{
	json_t *o = json_object(), *image = json_object();
	struct csv_ioctl_image lease;

	csv_out_str(o, "name", f->name);
	csv_out_str(o, "path", f->path);
	csv_out_str(o, "lun", f->id);
	add_device(o, f->path);
	if (csv_image_ask(f->path, CSV_IMAGE_INFO, &lease, NULL) == CSV_OK)
		csv_image_json(image, &lease);
	json_object_set(o, "lease", json_object_get(image, "lease") ? json_object_get(image, "lease") : json_null());
	json_decref(image);
	return o;
}

static bool on_claim(void *arg, const struct csv_claim_file *f)
{
	json_array_append_new(arg, describe(f));
	return true;
}

static enum csv_err list_all(struct csv_call *c, json_t *disks)
{
	CSV_ANSWER(a);

	TRY(csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), &c->why));
	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m)
		if (*m->volume.mount)
			TRY(csv_claims_each(m->volume.mount, on_claim, disks, &c->why));
	return CSV_OK;
}

enum csv_err csv_cmd_disk_list(struct csv_call *c)
{
	json_t *disks = json_array();
	struct args a = { 0 };
	char dir[512];
	enum csv_err err = parse(c, &a);

	if (!err && a.volume) {
		err = csv_volume_place(c, a.volume, dir);
		if (!err)
			err = csv_claims_each(dir, on_claim, disks, &c->why);
	} else if (!err) {
		err = list_all(c, disks);
	}
	c->result = json_object();
	json_object_set_new(c->result, "disks", disks);
	if (err) {
		json_decref(c->result);
		c->result = NULL;
	}
	return err;
}

/* ---- register ------------------------------------------------------------------------------------ */

static enum csv_err name_of(struct csv_call *c, const struct args *a, const char *id, char name[CSV_CLAIM_NAME_SIZE])
{
	snprintf(name, CSV_CLAIM_NAME_SIZE, "%.*s", (int)strcspn(id, " "), id);
	if (a->name)
		snprintf(name, CSV_CLAIM_NAME_SIZE, "%s", a->name);
	if (a->name && csv_check_name(c, "disk", a->name, CSV_CLAIM_NAME_SIZE - 1))
		return CSV_USAGE;
	for (char *p = name; *p; p++) { /* iqn names have colons and commas */
		if (strchr(":,/", *p))
			*p = '_';
	}
	return CSV_OK;
}

enum csv_err csv_cmd_disk_register(struct csv_call *c)
{
	char dir[512], id[CSV_LUN_ID_SIZE], name[CSV_CLAIM_NAME_SIZE];
	struct csv_claim_file f;
	struct args a = { 0 };
	struct csv_bdev *dev;
	enum csv_err err = parse(c, &a);

	if (!err)
		err = csv_claim_lun(a.what, &dev, id, &c->why);
	if (err)
		return err;
	err = name_of(c, &a, id, name);
	if (!err)
		err = csv_volume_place(c, a.volume, dir);
	if (!err)
		err = csv_claim_try(dev, id, &c->why);
	if (!err)
		err = csv_claim_make(dir, name, id, &f, &c->why);
	csv_bdev_close(dev);
	if (!err)
		c->result = describe(&f);
	return err;
}

/* ---- unregister ---------------------------------------------------------------------------------- */

static enum csv_err in_use(struct csv_call *c, const char *path)
{
	struct csv_ioctl_image l;
	enum csv_err err = csv_image_ask(path, CSV_IMAGE_INFO, &l, &c->why);

	if (err)
		return err;
	if (l.lease_mode == CSV_LEASE_NONE)
		return csv_fail(&c->why, CSV_BUSY, "stop that process, which csvfs's log names",
				"a process on this node writes to the LUN directly");
	return csv_fail(&c->why, CSV_BUSY, "stop that VM", "VM %s on node %s is using the disk", l.lease_vm,
			l.lease_node);
}

/* The lease of a file that is being closed, by a descriptor that still has it. */
static enum csv_err wait_free(struct csv_call *c, int fd)
{
	struct csv_ioctl_image l = { .lease_mode = CSV_LEASE_EXCLUSIVE };
	enum csv_err err = CSV_OK;

	for (int ms = 0; !err && l.lease_mode != CSV_LEASE_NONE; ms += 20) {
		err = csv_image_look(fd, &l, &c->why);
		if (!err && ms > CLOSE_MS)
			return csv_fail(&c->why, CSV_BUSY, "remove the key with sg_persist --out --clear",
					"the claim is removed, but csvfs's reservation key is still on the LUN");
		if (!err && l.lease_mode != CSV_LEASE_NONE)
			usleep(20000);
	}
	return err;
}

static enum csv_err remove_claim(struct csv_call *c, const char *path)
{
	if (unlink(path))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s: %s", path, strerror(errno));
	return CSV_OK;
}

/*
 * csvfs takes the LUN, as for a VM, which removes what earlier holders have left there; and gives it up when it closes
 * a claim that is no more.  The lease is free when that is done.
 */
static enum csv_err give_up(struct csv_call *c, const char *path)
{
	int fd = open(path, O_RDWR | O_CLOEXEC), look;
	enum csv_err err;

	if (fd < 0 && errno == EBUSY)
		return in_use(c, path);
	if (fd < 0 && errno == ERANGE)
		return remove_claim(c, path); /* taken so often that no key is left to take it with */
	if (fd < 0)
		return csv_fail(
		    &c->why, csv_err_from_errno(errno),
		    "run the command on a node that sees the LUN, or delete the claim file if the LUN no longer exists",
		    "csvfs cannot reserve the LUN (see its log): %s", strerror(errno));
	look = open(path, O_RDONLY | O_CLOEXEC);
	err = remove_claim(c, path);
	close(fd);
	if (!err && look >= 0)
		err = wait_free(c, look);
	if (look >= 0)
		close(look);
	return err;
}

enum csv_err csv_cmd_disk_unregister(struct csv_call *c)
{
	struct csv_claim_file f;
	struct args a = { 0 };
	char dir[512];
	enum csv_err err = parse(c, &a);

	if (!err)
		err = csv_volume_place(c, a.volume, dir);
	if (!err)
		err = csv_claim_find(dir, a.what, &f, &c->why);
	if (!err)
		err = give_up(c, f.path);
	if (err)
		return err;
	c->result = json_object();
	csv_out_str(c->result, "name", f.name);
	csv_out_str(c->result, "path", f.path);
	csv_out_str(c->result, "lun", f.id);
	return CSV_OK;
}
