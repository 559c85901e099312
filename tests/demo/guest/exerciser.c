// SPDX-License-Identifier: GPL-2.0-or-later
/*
 * The program of the soak's guests. It writes the rounds of pattern.h to all its disks at once, flushes seldom, and
 * checks every sector before it overwrites or zeroes it. So it also notices the loss of a write that was never flushed.
 *
 *   exerciser SEED DISK...
 *   exerciser --check ROUND SEED DISK...    only checks that the whole disks are as they were after ROUND
 *
 * Output and input, a line each:
 *   HELLO         asks for the line FROM
 *   FROM <n>      (input) round n was the last that an earlier boot has flushed; 0 for new disks
 *   READY         the disks hold everything up to round n
 *   R <n> <ms>    the writes of round n are acknowledged
 *   F <n>         they are flushed
 *   SIZE <d> <n>  disk d has grown to n bytes; the rounds do not use the new space
 *   STOP          (input) check, flush and exit
 *   E <text>      a lost or wrong record, or an I/O error; the exit code is 1
 */
#define _GNU_SOURCE /* O_DIRECT, fallocate */
#include "pattern.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

#define MAX_DISKS 4
#define MAX_REQUESTS (MAX_DISKS * (PATTERN_WRITES + 1))
#define REST_MS 10 /* between two rounds, which leaves processor time for the cluster */
/*
 * QEMU reuses a zeroed cluster of a qcow2 before it writes the table that has freed it. On any filesystem, a power cut
 * can then leave other data in the zeroed range. So this disk is flushed after zeroing.
 */
#define QCOW2_DISK 1

struct disk {
	struct pattern pattern;
	int fd;
	off_t size;
};

struct request {
	struct iocb iocb;
	const struct disk *disk;
	struct span span;
	uint8_t *buf; /* a zone's size */
};

static uint32_t seed;
static struct disk disks[MAX_DISKS];
static const struct disk *disks_end = disks;
static struct request requests[MAX_REQUESTS];
static unsigned queued;
static aio_context_t context;

[[noreturn]] static void fail(const char *what, const char *why)
{
	printf("E %s: %s\n", what, why);
	exit(1);
}

/* ---- requests that run at the same time ---- */

static uint8_t *queue(const struct disk *disk, uint16_t opcode, struct span span)
{
	struct request *r = &requests[queued++];

	r->disk = disk;
	r->span = span;
	r->iocb = (struct iocb){ .aio_data = (uint64_t)span.count * PATTERN_SECTOR,
				 .aio_lio_opcode = opcode,
				 .aio_fildes = (uint32_t)disk->fd,
				 .aio_buf = span.count ? (uintptr_t)r->buf : 0,
				 .aio_nbytes = (uint64_t)span.count * PATTERN_SECTOR,
				 .aio_offset = pattern_offset(&disk->pattern, span) };
	return r->buf;
}

/* Runs the queued requests to their end, and returns their number. */
static unsigned submit(const char *what)
{
	struct iocb *list[MAX_REQUESTS];
	struct io_event events[MAX_REQUESTS];
	unsigned count = queued;

	for (unsigned i = 0; i < count; i++)
		list[i] = &requests[i].iocb;
	if (syscall(SYS_io_submit, context, (long)count, list) != count)
		fail(what, strerror(errno));
	for (long done = 0, got; done < count; done += got > 0 ? got : 0) {
		got = syscall(SYS_io_getevents, context, count - done, count - done, events + done, NULL);
		if (got < 0 && errno != EINTR) /* SIGSTOP interrupts the wait */
			fail(what, strerror(errno));
	}
	for (unsigned i = 0; i < count; i++)
		if (events[i].res != (int64_t)events[i].data)
			fail(what, events[i].res < 0 ? strerror((int)-events[i].res) : "short transfer");
	queued = 0;
	return count;
}

static void read_and_check(uint32_t sure, uint32_t begun)
{
	unsigned count = submit("read");
	char why[256];

	for (const struct request *r = requests; r < requests + count; r++)
		if (!pattern_check(&r->disk->pattern, r->span, sure, begun, r->buf, why, sizeof(why)))
			fail("check", why);
}

/* ---- the steps of a round ---- */

/* Checks the newest @count zones, of those that @begun has reached. */
static void check_zones(uint32_t count, uint32_t sure, uint32_t begun)
{
	uint32_t newest = pattern_newest_zone(begun);

	for (uint32_t back = 0; back < count && back <= newest; back++) {
		for (const struct disk *disk = disks; disk < disks_end; disk++)
			queue(disk, IOCB_CMD_PREAD, (struct span){ newest - back, 0, PATTERN_ZONE_SECTORS });
		read_and_check(sure, begun);
	}
}

/* Checks what @round will destroy, and one recent write. The first write of a new zone finds cold caches. */
static void check_before(uint32_t round)
{
	struct span oldest;
	bool zeroes = pattern_zeroes(round, &oldest);

	for (const struct disk *disk = disks; disk < disks_end; disk++) {
		queue(disk, IOCB_CMD_PREAD, zeroes ? oldest : pattern_write(&disk->pattern, round, 0));
		for (unsigned which = 1; which < PATTERN_WRITES; which++)
			queue(disk, IOCB_CMD_PREAD, pattern_write(&disk->pattern, round, which));
		queue(disk, IOCB_CMD_PREAD, pattern_earlier_write(&disk->pattern, round));
	}
	read_and_check(round - 1, round - 1);
}

static void write_round(uint32_t round)
{
	struct span span;

	for (const struct disk *disk = disks; disk < disks_end; disk++) {
		/* Unlike a discard, this guarantees zeros on a block device too. */
		if (pattern_zeroes(round, &span) && fallocate(disk->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
							      pattern_offset(&disk->pattern, span), PATTERN_ZONE_BYTES))
			fail("write zeros", strerror(errno));
		if (pattern_zeroes(round, &span) && disk->pattern.disk == QCOW2_DISK && fdatasync(disk->fd))
			fail("flush", strerror(errno));
		for (unsigned which = 0; which < PATTERN_WRITES; which++) {
			span = pattern_write(&disk->pattern, round, which);
			pattern_fill(&disk->pattern, span, round, queue(disk, IOCB_CMD_PWRITE, span));
		}
	}
	submit("write");
}

/* The host must have the line before the next write, or it would take that write for one from the future. */
static void flush(uint32_t round)
{
	for (const struct disk *disk = disks; disk < disks_end; disk++)
		queue(disk, IOCB_CMD_FDSYNC, (struct span){ 0 });
	submit("flush");
	printf("F %u\n", round);
	tcdrain(STDOUT_FILENO);
}

/* ---- the run ---- */

static const char *read_line(void)
{
	static char line[64];

	if (!fgets(line, sizeof(line), stdin))
		fail("input", "it has ended");
	return line;
}

static uint32_t number(const char *text)
{
	char *end;
	unsigned long value = strtoul(text, &end, 10);

	if (end == text || (*end && *end != '\n') || value > UINT32_MAX)
		fail(text, "not a number");
	return (uint32_t)value;
}

/* Any part of the rounds up to the next flush may be on the disks. They are written again. Returns the last of them. */
static uint32_t recover(uint32_t flushed)
{
	uint32_t begun = flushed + 1;

	while (!pattern_flushes(seed, begun))
		begun++;
	check_zones(PATTERN_MIN_ZONES, flushed, begun);
	puts("READY");
	for (uint32_t round = flushed + 1; round <= begun; round++)
		write_round(round);
	flush(begun);
	return begun;
}

static bool rest_and_go_on(void)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };

	return poll(&input, 1, REST_MS) != 1 || strcmp(read_line(), "STOP\n") != 0;
}

static void report_growth(void)
{
	for (struct disk *disk = disks; disk < disks_end; disk++) {
		off_t size = lseek(disk->fd, 0, SEEK_END);

		if (size != disk->size)
			printf("SIZE %u %lld\n", disk->pattern.disk, (long long)size);
		disk->size = size;
	}
}

static void exercise(void)
{
	const char *line;
	uint32_t round;

	puts("HELLO");
	line = read_line();
	round = recover(number(strncmp(line, "FROM ", 5) ? line : line + 5));
	while (rest_and_go_on()) {
		struct timespec now;

		report_growth();
		check_before(++round);
		write_round(round);
		clock_gettime(CLOCK_MONOTONIC, &now);
		printf("R %u %lld\n", round, (long long)now.tv_sec * 1000 + now.tv_nsec / 1000000);
		if (pattern_flushes(seed, round))
			flush(round);
	}
	check_zones(PATTERN_LIVE_ZONES, round, round);
	flush(round);
}

static void add_disk(const char *path, int mode)
{
	struct disk *disk = &disks[disks_end - disks];
	struct stat st;

	if (stat(path, &st))
		fail(path, strerror(errno));
	disk->fd = open(path, mode | (S_ISBLK(st.st_mode) ? O_DIRECT : 0));
	if (disk->fd < 0)
		fail(path, strerror(errno));
	disk->size = lseek(disk->fd, 0, SEEK_END);
	disk->pattern =
	    (struct pattern){ seed, (uint32_t)(disk - disks), (uint32_t)(disk->size / (off_t)PATTERN_ZONE_BYTES) };
	if (disk->pattern.zones < PATTERN_MIN_ZONES || disk->pattern.zones != disks[0].pattern.zones)
		fail(path, "all disks must have the same size, of at least 16 MiB");
	disks_end++;
}

int main(int argc, char **argv)
{
	bool only_check = argc > 1 && !strcmp(argv[1], "--check");
	int first_disk = only_check ? 4 : 2;

	if (argc <= first_disk || argc > first_disk + MAX_DISKS) {
		fprintf(stderr, "usage: exerciser [--check ROUND] SEED DISK...\n");
		return 2;
	}
	setvbuf(stdin, NULL, _IONBF, 0); /* poll() must see every line */
	setvbuf(stdout, NULL, _IOLBF, 0);
	seed = number(argv[first_disk - 1]);
	for (int i = first_disk; i < argc; i++)
		add_disk(argv[i], only_check ? O_RDONLY : O_RDWR);
	for (unsigned i = 0; i < MAX_REQUESTS; i++) {
		requests[i].buf = aligned_alloc(4096, PATTERN_ZONE_BYTES);
		if (!requests[i].buf)
			fail("memory", strerror(errno));
	}
	if (syscall(SYS_io_setup, MAX_REQUESTS, &context))
		fail("io_setup", strerror(errno));
	if (only_check)
		check_zones(disks[0].pattern.zones, number(argv[2]), number(argv[2]));
	else
		exercise();
	return 0;
}
