/* SPDX-License-Identifier: GPL-2.0-or-later */
/* TCP connections with time limits.  An address is HOST, HOST:PORT, [IPV6] or [IPV6]:PORT, as in the name of a LUN. */
#ifndef CSV_LIB_TCP_H
#define CSV_LIB_TCP_H

#include <stddef.h>

#define CSV_TCP_ADDRESS_SIZE 128

void csv_tcp_address(const char *host, unsigned port, char address[CSV_TCP_ADDRESS_SIZE]);
/* The numeric address of a connection's other end; empty if there is none. */
void csv_tcp_peer(int fd, char address[CSV_TCP_ADDRESS_SIZE]);
/* Returns a non-blocking connection, or -1.  The default port is iSCSI's. */
int csv_tcp_connect(const char *address, unsigned ms);
/* Whether somebody accepts connections there. */
bool csv_tcp_answers(const char *address, unsigned ms);
/* Returns a socket that listens at an IP address, even one that is not up yet, or -1 with errno.  *port 0: any. */
int csv_tcp_listen(const char *host, unsigned *port);
/* Aborts this host's connection from a local port to an address, whoever owns it.  Some kernels cannot do that. */
void csv_tcp_abort(unsigned local_port, const char *address);
/*
 * Whether the other host has acknowledged all data, and has sent a packet within the last `ms`.  From now on an idle
 * connection asks it for one every second.
 */
bool csv_tcp_peer_lives(int fd, unsigned ms);
/* Sends a few bytes, which fit the socket's buffer. */
bool csv_tcp_send(int fd, const void *data, size_t size);
/* Receives exactly `size` bytes.  If it fails, errno is ETIMEDOUT, or another if the connection has ended. */
bool csv_tcp_receive(int fd, void *data, size_t size, unsigned ms);

#endif
