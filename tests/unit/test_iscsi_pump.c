/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which thread sends an iSCSI command, and in how many packets (lib/bdev/iscsi_pump.c). */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "lib/bdev/iscsi_impl.h"
#include "tests/unit/iscsi_rig.h"

#define WRITES 100u
#define PATH_MS 20000

static alignas(BLOCK) char data[MIB], back[MIB];

struct write {
	struct csv_io io;
	struct iovec iov;
	atomic_int ended;
	enum csv_err err;
};

static void write_done(struct csv_io *io, enum csv_err err)
{
	struct write *w = io->arg;

	w->err = err;
	w->ended = 1;
}

static void start_write(struct csv_bdev *dev, struct write *w, uint64_t off)
{
	*w = (struct write){
		.io = { .op = CSV_IO_WRITE, .off = off, .len = BLOCK, .iov = &w->iov, .niov = 1, .done = write_done },
		.iov = { data, BLOCK },
	};
	w->io.arg = w;
	csv_bdev_submit(dev, &w->io);
}

/* Waits until the session's thread sleeps, and returns its socket. */
static int idle_socket(struct csv_bdev *dev)
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;
	int fd;

	pthread_mutex_lock(&d->session);
	fd = iscsi_get_fd(d->ctx);
	pthread_mutex_unlock(&d->session);
	return fd;
}

static unsigned long bytes_written_by_this_thread(void)
{
	FILE *file = fopen("/proc/thread-self/io", "re");
	char text[256] = "";

	assert_non_null(file);
	assert_true(fread(text, 1, sizeof(text) - 1, file) > 0);
	fclose(file);
	assert_non_null(strstr(text, "wchar:"));
	return strtoul(strstr(text, "wchar:") + strlen("wchar:"), NULL, 10);
}

/* The limit leaves room for the turn that the session's thread takes once a second. */
static void test_caller_sends(void **state)
{
	struct csv_bdev *dev;
	unsigned long written;
	sigset_t mask;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	fill(data, MIB, 1);
	written = bytes_written_by_this_thread();
	for (size_t i = 0; i < WRITES; i++) {
		idle_socket(dev);
		assert_int_equal(csv_bdev_write(dev, i * BLOCK, data + i * BLOCK, BLOCK, 0), CSV_OK);
	}
	assert_in_range((bytes_written_by_this_thread() - written) / BLOCK, WRITES / 2, WRITES);
	pthread_sigmask(SIG_BLOCK, NULL, &mask);
	assert_false(sigismember(&mask, SIGPIPE));
	assert_int_equal(csv_bdev_read(dev, 0, back, (size_t)WRITES * BLOCK), CSV_OK);
	assert_memory_equal(data, back, (size_t)WRITES * BLOCK);
	csv_bdev_close(dev);
}

/* The socket takes only a part of this, so the session's thread has to send the rest. */
static void test_caller_fills_socket(void **state)
{
	static struct write w[ISCSI_DEPTH + 8];
	const size_t count = sizeof(w) / sizeof(w[0]);
	struct csv_bdev *dev;
	int small = BLOCK;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	fill(data, BLOCK, 2);
	tgt_freeze();
	assert_int_equal(setsockopt(idle_socket(dev), SOL_SOCKET, SO_SNDBUF, &small, sizeof(small)), 0);
	for (size_t i = 0; i < count; i++)
		start_write(dev, &w[i], i * BLOCK);
	tgt_thaw();
	for (size_t i = 0; i < count; i++) {
		wait_until(&w[i].ended, 1, PATH_MS);
		assert_int_equal(w[i].err, CSV_OK);
		assert_int_equal(csv_bdev_read(dev, i * BLOCK, back, BLOCK), CSV_OK);
		assert_memory_equal(data, back, BLOCK);
	}
	assert_int_equal(dev->stats.sessions, 1);
	csv_bdev_close(dev);
}

/* Starts a write whose caller is the first to find the connection broken.  The frozen target cannot report it. */
static void write_to_broken_socket(struct node *n, struct write *w, uint64_t off)
{
	tgt_freeze();
	assert_int_equal(shutdown(idle_socket(n->dev), SHUT_WR), 0);
	start_write(n->dev, w, off);
	wait_until(&n->paused, 1, 10000); /* before the silence of the target would end the session */
	assert_int_equal(w->ended, 0);
	tgt_thaw();
	wait_until(&w->ended, 1, PATH_MS);
}

/* Safety rules: F2 */
static void test_caller_loses_session(void **state)
{
	struct write w;
	struct node a;

	NEEDS_TGT();
	node_open(&a, 0xa, PATH_MS);
	fill(data, BLOCK, 3);
	write_to_broken_socket(&a, &w, MIB);
	assert_int_equal(w.err, CSV_OK);
	assert_int_equal(a.judged, 2);			 /* F2 */
	assert_int_equal(csv_bdev_generation(a.dev), 1); /* J4 */
	assert_int_equal(csv_bdev_read(a.dev, MIB, back, BLOCK), CSV_OK);
	assert_memory_equal(data, back, BLOCK);
	node_close(&a);
}

/* F2: the slot is fenced, so neither the write that was held nor a later one may reach the LUN. */
/* Safety rules: F2 */
static void test_fenced_caller_sends_nothing(void **state)
{
	struct write w;
	struct node a;
	int image;

	NEEDS_TGT();
	node_open(&a, 0xa, PATH_MS);
	mark_slot(a.dev, a.key, FENCED);
	fill(data, BLOCK, 4);
	write_to_broken_socket(&a, &w, MIB);
	assert_int_equal(w.err, CSV_FENCED);
	idle_socket(a.dev);
	assert_int_equal(csv_bdev_write(a.dev, MIB, data, BLOCK, 0), CSV_FENCED);
	image = tgt_image();
	assert_int_equal(pread(image, back, BLOCK, MIB), BLOCK);
	assert_memory_not_equal(data, back, BLOCK);
	close(image);
	node_close(&a);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH_TGT(test_caller_sends),
		WITH_TGT(test_caller_fills_socket),
		WITH_TGT(test_caller_loses_session),
		WITH_TGT(test_fenced_caller_sends_nothing),
	};

	return RIG_RUN(tests);
}
