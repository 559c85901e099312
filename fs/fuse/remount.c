/* SPDX-License-Identifier: GPL-2.0-or-later */
/* ioctl CSV_IOC_REMOUNT (include/csv/ioctl.h). The kernel does not tell a FUSE server about a remount, so the helper
 * does. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>

#include "csv/ioctl.h"
#include "fs/ctl/remember.h"
#include "fs/fuse/ops.h"
#include "fs/opts.h"

static void apply(struct csv_mount *m, unsigned long flags)
{
	static pthread_mutex_t one_at_a_time = PTHREAD_MUTEX_INITIALIZER;

	pthread_mutex_lock(&one_at_a_time);
	m->flags = flags | (m->flags & MS_DIRSYNC); /* the kernel keeps dirsync until the unmount */
	csv_mount_remember(m);
	m->keeper->update(m);
	pthread_mutex_unlock(&one_at_a_time);
	csv_info("volume %s remounted %s", m->sb.name, flags & MS_RDONLY ? "read-only" : "read-write");
}

void op_ioctl_remount(fuse_req_t req, const void *in, size_t in_size, size_t out_size)
{
	struct csv_mount *m = freq_mount(req);
	struct csv_ioctl_remount io;
	unsigned long flags = 0;
	struct csv_why why;

	if (fuse_req_ctx(req)->uid != 0 || in_size != sizeof(io) || out_size != sizeof(io)) {
		fuse_reply_err(req, fuse_req_ctx(req)->uid ? EPERM : EINVAL);
		return;
	}
	memcpy(&io, in, sizeof(io));
	io.options[sizeof(io.options) - 1] = 0;
	csv_why_init(&why);
	io.err = csv_opts_remount(&m->opts, m->kind->lock(m), io.options, &flags, &why);
	if (io.err == CSV_OK && io.apply)
		apply(m, flags);
	io.flags = flags;
	snprintf(io.why, sizeof(io.why), "%s", why.text);
	snprintf(io.hint, sizeof(io.hint), "%s", why.hint);
	fuse_reply_ioctl(req, 0, &io, sizeof(io));
}
