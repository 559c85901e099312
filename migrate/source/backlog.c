/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The destination's QEMU reads nothing while its swtpm stores the TPM's state, and that write waits for the commit.
 * The commit waits until the source's QEMU has sent the remaining devices and inactivated its images.  So the
 * connection must hold those devices, and we raise its limit.  The kernel takes memory only for what is sent.
 *
 * QEMU does not say which descriptor it migrates on, so each one that blocks is treated alike.  Those that serve the
 * guest, such as its display or its network, do not block.
 */
#include "migrate/source/backlog.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/log.h"

#define BACKLOG (256 << 20) /* a processor has about 10 KiB of state */

static bool raise_socket(int fd)
{
	return !setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &(int){ BACKLOG }, sizeof(int));
}

/* Without CAP_SYS_RESOURCE, fs.pipe-max-size is the limit. */
static bool raise_pipe(int fd)
{
	int size = BACKLOG;

	while (size > fcntl(fd, F_GETPIPE_SZ) && size && fcntl(fd, F_SETPIPE_SZ, size) < 0)
		size /= 2;
	return true;
}

/* Files are left alone, because closing one flushes it.  QEMU may close a descriptor at any time. */
static bool raise_limit(int process, const struct csv_dir *entry)
{
	char kind[16] = "";
	bool is_socket, raised;
	int fd;

	if (readlinkat(entry->fd, entry->name, kind, sizeof(kind) - 1) < 0)
		return true;
	kind[strcspn(kind, ":")] = 0;
	is_socket = !strcmp(kind, "socket");
	if (!is_socket && strcmp(kind, "pipe") != 0)
		return true;
	fd = pidfd_getfd(process, (int)strtol(entry->name, NULL, 10), 0);
	if (fd < 0)
		return errno == EBADF || errno == ESRCH;
	raised = fcntl(fd, F_GETFL) & O_NONBLOCK || (is_socket ? raise_socket(fd) : raise_pipe(fd));
	close(fd);
	return raised;
}

void csv_backlog_allow(pid_t qemu)
{
	int process = pidfd_open(qemu, 0), error = process < 0 ? errno : 0;

	if (process >= 0) {
		csv_dir_each(entry, "/proc/%d/fd", (int)qemu)
			if (!raise_limit(process, &entry))
				error = errno;
		close(process);
	}
	if (error && error != ESRCH)
		csv_warn("cannot enlarge the send buffer of QEMU %d, so its TPM may stall the migration: %s", (int)qemu,
			 strerror(error));
}
