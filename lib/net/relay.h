/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The relay of redirected I/O (F7): a node that has lost its path logs in to the target through another node.
 *
 * After a handshake the relay only copies bytes between two TCP connections.  It never answers, retries or reconnects,
 * so the target sees the client's own session, and judges its writes by the client's own reservation key.
 *
 * In the handshake both sides prove that they know the relay's secret, which only the cluster's members are told.  The
 * client names no address.  It chooses among the portals of the relay's volume by a number.
 *
 *	client	struct csv_relay_hello
 *	relay	its nonce
 *	client	the proof 'C'
 *	relay	one byte of enum csv_relay_answer, and the proof 'R'.  It closes the connection after a wrong proof
 */
#ifndef CSV_LIB_RELAY_H
#define CSV_LIB_RELAY_H

#include <stddef.h>
#include <stdint.h>

#include "csv/err.h"
#include "csv/limits.h"
#include "lib/net/tcp.h"

#define CSV_RELAY_SECRET 32
#define CSV_RELAY_PORTALS 8
#define CSV_RELAY_STEP_MS 1000u /* for a TCP connection, and for an answer that needs none */

/* What a client knows of a relay. */
struct csv_relay {
	char node[CSV_NODENAME_MAX + 1];
	char address[CSV_TCP_ADDRESS_SIZE];
	uint8_t secret[CSV_RELAY_SECRET];
};

/*
 * The client's handshake on a non-blocking connection.  The relay connects to its portal number `choice`, modulo their
 * count.  ACCESS: the secrets differ.  UNREACH: the relay does not reach that portal.  TIMEOUT: it does not answer.
 */
enum csv_err csv_relay_greet(int fd, const struct csv_relay *relay, unsigned choice);
/* Whether the relay admits this node and reaches a portal now. */
bool csv_relay_works(const struct csv_relay *relay);

/* ---- the relay (relay_server.c) ---- */

struct csv_relay_server;

/* Called in the relay's threads. */
struct csv_relay_owner {
	/* The volume's portals, the best first; returns their count. */
	unsigned (*portals)(void *arg, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE]);
	/* A client was served or refused.  `portal` is NULL after a refusal. */
	void (*report)(void *arg, const char *client, const char *portal);
	void *arg;
};

/* Listens at the IP address `host`, on *port, or on a free one if that is 0.  Returns 0 or an errno. */
int csv_relay_start(const char *host, unsigned *port, const struct csv_relay_owner *owner,
		    struct csv_relay_server **server);
/* Makes a new secret and returns it.  Clients that are connected stay.  Nobody is admitted before the first call. */
void csv_relay_new_secret(struct csv_relay_server *server, uint8_t secret[CSV_RELAY_SECRET]);
/* Closes all connections and frees the relay; NULL is allowed. */
void csv_relay_stop(struct csv_relay_server *server);

/* ---- the handshake, for both sides ---- */

#define CSV_RELAY_MAGIC "CSVRLY01"
#define CSV_RELAY_PROOF 32

enum csv_relay_answer { CSV_RELAY_CONNECTED, CSV_RELAY_NO_PORTAL };

struct csv_relay_hello {
	char magic[8];
	uint8_t choice;
	uint8_t nonce[23];
};

/* A proof is the HMAC-SHA-256 of this. */
struct csv_relay_transcript {
	struct csv_relay_hello hello;
	uint8_t nonce[32]; /* the relay's */
	uint8_t side;	   /* 'C' or 'R' */
};

void csv_relay_prove(const uint8_t *secret, struct csv_relay_transcript *t, char side, uint8_t proof[CSV_RELAY_PROOF]);
bool csv_relay_check(const uint8_t *secret, struct csv_relay_transcript *t, char side, const uint8_t *proof);

#endif
