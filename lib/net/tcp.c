/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/net/tcp.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/clock.h"

#define ISCSI_PORT "3260"
#define BACKLOG 64

void csv_tcp_address(const char *host, unsigned port, char address[CSV_TCP_ADDRESS_SIZE])
{
	if (strchr(host, ':'))
		snprintf(address, CSV_TCP_ADDRESS_SIZE, "[%.100s]:%u", host, port);
	else
		snprintf(address, CSV_TCP_ADDRESS_SIZE, "%.100s:%u", host, port);
}

static unsigned port_of(const struct sockaddr_storage *a)
{
	const void *any = a;

	return ntohs(a->ss_family == AF_INET6 ? ((const struct sockaddr_in6 *)any)->sin6_port
					      : ((const struct sockaddr_in *)any)->sin_port);
}

void csv_tcp_peer(int fd, char address[CSV_TCP_ADDRESS_SIZE])
{
	struct sockaddr_storage a = { 0 };
	socklen_t len = sizeof(a);
	char host[64];

	*address = 0;
	if (!getpeername(fd, (struct sockaddr *)&a, &len) &&
	    !getnameinfo((struct sockaddr *)&a, len, host, sizeof(host), NULL, 0, NI_NUMERICHOST))
		csv_tcp_address(host, port_of(&a), address);
}

static struct addrinfo *resolve(const char *address)
{
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV };
	char host[CSV_TCP_ADDRESS_SIZE], *bracket, *colon;
	struct addrinfo *found;

	snprintf(host, sizeof(host), "%s", address + (*address == '['));
	bracket = strchr(host, ']');
	colon = strchr(bracket ? bracket : host, ':');
	if (bracket)
		*bracket = 0;
	if (colon)
		*colon = 0;
	return getaddrinfo(host, colon ? colon + 1 : ISCSI_PORT, &hints, &found) ? NULL : found;
}

static bool is_connected(int fd, unsigned ms)
{
	struct pollfd p = { .fd = fd, .events = POLLOUT };

	return poll(&p, 1, (int)ms) == 1 && p.revents == POLLOUT;
}

int csv_tcp_connect(const char *address, unsigned ms)
{
	struct addrinfo *a = resolve(address);
	int fd = a ? socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0) : -1;

	if (fd >= 0 && connect(fd, a->ai_addr, a->ai_addrlen) && (errno != EINPROGRESS || !is_connected(fd, ms))) {
		close(fd);
		fd = -1;
	}
	if (a)
		freeaddrinfo(a);
	return fd;
}

bool csv_tcp_answers(const char *address, unsigned ms)
{
	int fd = csv_tcp_connect(address, ms);

	if (fd >= 0)
		close(fd);
	return fd >= 0;
}

static bool bind_and_listen(int fd, const struct addrinfo *a, unsigned *port)
{
	struct sockaddr_storage bound = { 0 };
	socklen_t len = sizeof(bound);
	int yes = 1;

	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes));
	(void)setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &yes, sizeof(yes));
	if (bind(fd, a->ai_addr, a->ai_addrlen) || listen(fd, BACKLOG) ||
	    getsockname(fd, (struct sockaddr *)&bound, &len))
		return false;
	*port = port_of(&bound);
	return true;
}

int csv_tcp_listen(const char *host, unsigned *port)
{
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV };
	struct addrinfo *a;
	char service[16];
	int fd, err;

	snprintf(service, sizeof(service), "%u", *port);
	if (getaddrinfo(host, service, &hints, &a)) {
		errno = EADDRNOTAVAIL;
		return -1;
	}
	fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	err = fd >= 0 && bind_and_listen(fd, a, port) ? 0 : errno;
	freeaddrinfo(a);
	if (!err)
		return fd;
	if (fd >= 0)
		close(fd);
	errno = err;
	return -1;
}

/* ---- aborting, by sock_diag(7) ---- */

struct diag_request {
	struct nlmsghdr header;
	struct inet_diag_req_v2 body;
};

static bool goes_to(const struct inet_diag_sockid *id, const struct addrinfo *a)
{
	const struct sockaddr_in6 *v6 = (const void *)a->ai_addr;
	const struct sockaddr_in *v4 = (const void *)a->ai_addr;

	if (a->ai_family == AF_INET6)
		return id->idiag_dport == v6->sin6_port &&
		       !memcmp(id->idiag_dst, &v6->sin6_addr, sizeof(v6->sin6_addr));
	return id->idiag_dport == v4->sin_port && id->idiag_dst[0] == v4->sin_addr.s_addr;
}

/* Reads the list of connections to its end.  True: *id is that of the wanted one. */
static bool find_connection(int fd, unsigned local_port, const struct addrinfo *a, struct inet_diag_sockid *id)
{
	struct nlmsghdr buffer[512];
	bool found = false;
	ssize_t left;

	while ((left = recv(fd, buffer, sizeof(buffer), 0)) > 0) {
		for (struct nlmsghdr *h = buffer; NLMSG_OK(h, (size_t)left); h = NLMSG_NEXT(h, left)) {
			const struct inet_diag_msg *m = NLMSG_DATA(h);

			if (h->nlmsg_type != SOCK_DIAG_BY_FAMILY)
				return found;
			if (ntohs(m->id.idiag_sport) == local_port && goes_to(&m->id, a)) {
				*id = m->id;
				found = true;
			}
		}
	}
	return found;
}

void csv_tcp_abort(unsigned local_port, const char *address)
{
	struct diag_request r = {
		.header = { .nlmsg_len = sizeof(r),
			    .nlmsg_type = SOCK_DIAG_BY_FAMILY,
			    .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP },
		.body = { .sdiag_protocol = IPPROTO_TCP, .idiag_states = 1u << TCP_ESTABLISHED },
	};
	struct addrinfo *a = resolve(address);
	int fd = a ? socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG) : -1;

	if (fd >= 0) {
		r.body.sdiag_family = (uint8_t)a->ai_family;
		if (csv_tcp_send(fd, &r, sizeof(r)) && find_connection(fd, local_port, a, &r.body.id)) {
			r.header.nlmsg_type = SOCK_DESTROY;
			r.header.nlmsg_flags = NLM_F_REQUEST;
			csv_tcp_send(fd, &r, sizeof(r));
		}
		close(fd);
	}
	if (a)
		freeaddrinfo(a);
}

/* ---- small messages ---- */

/* The caller decides when the connection is dead, so it gets the most probes that the kernel allows. */
bool csv_tcp_peer_lives(int fd, unsigned ms)
{
	const int one = 1, probes = 127;
	struct tcp_info info;
	int idle = 0;

	if (!getsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, &(socklen_t){ sizeof(idle) }) && idle != one) {
		(void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
		(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof(probes));
		(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &one, sizeof(one));
		(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &one, sizeof(one));
	}
	return !getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof(info) }) && !info.tcpi_unacked &&
	       info.tcpi_last_ack_recv < ms;
}

bool csv_tcp_send(int fd, const void *data, size_t size)
{
	return send(fd, data, size, MSG_NOSIGNAL | MSG_DONTWAIT) == (ssize_t)size;
}

bool csv_tcp_receive(int fd, void *data, size_t size, unsigned ms)
{
	uint64_t until = csv_mono_ms() + ms;

	for (size_t got = 0; got < size;) {
		struct pollfd p = { .fd = fd, .events = POLLIN };
		uint64_t now = csv_mono_ms();
		ssize_t n;

		if (poll(&p, 1, now < until ? (int)(until - now) : 0) == 0) {
			errno = ETIMEDOUT;
			return false;
		}
		n = recv(fd, (char *)data + got, size - got, MSG_DONTWAIT);
		if (n == 0)
			errno = ECONNRESET;
		if (n > 0)
			got += (size_t)n;
		else if (errno != EAGAIN && errno != EINTR)
			return false;
	}
	return true;
}
