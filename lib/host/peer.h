/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The credentials of the process at the other end of a Unix socket. */
#ifndef CSV_LIB_PEER_H
#define CSV_LIB_PEER_H

#include <sys/socket.h>

/* Whether gid is its primary or one of its supplementary groups. cred is the socket's SO_PEERCRED. */
bool csv_peer_in_group(int s, const struct ucred *cred, gid_t gid);

#endif
