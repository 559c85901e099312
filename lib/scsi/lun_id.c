/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a LUN is called, and which device of this node it is. */
#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/scsi/lu.h"
#include "lib/scsi/lun.h"
#include "lib/scsi/scsi.h"

#define SERIAL_PAGE 0x80
#define NAME_PAGE 0x83
#define PAGE_MAX 255u

/* Behind the name in `id`; SPC-4 7.8.14: text, spaces if there is none. */
static void add_serial(const uint8_t *page, size_t len, char id[CSV_LUN_ID_SIZE])
{
	size_t end = len < 4 || page[1] != SERIAL_PAGE ? 0 : 4 + (size_t)page[3], from = 4, at = strlen(id);

	if (end > len)
		end = len;
	while (end > from && !isgraph(page[end - 1]))
		end--;
	while (from < end && !isgraph(page[from]))
		from++;
	if (from < end)
		id[at++] = ' ';
	while (from < end && at + 1 < CSV_LUN_ID_SIZE) {
		id[at++] = isgraph(page[from]) ? (char)page[from] : '_';
		from++;
	}
	id[at] = 0;
}

/* *len is 0 if the LUN has no such page.  A peripheral qualifier says that no LUN has this number (SPC-4 6.6.2). */
static enum csv_err read_page(struct csv_scsi_port *port, uint8_t code, uint8_t page[PAGE_MAX], size_t *len)
{
	struct csv_scsi_cmd cmd = {
		.cdb = { 0x12, 1, code, 0, PAGE_MAX }, .cdb_len = 6, .data = page, .len = PAGE_MAX
	};
	enum csv_err err = csv_scsi_err(csv_scsi_run(port, &cmd));

	*len = err != CSV_OK ? 0 : cmd.moved < PAGE_MAX ? cmd.moved : PAGE_MAX;
	if (code == NAME_PAGE && *len && page[0] >> 5)
		return CSV_UNREACH;
	return err == CSV_NOTSUP ? CSV_OK : err == CSV_CONFLICT ? CSV_IO : err;
}

enum csv_err csv_lun_ask_id(struct csv_scsi_port *port, char id[CSV_LUN_ID_SIZE])
{
	uint8_t page[PAGE_MAX] = { 0 };
	size_t len;

	*id = 0;
	TRY(read_page(port, NAME_PAGE, page, &len));
	csv_lu_parse(page, len, id);
	TRY(read_page(port, SERIAL_PAGE, page, &len));
	add_serial(page, len, id);
	return CSV_OK;
}

enum csv_err csv_lun_check_id(struct csv_scsi_port *port, const char *id)
{
	char found[CSV_LUN_ID_SIZE];

	if (!*id)
		return CSV_OK;
	TRY(csv_lun_ask_id(port, found));
	return strcmp(found, id) ? CSV_IDENTITY : CSV_OK;
}

bool csv_lun_has_local_name(const char *id)
{
	return !strncmp(id, "naa.3", 5);
}

enum csv_err csv_lun_check_serial(struct csv_scsi_port *port, const char *id)
{
	char found[CSV_LUN_ID_SIZE];
	uint8_t page[PAGE_MAX] = { 0 };
	size_t len;

	snprintf(found, sizeof(found), "%.*s", (int)strcspn(id, " "), id);
	TRY(read_page(port, SERIAL_PAGE, page, &len));
	add_serial(page, len, found);
	/* Only the other page tells whether any LUN has this number. */
	return *id && strcmp(found, id) ? csv_lun_check_id(port, id) ?: CSV_IDENTITY : CSV_OK;
}

enum csv_err csv_lun_check_name(struct csv_scsi_port *port, const char *id)
{
	char name[CSV_LUN_ID_SIZE] = "";
	uint8_t page[PAGE_MAX] = { 0 };
	size_t len;

	if (!*id || *id == ' ')
		return csv_lun_check_id(port, id);
	TRY(read_page(port, NAME_PAGE, page, &len));
	csv_lu_parse(page, len, name);
	len = strlen(name);
	return !strncmp(name, id, len) && (!id[len] || id[len] == ' ') ? CSV_OK : CSV_IDENTITY;
}

enum csv_err csv_lun_identify(struct csv_bdev *dev, char id[CSV_LUN_ID_SIZE], struct csv_why *why)
{
	struct csv_scsi_port port = csv_scsi_port_of(dev);
	enum csv_err err = CSV_OK;

	*id = 0;
	if (dev->ops->scsi)
		err = csv_lun_ask_id(&port, id);
	if (err)
		return csv_fail(why, err, "", "it does not say which LUN it is: %s", csv_err_text(err));
	if (!*id || *id == ' ')
		return csv_fail(why, CSV_NOTSUP, "", "it has no world-wide name by which other nodes could find it");
	return CSV_OK;
}

/* ---- what the kernel knows ------------------------------------------------------------------------- */

static size_t read_file(const char *path, void *buf, size_t size)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = fd < 0 ? -1 : read(fd, buf, size);

	if (fd >= 0)
		close(fd);
	return n < 0 ? 0 : (size_t)n;
}

/* Empty: the kernel knows no name of it. */
static void name_of(const char *sys, const char *disk, char id[CSV_LUN_ID_SIZE])
{
	char path[PATH_MAX];
	uint8_t page[PAGE_MAX];

	snprintf(path, sizeof(path), "%s/block/%s/device/vpd_pg83", sys, disk);
	csv_lu_parse(page, read_file(path, page, sizeof(page)), id);
	if (!*id)
		return;
	snprintf(path, sizeof(path), "%s/block/%s/device/vpd_pg80", sys, disk);
	add_serial(page, read_file(path, page, sizeof(page)), id);
}

void csv_lun_each(const char *sys, csv_lun_fn fn, void *arg)
{
	char id[CSV_LUN_ID_SIZE];

	csv_dir_each(e, "%s/block", sys) {
		if (strncmp(e.name, "sd", 2) != 0)
			continue;
		name_of(sys, e.name, id);
		if (*id)
			fn(arg, e.name, id);
	}
}

/* The multipath device above a disk: then that is the device to use.  Anything else above it is not looked at here. */
static void go_up(const char *sys, const char *disk, char *name, size_t size)
{
	char uuid[7];

	snprintf(name, size, "%s", disk);
	csv_dir_each(e, "%s/block/%s/holders", sys, disk)
		if (csv_read_line(uuid, sizeof(uuid), "%s/block/%s/dm/uuid", sys, e.name) && !strcmp(uuid, "mpath-"))
			snprintf(name, size, "%s", e.name);
}

struct search {
	const char *sys, *id;
	char found[64], also[64]; /* empty: none */
};

static void on_disk(void *arg, const char *disk, const char *id)
{
	struct search *s = arg;
	char name[256];

	if (strcmp(id, s->id) != 0)
		return;
	go_up(s->sys, disk, name, sizeof(name));
	if (*s->found && strcmp(s->found, name) != 0)
		snprintf(s->also, sizeof(s->also), "%.63s", name);
	else
		snprintf(s->found, sizeof(s->found), "%.63s", name);
}

enum csv_err csv_lun_find(const char *sys, const char *id, char path[PATH_MAX], struct csv_why *why)
{
	struct search s = { .sys = sys, .id = id };

	csv_lun_each(sys, on_disk, &s);
	if (!*s.found)
		return csv_fail(why, CSV_NOENT, "log in to its target, or rescan it", "this node has no LUN %s", id);
	if (*s.also)
		return csv_fail(why, CSV_NOTSUP, "set up dm-multipath for it", "it is both /dev/%s and /dev/%s",
				s.found, s.also);
	snprintf(path, PATH_MAX, "/dev/%s", s.found);
	return CSV_OK;
}

static bool is_multipath(const char *path)
{
	return !strncmp(path, "/dev/dm-", 8);
}

bool csv_lun_has_one_path(const char *sys, const char *id)
{
	char path[PATH_MAX];
	struct csv_why why;

	csv_why_init(&why);
	return csv_lun_find(sys, id, path, &why) == CSV_OK && !is_multipath(path);
}

/* ---- opening it ------------------------------------------------------------------------------------- */

/* Mounts, partitions in use, volume groups and the like have it O_EXCL; a hypervisor has not. */
static enum csv_err refuse_if_claimed(const char *path, struct csv_why *why)
{
	int fd = open(path, O_RDONLY | O_EXCL | O_CLOEXEC);
	char holder[96] = "";

	if (fd >= 0) {
		close(fd);
		return CSV_OK;
	}
	if (errno != EBUSY)
		return csv_fail(why, csv_err_from_errno(errno), "", "cannot open %.60s: %m", path);
	csv_holder_of_device(path, holder, sizeof(holder));
	return csv_fail(why, CSV_BUSY, "end that first", "%.60s is in use on this node%s%s", path,
			*holder ? " by " : "", holder);
}

/* Programs that look at new disks, and killed ones whose last request is under way, are gone in a moment. */
#define WRITER_MS 3000u
#define WRITER_POLL_MS 50u

enum csv_err csv_lun_unused(const char *path, struct csv_why *why)
{
	char writer[96];

	for (unsigned waited = 0;; waited += WRITER_POLL_MS) {
		csv_writer_of_device(path, writer, sizeof(writer));
		if (!*writer)
			return CSV_OK;
		if (waited >= WRITER_MS)
			return csv_fail(why, CSV_BUSY, "end it; a VM opens the claim before the LUN",
					"%s of this node writes to %.60s", writer, path);
		poll(NULL, 0, WRITER_POLL_MS);
	}
}

enum csv_err csv_lun_open(const char *id, bool one_path, struct csv_bdev **dev, struct csv_why *why)
{
	char path[PATH_MAX], is[CSV_LUN_ID_SIZE];
	enum csv_err err = csv_lun_find("/sys", id, path, why);

	if (!err && one_path && is_multipath(path))
		err = csv_fail(why, CSV_NOTSUP, "csvadm disk unregister, and register it on this node",
			       "it was registered as a LUN with one path, and is a multipath device here");
	if (!err)
		err = refuse_if_claimed(path, why);
	if (!err)
		err = csv_bdev_open(path, CSV_BDEV_RDONLY, dev, why);
	if (err)
		return err;
	err = csv_lun_identify(*dev, is, why);
	if (!err && strcmp(is, id) != 0)
		err =
		    csv_fail(why, CSV_NOENT, "rescan the target's disks", "%.60s has become another LUN, %s", path, is);
	if (err)
		csv_bdev_close(*dev);
	return err;
}
