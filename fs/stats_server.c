/* SPDX-License-Identifier: GPL-2.0-or-later */
/* One thread answers. It waits neither for the LUN nor for a cluster lock, so it also answers while the volume hangs.
 */
#include "fs/stats_server.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/ctl/state.h"
#include "fs/lock/cache.h"
#include "fs/meta/alloc.h"
#include "fs/mount.h"
#include "lib/base/files.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"
#include "lib/host/peer.h"
#include "lib/text/number.h"

#define COUNT_NS 300000000u /* how long an answer waits for the free blocks to be counted */
#define SEND_S 1	    /* how long a client may leave its answer unread */
#define RETRY_US 100000u
#define BACKLOG 64

struct csv_stats_server {
	struct csv_mount *m;
	struct sockaddr_un folder, address;
	int fd;
	pthread_t thread;
	_Atomic bool stop;
	struct csv_work count;
	pthread_mutex_t lock; /* covers counting */
	pthread_cond_t counted;
	bool counting;
};

/* ---- an answer ---- */

static void run_count(struct csv_work *work)
{
	struct csv_stats_server *s = csv_list_entry(work, struct csv_stats_server, count);
	uint64_t unused;

	csv_alloc_free_blocks(&s->m->fs, &unused);
	pthread_mutex_lock(&s->lock);
	s->counting = false;
	pthread_cond_broadcast(&s->counted);
	pthread_mutex_unlock(&s->lock);
}

/* Counting reads the LUN, so a worker does it. If that takes too long, the answer has the previous figure. */
static void count_free(struct csv_stats_server *s)
{
	struct timespec until = csv_mono_timespec(csv_mono_ns() + COUNT_NS);

	pthread_mutex_lock(&s->lock);
	if (!s->counting && csv_fs_state(&s->m->fs) == CSV_OK) {
		s->counting = true;
		csv_workq_add(s->m->workq, &s->count);
		while (s->counting && !pthread_cond_timedwait(&s->counted, &s->lock, &until))
			;
	}
	pthread_mutex_unlock(&s->lock);
}

/* The rule of lockd/daemon/access.c for commands that only look. */
static bool may_read(const struct csv_stats_server *s, int client)
{
	struct ucred cred;
	socklen_t len = sizeof(cred);
	struct stat folder;

	if (getsockopt(client, SOL_SOCKET, SO_PEERCRED, &cred, &len))
		return false;
	if (cred.uid == 0 || cred.uid == geteuid())
		return true;
	return !stat(s->folder.sun_path, &folder) && folder.st_mode & S_IRGRP &&
	       csv_peer_in_group(client, &cred, folder.st_gid);
}

static bool send_all(int client, const void *data, size_t size)
{
	return send(client, data, size, MSG_NOSIGNAL) == (ssize_t)size;
}

static void answer(struct csv_stats_server *s, int client)
{
	const struct timeval limit = { .tv_sec = SEND_S };
	struct csv_stats_header header = { .magic = CSV_STATS_MAGIC,
					   .err = CSV_PERM,
					   .volume_size = sizeof(struct csv_stats_volume),
					   .disk_size = sizeof(struct csv_stats_disk) };
	struct csv_stats_volume volume = { 0 };
	struct csv_stats_disk *disks = NULL;
	struct csv_locks_stats locks;

	if (may_read(s, client)) {
		count_free(s);
		csv_mount_status(s->m, &volume.status);
		csv_locks_stats(s->m->locks, &locks);
		volume.lock_wait = locks.wait;
		volume.lock_waiters = locks.waiters;
		disks = csv_stats_read(&s->m->stats, s->m->opts.dir, &volume, &header.disks);
		header.err = disks ? CSV_OK : CSV_NOMEM;
	}
	setsockopt(client, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
	if (send_all(client, &header, sizeof(header)) && disks && send_all(client, &volume, sizeof(volume)))
		send_all(client, disks, header.disks * sizeof(*disks));
	free(disks);
}

static void *serve(void *arg)
{
	struct csv_stats_server *s = arg;

	while (!s->stop) {
		int client = accept4(s->fd, NULL, NULL, SOCK_CLOEXEC);

		if (client >= 0) {
			answer(s, client);
			close(client);
		} else if (!s->stop) {
			usleep(RETRY_US); /* out of descriptors or memory */
		}
	}
	return NULL;
}

/* ---- the socket ---- */

/* Removes the sockets of killed processes. It does not connect: that would make every other mount read its LUN. */
static void remove_stale(const struct csv_stats_server *s)
{
	uint64_t pid;

	csv_dir_each(e, "%s", s->folder.sun_path)
		if (csv_number(e.name, 1, INT_MAX, &pid) &&
		    ((pid_t)pid == getpid() || (kill((pid_t)pid, 0) && errno == ESRCH)))
			unlinkat(e.fd, e.name, 0);
}

static enum csv_err listen_on_socket(struct csv_stats_server *s)
{
	enum csv_err err = csv_stats_make_folder(s->m->opts.run_dir, &s->folder);
	char name[16];

	if (err)
		return err;
	snprintf(name, sizeof(name), "%d", (int)getpid());
	if (!csv_stats_address(s->m->opts.run_dir, name, &s->address))
		return CSV_NAMETOOLONG;
	remove_stale(s);
	s->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	/* The folder's mode decides who may connect. */
	if (s->fd < 0 || bind(s->fd, (const struct sockaddr *)&s->address, sizeof(s->address)) ||
	    chmod(s->address.sun_path, 0666) || listen(s->fd, BACKLOG))
		return csv_err_from_errno(errno);
	return CSV_OK;
}

static void destroy(struct csv_stats_server *s)
{
	if (s->fd >= 0) {
		unlink(s->address.sun_path);
		close(s->fd);
	}
	pthread_cond_destroy(&s->counted);
	pthread_mutex_destroy(&s->lock);
	free(s);
}

struct csv_stats_server *csv_stats_server_start(struct csv_mount *m)
{
	struct csv_stats_server *s = malloc(sizeof(*s));
	enum csv_err err = CSV_NOMEM;

	if (s) {
		*s = (struct csv_stats_server){ .m = m, .fd = -1, .count.fn = run_count };
		csv_list_init(&s->count.link);
		pthread_mutex_init(&s->lock, NULL);
		csv_cond_init_mono(&s->counted);
		err = listen_on_socket(s);
		if (!err && csv_thread_start(&s->thread, serve, s))
			err = CSV_NOMEM;
		if (!err)
			return s;
		destroy(s);
	}
	csv_warn("csvadm top and csvadm metrics will lack this mount's I/O: cannot create its socket: %s",
		 csv_err_text(err));
	return NULL;
}

void csv_stats_server_stop(struct csv_stats_server *s)
{
	if (!s)
		return;
	s->stop = true;
	shutdown(s->fd, SHUT_RDWR); /* ends accept() */
	pthread_join(s->thread, NULL);
	pthread_mutex_lock(&s->lock);
	while (s->counting)
		pthread_cond_wait(&s->counted, &s->lock);
	pthread_mutex_unlock(&s->lock);
	destroy(s);
}
