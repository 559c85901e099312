/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A relay before the only port that tgtd has.  A session is the initiator's name and its ISID (RFC 7143 4.4.1): a login
 * here gets another ISID, and so the target takes its session for a second one, which no login elsewhere ends.
 */
#include "tests/unit/other_port.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#define NEAR 3261 /* where we listen */
#define FAR 3260  /* the target */

/* RFC 7143 11.2 and 11.12 */
#define HEADER 48u
#define OPCODE 0x3f
#define SCSI_COMMAND 0x01
#define WRITE_16 0x8a
#define CDB 32
#define LOGIN 0x03
#define SCSI_RESPONSE 0x21
#define ISID_END 13

struct pdu {
	uint8_t bytes[HEADER + 1024 + (1 << 20)];
	size_t len;
};

static pthread_t to_target, from_target;
static int listener, near, far;
static atomic_bool will_hang, hangs, ended;
static atomic_int waiting, answered;
static uint8_t kept[1 << 20];
static size_t nkept;

static bool read_all(int fd, uint8_t *p, size_t len)
{
	while (len > 0) {
		ssize_t n = read(fd, p, len);

		if (n <= 0)
			return false;
		p += n;
		len -= (size_t)n;
	}
	return true;
}

static bool write_all(int fd, const uint8_t *p, size_t len)
{
	while (len > 0) {
		ssize_t n = send(fd, p, len, MSG_NOSIGNAL);

		if (n <= 0)
			return false;
		p += n;
		len -= (size_t)n;
	}
	return true;
}

static bool read_pdu(int fd, struct pdu *p)
{
	size_t more;

	if (!read_all(fd, p->bytes, HEADER))
		return false;
	more = 4u * p->bytes[4] + (((size_t)p->bytes[5] << 16 | (size_t)p->bytes[6] << 8 | p->bytes[7]) + 3) / 4 * 4;
	p->len = HEADER + more;
	return p->len <= sizeof(p->bytes) && read_all(fd, p->bytes + HEADER, more);
}

static void keep(const struct pdu *p)
{
	assert_true(nkept + p->len <= sizeof(kept));
	memcpy(kept + nkept, p->bytes, p->len);
	nkept += p->len;
	waiting += (p->bytes[0] & OPCODE) == SCSI_COMMAND;
}

static void *to_target_main(void *arg)
{
	static struct pdu p;

	while (read_pdu(near, &p)) {
		if ((p.bytes[0] & OPCODE) == LOGIN)
			p.bytes[ISID_END] ^= 0x55;
		if (will_hang && (p.bytes[0] & OPCODE) == SCSI_COMMAND && p.bytes[CDB] == WRITE_16)
			hangs = true;
		if (hangs)
			keep(&p);
		else
			write_all(far, p.bytes, p.len);
	}
	return NULL;
}

static void *from_target_main(void *arg)
{
	static struct pdu p;
	struct sockaddr_in to = { .sin_family = AF_INET, .sin_port = htons(FAR) };

	to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	near = accept(listener, NULL, NULL);
	far = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_true(near >= 0 && connect(far, (struct sockaddr *)&to, sizeof(to)) == 0);
	assert_int_equal(pthread_create(&to_target, NULL, to_target_main, NULL), 0);
	while (read_pdu(far, &p)) {
		if (hangs)
			answered += (p.bytes[0] & OPCODE) == SCSI_RESPONSE;
		else
			write_all(near, p.bytes, p.len);
	}
	ended = true;
	return NULL;
}

void other_port_open(void)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_port = htons(NEAR) };
	int yes = 1;

	at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	will_hang = hangs = ended = false;
	waiting = answered = 0;
	nkept = 0;
	listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes)), 0);
	assert_int_equal(bind(listener, (struct sockaddr *)&at, sizeof(at)), 0);
	assert_int_equal(listen(listener, 1), 0);
	assert_int_equal(pthread_create(&from_target, NULL, from_target_main, NULL), 0);
}

void other_port_hang(void)
{
	will_hang = true;
	close(listener);
}

int other_port_waiting(void)
{
	return waiting;
}

void other_port_wake(void)
{
	/* The initiator has given the session up: all that it sent is here. */
	pthread_join(to_target, NULL);
	write_all(far, kept, nkept);
	while (!ended && answered < waiting)
		usleep(1000);
	shutdown(far, SHUT_RDWR);
	pthread_join(from_target, NULL);
	close(far);
	close(near);
}
