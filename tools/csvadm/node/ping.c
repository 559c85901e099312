/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/ping.h"

#include <netdb.h>
#include <netinet/icmp6.h>
#include <netinet/ip_icmp.h>
#include <poll.h>
#include <stdbool.h>
#include <unistd.h>

#define TRIES 15
#define TRY_MS 200

/* The socket is connected, so whatever comes is from that address; of IPv4 it has the IP header before it. */
static bool is_answered(int fd, bool v6)
{
	struct pollfd p = { .fd = fd, .events = POLLIN };
	uint8_t packet[128];
	ssize_t n, at;

	if (poll(&p, 1, TRY_MS) <= 0)
		return false;
	n = recv(fd, packet, sizeof(packet), MSG_DONTWAIT);
	at = n > 0 && !v6 ? (packet[0] & 15) * 4 : 0;
	return n > at && packet[at] == (v6 ? ICMP6_ECHO_REPLY : ICMP_ECHOREPLY);
}

static bool echoes(int fd, bool v6)
{
	/* Type, code, checksum; all else is 0, so that is the complement of the first two.  IPv6's the kernel makes. */
	const uint8_t request[8] = { v6 ? ICMP6_ECHO_REQUEST : ICMP_ECHO, 0, 0xff - ICMP_ECHO, 0xff };

	for (int i = 0; i < TRIES; i++) {
		if (send(fd, request, sizeof(request), 0) > 0 && is_answered(fd, v6))
			return true;
	}
	return false;
}

enum csv_err csv_ping(const char *ip)
{
	const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_RAW };
	enum csv_err err = CSV_PERM;
	struct addrinfo *to;
	bool v6;
	int fd;

	if (getaddrinfo(ip, NULL, &hints, &to))
		return CSV_INVAL;
	v6 = to->ai_family == AF_INET6;
	fd = socket(to->ai_family, SOCK_RAW | SOCK_CLOEXEC, v6 ? (int)IPPROTO_ICMPV6 : (int)IPPROTO_ICMP);
	if (fd < 0)
		goto out;
	err = !connect(fd, to->ai_addr, to->ai_addrlen) && echoes(fd, v6) ? CSV_OK : CSV_UNREACH;
	close(fd);
out:
	freeaddrinfo(to);
	return err;
}
