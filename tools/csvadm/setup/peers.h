/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The nodes that take part in a change of the node list. csvadm reaches each of them by one ssh session, which runs
 * `csvadm cluster peer` there. Requests and answers are lines of JSON, so the keys travel only inside ssh.
 *
 * A change works like this:
 *  1. Lock every node in the order of the node ids. Two changes therefore run one after the other, and cannot deadlock.
 *  2. Take the corosync.conf with the highest config_version. An interrupted change may have reached only some nodes.
 *  3. Write the next version to every node.
 *  4. Reload corosync, and verify that every node runs that version.
 * corosync ignores the files until step 4, which is one ordered message to all members. Every step can be repeated.
 */
#ifndef CSV_TOOLS_SETUP_PEERS_H
#define CSV_TOOLS_SETUP_PEERS_H

#include <stdio.h>

#include "tools/csvadm/setup/node.h"

struct csv_peer {
	char host[CSV_CORO_ADDRESS_SIZE];
	uint32_t id;
	pid_t ssh;
	bool reached;  /* ssh has logged in, although the session has failed */
	FILE *stream;  /* ssh's standard input and output */
	json_t *state; /* its last answer: see describe() in peer_serve.c */
};

struct csv_peers {
	struct csv_call *call;
	struct csv_setup local;
	int local_lock; /* descriptor, or -1 */
	unsigned count;
	struct csv_peer peer[2 * CSV_CORO_NODES]; /* other nodes only; a closed one has id 0 */
	/* The newest configuration seen: */
	char *text;
	struct csv_coroconf conf;
	char key[sizeof(((struct csv_cluster_keys *)0)->corosync)];
};

/* Loads this node's setup. Call csv_peers_close() also after an error. */
enum csv_err csv_peers_open(struct csv_call *c, struct csv_peers **peers);
void csv_peers_close(struct csv_peers *p);
/* Connects to a node and fetches its state, without a lock. */
enum csv_err csv_peers_connect(struct csv_peers *p, const char *host, struct csv_peer **peer);
/* Sends a request, and takes over the reference. The answer replaces peer->state. */
enum csv_err csv_peer_send(struct csv_peer *peer, json_t *message, struct csv_why *why);
/* A string of a node's state; never NULL. */
const char *csv_peer_text(const struct csv_peer *peer, const char *key);
/* Takes a configuration as the newest one, if it is. */
enum csv_err csv_peers_consider(struct csv_peers *p, const char *text, const char *key);

/* Steps 1 and 2, for all nodes but those named in `absent`, a list that ends with NULL. It reloads p->local. */
enum csv_err csv_peers_lock(struct csv_peers *p, char *const absent[]);
/* Replaces the newest configuration by its next version: see csv_coroconf_change(). */
enum csv_err csv_peers_change(struct csv_peers *p, const struct csv_coro_node *added);
/* Sends each other node a request without arguments: see perform() in peer_serve.c. */
enum csv_err csv_peers_ask(struct csv_peers *p, const char *verb);
/* Step 3, for the other nodes. */
enum csv_err csv_peers_write(struct csv_peers *p);
/* Step 4. */
enum csv_err csv_peers_reload(struct csv_peers *p);

#endif
