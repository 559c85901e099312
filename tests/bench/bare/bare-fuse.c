/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The least that a FUSE server must do for direct I/O, as the ceiling for csvfs in `make bench`.
 *
 * usage: bare-fuse FILE MOUNTPOINT THREADS
 *
 * It shows FILE at MOUNTPOINT, which is a regular file, reports "ok" as csvfs does, and serves until the unmount.
 * Each thread receives a request, does the I/O and replies.  With THREADS = 0, one thread does that with an io_uring.
 * With THREADS = queues, the requests come through io_uring too, to one thread on each processor.  That needs
 * Linux 6.14 and the parameter enable_uring of the fuse module. Requests must be aligned for O_DIRECT.
 *
 * There is no lock, allocation or copy in user space, and the kernel never has to ask for attributes during I/O.
 * Neither mode polls in a loop, because a hypervisor needs its processors for the guests.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <linux/fuse.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#define PAGE 4096u
#define MAX_IO (1u << 20)
#define SLOTS 128u /* requests in flight, and the largest number of threads */
#define BATCH 8u   /* the device gets work after this many requests, even if more are waiting */

/* FUSE over io_uring, which the headers of Debian 12 lack. */
#define INIT_OVER_IO_URING (1ull << 41)
enum queue_op { QUEUE_REGISTER = 1, QUEUE_COMMIT_AND_FETCH };
struct queue_command {
	uint64_t flags, commit_id;
	uint16_t queue, padding[3];
};
struct queue_entry {
	char head[128], arguments[128]; /* these five fields are shared with the kernel */
	uint64_t flags, commit_id;
	uint32_t payload_size, reserved[3];
	struct io_uring *ring; /* NULL: the slot belongs to no queue */
	uint16_t queue;
	bool in_io;
	struct iovec memory[2];
};

/* One request.  The headers end where `data` begins, so that O_DIRECT can use the payload in place. */
struct slot {
	struct queue_entry entry;
	char padding[PAGE - sizeof(struct queue_entry) - sizeof(struct fuse_in_header) - sizeof(struct fuse_write_in)];
	struct fuse_in_header head;
	struct fuse_write_in io; /* a READ has its offset and size in the same places */
	char data[MAX_IO + PAGE];
};

static alignas(PAGE) struct slot slots[SLOTS];
static int fuse_fd, file_fd;
static uint64_t file_size;

static bool use_queues;

static void send_command(struct slot *s, enum queue_op op)
{
	struct queue_command command = { .commit_id = s->entry.commit_id, .queue = s->entry.queue };
	struct io_uring_sqe *sqe = io_uring_get_sqe(s->entry.ring);

	io_uring_prep_rw(IORING_OP_URING_CMD, sqe, fuse_fd, s->entry.memory, 2, 0);
	sqe->cmd_op = op;
	memcpy((char *)sqe + offsetof(struct io_uring_sqe, cmd), &command, sizeof(command));
	io_uring_sqe_set_data(sqe, s);
}

static void reply(struct slot *s, int error, void *body, size_t size)
{
	struct fuse_out_header head = { .len = sizeof(head) + size, .error = -error, .unique = s->head.unique };
	struct iovec iov[] = { { &head, sizeof(head) }, { body, size } };

	if (s->entry.ring) {
		memcpy(s->entry.head, &head, sizeof(head));
		if (size && body != s->data)
			memcpy(s->data, body, size);
		s->entry.payload_size = (uint32_t)size;
		send_command(s, QUEUE_COMMIT_AND_FETCH);
	} else if (writev(fuse_fd, iov, 2) < 0 && errno != ENOENT) { /* ENOENT: the caller has gone */
		err(1, "cannot reply");
	}
}

/* `result` is the number of bytes, or a negative errno. */
static void reply_io(struct slot *s, ssize_t result)
{
	struct fuse_write_out written = { .size = (uint32_t)result };

	if (result < 0)
		reply(s, (int)-result, NULL, 0);
	else if (s->head.opcode == FUSE_WRITE)
		reply(s, 0, &written, sizeof(written));
	else
		reply(s, 0, s->data, (size_t)result);
}

static void reply_init(struct slot *s)
{
	struct fuse_init_in in;
	struct fuse_init_out out = {
		.major = FUSE_KERNEL_VERSION,
		.minor = FUSE_KERNEL_MINOR_VERSION,
		.max_background = SLOTS,
		.congestion_threshold = SLOTS,
		.max_write = MAX_IO,
		.max_pages = MAX_IO / PAGE,
	};

	memcpy(&in, (const char *)s + offsetof(struct slot, io), sizeof(in));
	out.flags = in.flags & (FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES | FUSE_HANDLE_KILLPRIV_V2);
	if (use_queues) {
		out.flags |= FUSE_INIT_EXT;
		out.flags2 = in.flags2 & INIT_OVER_IO_URING >> 32;
		if (!out.flags2)
			errx(1, "this kernel does not offer FUSE over io_uring");
	}
	reply(s, 0, &out, sizeof(out));
}

/* Answers a request that needs no I/O.  Returns false for READ, WRITE and FSYNC. */
static bool answer_at_once(struct slot *s)
{
	switch (s->head.opcode) {
	case FUSE_READ:
	case FUSE_WRITE:
	case FUSE_FSYNC:
		return false;
	case FUSE_INIT:
		reply_init(s);
		break;
	case FUSE_GETATTR: {
		struct fuse_attr_out out = {
			.attr_valid = 86400,
			.attr = { .ino = FUSE_ROOT_ID, .size = file_size, .mode = S_IFREG | 0600, .nlink = 1 },
		};

		reply(s, 0, &out, sizeof(out));
		break;
	}
	case FUSE_OPEN: {
		struct fuse_open_out out = { .open_flags = FOPEN_DIRECT_IO | FOPEN_PARALLEL_DIRECT_WRITES };

		reply(s, 0, &out, sizeof(out));
		break;
	}
	case FUSE_FORGET:
	case FUSE_BATCH_FORGET:
	case FUSE_INTERRUPT:
		break;
	default:
		reply(s, ENOSYS, NULL, 0);
	}
	return true;
}

/* Receives the next request for I/O, or returns false if a non-blocking /dev/fuse has none.  Exits at the unmount. */
static bool receive(struct slot *s)
{
	for (;;) {
		if (read(fuse_fd, (char *)s + offsetof(struct slot, head), sizeof(*s) - offsetof(struct slot, head)) >
		    0) {
			if (!answer_at_once(s))
				return true;
		} else if (errno == EAGAIN) {
			return false;
		} else if (errno == ENODEV) {
			_exit(0);
		} else if (errno != EINTR && errno != ENOENT) {
			err(1, "cannot receive a request");
		}
	}
}

static void *serve_blocking(void *slot)
{
	struct slot *s = slot;

	while (receive(s)) {
		ssize_t result;

		if (s->head.opcode == FUSE_READ)
			result = pread(file_fd, s->data, s->io.size, (off_t)s->io.offset);
		else if (s->head.opcode == FUSE_WRITE)
			result = pwrite(file_fd, s->data, s->io.size, (off_t)s->io.offset);
		else
			result = fdatasync(file_fd);
		reply_io(s, result < 0 ? -errno : result);
	}
	return NULL;
}

static void serve_threads(unsigned count)
{
	pthread_t thread;

	for (unsigned i = 1; i < count; i++)
		if ((errno = pthread_create(&thread, NULL, serve_blocking, &slots[i])))
			err(1, "cannot start a thread");
	serve_blocking(&slots[0]);
}

static void queue_io(struct io_uring *ring, struct slot *s)
{
	struct io_uring_sqe *sqe = io_uring_get_sqe(ring);

	if (s->head.opcode == FUSE_READ)
		io_uring_prep_read(sqe, file_fd, s->data, s->io.size, s->io.offset);
	else if (s->head.opcode == FUSE_WRITE)
		io_uring_prep_write(sqe, file_fd, s->data, s->io.size, s->io.offset);
	else
		io_uring_prep_fsync(sqe, file_fd, IORING_FSYNC_DATASYNC);
	io_uring_sqe_set_data(sqe, s);
}

static void serve_ring(void)
{
	struct slot *idle[SLOTS]; /* a stack, so that the slots in use stay in the processor's cache */
	unsigned idle_count = 0;
	bool polling = false; /* the ring waits for /dev/fuse */
	struct io_uring ring;

	if (io_uring_queue_init(2 * SLOTS, &ring, IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN) &&
	    (errno = -io_uring_queue_init(2 * SLOTS, &ring, 0)))
		err(1, "cannot set up an io_uring");
	if (fcntl(fuse_fd, F_SETFL, O_NONBLOCK))
		err(1, "cannot make /dev/fuse non-blocking");
	for (; idle_count < SLOTS; idle_count++)
		idle[idle_count] = &slots[idle_count];
	for (;;) {
		struct io_uring_cqe *cqe;

		for (unsigned n = 0; n < BATCH && !polling && idle_count > 0 && receive(idle[idle_count - 1]); n++)
			queue_io(&ring, idle[--idle_count]);
		if (!polling && idle_count > 0) {
			struct io_uring_sqe *sqe = io_uring_get_sqe(&ring);

			io_uring_prep_poll_add(sqe, fuse_fd, POLLIN);
			io_uring_sqe_set_data(sqe, NULL);
			polling = true;
		}
		errno = -io_uring_submit_and_wait(&ring, 1);
		if (errno > 0 && errno != EINTR)
			err(1, "cannot submit I/O");
		for (; io_uring_peek_cqe(&ring, &cqe) == 0; io_uring_cqe_seen(&ring, cqe)) {
			struct slot *s = io_uring_cqe_get_data(cqe);

			if (s) {
				reply_io(s, cqe->res);
				idle[idle_count++] = s;
			} else {
				polling = false;
			}
		}
	}
}

/* Serves the requests of one processor, on that processor. */
static void *serve_queue(void *number)
{
	unsigned queue = (unsigned)(uintptr_t)number, depth = SLOTS / 2;
	struct slot *own = aligned_alloc(PAGE, depth * sizeof(*own));
	struct io_uring_cqe *cqe;
	struct io_uring ring;
	cpu_set_t processor;

	CPU_ZERO(&processor);
	CPU_SET(queue, &processor);
	sched_setaffinity(0, sizeof(processor), &processor); /* an offline processor still needs its queue */
	errno = -io_uring_queue_init(SLOTS, &ring,
				     IORING_SETUP_SQE128 | IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN);
	if (errno || !own)
		err(1, "cannot set up a queue");
	for (struct slot *s = own; s < own + depth; s++) {
		s->entry = (struct queue_entry){
			.ring = &ring,
			.queue = (uint16_t)queue,
			.memory = { { &s->entry, offsetof(struct queue_entry, ring) }, { s->data, sizeof(s->data) } },
		};
		send_command(s, QUEUE_REGISTER);
	}
	while (io_uring_submit_and_wait(&ring, 1) >= 0) {
		for (; io_uring_peek_cqe(&ring, &cqe) == 0; io_uring_cqe_seen(&ring, cqe)) {
			struct slot *s = io_uring_cqe_get_data(cqe);

			if (s->entry.in_io) {
				s->entry.in_io = false;
				reply_io(s, cqe->res);
				continue;
			}
			if (cqe->res == -ENOTCONN) /* the unmount */
				return NULL;
			if (cqe->res < 0)
				errx(1, "cannot receive a request: %s", strerror(-cqe->res));
			memcpy(&s->head, s->entry.head, sizeof(s->head));
			memcpy(&s->io, s->entry.arguments, sizeof(s->io));
			s->entry.in_io = !answer_at_once(s);
			if (s->entry.in_io)
				queue_io(&ring, s);
		}
	}
	errx(1, "cannot submit I/O");
}

/* INIT and FORGET still come through /dev/fuse. */
static void serve_queues(void)
{
	pthread_t thread;

	if (read(fuse_fd, (char *)slots + offsetof(struct slot, head), MAX_IO + PAGE) <= 0)
		err(1, "cannot receive INIT");
	reply_init(slots);
	for (uintptr_t queue = 0; queue < (uintptr_t)get_nprocs_conf(); queue++)
		if ((errno = pthread_create(&thread, NULL, serve_queue, (void *)queue)))
			err(1, "cannot start a thread");
	serve_blocking(slots);
}

int main(int argc, char **argv)
{
	char options[96], *end = NULL;
	unsigned long threads = argc == 4 ? strtoul(argv[3], &end, 10) : 0;
	const char *ready = getenv("CSV_READY_FD");
	off_t size;

	use_queues = argc == 4 && strcmp(argv[3], "queues") == 0;
	if (!use_queues && (!end || *end || end == argv[3] || threads > SLOTS))
		errx(2, "usage: bare-fuse FILE MOUNTPOINT THREADS, with 1 to %u threads, 0 for io_uring, or queues",
		     SLOTS);
	file_fd = open(argv[1], O_RDWR | O_DIRECT);
	if (file_fd < 0 && errno == EINVAL) /* tmpfs before Linux 6.6; csvfs does the same */
		file_fd = open(argv[1], O_RDWR);
	size = file_fd < 0 ? -1 : lseek(file_fd, 0, SEEK_END); /* fstat() has no size for a disk */
	if (size < 0)
		err(1, "cannot open %s", argv[1]);
	file_size = (uint64_t)size;
	fuse_fd = open("/dev/fuse", O_RDWR);
	if (fuse_fd < 0)
		err(1, "cannot open /dev/fuse");
	snprintf(options, sizeof(options), "fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other,max_read=%u", fuse_fd,
		 S_IFREG, MAX_IO);
	if (mount("bare-fuse", argv[2], "fuse.bare", MS_NOATIME | MS_NOSUID | MS_NODEV, options))
		err(1, "cannot mount on %s", argv[2]);
	dprintf(ready ? atoi(ready) : STDOUT_FILENO, "ok\n");
	if (use_queues)
		serve_queues();
	else if (threads)
		serve_threads((unsigned)threads);
	else
		serve_ring();
	return 1;
}
