/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/address.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <linux/in6.h>

static bool to_text(const struct sockaddr *a, char text[CSV_CORO_ADDRESS_SIZE])
{
	return a && (a->sa_family == AF_INET || a->sa_family == AF_INET6) &&
	       !getnameinfo(a, a->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6), text,
			    CSV_CORO_ADDRESS_SIZE, NULL, 0, NI_NUMERICHOST);
}

/* Other nodes cannot use a loopback address, nor a link-local one, which has the name of an interface in it. */
static bool usable(const char *address)
{
	return strncmp(address, "127.", 4) != 0 && strcmp(address, "::1") != 0 && !strchr(address, '%');
}

void csv_address_unbracket(const char *host, char bare[CSV_CORO_ADDRESS_SIZE])
{
	size_t length = strlen(host);
	bool bracketed = *host == '[' && host[length - 1] == ']';

	snprintf(bare, CSV_CORO_ADDRESS_SIZE, "%.*s", (int)length - 2 * bracketed, host + bracketed);
}

static struct addrinfo *resolve(const char *host)
{
	struct addrinfo hints = { .ai_socktype = SOCK_DGRAM }, *list;
	char bare[CSV_CORO_ADDRESS_SIZE];

	csv_address_unbracket(host, bare);
	return getaddrinfo(bare, "5405", &hints, &list) ? NULL : list;
}

static bool on_interface(const char *address)
{
	char text[CSV_CORO_ADDRESS_SIZE];
	struct ifaddrs *list;
	bool found = false;

	if (getifaddrs(&list))
		return false;
	for (const struct ifaddrs *i = list; i && !found; i = i->ifa_next)
		found = to_text(i->ifa_addr, text) && !strcmp(text, address);
	freeifaddrs(list);
	return found;
}

bool csv_address_is_local(const char *host, char address[CSV_CORO_ADDRESS_SIZE])
{
	struct addrinfo *list = resolve(host);
	char text[CSV_CORO_ADDRESS_SIZE];
	bool found = false;

	for (const struct addrinfo *a = list; a && !found; a = a->ai_next)
		found = to_text(a->ai_addr, text) && on_interface(text);
	if (list)
		freeaddrinfo(list);
	if (found && address)
		memcpy(address, text, sizeof(text));
	return found;
}

enum csv_err csv_address_given(const char *option, const char *host, char address[CSV_CORO_ADDRESS_SIZE],
			       struct csv_why *why)
{
	const char *hint = "choose one that `ip address` shows and that the other nodes can reach";

	if (!csv_address_is_local(host, address))
		return csv_fail(why, CSV_USAGE, hint, "%s %.100s is not an address of this node", option, host);
	if (!usable(address))
		return csv_fail(why, CSV_USAGE, hint, "%s %.100s is a loopback or link-local address", option, host);
	return CSV_OK;
}

bool csv_address_towards(const char *host, char address[CSV_CORO_ADDRESS_SIZE])
{
	struct addrinfo *list = resolve(host);
	bool found = false;

	for (const struct addrinfo *a = list; a && !found; a = a->ai_next) {
		int fd = socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
		struct sockaddr_storage own = { 0 };
		socklen_t size = sizeof(own);

		if (fd < 0)
			continue;
		/* A temporary address (RFC 8981) would expire within days. */
		if (a->ai_family == AF_INET6)
			setsockopt(fd, IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, &(int){ IPV6_PREFER_SRC_PUBLIC },
				   sizeof(int));
		found = !connect(fd, a->ai_addr, a->ai_addrlen) && !getsockname(fd, (struct sockaddr *)&own, &size) &&
			to_text((struct sockaddr *)&own, address);
		close(fd);
	}
	if (list)
		freeaddrinfo(list);
	return found;
}

#define LIST_SIZE 160

/* Counts the usable addresses of a family, lists them in `all`, and leaves the last one in `address`. */
static unsigned list_addresses(int family, char address[CSV_CORO_ADDRESS_SIZE], char all[LIST_SIZE])
{
	char text[CSV_CORO_ADDRESS_SIZE];
	struct ifaddrs *list;
	unsigned count = 0;

	if (getifaddrs(&list))
		return 0;
	for (const struct ifaddrs *i = list; i; i = i->ifa_next) {
		if (!(i->ifa_flags & IFF_UP) || !to_text(i->ifa_addr, text) || i->ifa_addr->sa_family != family ||
		    !usable(text))
			continue;
		memcpy(address, text, sizeof(text));
		if (strlen(all) + strlen(text) + 3 < LIST_SIZE)
			snprintf(all + strlen(all), LIST_SIZE - strlen(all), "%s%s", count ? ", " : "", text);
		count++;
	}
	freeifaddrs(list);
	return count;
}

enum csv_err csv_address_default(const char *name, char address[CSV_CORO_ADDRESS_SIZE], struct csv_why *why)
{
	char all[LIST_SIZE] = "";
	unsigned count;

	if (csv_address_is_local(name, address) && usable(address))
		return CSV_OK;
	count = list_addresses(AF_INET, address, all);
	if (!count)
		count = list_addresses(AF_INET6, address, all);
	if (!count)
		return csv_fail(why, CSV_USAGE, "configure the network first", "this node has no network address");
	if (count > 1)
		return csv_fail(why, CSV_USAGE, "choose the one for cluster traffic with --address",
				"this node has several addresses: %s", all);
	return CSV_OK;
}
