/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes sync(2) wait for the volume on kernels that send FUSE_SYNCFS only to fuseblk mounts (Linux 6.18 and later).
 *
 * The volume itself cannot be such a mount: its type would no longer be fuse.csvfs, and its source would have to be a
 * block device.  But sync(2) visits every superblock.  So csvfs serves a second, empty fuseblk filesystem that is
 * attached to no directory, and syncs the volume whenever that one gets FUSE_SYNCFS.  Its block device is a loop device
 * on one page of memory.  Only descriptors keep all this alive, so it disappears with csvfs and its keeper.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <linux/loop.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/uio.h>
#include <unistd.h>

#include "fs/fuse/sync.h"
#include "fs/fuse/wire.h"
#include "lib/base/thread.h"
#include "lib/shm/shm.h"

#define LOOP_NAME "csvfs-sync"
#define LOOP_ATTEMPTS 32
#define LOOP_PATH_SIZE 32
#define OWNER "65534" /* without allow_other, even root cannot send requests through /proc/PID/fd */

struct csv_sync_listener {
	struct csv_mount *m;
	struct fuse_in_header *request; /* the last one; in shared memory, for a successor */
	pthread_t thread;
	pthread_mutex_t serving; /* held from reading a request to its answer */
	int fuse, mount, stop;	 /* /dev/fuse, the detached mount, an eventfd; -1: not open */
};

static void close_keeping_errno(int fd)
{
	int error = errno;

	if (fd >= 0)
		close(fd);
	errno = error;
}

/* ---- the filesystem ------------------------------------------------------------------- */

/* Returns the open device, or -1 with errno. EBUSY: another process was faster. */
static int attach_free_loop(int control, int backing, char path[LOOP_PATH_SIZE])
{
	struct loop_config config = { .fd = (uint32_t)backing,
				      .info = { .lo_flags = LO_FLAGS_AUTOCLEAR, .lo_file_name = LOOP_NAME } };
	int number = ioctl(control, LOOP_CTL_GET_FREE), loop;

	if (number < 0)
		return -1;
	snprintf(path, LOOP_PATH_SIZE, "/dev/loop%d", number);
	loop = open(path, O_RDWR | O_CLOEXEC);
	if (loop < 0 || ioctl(loop, LOOP_CONFIGURE, &config) == 0)
		return loop;
	close_keeping_errno(loop);
	return -1;
}

static int open_loop(char path[LOOP_PATH_SIZE])
{
	int backing = memfd_create(LOOP_NAME, MFD_CLOEXEC), control = -1, loop = -1;

	if (backing >= 0 && ftruncate(backing, CSV_BLOCK_SIZE) == 0)
		control = open("/dev/loop-control", O_RDWR | O_CLOEXEC);
	for (int attempt = 0; control >= 0 && attempt < LOOP_ATTEMPTS; attempt++) {
		loop = attach_free_loop(control, backing, path);
		if (loop >= 0 || (errno != EBUSY && errno != ENXIO))
			break;
	}
	close_keeping_errno(control);
	close_keeping_errno(backing);
	return loop;
}

/* Returns the mount's descriptor, or -1 with errno. */
static int mount_detached(int fuse)
{
	char path[LOOP_PATH_SIZE], fd[16];
	const char *const options[][2] = {
		{ "source", path }, { "fd", fd }, { "rootmode", "40000" }, { "user_id", OWNER }, { "group_id", OWNER }
	};
	int loop = open_loop(path), context = loop < 0 ? -1 : fsopen("fuseblk", FSOPEN_CLOEXEC), mount = -1;
	bool ok = context >= 0;

	snprintf(fd, sizeof(fd), "%d", fuse);
	for (size_t i = 0; ok && i < sizeof(options) / sizeof(options[0]); i++)
		ok = fsconfig(context, FSCONFIG_SET_STRING, options[i][0], options[i][1], 0) == 0;
	if (ok && fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
		mount = fsmount(context, FSMOUNT_CLOEXEC, 0);
	close_keeping_errno(context);
	close_keeping_errno(loop);
	return mount;
}

/* ---- its requests ----------------------------------------------------------------------- */

static void reply(struct csv_sync_listener *l, uint64_t unique, int error, void *body, size_t size)
{
	struct fuse_out_header head = { .len = (uint32_t)(sizeof(head) + size), .error = -error, .unique = unique };
	struct iovec iov[] = { { &head, sizeof(head) }, { body, size } };

	if (writev(l->fuse, iov, 2) < 0 && errno != ENOENT)
		csv_warn("cannot answer sync(2): %s", strerror(errno));
}

static void sync_ended(struct csv_freq *r)
{
	csv_flag_raise(r->u.sync.ended);
}

/* sync(2) reports no errors, so the result does not matter. */
static void sync_and_wait(struct csv_mount *m)
{
	struct csv_freq *r = freq_new_own(m, sync_volume_body);
	struct csv_flag ended;

	if (!r)
		return;
	csv_flag_init(&ended);
	r->u.sync.ended = &ended;
	r->cleanup = sync_ended;
	freq_start(r);
	csv_flag_wait(&ended, UINT64_MAX);
	csv_flag_destroy(&ended);
}

static void serve_request(struct csv_sync_listener *l, const struct fuse_in_header *in)
{
	struct fuse_init_out init = { .major = FUSE_KERNEL_VERSION, .minor = FUSE_KERNEL_MINOR_VERSION };

	if (in->opcode == FUSE_INIT) {
		reply(l, in->unique, 0, &init, sizeof(init));
	} else if (in->opcode == FUSE_SYNCFS) {
		sync_and_wait(l->m);
		reply(l, in->unique, 0, NULL, 0);
	} else if (in->opcode != FUSE_INTERRUPT) {
		reply(l, in->unique, ENOSYS, NULL, 0);
	}
}

static void *serve(void *arg)
{
	struct csv_sync_listener *l = arg;
	struct pollfd fds[] = { { .fd = l->stop, .events = POLLIN }, { .fd = l->fuse, .events = POLLIN } };

	pthread_mutex_lock(&l->serving);
	if (l->request->opcode != FUSE_INTERRUPT && wire_is_awaited(l->fuse, l->request->unique))
		serve_request(l, l->request);
	pthread_mutex_unlock(&l->serving);
	for (bool ended = false; !ended && (poll(fds, 2, -1) < 0 || !fds[0].revents);) {
		pthread_mutex_lock(&l->serving);
		if (read(l->fuse, l->request, FUSE_MIN_READ_BUFFER) > 0)
			serve_request(l, l->request);
		else
			ended = errno != EAGAIN && errno != EINTR && errno != ENOENT;
		pthread_mutex_unlock(&l->serving);
	}
	return NULL;
}

/* ---- life -------------------------------------------------------------------------------- */

/* /dev/fuse is closed first. Otherwise the kernel would wait for our answer to DESTROY. */
static void listener_free(struct csv_sync_listener *l)
{
	close_keeping_errno(l->fuse);
	close_keeping_errno(l->mount);
	close_keeping_errno(l->stop);
	csv_shm_unmap(l->request, FUSE_MIN_READ_BUFFER);
	free(l);
}

static struct csv_sync_listener *listener_new(struct csv_mount *m)
{
	struct csv_sync_listener *l = malloc(sizeof(*l));
	struct fuse_in_header *request = l ? csv_shm_map("sync request", FUSE_MIN_READ_BUFFER, NULL) : NULL;

	if (!request) {
		free(l);
		return NULL;
	}
	*l = (struct csv_sync_listener){
		.m = m, .request = request, .serving = PTHREAD_MUTEX_INITIALIZER, .stop = eventfd(0, EFD_CLOEXEC)
	};
	return l;
}

void sync_listener_start(struct csv_mount *m)
{
	struct csv_sync_listener *l = listener_new(m);

	if (!l)
		return;
	l->fuse = l->stop < 0 ? -1 : open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK);
	l->mount = l->fuse < 0 ? -1 : mount_detached(l->fuse);
	if (l->mount >= 0 && (errno = csv_thread_start(&l->thread, serve, l)) == 0) {
		m->sync_listener = l;
		m->keeper->update_sync(m);
		return;
	}
	csv_info("sync(2) will not wait for this volume: cannot mount fuseblk on a loop device: %s", strerror(errno));
	listener_free(l);
}

void sync_listener_stop(struct csv_mount *m)
{
	struct csv_sync_listener *l = m->sync_listener;

	if (!l)
		return;
	eventfd_write(l->stop, 1);
	pthread_join(l->thread, NULL);
	m->sync_listener = NULL;
	m->keeper->update_sync(m);
	listener_free(l);
}

/* ---- for a successor --------------------------------------------------------------------- */

bool sync_listener_pause(struct csv_mount *m, uint64_t until_ns)
{
	while (m->sync_listener && pthread_mutex_trylock(&m->sync_listener->serving)) {
		if (m->env->mono_ns(m->env) > until_ns)
			return false;
		poll(NULL, 0, 1);
	}
	return true;
}

void sync_listener_continue(struct csv_mount *m)
{
	if (m->sync_listener)
		pthread_mutex_unlock(&m->sync_listener->serving);
}

void sync_listener_descriptors(const struct csv_mount *m, int fd[2])
{
	fd[0] = m->sync_listener ? m->sync_listener->fuse : -1;
	fd[1] = m->sync_listener ? m->sync_listener->mount : -1;
}

enum csv_err sync_listener_adopt(struct csv_mount *m, int fuse, int mount)
{
	struct csv_sync_listener *l = m->sync_listener = listener_new(m);

	if (!l)
		return CSV_NOMEM;
	l->fuse = fuse;
	l->mount = mount;
	pthread_mutex_lock(&l->serving);
	return l->stop < 0 || csv_thread_start(&l->thread, serve, l) ? CSV_NOMEM : CSV_OK;
}
