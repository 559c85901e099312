/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This node's IP addresses. A `host` is a name or an address. Results are numeric text. */
#ifndef CSV_TOOLS_SETUP_ADDRESS_H
#define CSV_TOOLS_SETUP_ADDRESS_H

#include "csv/err.h"
#include "tools/csvadm/setup/coroconf.h"

/* Copies `host` without the brackets in which an IPv6 address may stand. The functions below accept both forms. */
void csv_address_unbracket(const char *host, char bare[CSV_CORO_ADDRESS_SIZE]);
/* Whether `host` is an address of one of this node's interfaces. `address` may be NULL. */
bool csv_address_is_local(const char *host, char address[CSV_CORO_ADDRESS_SIZE]);
/* Checks the value of an option: it must be local, and other nodes must be able to use it. */
enum csv_err csv_address_given(const char *option, const char *host, char address[CSV_CORO_ADDRESS_SIZE],
			       struct csv_why *why);
/* The address from which this node sends to `host`. No packet is sent. */
bool csv_address_towards(const char *host, char address[CSV_CORO_ADDRESS_SIZE]);
/* The address of the node's name, or else its only IPv4 or IPv6 address. USAGE: there are several, or none. */
enum csv_err csv_address_default(const char *name, char address[CSV_CORO_ADDRESS_SIZE], struct csv_why *why);

#endif
