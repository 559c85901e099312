/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The FUSE session: mount, receive, end.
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

#include "csv/timeouts.h"
#include "fs/ctl/volume.h"
#include "fs/fuse/attr_cache.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/sync.h"
#include "fs/fuse/wire.h"
#include "fs/lock/brl.h"
#include "fs/lock/cache.h"
#include "fs/lock/opendir.h"
#include "fs/ops/ahead.h"
#include "fs/ops/readahead.h"
#include "fs/survive/reload.h"
#include "fs/request/idle.h"
#include "fs/view/view.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

#define MAX_IO SLOT_DATA_MAX
#define MAX_BACKGROUND 1024u /* above the sum of the guests' queue depths (U2) */
#define TICK_MS 1000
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
	csv_keeper_update(m);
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
static int mount_fuse(const struct csv_mount_opts *o)
{
	char data[160];
	struct statvfs st;
	int fd, error;

	if (statvfs(o->dir, &st)) /* do not cover a dead mount, whose stat may still be cached */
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
	m->se = new_session(m);
	return m->se && attach(m->se, fd) ? CSV_OK
					  : csv_fail(why, CSV_INTERNAL, "", "libfuse cannot take the mount over");
}

enum csv_err csv_session_open(struct csv_mount *m, struct csv_why *why)
{
	int fd;

	m->se = new_session(m);
	if (!m->se)
		return csv_fail(why, CSV_INTERNAL, "", "libfuse cannot make a session");
	fd = mount_fuse(&m->opts);
	if (fd < 0) {
		enum csv_err err = csv_fail(why, csv_err_from_errno(errno),
					    "see whether it is a directory, and whether you may mount there",
					    "cannot mount on %s: %s", m->opts.dir, strerror(errno));

		csv_session_close(m);
		return err;
	}
	if (attach(m->se, fd))
		return CSV_OK;
	csv_session_close(m);
	return csv_fail(why, CSV_INTERNAL, "", "libfuse does not let us see its messages");
}

/* ---- serve -------------------------------------------------------------------------- */

/* What must be done every second; stops when the eventfd is readable. */
struct ticker {
	struct csv_mount *m;
	pthread_t thread;
	struct csv_flag stop;
};

static void *tick(void *arg)
{
	struct ticker *t = arg;

	while (!csv_flag_wait(&t->stop, csv_mono_ns() + TICK_MS * 1000000ull)) {
		times_tick(t->m);
		view_tick(t->m);
		freq_tick(t->m);
		ahead_tick(t->m);
		csv_data_tick(t->m->data);
		csv_health_tick(t->m);
		slots_trim();
	}
	return NULL;
}

static bool ticker_start(struct ticker *t)
{
	csv_flag_init(&t->stop);
	return csv_thread_start(&t->thread, tick, t) == 0;
}

static void ticker_stop(struct ticker *t)
{
	csv_flag_raise(&t->stop);
	pthread_join(t->thread, NULL);
	csv_flag_destroy(&t->stop);
	csv_locks_path(t->m->locks, false); /* no tick will report that the path is back */
}

static void ticker_switch(void *arg, bool on)
{
	struct ticker *t = arg;

	if (!on) {
		ticker_stop(t);
		return;
	}
	CSV_ASSERT(ticker_start(t));
}

/* The kernel drops the RELEASE requests that were on their way when the mount went. */
static void abandon(void *arg, struct csv_handle *h)
{
	handle_release(arg, h);
}

/*
 * Those that were removed while they were open are freed now.  Where that would mean to wait for csvlockd, or the
 * volume is out, the next mount of the slot does it.
 */
static void close_directories(struct csv_mount *m)
{
	struct csv_why why;
	bool alone;

	pthread_mutex_lock(&m->lock);
	alone = m->health.lockd_lost;
	pthread_mutex_unlock(&m->lock);
	csv_why_init(&why);
	if (csv_dirs_close(m->locks) == 0 || alone || m->opts.readonly || csv_fs_state(&m->fs) != CSV_OK)
		return;
	if (csv_reap_own_orphans(m, &why) != CSV_OK)
		csv_warn("%s", why.text);
}

static void wait_idle(struct csv_mount *m)
{
	unsigned ms = 0;

	for (; atomic_load(&m->ops) > 0; usleep(1000)) {
		freq_cancel_optional(m);
		if (++ms % 10000 == 0)
			csv_warn("unmount waits for %llu requests", (unsigned long long)atomic_load(&m->ops));
	}
}

enum csv_err csv_session_serve(struct csv_mount *m)
{
	struct ticker t = { .m = m };
	enum csv_err err;

	TRY(idle_start(m));
	if (!ticker_start(&t)) {
		idle_stop(m);
		return CSV_NOMEM;
	}
	attr_cache_start(m);
	readahead_start(m);
	err = csv_reload_serve(m, ticker_switch, &t);
	attr_cache_stop(m);
	atomic_store(&m->stopping, true);
	csv_mount_forget(m); /* whatever becomes of us from here on, nobody wants it back */
	ticker_stop(&t);
	csv_volops_stop(m->volops);			  /* what waits for the end of a freeze of ours goes on */
	csv_ranges_out(m->ranges);			  /* those who still wait for a lock are told */
	csv_bdev_full_at_most(m->dev, CSV_FULL_LEAVE_MS); /* a sync(2) may be waiting for space */
	sync_listener_stop(m);
	csv_reload_close(m);
	wait_idle(m);
	readahead_stop(m);
	csv_handle_each(m->handles, abandon, m);
	wait_idle(m);
	idle_stop(m);
	close_directories(m);
	return err;
}

int csv_session_fd(const struct csv_mount *m)
{
	return fuse_session_fd(m->se);
}

void csv_session_close(struct csv_mount *m)
{
	struct pollfd connection;
	bool mounted;

	if (!m->se)
		return;
	/* POLLERR: the mount is gone, and the directory may have a new one by now. */
	connection = (struct pollfd){ .fd = fuse_session_fd(m->se) };
	mounted = connection.fd >= 0 && poll(&connection, 1, 0) == 0;
	fuse_session_destroy(m->se); /* first, so that the unmount does not wait for an answer from us */
	m->se = NULL;
	if (mounted)
		umount2(m->opts.dir, MNT_DETACH | UMOUNT_NOFOLLOW);
}

void csv_session_stop(struct csv_mount *m)
{
	atomic_store(&m->stopping, true);
	csv_volops_broken(m->volops, CSV_UNMOUNTED); /* the session ends when those who wait for the thaw have gone */
	/* Out of the tree at once; the connection ends with its last user. */
	if (umount2(m->opts.dir, UMOUNT_NOFOLLOW) == 0 || errno == EINVAL)
		return;
	csv_warn("%s is in use; unmount is completed by its last user", m->opts.dir);
	umount2(m->opts.dir, MNT_DETACH | UMOUNT_NOFOLLOW);
}
