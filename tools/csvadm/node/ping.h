/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Whether another node can be reached, by ICMP echo: before a migration nothing listens there that could be asked. */
#ifndef CSV_TOOLS_PING_H
#define CSV_TOOLS_PING_H

#include "csv/err.h"

/* ip: an address of IPv4 or IPv6, as text.  UNREACH: no answer within 3 s; INVAL: no address; PERM: no raw socket. */
enum csv_err csv_ping(const char *ip);

#endif
