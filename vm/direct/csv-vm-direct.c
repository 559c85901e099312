/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The process beside QEMU for a direct disk, which vm/launch/direct.py starts.  It gives csvfs a copy of QEMU's own
 * descriptor of the image.  So the guest's I/O has the handle and the lease that it would have through FUSE.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/pidfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/version.h"
#include "lib/text/number.h"
#include "vm/direct/messages.h"
#include "vm/direct/queues.h"
#include "vm/direct/size.h"
#include "vm/direct/trouble.h"
#include "vm/direct/zeros.h"

#define SETTLE_NS 500'000 /* QEMU starts a queue with a series of messages, each of which would stop it again */
#define START_MS 600'000  /* for libvirt, from its hook until QEMU connects */

static const char usage[] = "usage: csv-vm-direct NAME PATH SERIAL DOMAIN QEMU CONNECTION IMAGE RECORD QUEUES LIMIT "
			    "DISCARDS SECTOR PHYSICAL-SECTOR\n"
			    "csv-vm-launch starts this program for each direct disk.\n";

/* ---- the start ---- */

static bool parse(struct disk *d, int argc, char **argv)
{
	enum { QEMU, CONNECTION, IMAGE, RECORD, QUEUES, LIMIT, DISCARDS, LOGICAL, PHYSICAL, NUMBERS, TEXTS = 5 };
	uint64_t n[NUMBERS];

	if (argc != TEXTS + NUMBERS)
		return false;
	for (int i = 0; i < NUMBERS; i++)
		if (!csv_number(argv[TEXTS + i], 0, i == LIMIT ? INT64_MAX : INT32_MAX, &n[i]))
			return false;
	*d = (struct disk){ .name = argv[1],
			    .path = argv[2],
			    .serial = argv[3],
			    .domain = argv[4],
			    .qemu = (pid_t)n[QEMU],
			    .peer = (int)n[CONNECTION],
			    .image = (int)n[IMAGE],
			    .record = (int)n[RECORD] ?: -1,
			    .nqueues = (uint32_t)n[QUEUES],
			    .limit = n[LIMIT],
			    .discards = n[DISCARDS],
			    .sector_size = (uint32_t)n[LOGICAL],
			    .physical_sector_size = (uint32_t)n[PHYSICAL],
			    .channel = -1,
			    .log.fd = -1,
			    .flushed = true };
	return d->nqueues && d->nqueues <= UINT16_MAX && d->sector_size >= SECTOR;
}

/* It asks no filesystem, because another mount of the VM may hang. */
static bool is_image(int folder, const char *name, const struct statx *image)
{
	struct statx st;

	return statx(folder, name, AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &st) == 0 &&
	       st.stx_ino == image->stx_ino && st.stx_dev_major == image->stx_dev_major &&
	       st.stx_dev_minor == image->stx_dev_minor;
}

/* Replaces the O_PATH descriptor d->image, whose number is in the record, with QEMU's own.  Returns QEMU's pidfd. */
static int borrow_image(const struct disk *d)
{
	int process = pidfd_open(d->qemu, 0);
	struct statx image;
	struct stat link;

	must(process, "find QEMU");
	must(statx(d->image, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &image), "examine the image");
	csv_dir_each(open, "/proc/%d/fd", (int)d->qemu) {
		uint64_t number;
		int fd;

		if (!csv_number(open.name, 0, INT32_MAX, &number) ||
		    fstatat(open.fd, open.name, &link, AT_SYMLINK_NOFOLLOW) || !(link.st_mode & S_IWUSR) ||
		    !is_image(open.fd, open.name, &image))
			continue;
		fd = must(pidfd_getfd(process, (int)number, 0), "get QEMU's file");
		if (is_image(fd, "", &image)) {
			must(dup2(fd, d->image), "keep QEMU's file");
			return process; /* closing the copy would wait for csvfs */
		}
		close(fd);
	}
	give_up("QEMU does not have its file open. Under libvirt, set lock_manager in qemu.conf");
}

static int accept_peer(int listener, pid_t *pid)
{
	int peer = must(accept4(listener, NULL, NULL, SOCK_CLOEXEC), "accept a connection");
	struct ucred who;

	must(getsockopt(peer, SOL_SOCKET, SO_PEERCRED, &who, &(socklen_t){ sizeof(who) }), "identify a connection");
	*pid = who.pid;
	return peer;
}

/* d->peer listens.  One process connects twice: as our lock manager, which has opened the image, and then as QEMU. */
static void await_domain(struct disk *d)
{
	struct pollfd waits[] = { { d->peer, POLLIN }, { -1, POLLIN } };
	pid_t other;
	int peer;

	if (!must(poll(waits, 1, START_MS), "wait for QEMU"))
		give_up("QEMU has not connected");
	peer = accept_peer(d->peer, &d->qemu);
	waits[1].fd = borrow_image(d);
	if (send(peer, "+", 1, MSG_NOSIGNAL) != 1)
		quit();
	do {
		close(peer);
		if (!must(poll(waits, 2, -1), "wait for QEMU") || !waits[0].revents)
			quit();
		peer = accept_peer(d->peer, &other);
	} while (other != d->qemu);
	close(waits[1].fd);
	descriptor_replace(&d->peer, peer);
}

/* QEMU opens its drives before its devices. */
static void await_qemu(const struct disk *d)
{
	if (recv(d->peer, &(char){ 0 }, 1, MSG_PEEK) != 1)
		quit();
	close(borrow_image(d));
}

/* Whether QEMU continues a guest from a migration or from saved memory. */
static bool is_incoming(pid_t qemu)
{
	csv_argument_each(word, qemu)
		if (strcmp(word.text, "-incoming") == 0)
			return true;
	return false;
}

/* ---- serving ---- */

static void prepare(struct disk *d, int changes)
{
	struct csv_ioctl_queue question = { .flags = CSV_QUEUE_FLAGS };

	/* This also tells csvfs that queues will come. */
	d->knows = (uint32_t)must(ioctl(d->image, CSV_IOC_QUEUE, &question), "reach csvfs");
	d->queue = calloc(d->nqueues, sizeof(*d->queue));
	if (!d->queue)
		give_up("the host has no memory");
	for (unsigned i = 0; i < d->nqueues; i++)
		d->queue[i].kick = d->queue[i].call = -1;
	d->events = must(epoll_create1(EPOLL_CLOEXEC), "make an epoll");
	must(epoll_ctl(d->events, EPOLL_CTL_ADD, d->peer, &(struct epoll_event){ EPOLLIN }), "watch QEMU");
	must(epoll_ctl(d->events, EPOLL_CTL_ADD, changes, &(struct epoll_event){ EPOLLIN }), "watch the image");
}

static bool has_message(const struct disk *d, long within_ns)
{
	return ppoll(&(struct pollfd){ d->peer, POLLIN }, 1, &(struct timespec){ .tv_nsec = within_ns }, NULL) > 0;
}

/* Returns when QEMU has ended. */
static void serve(struct disk *d)
{
	bool arrives = is_incoming(d->qemu);
	int changes = size_open(d, arrives);

	prepare(d, changes);
	if (!messages_receive(d)) /* only now is QEMU sure to have made the guest's memory */
		return;
	for (;;) {
		if (!has_message(d, SETTLE_NS)) {
			arrives &= !queues_can_run(d);
			zeros_follow(d->qemu, arrives			     ? MIGRATION_ARRIVES
					      : d->features & BIT(F_LOG_ALL) ? MIGRATION_LEAVES
									     : MIGRATION_NONE);
			size_announce(d);
			queues_serve(d);
		}
		size_follow(d, changes);
		if (has_message(d, 0) && !messages_receive(d))
			return;
	}
}

int main(int argc, char **argv)
{
	static const int ignored[] = { SIGHUP, SIGINT, SIGTERM, SIGPIPE }; /* a guest that shuts down needs its disk */
	static struct disk d;
	bool is_domain;

	csv_version_option("csv-vm-direct", argc, argv);
	csv_help_option(usage, argc, argv);
	if (!parse(&d, argc, argv)) {
		fputs(usage, stderr);
		return 2;
	}
	for (size_t i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++)
		signal(ignored[i], SIG_IGN);
	trouble_init(d.name, d.record, d.domain);
	is_domain = !d.qemu;
	if (is_domain)
		await_domain(&d);
	else
		await_qemu(&d);
	serve(&d);
	/* The list fails if the mount has ended, and the lease with it. */
	if (is_domain && d.flushed && flistxattr(d.image, NULL, 0) >= 0)
		trouble_note_flushed();
	quit();
}
