/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Answers small reads and writes faster than one session can send them, for tests/bench/iscsi-session.  It stores
 * nothing.
 *
 * usage: instant-target INITIATOR_FD TARGET_FD
 *
 * Both are connected sockets.  A real target handles the login and the questions about the LUN.  This program takes
 * over at the first READ (16) or WRITE (16) of another block than 0.  The offsets are those of RFC 7143, section 11.
 */
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HEADER 48u
#define DATA_MAX 8192u
#define WINDOW 128u

enum { SCSI_COMMAND = 0x01, LOGOUT = 0x06, SCSI_RESPONSE = 0x21, DATA_IN = 0x25, LOGOUT_RESPONSE = 0x26 };
enum { FINAL = 0x80, HAS_STATUS = 0x01, READ_16 = 0x88, WRITE_16 = 0x8a };

static uint8_t in[WINDOW * (HEADER + DATA_MAX)], out[sizeof(in)];
static uint32_t status_number;

[[noreturn]] static void fail(const char *what)
{
	fprintf(stderr, "instant-target: %s\n", what);
	exit(1);
}

static uint32_t get(const uint8_t *at)
{
	return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

static void put(uint8_t *at, uint32_t value)
{
	for (int i = 0; i < 4; i++)
		at[i] = (uint8_t)(value >> (24 - 8 * i));
}

static size_t receive(int fd, uint8_t *data, size_t room)
{
	ssize_t got = read(fd, data, room);

	if (got <= 0)
		exit(0);
	return (size_t)got;
}

static void send_all(int fd, const uint8_t *data, size_t len)
{
	if (len && write(fd, data, len) != (ssize_t)len)
		fail("cannot send");
}

static size_t length_of(const uint8_t *pdu)
{
	return HEADER + ((get(pdu + 4) + 3) & ~3u);
}

static bool is_load(const uint8_t *pdu)
{
	return (pdu[0] & 0x3f) == SCSI_COMMAND && (pdu[32] == READ_16 || pdu[32] == WRITE_16) && get(pdu + 38);
}

/* Returns the length of the answer. */
static size_t answer(const uint8_t *pdu, uint8_t *to)
{
	uint32_t len = is_load(pdu) && pdu[32] == READ_16 ? get(pdu + 20) : 0;

	if ((pdu[0] & 0x3f) != LOGOUT && (!is_load(pdu) || get(pdu + 20) > DATA_MAX))
		fail("it can answer only small reads and writes");
	memset(to, 0, HEADER);
	to[0] = !is_load(pdu) ? LOGOUT_RESPONSE : len ? DATA_IN : SCSI_RESPONSE;
	to[1] = FINAL | (len ? HAS_STATUS : 0);
	put(to + 4, len);
	put(to + 16, get(pdu + 16));
	put(to + 24, status_number++);
	put(to + 28, get(pdu + 24) + 1);
	put(to + 32, get(pdu + 24) + WINDOW);
	return HEADER + len;
}

int main(int argc, char **argv)
{
	struct pollfd fds[2];
	bool answers = false;
	size_t filled = 0;

	if (argc != 3)
		fail("usage: instant-target INITIATOR_FD TARGET_FD");
	for (int i = 0; i < 2; i++)
		fds[i] = (struct pollfd){ .fd = (int)strtol(argv[1 + i], NULL, 10), .events = POLLIN };
	for (;;) {
		size_t taken = 0, made = 0;

		if (!answers && poll(fds, 2, -1) > 0 && fds[1].revents) {
			send_all(fds[0].fd, out, receive(fds[1].fd, out, sizeof(out)));
			continue;
		}
		filled += receive(fds[0].fd, in + filled, sizeof(in) - filled);
		for (; filled - taken >= HEADER && filled - taken >= length_of(in + taken);
		     taken += length_of(in + taken)) {
			if (!answers && is_load(in + taken)) {
				answers = true;
				status_number = get(in + taken + 28);
			}
			if (answers)
				made += answer(in + taken, out + made);
			else
				send_all(fds[1].fd, in + taken, length_of(in + taken));
		}
		send_all(fds[0].fd, out, made);
		memmove(in, in + taken, filled -= taken);
	}
}
