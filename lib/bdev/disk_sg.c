/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * SG_IO on the kernel's SCSI disks as a port, one for each path: the disk itself, or all disks below a multipath
 * device.
 *
 * Not IOC_PR_*: its REGISTER asks for APTPL, which not every target has, and it has no READ KEYS.  On a multipath
 * device SG_IO goes to one path of the kernel's choice, so each path's own disk is opened.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <scsi/sg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/bdev/disk_impl.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/scsi/pr.h"

#define TIMEOUT_MS 30000 /* as the kernel's for reads and writes */
#define SENSE_LEN 64

/* linux/drivers/scsi: host bytes */
#define DID_OK 0x00
#define DID_RESET 0x08
#define DID_SOFT_ERROR 0x0b
#define DID_IMM_RETRY 0x0c
#define DID_REQUEUE 0x0d

#ifndef SG_SCSI_RESET_NO_ESCALATE
#define SG_SCSI_RESET_NO_ESCALATE 0x100
#endif

struct sg_path {
	struct csv_scsi_port port;
	int fd;
	dev_t rdev;
};

struct sg_lun {
	bool rdonly, multipath;
	char path[PATH_MAX];
	dev_t rdev;
	struct sg_path paths[DISK_PATHS];
	unsigned n;
	struct disk_kernel_map map;
	bool no_aptpl; /* all paths lead to one target */
};

/* ---- one command ---------------------------------------------------------------------------------- */

/* The kernel gave the command up, or is about to: to be sent again. */
static bool is_passing(unsigned host_status)
{
	return host_status == DID_RESET || host_status == DID_SOFT_ERROR || host_status == DID_IMM_RETRY ||
	       host_status == DID_REQUEUE;
}

static enum csv_err sg_command(int fd, struct csv_scsi_cmd *cmd)
{
	uint8_t sense[SENSE_LEN] = { 0 };
	struct sg_io_hdr hdr = {
		.interface_id = 'S',
		.dxfer_direction = !cmd->len  ? SG_DXFER_NONE
				   : cmd->out ? SG_DXFER_TO_DEV
					      : SG_DXFER_FROM_DEV,
		.cmd_len = (unsigned char)cmd->cdb_len,
		.mx_sb_len = sizeof(sense),
		.dxfer_len = (unsigned)cmd->len,
		.dxferp = cmd->data,
		.cmdp = cmd->cdb,
		.sbp = sense,
		.timeout = TIMEOUT_MS,
	};

	cmd->moved = 0;
	while (ioctl(fd, SG_IO, &hdr)) {
		if (errno != EINTR)
			return errno == ENOTTY || errno == EINVAL ? CSV_NOTSUP : CSV_UNREACH;
	}
	cmd->status = hdr.status;
	if (cmd->status == CSV_SAM_GOOD && is_passing(hdr.host_status))
		cmd->status = CSV_SAM_TASK_ABORTED;
	else if (cmd->status == CSV_SAM_GOOD && hdr.host_status != DID_OK)
		return CSV_UNREACH;
	csv_scsi_parse_sense(cmd, sense, hdr.sb_len_wr);
	cmd->residual = hdr.resid >= 0 && (size_t)hdr.resid <= cmd->len ? (size_t)hdr.resid : cmd->len;
	if (!cmd->out)
		cmd->moved = cmd->len - cmd->residual;
	return CSV_OK;
}

static struct sg_path *path_of(struct csv_scsi_port *port)
{
	return csv_list_entry(port, struct sg_path, port);
}

static enum csv_err port_command(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	const struct disk_dev *d = port->owner;

	csv_notice_await(&d->guard);
	return sg_command(path_of(port)->fd, cmd) == CSV_OK ? CSV_OK : CSV_UNREACH;
}

/* The unit attention that we have caused ourselves says nothing new: taken here, it does not count (J4). */
static enum csv_err take_attention(struct csv_scsi_port *port)
{
	struct csv_scsi_cmd cmd = { .cdb_len = 6 };
	struct csv_scsi_tries tries = { 0 };
	enum csv_scsi_answer answer;

	for (unsigned resets = 0;;) {
		if (port_command(port, &cmd) != CSV_OK)
			return CSV_UNREACH;
		if (csv_scsi_is_reset(csv_scsi_rule(&cmd)) && resets++ == 0)
			continue;
		if (!csv_scsi_again(port, &cmd, &tries, &answer))
			return CSV_OK;
	}
}

/*
 * The kernel answers when the target has: no command that any host had queued before it will be executed after it
 * (SAM-5 7.7).  Our own are let through first, so that none of them is among the aborted.
 */
static enum csv_err port_reset(struct csv_scsi_port *port)
{
	struct disk_dev *d = port->owner;
	int fd = path_of(port)->fd, how = SG_SCSI_RESET_DEVICE | SG_SCSI_RESET_NO_ESCALATE;
	enum csv_err err;

	csv_disk_drain(d);
	err = ioctl(fd, SG_SCSI_RESET, &how) ? CSV_NOTSUP : CSV_OK;
	if (err != CSV_OK && errno != EOPNOTSUPP && errno != ENOTTY && errno != EINVAL)
		err = CSV_IO;
	if (take_attention(port) != CSV_OK)
		err = CSV_UNREACH;
	csv_disk_open_gate(d);
	return err;
}

/* ---- who we are ------------------------------------------------------------------------------------ */

/* "session4" of .../host3/session4/target3:0:0/3:0:0:1 */
static bool session_of(dev_t rdev, char *session, size_t size)
{
	char link[64], real[PATH_MAX];
	const char *s;

	snprintf(link, sizeof(link), "/sys/dev/block/%u:%u/device", major(rdev), minor(rdev));
	if (!realpath(link, real))
		return false;
	s = strstr(real, "/session");
	if (!s)
		return false;
	snprintf(session, size, "%.*s", (int)strcspn(s + 1, "/"), s + 1);
	return true;
}

/*
 * The session's ISID.  Some drivers show it; of iscsi_tcp it is what open-iscsi makes: Cisco's OUI, then the number of
 * the session (RFC 7143 11.12.5).  A wrong one is refused by the target.
 */
static void isid_of(const char *session, uint8_t isid[6])
{
	char hex[32];
	uint64_t v = csv_iscsi_isid_of_kernel((unsigned)strtoul(session + strlen("session"), NULL, 10));

	if (csv_read_line(hex, sizeof(hex), "/sys/class/iscsi_session/%s/isid", session))
		v = strtoull(hex, NULL, 16);
	csv_be_put(isid, 6, v);
}

static size_t port_transport_id(struct csv_scsi_port *port, uint8_t *id)
{
	char session[32], name[256];
	uint8_t isid[6];

	if (!session_of(path_of(port)->rdev, session, sizeof(session)))
		return 0;
	if (!csv_read_line(name, sizeof(name), "/sys/class/iscsi_session/%s/initiatorname", session))
		return 0;
	isid_of(session, isid);
	return csv_pr_tgtd_transport_id(name, isid, id);
}

/* ---- paths ------------------------------------------------------------------------------------------ */

/*
 * An INQUIRY; `page` 0: the standard data, else a page of vital product data.
 * NOTSUP: refused, or no SCSI device.  UNREACH: this path cannot tell at the moment.
 */
static enum csv_err inquiry(int fd, uint8_t page, uint8_t *data, uint8_t len, size_t *got)
{
	struct csv_scsi_cmd cmd = {
		.cdb = { 0x12, page ? 1 : 0, page, 0, len },
		.cdb_len = 6,
		.data = data,
		.len = len,
	};
	enum csv_err err = sg_command(fd, &cmd);

	*got = cmd.moved;
	if (err != CSV_OK || csv_scsi_rule(&cmd)->action == CSV_ACT_DONE)
		return err;
	return csv_scsi_rule(&cmd)->action == CSV_ACT_REFUSED ? CSV_NOTSUP : CSV_UNREACH;
}

/*
 * Vendor and product of a LUN are the administrator's to set at tgtd, and are set; its T10 designator begins as its own
 * programmer left it (SPC-4 7.8.6.4).
 */
static enum csv_err is_tgtd(int fd, bool *yes)
{
	uint8_t data[255] = { 0 };
	size_t got, end;
	enum csv_err err = inquiry(fd, 0x83, data, sizeof(data), &got);

	if (err != CSV_OK)
		return err == CSV_UNREACH ? err : CSV_OK; /* a target without that page */
	end = got < 4 ? 0 : 4 + (size_t)csv_be_get(data + 2, 2);
	if (end > got)
		end = got;
	for (size_t i = 4; i + 4 <= end; i += 4 + (size_t)data[i + 3])
		*yes |= (data[i + 1] & 0xf) == 1 && data[i + 3] >= 8 && i + 12 <= end &&
			!memcmp(data + i + 4, "IET     ", 8);
	return CSV_OK;
}

/* NOTSUP: no SCSI disk. */
static enum csv_err inquire(int fd, bool *tgtd)
{
	uint8_t data[36] = { 0 };
	size_t got;
	enum csv_err err = inquiry(fd, 0, data, sizeof(data), &got);

	if (err != CSV_OK)
		return err;
	/* A peripheral qualifier: the LUN is not accessible here now, as on a port that is ALUA unavailable
	 * (SPC-4 5.15.2.4.5). */
	if (got > 0 && data[0] >> 5)
		return CSV_UNREACH;
	if (got < sizeof(data) || data[0] != 0)
		return CSV_NOTSUP; /* SPC-4 6.6.2: a connected direct access device is 0 */
	return is_tgtd(fd, tgtd);
}

static void drop_paths(struct sg_lun *l)
{
	for (unsigned i = 0; i < l->n; i++) {
		l->no_aptpl |= l->paths[i].port.no_aptpl;
		close(l->paths[i].fd);
	}
	l->n = 0;
}

static enum csv_err add_path(struct sg_lun *l, const char *path)
{
	struct sg_path *p = &l->paths[l->n];
	struct stat st;
	enum csv_err err;
	bool tgtd = false;

	if (l->n == DISK_PATHS)
		return CSV_NOTSUP;
	/* Not O_EXCL: the device above has claimed it. */
	p->fd = open(path, (l->rdonly ? O_RDONLY : O_RDWR) | O_NONBLOCK | O_CLOEXEC);
	if (p->fd < 0)
		return csv_err_from_errno(errno);
	err = fstat(p->fd, &st) ? CSV_IO : inquire(p->fd, &tgtd);
	/* A path that is down for the moment is a path. */
	if (err != CSV_OK && err != CSV_UNREACH) {
		close(p->fd);
		return err;
	}
	p->rdev = st.st_rdev;
	p->port = (struct csv_scsi_port){
		.command = port_command,
		.reset = port_reset,
		.transport_id = port_transport_id,
		.tgtd = tgtd,
		.no_aptpl = l->no_aptpl,
	};
	l->n++;
	return CSV_OK;
}

static enum csv_err add_slaves(struct sg_lun *l)
{
	enum csv_err err = CSV_OK;
	char path[300];

	csv_dir_each(e, "/sys/dev/block/%u:%u/slaves", major(l->rdev), minor(l->rdev)) {
		if (e.name[0] == '.')
			continue;
		snprintf(path, sizeof(path), "/dev/%s", e.name);
		if (add_path(l, path) == CSV_NOTSUP)
			err = CSV_NOTSUP;
	}
	return l->n ? err : CSV_NOTSUP;
}

static enum csv_err add_paths(struct sg_lun *l)
{
	return l->multipath ? add_slaves(l) : add_path(l, l->path);
}

static bool sysfs(dev_t rdev, const char *name, char *buf, size_t size)
{
	return csv_read_line(buf, size, "/sys/dev/block/%u:%u/%s", major(rdev), minor(rdev), name);
}

static bool kernel_sends_flushes(dev_t rdev)
{
	char text[32];

	return !sysfs(rdev, "queue/write_cache", text, sizeof(text)) || strcmp(text, "write through") != 0;
}

static void look(struct disk_dev *d)
{
	struct sg_lun *l = d->paths.data;

	/*
	 * J4.  A reserved LUN may refuse MODE SENSE from a path without a key, and the kernel then assumes
	 * write-through.  A plain disk shows a lost key by a conflict, which leads here.  A multipath device can get
	 * such a path unnoticed.
	 */
	if (l->multipath || !kernel_sends_flushes(l->rdev))
		d->dev.drops_flushes = true;
	/* The one path of a plain disk stays what it is. */
	if (l->multipath || !l->n) {
		drop_paths(l);
		csv_notice_await(&d->guard);
		add_paths(l);
	}
	d->npaths = l->n;
	for (unsigned i = 0; i < l->n; i++) {
		d->path[i] = &l->paths[i].port;
		csv_disk_port_init(d, d->path[i]);
	}
}

static void close_paths(void *data)
{
	struct sg_lun *l = data;

	drop_paths(l);
	csv_kernel_map_close(&l->map);
	free(l);
}

/* ---- open ------------------------------------------------------------------------------------------- */

enum csv_err csv_disk_sg_paths(const char *path, bool rdonly, bool down, struct disk_paths *paths, bool *cached)
{
	struct sg_lun *l;
	enum csv_err err;
	struct stat st;
	char text[128];

	if (stat(path, &st) || !S_ISBLK(st.st_mode))
		return CSV_NOTSUP;
	/* Reservations are of a whole LUN. */
	if (sysfs(st.st_rdev, "partition", text, sizeof(text)))
		return CSV_NOTSUP;
	*cached = kernel_sends_flushes(st.st_rdev);
	l = calloc(1, sizeof(*l));
	if (!l)
		return CSV_NOMEM;
	snprintf(l->path, sizeof(l->path), "%s", path);
	l->rdev = st.st_rdev;
	l->rdonly = rdonly;
	l->multipath = sysfs(st.st_rdev, "dm/uuid", text, sizeof(text)) && !strncmp(text, "mpath-", 6);
	err = !l->multipath && sysfs(st.st_rdev, "dm/uuid", text, sizeof(text)) ? CSV_NOTSUP
	      : down								? CSV_OK
										: add_paths(l);
	if (err != CSV_OK) {
		drop_paths(l);
		free(l);
		return err;
	}
	*paths = (struct disk_paths){ .look = look, .close = close_paths, .data = l, .rdev = st.st_rdev, .down = down };
	paths->multipath = l->multipath;
	paths->surveyor = csv_kernel_map_open(&l->map, l->rdev, l->multipath);
	return CSV_OK;
}
