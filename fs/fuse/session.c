/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The FUSE session: its table of operations, its mount and its unmount.
 *
 * csvfs receives the requests itself (rx.c), because libfuse's loop would leave the payload of
 * a WRITE on an odd address, and O_DIRECT would need a copy.  The end of the mount shows as
 * ENODEV there.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "fs/ctl/volume.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/session.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/sync.h"
#include "fs/fuse/wire.h"
#include "lib/base/log.h"
#include "lib/host/dead_mount.h"
#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"

#define MAX_IO SLOT_DATA_MAX
#define MAX_BACKGROUND 1024u	 /* above the sum of the guests' queue depths (U2) */
#define FUSEBLK_SYNCFS_MINOR 45u /* the protocol of Linux 6.18 */

static void op_init(void *userdata, struct fuse_conn_info *conn)
{
	struct csv_mount *m = userdata;

	conn->max_write = MAX_IO;
	conn->max_read = MAX_IO;
	conn->max_readahead = 0;
	conn->max_background = MAX_BACKGROUND;
	conn->congestion_threshold = MAX_BACKGROUND / 4 * 3;
	/*
	 * Nothing is cached, so there is nothing to splice or to keep.  O_TRUNC comes as a setattr of its own, and in a
	 * setattr the kernel clears the set-user-id bits where it must; for a direct write it leaves that to us
	 * (wire_write_kills_suid).
	 */
	conn->want &= ~(unsigned)(FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE | FUSE_CAP_SPLICE_MOVE |
				  FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_HANDLE_KILLPRIV | FUSE_CAP_WRITEBACK_CACHE |
				  FUSE_CAP_CACHE_SYMLINKS | FUSE_CAP_READDIRPLUS);
	/* The umask is ours to apply, or not: a directory's default ACL counts instead of it. */
	conn->want |= conn->capable & (FUSE_CAP_POSIX_ACL | FUSE_CAP_DONT_MASK);
	conn->want |= conn->capable & FUSE_CAP_EXPORT_SUPPORT; /* open_by_handle_at(2) */
	/* wire.c adds what libfuse does not know to ask for. */
	if (conn->capable & FUSE_CAP_ASYNC_DIO)
		conn->want |= FUSE_CAP_ASYNC_DIO;
	if (!m->opts.readonly && !m->resumed && !wire_offers_syncfs() && conn->proto_minor >= FUSEBLK_SYNCFS_MINOR)
		sync_listener_start(m);
	m->keeper->update(m);
}

static const struct fuse_lowlevel_ops ops = {
	.init = op_init,
	.lookup = op_lookup,
	.forget = op_forget,
	.forget_multi = op_forget_multi,
	.getattr = op_getattr,
	.setattr = op_setattr,
	.readlink = op_readlink,
	.mknod = op_mknod,
	.mkdir = op_mkdir,
	.unlink = op_unlink,
	.rmdir = op_rmdir,
	.symlink = op_symlink,
	.rename = op_rename,
	.link = op_link,
	.open = op_open,
	.create = op_create,
	.read = op_read,
	.write = op_write,
	.flush = op_flush,
	.release = op_release,
	.fsync = op_fsync,
	.opendir = op_opendir,
	.readdir = op_readdir,
	.releasedir = op_releasedir,
	.fsyncdir = op_fsyncdir,
	.statfs = op_statfs,
	.getxattr = op_getxattr,
	.listxattr = op_listxattr,
	.setxattr = op_setxattr,
	.removexattr = op_removexattr,
	.getlk = op_getlk,
	.setlk = op_setlk,
	.flock = op_flock,
	.copy_file_range = op_copy_file_range,
	.fallocate = op_fallocate,
	.lseek = op_lseek,
	.ioctl = op_ioctl,
};

/* ---- mount ------------------------------------------------------------------------- */

/*
 * csvfs calls mount(2) itself, because libfuse knows only some of the flags, and adds nosuid and nodev.  Returns the
 * open /dev/fuse, or -1 with errno.
 */
static int mount_fuse(const struct csv_mount_opts *o, bool replaces)
{
	bool covers = replaces && csv_dead_mount_prepare(o->dir);
	char data[160];
	struct statvfs st;
	int fd, error;

	if (!covers && statvfs(o->dir, &st)) /* do not cover another dead mount, whose stat may still be cached */
		return -1;
	fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return -1;
	snprintf(data, sizeof(data),
		 "fd=%d,rootmode=%o,user_id=%u,group_id=%u,allow_other,default_permissions,max_read=%u", fd, S_IFDIR,
		 getuid(), getgid(), MAX_IO);
	if (mount(o->lun, o->dir, "fuse.csvfs", o->flags, data) == 0)
		return fd;
	error = errno;
	close(fd);
	errno = error;
	return -1;
}

static struct fuse_session *new_session(struct csv_mount *m)
{
	struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
	struct fuse_session *se = NULL;
	char max_read[32];

	snprintf(max_read, sizeof(max_read), "-omax_read=%u", MAX_IO);
	if (slots_open() == CSV_OK && !fuse_opt_add_arg(&args, "csvfs") && !fuse_opt_add_arg(&args, max_read))
		se = fuse_session_new(&args, &ops, sizeof(ops), m);
	fuse_opt_free_args(&args);
	return se;
}

static bool attach(struct fuse_session *se, int fd)
{
	char mounted[32];

	snprintf(mounted, sizeof(mounted), "/dev/fd/%d", fd); /* tells libfuse to take the descriptor over */
	return fuse_session_mount(se, mounted) == 0 && wire_watch(se) == 0;
}

enum csv_err csv_session_adopt(struct csv_mount *m, int fd, struct csv_why *why)
{
	m->covers_dead = csv_mount_depth(m->opts.dir) > 1;
	m->se = new_session(m);
	return m->se && attach(m->se, fd) ? CSV_OK
					  : csv_fail(why, CSV_INTERNAL, "", "libfuse cannot take the mount over");
}

enum csv_err csv_session_open(struct csv_mount *m, bool replaces, struct csv_why *why)
{
	int fd;

	m->se = new_session(m);
	if (!m->se)
		return csv_fail(why, CSV_INTERNAL, "", "libfuse cannot make a session");
	fd = mount_fuse(&m->opts, replaces);
	if (fd < 0) {
		enum csv_err err = csv_fail(why, csv_err_from_errno(errno),
					    "see whether it is a directory, and whether you may mount there",
					    "cannot mount on %s: %s", m->opts.dir, strerror(errno));

		csv_session_close(m);
		return err;
	}
	csv_dead_mount_unlock(m->opts.dir);
	m->covers_dead = csv_mount_depth(m->opts.dir) > 1;
	m->visible = true;
	if (attach(m->se, fd))
		return CSV_OK;
	csv_session_close(m);
	return csv_fail(why, CSV_INTERNAL, "", "libfuse does not let us see its messages");
}

int csv_session_fd(const struct csv_mount *m)
{
	return fuse_session_fd(m->se);
}

void csv_session_close(struct csv_mount *m)
{
	struct csv_mountfile file;
	struct pollfd connection;
	bool mounted;

	if (!m->se)
		return;
	/* POLLERR: the mount is gone, and the directory may have a new one by now. */
	connection = (struct pollfd){ .fd = fuse_session_fd(m->se) };
	mounted = connection.fd >= 0 && poll(&connection, 1, 0) == 0;
	fuse_session_destroy(m->se); /* first, so that the unmount does not wait for an answer from us */
	m->se = NULL;
	/* If the mount has a file, csvlockd replaces it.  Until then it keeps programs out of the bare directory. */
	if (csv_mountfile_read(m->opts.run_dir, m->opts.dir, &file) == CSV_OK)
		return;
	if (mounted)
		umount2(m->opts.dir, MNT_DETACH | UMOUNT_NOFOLLOW);
	if (m->covers_dead)
		csv_dead_mount_remove(m->opts.dir);
}
